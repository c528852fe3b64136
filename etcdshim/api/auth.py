"""The Auth service: logging in, and the users and roles that there are."""

import logging
from collections.abc import Callable

from etcdshim.accounts.access import Access
from etcdshim.accounts.passwords import Passwords, read_hash
from etcdshim.accounts.tokens import Tokens
from etcdshim.api.checks import has_keys
from etcdshim.api.header import Headers, check_call
from etcdshim.backend import Backend
from etcdshim.errors import BackendFailure, Refusal, translate, without_accounts
from etcdshim.pb import auth_pb2
from etcdshim.pb import rpc_pb2 as pb
from etcdshim.rpc.asgi import Call, GrpcError
from racos.mvcc.auth.commands import (
    ROOT,
    AuthCommand,
    AuthSwitch,
    Caller,
    Permission,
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
from racos.mvcc.auth.errors import RoleNotFound, UserNotFound
from racos.mvcc.auth.guard import Guard
from racos.mvcc.auth.table import AccountTable

log = logging.getLogger(__name__)

_EVERYTHING = Permission(PermissionKind.READWRITE, b"", b"\0")  # what the role root may
_KINDS = frozenset(map(int, PermissionKind))
_NAME_TOLD_MAX = 200  # characters in the log


def _refused(user: str) -> GrpcError:
    log.warning("auth.refused user=%r", user[:_NAME_TOLD_MAX])  # anybody may send megabytes
    return Refusal.AUTH_FAILED.error()


class AuthService:
    """See etcd's Auth API."""

    __slots__ = ("_access", "_backend", "_headers", "_passwords", "_tokens")

    def __init__(
        self,
        backend: Backend,
        headers: Headers,
        access: Access,
        tokens: Tokens,
        passwords: Passwords,
    ) -> None:
        self._backend = backend
        self._headers = headers
        self._access = access
        self._tokens = tokens
        self._passwords = passwords

    # -- logging in ------------------------------------------------------------------------------

    async def enable(self, _request: pb.AuthEnableRequest, call: Call) -> pb.AuthEnableResponse:
        return pb.AuthEnableResponse(header=await self._change(AuthSwitch(True), call))

    async def disable(self, _request: pb.AuthDisableRequest, call: Call) -> pb.AuthDisableResponse:
        if not self._access.gate.accounts.is_used:  # then there is nothing to turn off
            return pb.AuthDisableResponse(header=self._header(call))
        return pb.AuthDisableResponse(header=await self._change(AuthSwitch(False), call))

    async def status(self, _request: pb.AuthStatusRequest, call: Call) -> pb.AuthStatusResponse:
        """For all but those with a bad token: clients have to know whether they need one."""
        header = self._header(call)
        accounts = await self._latest()
        await self._access.demand(call, lambda _guard, _caller: None)
        return pb.AuthStatusResponse(
            header=header, enabled=accounts.enabled, authRevision=accounts.revision
        )

    async def authenticate(
        self, request: pb.AuthenticateRequest, call: Call
    ) -> pb.AuthenticateResponse:
        """Clients that have credentials go on without a token if callers are not asked."""
        check_call(call, self._backend)
        accounts = await self._latest()
        while True:
            if not accounts.enabled:
                raise Refusal.AUTH_NOT_ENABLED.error()
            user = accounts.users.get(request.name)
            if user is None:
                raise _refused(request.name)
            if user.no_password:
                raise Refusal.NO_PASSWORD_USER.error()
            if not await self._passwords.fits(request.password, user.password, call.deadline):
                raise _refused(request.name)
            try:
                token = await self._tokens.make(request.name)
            except UserNotFound:
                raise _refused(request.name) from None
            except BackendFailure as failure:
                raise translate(failure) from failure
            accounts = self._access.gate.accounts
            if accounts.enabled and accounts.users.get(request.name) == user:  # not changed since
                return pb.AuthenticateResponse(header=self._headers.current(), token=token)

    # -- users -----------------------------------------------------------------------------------

    async def user_add(self, request: pb.AuthUserAddRequest, call: Call) -> pb.AuthUserAddResponse:
        await self._access.demand(call, Guard.check_root)  # before work is done for anybody
        if not request.name:
            raise Refusal.USER_EMPTY.error()
        no_password = request.options.no_password
        hashed = b"" if no_password else await self._passwords.hash(request.password)
        header = await self._change(UserAdd(request.name, hashed, no_password), call)
        return pb.AuthUserAddResponse(header=header)

    async def user_change_password(
        self, request: pb.AuthUserChangePasswordRequest, call: Call
    ) -> pb.AuthUserChangePasswordResponse:
        await self._access.demand(call, Guard.check_root)
        hashed = await self._new_password(request)
        header = await self._change(UserPassword(request.name, hashed), call)
        return pb.AuthUserChangePasswordResponse(header=header)

    async def _new_password(self, request: pb.AuthUserChangePasswordRequest) -> bytes:
        """The hash of the password, or one that the caller has made. An empty one is of no password
        at all."""
        if request.password:
            return await self._passwords.hash(request.password)
        if (hashed := read_hash(request.hashedPassword)) is not None:
            return hashed
        user = (await self._latest()).users.get(request.name)
        if user is not None and not user.no_password:
            raise Refusal.NO_PASSWORD_USER.error()  # as etcd puts it
        return b""  # which is not kept

    async def user_delete(
        self, request: pb.AuthUserDeleteRequest, call: Call
    ) -> pb.AuthUserDeleteResponse:
        header = await self._change(UserDelete(request.name), call)
        return pb.AuthUserDeleteResponse(header=header)

    async def user_grant_role(
        self, request: pb.AuthUserGrantRoleRequest, call: Call
    ) -> pb.AuthUserGrantRoleResponse:
        header = await self._change(UserGrant(request.user, request.role), call)
        return pb.AuthUserGrantRoleResponse(header=header)

    async def user_revoke_role(
        self, request: pb.AuthUserRevokeRoleRequest, call: Call
    ) -> pb.AuthUserRevokeRoleResponse:
        header = await self._change(UserRevoke(request.name, request.role), call)
        return pb.AuthUserRevokeRoleResponse(header=header)

    async def user_get(self, request: pb.AuthUserGetRequest, call: Call) -> pb.AuthUserGetResponse:
        """Users may look at themselves."""

        def check(guard: Guard, caller: Caller) -> None:
            if caller.user != request.name:
                guard.check_root(caller)

        accounts = await self._shown(call, check)
        user = accounts.users.get(request.name)
        if user is None:
            raise translate(UserNotFound())
        return pb.AuthUserGetResponse(header=self._headers.current(), roles=user.roles)

    async def users(self, _request: pb.AuthUserListRequest, call: Call) -> pb.AuthUserListResponse:
        accounts = await self._shown(call, Guard.check_root)
        return pb.AuthUserListResponse(header=self._headers.current(), users=sorted(accounts.users))

    # -- roles -----------------------------------------------------------------------------------

    async def role_add(self, request: pb.AuthRoleAddRequest, call: Call) -> pb.AuthRoleAddResponse:
        return pb.AuthRoleAddResponse(header=await self._change(RoleAdd(request.name), call))

    async def role_delete(
        self, request: pb.AuthRoleDeleteRequest, call: Call
    ) -> pb.AuthRoleDeleteResponse:
        return pb.AuthRoleDeleteResponse(header=await self._change(RoleDelete(request.role), call))

    async def role_grant_permission(
        self, request: pb.AuthRoleGrantPermissionRequest, call: Call
    ) -> pb.AuthRoleGrantPermissionResponse:
        await self._access.demand(call, Guard.check_root)
        granted = request.perm
        if not request.HasField("perm"):
            raise Refusal.PERMISSION_NOT_GIVEN.error()
        if not has_keys(granted.key, granted.range_end):
            raise Refusal.INVALID_AUTH_MANAGEMENT.error()
        if granted.permType not in _KINDS:
            raise Refusal.PERMISSION_NOT_GIVEN.error()
        change = RoleGrant(request.name, granted.permType, granted.key, granted.range_end)
        return pb.AuthRoleGrantPermissionResponse(header=await self._change(change, call))

    async def role_revoke_permission(
        self, request: pb.AuthRoleRevokePermissionRequest, call: Call
    ) -> pb.AuthRoleRevokePermissionResponse:
        change = RoleRevoke(request.role, request.key, request.range_end)
        return pb.AuthRoleRevokePermissionResponse(header=await self._change(change, call))

    async def role_get(self, request: pb.AuthRoleGetRequest, call: Call) -> pb.AuthRoleGetResponse:
        """Users may look at the roles they have."""
        name = request.role

        def check(guard: Guard, caller: Caller) -> None:
            user = self._access.gate.accounts.users.get(caller.user)
            if user is None or name not in user.roles:
                guard.check_root(caller)

        accounts = await self._shown(call, check)
        permissions = accounts.roles.get(name)
        if permissions is None:
            raise translate(RoleNotFound())
        response = pb.AuthRoleGetResponse(header=self._headers.current())
        for kind, key, range_end in (_EVERYTHING,) if name == ROOT else permissions:
            response.perm.add(
                permType=auth_pb2.Permission.Type.ValueType(kind), key=key, range_end=range_end
            )
        return response

    async def roles(self, _request: pb.AuthRoleListRequest, call: Call) -> pb.AuthRoleListResponse:
        accounts = await self._shown(call, Guard.check_root)
        return pb.AuthRoleListResponse(header=self._headers.current(), roles=sorted(accounts.roles))

    # -- what they have in common ----------------------------------------------------------------

    def _header(self, call: Call) -> pb.ResponseHeader:
        check_call(call, self._backend)
        return self._headers.current()

    async def _change(self, command: AuthCommand, call: Call) -> pb.ResponseHeader:
        """Propose a change; the answer's header."""
        check_call(call, self._backend)
        if not self._access.gate.accounts.is_used and (old := self._backend.without_accounts()):
            raise without_accounts(old)
        try:
            result = await self._access.propose(command, call)
        except BackendFailure as failure:
            raise translate(failure) from failure
        header = pb.ResponseHeader()
        self._headers.stamp(header, result.revision)
        return header

    async def _shown(self, call: Call, check: Callable[[Guard, Caller], None]) -> AccountTable:
        """Users and roles as they are now, for a caller who may see them."""
        check_call(call, self._backend)
        await self._latest()
        await self._access.demand(call, check)
        return self._access.gate.accounts

    async def _latest(self) -> AccountTable:
        try:
            await self._backend.barrier()
        except BackendFailure as failure:
            raise translate(failure) from failure
        return self._access.gate.accounts
