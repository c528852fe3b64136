"""Reads that come by the thousand get a share of each turn of the loop."""

import asyncio
from contextlib import AsyncExitStack
from itertools import pairwise

import pytest

from etcdshim.api import admission
from etcdshim.pb import rpc_pb2 as pb
from tests.etcdshim.test_range_stream import ALL, filled, in_parts

LEASE = "/etcdserverpb.Lease/"
MANY = 100
PER_TURN = 4


class Clock:
    """Time passes only when a test says so."""

    now = 0.0

    def __call__(self):
        return self.now


@pytest.fixture
def clock(monkeypatch):
    monkeypatch.setattr(admission, "perf_counter", clock := Clock())
    return clock


@pytest.fixture
def slow_reads(monkeypatch):
    """Each look at the clock finds a little more than a quarter of the share gone."""
    times = iter(range(1 << 30))
    step = 1.01 * admission.SHARE_SECONDS / PER_TURN
    monkeypatch.setattr(admission, "perf_counter", lambda: next(times) * step)


async def in_each_turn(count, wanted, turns_each=10):
    """By how much `count()` grows, turn by turn, until it is `wanted`."""
    counts = [count()]
    while counts[-1] < wanted:
        assert len(counts) < turns_each * wanted, "they do not go on"
        await asyncio.sleep(0)
        counts.append(count())
    return [after - before for before, after in pairwise(counts)]


def begin(clock, done, name, share):
    async def read():
        await admission.wait()
        clock.now += share * admission.SHARE_SECONDS
        done.append(name)

    return asyncio.ensure_future(read())


async def test_a_few_short_ones_do_not_wait(clock):
    done = []
    for _ in range(3):
        calls = [begin(clock, done, name, 0.1) for name in range(5)]
        await asyncio.sleep(0)
        assert all(call.done() for call in calls)
        await asyncio.sleep(0)


@pytest.mark.parametrize(("share", "per_turn"), [(0.3, 4), (50, 1)])
async def test_they_go_on_in_the_order_in_which_they_came(clock, share, per_turn):
    done = []
    calls = [begin(clock, done, name, share) for name in range(MANY)]
    for name in range(MANY, 3 * MANY):  # later ones, at any point of a turn
        before = len(done)
        await asyncio.sleep(0)
        assert len(done) - before <= per_turn
        calls.append(begin(clock, done, name, share))
    assert max(await in_each_turn(done.__len__, len(calls))) <= per_turn
    assert done == list(range(len(calls)))


async def test_behind_a_long_one_short_ones_go_on_many_at_a_time(clock):
    done = []
    calls = [begin(clock, done, name, 0.001 if name else 2) for name in range(1000)]
    assert len(await in_each_turn(done.__len__, len(calls))) < 20


@pytest.mark.parametrize("turns", [1, 2, 3, 4])
async def test_who_leaves_holds_up_nobody(clock, turns):
    done = []
    calls = [begin(clock, done, name, 2) for name in range(300)]
    for _ in range(turns):
        await asyncio.sleep(0)
    for call in calls[:-1]:
        call.cancel()
    await asyncio.wait_for(calls[-1], 5)
    for _ in range(2):
        await asyncio.sleep(0)
    later = begin(clock, done, "later", 2)
    await asyncio.sleep(0)
    assert later.done()


READS = {
    "list": lambda server: server.range(pb.RangeRequest(**ALL)),
    "serializable list": lambda server: server.range(pb.RangeRequest(**ALL, serializable=True)),
    "list in parts": lambda server: in_parts(server, **ALL),
    "transaction": lambda server: server.txn(pb.TxnRequest(success=[{"request_range": ALL}])),
    "leases": lambda server: server.call(LEASE + "LeaseLeases", pb.LeaseLeasesRequest()),
    "keys of a lease": lambda server: server.call(
        LEASE + "LeaseTimeToLive", pb.LeaseTimeToLiveRequest(ID=7, keys=True)
    ),
}


@pytest.mark.parametrize("read", READS.values(), ids=READS)
@pytest.mark.usefixtures("slow_reads")
async def test_of_many_reads_a_turn_has_a_few_and_gets_pass_them(read):
    server = await filled(5)
    calls = [asyncio.ensure_future(read(server)) for _ in range(MANY)]
    get = asyncio.ensure_future(server.range(pb.RangeRequest(key=b"k00001")))
    get.add_done_callback(lambda _: waiting.extend(call for call in calls if not call.done()))
    waiting = []
    answered = await in_each_turn(lambda: sum(call.done() for call in calls), MANY)
    assert max(answered) <= PER_TURN
    assert len(waiting) > MANY / 2
    assert all(call.result() for call in calls)


@pytest.mark.usefixtures("slow_reads")
async def test_of_many_watchers_that_are_behind_a_few_catch_up_in_a_turn():
    server = await filled(5)
    request = pb.WatchRequest(create_request={**ALL, "start_revision": 2})
    async with AsyncExitStack() as stack:
        clients = [await stack.enter_async_context(server.watch()) for _ in range(MANY)]
        for client in clients:
            client.ask(request)

        def caught_up():
            return sum(client.stream.answers.qsize() == 2 for client in clients)

        assert max(await in_each_turn(caught_up, MANY)) <= PER_TURN


async def test_others_go_on_while_many_leases_are_listed():
    server = await filled(0)
    for id_ in range(1, 10_000):
        await server.call(LEASE + "LeaseGrant", pb.LeaseGrantRequest(ID=id_, TTL=60))
    call = asyncio.ensure_future(READS["leases"](server))
    assert len(await in_each_turn(call.done, 1, turns_each=50)) > 4
    assert [each.ID for each in call.result().leases] == list(range(1, 10_000))
