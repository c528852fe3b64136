"""Puts a view's versions into revision order, though they come by key.

Only names are kept: the revision, how long the entry will be, and the key, packed, so about 30
bytes and the key for each version; the versions themselves are looked up when their turn comes.
"""

import marshal
from collections.abc import Iterable, Iterator
from functools import partial
from heapq import merge
from itertools import chain, groupby
from operator import itemgetter
from typing import NamedTuple

from racos.mvcc.keyindex import PRESENT
from racos.mvcc.view import View

__all__ = ["Named", "Sorting"]

_RUN = 4096  # names sorted at a time, a few milliseconds
_BLOCK = 16  # names packed together; one block of each run is open while they are merged
_REVISION_AND_KEY = itemgetter(0, 1)


class Named(NamedTuple):
    """One version by its name."""

    revision: int
    key: bytes
    size: int  # of its entry in the file
    is_tombstone: bool
    number: int = PRESENT  # see `View.steps`


_Fields = tuple[int, bytes, int, bool, int]  # of a Named; `marshal` takes plain tuples only
_named = partial(tuple.__new__, Named)


class Sorting:
    """`add` all names in any order, `finish`, then `take` them."""

    def __init__(self) -> None:
        self._runs: list[list[bytes]] = []
        self._open: list[_Fields] = []

    def add(self, name: Named) -> None:
        self.add_all([(*name,)])

    def add_all(self, names: Iterable[_Fields]) -> None:
        self._open += names
        if len(self._open) >= _RUN:
            self.finish()

    def finish(self) -> None:
        """Close the run that is open."""
        names, self._open = self._open, []
        names.sort(key=_REVISION_AND_KEY)  # stable: changes of one key stay in order
        starts = range(0, len(names), _BLOCK)
        self._runs.append([marshal.dumps(names[start : start + _BLOCK]) for start in starts])

    def in_order(self, view: View) -> Iterator[tuple[int, Named]]:
        """For programs that use this class: as `take`, without pauses, and as often as wanted."""
        return filter(None, _merged(self._runs, view))

    def take(self, view: View) -> Iterator[tuple[int, Named] | None]:
        """(place within its revision, name) of every version; and None for each that is put aside
        until all of its revision are there, so that the reader can pause after so many items. The
        names give their memory back as they go.

        Which place a change had is known as far back as the history goes; before it, places are
        given by key order.
        """
        runs, self._runs = self._runs, []
        return _merged(map(_emptied, runs), view)


def _emptied(blocks: list[bytes]) -> Iterator[bytes]:
    blocks.reverse()
    while blocks:
        yield blocks.pop()


def _merged(runs: Iterable[Iterable[bytes]], view: View) -> Iterator[tuple[int, Named] | None]:
    opened = [chain.from_iterable(map(marshal.loads, run)) for run in runs]
    names = map(_named, merge(*opened, key=_REVISION_AND_KEY))
    for revision, group in groupby(names, key=itemgetter(0)):
        first, second = next(group), next(group, None)  # noqa: B031 (the next of it)
        if second is None:
            yield 0, first
            continue
        all_ = chain((first, second), group)  # noqa: B031 (the rest of it)
        yield from enumerate(all_) if revision < view.first else _as_changed(revision, all_, view)


def _as_changed(
    revision: int, names: Iterator[Named], view: View
) -> Iterator[tuple[int, Named] | None]:
    """One revision's names in the order of its changes, of which some may be left out."""
    by_key: dict[bytes, list[Named]] = {}
    for name in names:
        by_key.setdefault(name.key, []).append(name)
        yield None
    changes = view.changed_keys(revision)
    yield from enumerate(by_key[key].pop(0) for key in changes if by_key.get(key))
