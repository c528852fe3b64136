"""The users and roles of one replica, and the changes that commands make to them."""

from bisect import bisect_right
from collections.abc import Mapping

from racos.mvcc.auth.commands import (
    ROOT,
    AccountChange,
    Accounts,
    AuthCommand,
    AuthSwitch,
    Permission,
    RoleAdd,
    RoleDelete,
    RoleGrant,
    RoleRevoke,
    TokenKey,
    User,
    UserAdd,
    UserDelete,
    UserGrant,
    UserPassword,
    UserRevoke,
)
from racos.mvcc.auth.encoding import (
    ROLES,
    SWITCH,
    TOKEN_KEY,
    USERS,
    Switch,
    decode_role,
    decode_switch,
    decode_user,
    encode_role,
    encode_switch,
    encode_user,
    name_of,
    role_entry,
    user_entry,
)
from racos.mvcc.auth.errors import (
    PermissionNotGranted,
    RoleEmpty,
    RoleExists,
    RoleNotFound,
    RoleNotGranted,
    RootNeeded,
    RootRoleMissing,
    RootUserMissing,
    UserEmpty,
    UserExists,
    UserNotFound,
)
from racos.mvcc.auth.rights import Rights
from racos.mvcc.encoding import after
from racos.mvcc.shelf import Shelf
from racos.mvcc.sums import Sums, entry_hash


class AccountTable:
    """All in memory; what changes is written to the shelf as well."""

    __slots__ = (
        "_rights",
        "_shelf",
        "_sums",
        "_switch",
        "enabled",
        "names",
        "roles",
        "token_key",
        "users",
    )

    def __init__(self, shelf: Shelf, sums: Sums) -> None:
        self._shelf = shelf
        self._sums = sums
        data = shelf.get(SWITCH)
        self._switch = Switch() if data is None else decode_switch(data)
        self.enabled = self._switch.enabled  # whether callers are asked who they are
        self.token_key = shelf.get(TOKEN_KEY) or b""  # b"": none yet
        self.users = {name_of(entry): decode_user(d) for entry, d in shelf.scan(*_all(USERS))}
        self.roles = {name_of(entry): decode_role(d) for entry, d in shelf.scan(*_all(ROLES))}
        self.names = {user.number: name for name, user in self.users.items()}
        self._rights: dict[str, Rights] = {}

    @property
    def revision(self) -> int:
        """Grows with each change."""
        return self._switch.revision

    @property
    def is_used(self) -> bool:
        """Whether there was ever a change."""
        return self._switch != Switch()

    def rights(self, user: str) -> Rights | None:
        """What a user may do; None if there is no such user."""
        rights = self._rights.get(user)
        if rights is None and user in self.users:
            rights = self._rights[user] = Rights(user, self.users[user], self.roles)
        return rights

    def apply(self, command: AuthCommand) -> None:
        """Raises an AuthError, and has changed nothing, if the change is refused."""
        if isinstance(command, AuthSwitch):
            self._turn(command.on)
        elif isinstance(command, TokenKey):
            if not self.token_key:
                self.token_key = command.key
                self._write(TOKEN_KEY, command.key)
        elif not (isinstance(command, UserGrant) and self._has_role(command.user, command.role)):
            self._change(command)
            self._count()

    def load(self, accounts: Accounts) -> None:
        """Take in users and roles from elsewhere."""
        for name, user in accounts.users:
            self._put_user(name, user._replace(number=self._next_number()))
        for name, permissions in accounts.roles:
            self._put_role(name, permissions)
        self._set(
            self._switch._replace(enabled=accounts.enabled, revision=max(1, accounts.revision))
        )

    def everything(self) -> Accounts:
        """As `load` takes it."""
        users, roles = sorted(self.users.items()), sorted(self.roles.items())
        return Accounts(self.enabled, self.revision, tuple(users), tuple(roles))

    def _turn(self, on: bool) -> None:
        if on == self.enabled:
            return
        if on:
            root = self.users.get(ROOT)
            if root is None:
                raise RootUserMissing
            if ROOT not in root.roles:
                raise RootRoleMissing
            self._set(self._switch._replace(enabled=True))
            return
        self._set(self._switch._replace(enabled=False))
        self.token_key = b""  # tokens of before are worth nothing when it is turned on again
        self._write(TOKEN_KEY, None)
        self._count()

    def _change(self, command: AccountChange) -> None:
        match command:
            case UserAdd(name, password, no_password):
                if not name:
                    raise UserEmpty
                if name in self.users:
                    raise UserExists(name)
                self._put_user(name, User(self._next_number(), password, no_password))
            case UserDelete(name):
                if self.enabled and name == ROOT:
                    raise RootNeeded
                del self.names[_known(self.users, name, UserNotFound).number]
                del self.users[name]
                self._write(user_entry(name), None)
            case UserPassword(name, password):
                user = _known(self.users, name, UserNotFound)
                self._put_user(name, user._replace(password=b"" if user.no_password else password))
            case UserGrant(name, role):
                self._grant(name, role)
            case UserRevoke(name, role):
                if self.enabled and name == role == ROOT:
                    raise RootNeeded
                user = _known(self.users, name, UserNotFound)
                if role not in user.roles:
                    raise RoleNotGranted(role)
                self._put_user(name, _without(user, role))
            case _:
                self._change_role(command)

    def _has_role(self, name: str, role: str) -> bool:
        user = self.users.get(name)
        return user is not None and role in user.roles

    def _grant(self, name: str, role: str) -> None:
        user = _known(self.users, name, UserNotFound)
        if role != ROOT:  # which need not have been added
            _known(self.roles, role, RoleNotFound)
        self._put_user(name, user._replace(roles=tuple(sorted({*user.roles, role}))))

    def _change_role(self, command: RoleAdd | RoleDelete | RoleGrant | RoleRevoke) -> None:
        name = command.role
        if isinstance(command, RoleAdd):
            if not name:
                raise RoleEmpty
            if name in self.roles:
                raise RoleExists(name)
            self._put_role(name, ())
            return
        if isinstance(command, RoleDelete) and self.enabled and name == ROOT:
            raise RootNeeded
        permissions = _known(self.roles, name, RoleNotFound)
        if isinstance(command, RoleDelete):
            del self.roles[name]
            self._write(role_entry(name), None)
            for user, facts in list(self.users.items()):
                if name in facts.roles:
                    self._put_user(user, _without(facts, name))
            return
        others = tuple([p for p in permissions if p[1:] != (command.key, command.range_end)])
        if isinstance(command, RoleRevoke):
            if len(others) == len(permissions):
                raise PermissionNotGranted(name)
            self._put_role(name, others)
            return
        added = Permission(command.kind, command.key, command.range_end)
        place = bisect_right(others, added.key, key=lambda permission: permission.key)
        self._put_role(name, (*others[:place], added, *others[place:]))

    def _next_number(self) -> int:
        self._set(self._switch._replace(users=self._switch.users + 1))
        return self._switch.users

    def _count(self) -> None:
        self._set(self._switch._replace(revision=self._switch.revision + 1))

    def _set(self, switch: Switch) -> None:
        self._switch = switch
        self.enabled = switch.enabled
        self._rights.clear()
        self._write(SWITCH, encode_switch(switch))

    def _put_user(self, name: str, user: User) -> None:
        self.users[name] = user
        self.names[user.number] = name
        self._write(user_entry(name), encode_user(user))

    def _put_role(self, name: str, permissions: tuple[Permission, ...]) -> None:
        self.roles[name] = permissions
        self._write(role_entry(name), encode_role(permissions))

    def _write(self, entry: bytes, data: bytes | None) -> None:
        """Put or delete an entry, and keep the sums."""
        old = self._shelf.get(entry)
        if old is not None:
            self._sums.rest -= entry_hash(entry, old)
        if data is not None:
            self._sums.rest += entry_hash(entry, data)
            self._shelf.put(entry, data)
        elif old is not None:
            self._shelf.delete(entry)


def _all(kind: bytes) -> tuple[bytes, bytes]:
    """Where the entries that begin so are."""
    return kind, kind[:-1] + after(kind[-1:])


def _known[T](table: Mapping[str, T], name: str, missing: type[Exception]) -> T:
    found = table.get(name)
    if found is None:
        raise missing(name)
    return found


def _without(user: User, role: str) -> User:
    return user._replace(roles=tuple([each for each in user.roles if each != role]))
