"""Ranges of many keys, answered in steps from one moment, while writes go on.

The names are taken at the moment itself, which is quick; the versions follow, and of a key that was
written since, the one before. The store drops no version that such a reader may still need.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final

from racos.mvcc.command import KeyValue, Range, RangeResult
from racos.mvcc.history import History
from racos.mvcc.keyindex import KeyIndex
from racos.mvcc.ranges import arrange, fetch_window, presort
from racos.mvcc.rewind import RewoundRange, born_or_dead
from racos.mvcc.steps import Steps

__all__ = ["KEYS_PER_STEP", "evaluate_in_steps", "is_long", "load_in_steps"]

KEYS_PER_STEP: Final = 512  # a millisecond or less
_LOADED_PER_STEP: Final = 4096


def is_long(index: KeyIndex, request: Range, changes: int) -> bool:
    """Whether to answer in steps. `changes`: revisions between the one asked for and the newest."""
    if not request.range_end:
        return False
    if not index.order.reaches(request.range_end):
        return True
    first, last = index.order.span(request.key, request.range_end)
    start, stop = fetch_window(request, first, last)
    return max(stop - start, changes) > KEYS_PER_STEP


def evaluate_in_steps(
    index: KeyIndex, request: Range, current: int, at: int, history: History
) -> Steps[RangeResult]:
    """As `ranges.evaluate`; `current` is the newest revision if `at`, the one to read, is 0."""
    if at:
        count, names, known = yield from _past(index, request, at, history)
    else:
        first, last = index.order.span(request.key, request.range_end)
        count, known = last - first, {}
        names = list(index.order.names(*fetch_window(request, first, last)))
    if request.count_only:
        return RangeResult(current, (), count, False)
    kvs: list[KeyValue] = []
    for start in range(0, len(names), KEYS_PER_STEP):
        some = names[start : start + KEYS_PER_STEP]
        kvs += index.fetch_at(some, at or current, known)
        yield
    for _ in presort(request, kvs):
        yield
    return arrange(request, current, count, kvs)


def load_in_steps(index: KeyIndex, range_end: bytes) -> Steps[None]:
    """Soon after a start: have all keys below the end in memory."""
    while not index.order.reaches(range_end):
        index.order.load(_LOADED_PER_STEP)
        yield


def _past(
    index: KeyIndex, request: Range, at: int, history: History
) -> Steps[tuple[int, Sequence[bytes], Mapping[bytes, KeyValue | None]]]:
    """Of an old revision: how many keys, the names wanted, and the versions known by then."""
    key, range_end = request.key, request.range_end
    known: dict[bytes, KeyValue | None] = {}
    unknown: dict[bytes, None] = {}  # keys that came or went, and are still to be looked up
    seen = at  # the changes up to there
    while True:
        first, last = index.order.span(key, range_end)
        changed = history.changed_since(seen, last - first)
        if changed is None:
            found = yield from index.scan_in_steps(key, range_end, at, KEYS_PER_STEP)
            start, stop = fetch_window(request, 0, len(found))
            return len(found), [kv.key for kv in found[start:stop]], {kv.key: kv for kv in found}
        seen = history.newest
        fresh = born_or_dead(index, key, range_end, at, changed.difference(known))
        unknown.update(dict.fromkeys(fresh))
        for _ in range(min(len(unknown), KEYS_PER_STEP)):
            name, _ = unknown.popitem()
            known[name] = index.at(name, at)
        if not unknown:
            past = RewoundRange(index, key, range_end, at, known, known)
            return past.count, past.names(*fetch_window(request, 0, past.count)), known
        yield
