"""Records of the core as records of the log, and back; and parts of batches read back from it."""

from collections.abc import Callable
from contextlib import suppress
from enum import IntEnum
from functools import lru_cache

from crc32c import crc32c

from racos.core.ballots import Ballot
from racos.core.messages import (
    AppliedRecord,
    Buffer,
    Payload,
    PayRecord,
    Record,
    ReserveRecord,
    StateRecord,
    VoteRecord,
)
from racos.core.quorum import bits
from racos.pb import log_pb2 as pb
from racos.storage.disk import is_shortage
from racos.storage.log import Log, LogError, Place
from racos.varint import varint

_CRC_BYTES = 4
_ROUND_TAG = b"\x10"  # of PayRecord.round


class Kind(IntEnum):
    """What the log calls each record; numbers are on disk and never change their meaning."""

    PAY = 1
    STATE = 2
    VOTE = 3
    RESERVE = 4
    APPLIED = 5
    KEPT = 7  # a PayRecord that promises nothing: fragments healed or moved, descriptors taken over
    BALLOT = 30


type LogRecord = tuple[int, bytes, list[Buffer]]  # kind, header, blobs


class BadDescriptor(Exception):
    """Bytes read back from the log are not the descriptor that was put there."""


def seal(descriptor: Buffer) -> bytes:
    """A descriptor with its checksum, as the log keeps it.

    It is read by its place long after the record that holds it was checked, and by others: a
    replica that is behind applies what it is given. (Fragments are checked by their digests.)
    """
    return b"".join((descriptor, crc32c(descriptor).to_bytes(_CRC_BYTES, "little")))


def sealed_size(descriptor: bytes) -> int:
    return len(descriptor) + _CRC_BYTES


def unseal(blob: bytes) -> bytes:
    """The descriptor. Raises BadDescriptor."""
    descriptor, crc = blob[:-_CRC_BYTES], blob[-_CRC_BYTES:]
    if crc32c(descriptor).to_bytes(_CRC_BYTES, "little") != crc:
        raise BadDescriptor(f"the {len(descriptor)} bytes of a batch's descriptor are damaged")
    return descriptor


def encode(record: Record) -> LogRecord:
    """How the log keeps a record. Blobs: sealed descriptor, then each stored fragment's values."""
    if isinstance(record, PayRecord):
        return _encode_pay(record)
    if isinstance(record, AppliedRecord):
        start, end, ones, names = record
        applied = pb.AppliedRecord(start=start, end=end, ones=ones, names=names)
        return Kind.APPLIED, applied.SerializeToString(), []
    if isinstance(record, StateRecord):
        kind, header = Kind.STATE, pb.StateRecord(**record._asdict()).SerializeToString()
    elif isinstance(record, VoteRecord):
        kind, header = Kind.VOTE, pb.VoteRecord(**record._asdict()).SerializeToString()
    elif isinstance(record, Ballot):
        kind, header = Kind.BALLOT, pb.BallotRecord(**record._asdict()).SerializeToString()
    else:
        kind, header = Kind.RESERVE, pb.ReserveRecord(upto=record.upto).SerializeToString()
    return kind, header, []


def encode_kept(record: PayRecord) -> LogRecord:
    """What is kept of a batch for its values' sake: of no meaning to the agreement."""
    _, header, blobs = _encode_pay(record)
    return Kind.KEPT, header, blobs


def _encode_pay(record: PayRecord) -> LogRecord:
    lane, round_, payload, held, says_one = record
    blobs: list[Buffer] = [seal(payload.descriptor)]
    values = 0
    if payload.coded:
        for index in bits(held):
            part = payload.fragments[index]
            values = len(part)
            blobs.extend(part)
    before, after = _around_round(lane, held, values, payload.coded, says_one)
    return Kind.PAY, before + (_ROUND_TAG + varint(round_) if round_ else b"") + after, blobs


@lru_cache(1024)
def _around_round(
    lane: int, held: int, values: int, coded: bool, says_one: bool
) -> tuple[bytes, bytes]:
    """Of the header of a batch's record. It is the same from round to round, and nothing else in a
    round needs protobuf, whose code would have to come from memory for it."""
    after = pb.PayRecord(held=held, values=values, coded=coded, says_one=says_one)
    return pb.PayRecord(lane=lane).SerializeToString(), after.SerializeToString()


def decode(kind: int, header: bytes) -> tuple[Record, int]:
    """The record, and how many blobs each of its fragments has (0: none). A batch's bytes stay in
    the log: its payload here is empty but for `coded`. ValueError for an unknown kind."""
    if kind in (Kind.PAY, Kind.KEPT):
        pay = pb.PayRecord.FromString(header)
        payload = Payload(b"", pay.coded)
        record = PayRecord(pay.lane, pay.round, payload, pay.held, pay.says_one)
        return record, pay.values
    if kind == Kind.STATE:
        s = pb.StateRecord.FromString(header)
        return StateRecord(s.lane, s.first, s.last, s.phase, s.value), 0
    if kind == Kind.VOTE:
        v = pb.VoteRecord.FromString(header)
        return VoteRecord(v.lane, v.first, v.last, v.phase, v.value), 0
    if kind == Kind.RESERVE:
        return ReserveRecord(pb.ReserveRecord.FromString(header).upto), 0
    if kind == Kind.APPLIED:
        a = pb.AppliedRecord.FromString(header)
        return AppliedRecord(a.start, a.end, tuple(a.ones), tuple(a.names)), 0
    if kind == Kind.BALLOT:
        b = pb.BallotRecord.FromString(header)
        return Ballot(b.slot, b.step, b.value, b.name), 0
    raise ValueError(f"record of unknown kind {kind}")


def values_per_fragment(record: PayRecord) -> int:
    """How many blobs each fragment of the batch has: its coded values; 0 if none comes with it."""
    payload = record.payload
    for index in bits(record.held):
        return len(payload.fragments[index]) if payload.coded else 0
    return 0


class Unreadable(Exception):
    """A batch's descriptor cannot be had from this log; one line says which and why."""


class NotNow(Exception):
    """The machine lacks what it takes to read a fragment, which says nothing about the fragment."""


class LogReader:
    """Parts of batches. `report` is told in one line, once each, of what is damaged or gone."""

    __slots__ = (
        "_log",
        "_report",
        "_reported",
        "_short",
        "bad_headers",
        "bad_segment",
        "damaged",
        "is_closed",
    )

    def __init__(self, log: Log, report: Callable[[str], None]) -> None:
        self._log = log
        self._report = report
        self._reported: set[int] = set()  # positions whose descriptor was reported
        self.damaged: dict[int, Place] = {}  # by position; see racos.node.log.descriptors
        # What a start would stumble over; see racos.node.log.known_damage and .cleaner.
        self.bad_segment = 0  # the last one in which anything is known to be damaged
        self.bad_headers: set[int] = set()  # segments
        self._short = False  # a shortage was reported, and no fragment was read since
        self.is_closed = False  # its driver has ended: nobody wants what is still being read

    def descriptor(self, position: int, place: Place) -> bytes:
        """A batch's descriptor, checked. Raises Unreadable."""
        try:
            return unseal(self._log.read(place))
        except (BadDescriptor, LogError, OSError) as error:
            where = f"{self._log.name(place.segment)}: offset {place.offset}: {_reason(error)}"
            if position not in self._reported:
                self._reported.add(position)
                self._report(f"log.unreadable position={position} {where}")
            if not is_shortage(error):
                self.damaged[position] = place
                self.found_damage(place.segment)
            raise Unreadable(where) from None

    def checked(self, position: int, place: Place, sealed: bytes | None) -> bytes:
        """Likewise, of what `now` or `later` gave. If that is no good it is read again, to learn
        why."""
        if sealed is not None:
            with suppress(BadDescriptor):
                return unseal(sealed)
        return self.descriptor(position, place)

    def found_damage(self, segment: int) -> None:
        self.bad_segment = max(self.bad_segment, segment)

    def found_gone(self, segment: int) -> None:
        """Its file is. What is needed of it is moved, or rebuilt, as if its header were damaged."""
        if segment not in self.bad_headers:
            self._report(f"log.gone {self._log.name(segment)}: removed by another program")
        self._log.hold_open(segment)
        self.bad_headers.add(segment)
        self.found_damage(segment)

    def repaired(self, position: int) -> None:
        """The log has that descriptor in a new place."""
        del self.damaged[position]
        self._reported.discard(position)

    def fragment(self, position: int, index: int, place: Place) -> bytes | None:
        """A fragment of one value, not verified; None if it cannot be read. Raises NotNow."""
        try:
            data = self._log.read(place)
        except (LogError, OSError) as error:
            is_short = is_shortage(error)
            if not (is_short and self._short):
                where = f"{self._log.name(place.segment)}: offset {place.offset}"
                text = f"position={position} fragment={index} {where}: {_reason(error)}"
                self._report(f"log.unreadable {text}")
            if is_short:
                self._short = True
                raise NotNow from error
            return None
        self._short = False
        return data

    def now(self, place: Place) -> Buffer | None:
        """Bytes of the log, not verified; None if they are not in memory, or cannot be read."""
        try:
            return self._log.read_now(place)
        except LogError, OSError:
            return None  # whoever then waits for them learns why

    def later(self, place: Place) -> Callable[[], bytes | None]:
        """Reads the same in any thread; None if that fails."""
        return self._log.elsewhere(place)


def _reason(error: Exception) -> str:
    return (error.strerror or str(error)) if isinstance(error, OSError) else str(error)
