"""Requests in etcd's log that some of its releases apply, and others refuse.

The log has what was asked, not what came of it, and no file names the release: even 3.7.0 and 3.7.4
differ. The store goes by the newest rules. A wrong guess would lose an acknowledged write, or make
one that was refused, and give all later ones other revisions.
"""

from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from itertools import chain

from racos.backup.source import State
from racos.mvcc.alarms import may_grow
from racos.mvcc.auth.commands import AuthCommand, Caller
from racos.mvcc.auth.errors import AuthError
from racos.mvcc.auth.guard import Guard
from racos.mvcc.command import (
    AlarmSwitch,
    ByUser,
    Command,
    KeyValue,
    LeaseRevoke,
    Load,
    Operation,
    Plain,
    Put,
    Txn,
    unsigned,
)
from racos.mvcc.errors import StoreError
from racos.mvcc.lease import LeaseTable
from racos.mvcc.store import Store

__all__ = ["disputed"]


def disputed(state: State, versions: Iterable[KeyValue], commands: Sequence[Command]) -> str:
    """What the first such request is, or nothing. The `commands` come on top of the others."""
    store = Store()  # without keys: they may not fit into memory
    store.apply(Load(alarms=state.alarms, accounts=state.accounts))
    _attach_all(store.leases, versions, commands)
    guard = Guard(store.accounts, store.leases)
    for command in commands:
        plain = unsigned(command)
        if store.alarms.no_space and may_grow(plain):
            if isinstance(plain, Txn) and not may_grow(_surface(plain)):
                return "a nested transaction under the NOSPACE alarm"
        elif isinstance(command, ByUser) and _is_right_disputed(store, guard, command):
            return f"a request that may go beyond the permissions of user {command.caller.user!r}"
        if isinstance(plain, AuthCommand | AlarmSwitch):
            with suppress(StoreError):
                store.apply(command)
    return ""


def _is_right_disputed(store: Store, guard: Guard, command: ByUser) -> bool:
    asked, caller = command
    if not store.accounts.enabled:
        return False
    if isinstance(asked, LeaseRevoke) and caller.revision < store.accounts.revision:
        return True  # earlier releases check the token only for a lease with keys, even root's
    if _permits(guard, asked, caller):
        return False
    if store.alarms.raised:
        return True  # before 3.6, an alarm that is raised ends all checks of permissions
    return isinstance(asked, Txn) and _permits(guard, _surface(asked), caller)


def _permits(guard: Guard, asked: Plain, caller: Caller) -> bool:
    try:
        guard.check(asked, caller)
    except AuthError:
        return False
    return True


def _surface(txn: Txn) -> Txn:
    """What earlier releases look at: no nested transaction, and of a put only the key."""
    flat = [each for each in txn.success + txn.failure if not isinstance(each, Txn)]
    seen = [Put(each.key) if isinstance(each, Put) else each for each in flat]
    return Txn(txn.compare, tuple(seen))


def _attach_all(
    leases: LeaseTable, versions: Iterable[KeyValue], commands: Sequence[Command]
) -> None:
    """Give each lease that a user names all keys that it may ever have had."""
    signed = [each.command for each in commands if isinstance(each, ByUser)]
    named = {put.lease for put in _puts(signed) if put.lease}
    for id_ in named | {each.id for each in signed if isinstance(each, LeaseRevoke)}:
        leases.grant(id_, 1)
    if leases:
        for each in chain[KeyValue | Put](versions, _puts(signed)):
            if each.lease and (lease := leases.get(each.lease)):
                lease.keys.add(each.key)


def _puts(requests: Iterable[Plain | Operation]) -> Iterator[Put]:
    for request in requests:
        if isinstance(request, Put):
            yield request
        elif isinstance(request, Txn):
            yield from _puts(request.success + request.failure)
