"""Transactions: choose the path, check it, carry it out.

The three steps never mix. All guards of the whole tree are evaluated against the state before the
transaction; then every check that could fail is made for the operations on the chosen path, in
their order; only then does anything change, so nothing ever needs to be undone.
"""

from collections.abc import Container, Mapping, Sequence
from typing import Final, NamedTuple

from racos.mvcc.changes import Change, Written, event_of
from racos.mvcc.command import (
    CodedValue,
    Compare,
    DeleteRange,
    DeleteResult,
    Event,
    KeyValue,
    Put,
    PutResult,
    Range,
    RangeResult,
    Result,
    Txn,
    TxnResult,
)
from racos.mvcc.compares import holds_all, needs_bytes
from racos.mvcc.errors import Compacted, FutureRevision
from racos.mvcc.keyindex import KeyIndex
from racos.mvcc.lazy import Lazy
from racos.mvcc.lease import LeaseTable
from racos.mvcc.order import FROM_KEY
from racos.mvcc.ranges import KEYS_PER_STEP, evaluate
from racos.mvcc.removal import Removal
from racos.mvcc.writes import check_lease, check_previous, write_put

Leaf = Range | Put | DeleteRange
# Deletions of many keys that were worked out before, by the `id` of the operation or the lease's.
type Removals = dict[int, Removal]

FEW_KEYS: Final = 16  # of a command's ranges, or a lease: less work than to set up steps for them


class Path(NamedTuple):
    """A transaction whose guards were decided: only the operations that will run."""

    succeeded: bool
    operations: tuple[Leaf | Path, ...]


def choose_path(index: KeyIndex, txn: Txn, loaded: Mapping[CodedValue, bytes]) -> Path:
    """Decide all guards on the way. `loaded` holds what `values_needed` named for this state."""
    missing: list[CodedValue] = []
    succeeded = holds_all(index, txn.compare, loaded, missing)
    assert succeeded is not None, f"{len(missing)} values that guards need were not loaded"
    operations = txn.success if succeeded else txn.failure
    chosen = [
        choose_path(index, operation, loaded) if isinstance(operation, Txn) else operation
        for operation in operations
    ]
    return Path(succeeded, tuple(chosen))


def values_needed(index: KeyIndex, txn: Txn) -> list[CodedValue]:
    """Coded values whose bytes the guards need; of both branches where that is undecided."""
    missing: list[CodedValue] = []
    succeeded = holds_all(index, txn.compare, {}, missing)
    branches = txn.success if succeeded else txn.failure
    if succeeded is None:
        branches = txn.success + txn.failure
    for operation in branches:
        if isinstance(operation, Txn):
            missing += values_needed(index, operation)
    return missing


def orders_values(txn: Txn) -> bool:
    """Whether any guard does, nested ones included; else no values are needed."""
    for compare in txn.compare:
        if needs_bytes(compare):
            return True
    for operation in txn.success + txn.failure:
        if isinstance(operation, Txn) and orders_values(operation):
            return True
    return False


def ordering_guards(txn: Txn) -> list[Compare]:
    """Those for which `orders_values`, of all branches."""
    found = list(filter(needs_bytes, txn.compare))
    for operation in txn.success + txn.failure:
        if isinstance(operation, Txn):
            found += ordering_guards(operation)
    return found


def leaves_of(path: Path) -> list[Leaf]:
    """All operations that will run, in order, those of nested transactions in their place."""
    leaves: list[Leaf] = []
    for operation in path.operations:
        if isinstance(operation, Path):
            leaves += leaves_of(operation)
        else:
            leaves.append(operation)
    return leaves


def check_operations(
    leaves: Sequence[Leaf],
    index: KeyIndex,
    leases: Container[int],
    revision: int,
    compact_revision: int,
) -> None:
    """Raise what is wrong with the first operation that cannot be done."""
    for leaf in leaves:
        check_puts((leaf,), index, leases)
        check_ranges((leaf,), revision, compact_revision)


def check_puts(leaves: Sequence[Leaf], index: KeyIndex, leases: Container[int]) -> None:
    """Raise LeaseNotFound or KeyNotFound for the first put that cannot be done."""
    for operation in leaves:
        if isinstance(operation, Put):
            check_lease(operation, leases)
            check_previous(operation, index)


def check_ranges(leaves: Sequence[Leaf], revision: int, compact_revision: int) -> None:
    """Raise Compacted or FutureRevision for the first range at a revision that cannot be read.

    Unlike a plain range, a negative revision is compared too, and is below any compaction (etcd's
    quirk).
    """
    for operation in leaves:
        if isinstance(operation, Range) and operation.revision != 0:
            if operation.revision > revision:
                raise FutureRevision(f"revision {operation.revision} is above {revision}")
            if operation.revision < compact_revision:
                raise Compacted(f"revision {operation.revision} is below {compact_revision}")


def is_read_only(txn: Txn) -> bool:
    """Whether no operation of any branch can change anything."""
    return all(
        isinstance(operation, Range) or (isinstance(operation, Txn) and is_read_only(operation))
        for operation in txn.success + txn.failure
    )


def removals_in(
    leaves: Sequence[Leaf], index: KeyIndex, leases: LeaseTable, revision: int
) -> Removals:
    """Those of the operations that delete ranges, to be worked out before they run.

    None if operations write the same keys: what the later one finds is not there yet.
    """
    writes = [leaf for leaf in leaves if not isinstance(leaf, Range)]
    spans = sorted(map(span_of, writes))
    ends = [end for _, end in spans]
    if any(not end or end > key for end, (key, _) in zip(ends, spans[1:], strict=False)):
        return {}
    found: Removals = {}
    number = 0
    for write in writes:
        if isinstance(write, Put):
            number += 1
        elif not write.range_end:
            number += index.get(write.key) is not None
        elif not index.order.reaches(write.range_end):
            return {}  # soon after a start
        else:
            start, stop = index.order.span(write.key, write.range_end)
            found[id(write)] = Removal.of_range(
                index, leases, write.key, write.range_end, revision, number
            )
            number += stop - start
    return found


def span_of(operation: Leaf) -> tuple[bytes, bytes]:
    """The first of its keys, and their end; b"" if there is none."""
    if not isinstance(operation, Put) and operation.range_end:
        return operation.key, b"" if operation.range_end == FROM_KEY else operation.range_end
    return operation.key, operation.key + b"\x00"


def ranges_of(txn: Txn) -> list[Compare | Range | DeleteRange]:
    """The guards, and the operations of all branches, that are about more than one key."""
    found: list[Compare | Range | DeleteRange] = [each for each in txn.compare if each.range_end]
    for operation in txn.success + txn.failure:
        if isinstance(operation, Txn):
            found += ranges_of(operation)
        elif not isinstance(operation, Put) and operation.range_end:
            found.append(operation)
    return found


def count_if_few(index: KeyIndex, ranges: Sequence[Compare | Range | DeleteRange]) -> int | None:
    """The keys of these ranges together; None if they are not few, or may have been more once."""
    count = 0
    for each in ranges:
        names = index.order.few(each.key, each.range_end, FEW_KEYS - count)
        if names is None or (isinstance(each, Range) and each.revision > 0):
            return None
        count += len(names)
    return count


class TxnRun:
    """Carries out one checked path; its changes share the revision after `before`."""

    __slots__ = (
        "_before",
        "_index",
        "_leases",
        "_reads",
        "_removals",
        "_want_result",
        "changes",
        "deletes",
    )

    def __init__(
        self,
        index: KeyIndex,
        leases: LeaseTable,
        before: int,
        want_result: bool,
        removals: Removals | None = None,
        reads: Sequence[RangeResult | None] = (),
    ) -> None:
        """`removals` and `reads` are those of a `Preparation`."""
        self._index = index
        self._leases = leases
        self._before = before  # the store's revision when the transaction began
        self._want_result = want_result
        self._removals = removals or {}
        self._reads = iter(reads)
        self.changes: list[Change] = []  # so far, in order: the sub-revision is the position
        self.deletes = 0  # of them

    @property
    def revision(self) -> int:
        """The revision an answer given at this point carries."""
        return self._before + 1 if self.changes else self._before

    def run(self, path: Path) -> tuple[Result, ...]:
        """Carry out the operations in order. Without want_result the answers are empty."""
        results: list[Result] = []
        for operation in path.operations:
            if isinstance(operation, Path):
                # The header of a nested transaction has revision 0.
                result: Result | None = TxnResult(0, operation.succeeded, self.run(operation))
            else:
                result = self._run_leaf(operation)
            if self._want_result and result is not None:
                results.append(result)
        return tuple(results)

    def _run_leaf(self, operation: Leaf) -> Result | None:
        if isinstance(operation, Put):
            return self._put(operation)
        if isinstance(operation, DeleteRange):
            return self.delete(operation)
        return self._range(operation) if self._want_result else None

    def _put(self, put: Put) -> PutResult:
        previous = self._index.get(put.key)
        kv = write_put(self._index, put, self._before + 1, previous)
        old_lease = 0 if previous is None else previous.lease
        if old_lease or kv.lease:
            self._leases.move(kv.key, old_lease, kv.lease)
        self.changes.append(Event(False, kv, previous))
        return PutResult(self.revision, previous if put.prev_kv else None)

    def delete(self, request: DeleteRange) -> DeleteResult:
        """Delete a range as the next change."""
        key, range_end, _ = request
        changes: Sequence[Change]
        if not range_end:
            changes = self._delete_few(() if self._index.get_all((key,))[0] is None else (key,))
        elif id(request) in self._removals:
            changes = self._removals[id(request)].carry_out()
        elif (names := self._index.order.few(key, range_end, FEW_KEYS)) is not None:
            changes = self._delete_few(names)
        else:
            changes = Removal.of_range(
                self._index, self._leases, key, range_end, self._before + 1, len(self.changes)
            ).carry_out()
        self.changes += changes
        self.deletes += len(changes)
        gone = _deleted(changes, self.revision) if request.prev_kv and self._want_result else ()
        return DeleteResult(self.revision, len(changes), gone)

    def end_lease(self, id_: int) -> None:
        """Delete every key attached to a lease that exists, in key order, and the lease."""
        lease = self._leases.get(id_)
        assert lease is not None
        if len(lease.keys) <= FEW_KEYS:
            changes = self._delete_few(lease.sorted_keys())
        else:
            removal = self._removals.get(id_) or Removal.of_keys(
                self._index, self._leases, lease.keys, self._before + 1
            )
            changes = removal.carry_out()
        self.changes += changes
        self.deletes += len(changes)
        self._leases.remove(id_)

    def _delete_few(self, names: Sequence[bytes]) -> list[Written]:
        if not names:
            return []
        done, moved = self._index.delete_all(names, [self._before + 1] * len(names))
        for key, held, _ in moved:
            self._leases.move(key, held, 0)
        return done

    def _range(self, request: Range) -> RangeResult:
        """Read with the transaction's own earlier changes, unless an older revision is named."""
        if (prepared := next(self._reads, None)) is not None:
            return prepared._replace(revision=self.revision)
        at = request.revision if 0 < request.revision < self.revision else 0
        return evaluate(self._index, request, self.revision, at)


def _deleted(changes: Sequence[Change], revision: int) -> Sequence[KeyValue]:
    """The versions that these deletions ended."""

    def make(part: slice) -> tuple[KeyValue, ...]:
        return tuple(filter(None, [event_of(change, revision).prev_kv for change in changes[part]]))

    return Lazy(len(changes), make) if len(changes) > KEYS_PER_STEP else make(slice(None))
