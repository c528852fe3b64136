"""A range as it was at a recent revision: the present one with the changes since undone.

Clients page through a large range at the revision of their first page, while writes go on. Counting
and fetching such a page by a scan would cost O(range) each time; undoing d changes costs
O(d log d + page). Most changes are to keys that were there before and still are, and of most others
the change itself tells whether they were: the past, which is on the shelf, is searched for the keys
of the page, and for few more.
"""

from __future__ import annotations

from collections.abc import Iterable
from itertools import filterfalse, islice
from typing import Final

from sortedcontainers import SortedSet  # type: ignore[import-untyped]

from racos.mvcc.command import Range
from racos.mvcc.encoding import NamedChange, record_fields
from racos.mvcc.history import History
from racos.mvcc.keyindex import KeyIndex
from racos.mvcc.listing import Listing
from racos.mvcc.order import FROM_KEY
from racos.mvcc.steps import Steps

_CHANGES_PER_KEY: Final = 4  # to pass so many costs less than to scan one key of the range
_FEW: Final = 64  # keys, or changes
_FEW_VERSIONS: Final = 256
_HANDFUL: Final = 16  # versions, where few changes would have to be undone instead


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
        self.undo([(0, False, name) for name in changed])

    def undo(self, changes: Iterable[NamedChange]) -> None:
        """The next ones above the revision, in their order; there may be later ones already."""
        inside = [change for change in changes if change[2] >= self._key]
        if self._range_end != FROM_KEY:
            inside = [change for change in inside if change[2] < self._range_end]
        present = self._index.get_all([name for _, _, name in inside])
        for change, record in zip(inside, present, strict=True):
            created = record_fields(record)[0] if record else 0  # 0: it is not live
            if 0 < created <= self._revision:
                continue
            name = change[2]
            if name not in self._was_live:
                self._was_live[name] = self._was_live_before(change, created)
            was_live = self._was_live[name]
            differing = self.gone if was_live else self._born
            if was_live == (record is None):
                differing.add(name)
            else:
                differing.discard(name)

    def _was_live_before(self, first: NamedChange, created: int) -> bool:
        """A key, by the first of its changes that has to be undone."""
        revision, is_delete, name = first
        if is_delete or 0 < created == revision:
            return is_delete
        return self._index.at(name, self._revision) is not None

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


def scan_if_short(
    index: KeyIndex, history: History, request: Range, revision: int
) -> Listing | None:
    """The range at `revision`, if it is so small, its past included, that a scan is the shorter
    way."""
    versions_max = _FEW_VERSIONS if history.has_more_changes(revision, _FEW) else _HANDFUL
    return index.scan_short(request.key, request.range_end, revision, _FEW, versions_max)


def rewind(
    index: KeyIndex, history: History, request: Range, revision: int, changes_per_step: int
) -> Steps[RewoundRange | None]:
    """The range at `revision`, to be asked before anything more is written. None if a scan is the
    shorter way; so this ends, however much is written between the steps."""
    first, last = index.order.span(request.key, request.range_end)
    changes_max = changes_per_step + _CHANGES_PER_KEY * (last - first)
    if history.newest - revision > changes_max:
        return None
    past = RewoundRange(index, request.key, request.range_end, revision)
    changes, undone = history.changes_since(revision), 0
    while undone <= changes_max + len(past.gone):
        some = list(islice(changes, changes_per_step))
        past.undo(some)
        if len(some) < changes_per_step:
            return past
        undone += len(some)
        yield
    return None
