"""A range as it was at a recent revision: the present one with the changes since undone.

Clients page through a large range at the revision of their first page, while writes go on. Counting
and fetching such a page by a scan would cost O(range) each time; undoing d changes costs
O(d log d + page). Most changes are to keys that were there before and still are, and of most others
the change itself tells whether they were: the past, which is on the shelf, is searched for the keys
of the page, and for few more.
"""

from collections.abc import Iterable
from itertools import filterfalse, islice

from sortedcontainers import SortedSet  # type: ignore[import-untyped]

from racos.mvcc.command import Range
from racos.mvcc.encoding import NamedChange, record_fields
from racos.mvcc.history import History
from racos.mvcc.keyindex import KeyIndex
from racos.mvcc.listing import Listing
from racos.mvcc.order import FROM_KEY


class RewoundRange:
    """The keys of [key, range_end) visible at `revision`, whenever all changes above it are undone.

    `changed` are keys to begin with; it may hold some that have not changed.
    """

    __slots__ = ("_born", "_index", "_key", "_range_end", "_revision", "_was_live", "gone")

    def __init__(
        self,
        index: KeyIndex,
        key: bytes,
        range_end: bytes,
        revision: int,
        changed: Iterable[bytes] = (),
    ) -> None:
        self._index = index
        self._key = key
        self._range_end = range_end
        self._revision = revision
        self._was_live: dict[bytes, bool] = {}  # of the keys that came or went
        self._born: set[bytes] = set()  # live now, but not then
        self.gone = SortedSet()  # live then, but not now
        if changed:
            self.undo([(0, False, name) for name in changed])

    def undo(self, changes: Iterable[NamedChange]) -> None:
        """The next ones above the revision, in their order; there may be later ones already."""
        inside = [change for change in changes if change[2] >= self._key]
        if self._range_end != FROM_KEY:
            inside = [change for change in inside if change[2] < self._range_end]
        present = self._index.get_all([name for _, _, name in inside])
        is_live: dict[bytes, bool] = {}  # of the keys that came or went
        unknown: list[bytes] = []
        for (revision, is_delete, name), record in zip(inside, present, strict=True):
            created = record_fields(record)[0] if record else 0  # 0: it is not live
            if 0 < created <= self._revision:
                continue
            is_live[name] = record is not None
            if name not in self._was_live:  # its first change mostly tells
                self._was_live[name] = is_delete
                if not (is_delete or 0 < created == revision):
                    unknown.append(name)
        unknown.sort()
        past = self._index.past_records(unknown, self._revision)
        self._was_live.update(zip(unknown, map(bool, past), strict=True))
        for name, is_live_now in is_live.items():
            was_live = self._was_live[name]
            differing = self.gone if was_live else self._born
            if was_live == is_live_now:
                differing.discard(name)
            else:
                differing.add(name)

    @property
    def count(self) -> int:
        first, last = self._index.order.span(self._key, self._range_end)
        return last - first - len(self._born) + len(self.gone)

    def names(self, start: int, stop: int) -> list[bytes]:
        """Positions [start, stop) in key order; they must begin or end where the range does."""
        assert start == 0 or stop == self.count
        backwards, wanted, order = start > 0, stop - start, self._index.order
        live = order.names(*order.span(self._key, self._range_end), backwards)
        names = list(islice(filterfalse(self._born.__contains__, live), wanted))
        names += islice(reversed(self.gone) if backwards else self.gone, wanted)
        names.sort()
        return names[len(names) - wanted :] if backwards else names[:wanted]

    def slice(self, start: int, stop: int) -> Listing:
        """The versions at these positions; see `names`."""
        return self._index.fetch_at(self.names(start, stop), self._revision, self.gone)


class Rewinding:
    """A range on its way back to `revision`; more may be written between the steps."""

    __slots__ = ("_changes", "_history", "_past", "_revision", "_undone")

    def __init__(self, index: KeyIndex, history: History, request: Range, revision: int) -> None:
        self._history = history
        self._revision = revision
        self._past = RewoundRange(index, request.key, request.range_end, revision)
        self._changes = history.changes_since(revision)
        self._undone = 0

    @property
    def cost(self) -> int:
        """So many changes there are at least."""
        return max(self._undone, self._history.newest - self._revision)

    def step(self, count: int) -> RewoundRange | None:
        """None until all is undone. Then it is to be asked before anything more is written."""
        some = list(islice(self._changes, count))
        self._past.undo(some)
        self._undone += len(some)
        return self._past if len(some) < count else None
