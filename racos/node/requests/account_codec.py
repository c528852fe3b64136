"""Users and roles as they travel in a batch: changes of them, and all of them from elsewhere."""

from collections.abc import Iterable
from typing import Final

from racos.mvcc.auth.commands import (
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
from racos.pb import batch_pb2 as pb

# A message has the fields of its command, by the same names.
_KINDS: Final[dict[str, type[AuthCommand]]] = {
    "auth_switch": AuthSwitch,
    "token_key": TokenKey,
    "user_add": UserAdd,
    "user_delete": UserDelete,
    "user_password": UserPassword,
    "user_grant": UserGrant,
    "user_revoke": UserRevoke,
    "role_add": RoleAdd,
    "role_delete": RoleDelete,
    "role_grant": RoleGrant,
    "role_revoke": RoleRevoke,
}
_NAMES: Final = {kind: name for name, kind in _KINDS.items()}


def encode_change(target: pb.Command, command: AuthCommand) -> None:
    message = getattr(target, _NAMES[type(command)])
    message.SetInParent()
    for field, value in zip(command._fields, command, strict=True):
        setattr(message, field, value)


def decode_change(command: pb.Command, name: str | None) -> AuthCommand | None:
    """None if the command is of another kind."""
    kind = _KINDS.get(name or "")
    if kind is None:
        return None
    message = getattr(command, name or "")
    return kind(*[getattr(message, field) for field in kind._fields])


def encode_accounts(target: pb.Accounts, accounts: Accounts) -> None:
    target.SetInParent()
    target.enabled, target.revision = accounts.enabled, accounts.revision
    for name, user in accounts.users:
        made = pb.UserAdd(user=name, password=user.password, no_password=user.no_password)
        target.users.add(user=made, roles=user.roles)
    for name, permissions in accounts.roles:
        role = target.roles.add(role=name)
        for kind, key, range_end in permissions:
            role.permissions.add(kind=kind, key=key, range_end=range_end)


def decode_accounts(accounts: pb.Accounts) -> Accounts:
    """The numbers of users are given anew where they are loaded."""
    return Accounts(
        accounts.enabled,
        accounts.revision,
        tuple([_user(each.user, each.roles) for each in accounts.users]),
        tuple([(each.role, _permissions(each)) for each in accounts.roles]),
    )


def _user(made: pb.UserAdd, roles: Iterable[str]) -> tuple[str, User]:
    return made.user, User(0, made.password, made.no_password, tuple(roles))


def _permissions(role: pb.Role) -> tuple[Permission, ...]:
    return tuple([Permission(each.kind, each.key, each.range_end) for each in role.permissions])
