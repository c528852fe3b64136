"""What a request in etcd's log changes about users and roles."""

import bcrypt

from etcdshim.accounts.passwords import BYTES_MAX, read_hash
from etcdshim.api.checks import has_keys
from etcdshim.pb import raft_pb2 as raft
from racos.mvcc.auth.commands import (
    AuthCommand,
    AuthSwitch,
    PermissionKind,
    RoleAdd,
    RoleDelete,
    RoleGrant,
    RoleRevoke,
    UserAdd,
    UserDelete,
    UserGrant,
    UserPassword,
    UserRevoke,
)

_KINDS = frozenset(map(int, PermissionKind))


def account_change(request: raft.InternalRaftRequest) -> AuthCommand | None:
    """None if it changes nothing about them."""
    if request.HasField("auth_enable") or request.HasField("auth_disable"):
        return AuthSwitch(request.HasField("auth_enable"))
    if request.HasField("auth_user_add"):
        user = request.auth_user_add
        if user.options.no_password:
            return UserAdd(user.name, b"", True)
        hashed = _hash(user.password, user.hashedPassword)
        return None if hashed is None else UserAdd(user.name, hashed)
    if request.HasField("auth_user_change_password"):
        change = request.auth_user_change_password
        hashed = _hash(change.password, change.hashedPassword)
        return None if hashed is None else UserPassword(change.name, hashed)
    if request.HasField("auth_user_delete"):
        return UserDelete(request.auth_user_delete.name)
    if request.HasField("auth_user_grant_role"):
        return UserGrant(request.auth_user_grant_role.user, request.auth_user_grant_role.role)
    if request.HasField("auth_user_revoke_role"):
        return UserRevoke(request.auth_user_revoke_role.name, request.auth_user_revoke_role.role)
    return _role_change(request)


def _role_change(request: raft.InternalRaftRequest) -> AuthCommand | None:
    if request.HasField("auth_role_add"):
        return RoleAdd(request.auth_role_add.name)
    if request.HasField("auth_role_delete"):
        return RoleDelete(request.auth_role_delete.role)
    if request.HasField("auth_role_grant_permission"):
        grant = request.auth_role_grant_permission
        permission = grant.perm
        if permission.permType not in _KINDS:
            return None  # it permits nothing
        if not has_keys(permission.key, permission.range_end):
            return None  # all but early versions have refused it
        return RoleGrant(grant.name, permission.permType, permission.key, permission.range_end)
    if request.HasField("auth_role_revoke_permission"):
        revoked = request.auth_role_revoke_permission
        return RoleRevoke(revoked.role, revoked.key, revoked.range_end)
    return None


def _hash(password: str, hashed: str) -> bytes | None:
    """None if etcd has refused it. Before 3.5, the log had the password, and etcd hashed it when it
    was applied."""
    if password and not hashed:
        return bcrypt.hashpw(password.encode()[:BYTES_MAX], bcrypt.gensalt())
    return read_hash(hashed)
