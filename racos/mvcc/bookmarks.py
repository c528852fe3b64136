"""How many keys were left of a list at an old revision, where earlier pages of it began.

Each page tells how many keys follow. Without these notes each would count them all, or undo all
changes since the list began: the longer it takes, the slower it would get. The past does not
change, so a note is never wrong.
"""

from bisect import bisect_right, insort
from collections import deque
from typing import Final, NamedTuple

BOOKMARKS_MAX: Final = 1024
_BOUNDS_BYTES_MAX: Final = 2048  # of a key and the end of its range


class Bookmark(NamedTuple):
    revision: int
    range_end: bytes
    key: bytes
    keys: int  # of [key, range_end) at that revision
    changes: int = 0  # there were at least so many since


class Bookmarks:
    """The newest ones."""

    __slots__ = ("_by_age", "_sorted")

    def __init__(self) -> None:
        self._sorted: list[Bookmark] = []
        self._by_age: deque[Bookmark] = deque()

    def note(self, mark: Bookmark) -> None:
        if len(mark.key) + len(mark.range_end) > _BOUNDS_BYTES_MAX:
            return
        if (known := self.nearest(*mark[:3])) and known.key == mark.key:
            return
        if len(self._by_age) == BOOKMARKS_MAX:
            del self._sorted[bisect_right(self._sorted, self._by_age.popleft()) - 1]
        insort(self._sorted, mark)
        self._by_age.append(mark)

    def nearest(self, revision: int, range_end: bytes, key: bytes) -> Bookmark | None:
        """At or before `key`. Clients ask the members in turn, so pages may lie between."""
        place = bisect_right(self._sorted, (revision, range_end, key, 1 << 63))
        mark = self._sorted[place - 1] if place else None
        return mark if mark and mark[:2] == (revision, range_end) else None
