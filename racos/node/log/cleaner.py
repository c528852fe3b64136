"""Gives space back: removes segments in which nothing is needed, and rewrites those with little.

A segment goes when a start need not read it, when it holds no history from the floor on, and when
the index names nothing in it: all that as the index has it durably, since a start begins from that.
One in which less than a share is named is emptied first: what is named is copied to the log's end,
in slices, at most `bytes_per_second`, and the index names the copies from then on. They are as good
as the originals once the index is durable, and not before; so the segment goes then.

A start reads the header of each segment, and gives up the whole log if one is damaged. So a segment
whose header is known to be, or whose file is gone, is emptied, however much is in it.
"""

from collections.abc import Iterator
from typing import NamedTuple

from google.protobuf.message import DecodeError

from racos.core.messages import Payload, PayRecord
from racos.node.common import Common
from racos.node.disk.reader import Fetching
from racos.node.log import entries, records
from racos.node.log.catalog import GRACE_SECONDS, Catalog
from racos.node.log.retention import Retention, write_start
from racos.node.log.salvage import Salvage
from racos.node.log.writer import LogWriter
from racos.node.slices import Slices
from racos.storage.ahead import NotYet
from racos.storage.log import Scan
from racos.storage.scan import Stored

SHARE = 0.25  # of the node's time, at most
RETRY_SECONDS = 5.0  # until a segment that could not be emptied is tried again; doubles each time
_RETRY_SECONDS_MAX = 3600.0
_RECORD_BYTES = 200  # what looking at a record costs at least, as bytes of the allowance
# Copied in one go: each is written and synced before what clients write next. At the usual pace of
# the ticks this is as much as the usual rate allows.
_SLICE_BYTES_MAX = 192 << 10
_READ_BYTES = 256 << 10  # at once
_POSITIONS = 1 << 64  # that the index can be asked for


class Space(NamedTuple):
    """Bounds of the background work."""

    bytes_per_second: int = 32 << 20  # copied
    live_share_max: float = 0.5  # a segment of which more is needed is left alone
    history_bytes: int = 256 << 20  # of log kept for replicas that are away
    grace_seconds: float = GRACE_SECONDS  # in which values nobody refers to are still served
    held_bytes: int = 4 << 30  # of log kept beyond the history, for replicas that take the state


class SpaceStatistics(NamedTuple):
    """Since the start, but for the first two."""

    live_bytes: int  # of the log, named by the index
    floor: int  # position below which history is forgotten
    removed_segments: int
    removed_bytes: int
    rewritten_segments: int
    copied_bytes: int
    damaged: int  # records found damaged while rewriting


class Cleaner:
    """One per node."""

    __slots__ = (
        "_allowance",
        "_catalog",
        "_condemned",
        "_copied",
        "_damaged",
        "_emptying",
        "_fetching",
        "_given_up",
        "_log",
        "_now",
        "_record",
        "_removed_bytes",
        "_removed_segments",
        "_report",
        "_retention",
        "_rewritten",
        "_salvage",
        "_salvaging",
        "_scan",
        "_shelf",
        "_slices",
        "_writer",
        "limits",
    )

    def __init__(
        self,
        common: Common,
        catalog: Catalog,
        retention: Retention,
        writer: LogWriter,
        limits: Space,
    ) -> None:
        self._fetching = Fetching(common.reader)
        self.limits = limits
        self._slices = Slices(common.clock)
        self._log = common.log
        self._shelf = common.shelf
        self._catalog = catalog
        self._retention = retention
        self._writer = writer
        self._report = common.report
        self._now = 0.0
        self._allowance = 0.0  # bytes that may be copied now
        self._scan: Scan | None = None  # of the segment that is being emptied
        self._record: Stored | None = None  # of it, which is being copied
        self._emptying = 0
        self._salvage = Salvage(common, catalog, writer, self._fetching)
        self._salvaging: Iterator[int] | None = None  # what its records have left in it
        self._given_up: dict[int, tuple[float, float]] = {}  # segment -> until when, for how long
        self._condemned: dict[int, int] = {}  # segment -> log sequence when nothing was left in it
        self._removed_segments = self._removed_bytes = 0
        self._rewritten = self._copied = self._damaged = 0

    def floor(self, size_bytes: int) -> int:
        """Position below which history has to go if no more than so much log is to be kept."""
        kept = 0
        for number in reversed(self._log.segments):
            kept += self._log.segment_size(number)
            if kept > size_bytes:
                return self._retention.highest(number) + 1
        return 0

    def tick(self, now: float, *, may_copy: bool = True) -> None:
        """Some work; call it when the index has no open step."""
        earned = self.limits.bytes_per_second * (now - self._now)
        burst = min(_SLICE_BYTES_MAX, self.limits.bytes_per_second)
        self._allowance = min(self._allowance + earned, burst)
        self._now = now
        if not self._catalog.loaded:
            return
        self._remove()
        self._condemn()
        if not may_copy:
            return
        if self._scan is None:
            self._choose()
        if self._scan is not None:
            self._slices.repeat(self._go_on, share=SHARE)

    def _go_on(self) -> bool:
        if self._scan is None or self._allowance <= 0 or self._fetching.busy or self._salvage.waits:
            return False
        if self._salvaging is None:
            self._step(self._scan)
        else:
            self._step_salvage(self._scan, self._salvaging)
        return True

    @property
    def active(self) -> bool:
        """Whether a segment is being emptied."""
        return self._scan is not None

    def _below(self) -> int:
        """Segments before this one hold neither promises that a start needs, nor history."""
        floor = self._retention.first(self._catalog.past.floor, self._log.last_segment)
        return min(self._retention.start, floor, self._log.durable_segment)

    def _condemn(self) -> None:
        """Note segments in which nothing is left, in a step of the index with a record of its own:
        when that step is durable, so is all that emptied them."""
        catalog, below = self._catalog, self._below()
        empty = [
            number
            for number in self._log.segments
            if number < below
            and not catalog.live[number]
            and not catalog.serving[number]
            and number not in self._condemned
            and number != self._emptying
        ]
        if empty:
            sequence = self._writer.reserve_again()
            write_start(self._shelf, self._retention.start)
            self._shelf.commit(sequence)
            self._condemned.update(dict.fromkeys(empty, sequence))

    def _remove(self) -> None:
        if not self._condemned or self._shelf.flushing:
            return
        durable = self._shelf.flushed_sequence
        going = [number for number, since in self._condemned.items() if since <= durable]
        if not going:
            if min(self._condemned.values()) <= self._log.durable_sequence:
                self._shelf.flush()
            return
        for number in going:
            del self._condemned[number]
            del self._catalog.live[number], self._catalog.serving[number]
            self._given_up.pop(number, None)
            self._removed_bytes += self._log.segment_size(number)
        self._removed_segments += len(going)
        self._log.remove(going)
        self._retention.forget(self._below())

    def _choose(self) -> None:
        """The segment with the least in it, if that is little enough."""
        live, share = self._catalog.live, self.limits.live_share_max
        below, bad = self._below(), self._catalog.reading.bad_headers
        little = [
            (live[number] / self._log.segment_size(number), number)
            for number in self._log.segments
            if number < below
            and live[number]
            and (live[number] < share * self._log.segment_size(number) or number in bad)
            and self._given_up.get(number, (0.0, 0.0))[0] <= self._now
        ]
        if not little:
            return
        number = min(little)[1]
        try:
            self._scan = self._log.scan(number, ahead_bytes=_READ_BYTES, may_wait=False)
        except OSError as error:
            self._report(f"log.unreadable {self._log.name(number)}: {error.strerror}")
            self._give_up(number)
        else:
            self._emptying = number

    def _give_up(self, number: int) -> None:
        """For a while: a descriptor may be repaired, and a shortage of memory may pass."""
        pause = 2 * self._given_up[number][1] if number in self._given_up else RETRY_SECONDS
        self._given_up[number] = (self._now + pause, min(pause, _RETRY_SECONDS_MAX / 2))

    def _step(self, scan: Scan) -> None:
        """One record; again from its beginning once what it takes is in memory."""
        self._allowance -= _RECORD_BYTES
        try:
            stored = self._record = self._record or scan.next()
            if stored is None or not self._catalog.live[self._emptying]:
                self._end_records(scan)
            elif stored.kind in (records.Kind.PAY, records.Kind.KEPT):
                self._keep(scan, stored)
        except NotYet:
            self._fetching.start(scan)
        except OSError as error:
            self._report(f"log.unreadable {self._log.name(self._emptying)}: {error.strerror}")
            self._end_records(scan)
        else:
            self._record = None

    def _end_records(self, scan: Scan) -> None:
        if left := self._catalog.live[self._emptying]:
            self._report(f"log.damaged segment={self._emptying}: {left} bytes are moved one by one")
            self._salvaging = self._salvage.steps(scan)
        else:
            self._finish(scan)

    def _step_salvage(self, scan: Scan, steps: Iterator[int]) -> None:
        cost = next(steps, None)
        if cost is None:
            self._finish(scan)
        else:
            self._allowance -= cost

    def _finish(self, scan: Scan) -> None:
        scan.close()
        self._scan = self._record = self._salvaging = None
        self._rewritten += 1
        if left := self._catalog.live[self._emptying]:
            self._give_up(self._emptying)
            self._report(f"log.damaged segment={self._emptying}: {left} bytes cannot be moved")
        self._emptying = 0

    def _keep(self, scan: Scan, stored: Stored) -> None:
        """Copy what the index still names in this record. Its header may say anything: the record
        is read and checked only if that leads to something that is needed. What stays behind for
        damage is salvaged at the segment's end."""
        try:
            decoded, values = records.decode(stored.kind, stored.header)
        except DecodeError:
            return
        assert isinstance(decoded, PayRecord)
        position = self._catalog.position(decoded)
        entry = self._catalog.settled(position) if position < _POSITIONS else None
        if entry is None or stored.blob_places[0].offset < stored.body:  # a length is damaged
            return
        found = entries.joined(decoded.held, stored.blob_places, values) if values else {}
        sound = self._catalog.held(position)  # a dropped one is checked by its digest, at the end
        named = {i: places for i, places in entry.fragments.items() if sound >> i & 1}
        wanted = {i: places for i, places in found.items() if named.get(i) == places}
        if not wanted and entry.descriptor != stored.blob_places[0]:
            return
        if not scan.intact(stored):
            self._damaged += 1
            return
        read = scan.read
        fragments = {i: [read(place) for place in places] for i, places in wanted.items()}
        held = sum([1 << index for index in fragments])
        payload = Payload(records.unseal(read(stored.blob_places[0])), True, fragments)
        size = sum([len(part) for parts in fragments.values() for part in parts])
        self._allowance -= size
        self._copied += size
        self._writer.append(decoded._replace(payload=payload, held=held, says_one=False))

    def statistics(self) -> SpaceStatistics:
        return SpaceStatistics(
            live_bytes=self._catalog.live_bytes,
            floor=self._catalog.past.floor,
            removed_segments=self._removed_segments,
            removed_bytes=self._removed_bytes,
            rewritten_segments=self._rewritten,
            copied_bytes=self._copied + self._salvage.copied_bytes,
            damaged=self._damaged,
        )
