"""Which keys a range had at an old revision, by the shorter of two ways.

One undoes the changes since (`rewind`). The other goes through the keys of the range, those that
have died too, but not through their versions; from a bookmark on, only to the end of the page.
Nobody knows beforehand how many keys have died, or how many changes the revisions have. So each
step is taken on the way that looks shorter by then.
"""

from bisect import bisect_left
from collections.abc import Callable, Container
from typing import Final, NamedTuple

from racos.mvcc.bookmarks import Bookmark
from racos.mvcc.command import Range
from racos.mvcc.history import History
from racos.mvcc.keyindex import EVERYTHING, KeyIndex
from racos.mvcc.listing import Listing
from racos.mvcc.pace import Pace
from racos.mvcc.rewind import Rewinding, RewoundRange
from racos.mvcc.steps import Steps

__all__ = ["PastKeys", "is_short", "keys_in_steps", "read_if_short"]

_PER_STEP: Final = 512  # keys, or changes
_CHANGES_PER_SUSPECT: Final = 4  # to undo so many costs as much as a key that may have died
_HANDFUL: Final = 16  # such keys, where few changes would have to be undone instead
_FEW: Final = 64  # keys, or changes

type _Window = Callable[[int, int], tuple[int, int]]  # the part of positions that is wanted


class PastKeys(NamedTuple):
    keys: int  # of the whole range
    names: list[bytes]  # those that are wanted
    gone: Container[bytes] = ()  # known not to be live now


def is_short(index: KeyIndex, request: Range, revision: int) -> bool:
    """Whether `read_if_short` answers, once there are more than a few changes to undo."""
    return index.is_short(request.key, request.range_end, revision, _FEW)


def read_if_short(
    index: KeyIndex, history: History, request: Range, revision: int
) -> Listing | None:
    """The range at `revision`, if it is so small, its past included, that nothing is shorter."""
    suspects_max = _FEW if history.has_more_changes(revision, _FEW) else _HANDFUL
    return index.scan_short(request.key, request.range_end, revision, _FEW, suspects_max)


def keys_in_steps(
    index: KeyIndex, history: History | None, request: Range, revision: int, window: _Window
) -> Steps[PastKeys]:
    """Writes may go on between the steps; it ends however many they are. `history`, if there is
    one, is complete up to the present state."""
    rewinding = history and Rewinding(index, history, request, revision)
    if rewinding and rewinding.cost <= _FEW and (past := rewinding.step(_FEW)):  # mostly so
        return _keys_of(past, window)
    mark = index.bookmarks.nearest(revision, request.range_end, request.key)
    changes = mark.changes if mark else 0
    scan = _Scan(index, request, revision, window, mark)
    found: PastKeys | None = None
    while True:
        if not rewinding or (changes := max(changes, rewinding.cost)) > scan.cost:
            found = scan.step()
        elif past := rewinding.step(_PER_STEP):
            found = _keys_of(past, window)
        if found:
            break
        yield
    if found.keys > len(found.names):
        mark = Bookmark(revision, request.range_end, request.key, found.keys, changes)
        index.bookmarks.note(mark)
    return found


def _keys_of(past: RewoundRange, window: _Window) -> PastKeys:
    count = past.count
    return PastKeys(count, past.names(*window(0, count)), past.gone)


class _Scan:
    __slots__ = (
        "_credit",
        "_cursor",
        "_index",
        "_live",
        "_mark",
        "_names",
        "_pace",
        "_request",
        "_revision",
        "_wanted",
        "_window",
    )

    def __init__(
        self, index: KeyIndex, request: Range, revision: int, window: _Window, mark: Bookmark | None
    ) -> None:
        self._index = index
        self._request = request
        self._revision = revision
        self._window = window
        self._pace = Pace(index.usage)
        self._names: list[bytes] = []
        self._credit = 0
        first, last = index.order.span(request.key, request.range_end)
        self._cursor, self._live = request.key, last - first
        self._wanted = window(0, EVERYTHING)[1]  # from the first one on
        self._mark: Bookmark | None = None
        if mark:
            live = first - index.order.span(mark.key, request.range_end)[0] + self._wanted
            if live <= self._live:
                self._mark, self._cursor, self._live = mark, mark.key, live

    @property
    def cost(self) -> int:
        """As far as it is known, in changes to undo."""
        return self._live + self._credit

    def step(self) -> PastKeys | None:
        """None until it is through."""
        least = min(_PER_STEP, max(self.cost, _HANDFUL))
        count = self._pace.step(least)
        part = self._index.keys_at(self._cursor, self._request.range_end, self._revision, count)
        self._names += part.names
        if count == least:  # else so much is written that it must not wait for the other way
            self._credit += _CHANGES_PER_SUSPECT * part.suspects + part.born
        passed = bisect_left(self._names, self._request.key)
        count = len(self._names) - passed
        if part.rest is not None:
            self._cursor = part.rest
            if not self._mark or part.rest < self._request.key or count < self._wanted:
                return None
            count = self._mark.keys - passed
        start, stop = self._window(0, count)
        return PastKeys(count, self._names[passed + start : passed + stop])
