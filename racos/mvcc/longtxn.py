"""The guards and reads of a transaction in steps, as their ranges may have many keys.

All is of one `moment`, a revision. Writes may go on between the steps if the store drops nothing
that this revision sees.
"""

from bisect import bisect_left
from collections.abc import Iterator, Mapping, Sequence
from itertools import filterfalse
from typing import Final

from racos.mvcc.command import (
    CodedValue,
    Compare,
    DeleteRange,
    KeyValue,
    Put,
    Range,
    RangeResult,
    Result,
    Txn,
    TxnResult,
)
from racos.mvcc.compares import holds_of
from racos.mvcc.encoding import encode_record
from racos.mvcc.history import History
from racos.mvcc.keyindex import KeyIndex
from racos.mvcc.listing import Listing
from racos.mvcc.longrange import evaluate_in_steps, fetch_in_steps, is_long, load_in_steps
from racos.mvcc.ranges import KEYS_PER_STEP, evaluate, fetch_window
from racos.mvcc.selection import arrange_in_steps
from racos.mvcc.steps import Steps
from racos.mvcc.txn import Leaf, Path, span_of
from racos.mvcc.writes import version_of

__all__ = ["Reading"]

_FEW_KEYS: Final = 32  # are not worth a pause, even if all operations of a transaction have so many
_FEW_KEYS_WRITTEN: Final = 32  # each moves the names of a long range


class Reading:
    """`loaded` holds what `values_needed` named at the moment, which is now."""

    __slots__ = ("_history", "_index", "_loaded", "_moment")

    def __init__(
        self, index: KeyIndex, history: History, loaded: Mapping[CodedValue, bytes]
    ) -> None:
        self._index = index
        self._history = history
        self._loaded = loaded
        self._moment = history.newest

    def path(self, txn: Txn) -> Steps[Path]:
        """As `txn.choose_path`."""
        succeeded = yield from self._hold(txn.compare)
        chosen: list[Leaf | Path] = []
        for each in txn.success if succeeded else txn.failure:
            chosen.append((yield from self.path(each)) if isinstance(each, Txn) else each)  # noqa: PERF401 (it yields)
        return Path(succeeded, tuple(chosen))

    def answers(self, path: Path) -> Steps[tuple[Result, ...]]:
        """Of a path that only reads, and was checked."""
        results: list[Result] = []
        for operation in path.operations:
            if isinstance(operation, Path):
                responses = yield from self.answers(operation)
                results.append(TxnResult(0, operation.succeeded, responses))
            else:
                assert isinstance(operation, Range)
                results.append((yield from self.range(operation)))
        return tuple(results)

    def range(self, request: Range) -> Steps[RangeResult]:
        """Of one that was checked."""
        index, history, moment = self._index, self._history, self._moment
        if request.range_end:
            yield from load_in_steps(index, request.range_end)
        at = self._at(request.revision)
        if is_long(index, request, at, history):
            result = yield from evaluate_in_steps(index, request, moment, at, history)
        else:
            result = evaluate(index, request, moment, at, history)
        if request.range_end and result.count > _FEW_KEYS:
            yield
        return result

    def range_behind(
        self, request: Range, writes: Sequence[Put | DeleteRange]
    ) -> Steps[RangeResult | None]:
        """As it will be when these writes to its keys are done, in the next revision; nothing else
        may be written meanwhile. None if it is short, and better read then."""
        index, revision = self._index, self._moment + 1
        yield from load_in_steps(index, request.range_end)
        if not is_long(index, request, 0, self._history):
            return None
        names = list(index.order.names(*index.order.span(request.key, request.range_end)))
        own: dict[bytes, KeyValue] = {}
        for number, write in enumerate(writes):
            if not number % _FEW_KEYS_WRITTEN:
                yield
            key, beyond = span_of(write)
            start = bisect_left(names, key)
            stop = bisect_left(names, beyond) if beyond else len(names)
            if isinstance(write, DeleteRange):
                del names[start:stop]
            else:
                previous = (own.get(key) or index.get(key)) if start < stop else None
                own[key] = version_of(write, revision, previous)
                names[start:stop] = (key,)
        wanted = names[slice(*fetch_window(request, 0, len(names)))]
        parts = (
            self._overlaid(wanted[at : at + KEYS_PER_STEP], own)
            for at in range(0, len(wanted), KEYS_PER_STEP)
        )
        return (yield from arrange_in_steps(request, revision, len(names), parts))

    def _overlaid(self, names: list[bytes], own: Mapping[bytes, KeyValue]) -> Listing:
        # Apart: between them may be many keys that the transaction deletes.
        others = list(filterfalse(own.__contains__, names))
        stored = iter(self._index.records(others, apart=True))
        records = [encode_record(own[name]) if name in own else next(stored) for name in names]
        return Listing(names, records)

    def _at(self, wanted: int = 0) -> int:
        """As `ranges.evaluate` takes it, until the next step."""
        revision = wanted if 0 < wanted < self._moment else self._moment
        return revision if revision < self._history.newest else 0

    def _hold(self, compares: Sequence[Compare]) -> Steps[bool]:
        unknown: list[CodedValue] = []
        for compare in compares:
            for kvs in (yield from self._parts(compare)):
                holds = holds_of(compare, kvs, self._loaded, unknown)
                if len(kvs) > _FEW_KEYS:
                    yield
                if not holds:
                    return False
        assert not unknown, f"{len(unknown)} values that guards need were not loaded"
        return True

    def _parts(self, compare: Compare) -> Steps[Iterator[Sequence[KeyValue]]]:
        """The versions that a guard is about; one empty part if there is none."""
        index, request = self._index, Range(compare.key, compare.range_end)
        if not compare.range_end:
            return iter((evaluate(index, request, self._moment, self._at()).kvs,))
        yield from load_in_steps(index, compare.range_end)
        count, parts = yield from fetch_in_steps(
            index, request, self._moment, self._at(), self._history
        )
        return parts if count else iter(((),))
