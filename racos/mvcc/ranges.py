"""Reading a range: which keys, in which order, how many, and whether there are more.

etcd's rules, kept to the letter because clients page by them: `count` is the number of keys in the
range whatever limit and filters say; filters come before sorting and sorting before the limit. One
accident is kept too: a sort target other than KEY without an order fetches limit + 1 keys in key
order first, and sorts only those.
"""

from collections.abc import Callable, Sequence
from functools import partial
from operator import itemgetter
from typing import Any, Final

from racos.mvcc.command import KeyValue, Range, RangeResult, SortOrder, SortTarget
from racos.mvcc.encoding import record_fields
from racos.mvcc.history import History
from racos.mvcc.keyindex import KeyIndex
from racos.mvcc.listing import Listing
from racos.mvcc.pastrange import keys_in_steps, read_if_short
from racos.mvcc.steps import finish as all_at_once

SORT_KEYS: dict[int, Callable[[KeyValue], Any]] = {
    SortTarget.VERSION: itemgetter(KeyValue._fields.index("version")),
    SortTarget.CREATE: itemgetter(KeyValue._fields.index("create_revision")),
    SortTarget.MOD: itemgetter(KeyValue._fields.index("mod_revision")),
    SortTarget.VALUE: itemgetter(KeyValue._fields.index("value")),
}
_NUMBER_AT: Final[dict[int, Callable[[Any], int]]] = {  # among the fields of a record
    SortTarget.CREATE: itemgetter(0),
    SortTarget.MOD: itemgetter(1),
    SortTarget.VERSION: itemgetter(2),
}
_ANY: Final = 1 << 63  # no revision is as far from 0

KEYS_PER_STEP: Final = 512  # a millisecond or less
_FEW_KEYS: Final = 16  # so many are sooner decoded than narrowed


def evaluate(
    index: KeyIndex, request: Range, current: int, at: int, history: History | None = None
) -> RangeResult:
    """Answer `request` with header revision `current`.

    `at` is the old revision to read, already checked to be readable, or 0 for the present state.
    `history`, if it is complete up to the present state, makes reads at recent revisions cheap.
    """
    if not request.range_end:
        return _evaluate_key(index, request, current, at)
    if at:
        count, kvs = _fetch_past(index, request, at, history)
    elif (names := index.order.few(request.key, request.range_end, KEYS_PER_STEP)) is not None:
        count = len(names)
        start, stop = fetch_window(request, 0, count)
        kvs = index.fetch(names[start:stop])
    else:
        first, last = index.order.span(request.key, request.range_end)
        count = last - first
        start, stop = fetch_window(request, first, last)
        kvs = index.slice(start, stop)
    if request.count_only:
        return RangeResult(current, (), count, False)
    return arrange(request, current, count, kvs)


def finish(result: RangeResult, kvs: Sequence[KeyValue]) -> RangeResult:
    """Complete a result whose order had to wait for value bytes.

    `kvs` are `result.kvs` with every coded value replaced by its bytes. Needed when `result.finish`
    is set; otherwise the result's order and cut stand and only the values are replaced.
    """
    request = result.finish
    if request is None:
        return result._replace(kvs=tuple(kvs))
    return _cut(request, result.revision, result.count, _sort(request, list(kvs)))


def contenders(request: Range, kvs: list[KeyValue]) -> list[KeyValue]:
    """Enough of the first versions of a result, with their bytes, for `finish`: the later ones may
    be added to these."""
    wanted = request.limit + 1  # the last tells `more`
    return _sort(request, kvs)[:wanted] if 1 < wanted < len(kvs) // 2 else kvs


def _evaluate_key(index: KeyIndex, request: Range, current: int, at: int) -> RangeResult:
    """The hot path: one key needs no order and no limit."""
    kv = index.at(request.key, at) if at else index.get(request.key)
    if kv is None:
        return RangeResult(current, (), 0, False)
    if request.count_only or not _passes(request, kv):
        return RangeResult(current, (), 1, False)
    if request.keys_only:
        kv = without_value(kv)
    return tuple.__new__(RangeResult, (current, (kv,), 1, False, None))  # no call of Python


def _fetch_past(
    index: KeyIndex, request: Range, at: int, history: History | None
) -> tuple[int, Sequence[KeyValue]]:
    """Count at an old revision, and the versions fetched."""
    if history and (short := read_if_short(index, history, request, at)) is not None:
        return len(short), short.part(*fetch_window(request, 0, len(short)))
    past = all_at_once(keys_in_steps(index, history, request, at, partial(fetch_window, request)))
    return past.keys, index.fetch_at(past.names, at, past.gone)


def fetch_window(request: Range, first: int, last: int) -> tuple[int, int]:
    """The part of positions [first, last) that must be fetched: one key more than the limit, if the
    limit may be applied before filters and sorting, because the extra key tells `more`."""
    if request.count_only:
        return first, first
    limit, order = request.limit, request.sort_order
    if limit <= 0 or _is_filtered(request):
        return first, last
    if order == SortOrder.NONE or (
        order == SortOrder.ASCEND and request.sort_target == SortTarget.KEY
    ):
        return first, min(last, first + limit + 1)
    if order == SortOrder.DESCEND and request.sort_target == SortTarget.KEY:
        return max(first, last - limit - 1), last
    return first, last


def arrange(request: Range, current: int, count: int, fetched: Sequence[KeyValue]) -> RangeResult:
    """Filter, sort and cut what was fetched in key order."""
    if isinstance(fetched, Listing) and request.sort_target != SortTarget.VALUE:
        listing = fetched if is_plain(request) else fetched.at(_chosen(request, fetched))
        listing = listing.without_values() if request.keys_only else listing
        return cut_listing(request, current, count, listing)
    kvs = filtered(request, narrowed(request, fetched))
    if _has_coded_order(request, kvs):
        return RangeResult(current, tuple(kvs), count, False, request)
    return _cut(request, current, count, _sort(request, kvs))


def is_plain(request: Range) -> bool:
    """Whether it wants the versions as they are fetched: all, and in key order."""
    is_sorted = request.sort_target in SORT_KEYS or request.sort_order == SortOrder.DESCEND
    return not (is_sorted or _is_filtered(request))


def cut_listing(request: Range, current: int, count: int, listing: Listing) -> RangeResult:
    """The answer, of versions that are filtered and in its order."""
    more = 0 < request.limit < len(listing)
    return RangeResult(current, listing.part(0, request.limit) if more else listing, count, more)


def narrowed(request: Range, kvs: Sequence[KeyValue]) -> Sequence[KeyValue]:
    """Without those that their revisions alone keep out of the answer, and from telling `more`.

    Who waits for a lock asks for one key of all that wait. To decode them takes most of the time.
    """
    if not isinstance(kvs, Listing) or len(kvs) <= _FEW_KEYS:
        return kvs
    places = _chosen(request, kvs)
    return kvs if len(places) == len(kvs) else kvs.at(sorted(places))


def _chosen(request: Range, listing: Listing) -> Sequence[int]:
    """The places of those that are in the answer or tell `more`, in its order. If that is by value:
    of all that pass the filters."""
    places: Sequence[int] = range(len(listing))
    for target, least, most in (
        (SortTarget.CREATE, request.min_create_revision, request.max_create_revision),
        (SortTarget.MOD, request.min_mod_revision, request.max_mod_revision),
    ):
        if least or most:
            numbers, least, most = _numbers(listing, target), least or -_ANY, most or _ANY
            places = [place for place in places if least <= numbers[place] <= most]
    if request.sort_target == SortTarget.VALUE:
        return places
    descends = request.sort_order == SortOrder.DESCEND
    if request.sort_target in _NUMBER_AT:
        number = _numbers(listing, request.sort_target).__getitem__
        places = sorted(places, key=number, reverse=descends)
    elif descends:
        places = places[::-1]
    return places[: request.limit + 1] if request.limit > 0 else places


def _numbers(listing: Listing, target: int) -> list[int]:
    return list(map(_NUMBER_AT[target], map(record_fields, listing.records)))


def filtered(request: Range, kvs: Sequence[KeyValue]) -> list[KeyValue]:
    """Those that the revision filters keep."""
    return [kv for kv in kvs if _passes(request, kv)] if _is_filtered(request) else list(kvs[:])


def _has_coded_order(request: Range, kvs: Sequence[KeyValue]) -> bool:
    """Whether the order depends on bytes that are not here."""
    return (
        request.sort_target == SortTarget.VALUE
        and len(kvs) > 1
        and not all(isinstance(kv.value, bytes) for kv in kvs)
    )


def _sort(request: Range, kvs: list[KeyValue]) -> list[KeyValue]:
    """Order `kvs`, which are in key order, in place. A target not known counts as KEY."""
    descending = request.sort_order == SortOrder.DESCEND
    sort_key = SORT_KEYS.get(request.sort_target)
    if sort_key is not None:
        kvs.sort(key=sort_key, reverse=descending)
    elif descending:
        kvs.reverse()
    return kvs


def _cut(request: Range, current: int, count: int, kvs: list[KeyValue]) -> RangeResult:
    more = 0 < request.limit < len(kvs)
    if more:
        kvs = kvs[: request.limit]
    if request.keys_only:
        kvs = [without_value(kv) for kv in kvs]
    return RangeResult(current, tuple(kvs), count, more)


def _is_filtered(request: Range) -> bool:
    return bool(
        request.min_mod_revision
        or request.max_mod_revision
        or request.min_create_revision
        or request.max_create_revision
    )


def _passes(request: Range, kv: KeyValue) -> bool:
    """Whether the revision filters, each off at 0 and inclusive otherwise, keep this version."""
    mod, create = kv.mod_revision, kv.create_revision
    return not (
        (request.min_mod_revision and mod < request.min_mod_revision)
        or (request.max_mod_revision and mod > request.max_mod_revision)
        or (request.min_create_revision and create < request.min_create_revision)
        or (request.max_create_revision and create > request.max_create_revision)
    )


def without_value(kv: KeyValue) -> KeyValue:
    return KeyValue(kv.key, kv.create_revision, kv.mod_revision, kv.version, b"", kv.lease)
