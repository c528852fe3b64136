"""Filtering, sorting and cutting a long list in steps, by the rules of `racos.mvcc.ranges`.

Only what may be in the answer is kept: who asks for the oldest key of a million, or for their names
alone, does not bring all values into memory.
"""

from collections.abc import Iterable, Iterator, Sequence
from heapq import merge
from itertools import chain, islice
from operator import itemgetter
from typing import Final

from racos.mvcc.command import KeyValue, Range, RangeResult, SortOrder, SortTarget
from racos.mvcc.listing import Listing
from racos.mvcc.ranges import (
    KEYS_PER_STEP,
    SORT_KEYS,
    arrange,
    cut_listing,
    filtered,
    is_plain,
    narrowed,
    without_value,
)
from racos.mvcc.steps import Steps

_KEY: Final = itemgetter(KeyValue._fields.index("key"))
_RUN_MAX: Final = 4096  # versions that are sorted in one step


def arrange_in_steps(
    request: Range, current: int, count: int, parts: Iterable[Sequence[KeyValue]]
) -> Steps[RangeResult]:
    """As `ranges.arrange`, of what is fetched part by part, a step for each."""
    if is_plain(request):
        return cut_listing(request, current, count, (yield from _joined(request, parts)))
    selection = _Selection(request, count)
    for part in parts:
        selection.add(part)
        if selection.is_complete:
            break
        yield
    kvs: list[KeyValue] = []
    ordered = selection.ordered()
    strips = request.keys_only and selection.is_by_value and not selection.coded
    while part := list(islice(ordered, KEYS_PER_STEP)):
        kvs += map(without_value, part) if strips else part
        yield
    if selection.coded:
        return arrange(request, current, count, sorted(kvs + selection.coded, key=_KEY))
    more = 0 < request.limit < len(kvs)
    if more:
        kvs.pop()
    return RangeResult(current, tuple(kvs), count, more)


def _joined(request: Range, parts: Iterable[Sequence[KeyValue]]) -> Steps[Listing]:
    keys: list[bytes] = []
    records: list[bytes] = []
    for part in map(Listing.of, parts):
        keys += part.keys
        records += (part.without_values() if request.keys_only else part).records
        yield
    return Listing(keys, records)


class _Selection:
    """Sorted runs of the versions that came in key order; equal ones stay in that order."""

    __slots__ = ("_descends", "_key", "_request", "_runs", "_wanted", "coded", "is_by_value")

    def __init__(self, request: Range, count: int) -> None:
        self._request = request
        self._key = SORT_KEYS.get(request.sort_target, _KEY)
        self._descends = request.sort_order == SortOrder.DESCEND
        # One more than the limit tells whether there are more.
        self._wanted = (min(request.limit, count) if request.limit > 0 else count) + 1
        self._runs: list[list[KeyValue]] = [[]]
        self.is_by_value = request.sort_target == SortTarget.VALUE
        self.coded: list[KeyValue] = []  # whose places depend on bytes that are not here

    def add(self, part: Sequence[KeyValue]) -> None:
        kvs = filtered(self._request, narrowed(self._request, part))
        if self.is_by_value:
            self.coded += [kv for kv in kvs if not isinstance(kv.value, bytes)]
            kvs = [kv for kv in kvs if isinstance(kv.value, bytes)]
        elif self._request.keys_only:
            kvs = list(map(without_value, kvs))
        if len(self._runs[-1]) >= _RUN_MAX:
            self._runs.append([])
        run = self._runs[-1]
        run += kvs
        if self._descends or self._key is not _KEY:
            run.sort(key=self._key, reverse=self._descends)
        del run[self._wanted :]

    @property
    def is_complete(self) -> bool:
        """Whether no later key can be in the answer."""
        return self._key is _KEY and not self._descends and len(self._runs[-1]) == self._wanted

    def ordered(self) -> Iterator[KeyValue]:
        """The first ones, as many as are wanted."""
        runs = self._runs
        if self._key is _KEY:
            kvs = chain.from_iterable(reversed(runs) if self._descends else runs)
            return islice(kvs, self._wanted)
        return islice(merge(*runs, key=self._key, reverse=self._descends), self._wanted)
