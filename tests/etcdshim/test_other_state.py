"""Who watches, waits for a lock or observes an election while the member's state is replaced.

Subscribers hear of a state that was taken as of many revisions at once, of which some may be
compacted. They hear of a wrong one as of revision 0.
"""

import asyncio

import pytest

from etcdshim.errors import Code
from racos.mvcc.command import Compact, DeleteRange, LeaseRevoke, Put
from tests.etcdshim.fakes import PATIENCE_S, summary, told_at_once
from tests.etcdshim.test_coordination import election, lock, observing, server, settle

__all__ = ["server"]

FAR = 10_050  # revisions: more than anybody looks through at once
NEAR = 5


def jump(backend, revisions, *commands, compacts=False):
    """The commands come first, and are lost in a compaction."""
    with told_at_once(backend):
        for command in commands:
            backend.propose(command)
        for _ in range(revisions):
            backend.propose(Put(b"elsewhere"))
        if compacts:
            backend.propose(Compact(backend.revision))


async def test_a_watcher_gets_each_event_once_and_goes_on(server):
    async with server.watch() as client:
        await client.create(key=b"a", range_end=b"c")
        await server.put(b"a")
        jump(server.backend, FAR, Put(b"b"), DeleteRange(b"a"))
        last = (await server.put(b"b")).header.revision
        events = []
        while len(events) < 4:
            events += summary(await client.next())
        assert events[:3] == [("put", b"a", 2), ("put", b"b", 3), ("delete", b"a", 4)]
        assert events[3:] == [("put", b"b", last)]
        await server.put(b"a")
        assert [summary(each) for each in await client.settle()] == [[("put", b"a", last + 1)]]


@pytest.mark.parametrize("revisions", [NEAR, FAR])
async def test_a_watcher_is_told_that_its_events_are_compacted(server, revisions):
    async with server.watch() as client:
        await client.create(key=b"a")
        jump(server.backend, revisions, Put(b"a"), compacts=True)
        answer = await client.next()
        assert (answer.canceled, answer.compact_revision) == (True, server.backend.revision)
        assert not answer.events


async def test_watchers_of_a_wrong_state_begin_anew(server):
    async with server.watch() as client:
        await client.create(key=b"a")
        await server.put(b"a")
        await client.next()
        for listener in tuple(server.backend._listeners):
            listener(0, 0)
        assert (await client.error()).code == Code.UNAVAILABLE
    async with server.watch() as client:
        await client.create(key=b"a", start_revision=3)
        await server.put(b"a")
        assert [summary(each) for each in await client.settle()] == [[("put", b"a", 3)]]


JUMPS = pytest.mark.parametrize(("revisions", "compacts"), [(NEAR, True), (FAR // 10, False)])


@JUMPS
async def test_a_lock_goes_to_the_next_one_only(server, revisions, compacts):
    await lock(server, b"l", 0x22)
    waiting = [asyncio.ensure_future(lock(server, b"l", lease)) for lease in (0x33, 0x11)]
    await settle()
    jump(server.backend, revisions, compacts=compacts)
    assert await settle(*waiting) == [False, False]
    jump(server.backend, revisions, LeaseRevoke(0x22), compacts=compacts)
    assert await settle(*waiting) == [True, False]
    await server.backend.propose(LeaseRevoke(0x33))
    assert (await asyncio.wait_for(waiting[1], PATIENCE_S)).key == b"l/11"


@JUMPS
async def test_an_observer_hears_the_last_word_and_the_next_leader(server, revisions, compacts):
    one = await election(server, "Campaign", name=b"e", lease=0x22, value=b"1")
    async with observing(server, b"e") as next_value:
        assert await next_value() == b"1"
        await settle()
        jump(server.backend, revisions, Put(one.leader.key, b"2", 0x22), compacts=compacts)
        assert await next_value() == b"2"
        await settle()
        change = (LeaseRevoke(0x22), Put(b"e/33", b"3", 0x33))
        jump(server.backend, revisions, *change, compacts=compacts)
        assert await next_value() == b"3"
        await settle()
