"""Users and roles as etcd keeps them in its database."""

from collections.abc import Iterable, Sequence

from racos.mvcc.auth.commands import Accounts, Permission, PermissionKind, User
from racos.pb import backup_pb2 as pb

__all__ = ["accounts_in", "role_entry", "user_entry"]

_KINDS = frozenset(map(int, PermissionKind))

Entries = Iterable[tuple[bytes, bytes]]


def user_entry(name: str, user: User) -> tuple[bytes, bytes]:
    """The options are always there: etcd stumbles over a user without."""
    options = pb.UserAddOptions(no_password=user.no_password)
    found = pb.User(name=name.encode(), password=user.password, roles=user.roles, options=options)
    return found.name, found.SerializeToString()


def role_entry(name: str, permissions: Sequence[Permission]) -> tuple[bytes, bytes]:
    role = pb.Role(name=name.encode())
    for kind, key, range_end in permissions:
        role.permissions.add(kind=kind, key=key, range_end=range_end)
    return role.name, role.SerializeToString()


def accounts_in(auth: Entries, users: Entries, roles: Entries) -> Accounts:
    """What the three buckets hold. ValueError (or DecodeError) for what makes no sense."""
    switch = dict(auth)
    return Accounts(
        switch.get(b"authEnabled") == b"\x01",
        max(1, int.from_bytes(switch.get(b"authRevision", b""), "big")),
        tuple([_user(name, data) for name, data in users]),
        tuple([_role(name, data) for name, data in roles]),
    )


def _user(name: bytes, data: bytes) -> tuple[str, User]:
    found = pb.User.FromString(data)
    if not name or found.name != name:
        raise ValueError(f"user {name!r} has another name inside")
    no_password = found.options.no_password
    return name.decode(), User(0, found.password, no_password, tuple(sorted(found.roles)))


def _role(name: bytes, data: bytes) -> tuple[str, tuple[Permission, ...]]:
    found = pb.Role.FromString(data)
    if not name or found.name != name:
        raise ValueError(f"role {name!r} has another name inside")
    if any(each.kind not in _KINDS for each in found.permissions):
        raise ValueError(f"role {name!r} has a permission of no kind")
    permissions = [Permission(each.kind, each.key, each.range_end) for each in found.permissions]
    return name.decode(), tuple(permissions)
