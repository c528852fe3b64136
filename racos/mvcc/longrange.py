"""Ranges of many keys, answered in steps from one moment, while writes go on.

The names are taken at the moment itself, which is quick; the versions follow, and of a key that was
written since, the one before. The store drops no version that such a reader may still need.
"""

from collections.abc import Container, Iterator, Sequence
from functools import partial
from typing import Final

from racos.mvcc.command import KeyValue, Range, RangeResult
from racos.mvcc.history import History
from racos.mvcc.keyindex import KeyIndex
from racos.mvcc.pastrange import is_short, keys_in_steps, read_if_short
from racos.mvcc.ranges import KEYS_PER_STEP, arrange, fetch_window
from racos.mvcc.selection import arrange_in_steps
from racos.mvcc.steps import Steps

__all__ = ["KEYS_PER_STEP", "evaluate_in_steps", "fetch_in_steps", "is_long", "load_in_steps"]

_LOADED_PER_STEP: Final = 4096


def is_long(index: KeyIndex, request: Range, at: int, history: History) -> bool:
    """Whether to answer in steps. `at` is as for `ranges.evaluate`."""
    if not request.range_end:
        return False
    if at and history.has_more_changes(at, KEYS_PER_STEP):
        return not is_short(index, request, at)
    if not index.order.reaches(request.range_end):
        return True
    start, stop = fetch_window(request, 0, KEYS_PER_STEP + 1)
    if stop - start <= KEYS_PER_STEP:  # a count or a page, whatever the range holds
        return False
    return index.order.few(request.key, request.range_end, KEYS_PER_STEP) is None


def evaluate_in_steps(
    index: KeyIndex, request: Range, current: int, at: int, history: History
) -> Steps[RangeResult]:
    """As `ranges.evaluate`; `current` is the newest revision if `at`, the one to read, is 0."""
    if at and (short := read_if_short(index, history, request, at)) is not None:
        wanted = short.part(*fetch_window(request, 0, len(short)))
        return arrange(request, current, len(short), wanted)
    count, parts = yield from fetch_in_steps(index, request, current, at, history)
    return (yield from arrange_in_steps(request, current, count, parts))


def fetch_in_steps(
    index: KeyIndex, request: Range, current: int, at: int, history: History
) -> Steps[tuple[int, Iterator[Sequence[KeyValue]]]]:
    """How many keys the range has, and the versions wanted, in key order: a step's worth each."""
    if at:
        past = yield from keys_in_steps(index, history, request, at, partial(fetch_window, request))
        return past.keys, _fetched(index, past.names, at, past.gone)
    first, last = index.order.span(request.key, request.range_end)
    names = list(index.order.names(*fetch_window(request, first, last)))
    return last - first, _fetched(index, names, current)


def load_in_steps(index: KeyIndex, range_end: bytes) -> Steps[None]:
    """Soon after a start: have all keys below the end in memory."""
    while not index.order.reaches(range_end):
        index.order.load(_LOADED_PER_STEP)
        yield


def _fetched(
    index: KeyIndex, names: list[bytes], revision: int, gone: Container[bytes] = ()
) -> Iterator[Sequence[KeyValue]]:
    """Each part when it is asked for."""
    parts = (names[at : at + KEYS_PER_STEP] for at in range(0, len(names), KEYS_PER_STEP))
    return (index.fetch_at(some, revision, gone) for some in parts)
