"""Reads what the log has at rest, again and again: damage is found while others can heal it.

One pass looks at all segments that were there when it began: each record against its checksum, each
fragment that is needed against its digest in the descriptor. In a segment in which any record is
damaged nothing but places is trusted: all that the index names in it is looked at by place. A
damaged fragment is dropped, and the healer makes it good; a damaged descriptor is fetched from
another member (racos.node.log.descriptors); everything else is named.

Small steps, from the driver's tick: at most `bytes_per_second` and a share of the time, and about a
quarter of a megabyte between two looks at these, which takes some tenths of a millisecond to check.
What is not in memory is read off the node's loop; only behind a damaged head the loop waits for it.
"""

from collections.abc import Generator, Iterator, Sequence
from contextlib import closing
from functools import partial
from typing import NamedTuple

from google.protobuf.message import DecodeError

from racos.core.messages import PayRecord
from racos.erasure.verify import BadFragment, check_fragment
from racos.node.common import Common
from racos.node.disk.reader import Fetching
from racos.node.log import entries, records
from racos.node.log.catalog import Catalog, Unreadable
from racos.node.log.prefetch import Prefetch
from racos.node.requests import batch_codec
from racos.node.slices import Slices
from racos.storage.disk import is_shortage
from racos.storage.log import Place, Scan
from racos.storage.record import SEGMENT_HEADER_BYTES, body_crc
from racos.storage.scan import Stored

STEP_BYTES = 256 << 10
SHARE = 0.1  # of the node's time, at most
REPAIR_SECONDS = 3.0  # that a pass waits for a segment's descriptors; the next one tries again
_RECORD_BYTES = 200  # what looking at a record costs at least, as bytes of the allowance

type _Places = dict[int, entries.Places]  # of fragments, by index


class Scrubbing(NamedTuple):
    """Bounds of the background work."""

    bytes_per_second: int = 8 << 20  # 0: none
    pause_seconds: float = 600.0  # at least, from the end of a pass to the beginning of the next


class ScrubStatistics(NamedTuple):
    """Since the start."""

    passes: int  # completed
    progress: float  # of the present pass, 0 to 1; 1 between passes
    since_seconds: float  # the last pass ended; -1: none did
    read_bytes: int
    damaged_records: int  # found, in each pass again
    dropped_fragments: int


class Scrubber:
    """One per node. Each damaged record or fragment is reported in one line."""

    __slots__ = (
        "_all_bytes",
        "_allowance",
        "_catalog",
        "_damaged",
        "_done_bytes",
        "_dropped",
        "_ended_at",
        "_fetching",
        "_log",
        "_now",
        "_passes",
        "_prefetch",
        "_read_bytes",
        "_report",
        "_slices",
        "_work",
        "limits",
    )

    def __init__(self, common: Common, catalog: Catalog, limits: Scrubbing) -> None:
        self.limits = limits
        self._fetching = Fetching(common.reader)
        self._prefetch = Prefetch(common, catalog.reading)
        self._slices = Slices(common.clock)
        self._log = common.log
        self._catalog = catalog
        self._report = common.report
        self._now = 0.0
        self._allowance = 0.0  # bytes that may be read now; below 0 while a debt is paid
        self._work: Iterator[int] | None = None  # the present pass: bytes that each step cost
        self._ended_at: float | None = None  # of the last pass
        self._all_bytes = self._done_bytes = 0  # of the present pass
        self._passes = self._read_bytes = self._damaged = self._dropped = 0

    def tick(self, now: float) -> None:
        """Some work; call it when no batch is half applied."""
        rate = self.limits.bytes_per_second
        self._allowance = min(self._allowance + rate * (now - self._now), STEP_BYTES)
        self._now = now
        if not rate or not self._catalog.loaded:
            return
        if self._work is None and self._is_due():
            self._all_bytes = max(1, self._log.size_bytes)
            self._done_bytes = 0
            self._work = self._pass()
        if self._work is not None:
            self._slices.repeat(self._go_on, share=SHARE)

    def _go_on(self) -> bool:
        if self._work is None or self._allowance <= 0 or self._fetching.busy or self._prefetch.busy:
            return False
        self._step(self._work)
        return True

    @property
    def active(self) -> bool:
        """Whether a pass is under way."""
        return self._work is not None

    def _is_due(self) -> bool:
        return self._ended_at is None or self._now - self._ended_at >= self.limits.pause_seconds

    def _step(self, work: Iterator[int]) -> None:
        cost = next(work, None)
        if cost is None:
            self._work = None
            self._passes += 1
            self._ended_at = self._now
            return
        self._allowance -= cost
        self._read_bytes += cost
        self._done_bytes += cost

    def close(self) -> None:
        self._work = None

    def statistics(self) -> ScrubStatistics:
        ended, running = self._ended_at, self._work is not None
        return ScrubStatistics(
            passes=self._passes,
            # Damaged segments are read twice, which nobody knew at the beginning.
            progress=min(0.99, self._done_bytes / self._all_bytes) if running else 1.0,
            since_seconds=-1.0 if ended is None else self._now - ended,
            read_bytes=self._read_bytes,
            damaged_records=self._damaged,
            dropped_fragments=self._dropped,
        )

    # -- one pass: generators that yield what they have read, in bytes -----------------------------

    def _pass(self) -> Iterator[int]:
        for number in self._log.segments:
            if number <= self._log.durable_segment:
                try:
                    yield from self._until_removed(number)
                except OSError as error:  # the file cannot be opened, or a sector is gone
                    is_damage = not is_shortage(error)
                    self._damaged += is_damage
                    event = "scrub.damaged" if is_damage else "scrub.skipped"
                    why = f"cannot be read: {error.strerror or error}"
                    self._report(f"{event} {self._log.name(number)}: {why}")

    def _until_removed(self, number: int) -> Iterator[int]:
        """The file of a removed segment is emptied, which is no damage."""
        with closing(self._segment(number)) as steps:
            while self._log.has(number) and (cost := next(steps, None)) is not None:
                yield cost

    def _segment(self, number: int) -> Generator[int]:
        with closing(self._log.scan(number, ahead_bytes=STEP_BYTES, may_wait=False)) as scan:
            damaged, end = self._damaged, self._log.durable_size(number)
            if scan.is_orphan:
                self._damaged += 1
                self._catalog.reading.found_gone(number)
                yield from self._by_place(scan, end)
                return
            try:
                if not (yield from self._fetching.read(scan, scan.header_intact)):
                    self._catalog.reading.bad_headers.add(number)
                    self._name(scan, 0, "the segment's header is damaged")
                yield from self._records(scan)
            except OSError as error:
                if is_shortage(error):
                    raise
                if scan.offset == SEGMENT_HEADER_BYTES:  # the bad sector may be the header's
                    self._catalog.reading.bad_headers.add(number)
                self._name(scan, scan.offset, f"cannot be read: {error.strerror or error}")
            if self._damaged > damaged:
                yield from self._by_place(scan, end)

    def _records(self, scan: Scan) -> Iterator[int]:
        while True:
            stored = yield from self._fetching.read(scan, scan.next)
            if stored is not None:
                yield from self._record(scan, stored)
            elif (yield from self._fetching.read(scan, lambda: scan.ended)):
                return
            else:
                self._name(scan, scan.offset, f"record {scan.sequence} cannot be read")
                if not scan.skip():
                    return
                yield STEP_BYTES

    def _record(self, scan: Scan, stored: Stored) -> Iterator[int]:
        crc, offset, end = scan.salt, stored.body, stored.body + stored.head.body_length
        yield _RECORD_BYTES
        while offset < end:
            piece = yield from self._fetching.read(scan, partial(scan.piece, offset, end - offset))
            if not piece:
                break
            crc = body_crc(piece, crc)
            offset += len(piece)
            yield len(piece)
        if crc != stored.head.body_crc:
            self._name(scan, stored.body, f"record {stored.head.sequence} is damaged")
        elif stored.kind in (records.Kind.PAY, records.Kind.KEPT):
            yield from self._batch(scan, stored)

    def _batch(self, scan: Scan, stored: Stored) -> Iterator[int]:
        """The fragments of a sound record: are they what was agreed on?"""
        record, values = records.decode(stored.kind, stored.header)
        assert isinstance(record, PayRecord)
        position = self._catalog.position(record)
        if values and self._catalog.known(position) is not None:
            found = entries.joined(record.held, stored.blob_places, values)
            sealed = yield from self._fetching.read(scan, partial(scan.read, stored.blob_places[0]))
            try:
                descriptor = records.unseal(sealed)
            except records.BadDescriptor as error:
                self._name(scan, stored.blob_places[0].offset, f"slot={position}: {error}")
                return
            yield from self._fragments(scan, position, descriptor, found)

    def _by_place(self, scan: Scan, end: int) -> Iterator[int]:
        """All that the index names in a segment, before `end`: where something was written later,
        the scan may still have the zeros that were there."""
        key: bytes | None = entries.PREFIX
        unknown: dict[int, _Places] = {}  # by position: their descriptors are damaged
        while key is not None:
            named, key = self._catalog.named(key)
            yield _RECORD_BYTES * len(named)
            found: dict[int, _Places] = {}
            for position, entry in named:
                here = {
                    index: places
                    for index, places in entry.fragments.items()
                    if places and places[0].segment == scan.number and places[0].offset < end
                }
                if here or entry.descriptor.segment == scan.number:
                    found[position] = here
            positions = list(found)
            for behind, (position, here) in enumerate(found.items(), 1):
                if not (yield from self._named(scan, position, here, positions[behind:])):
                    unknown[position] = here
        until = self._now + REPAIR_SECONDS
        for position, here in unknown.items():
            while position in self._catalog.reading.damaged and self._now < until:
                self._allowance = 0  # until the next tick
                yield 0
            yield from self._named(scan, position, here)

    def _named(
        self, scan: Scan, position: int, here: _Places, following: Sequence[int] = ()
    ) -> Generator[int, None, bool]:
        """Whether these fragments could be told good from bad."""
        try:
            descriptor = yield from self._catalog.awaited(position, self._prefetch, following)
        except Unreadable:
            return False  # the catalog has named it
        yield len(descriptor)
        yield from self._fragments(scan, position, descriptor, here)
        return True

    def _fragments(
        self, scan: Scan, position: int, descriptor: bytes, found: _Places
    ) -> Iterator[int]:
        """Check those of them that are needed here; drop what is not what the descriptor says."""
        try:
            values = batch_codec.coded_values(descriptor, *self._catalog.slot(position))
        except (DecodeError, ValueError) as error:
            self._name(scan, 0, f"slot={position}: its descriptor makes no sense: {error}")
            return
        for index, places in found.items():
            if not self._is_needed(position, index, places):
                continue
            for place, value in zip(places, values, strict=False):
                yield place.length
                problem = yield from self._problem(scan, place, value.fragment_digests[index])
                if problem is None:
                    continue
                if self._is_needed(position, index, places):  # turns have passed
                    self._dropped += self._catalog.held(position) >> index & 1  # once
                    self._tell(scan, place.offset, f"slot={position} fragment={index}: {problem}")
                    self._catalog.drop_fragment(position, index, value.index)
                break

    def _is_needed(self, position: int, index: int, places: entries.Places) -> bool:
        """Whether that fragment is neither dead, nor pruned, nor moved away from there."""
        entry = self._catalog.known(position)
        return entry is not None and entry.fragments.get(index) == places

    def _problem(
        self, scan: Scan, place: Place, expected: bytes
    ) -> Generator[int, None, Exception | None]:
        """What is wrong with a fragment."""
        try:
            check_fragment((yield from self._fetching.blob(scan, place)), expected)
        except (BadFragment, OSError) as problem:
            return None if is_shortage(problem) else problem  # the next pass will tell
        return None

    def _name(self, scan: Scan, offset: int, what: str) -> None:
        self._damaged += 1
        self._catalog.reading.found_damage(scan.number)
        self._tell(scan, offset, what)

    def _tell(self, scan: Scan, offset: int, what: str) -> None:
        self._report(f"scrub.damaged {self._log.name(scan.number)}: offset {offset}: {what}")
