"""Users and roles of the sequential model: who is refused what, by etcd's rules."""

from collections import Counter
from collections.abc import Iterator

from racos.mvcc.auth.commands import (
    ROOT,
    AuthCommand,
    AuthSwitch,
    Caller,
    PermissionKind,
    RoleAdd,
    RoleGrant,
    RoleRevoke,
    UserAdd,
    UserGrant,
)
from racos.mvcc.command import (
    Command,
    DeleteRange,
    LeaseExpire,
    LeaseGrant,
    LeaseRenew,
    LeaseRevoke,
    Operation,
    Put,
    Range,
    Txn,
)
from racos.sim.lease_model import LeaseModel

_READ, _WRITE = PermissionKind.READ, PermissionKind.WRITE
_DENIED = "PermissionDenied"


class UserModel:
    """Covers what `racos.sim.administrator` asks. Remembers no verdict: each is worked out anew."""

    def __init__(self, leases: LeaseModel) -> None:
        self.enabled = False
        self.revision = 1
        self.users: dict[str, set[str]] = {}  # with their roles
        self.roles: dict[str, dict[tuple[bytes, bytes], int]] = {}  # kinds of permission by range
        self.verdicts: Counter[str] = Counter()  # by the name of the refusal; "": let in
        self._leases = leases

    def change(self, command: AuthCommand) -> None:
        """What is refused changes nothing."""
        match command:
            case AuthSwitch(on=True):
                self.enabled |= ROOT in self.users.get(ROOT, ())
                return
            case AuthSwitch() if self.enabled:
                self.enabled = False
            case UserAdd(user) if user not in self.users:
                self.users[user] = set()
            case RoleAdd(role) if role not in self.roles:
                self.roles[role] = {}
            case UserGrant(user, role) if user in self.users and role in (ROOT, *self.roles):
                self.revision += role not in self.users[user]
                self.users[user].add(role)
                return
            case RoleGrant(role, kind, key, end) if role in self.roles:
                self.roles[role][key, end] = kind
            case RoleRevoke(role, key, end) if (key, end) in self.roles.get(role, ()):
                del self.roles[role][key, end]
            case _:
                return
        self.revision += 1

    def refusal(self, command: Command, caller: Caller | None) -> str:
        """The name of the error that the caller gets; "" if it may."""
        if not self.enabled or isinstance(command, LeaseRenew | LeaseExpire):
            return ""
        verdict = "UserEmpty" if caller is None else self._judge(command, caller)
        self.verdicts[verdict] += 1
        return verdict

    def _judge(self, command: Command, caller: Caller) -> str:
        roles = self.users.get(caller.user)
        is_root = ROOT in (roles or ())
        if isinstance(command, Put | DeleteRange | Txn):
            needs = list(self._needs(command))
        elif isinstance(command, LeaseRevoke):
            needs = [] if is_root else list(self._needs_of_lease(command.id))
        else:
            return (
                ""
                if is_root or (isinstance(command, LeaseGrant) and roles is not None)
                else _DENIED
            )
        if needs and caller.revision < self.revision:
            return "OldAuthRevision"
        if roles is None:
            return _DENIED
        return "" if is_root or all(self._allows(roles, *need) for need in needs) else _DENIED

    def _needs(self, operation: Operation) -> Iterator[tuple[int, bytes, bytes]]:
        """Each kind of permission that it takes, with its range."""
        if isinstance(operation, Txn):
            yield from ((_READ, each.key, each.range_end) for each in operation.compare)
            for each in (*operation.success, *operation.failure):
                yield from self._needs(each)
            return
        end = b"" if isinstance(operation, Put) else operation.range_end
        if isinstance(operation, Range) or operation.prev_kv:
            yield _READ, operation.key, end
        if not isinstance(operation, Range):
            yield _WRITE, operation.key, end
        if isinstance(operation, Put):
            yield from self._needs_of_lease(operation.lease)

    def _needs_of_lease(self, id_: int) -> Iterator[tuple[int, bytes, bytes]]:
        life = self._leases.live.get(id_)
        return ((_WRITE, key, b"") for key in (life.keys if life else ()))

    def _allows(self, roles: set[str], kind: int, key: bytes, end: bytes) -> bool:
        """Whether the granted ranges leave no gap in this one."""
        granted = [
            bounds
            for role in roles
            for bounds, given in self.roles[role].items()
            if given in (kind, PermissionKind.READWRITE)
        ]
        reached = key
        for first, behind in sorted(granted):
            if first <= reached:
                reached = max(reached, behind)
        return reached >= (end or key + b"\0")
