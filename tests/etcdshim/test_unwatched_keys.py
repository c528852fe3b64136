"""Writes to keys that nobody watches cost next to nothing, and nobody misses an event for that."""

import asyncio

import pytest

from racos.mvcc.bounds import EVERY_KEY
from racos.mvcc.command import DeleteRange, Put, Txn
from tests.etcdshim.fakes import make_server, summary, told_at_once
from tests.etcdshim.test_coordination import observing, settle
from tests.etcdshim.test_many_watchers import KEYS, create, receive
from tests.etcdshim.test_watch_crowds import write
from tests.lines import counted

OTHERS = [Put(b"other/%d" % number) for number in range(100)]
SPANS = {
    "a key": {"key": b"w/1"},
    "a range": {"key": b"w/", "range_end": b"w0"},
    "no end": {"key": b"w/", "range_end": b"\0"},
}


def lines_to_tell(server, commands):
    """What the listeners do about these writes."""

    def told():
        with told_at_once(server.backend):
            for command in commands:
                server.backend.propose(command)
            yield

    steps = told()
    next(steps)
    return counted(steps)[1]


@pytest.mark.parametrize("span", SPANS.values(), ids=SPANS)
async def test_a_watcher_costs_few_lines_for_each_put_elsewhere(span):
    server = make_server()
    async with server.watch() as client:
        await client.create(**span)
        assert lines_to_tell(server, OTHERS) < 8 * len(OTHERS)
        write(server, [*OTHERS, Put(b"w/1"), Txn((), (OTHERS[0], DeleteRange(b"w/1"))), *OTHERS])
        found = [summary(answer) for answer in await client.settle()]
        assert found == [[("put", b"w/1", 202)], [("delete", b"w/1", 203)]]
        write(server, OTHERS)
        client.ask_progress()
        assert (await client.next()).header.revision == server.backend.revision


async def test_so_does_who_observes_an_election():
    server = make_server()
    async with observing(server, b"w") as next_value:
        await settle()
        assert lines_to_tell(server, OTHERS) < 8 * len(OTHERS)
        write(server, [*OTHERS, Put(b"w/1", b"leader"), *OTHERS])
        assert await next_value() == b"leader"


@pytest.mark.parametrize("span", SPANS.values(), ids=SPANS)
async def test_a_new_watcher_is_heard_of_at_once(span):
    server = make_server()
    async with server.watch() as client:
        await client.create(key=b"a")
        write(server, OTHERS)
        await client.create(**span)
        for revision in range(102, 107):
            write(server, [Put(b"w/1")])
            assert summary(await client.next()) == [("put", b"w/1", revision)]


async def test_keys_whose_watchers_have_gone_cost_nothing_any_more():
    server = make_server()
    async with server.watch() as client:
        gone = await client.create(key=b"other/", range_end=b"other0")
        write(server, OTHERS[:10])
        await client.settle()
        client.cancel(gone.watch_id)
        assert (await client.next()).canceled
        assert lines_to_tell(server, OTHERS) < len(OTHERS)


async def test_where_nearly_all_is_watched_nothing_is_chosen_for_a_while(monkeypatch):
    server = make_server()
    asked, history = [], type(server.backend).history
    async with server.watch() as client:
        await client.create(key=b"other/", range_end=b"other0")
        write(server, OTHERS)
        monkeypatch.setattr(
            type(server.backend), "history", lambda *given: asked.append(given) or history(*given)
        )
        write(server, OTHERS)
        assert [keys for *_, keys in asked] == [EVERY_KEY]
        write(server, [Put(b"w/1")] * 4000)
        assert lines_to_tell(server, [Put(b"w/1")] * 100) < 800


async def test_watchers_that_come_and_go_do_not_have_all_others_gone_through():
    server = make_server()
    async with server.watch() as client:
        await create(client, [{"key": key} for key in KEYS[:1000]])
        for _ in range(20):
            await client.create(key=b"w/1")
            assert lines_to_tell(server, OTHERS[:60:6]) < 1000


@pytest.mark.parametrize("batches", [1, 2])
async def test_who_comes_while_revisions_wait_gets_those_that_nobody_had_watched(batches):
    server = make_server()
    async with server.watch() as crowd, server.watch() as late:
        await create(crowd, [{"key": b"k"}] * 9000)
        await late.create(key=b"a")
        commands = [Put(b"k"), Txn((), (Put(b"a"), Put(b"w/1"))), Put(b"w/1")]
        for some in [commands] if batches == 1 else [commands[:1], commands[1:]]:
            write(server, some)
        await create(late, [{"key": b"w/1", "start_revision": 3}])
        assert crowd.stream.answers.qsize() < 9000
        await receive(crowd, 9000)
        events = [each for answer in await late.settle() for each in summary(answer)]
    assert sorted(events) == [("put", b"a", 3), ("put", b"w/1", 3), ("put", b"w/1", 4)]


async def test_revisions_that_nobody_had_watched_count_among_those_that_wait(monkeypatch):
    """With too many of them there is no further pause."""
    monkeypatch.setattr("etcdshim.watches.hub._BACKLOG_MAX", len(OTHERS) - 1)
    server = make_server()
    async with server.watch() as crowd:
        await create(crowd, [{"key": b"k"}] * 9000)
        write(server, [Put(b"k"), *OTHERS])
        assert crowd.stream.answers.qsize() < 9000
        await asyncio.sleep(0)
        assert crowd.stream.answers.qsize() == 9000


async def test_of_a_large_deletion_only_the_events_that_are_watched_are_made():
    server = make_server()
    write(server, map(Put, KEYS))
    async with server.watch() as client:
        await client.create(key=KEYS[-1])
        write(server, OTHERS)
        assert lines_to_tell(server, [DeleteRange(b"k", b"l"), Put(KEYS[-1])]) < 6000
        events = [each for answer in await client.settle() for each in summary(answer)]
    revision = server.backend.revision
    assert events == [("delete", KEYS[-1], revision - 1), ("put", KEYS[-1], revision)]
