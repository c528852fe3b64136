"""Users on: who is asked for what, over a memory backend; and the two kinds of token."""

import asyncio
from base64 import b64encode
from collections.abc import AsyncIterator, Mapping
from pathlib import Path
from typing import Any, cast

import bcrypt
import jwt
import pytest
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ed25519, rsa
from google.protobuf.message import Message

from cluster import pki
from etcdshim.accounts.access import Access
from etcdshim.accounts.options import BadTokenOption, tokens_of
from etcdshim.accounts.passwords import Passwords
from etcdshim.accounts.tokens import SimpleTokens, Tokens
from etcdshim.api.header import Headers
from etcdshim.api.plain import plain_routes
from etcdshim.api.services import Services
from etcdshim.auto_compaction import compact_by
from etcdshim.errors import Code
from etcdshim.limits import Limits
from etcdshim.memory_backend import MemoryBackend
from etcdshim.pb import auth_pb2, election_pb2, lock_pb2
from etcdshim.pb import rpc_pb2 as pb
from etcdshim.rpc.asgi import Call, GrpcError, Stream, Streaming
from etcdshim.rpc.unary import UnaryCall
from racos.errors import RequestTimedOut
from racos.mvcc.auth.commands import Caller, TokenKey, UserPassword
from racos.mvcc.auth.errors import UserEmpty
from racos.mvcc.command import ByUser
from racos.node.settings.flags import parse_seconds
from tests.etcdshim.fakes import FakeCall, FakeStream, Server, make_server

PASSWORD = "pw"
DENIED = "etcdserver: permission denied"
NOBODY = "etcdserver: user name is empty"


class Clock:
    """A day and a monotonic time that the test moves."""

    def __init__(self) -> None:
        self.now = 1_800_000_000.0

    def __call__(self) -> float:
        return self.now


class Guarded(Server):
    """ann may write a.. and read all of it but a9; root is root; tim has no password."""

    def __init__(self, tokens: Tokens | None = None, backend: MemoryBackend | None = None) -> None:
        backend = backend or MemoryBackend()
        super().__init__(backend, Services(backend, None, tokens, Passwords(4)))

    async def ask(self, path: str, request: Message, **metadata: str) -> Any:
        return await self.call(f"/etcdserverpb.{path}", request, metadata)

    async def set_up(self) -> None:
        for request in (
            pb.AuthUserAddRequest(name="root", password=PASSWORD),
            pb.AuthUserAddRequest(name="ann", password=PASSWORD),
            pb.AuthUserAddRequest(name="tim", options=auth_pb2.UserAddOptions(no_password=True)),
        ):
            await self.ask("Auth/UserAdd", request)
        await self.ask("Auth/RoleAdd", pb.AuthRoleAddRequest(name="r"))
        for kind, key, end in (
            (auth_pb2.Permission.READ, b"a", b"a9"),
            (auth_pb2.Permission.WRITE, b"a", b"b"),
        ):
            permission = auth_pb2.Permission(permType=kind, key=key, range_end=end)
            grant = pb.AuthRoleGrantPermissionRequest(name="r", perm=permission)
            await self.ask("Auth/RoleGrantPermission", grant)
        for user, role in (("root", "root"), ("ann", "r"), ("tim", "r")):
            grant_role = pb.AuthUserGrantRoleRequest(user=user, role=role)
            await self.ask("Auth/UserGrantRole", grant_role)
        for id_, key in ((1, b"a1"), (2, b"a9"), (3, b"b")):
            await self.ask("Lease/LeaseGrant", pb.LeaseGrantRequest(ID=id_, TTL=60))
            await self.ask("KV/Put", pb.PutRequest(key=key, lease=id_))
        await self.ask("Auth/AuthEnable", pb.AuthEnableRequest())

    async def log_in(self, user: str, password: str = PASSWORD) -> str:
        request = pb.AuthenticateRequest(name=user, password=password)
        return str((await self.ask("Auth/Authenticate", request)).token)

    async def refusal(self, path: str, request: Message, **metadata: str) -> str:
        with pytest.raises(GrpcError) as caught:
            await self.ask(path, request, **metadata)
        return caught.value.message


@pytest.fixture
async def server() -> AsyncIterator[Guarded]:
    server = Guarded()
    await server.set_up()
    yield server
    server.services.close()


ROOT_ONLY: Mapping[str, Message] = {
    "KV/Compact": pb.CompactionRequest(revision=2),
    "Maintenance/Defragment": pb.DefragmentRequest(),
    "Maintenance/Hash": pb.HashRequest(),
    "Maintenance/HashKV": pb.HashKVRequest(),
    "Maintenance/Alarm": pb.AlarmRequest(action=pb.AlarmRequest.ACTIVATE, alarm=pb.CORRUPT),
    "Maintenance/MoveLeader": pb.MoveLeaderRequest(targetID=1),
    "Maintenance/Downgrade": pb.DowngradeRequest(version="3.5"),
    "Auth/UserAdd": pb.AuthUserAddRequest(name="new"),
    "Auth/UserGet": pb.AuthUserGetRequest(name="root"),
    "Auth/UserList": pb.AuthUserListRequest(),
    "Auth/UserDelete": pb.AuthUserDeleteRequest(name="tim"),
    "Auth/UserChangePassword": pb.AuthUserChangePasswordRequest(name="ann", password="x"),
    "Auth/UserGrantRole": pb.AuthUserGrantRoleRequest(user="ann", role="root"),
    "Auth/UserRevokeRole": pb.AuthUserRevokeRoleRequest(name="tim", role="r"),
    "Auth/RoleAdd": pb.AuthRoleAddRequest(name="new"),
    "Auth/RoleGet": pb.AuthRoleGetRequest(role="root"),
    "Auth/RoleList": pb.AuthRoleListRequest(),
    "Auth/RoleDelete": pb.AuthRoleDeleteRequest(role="r"),
    "Auth/RoleGrantPermission": pb.AuthRoleGrantPermissionRequest(
        name="r", perm=auth_pb2.Permission(key=b"x")
    ),
    "Auth/RoleRevokePermission": pb.AuthRoleRevokePermissionRequest(role="r", key=b"x"),
    "Auth/AuthEnable": pb.AuthEnableRequest(),
    "Auth/AuthDisable": pb.AuthDisableRequest(),
    "Cluster/MemberAdd": pb.MemberAddRequest(peerURLs=["http://a:1"]),
    "Cluster/MemberRemove": pb.MemberRemoveRequest(ID=1),
    "Cluster/MemberPromote": pb.MemberPromoteRequest(ID=1),
    "Cluster/MemberUpdate": pb.MemberUpdateRequest(ID=1, peerURLs=["http://a:1"]),
}
IMPOSSIBLE = (  # on this server, for root as well
    "Maintenance/MoveLeader",
    "Maintenance/Downgrade",
    "Auth/RoleGet",
    "Auth/RoleRevokePermission",
    "Cluster/MemberAdd",
    "Cluster/MemberRemove",
    "Cluster/MemberPromote",
)


# Everybody may look at these, or needs permissions for keys: each has a test below or in `mvcc`.
OTHERS = """KV/Range KV/RangeStream KV/Put KV/DeleteRange KV/Txn Watch/Watch Lease/LeaseGrant
    Lease/LeaseRevoke Lease/LeaseTimeToLive Lease/LeaseLeases Lease/LeaseKeepAlive
    Maintenance/Status Maintenance/Snapshot Cluster/MemberList Auth/AuthStatus
    Auth/Authenticate"""


async def test_of_each_call_it_is_known_who_may(server: Guarded) -> None:
    calls = {path.partition("etcdserverpb.")[2] for path in server.services.routes()} - {""}
    assert calls == {*ROOT_ONLY, *OTHERS.split()}


@pytest.mark.parametrize("path", ROOT_ONLY)
async def test_only_root_manages(server: Guarded, path: str) -> None:
    request = ROOT_ONLY[path]
    assert await server.refusal(path, request) == NOBODY
    assert await server.refusal(path, request, token=await server.log_in("ann")) == DENIED
    invalid = "etcdserver: invalid auth token"
    assert await server.refusal(path, request, token="aaaaaaaaaaaaaaaa.1") == invalid
    if path not in IMPOSSIBLE:
        await server.ask(path, request, token=await server.log_in("root"))


@pytest.mark.parametrize(
    ("path", "request_"),
    [
        ("Maintenance/Status", pb.StatusRequest()),
        ("Maintenance/Alarm", pb.AlarmRequest()),
        ("Cluster/MemberList", pb.MemberListRequest()),
        ("Lease/LeaseGrant", pb.LeaseGrantRequest(TTL=60)),
        ("Lease/LeaseTimeToLive", pb.LeaseTimeToLiveRequest(ID=3)),
        ("Auth/UserGet", pb.AuthUserGetRequest(name="ann")),
        ("Auth/RoleGet", pb.AuthRoleGetRequest(role="r")),
    ],
)
async def test_everybody_who_says_who_it_is_may_look(
    server: Guarded, path: str, request_: Message
) -> None:
    assert await server.refusal(path, request_) == NOBODY
    await server.ask(path, request_, token=await server.log_in("ann"))


async def test_leases_tell_which_keys_they_hold_to_those_who_may_read_them(
    server: Guarded,
) -> None:
    token = await server.log_in("ann")
    for id_, allowed in ((1, True), (2, False), (3, False), (9, True)):
        request = pb.LeaseTimeToLiveRequest(ID=id_, keys=True)
        if allowed:
            await server.ask("Lease/LeaseTimeToLive", request, token=token)
        else:
            assert await server.refusal("Lease/LeaseTimeToLive", request, token=token) == DENIED
    assert await server.refusal("Lease/LeaseLeases", pb.LeaseLeasesRequest(), token=token) == DENIED
    listed = await server.ask(
        "Lease/LeaseLeases", pb.LeaseLeasesRequest(), token=await server.log_in("root")
    )
    assert len(listed.leases) == 3


async def test_who_may_write_its_keys_keeps_a_lease_alive(server: Guarded) -> None:
    route = server.services.routes()["/etcdserverpb.Lease/LeaseKeepAlive"]
    assert isinstance(route, Streaming)
    stream = FakeStream({"token": await server.log_in("ann")})
    for id_ in (2, 3):
        stream.requests.put_nowait(pb.LeaseKeepAliveRequest(ID=id_))
    with pytest.raises(GrpcError, match=DENIED):
        await route.handler(cast(Stream, stream))
    assert pb.LeaseKeepAliveResponse.FromString(stream.answers.get_nowait()).ID == 2


async def test_a_backup_is_for_root_alone(server: Guarded) -> None:
    route = server.services.routes()["/etcdserverpb.Maintenance/Snapshot"]
    assert isinstance(route, Streaming)
    stream = FakeStream({"token": await server.log_in("ann")})
    stream.requests.put_nowait(pb.SnapshotRequest())
    with pytest.raises(GrpcError, match=DENIED):
        await route.handler(cast(Stream, stream))
    assert stream.answers.empty()


@pytest.mark.parametrize("target", ["KEY", "MOD"])
async def test_a_list_in_parts_needs_what_a_list_needs(server: Guarded, target: str) -> None:
    route = server.services.routes()["/etcdserverpb.KV/RangeStream"]
    assert isinstance(route, Streaming)
    for number in range(99):
        put = pb.PutRequest(key=b"a1%02d" % number)
        await server.ask("KV/Put", put, token=await server.log_in("root"))

    def begin(end: bytes, **metadata: str) -> tuple[FakeStream, Any]:
        stream = FakeStream(metadata)
        stream.requests.put_nowait(pb.RangeRequest(key=b"a", range_end=end, sort_target=target))
        return stream, route.handler(cast(Stream, stream))

    own = {"token": await server.log_in("ann")}
    for metadata, reason in (({}, NOBODY), (own, DENIED)):
        stream, call = begin(b"b", **metadata)
        with pytest.raises(GrpcError, match=reason):
            await call
        assert stream.answers.empty()
    await begin(b"a9", **own)[1]

    # Whoever loses the permission meanwhile gets no more.
    stream, call = begin(b"a9", **own)
    running = asyncio.ensure_future(call)
    await stream.answers.get()
    stream.reading.clear()
    revoke = pb.AuthUserRevokeRoleRequest(name="ann", role="r")
    await server.ask("Auth/UserRevokeRole", revoke, token=await server.log_in("root"))
    stream.reading.set()
    with pytest.raises(GrpcError):
        await asyncio.wait_for(running, 5)


async def test_a_watch_that_is_not_allowed_leaves_the_stream_usable(server: Guarded) -> None:
    async with server.watch({"token": await server.log_in("ann")}) as client:
        refused = await client.create(key=b"a", range_end=b"b")
        assert (refused.watch_id, refused.created, refused.canceled) == (-1, True, True)
        assert refused.cancel_reason == f"rpc error: code = PermissionDenied desc = {DENIED}"
        assert (await client.create(key=b"a", range_end=b"\0")).canceled
        assert not (await client.create(key=b"a", range_end=b"a9")).canceled
    async with server.watch() as client:
        refused = await client.create(key=b"a")
        assert refused.cancel_reason == f"rpc error: code = InvalidArgument desc = {NOBODY}"


async def test_a_member_that_cannot_tell_whether_a_watch_is_allowed_ends_the_stream(
    server: Guarded, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Clients connect anew after that; a watch that is canceled they give up."""

    def without_quorum(_backend: MemoryBackend) -> asyncio.Future[None]:
        barrier = asyncio.get_running_loop().create_future()
        barrier.set_exception(RequestTimedOut())
        return barrier

    token = await server.log_in("ann")
    monkeypatch.setattr(MemoryBackend, "barrier", without_quorum)
    async with server.watch({"token": token}) as client:
        create = pb.WatchCreateRequest(key=b"a", range_end=b"b")
        client.ask(pb.WatchRequest(create_request=create))
        assert await client.settle() == []
        assert (await client.error()).code == Code.UNAVAILABLE


async def test_locks_and_elections_need_what_their_keys_need(server: Guarded) -> None:
    """ann may read and write below a, but reads end at a9."""
    own, root = [{"token": await server.log_in(user)} for user in ("ann", "root")]
    services = server.services.routes()

    async def call(path: str, request: Message, **metadata: str) -> Any:
        route = services[path]
        assert not isinstance(route, Streaming)
        return await route.handler(request, cast(Call, FakeCall(metadata)))

    async def refusal(path: str, request: Message, **metadata: str) -> str:
        with pytest.raises(GrpcError) as caught:
            await call(path, request, **metadata)
        return caught.value.message

    lock, unlock = "/v3lockpb.Lock/Lock", "/v3lockpb.Lock/Unlock"
    locked = await call(lock, lock_pb2.LockRequest(name=b"a1", lease=1), **own)
    assert locked.key == b"a1/1"
    assert await refusal(lock, lock_pb2.LockRequest(name=b"a1")) == NOBODY
    for name, lease in ((b"b", 1), (b"a9", 1), (b"a1", 3)):
        request = lock_pb2.LockRequest(name=name, lease=lease)
        assert await refusal(lock, request, **own) == DENIED
    assert await refusal(unlock, lock_pb2.UnlockRequest(key=locked.key)) == NOBODY
    assert await refusal(unlock, lock_pb2.UnlockRequest(key=b"b"), **own) == DENIED
    await call(unlock, lock_pb2.UnlockRequest(key=locked.key), **own)

    election = "/v3electionpb.Election/"
    campaign = election_pb2.CampaignRequest(name=b"b", lease=3, value=b"x")
    assert await refusal(election + "Campaign", campaign, **own) == DENIED
    won = (await call(election + "Campaign", campaign, **root)).leader
    for method, request_ in (
        ("Leader", election_pb2.LeaderRequest(name=b"b")),
        ("Proclaim", election_pb2.ProclaimRequest(leader=won, value=b"y")),
        ("Resign", election_pb2.ResignRequest(leader=won)),
    ):
        assert await refusal(election + method, request_) == NOBODY
        assert await refusal(election + method, request_, **own) == DENIED
        await call(election + method, request_, **root)
    observe = services[election + "Observe"]
    assert isinstance(observe, Streaming)
    stream = FakeStream(own)
    stream.requests.put_nowait(election_pb2.LeaderRequest(name=b"b"))
    with pytest.raises(GrpcError, match=DENIED):
        await observe.handler(cast(Stream, stream))


async def test_who_was_taken_before_callers_were_asked_is_asked_in_the_end() -> None:
    """Plain calls have a way of their own, which begins before this member knows."""

    class Taken(FakeCall):
        message = b"\x0a\x01b"
        rest = ()
        answer: Any = None

    class Backend(MemoryBackend):
        """What it is given stays under way."""

        def submit(self, _command: object, _call: object) -> None: ...

        def read(self, _call: object) -> None: ...

    server = Guarded(backend=Backend())
    access = Access(server.backend, SimpleTokens(server.backend))
    plain = plain_routes(server.backend, Limits(), Headers(server.backend), access)
    get, put, swap = (cast(UnaryCall, Taken()) for _ in range(3))
    put.message = b"\x0a\x01b\x12\x01v"
    compare = pb.Compare(target=pb.Compare.MOD, key=b"b", mod_revision=0)
    wanted = pb.RequestOp(request_put=pb.PutRequest(key=b"b", value=b"v"))
    swap.message = pb.TxnRequest(compare=[compare], success=[wanted]).SerializeToString()
    assert plain["/etcdserverpb.KV/Range"].call(get)
    assert plain["/etcdserverpb.KV/Put"].call(put)
    short, gets = (cast(UnaryCall, Taken()) for _ in range(2))
    short.message = pb.TxnRequest(success=[wanted]).SerializeToString()
    gets.message = pb.TxnRequest(success=[{"request_range": {"key": b"b"}}]).SerializeToString()
    for call in (swap, short, gets):
        assert plain["/etcdserverpb.KV/Txn"].call(call)
    await server.set_up()
    writes = [(call, UserEmpty()) for call in (put, swap, short)]
    for call, outcome in ((get, None), (gets, None), *writes):
        answer: Any = call.answer(call, outcome)
        with pytest.raises(GrpcError, match=NOBODY):
            await answer
    get = cast(UnaryCall, Taken())  # of one that was taken only the key is left
    assert plain["/etcdserverpb.KV/Range"].call(get)
    with pytest.raises(GrpcError, match=NOBODY):
        await get.answer(get, None)
    assert not plain["/etcdserverpb.KV/Put"].call(put)
    assert not plain["/etcdserverpb.KV/Txn"].call(swap)


async def test_members_compact_by_themselves(server: Guarded) -> None:
    backend, stop = server.backend, asyncio.Event()

    class AtOnce:
        every = 0.001

        def due(self, _now: float, revision: int) -> int:
            return revision

        def done(self, _now: float, _revision: int) -> None:
            stop.set()

    await asyncio.wait_for(compact_by(AtOnce(), backend, stop), 5)
    assert backend.compact_revision == backend.revision


async def test_a_certificate_says_who_calls_unless_a_gateway_shows_it(server: Guarded) -> None:
    class Certified(FakeCall):
        common_name = "tim"

    route = server.services.routes()["/etcdserverpb.KV/Range"]
    assert not isinstance(route, Streaming)

    async def read(key: bytes, **metadata: str) -> None:
        call = cast(Call, Certified(metadata))
        await route.handler(pb.RangeRequest(key=key), call)

    await read(b"a1")
    with pytest.raises(GrpcError, match=DENIED):
        await read(b"b")
    await read(b"b", token=await server.log_in("root"))
    with pytest.raises(GrpcError, match=NOBODY):
        await read(b"a1", **{"grpcgateway-accept": "*/*"})


async def test_what_authenticate_refuses(server: Guarded) -> None:
    for name, password, message in (
        ("ann", "wrong", "etcdserver: authentication failed, invalid user ID or password"),
        ("nobody", PASSWORD, "etcdserver: authentication failed, invalid user ID or password"),
        ("tim", "", "auth: authentication failed, password was given for no password user"),
    ):
        request = pb.AuthenticateRequest(name=name, password=password)
        assert await server.refusal("Auth/Authenticate", request) == message


async def test_passwords_have_bcrypts_bound(server: Guarded) -> None:
    token = await server.log_in("root")
    request = pb.AuthUserAddRequest(name="x", password="p" * 73)
    message = await server.refusal("Auth/UserAdd", request, token=token)
    assert message == "bcrypt: password length exceeds 72 bytes"
    request.password = "p" * 72
    await server.ask("Auth/UserAdd", request, token=token)
    await server.log_in("x", request.password)


async def test_a_new_password_may_come_as_its_hash(server: Guarded) -> None:
    token = await server.log_in("root")
    hashed = b64encode(bcrypt.hashpw(b"new", bcrypt.gensalt(4))).decode()
    request = pb.AuthUserChangePasswordRequest(name="ann", hashedPassword=hashed)
    await server.ask("Auth/UserChangePassword", request, token=token)
    await server.log_in("ann", "new")
    request.hashedPassword = f"{hashed[:76]}\r\n{hashed[76:]}\n"  # as `base64` breaks lines
    await server.ask("Auth/UserChangePassword", request, token=token)
    await server.log_in("ann", "new")

    request.hashedPassword = b64encode(b"no hash").decode()
    await server.ask("Auth/UserChangePassword", request, token=token)
    login = pb.AuthenticateRequest(name="ann", password="new")
    refused = "etcdserver: authentication failed, invalid user ID or password"
    assert await server.refusal("Auth/Authenticate", login) == refused

    request.hashedPassword = "no base64"
    refused = "auth: authentication failed, password was given for no password user"
    assert await server.refusal("Auth/UserChangePassword", request, token=token) == refused
    request.name = "nobody"
    refused = "etcdserver: user name not found"
    assert await server.refusal("Auth/UserChangePassword", request, token=token) == refused


async def test_a_token_may_come_as_authorization(server: Guarded) -> None:
    token = await server.log_in("ann")
    for shown in (token, f"Bearer {token}"):
        await server.ask("KV/Range", pb.RangeRequest(key=b"a1"), authorization=shown)


async def test_a_permission_of_no_kind_is_refused() -> None:
    server = Guarded()
    await server.ask("Auth/RoleAdd", pb.AuthRoleAddRequest(name="r"))
    strange = auth_pb2.Permission(permType=auth_pb2.Permission.Type.ValueType(-7), key=b"a")
    for request in (
        pb.AuthRoleGrantPermissionRequest(name="r"),
        pb.AuthRoleGrantPermissionRequest(name="r", perm=strange),
    ):
        message = await server.refusal("Auth/RoleGrantPermission", request)
        assert message == "etcdserver: permission not given"


@pytest.mark.parametrize(("key", "end"), [(b"", b""), (b"", b"a"), (b"b", b"a"), (b"b", b"b")])
async def test_a_permission_for_no_key_is_refused(key: bytes, end: bytes) -> None:
    server = Guarded()
    permission = auth_pb2.Permission(key=key, range_end=end)
    request = pb.AuthRoleGrantPermissionRequest(name="r", perm=permission)
    message = await server.refusal("Auth/RoleGrantPermission", request)
    assert message == "etcdserver: invalid auth management"


async def test_who_may_not_change_anything_is_told_that_first(server: Guarded) -> None:
    token = await server.log_in("ann")
    nameless = pb.AuthUserAddRequest()
    assert await server.refusal("Auth/UserAdd", nameless, token=token) == DENIED
    nothing = pb.AuthRoleGrantPermissionRequest()
    assert await server.refusal("Auth/RoleGrantPermission", nothing, token=token) == DENIED


async def test_whether_callers_are_asked_is_told_to_all_but_those_with_a_bad_token(
    server: Guarded,
) -> None:
    assert (await server.ask("Auth/AuthStatus", pb.AuthStatusRequest())).enabled
    message = await server.refusal("Auth/AuthStatus", pb.AuthStatusRequest(), token="a.1")
    assert message == "etcdserver: invalid auth token"


async def test_no_users_while_a_member_does_not_know_them(monkeypatch: pytest.MonkeyPatch) -> None:
    server = Guarded()
    monkeypatch.setattr(server.backend, "without_accounts", lambda: ["n2"])
    message = await server.refusal("Auth/UserAdd", pb.AuthUserAddRequest(name="root"))
    assert "n2" in message
    assert not server.backend.gate.accounts.is_used


# -- tokens ----------------------------------------------------------------------------------------


async def test_a_simple_token_lasts_as_long_as_it_is_used() -> None:
    backend, clock = MemoryBackend(), Clock()
    server = Guarded(backend=backend)
    await server.set_up()
    one, other = (SimpleTokens(backend, 300, clock, clock) for _ in range(2))
    token = await one.make("ann")
    letters, _, number = token.partition(".")
    assert (len(letters), letters.isalpha(), number.isdecimal()) == (16, True, True)
    ann = Caller("ann", backend.gate.accounts.revision)
    for _ in range(3):
        clock.now += 299
        assert one.caller(token) == ann
    assert other.caller(token) is None, "there it was not used"
    clock.now += 300
    assert one.caller(token) is None
    fresh = await one.make("ann")
    assert other.caller(fresh) == ann, "any member can check it"


async def test_a_password_that_is_changed_during_the_first_login_gives_no_token() -> None:
    class Overtaken(MemoryBackend):
        async def propose(self, command):
            if isinstance(command, TokenKey):
                root = Caller("root", self.gate.accounts.revision)
                hashed = self.gate.accounts.users["ann"].password[:-4] + b"AAAA"
                await super().propose(ByUser(UserPassword("ann", hashed), root))
            return await super().propose(command)

    server = Guarded(backend=Overtaken())
    await server.set_up()
    with pytest.raises(GrpcError, match="authentication failed"):
        await server.log_in("ann")


async def test_a_simple_token_ends_with_password_user_and_the_asking() -> None:
    backend = MemoryBackend()
    server = Guarded(backend=backend)
    await server.set_up()
    root = {"token": await server.log_in("root")}
    tokens = SimpleTokens(backend)
    for change in (
        pb.AuthUserChangePasswordRequest(name="ann", password=PASSWORD),
        pb.AuthUserDeleteRequest(name="ann"),
    ):
        token = await tokens.make("ann")
        assert tokens.caller(token) is not None
        method = (
            "UserDelete" if isinstance(change, pb.AuthUserDeleteRequest) else "UserChangePassword"
        )
        await server.ask(f"Auth/{method}", change, **root)
        assert tokens.caller(token) is None
    await server.ask("Auth/UserAdd", pb.AuthUserAddRequest(name="ann", password=PASSWORD), **root)
    assert tokens.caller(token) is None, "of another ann"
    token = await tokens.make("ann")
    await server.ask("Auth/AuthDisable", pb.AuthDisableRequest(), **root)
    assert tokens.caller(token) is None
    await server.ask("Auth/AuthEnable", pb.AuthEnableRequest())
    assert tokens.caller(token) is None


@pytest.mark.parametrize("forged", ["", ".", "a", "x" * 16 + ".", ".12", "é.1", "a." + "9" * 5000])
async def test_what_is_no_token(forged: str) -> None:
    server = Guarded()
    await server.set_up()
    await server.log_in("ann")
    assert SimpleTokens(server.backend).caller(forged) is None


async def test_a_token_signed_without_a_key_is_worth_nothing() -> None:
    """As long as nobody has logged in there is no key."""
    backend = MemoryBackend()
    server = Guarded(backend=backend)
    await server.set_up()
    assert not backend.gate.accounts.token_key
    tokens = SimpleTokens(backend)
    user = backend.gate.accounts.users["root"]
    number = 1_800_000_000 << 32 | user.number
    assert (
        SimpleTokens(backend, now=lambda: 1_800_000_000.0).caller(
            f"{tokens._signature(number, user)}.{number}"
        )
        is None
    )


def pem(private: Any, folder: Path) -> tuple[Path, Path]:
    """The files of a key's halves."""
    one, other = folder / "private.pem", folder / "public.pem"
    kind = serialization.PrivateFormat.PKCS8
    plain = serialization.NoEncryption()
    one.write_bytes(private.private_bytes(serialization.Encoding.PEM, kind, plain))
    public = serialization.PublicFormat.SubjectPublicKeyInfo
    other.write_bytes(private.public_key().public_bytes(serialization.Encoding.PEM, public))
    return one, other


async def test_web_tokens_are_of_one_revision(tmp_path: Path) -> None:
    key = rsa.generate_private_key(65537, 2048)
    private, public = pem(key, tmp_path)
    backend = MemoryBackend()
    text = f"jwt,sign-method=RS256,priv-key={private},pub-key={public},ttl=10m"
    server = Guarded(tokens_of(text, 300, parse_seconds)(backend), backend)
    await server.set_up()
    token = await server.log_in("ann")
    web_key = jwt.PyJWK.from_json(jwt.get_algorithm_by_name("RS256").to_jwk(key.public_key()))
    claims = jwt.decode(token, web_key, algorithms=["RS256"])
    assert claims["username"] == "ann"
    assert claims["revision"] == backend.gate.accounts.revision
    await server.ask("KV/Range", pb.RangeRequest(key=b"a1"), token=token)
    root = await server.log_in("root")
    await server.ask("Auth/RoleAdd", pb.AuthRoleAddRequest(name="new"), token=root)
    old = "etcdserver: revision of auth store is old"
    for path, request in (
        ("KV/Range", pb.RangeRequest(key=b"a1")),
        ("KV/Put", pb.PutRequest(key=b"a1")),
    ):
        assert await server.refusal(path, request, token=token) == old
    checks_only = tokens_of(f"jwt,sign-method=RS256,pub-key={public}", 300, parse_seconds)(backend)
    assert checks_only.caller(token) == Caller("ann", claims["revision"])
    with pytest.raises(GrpcError) as caught:
        await checks_only.make("ann")
    assert caught.value.code == Code.UNKNOWN


async def test_the_public_key_may_be_in_a_certificate(tmp_path: Path) -> None:
    """As in the example of etcd's manual."""
    _, (cert, key) = pki.make(tmp_path, {}, ["signer"], days=1)
    backend, method = MemoryBackend(), "jwt,sign-method=ES256"
    signs = tokens_of(f"{method},priv-key={key},pub-key={cert}", 300, parse_seconds)(backend)
    checks = tokens_of(f"{method},pub-key={cert}", 300, parse_seconds)(backend)
    assert checks.caller(await signs.make("ann")) == Caller("ann", backend.gate.accounts.revision)
    with pytest.raises(BadTokenOption, match="no key for RS256"):
        tokens_of(f"jwt,sign-method=RS256,pub-key={cert}", 300, parse_seconds)
    cert.write_bytes(cert.read_bytes()[:200])
    with pytest.raises(BadTokenOption, match="no key for ES256"):
        tokens_of(f"{method},pub-key={cert}", 300, parse_seconds)


async def test_web_tokens_with_a_secret_are_taken_only_by_who_has_it(tmp_path: Path) -> None:
    backend, members = MemoryBackend(), []
    for secret in (b"a" * 32, b"a" * 32, b"b" * 32):
        (tmp_path / "secret").write_bytes(secret)
        text = f"jwt,sign-method=HS256,priv-key={tmp_path / 'secret'}"
        members.append(tokens_of(text, 300, parse_seconds)(backend))
    token, ann = await members[0].make("ann"), Caller("ann", backend.gate.accounts.revision)
    assert [member.caller(token) for member in members] == [ann, ann, None]


@pytest.mark.filterwarnings("ignore:Passing a key that is not")
async def test_web_tokens_need_no_kind_of_key_that_older_pyjwt_lacks(tmp_path, monkeypatch) -> None:
    monkeypatch.delattr(jwt, "Key", raising=False)
    private, _ = pem(ed25519.Ed25519PrivateKey.generate(), tmp_path)
    backend = MemoryBackend()
    tokens = tokens_of(f"jwt,sign-method=EdDSA,priv-key={private}", 300, parse_seconds)(backend)
    assert tokens.caller(await tokens.make("ann")) == Caller("ann", backend.gate.accounts.revision)


async def test_web_tokens_end(tmp_path: Path) -> None:
    private, _ = pem(ed25519.Ed25519PrivateKey.generate(), tmp_path)
    backend = MemoryBackend()
    make = tokens_of(f"jwt,sign-method=EdDSA,priv-key={private},ttl=5s", 300, parse_seconds)
    tokens: Any = make(backend)
    tokens._now = clock = Clock()
    token = await tokens.make("ann")
    assert tokens.caller(token) is not None
    clock.now += 5
    assert tokens.caller(token) is None
    assert tokens.caller(token[:-3] + "abc") is None
    unsigned = jwt.encode({"username": "root", "revision": 9}, "", "none")
    assert tokens.caller(unsigned) is None


def test_what_cannot_be_a_key_is_said_at_the_start(tmp_path: Path) -> None:
    private, public = pem(ed25519.Ed25519PrivateKey.generate(), tmp_path)
    (tmp_path / "other").mkdir()
    _, other = pem(ed25519.Ed25519PrivateKey.generate(), tmp_path / "other")
    for text, what in (
        ("magic", "want simple or jwt"),
        ("jwt", "sign-method"),
        ("jwt,sign-method", "NAME=VALUE"),
        ("jwt,sign-method=none", "sign-method"),
        ("jwt,sign-method=EdDSA", "missing"),
        ("jwt,sign-method=HS256", "missing"),
        (f"jwt,sign-method=RS256,priv-key={private}", "no key for RS256"),
        (f"jwt,sign-method=EdDSA,priv-key={public}", "other half"),
        (f"jwt,sign-method=EdDSA,pub-key={private}", "other half"),
        (f"jwt,sign-method=EdDSA,priv-key={private},pub-key={other}", "belong together"),
        (f"jwt,sign-method=EdDSA,priv-key={private},ttl=x", "ttl"),
        (f"jwt,sign-method=EdDSA,priv-key={private},ttl=0", "ttl"),
    ):
        with pytest.raises(BadTokenOption, match=what):
            tokens_of(text, 300, parse_seconds)


async def test_a_refused_name_does_not_fill_the_log(caplog):
    server = make_server()
    for path, request in (
        ("UserAdd", pb.AuthUserAddRequest(name="root", password="p")),
        ("UserGrantRole", pb.AuthUserGrantRoleRequest(user="root", role="root")),
        ("AuthEnable", pb.AuthEnableRequest()),
    ):
        await server.call(f"/etcdserverpb.Auth/{path}", request)
    with pytest.raises(GrpcError):
        await server.call(
            "/etcdserverpb.Auth/Authenticate", pb.AuthenticateRequest(name="n" * 9999)
        )
    assert "auth.refused user='nnn" in caplog.text
    assert len(caplog.text) < 1000
