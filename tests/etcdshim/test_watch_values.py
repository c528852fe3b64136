"""Events whose values are not in memory: a stream does not fetch them one after the other."""

import asyncio
from contextlib import AsyncExitStack

import pytest

from etcdshim.api import admission
from etcdshim.errors import Code
from racos.errors import RequestTimedOut
from racos.mvcc.command import Put
from tests.etcdshim.test_overload import served


def put(server, count, size=1001):
    """Versions of one key, in one turn; their values."""
    values = [(b"%d" % number).ljust(size) for number in range(count)]
    for value in values:
        server.backend.propose(Put(b"k", value))
    return values


async def events(client, count):
    return [event for _ in range(count) for event in (await client.next()).events]


@pytest.mark.parametrize(
    ("count", "size", "loads"), [(5, 1001, [5]), (300, 1001, [256, 44]), (9, 100_000, [5, 4])]
)
async def test_what_waits_is_loaded_together_in_bounded_steps(count, size, loads):
    server = served()
    async with server.watch() as client:
        await client.create(key=b"k")
        values = put(server, count, size)
        assert [event.kv.value for event in await events(client, count)] == values
    assert list(map(len, server.backend.held)) == loads


async def test_each_watcher_gets_its_own_form():
    server = served()
    async with server.watch() as client:
        for prev_kv in (False, True):
            await client.create(key=b"k", prev_kv=prev_kv)
        values, before = put(server, 10), {0: [], 1: []}
        for answer in await client.settle():
            before[answer.watch_id] += [event.prev_kv.value for event in answer.events]
    assert before == {0: [b""] * 10, 1: [b"", *values[:-1]]}
    assert len(server.backend.held) == 1


async def test_the_events_before_a_lost_value_are_sent():
    server, failures = served(), []
    usual = server.backend.load

    async def load(wanted):
        if values[6] in (found := await usual(wanted)):
            failures.append(wanted)
            raise RequestTimedOut
        return found

    server.backend.load = load
    async with server.watch() as client:
        await client.create(key=b"k")
        values = put(server, 10)
        assert (await client.error()).code == Code.UNAVAILABLE
        assert [answer.events[0].kv.value for answer in await client.settle()] == values[:6]
    assert len(failures) == 2, "each takes seconds"


async def test_streams_with_many_such_events_take_turns(monkeypatch):
    monkeypatch.setattr(admission, "SHARE_SECONDS", 0.0)
    server = served()
    async with AsyncExitStack() as stack:
        clients = [await stack.enter_async_context(server.watch()) for _ in range(5)]
        for client in clients:
            await client.create(key=b"k")
        put(server, 30)
        server.backend.open.clear()
        asked, sent = set(), set()
        for _ in range(30):
            asked.add(len(server.backend.held))
            await asyncio.sleep(0)
        server.backend.open.set()
        for _ in range(30):
            sent.add(sum(client.stream.answers.qsize() for client in clients) / 30)
            await asyncio.sleep(0)
    assert asked == sent == set(range(6))


async def test_after_a_failure_that_passes_they_are_loaded_together_again():
    server = served()

    async def fail_once(_wanted):
        del server.backend.load
        raise RequestTimedOut

    server.backend.load = fail_once
    async with server.watch() as client:
        await client.create(key=b"k")
        for _ in range(2):
            values = put(server, 3)
            assert [event.kv.value for event in await events(client, 3)] == values
    assert list(map(len, server.backend.held)) == [1, 1, 1, 3]
