"""Whether a caller may do what a command or a read asks for, by etcd's rules.

Reads are checked before they are answered, commands when they are applied: there the order of
commands says which users and roles count.
"""

from collections.abc import Collection, Iterable

from racos.mvcc.auth.commands import NOBODY, ROOT, Caller, TokenKey
from racos.mvcc.auth.errors import OldAuthRevision, PermissionDenied, UserEmpty
from racos.mvcc.auth.rights import Rights
from racos.mvcc.auth.table import AccountTable
from racos.mvcc.command import (
    AlarmSwitch,
    ByUser,
    Command,
    DeleteRange,
    LeaseExpire,
    LeaseGrant,
    LeaseRenew,
    LeaseRevoke,
    Load,
    Plain,
    Put,
    Range,
    Recode,
    Signed,
    Swaps,
    Txn,
)
from racos.mvcc.lease import LeaseTable
from racos.mvcc.members.commands import MembersFound, MembersSettled

PASSED_MAX = 10_000

# What members propose by themselves.
_OWN = (LeaseRenew, LeaseExpire, AlarmSwitch, Load, TokenKey, MembersFound, MembersSettled, Recode)


class Guard:
    """Asks the users and roles of one replica."""

    __slots__ = ("_accounts", "_leases", "_passed")

    def __init__(self, accounts: AccountTable, leases: LeaseTable) -> None:
        # By lease: who may write all of its keys, and as of which users and roles. Without this,
        # attaching the n-th key would take n checks.
        self._passed: dict[int, tuple[str, int]] = {}
        self._accounts = accounts
        self._leases = leases

    def admit(self, command: Command) -> Plain:
        """The command itself, to be applied now. Raises an AuthError if its caller may not."""
        if isinstance(command, ByUser):
            self.check(command.command, command.caller)
            return command.command
        if not isinstance(command, _OWN):
            self.check(command, NOBODY)
        return command

    def check(self, asked: Plain | Range, caller: Caller) -> None:
        """Raise an AuthError if the caller may not do this now."""
        if isinstance(asked, Range):
            self._rights(caller).read(asked.key, asked.range_end)
        elif isinstance(asked, Put):
            self._check_put(asked, caller)
        elif isinstance(asked, DeleteRange):
            rights = self._rights(caller)
            rights.write(asked.key, asked.range_end)
            if asked.prev_kv:
                rights.read(asked.key, asked.range_end)
        elif isinstance(asked, Txn):
            self._check_txn(asked, caller)
        elif isinstance(asked, LeaseGrant):
            self.check_known(caller)
        elif isinstance(asked, LeaseRevoke):
            self.check_lease(asked.id, caller)
        else:
            self.check_root(caller)

    def check_all(self, signed: Signed) -> None:
        """Raise an AuthError unless `check` would pass each of them in its turn. It may raise
        though they would: for a key that leaves a lease by one, before another names the lease."""
        many, caller = signed
        rights = self._rights(caller)
        if not rights.is_root:
            for key in many.keys:
                rights.write(key)
        if isinstance(many, Swaps):
            for key in many.keys:
                rights.read(key)
            for lease in filter(None, dict.fromkeys(many.leases)):
                self.check_lease(lease, caller)

    def check_known(self, caller: Caller) -> None:
        """Raise an AuthError for those who have not said who they are."""
        if not caller.user:
            raise UserEmpty
        if caller.user not in self._accounts.users:
            raise PermissionDenied(caller.user)

    def check_root(self, caller: Caller) -> None:
        """Raise an AuthError for those who may not do everything."""
        self.check_known(caller)
        if not self._is_root(caller):
            raise PermissionDenied(caller.user)

    def check_lease(self, id_: int, caller: Caller) -> None:
        """Raise an AuthError for those who may not write every key that ends with the lease."""
        self.check_known(caller)
        if self._is_root(caller):
            self._passed.pop(id_, None)
            return
        keys, passed = self._keys_of(id_), (caller.user, self._accounts.revision)
        if keys:
            rights = self._rights(caller)
            if self._passed.get(id_) == passed:
                return  # whoever attached a key since was checked here
            for key in keys:
                rights.write(key)
        if len(self._passed) >= PASSED_MAX:
            self._passed.clear()
        self._passed[id_] = passed

    def check_lease_keys(self, ids: Iterable[int], caller: Caller) -> None:
        """Raise an AuthError for those who may not read every key attached to these leases."""
        self.check_known(caller)
        if self._is_root(caller):
            return
        for id_ in ids:
            for key in self._keys_of(id_):
                self._rights(caller).read(key)

    def _check_put(self, put: Put, caller: Caller) -> None:
        rights = self._rights(caller)
        rights.write(put.key)
        if put.prev_kv:
            rights.read(put.key)
        if put.lease:  # who may not end a lease must not have a key end with it
            self.check_lease(put.lease, caller)

    def _check_txn(self, txn: Txn, caller: Caller) -> None:
        """Both branches, whichever will run: that it was refused must not tell which."""
        for compare in txn.compare:
            self._rights(caller).read(compare.key, compare.range_end)
        for operation in (*txn.success, *txn.failure):
            self.check(operation, caller)

    def _is_root(self, caller: Caller) -> bool:
        rights = self._accounts.rights(caller.user)
        return rights is not None and rights.is_root

    def _rights(self, caller: Caller) -> Rights:
        """What the caller may do with keys."""
        if not caller.revision:
            raise UserEmpty
        if caller.revision < self._accounts.revision:
            raise OldAuthRevision(f"{caller.revision} is below {self._accounts.revision}")
        rights = self._accounts.rights(caller.user)
        if rights is None:
            raise PermissionDenied(caller.user)
        return rights

    def _keys_of(self, id_: int) -> Collection[bytes]:
        lease = self._leases.get(id_)
        return () if lease is None else lease.keys


def asks_leases(asked: Plain | Range) -> bool:
    """Whether `Guard.check` of a put or a transaction looks at which keys a lease has."""
    if isinstance(asked, Txn):
        return any(map(asks_leases, asked.success + asked.failure))
    return isinstance(asked, Put) and asked.lease != 0


_MEMBER = Caller(ROOT, 2**64 - 1)


class Gate:
    """The users and roles that count on a member now: it may take its whole state anew."""

    __slots__ = ("accounts", "guard")

    accounts: AccountTable
    guard: Guard

    def show(self, accounts: AccountTable, guard: Guard) -> None:
        """These count from now on."""
        self.accounts, self.guard = accounts, guard

    def own(self, command: Plain) -> Command:
        """What a member does by itself, and nobody has to be allowed."""
        return ByUser(command, _MEMBER) if self.accounts.enabled else command
