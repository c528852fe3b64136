"""Compare and swap: transactions that put or delete one key if it has the revision they name.

`Swaps` says many of them at once; here is what each of them is as a transaction, and back.
"""

from collections.abc import Iterable, Iterator
from typing import Final

from racos.mvcc.command import (
    ByUser,
    Command,
    Compare,
    CompareResult,
    CompareTarget,
    DeleteRange,
    Many,
    Put,
    Puts,
    Range,
    Signed,
    Swaps,
    Txn,
    Value,
    unsigned,
)
from racos.mvcc.txn_bytes import NO_OPTIONS, ONLY_KEY

__all__ = ["Swap", "commands_of", "guarded", "joined", "swap_of", "txn_of", "txns_of"]

type Swap = tuple[bytes, int, Value | None, int, bool]  # one of each field of `Swaps`

_new: Final = tuple.__new__  # of a NamedTuple, without a Python function in between
_EQUAL: Final = int(CompareResult.EQUAL)
_MOD: Final = int(CompareTarget.MOD)


def txn_of(key: bytes, revision: int, value: Value | None, lease: int, reads: bool) -> Txn:
    change = key if value is None else _new(Put, (key, value, lease, *NO_OPTIONS))
    return guarded(change, revision, reads)


def guarded(change: Put | bytes, revision: int, reads: bool) -> Txn:
    """A put, or the deletion of a key, if the key has that revision; else, if wanted, its read."""
    key = change if isinstance(change, bytes) else change.key
    operation = _new(DeleteRange, (key, b"", False)) if change is key else change
    otherwise = (_new(Range, (key, *ONLY_KEY)),) if reads else ()
    compare = _new(Compare, (_EQUAL, _MOD, key, revision, b""))
    return _new(Txn, ((compare,), (operation,), otherwise))


def txns_of(swaps: Swaps) -> Iterator[Txn]:
    return map(txn_of, *swaps, strict=True)


def commands_of(many: Many) -> Iterator[Command]:
    """What it stands for."""
    if isinstance(many, Signed):
        return (ByUser(unsigned(each), many.caller) for each in commands_of(many.many))
    return map(Put, *many, strict=True) if isinstance(many, Puts) else txns_of(many)


def swap_of(command: Command) -> Swap | None:
    """What the command is as a swap; None if it is anything else."""
    if type(command) is not Txn:
        return None
    compares, changes, otherwise = command
    if len(compares) != 1 or len(changes) != 1 or len(otherwise) > 1:
        return None
    result, target, key, revision, end = compares[0]
    if result != _EQUAL or target != _MOD or end or not key:
        return None
    if not isinstance(revision, int) or revision < 0:
        return None
    change = changes[0]
    value: Value | None = None
    lease = 0
    if type(change) is Put:
        value, lease = change[1:3]
        if change[0] != key or not value or change[3:] != NO_OPTIONS:
            return None
    elif change != (key, b"", False) or type(change) is not DeleteRange:
        return None
    if otherwise and (otherwise[0] != (key, *ONLY_KEY) or type(otherwise[0]) is not Range):
        return None
    return key, revision, value, lease, bool(otherwise)


def joined(swaps: Iterable[Swap]) -> Swaps:
    """One after the other; there is at least one."""
    return _new(Swaps, zip(*swaps, strict=True))
