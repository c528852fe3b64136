"""The large values, and fragments of them, that a member keeps in memory."""

import sys
from collections import OrderedDict
from collections.abc import Iterable, Mapping, Sequence

from racos.buffers import Buffer

_FRAGMENTS_SHARE = 4  # of a cache's bytes, one part in so many more is for fragments
FRAGMENTS_BYTES_MAX = 16 << 20  # but only the newest are wanted, however large the cache is
_OUTDATED_SHARE = 8  # one part in so many is left to the values that were replaced last
# What Python takes besides the bytes themselves.
_BATCH_OVERHEAD_BYTES = 700
_PART_OVERHEAD_BYTES = 200
# A tiny value is nearly all overhead, so their number has a bound too: one for so many bytes.
_BYTES_PER_VALUE = 1000
_COUNT_MIN = 1000  # but so many may always be there

type _Fragments = Mapping[int, Sequence[Buffer]]  # by index: that fragment of each value of a batch


class ValueCache:
    """Whole values by digest, so an entry is never stale; bounded in bytes. There is room for a
    quarter more, up to `FRAGMENTS_BYTES_MAX`, for the fragments that came with the newest batches:
    they are wanted soonest, and what was written past the page cache would have to come back from
    the disk."""

    __slots__ = (
        "_batches",
        "_batches_size",
        "_batches_size_max",
        "_count_max",
        "_entries",
        "_outdated",
        "_outdated_size",
        "bytes_max",
        "misses",
        "size",
    )

    def __init__(self, bytes_max: int) -> None:
        self.bytes_max = bytes_max
        self.size = 0
        self.misses = 0  # values that had to be fetched for clients
        self._count_max = max(_COUNT_MIN, bytes_max // _BYTES_PER_VALUE)
        self._entries: OrderedDict[bytes, bytes] = OrderedDict()
        # The sizes of those that were replaced, and not wanted since; oldest first.
        self._outdated: OrderedDict[bytes, int] = OrderedDict()
        self._outdated_size = 0
        # Fragments of batches by position, oldest first, and their size.
        self._batches: OrderedDict[int, tuple[_Fragments, int]] = OrderedDict()
        self._batches_size = 0
        self._batches_size_max = min(bytes_max // _FRAGMENTS_SHARE, FRAGMENTS_BYTES_MAX)

    def __contains__(self, digest: bytes) -> bool:
        return digest in self._entries

    def get(self, digest: bytes) -> bytes | None:
        found = self._entries.get(digest)
        if found is not None:
            self._entries.move_to_end(digest)
            self._outdated_size -= self._outdated.pop(digest, 0)
        return found

    def put(self, digest: bytes, data: bytes) -> None:
        if len(data) > self.bytes_max or digest in self._entries:
            return
        self._entries[digest] = data
        self.size += len(data)
        while self.size > self.bytes_max or len(self._entries) > self._count_max:
            are_many = self._outdated_size * _OUTDATED_SHARE > self.bytes_max
            oldest = next(iter(self._outdated if are_many else self._entries))
            self.size -= len(self._entries.pop(oldest))
            self._outdated_size -= self._outdated.pop(oldest, 0)

    def outdated(self, digests: Iterable[bytes]) -> None:
        """These values were replaced or deleted. Watchers may want them for a moment; then they are
        the first to make room, or a few keys that change all the time would push all others out."""
        for digest in digests:
            if digest in self._entries and digest not in self._outdated:
                size = self._outdated[digest] = len(self._entries[digest])
                self._outdated_size += size

    def put_fragments(self, position: int, fragments: _Fragments) -> None:
        """Those of a batch that was just applied; a chunk of history has none."""
        if not fragments:
            return
        _, size = self._batches[position] = _to_keep(fragments)
        self._batches_size += size
        while self._batches_size > self._batches_size_max:
            _, (_, size) = self._batches.popitem(last=False)
            self._batches_size -= size

    def forget_fragments(self, position: int) -> bool:
        """Some are not right: what the log has shall be looked at. Whether there were any."""
        _, size = self._batches.pop(position, ({}, 0))
        self._batches_size -= size
        return size > 0

    def batch(self, position: int) -> _Fragments | None:
        """Its fragments, if it is among the newest."""
        return self._batches[position][0] if position in self._batches else None

    def fragments(self, position: int, value_index: int, want: int) -> dict[int, Buffer]:
        fragments, _ = self._batches.get(position, ({}, 0))
        return {
            index: parts[value_index] for index, parts in fragments.items() if want >> index & 1
        }


def _to_keep(fragments: _Fragments) -> tuple[_Fragments, int]:
    """These or copies, and the memory that they take.

    A fragment is mostly a view, which keeps all of the frame that it came in: with the batch's keys
    and small values, that may be a thousand times as much.
    """
    parts = [part for row in fragments.values() for part in row]
    wholes = [part.obj if isinstance(part, memoryview) else part for part in parts]
    held = sum(map(sys.getsizeof, {id(whole): whole for whole in wholes}.values()))
    size = sum(map(len, parts))
    overhead = _BATCH_OVERHEAD_BYTES + _PART_OVERHEAD_BYTES * len(parts)
    if held <= 2 * size:
        return fragments, held + overhead
    return {index: list(map(bytes, row)) for index, row in fragments.items()}, size + overhead
