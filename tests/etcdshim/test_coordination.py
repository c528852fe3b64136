"""The Lock and Election services over the memory backend."""

import asyncio
import gc
from contextlib import asynccontextmanager

import pytest

from etcdshim.coordination.line import Place
from etcdshim.pb import election_pb2, lock_pb2
from etcdshim.pb import rpc_pb2 as pb
from etcdshim.rpc.call import Streaming
from etcdshim.rpc.wire import GrpcError
from racos.mvcc.command import DeleteRange, LeaseRevoke, Put, Txn
from racos.mvcc.store import Store
from tests.etcdshim.fakes import PATIENCE_S, FakeStream, Server, make_server
from tests.etcdshim.test_admission import PER_TURN, in_each_turn, slow_reads  # noqa: F401
from tests.lines import counted_turns

UNKNOWN = 2
LEASES = (0x11, 0x22, 0x33)


@pytest.fixture
async def server():
    server = make_server()
    for lease in LEASES:
        await server.call("/etcdserverpb.Lease/LeaseGrant", pb.LeaseGrantRequest(ID=lease, TTL=60))
    return server


async def lock(server: Server, name: bytes, lease: int) -> lock_pb2.LockResponse:
    return await server.call("/v3lockpb.Lock/Lock", lock_pb2.LockRequest(name=name, lease=lease))


async def election(server: Server, method: str, **fields):
    request = getattr(election_pb2, f"{method}Request")(**fields)
    return await server.call(f"/v3electionpb.Election/{method}", request)


async def keys(server: Server, name: bytes) -> list[bytes]:
    found = await server.range(pb.RangeRequest(key=name + b"/", range_end=name + b"0"))
    return [kv.key for kv in found.kvs]


async def settle(*waiting: asyncio.Future) -> list[bool]:
    for _ in range(30):
        await asyncio.sleep(0)
    return [one.done() for one in waiting]


async def test_a_lock_goes_from_one_to_the_next_in_the_order_of_asking(server):
    first = await lock(server, b"l", 0x22)
    assert first.key == b"l/22"
    assert first.header.revision == server.backend.revision
    second = asyncio.ensure_future(lock(server, b"l", 0x33))
    await settle()
    third = asyncio.ensure_future(lock(server, b"l", 0x11))
    assert await settle(second, third) == [False, False]
    await server.put(b"l/other-and-younger")
    assert await settle(second, third) == [False, False]

    await server.call("/v3lockpb.Lock/Unlock", lock_pb2.UnlockRequest(key=first.key))
    assert await settle(second, third) == [True, False]
    assert (await second).key == b"l/33"
    await server.call("/etcdserverpb.Lease/LeaseRevoke", pb.LeaseRevokeRequest(ID=0x33))
    assert (await third).key == b"l/11"


async def test_who_has_the_lock_has_it_again_at_once(server):
    assert (await lock(server, b"l", 0x22)).key == (await lock(server, b"l", 0x22)).key
    assert await keys(server, b"l") == [b"l/22"]


async def test_without_a_lease_one_of_a_minute_is_made(server):
    key = (await lock(server, b"l", 0)).key
    lease = int(key.rpartition(b"/")[2], 16)
    answer = await server.call(
        "/etcdserverpb.Lease/LeaseTimeToLive", pb.LeaseTimeToLiveRequest(ID=lease, keys=True)
    )
    assert (answer.grantedTTL, answer.keys) == (60, [key])


async def test_who_gives_up_leaves_the_line(server):
    await lock(server, b"l", 0x22)
    second = asyncio.ensure_future(lock(server, b"l", 0x33))
    third = asyncio.ensure_future(lock(server, b"l", 0x11))
    await settle()
    assert await keys(server, b"l") == [b"l/11", b"l/22", b"l/33"]
    second.cancel()
    await settle()
    assert await keys(server, b"l") == [b"l/11", b"l/22"]
    await server.call("/v3lockpb.Lock/Unlock", lock_pb2.UnlockRequest(key=b"l/22"))
    assert (await third).key == b"l/11"


async def behind_a_long_line(server: Server) -> asyncio.Future:
    """Who has just joined it, and is looking for the one before, which takes steps."""
    for number in range(2000):
        await server.put(b"l/0%04d" % number)
    last = asyncio.ensure_future(lock(server, b"l", 0x33))
    await asyncio.sleep(0)
    assert (await server.range(pb.RangeRequest(key=b"l/33"))).count == 1
    return last


async def test_a_long_line_that_ends_while_it_is_looked_through_is_not_waited_for(server):
    last = await behind_a_long_line(server)
    await server.backend.propose(DeleteRange(b"l/0", b"l/1"))
    assert (await asyncio.wait_for(last, PATIENCE_S)).key == b"l/33"


async def test_whose_lease_ends_while_a_long_line_is_looked_through_is_told(server):
    last = await behind_a_long_line(server)
    await server.backend.propose(LeaseRevoke(0x33))
    with pytest.raises(GrpcError, match="session is expired"):
        await asyncio.wait_for(last, PATIENCE_S)


async def test_whose_lease_ends_while_it_waits_has_no_lock(server):
    await lock(server, b"l", 0x22)
    second = asyncio.ensure_future(lock(server, b"l", 0x33))
    await settle()
    await server.call("/etcdserverpb.Lease/LeaseRevoke", pb.LeaseRevokeRequest(ID=0x33))
    with pytest.raises(GrpcError, match=r"^mutex: session is expired$") as caught:
        await second
    assert caught.value.code == UNKNOWN


async def test_errors_keep_their_text_and_lose_their_code(server):
    for call in (lock(server, b"l", 0x99), election(server, "Campaign", name=b"e", lease=0x99)):
        with pytest.raises(GrpcError, match=r"^etcdserver: requested lease not found$") as caught:
            await call
        assert caught.value.code == UNKNOWN


async def test_a_candidate_leads_once_those_before_it_resign(server):
    one = await election(server, "Campaign", name=b"e", lease=0x22, value=b"one")
    assert one.leader.name == b"e"
    assert (one.leader.key, one.leader.lease) == (b"e/22", 0x22)
    other = asyncio.ensure_future(
        election(server, "Campaign", name=b"e", lease=0x11, value=b"other")
    )
    assert await settle(other) == [False]
    assert (await election(server, "Leader", name=b"e")).kv.value == b"one"

    # The same lease again, with another value: it proclaims that.
    again = await election(server, "Campaign", name=b"e", lease=0x22, value=b"one, again")
    assert again.leader == one.leader
    assert (await election(server, "Leader", name=b"e")).kv.value == b"one, again"

    await election(server, "Resign", leader=one.leader)
    assert (await other).leader.key == b"e/11"
    with pytest.raises(GrpcError, match=r"^election: not leader$"):
        await election(server, "Proclaim", leader=one.leader, value=b"late")
    await election(server, "Resign", leader=one.leader)  # nothing to leave, and no error
    assert (await election(server, "Leader", name=b"e")).kv.value == b"other"


async def test_without_a_leader(server):
    with pytest.raises(GrpcError, match=r"^election: no leader$"):
        await election(server, "Leader", name=b"e")
    for method in ("Proclaim", "Resign"):
        with pytest.raises(GrpcError, match=r'^"leader" field must be provided$'):
            await election(server, method)


async def test_who_says_the_same_again_writes_nothing():
    server = make_server(inline_limit=100)
    await server.call("/etcdserverpb.Lease/LeaseGrant", pb.LeaseGrantRequest(ID=0x22, TTL=60))
    for value in (b"small", b"large" * 1000):
        await election(server, "Campaign", name=b"e", lease=0x22, value=value)
        before = server.backend.revision
        await election(server, "Campaign", name=b"e", lease=0x22, value=value)
        assert server.backend.revision == before


async def test_keys_that_nobody_could_put_are_refused(server):
    before = server.backend.revision
    empty, large = r"^etcdserver: key is not provided$", r"^etcdserver: request is too large$"
    much = b"x" * 1_600_000
    for refused, call in (
        (empty, election(server, "Proclaim", leader=election_pb2.LeaderKey(), value=b"x")),
        (empty, election(server, "Resign", leader=election_pb2.LeaderKey())),
        (empty, server.call("/v3lockpb.Lock/Unlock", lock_pb2.UnlockRequest())),
        (large, election(server, "Campaign", name=b"e", lease=0x22, value=much)),
        (large, lock(server, much, 0x22)),
        (large, server.call("/v3lockpb.Lock/Unlock", lock_pb2.UnlockRequest(key=much))),
    ):
        with pytest.raises(GrpcError, match=refused) as caught:
            await call
        assert caught.value.code == UNKNOWN
    assert server.backend.revision == before


async def test_a_word_without_a_lease_lasts_no_longer_than_a_minute(server):
    leader = (await election(server, "Campaign", name=b"e", lease=0x22)).leader
    leader.lease = 0
    await election(server, "Proclaim", leader=leader, value=b"x")
    lease = (await election(server, "Leader", name=b"e")).kv.lease
    assert server.backend.lease(lease).ttl == 60


@asynccontextmanager
async def observing(server: Server, name: bytes, stream: FakeStream | None = None):
    route = server._routes["/v3electionpb.Election/Observe"]
    assert isinstance(route, Streaming)
    stream = stream or FakeStream()
    stream.requests.put_nowait(election_pb2.LeaderRequest(name=name))
    task = asyncio.ensure_future(route.handler(stream))

    async def next_value() -> bytes:
        data = await asyncio.wait_for(stream.answers.get(), PATIENCE_S)
        return election_pb2.LeaderResponse.FromString(data).kv.value

    yield next_value
    assert stream.answers.empty()
    task.cancel()
    await asyncio.wait([task], timeout=PATIENCE_S)


async def test_an_observer_hears_every_word_of_every_leader(server):
    async with observing(server, b"e") as next_value:
        await settle()
        one = await election(server, "Campaign", name=b"e", lease=0x22, value=b"1")
        assert await next_value() == b"1"
        for value in (b"2", b"3"):
            await election(server, "Proclaim", leader=one.leader, value=value)
        other = asyncio.ensure_future(
            election(server, "Campaign", name=b"e", lease=0x11, value=b"4")
        )
        await settle()
        assert [await next_value() for _ in range(2)] == [b"2", b"3"]
        await server.put(b"elsewhere")
        await server.compact(server.backend.revision)
        await election(server, "Resign", leader=one.leader)
        await other
        assert await next_value() == b"4"
        await settle()


async def test_an_observer_hears_nothing_of_other_keys_that_change_with_the_leader(server):
    one = await election(server, "Campaign", name=b"e", lease=0x22, value=b"1")
    async with observing(server, b"e") as next_value:
        assert await next_value() == b"1"
        puts = (
            pb.PutRequest(key=b"elsewhere", value=b"no leader"),
            pb.PutRequest(key=one.leader.key, value=b"2", lease=0x22),
        )
        await server.txn(pb.TxnRequest(success=[pb.RequestOp(request_put=put) for put in puts]))
        assert await next_value() == b"2"
        await settle()


async def test_an_observer_hears_of_a_leader_that_comes_while_it_looks(server, monkeypatch):
    """Soon after a start even a list of no keys takes steps."""

    def in_steps(backend, request):
        monkeypatch.undo()
        result = backend.range(request)
        backend.propose(Put(b"e/22", b"1"))
        yield
        return result

    monkeypatch.setattr(type(server.backend), "is_long", lambda *_: True)
    monkeypatch.setattr(type(server.backend), "range_in_steps", in_steps)
    async with observing(server, b"e") as next_value:
        assert await next_value() == b"1"


MANY = 20_000
LINES_MAX = 60_000


async def write_elsewhere(server):
    for first in range(0, MANY, 500):
        for number in range(first, first + 500):
            server.backend.propose(Put(b"other/%d" % number))
        await asyncio.sleep(0)


async def test_an_observer_needs_no_history_of_the_time_when_the_leader_was_silent(server):
    one = await election(server, "Campaign", name=b"e", lease=0x22, value=b"1")
    async with observing(server, b"e") as next_value:
        assert await next_value() == b"1"
        await write_elsewhere(server)
        await server.compact(server.backend.revision)
        for value in (b"2", b"3"):
            server.backend.propose(Put(one.leader.key, value, 0x22))
        assert [await next_value() for _ in range(2)] == [b"2", b"3"]


@pytest.mark.parametrize("deletes", [False, True], ids=["puts", "and their deletion"])
async def test_others_do_not_wait_while_a_slow_observer_catches_up(server, deletes):
    one = await election(server, "Campaign", name=b"e", lease=0x22, value=b"1")
    stream = FakeStream()
    stream.reading.clear()
    async with observing(server, b"e", stream) as next_value:
        await settle()
        await write_elsewhere(server)
        if deletes:
            server.backend.propose(DeleteRange(b"other/", b"other0"))
        await election(server, "Proclaim", leader=one.leader, value=b"2")
        stream.reading.set()
        values, lines = await counted_turns(asyncio.gather(next_value(), next_value()))
        assert values == [b"1", b"2"]
        assert lines < (3 * LINES_MAX if deletes else LINES_MAX), "more, where all is on the shelf"


async def test_an_observer_looks_anew_if_the_state_was_wrong(server):
    await election(server, "Campaign", name=b"e", lease=0x22, value=b"1")
    async with observing(server, b"e") as next_value:
        assert await next_value() == b"1"
        server.backend._store = Store()
        server.backend._store.apply(Put(b"e/33", b"2"))
        for listener in tuple(server.backend._listeners):
            listener(0, 0)
        assert await next_value() == b"2"


@pytest.mark.parametrize("first", [b"l/", b"other/"], ids=["with the lock", "elsewhere"])
async def test_no_events_of_a_large_deletion_are_made_for_who_waits(server, first, monkeypatch):
    await server.put(b"l/held")
    await write_elsewhere(server)
    waiting = asyncio.ensure_future(lock(server, b"l", 0x33))
    await settle()
    monkeypatch.setattr("racos.mvcc.history.event_of", lambda *_: pytest.fail("made"))
    server.backend.propose(
        Txn((), (DeleteRange(first + b"held"), DeleteRange(b"other/1", b"other/2")))
    )
    assert await settle(waiting) == [first == b"l/"]
    waiting.cancel()
    await settle()


async def test_nobody_listens_once_nobody_waits(server):
    await lock(server, b"l", 0x22)
    waiting = [asyncio.ensure_future(lock(server, b"l", lease)) for lease in (0x33, 0x11)]
    await settle()
    assert server.backend._listeners
    for one in waiting:
        one.cancel()
    await settle()
    assert not server.backend._listeners


async def crowd(server, count):
    """Who all ask for one lock at once; the first has it."""
    calls = [asyncio.ensure_future(lock(server, b"l", 0)) for _ in range(count)]
    await calls[0]
    await settle()
    return calls


async def test_a_crowd_joins_a_line_without_looking_through_it(server, monkeypatch):
    searches, read = [], type(server.backend).range
    monkeypatch.setattr(
        type(server.backend),
        "range",
        lambda backend, asked: searches.append(bool(asked.range_end)) or read(backend, asked),
    )
    calls = await crowd(server, 200)
    assert sum(searches) == 2  # by who has it, and the first who waits
    for place, call in enumerate(calls):
        key = (await asyncio.wait_for(call, PATIENCE_S)).key
        assert not any(later.done() for later in calls[place + 1 :])
        await server.call("/v3lockpb.Lock/Unlock", lock_pb2.UnlockRequest(key=key))


async def test_a_crowd_is_not_woken_by_a_deletion_of_a_few_thousand_other_keys(server, monkeypatch):
    calls = await crowd(server, 500)
    for number in range(3000):
        server.backend.propose(Put(b"other/%d" % number))
    looked, read = [], type(server.backend).range
    monkeypatch.setattr(
        type(server.backend), "range", lambda *asked: looked.append(asked) or read(*asked)
    )
    await server.backend.propose(DeleteRange(b"other/", b"other0"))
    await settle()
    assert not looked
    for call in calls:
        call.cancel()
    await settle()


async def test_who_came_between_by_another_way_is_waited_for_as_well(server):
    first, second = await crowd(server, 2)
    await server.put(b"l/between")
    third = asyncio.ensure_future(lock(server, b"l", 0x33))
    await settle()
    second.cancel()
    await server.delete(first.result().key)
    assert await settle(third) == [False]
    await server.delete(b"l/between")
    assert (await asyncio.wait_for(third, PATIENCE_S)).key == b"l/33"


async def test_who_asks_again_does_not_wait_for_himself_or_for_later_ones(server):
    for lease in LEASES[:2]:
        calls = [asyncio.ensure_future(lock(server, b"l", lease)) for _ in range(2)]
        await settle()
    assert (await asyncio.wait_for(lock(server, b"l", 0x11), PATIENCE_S)).key == b"l/11"
    await server.delete(b"l/11")
    assert await settle(*calls) == [True, True]


async def test_of_many_who_look_through_a_long_line_the_first_do_not_wait_for_the_last(server):
    for number in range(2000):
        await server.put(b"l/%04d" % number)
    calls = [asyncio.ensure_future(election(server, "Leader", name=b"l")) for _ in range(40)]
    answered = await in_each_turn(lambda: sum(call.done() for call in calls), 40)
    assert any(answered[: len(answered) // 4])
    assert {(await call).kv.key for call in calls} == {b"l/0000"}


@pytest.mark.usefixtures("slow_reads")
async def test_of_many_who_look_through_a_short_line_a_turn_has_a_few(server):
    await lock(server, b"l", 0x11)
    calls = [asyncio.ensure_future(election(server, "Leader", name=b"l")) for _ in range(40)]
    assert max(await in_each_turn(lambda: sum(call.done() for call in calls), 40)) <= PER_TURN


async def test_nothing_is_kept_of_lines_that_nobody_waits_in(server):
    await lock(server, b"gone", 0x11)
    waiting = asyncio.ensure_future(lock(server, b"gone", 0x22))
    await settle()
    waiting.cancel()
    del waiting
    await settle()
    gc.collect()
    assert not [each for each in gc.get_objects() if type(each) is Place and b"gone" in each.key]
