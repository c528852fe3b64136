"""Transactions that write single keys which differ, and do nothing else.

None of their operations sees what another one has done. So the index is given all puts at a time,
and all deletions, which costs less than one by one (`mvcc.txn.TxnRun`).
"""

from __future__ import annotations

from collections.abc import Sequence
from itertools import compress
from typing import NamedTuple, TypeAlias

from racos.mvcc.changes import Written
from racos.mvcc.command import DeleteRange, DeleteResult, Put, PutResult, Puts, Result
from racos.mvcc.encoding import decode_record
from racos.mvcc.keyindex import KeyIndex, Moved
from racos.mvcc.lease import LeaseTable
from racos.mvcc.writes import check_lease

__all__ = ["Together"]

_Done: TypeAlias = tuple[list[Written], list[Moved]]


class Together(NamedTuple):
    """The operations of such a transaction."""

    operations: Sequence[Put | DeleteRange]
    puts: Sequence[Put]
    deleted: Sequence[bytes]  # the keys that the others name

    @classmethod
    def of(cls, operations: Sequence[object]) -> Together | None:
        """None if they are not of that kind, or a put takes something over from a version."""
        writes = [
            each
            for each in operations
            if (type(each) is Put and not (each.ignore_value or each.ignore_lease))
            or (type(each) is DeleteRange and not each.range_end)
        ]
        if len({each[0] for each in writes}) < len(operations):
            return None
        deleted = [each[0] for each in writes if type(each) is DeleteRange]
        return cls(writes, [each for each in writes if type(each) is Put], deleted)

    def carry_out(self, index: KeyIndex, leases: LeaseTable, revision: int) -> list[Written]:
        """What this revision changes, in order. Raises LeaseNotFound, and has changed nothing."""
        written, moved = self._put(index, leases, revision) if self.puts else ([], [])
        if self.deleted and (live := list(compress(self.deleted, index.get_all(self.deleted)))):
            gone, left = index.delete_all(live, [revision] * len(live))
            moved += left
            written = self._in_order(written + gone) if written else gone
        for key, held, lease in moved:
            leases.move(key, held, lease)
        return written

    def results(self, changes: Sequence[Written], revision: int) -> tuple[Result, ...]:
        """Of the operations, if they have made these `changes`."""
        # Answers that are alike are one object.
        put, deleted = PutResult(revision, None), DeleteResult(revision, 1, ())
        nothing = DeleteResult(revision - 1, 0, ())  # until something has changed
        nothing_more = DeleteResult(revision, 0, ())
        replaced = {key: before for key, _, before in changes}
        results: list[Result] = []
        for operation in self.operations:
            key = operation[0]
            if key not in replaced:
                results.append(nothing)
                continue
            nothing, is_put = nothing_more, type(operation) is Put
            if operation.prev_kv and (before := replaced[key]):
                kv = decode_record(key, before)
                results.append(
                    PutResult(revision, kv) if is_put else DeleteResult(revision, 1, (kv,))
                )
            else:
                results.append(put if is_put else deleted)
        return tuple(results)

    def _put(self, index: KeyIndex, leases: LeaseTable, revision: int) -> _Done:
        keys, values, wanted, *_ = zip(*self.puts, strict=True)
        for put in compress(self.puts, wanted):
            check_lease(put, leases)
        return index.put_all(Puts(keys, values), [revision] * len(keys), wanted)

    def _in_order(self, changes: Sequence[Written]) -> list[Written]:
        by_key = {each[0]: each for each in changes}
        return [by_key[each[0]] for each in self.operations if each[0] in by_key]
