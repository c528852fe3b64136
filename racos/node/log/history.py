"""Recent decided history: what can be told to a replica that is a little behind.

From the floor on, up to the last batch that was decided here. Below the floor the log may have
forgotten what a batch was; who needs it takes the whole state instead
(racos.node.peers.state_transfer).
"""

from bisect import bisect_left
from collections.abc import Iterator

from racos.core.effects import Chunk
from racos.core.messages import Payload
from racos.node.log.prefetch import NotYet, Prefetch
from racos.node.log.records import LogReader, Unreadable
from racos.storage.log import Place

# Small, since who serves or installs one does nothing else meanwhile: some milliseconds. But some
# batches of a busy cluster, as a busy member takes a moment for each question.
CHUNK_BYTES_MAX = 2 << 20
CHUNK_BATCHES_MAX = 200
# A larger batch may fit into no frame: a restore makes one of each revision, however large.
TOLD_BYTES_MAX = 32 << 20


class Past:
    """Decided batches by position, and the floor: everything from there on is known."""

    __slots__ = ("_applied", "_batches", "_oversize_end", "_reading", "end", "floor")

    def __init__(self, reading: LogReader) -> None:
        self._reading = reading
        self._applied: list[int] = []  # positions of batches, ascending
        self._batches: dict[int, tuple[Place, bool]] = {}  # descriptor, whether it is coded
        self._oversize_end = 0  # behind the last batch that is too large to be told
        self.floor = 0
        self.end = 0  # everything below is decided

    @property
    def ones(self) -> list[int]:
        """Positions of the batches from the floor on, ascending; the others there are null."""
        return self._applied

    @property
    def told_from(self) -> int:
        """Who is behind this position has to take the state."""
        return max(self.floor, self._oversize_end)

    def begin(self, position: int) -> None:
        """All that is known begins here."""
        self._applied.clear()
        self._batches.clear()
        self.floor = self.end = position

    def add(self, position: int, descriptor: Place, coded: bool) -> None:
        """The next batch, decided. Whatever lies between it and the one before is null."""
        self._applied.append(position)
        self._batches[position] = descriptor, coded
        self.end = position + 1
        if descriptor.length > TOLD_BYTES_MAX:
            self._oversize_end = self.end

    def moved(self, position: int, descriptor: Place) -> None:
        """The log has a batch's descriptor in another place, too; the newest is used."""
        known = self._batches.get(position)
        if known is not None:
            self._batches[position] = descriptor, known[1]

    def descriptor(self, position: int) -> Place | None:
        known = self._batches.get(position)
        return None if known is None else known[0]

    def raise_floor(self, position: int) -> None:
        """Forget what lies below; the floor never sinks."""
        if position <= self.floor:
            return
        count = bisect_left(self._applied, position)
        for old in self._applied[:count]:
            del self._batches[old]
        del self._applied[:count]
        self.floor = position
        self.end = max(self.end, position)

    def chunk(self, start: int, frontier: int, prefetch: Prefetch | None = None) -> Chunk:
        """Decided history from `start` (not below the floor) on, bounded in size.

        It ends before a batch that the log does not give back: another replica has that one.
        With `prefetch`, also before one that is not in memory yet.
        """
        assert start >= self.floor, "asked for what may be forgotten"
        batches: list[tuple[int, Payload]] = []
        size = 0
        first = bisect_left(self._applied, start)
        end = frontier
        for position in self._applied[first : first + CHUNK_BATCHES_MAX + 1]:
            if size >= CHUNK_BYTES_MAX or len(batches) == CHUNK_BATCHES_MAX:
                end = position
                break
            place, coded = self._batches[position]
            try:
                if prefetch is None:
                    descriptor = self._reading.descriptor(position, place)
                else:
                    following = self._places(first + len(batches) + 1)
                    descriptor = prefetch.descriptor(position, place, following)
            except NotYet, Unreadable:
                end = position
                break
            batches.append((position, Payload(descriptor, coded)))
            size += len(descriptor)
        return Chunk(start, end, tuple(batches), frontier)

    def _places(self, first: int) -> Iterator[Place]:
        """Of what fills a chunk beside the batch before `ones[first]`."""
        for position in self._applied[first : first + CHUNK_BATCHES_MAX - 1]:
            yield self._batches[position][0]
