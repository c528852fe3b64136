"""Whatever breaks inside, clients get etcd's words and may try again; the log names the cause."""

import asyncio
import logging
from typing import Any

import grpc
import grpc.aio
import pytest
from google.protobuf.message import Message

from etcdshim.api.services import Services
from etcdshim.backend import Backend
from etcdshim.errors import Code, Refusal
from etcdshim.memory_backend import MemoryBackend
from etcdshim.monitoring.http import HttpApp
from etcdshim.pb import election_pb2, lock_pb2
from etcdshim.pb import rpc_pb2 as pb
from etcdshim.rpc.asgi import GrpcApp, Streaming, Unary
from etcdshim.rpc.internal_errors import UNHEALTHY
from racos.errors import NotForLearner, RequestTimedOut, Unavailable
from racos.mvcc.command import LeaseGrant, Put
from racos.mvcc.encoding import PAST, after
from racos.mvcc.store import Store
from tests.etcdshim.asgi_support import PATIENCE, running
from tests.etcdshim.fakes import make_server, summary
from tests.etcdshim.test_http import Member, ask

FUTURES = ["propose", "barrier", "keep_alive"]
SEAM = [name for name in vars(Backend) if not name.startswith("_")]
WATCH = "/etcdserverpb.Watch/Watch"
OBSERVE = "/v3electionpb.Election/Observe"
NOT_ELECTED = ("election: no leader", '"leader" field must be provided')


class Breaking:
    """A sound backend until `part` names what breaks, at once or in the future it gives."""

    def __init__(self) -> None:
        self.sound = MemoryBackend()
        self.sound.propose(Put(b"w"))
        self.sound.propose(Put(b"seat/1"))
        self.sound.propose(LeaseGrant(7, 60))
        self.part = ""  # what breaks
        self.later = False
        self.failure: Exception | None = None  # what the part does instead of breaking

    def __getattr__(self, name: str) -> Any:
        if name != self.part:
            return getattr(self.sound, name)
        if name in ("term", "revision", "compact_revision", "lease_table"):
            if self.failure is not None:
                return getattr(self.sound, name)  # these are always there
            _break()
        if self.failure is not None and name not in FUTURES:
            return self._refuse
        return self._fail if self.later or self.failure is not None else _break

    def _refuse(self, *_arguments: object, **_options: object) -> None:
        assert self.failure is not None
        raise self.failure

    def _fail(self, *_arguments: object, **_options: object) -> asyncio.Future[None]:
        future: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        broken = ExceptionGroup("unhandled errors in a TaskGroup", [_cause()])
        future.set_exception(self.failure or broken)
        return future


def _cause() -> Exception:
    return RuntimeError("StopIteration: 17")


def _break(*_arguments: object, **_options: object) -> None:
    next(iter(()))


REQUESTS: dict[str, Message] = {
    "Put": pb.PutRequest(key=b"a"),
    "Range": pb.RangeRequest(key=b"a"),
    "DeleteRange": pb.DeleteRangeRequest(key=b"a"),
    "Txn": pb.TxnRequest(success=[pb.RequestOp(request_range=pb.RangeRequest(key=b"a"))]),
    "Lock": lock_pb2.LockRequest(name=b"lock", lease=7),
    "Unlock": lock_pb2.UnlockRequest(key=b"nobody's"),
    "Campaign": election_pb2.CampaignRequest(name=b"vote", lease=7),
    "Observe": election_pb2.LeaderRequest(name=b"seat"),
    "Watch": pb.WatchRequest(create_request=pb.WatchCreateRequest(key=b"w", start_revision=1)),
}


SERVED = (0, "")
BROKEN = (int(Code.UNAVAILABLE), UNHEALTHY)
# The client's library does not tell how a stream ended that it was still writing to.
UNTOLD = (13, "Internal error from Core")


async def outcome(
    channel: grpc.aio.Channel, path: str, route: Unary | Streaming
) -> tuple[int, str]:
    """The status with which a call ends."""
    request = REQUESTS.get(path.rpartition("/")[2])
    data = b"" if request is None else request.SerializeToString()
    try:
        if isinstance(route, Unary):
            await channel.unary_unary(path)(data, timeout=PATIENCE)
        else:
            call = channel.stream_stream(path)(iter([data]), timeout=PATIENCE)
            async for answer in call:
                if path == OBSERVE or (
                    path == WATCH and pb.WatchResponse.FromString(answer).events
                ):
                    break
            call.cancel()
    except grpc.aio.AioRpcError as error:
        return error.code().value[0], error.details() or ""
    return SERVED


@pytest.mark.parametrize(("parts", "later"), [(SEAM, False), (FUTURES, True)])
async def test_no_call_tells_what_broke(
    caplog: pytest.LogCaptureFixture, parts: list[str], later: bool
) -> None:
    backend = Breaking()
    routes = Services(backend).routes()  # type: ignore[arg-type]
    del routes["/grpc.health.v1.Health/Watch"]  # asks no backend, and never ends
    known = {SERVED, UNTOLD, *(refusal.value for refusal in Refusal)}
    known |= {(int(Code.UNKNOWN), text) for text in (UNHEALTHY, *NOT_ELECTED)}
    hurt = set()
    async with (
        running("own", GrpcApp(routes, HttpApp(Member()))) as address,
        grpc.aio.insecure_channel(address) as channel,
    ):
        for part in parts:
            backend.part, backend.later = part, later
            caplog.clear()
            ends = await asyncio.gather(*(outcome(channel, *route) for route in routes.items()))
            backend.part = ""
            assert {end for end in ends if end[0] != Code.UNIMPLEMENTED} <= known
            lines = [each for each in caplog.records if each.levelno >= logging.ERROR]
            assert {line.name for line in lines} <= {"etcdshim.rpc.internal_errors"}
            broken = ends.count(BROKEN) + ends.count((int(Code.UNKNOWN), UNHEALTHY))
            # Observers may break after their first answer; their clients want no more.
            late = sum(OBSERVE in line.getMessage() for line in lines)
            assert 0 <= len(lines) - broken <= ends.count(UNTOLD) + late
            assert all("StopIteration" in line.getMessage() for line in lines)
            assert not any("\n" in line.getMessage() for line in lines)
            hurt |= {part} if lines else set()
    assert hurt >= (set(FUTURES) if later else {*FUTURES, "range", "history", "view", "revision"})


async def test_a_member_that_cannot_answer_says_so_in_every_call(
    caplog: pytest.LogCaptureFixture,
) -> None:
    """Its state is being replaced, or not proven yet: that is no fault of the code."""
    backend = Breaking()
    backend.failure = RequestTimedOut()
    routes = Services(backend).routes()  # type: ignore[arg-type]
    del routes["/grpc.health.v1.Health/Watch"]  # asks no backend, and never ends
    expected = (int(Code.UNAVAILABLE), "etcdserver: request timed out")
    refused = set()
    async with (
        running("own", GrpcApp(routes, HttpApp(Member()))) as address,
        grpc.aio.insecure_channel(address) as channel,
    ):
        for part in ("propose", "barrier", "range", "history", "view", "keep_alive"):
            backend.part = part
            ends = await asyncio.gather(*(outcome(channel, *route) for route in routes.items()))
            backend.part = ""
            refused |= {part} if expected in ends else set()
    assert [line.getMessage() for line in caplog.records if line.levelno >= logging.ERROR] == []
    assert refused == {"propose", "barrier", "range", "history", "view", "keep_alive"}


@pytest.mark.parametrize(
    ("version", "code"),
    [(None, 14), ("unknown", 14), ("3.5", 14), ("3.6", 9), ("3.10", 9), ("4.0", 9)],
)
async def test_a_member_without_a_vote_gives_the_code_after_which_a_client_asks_another(
    version, code
) -> None:
    backend = Breaking()
    backend.failure = NotForLearner()
    routes = Services(backend).routes()  # type: ignore[arg-type]
    metadata = [("client-api-version", version)] if version else []
    async with (
        running("own", GrpcApp(routes, HttpApp(Member()))) as address,
        grpc.aio.insecure_channel(address) as channel,
    ):
        backend.part = "propose"
        delete = channel.unary_unary("/etcdserverpb.KV/DeleteRange")
        with pytest.raises(grpc.aio.AioRpcError) as caught:
            await delete(REQUESTS["DeleteRange"].SerializeToString(), metadata=metadata)
    assert caught.value.code().value[0] == code
    assert caught.value.details() == "etcdserver: rpc not supported for learner"


class Unproven(MemoryBackend):
    """Shows nothing before it has caught up with the others."""

    is_proven = False
    failure = None

    def leader(self):
        return 0  # it has not heard the others yet

    def barrier(self):
        if self.failure is not None:
            raise self.failure
        self.is_proven = True
        return super().barrier()

    def history(self, *arguments):
        if not self.is_proven:
            raise Unavailable("etcdserver: no leader")
        return super().history(*arguments)


@pytest.mark.parametrize(
    ("failure", "end"), [(None, SERVED), (NotForLearner, (14, "etcdserver: request timed out"))]
)
async def test_a_watch_waits_for_a_state_that_is_not_proven_yet(failure, end) -> None:
    """Go's client would not resume after `no leader`, nor after the words of a learner."""
    backend = Unproven()
    backend.failure = failure
    backend.propose(Put(b"w"))
    routes = Services(backend).routes()
    async with (
        running("own", GrpcApp(routes, HttpApp(Member()))) as address,
        grpc.aio.insecure_channel(address) as channel,
    ):
        assert await outcome(channel, WATCH, routes[WATCH]) == end


async def test_a_watch_waits_for_the_state_only_once() -> None:
    backend = Breaking()
    backend.failure = Unavailable("etcdserver: no leader")
    routes = Services(backend).routes()  # type: ignore[arg-type]
    async with (
        running("own", GrpcApp(routes, HttpApp(Member()))) as address,
        grpc.aio.insecure_channel(address) as channel,
    ):
        backend.part = "history"
        assert await outcome(channel, WATCH, routes[WATCH]) == (14, "etcdserver: no leader")


async def test_a_watch_over_a_broken_history_ends_so_that_clients_resume(
    caplog: pytest.LogCaptureFixture,
) -> None:
    backend = MemoryBackend()
    for _ in range(2):
        backend.propose(Put(b"w"))
    shelf = backend._store.shelf
    shelf.delete_range(PAST, after(PAST))
    backend._store = Store(shelf)
    routes = Services(backend).routes()
    async with (
        running("own", GrpcApp(routes, HttpApp(Member()))) as address,
        grpc.aio.insecure_channel(address) as channel,
    ):
        assert await outcome(channel, WATCH, routes[WATCH]) == BROKEN
    (line,) = caplog.records
    assert "Inconsistent: history of revision 2: b'w' has 0 of its 1 versions" in line.getMessage()


async def test_a_dispatch_that_fails_ends_the_streams_and_not_the_node(
    caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    server = make_server()
    async with server.watch() as client:
        await client.create(key=b"a")
        with monkeypatch.context() as broken:
            broken.setattr(server.backend, "history", _break)
            await server.put(b"a")  # is served
            error = await client.error()
    assert (error.code, error.message) == (14, UNHEALTHY)
    assert [line.name for line in caplog.records] == ["etcdshim.rpc.internal_errors"]
    async with server.watch() as client:
        await client.create(key=b"a")
        await server.put(b"a")
        assert summary(await client.next()) == [("put", b"a", 3)]


async def test_plain_http_tells_no_more(caplog: pytest.LogCaptureFixture) -> None:
    member = Member()
    member.quorum_error = member.local_error = _cause()
    async with running("own", GrpcApp({}, HttpApp(member))) as address:
        for path in ("/health", "/health?serializable=true", "/livez", "/readyz"):
            status, _, body = await ask(address, path)
            assert (status, UNHEALTHY in body, "StopIteration" in body) == (503, True, False)
        member.metrics = member.versions = member.alarms = _break  # type: ignore[assignment]
        for path in ("/metrics", "/version", "/health"):
            assert (await ask(address, path))[::2] == (500, "Internal Server Error\n")
    # One line for each read that failed: /readyz makes two.
    assert [line.name for line in caplog.records] == ["etcdshim.rpc.internal_errors"] * 8
