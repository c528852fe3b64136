"""Commands about single keys, applied one after the other while their writes are put off.

The index takes many writes at a time for much less than one by one (`mvcc.txn.TxnRun`). Nobody can
tell as long as no guard or operation is about a key whose write still waits: before one that is,
all that waits is written.
"""

from collections.abc import Callable, Container, Sequence
from itertools import groupby, islice
from operator import attrgetter, itemgetter
from typing import Any, Final

from racos.mvcc.changes import Written
from racos.mvcc.command import (
    Command,
    DeleteRange,
    DeleteResult,
    Many,
    Put,
    PutResult,
    Puts,
    Range,
    Result,
    Txn,
    TxnResult,
    Value,
)
from racos.mvcc.compares import holds_all, needs_bytes
from racos.mvcc.history import Entry
from racos.mvcc.keyindex import KeyIndex, Moved
from racos.mvcc.lease import LeaseTable
from racos.mvcc.ranges import evaluate

__all__ = ["Together", "Write", "write_all"]

# A key, its value (None: it is live, and is deleted), its lease, and the revision.
type Write = tuple[bytes, Value | None, int, int]

_new: Final = tuple.__new__  # of a NamedTuple, without a Python function in between
_KEY: Final = itemgetter(0)
_PREV_KV: Final = attrgetter("prev_kv")
_REVISION: Final = itemgetter(3)


class Together:
    """Takes commands that are checked for alarms and users; `finish` follows. What it does not
    take, which is also all that is to be refused, it leaves as it is."""

    __slots__ = ("_index", "_leases", "_waiting", "_write", "revision", "txns")

    def __init__(
        self,
        index: KeyIndex,
        leases: LeaseTable,
        revision: int,
        write: Callable[[Sequence[Write]], None],
    ) -> None:
        self._index = index
        self._leases = leases
        self._write = write
        self._waiting: dict[bytes, Write] = {}
        self.revision = revision  # with what waits
        self.txns = 0

    def take(self, command: Command | Many, results: list[Result] | None) -> bool:
        """Whether it was applied. Its result is added to `results`, if they are wanted."""
        if type(command) is not Txn:
            return self.run((command,), results)
        compares, success, failure = command
        for compare in compares:
            if compare.range_end or needs_bytes(compare):
                return False
            if compare.key in self._waiting:
                self.finish()
        succeeded = not compares or bool(holds_all(self._index, compares, {}, []))
        responses: list[Result] | None = None if results is None else []
        if not self.run(success if succeeded else failure, responses):
            return False
        self.txns += 1
        if results is not None:
            results.append(_new(TxnResult, (self.revision, succeeded, tuple(responses or ()))))
        return True

    def run(self, operations: Sequence[Any], results: list[Result] | None) -> bool:
        """As `take`, of operations that share a revision."""
        writes = self._writes_of(operations)
        if writes is None:
            return False
        if not self._waiting.keys().isdisjoint(map(_KEY, operations)):
            self.finish()
        if deleted := [key for key, value, _, _ in writes.values() if value is None]:
            for key, record in zip(deleted, self._index.get_all(deleted), strict=True):
                if record is None:
                    del writes[key]
        if results is not None:
            self._answer(operations, writes, results)
        if writes:
            self._waiting |= writes
            self.revision += 1
        return True

    def finish(self) -> None:
        """Write what waits."""
        if self._waiting:
            self._write(list(self._waiting.values()))
            self._waiting = {}

    def _writes_of(self, operations: Sequence[Any]) -> dict[bytes, Write] | None:
        """None if an operation is about a range, the past, or what one before it has written."""
        writes: dict[bytes, Write] = {}
        revision = self.revision + 1
        for each in operations:
            kind = type(each)
            if kind is Put:
                key, value, lease, _, ignore_value, ignore_lease = each
                if ignore_value or ignore_lease or (lease and lease not in self._leases):
                    return None
            elif kind is DeleteRange and not each.range_end:
                key, value, lease = each.key, None, 0
            elif kind is Range and not (each.range_end or each.revision or each.key in writes):
                continue
            else:
                return None
            if key in writes:
                return None
            writes[key] = key, value, lease, revision
        return writes

    def _answer(
        self,
        operations: Sequence[Put | DeleteRange | Range],
        changed: Container[bytes],
        results: list[Result],
    ) -> None:
        """The index has the keys as they were before. Answers that are alike are one object."""
        revision, own = self.revision, self.revision + 1
        if set(map(type, operations)) == {Put} and not any(map(_PREV_KV, operations)):
            results += [_new(PutResult, (own, None))] * len(operations)
            return
        alike: dict[object, Result] = {}
        for each in operations:
            key = each[0]
            if isinstance(each, Range):
                results.append(evaluate(self._index, each, revision, 0))
                continue
            if key in changed:
                revision = own
            before = self._index.get(key) if each.prev_kv else None
            result: Result
            if type(each) is Put:
                result = _new(PutResult, (revision, before))
            else:
                gone = (before,) if before else ()
                result = _new(DeleteResult, (revision, int(key in changed), gone))
            results.append(result if before else alike.setdefault(result, result))


def write_all(
    index: KeyIndex, leases: LeaseTable, writes: Sequence[Write], new: Container[bytes] = ()
) -> tuple[list[Entry], int]:
    """Carry out writes of keys that differ, in the order of their revisions, none of which is left
    out. Returns what each revision did, and how many keys were deleted. `new` is as for `put_all`.
    """
    puts = [write for write in writes if write[1] is not None]
    changes: list[Written] = []
    moved: list[Moved] = []
    # These first: then their numbers within a revision do not hang on what was written with it.
    if deletes := len(writes) - len(puts):
        keys, _, _, revisions = zip(*[each for each in writes if each[1] is None], strict=True)
        changes, moved = index.delete_all(keys, revisions)
    if puts:
        keys, values, wanted, revisions = zip(*puts, strict=True)
        written, came = index.put_all(_new(Puts, (keys, values)), revisions, wanted, new)
        changes += written
        moved += came
    for key, held, lease in moved:
        leases.move(key, held, lease)
    if puts and deletes:
        by_key = {each[0]: each for each in changes}
        changes = [by_key[each[0]] for each in writes]
    if writes[-1][3] - writes[0][3] == len(writes) - 1:
        return [[each] if each[1] is None else each for each in changes], deletes
    left = iter(changes)
    return [[*islice(left, len([*some]))] for _, some in groupby(writes, _REVISION)], deletes
