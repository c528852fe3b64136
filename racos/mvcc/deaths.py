"""The keys that were deleted lately.

A range at an old revision has keys that are live now, and those that died since. Who knows these
need not look through the past of all keys for them.
"""

from bisect import bisect_left
from collections.abc import Sequence
from itertools import chain, islice
from typing import Final

from racos.mvcc.order import FROM_KEY

HALF_BYTES: Final = 1 << 20  # about 7,000 keys; to sort them takes a few milliseconds
_OVERHEAD_BYTES: Final = 100  # of a key in memory


class _Half:
    __slots__ = ("_sorted", "died", "newest", "size_bytes")

    def __init__(self) -> None:
        self.died: dict[bytes, int] = {}  # when last
        self.newest = 0
        self.size_bytes = 0
        self._sorted: list[bytes] = []  # as far as they were there at the last look

    def between(self, key: bytes, range_end: bytes, count: int) -> list[bytes]:
        names = self._sorted
        if len(names) < len(self.died):
            names = self._sorted = sorted(chain(names, islice(self.died, len(names), None)))
        start = bisect_left(names, key)
        stop = len(names) if range_end == FROM_KEY else bisect_left(names, range_end)
        return names[start : min(stop, start + count)]


class Deaths:
    """All above the revision `since`. The older half is forgotten when the younger one is full."""

    __slots__ = ("_old", "_young", "since")

    def __init__(self, since: int) -> None:
        self.since = since
        self._old, self._young = _Half(), _Half()

    def note(self, names: Sequence[bytes], names_bytes: int, revision: int) -> None:
        """They died at this revision, or shortly before."""
        size = names_bytes + _OVERHEAD_BYTES * len(names)
        if size > HALF_BYTES:
            self.since = max(self.since, revision)
            self._old, self._young = _Half(), _Half()
            return
        if self._young.size_bytes + size > HALF_BYTES:
            self.since = max(self.since, self._old.newest)
            self._old, self._young = self._young, _Half()
        young = self._young
        young.died.update(dict.fromkeys(names, revision))
        young.newest = revision
        young.size_bytes += size

    def between(self, key: bytes, range_end: bytes, count: int) -> list[bytes]:
        """The first so many of a range with an end, whenever they died."""
        old, young = (half.between(key, range_end, count) for half in (self._old, self._young))
        return list(dict.fromkeys(sorted(old + young)))[:count] if old and young else old or young

    def after(self, names: Sequence[bytes], revision: int) -> list[bytes]:
        """Those of them that may have died above `revision`."""
        old, young = self._old.died.get, self._young.died.get
        return [name for name in names if (young(name) or old(name, 0)) > revision]
