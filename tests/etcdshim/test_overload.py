"""Of crowds of costly calls a few are under way, and those who can still be answered go first."""

import asyncio
import json

import pytest

from etcdshim.api import values
from etcdshim.api.checks import operations_about
from etcdshim.api.long_lists import AT_ONCE
from etcdshim.api.services import Services
from etcdshim.gateway.app import Gateway
from etcdshim.limits import Limits
from etcdshim.memory_backend import MemoryBackend
from etcdshim.monitoring.http import HttpApp
from etcdshim.pb import election_pb2
from etcdshim.pb import rpc_pb2 as pb
from etcdshim.rpc.asgi import GrpcApp, GrpcError
from etcdshim.rpc.local import serve
from etcdshim.rpc.unary import UnaryCalls
from racos.mvcc.command import Put, Range, Txn
from tests.etcdshim.fakes import FakeCall, Server
from tests.etcdshim.test_admission import PER_TURN, in_each_turn, slow_reads  # noqa: F401
from tests.etcdshim.test_auth import PASSWORD, Guarded
from tests.etcdshim.test_http import Member
from tests.etcdshim.test_range_stream import ALL
from tests.etcdshim.test_waiting import time  # noqa: F401

MANY = 40
LIST = pb.RangeRequest(**ALL)
PAGE = pb.RangeRequest(**ALL, limit=20)


class Slow(MemoryBackend):
    """Writes and large values wait while it is shut."""

    def __init__(self):
        super().__init__(inline_limit=1000)
        self.open = asyncio.Event()
        self.open.set()
        self.held = []

    def propose(self, command):
        if self.open.is_set():
            return super().propose(command)
        self.held.append(command)
        return asyncio.ensure_future(self._later(command))

    async def _later(self, command):
        await self.open.wait()
        return await super().propose(command)

    async def load(self, values, **options):
        self.held.append(values)
        await self.open.wait()
        return await super().load(values, **options)


def served(**limits):
    backend = Slow()
    return Server(backend, Services(backend, Limits(**limits)))


async def fill(server, keys, size=1):
    puts = tuple(Put(b"k%05d" % number, bytes([number % 256]) * size) for number in range(keys))
    await server.backend.propose(Txn((), puts, ()))
    return server


def begin(server, method, request, seconds=None, **metadata):
    call = FakeCall(metadata)
    if seconds is not None:
        call.deadline = asyncio.get_running_loop().time() + seconds
    handler = server.services.routes()[f"/etcdserverpb.{method}"].handler
    return asyncio.ensure_future(handler(request, call))


async def turns(count=200):
    for _ in range(count):
        await asyncio.sleep(0)


def puts(count):
    return [{"request_put": {"key": b"%d" % number}} for number in range(count)]


LONG = {
    "list": ("KV/Range", LIST),
    "sorted list": ("KV/Range", pb.RangeRequest(**ALL, limit=1, sort_order=2, sort_target=3)),
    "transaction": ("KV/Txn", pb.TxnRequest(success=[{"request_range": ALL}])),
    "guard": ("KV/Txn", pb.TxnRequest(compare=[{**ALL, "version": 1}])),
    "many pages": ("KV/Txn", pb.TxnRequest(success=[{"request_range": {**ALL, "limit": 99}}] * 9)),
    "hash": ("Maintenance/HashKV", pb.HashKVRequest()),
    "hash of all": ("Maintenance/Hash", pb.HashRequest()),
}


@pytest.mark.parametrize("asked", LONG.values(), ids=LONG)
async def test_the_first_of_many_long_reads_do_not_wait_for_the_last(asked):
    server = await fill(served(), 3000)
    calls = [begin(server, *asked) for _ in range(MANY)]
    count = first = 0
    while not all(call.done() for call in calls):
        await asyncio.sleep(0)
        count += 1
        first += not calls[0].done()
    assert first < count / 4
    assert len({call.result().SerializeToString() for call in calls}) == 1


async def test_a_shorter_list_passes_them():
    server = await fill(served(), 10_000)
    calls = [begin(server, "KV/Range", LIST) for _ in range(MANY)]
    await turns(5)
    assert len((await server.range(pb.RangeRequest(**ALL, limit=1000))).kvs) == 1000
    assert not any(call.done() for call in calls)
    await asyncio.gather(*calls)


@pytest.mark.parametrize("reason", ["many changes since", "names not in memory"])
async def test_so_do_short_lists_wait_that_take_long_to_find(reason):
    server = await fill(served(), 20, 2000)
    request = pb.RangeRequest(**ALL, revision=server.backend.revision)
    if reason == "many changes since":
        await server.backend.propose(Txn((), tuple(Put(b"kz%d" % key) for key in range(600)), ()))
    else:  # to count them would read them all at once
        server.backend.is_long, server.backend.range = lambda _: True, None
    server.backend.open.clear()
    calls = [begin(server, "KV/Range", request) for _ in range(10)]
    await turns()
    assert len(server.backend.held) == AT_ONCE
    server.backend.open.set()
    await asyncio.gather(*calls)


@pytest.mark.parametrize("keys", [5, 20])
async def test_of_short_lists_of_large_values_a_few_are_fetched_at_a_time(keys):
    server = await fill(served(), keys, 300_000)
    server.backend.open.clear()
    calls = [begin(server, "KV/Range", PAGE) for _ in range(10)]
    await turns()
    assert len(server.backend.held) == AT_ONCE
    server.backend.open.set()
    await server.backend.propose(Put(b"k00000", b"new"))
    answers = [pb.RangeResponse.FromString((await call).SerializeToString()) for call in calls]
    # Who has waited reads again: what he saw before may be compacted.
    assert [len(each.kvs[0].value) for each in answers] == [300_000] * AT_ONCE + [3] * 6


async def test_lists_whose_values_nobody_gives_hold_up_others_for_a_second(time):  # noqa: F811
    server = await fill(served(), 5, 300_000)
    server.backend.open.clear()
    calls = [begin(server, "KV/Range", PAGE) for _ in range(AT_ONCE + 1)]
    await turns()
    await time.go(1.25)
    await turns()
    assert len(server.backend.held) == AT_ONCE + 1
    server.backend.open.set()
    await asyncio.gather(*calls)


def get(server, number, seconds, token="", **fields):
    """As it comes over the wire."""
    path, request = "/etcdserverpb.KV/Range", pb.RangeRequest(key=b"k%05d" % number, **fields)
    headers, message = [(b"grpc-timeout", b"%dS" % seconds)], request.SerializeToString()
    headers += [(b"token", token.encode())] if token else []
    call = serve(server.calls, path, server.routes[path], headers, message, asyncio.Event().wait)
    return asyncio.ensure_future(call)


@pytest.mark.parametrize("fields", [{}, {"revision": 2}], ids=["plain", "at a revision"])
async def test_for_gets_little_is_fetched_at_a_time_but_what_hangs_stops_nobody(
    fields,
    time,  # noqa: F811
    monkeypatch,
):
    monkeypatch.setattr(values, "FETCHED_BYTES", 4 * 2000)
    server = await fill(served(), 10, 2000)
    server.routes = server.services.routes()
    server.calls = UnaryCalls(GrpcApp(server.routes, None))
    server.backend.open.clear()
    calls = [get(server, number, 2 if number < 8 else 60, **fields) for number in range(10)]
    await turns()
    assert len(server.backend.held) == 4
    await time.go(1.75)
    await turns()
    stored = server.backend.range(Range(b"k", b"l")).kvs
    fetched = [[kv.value for kv in stored].index(value) for [value] in server.backend.held]
    assert fetched == [0, 1, 2, 3, 8, 9, 7, 6]
    server.backend.open.set()
    assert {len(pb.RangeResponse.FromString(await call).kvs[0].value) for call in calls} == {2000}


@pytest.mark.parametrize("fields", [{}, {"limit": 1}], ids=["plain", "with a limit"])
async def test_a_get_that_has_waited_reads_again_and_is_asked_again(fields, monkeypatch):
    monkeypatch.setattr(values, "FETCHED_BYTES", 1)
    server = await fill(Guarded(backend=Slow()), 4, 2000)
    await server.set_up()
    root, grant = await server.log_in("root"), pb.AuthUserGrantRoleRequest(user="ann", role="root")
    await server.ask("Auth/UserGrantRole", grant, token=root)
    ann = await server.log_in("ann")
    server.routes = server.services.routes()
    server.calls = UnaryCalls(GrpcApp(server.routes, None))
    server.backend.open.clear()
    calls = [get(server, number, 60, ann if number == 3 else root, **fields) for number in range(4)]
    await turns()
    server.backend.open.set()
    await server.ask("KV/Put", pb.PutRequest(key=b"k00001", value=b"new"), token=root)
    await server.ask("KV/DeleteRange", pb.DeleteRangeRequest(key=b"k00002"), token=root)
    revoke = pb.AuthUserRevokeRoleRequest(name="ann", role="root")
    await server.ask("Auth/UserRevokeRole", revoke, token=root)
    with pytest.raises(GrpcError, match="permission denied"):
        await calls.pop()
    found = [[kv.value for kv in pb.RangeResponse.FromString(await call).kvs] for call in calls]
    assert found == [[bytes(2000)], [b"new"], []]
    server.services.close()


async def test_who_loses_a_permission_while_his_list_waits_does_not_get_it():
    server = Guarded(backend=Slow())
    for number in range(5):
        await server.put(b"a0%d" % number, bytes(300_000))
    await server.set_up()
    ann, root = await server.log_in("ann"), await server.log_in("root")
    server.backend.open.clear()
    request = pb.RangeRequest(key=b"a0", range_end=b"a1")
    calls = [begin(server, "KV/Range", request, token=ann) for _ in range(AT_ONCE + 1)]
    await turns()
    server.backend.open.set()
    await server.ask(
        "Auth/UserRevokeRole", pb.AuthUserRevokeRoleRequest(name="ann", role="r"), token=root
    )
    with pytest.raises(GrpcError, match="permission denied"):
        await calls.pop()
    await asyncio.gather(*calls)
    server.services.close()


@pytest.mark.parametrize(
    "asked",
    [
        ("KV/Range", PAGE),
        ("KV/Txn", pb.TxnRequest(success=[{"request_range": PAGE}])),
        ("KV/Txn", pb.TxnRequest(success=puts(100))),
        ("Lease/LeaseLeases", pb.LeaseLeasesRequest()),
        ("Lease/LeaseTimeToLive", pb.LeaseTimeToLiveRequest(keys=True)),
        *LONG.values(),
    ],
)
@pytest.mark.usefixtures("slow_reads")
async def test_calls_whose_time_is_up_hold_up_nobody(asked):
    server = await fill(served(txn_operations_under_way=400), 3000)
    server.backend.open.clear()
    late = [begin(server, *asked, seconds=-1) for _ in range(MANY)]
    last = begin(server, *asked, seconds=60)
    await asyncio.sleep(0)
    server.backend.open.set()
    await last
    assert sum(call.done() for call in late) < MANY / 2
    await asyncio.gather(*late)


async def test_nor_do_they_among_long_lists():
    server = await fill(served(), 3000)
    late = [begin(server, "KV/Range", LIST, seconds=-1) for _ in range(MANY)]
    await turns(5)
    await begin(server, "KV/Range", LIST, seconds=60)
    assert sum(call.done() for call in late) < MANY / 2
    await asyncio.gather(*late)


async def test_logins_whose_time_is_up_hold_up_nobody():
    server = Guarded()
    await server.set_up()
    login = "Auth/Authenticate", pb.AuthenticateRequest(name="ann", password=PASSWORD)
    late = [begin(server, *login, seconds=-1) for _ in range(200)]
    assert (await begin(server, *login, seconds=60)).token
    assert sum(call.done() for call in late) < 100
    await asyncio.gather(*late)
    server.services.close()


async def test_logins_that_wait_are_told_when_the_server_stops():
    server = Guarded()
    await server.set_up()
    login = "Auth/Authenticate", pb.AuthenticateRequest(name="ann", password=PASSWORD)
    calls = [begin(server, *login) for _ in range(MANY)]
    await asyncio.sleep(0)
    server.services.close()
    await asyncio.wait(calls)
    assert calls[-1].exception().message == "etcdserver: server stopped"


@pytest.mark.parametrize(
    ("request_", "under_way"),
    [
        (pb.TxnRequest(success=puts(100)), 10),
        (pb.TxnRequest(failure=[{"request_txn": {"success": puts(99)}}]), 10),
        (pb.TxnRequest(success=puts(2000)), 4),
        (pb.TxnRequest(success=puts(16)), MANY),
    ],
)
async def test_large_transactions_wait_unread_and_small_writes_pass_them(request_, under_way):
    server = served(txn_operations_under_way=1000, max_txn_ops=2000)
    server.backend.open.clear()
    calls = [begin(server, "KV/Txn", request_) for _ in range(MANY)]
    small = begin(server, "KV/Txn", pb.TxnRequest(success=puts(2)))
    await turns()
    assert len(server.backend.held) == under_way + 1
    server.backend.open.set()
    assert (await small).succeeded
    assert len(await asyncio.gather(*calls)) == MANY


async def test_a_large_transaction_that_has_waited_too_long_is_never_written():
    server = served(txn_operations_under_way=400, txn_waiting_seconds=0.01)
    server.backend.open.clear()
    calls = [begin(server, "KV/Txn", pb.TxnRequest(success=puts(100))) for _ in range(5)]
    with pytest.raises(GrpcError, match="request timed out"):
        await asyncio.wait_for(calls.pop(), 5)
    server.backend.open.set()
    await asyncio.gather(*calls)
    assert server.backend.revision == 1 + 4


async def test_large_transactions_that_wait_have_a_bound_in_bytes():
    server = served(txn_operations_under_way=80, txn_waiting_bytes=1000)
    server.backend.open.clear()
    request = pb.TxnRequest(success=[*puts(19), {"request_put": {"key": bytes(500)}}])
    calls = [begin(server, "KV/Txn", request) for _ in range(7)]
    with pytest.raises(GrpcError, match="too many requests"):
        await asyncio.wait_for(calls.pop(), 5)
    server.backend.open.set()
    await asyncio.gather(*calls)


def test_of_many_nested_transactions_the_first_stands_for_all():
    nested = [{"request_txn": {"success": puts(9)}}]
    assert operations_about(pb.TxnRequest(success=nested * 64)) == 640
    assert operations_about(pb.TxnRequest(success=puts(1) + nested * 3)) == 31


@pytest.mark.usefixtures("slow_reads")
async def test_of_large_transactions_that_read_a_few_are_checked_in_a_turn():
    server = served()
    calls = [begin(server, "KV/Txn", pb.TxnRequest(compare=[{}] * 100)) for _ in range(MANY)]
    assert max(await in_each_turn(lambda: sum(call.done() for call in calls), MANY)) <= PER_TURN
    assert {call.exception().message for call in calls} == {"etcdserver: key is not provided"}


async def over_http(app, path, body=b""):
    sent = []

    async def receive():
        return {"type": "http.request", "body": body}

    async def send(event):
        sent.append(event.get("body", b""))

    scope = {"type": "http", "method": "POST", "path": path, "query_string": b"", "headers": []}
    await app(scope, receive, send)
    return b"".join(sent)


@pytest.mark.usefixtures("slow_reads")
async def test_of_json_requests_with_many_objects_a_few_are_read_in_a_turn():
    gateway = Gateway(GrpcApp({}, None), None)
    body = json.dumps({"success": [{"request_put": {"key": "?"}}] * 100}).encode()
    calls = [asyncio.ensure_future(over_http(gateway, "/v3/kv/txn", body)) for _ in range(MANY)]
    assert max(await in_each_turn(lambda: sum(call.done() for call in calls), MANY)) <= PER_TURN
    assert all(b"illegal base64" in call.result() for call in calls)


async def test_who_ask_for_metrics_together_share_them_and_nobody_gets_old_ones():
    member, counts = Member(), iter(range(MANY))
    member.metrics = lambda: b"%d" % next(counts)
    app = HttpApp(member)
    assert await asyncio.gather(*[over_http(app, "/metrics") for _ in range(9)]) == [b"0"] * 9
    assert await over_http(app, "/metrics") == b"1"


KINDS = dict.fromkeys(("get", "list", "transaction", "hash", "login"), 0)
WAITING = {
    "get": ("KV/Range", pb.RangeRequest(key=b"k00000"), 1),
    "list": ("KV/Range", PAGE, AT_ONCE),
    "transaction": ("KV/Txn", pb.TxnRequest(success=puts(100)), 4),
}


@pytest.mark.parametrize("kind", WAITING)
async def test_who_waits_is_counted_until_he_begins_or_gives_up(kind, monkeypatch):
    monkeypatch.setattr(values, "FETCHED_BYTES", 1)
    server = await fill(served(txn_operations_under_way=400), 5, 300_000)
    server.backend.open.clear()
    *asked, under_way = WAITING[kind]
    calls = [begin(server, *asked) for _ in range(10)]
    await turns()
    assert server.services.waiting() == {**KINDS, kind: 10 - under_way}
    calls.pop().cancel()
    await turns()
    assert server.services.waiting() == {**KINDS, kind: 9 - under_way}
    server.backend.open.set()
    await asyncio.gather(*calls)
    assert server.services.waiting() == KINDS


@pytest.mark.parametrize(
    ("kind", "method", "asked"),
    [
        ("hash", "Maintenance/HashKV", pb.HashKVRequest()),
        ("login", "Auth/Authenticate", pb.AuthenticateRequest(name="ann", password=PASSWORD)),
        ("list", "KV/Range", pb.RangeRequest(**ALL, limit=1)),
    ],
)
@pytest.mark.usefixtures("slow_reads")
async def test_so_are_hashes_logins_and_short_lists(kind, method, asked):
    server = await fill(Guarded(), 3000)
    await server.set_up()
    root = await server.log_in("root")
    calls = [begin(server, method, asked, token=root) for _ in range(MANY)]
    most = 0
    while not all(call.done() for call in calls):
        await asyncio.sleep(0)
        most = max(most, server.services.waiting()[kind])
    await asyncio.gather(*calls)
    assert MANY / 2 < most < MANY
    assert server.services.waiting() == KINDS
    server.services.close()


async def test_a_few_small_gets_need_no_place_while_there_are_some(monkeypatch):
    monkeypatch.setattr(values, "FETCHED_BYTES", 80 * 2000)
    server = await fill(served(), 1, 2000)
    await server.put(b"k00001", bytes(80 * 2000))
    server.routes = server.services.routes()
    server.calls = UnaryCalls(GrpcApp(server.routes, None))
    for first, under_way in ((0, 82), (1, 1), (0, 82)):
        server.backend.open.clear()
        calls = [get(server, first, 60)]
        await turns()
        calls += [get(server, 0, 60) for _ in range(99)]
        await turns()
        assert server.services.waiting()["get"] == 100 - under_way
        server.backend.open.set()
        await asyncio.gather(*calls)


async def test_gets_with_and_without_options_share_their_places(monkeypatch):
    monkeypatch.setattr(values, "FETCHED_BYTES", 1)
    server = await fill(served(), 2, 2000)
    server.routes = server.services.routes()
    server.calls = UnaryCalls(GrpcApp(server.routes, None))
    server.backend.open.clear()
    calls = [get(server, 0, 60, limit=1), get(server, 1, 60)]
    await turns()
    assert (len(server.backend.held), server.services.waiting()["get"]) == (1, 1)
    server.backend.open.set()
    await asyncio.gather(*calls)


@pytest.mark.parametrize(
    ("path", "asked"),
    [
        ("etcdserverpb.Maintenance/HashKV", pb.HashKVRequest()),
        ("etcdserverpb.Maintenance/Hash", pb.HashRequest()),
        ("v3electionpb.Election/Leader", election_pb2.LeaderRequest(name=b"k")),
    ],
)
async def test_who_loses_a_role_while_he_waits_learns_nothing_of_later(path, asked):
    server = Guarded()
    await server.backend.propose(Txn((), tuple(Put(b"k/%d" % key) for key in range(3000)), ()))
    await server.set_up()
    root, grant = await server.log_in("root"), pb.AuthUserGrantRoleRequest(user="ann", role="root")
    await server.ask("Auth/UserGrantRole", grant, token=root)
    handler, ann = server.services.routes()[f"/{path}"].handler, await server.log_in("ann")
    calls = [asyncio.ensure_future(handler(asked, FakeCall({"token": ann}))) for _ in range(MANY)]
    await calls[0]
    revoke = pb.AuthUserRevokeRoleRequest(name="ann", role="root")
    await server.ask("Auth/UserRevokeRole", revoke, token=root)
    assert not calls[-1].done()
    with pytest.raises(GrpcError, match="permission denied"):
        await calls.pop()
    await asyncio.gather(*calls, return_exceptions=True)
    server.services.close()
