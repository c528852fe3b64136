"""A range as it was at a recent revision: the present one with the few changes since undone.

Clients page through a large range at the revision of their first page, while writes go on. Counting
and fetching such a page by a scan would cost O(range) each time; undoing d changes costs
O(d log d + page). Most changes are to keys that were there before and still are: the past, which is
on the shelf, is searched for those of the page only.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping
from heapq import merge
from itertools import islice
from types import MappingProxyType

from racos.mvcc.command import KeyValue
from racos.mvcc.keyindex import KeyIndex
from racos.mvcc.order import FROM_KEY

_NOTHING_KNOWN: Mapping[bytes, KeyValue | None] = MappingProxyType({})


def born_or_dead(
    index: KeyIndex, key: bytes, range_end: bytes, revision: int, changed: Iterable[bytes]
) -> list[bytes]:
    """Those of the changed keys in the range that have not been live ever since `revision`, in
    order."""
    touched = [name for name in changed if name >= key]
    if range_end != FROM_KEY:
        touched = [name for name in touched if name < range_end]
    touched.sort()
    present = zip(touched, index.get_all(touched), strict=True)
    return [name for name, kv in present if kv is None or kv.create_revision > revision]


class RewoundRange:
    """The keys of [key, range_end) visible at `revision`.

    `changed` must hold every key that came or went above `revision`; it may hold others. `known`
    are versions visible then that were looked up before.
    """

    __slots__ = ("_gone", "_index", "_revision", "_span", "_then", "count")

    def __init__(
        self,
        index: KeyIndex,
        key: bytes,
        range_end: bytes,
        revision: int,
        changed: Collection[bytes],
        known: Mapping[bytes, KeyValue | None] = _NOTHING_KNOWN,
    ) -> None:
        touched = born_or_dead(index, key, range_end, revision, changed)
        self._index = index
        self._revision = revision
        self._span = index.order.span(key, range_end)
        self._then = {
            name: known[name] if name in known else index.at(name, revision) for name in touched
        }
        self._gone = [  # visible then, dead now; in key order
            name for name, kv in self._then.items() if kv is not None and index.get(name) is None
        ]
        born = sum(kv is None and index.get(name) is not None for name, kv in self._then.items())
        self.count = self._span[1] - self._span[0] - born + len(self._gone)

    def names(self, start: int, stop: int) -> list[bytes]:
        """Positions [start, stop) in key order; they must begin or end where the range does."""
        assert start == 0 or stop == self.count
        backwards = start > 0
        gone = reversed(self._gone) if backwards else iter(self._gone)
        names = merge(self._index.order.names(*self._span, backwards), gone, reverse=backwards)
        wanted = list(islice(self._visible(names), stop - start))
        if backwards:
            wanted.reverse()
        return wanted

    def slice(self, start: int, stop: int) -> list[KeyValue]:
        """The versions at these positions; see `names`."""
        return self._index.fetch_at(self.names(start, stop), self._revision, self._then)

    def _visible(self, names: Iterable[bytes]) -> Iterator[bytes]:
        then = self._then
        return (name for name in names if name not in then or then[name] is not None)
