"""Many watchers and many writes at once: they share the work, and others go on meanwhile."""

import asyncio
import random
from contextlib import AsyncExitStack, asynccontextmanager

import pytest

from etcdshim.memory_backend import MemoryBackend
from etcdshim.pb import rpc_pb2 as pb
from etcdshim.watches import recent
from racos.mvcc.command import DeleteRange, Put, Txn
from tests.etcdshim.fakes import make_server, summary, told_at_once
from tests.etcdshim.test_watch import limited

ALL = {"key": b"a", "range_end": b"z"}


@asynccontextmanager
async def crowd(server, count, **request):
    async with AsyncExitStack() as stack:
        clients = [await stack.enter_async_context(server.watch()) for _ in range(count)]
        for client in clients:
            await client.create(**ALL, **request)
        yield clients


def write(server, commands):
    with told_at_once(server.backend):
        for command in commands:
            server.backend.propose(command)


def puts(count, size=1):
    return [Put(b"k%d" % number, bytes(size)) for number in range(count)]


def revisions(answers):
    return [[revision for _, _, revision in summary(answer)] for answer in answers]


def answered(clients):
    return sum(client.stream.answers.qsize() for client in clients)


@pytest.mark.parametrize(("watchers", "writes"), [(1, 500), (10, 50), (100, 6)])
async def test_as_a_rule_each_revision_has_its_own_answer(watchers, writes):
    server = make_server()
    async with crowd(server, watchers) as clients:
        write(server, puts(writes))
        assert answered(clients) == watchers * writes
        assert revisions(await clients[-1].settle()) == [[each] for each in range(2, writes + 2)]


async def test_a_crowd_shares_a_few_messages_for_many_revisions():
    server = make_server()
    async with crowd(server, 100) as clients:
        write(server, puts(600))
        await clients[0].settle()
        sent = [[client.stream.answers.get_nowait() for _ in range(4)] for client in clients[1:]]
        assert answered(clients) == 0
    assert len({id(message) for messages in sent for message in messages}) == 4
    answers = [pb.WatchResponse.FromString(message) for message in sent[0]]
    assert [each for some in revisions(answers) for each in some] == list(range(2, 602))
    assert [answer.header.revision for answer in answers] == [2, 258, 514, 601]


async def test_joined_answers_stay_small_and_split_no_revision():
    server = make_server()
    pair = Txn((), (Put(b"a", bytes(50_000)), Put(b"b", bytes(50_000))))
    async with crowd(server, 20) as clients:
        write(server, [pair] * 10)
        found = revisions(await clients[-1].settle())
    assert found == [[2, 2], [3, 3, 4, 4], [5, 5, 6, 6], [7, 7, 8, 8], [9, 9, 10, 10], [11, 11]]


async def test_of_joined_revisions_each_gets_what_it_has_asked_for():
    server = make_server()
    async with crowd(server, 300), AsyncExitStack() as stack:
        asked = [{"start_revision": 5}, {"filters": ["NOPUT"]}, {"filters": ["NODELETE"]}]
        late, deletes, others = [
            (await stack.enter_async_context(crowd(server, 1, **each)))[0] for each in asked
        ]
        write(server, [Put(b"a"), Put(b"b"), DeleteRange(b"a"), Put(b"c"), Put(b"d")])
        assert revisions(await late.settle()) == [[5, 6]]
        assert revisions(await deletes.settle()) == [[4]]
        assert revisions(await others.settle()) == [[2], [3, 5, 6]]


@pytest.mark.parametrize(
    "commands",
    [puts(3000), [Txn((), tuple(puts(200)))] * 15, [Txn((), tuple(puts(400)))]],
    ids=["puts", "transactions", "one that each stream encodes"],
)
async def test_others_go_on_meanwhile(commands):
    server = make_server()
    async with crowd(server, 500) as clients:
        write(server, commands)
        counts = [0, answered(clients)]
        for _ in range(100):
            await asyncio.sleep(0)
            counts.append(answered(clients))
        last = (await clients[-1].settle())[-1]
    assert last.header.revision == server.backend.revision
    assert len(set(counts)) > 5


async def test_writes_that_outrun_the_watchers_are_held_up():
    server = make_server()
    async with crowd(server, 200) as clients:
        write(server, [Txn((), tuple(puts(250)))] * 100)
        first = clients[-1].stream.answers.qsize()
        assert 19 <= first < 30, "all but 20,000 events were handed out without a pause"
        assert len(await clients[-1].settle()) == 100


async def test_who_cancels_meanwhile_gets_nothing_more():
    server = make_server()
    async with crowd(server, 300) as clients:
        clients[-1].cancel(0)
        write(server, [Txn((), tuple(puts(400)))])
        assert [answer.canceled for answer in await clients[-1].settle()] == [True]
        assert len(await clients[-2].settle()) == 1


async def test_what_is_dispatched_holds_up_nobody_later():
    server = make_server()
    async with crowd(server, 100) as clients:
        for _ in range(45):
            write(server, [Put(b"~ not watched")] * 500)
        write(server, [Txn((), tuple(puts(200, 1000)))])
        assert 0 < answered(clients) < len(clients)


async def test_a_long_revision_has_its_pauses_however_much_waits_behind_it():
    server = make_server()
    async with crowd(server, 20) as clients:
        write(server, [Txn((), tuple(puts(600))), *[Txn((), tuple(puts(500)))] * 41])
        for _ in range(10):
            await asyncio.sleep(0)
        assert 0 < answered(clients) < len(clients)


@pytest.fixture
def made(monkeypatch):
    """The revisions whose events were made from the history, each as often as they were."""
    found, history = [], MemoryBackend.history

    def noting(self, *wanted):
        for revision, events in history(self, *wanted):
            found.append(revision)
            yield revision, events

    monkeypatch.setattr(MemoryBackend, "history", noting)
    return found


async def replay(server, start, **request):
    async with server.watch() as client:
        await client.create(**(ALL | request), start_revision=start)
        return await client.settle()


async def test_a_crowd_that_is_behind_has_its_events_made_once_and_catches_up(made):
    server = make_server()
    write(server, puts(900))
    async with AsyncExitStack() as stack:
        clients = [await stack.enter_async_context(server.watch()) for _ in range(200)]
        for place, client in enumerate(clients):
            client.ask(pb.WatchRequest(create_request={**ALL, "start_revision": 2 + place}))
        for _ in range(100):
            await asyncio.sleep(0)
            write(server, puts(2))
        assert server.services._watch._hub.count() == (200, 0)
        answers = await clients[-1].settle()
    assert [each for some in revisions(answers) for each in some] == list(range(201, 1102))
    assert len(made) < 2 * 1100


@pytest.mark.parametrize("seed", range(5))
async def test_what_others_have_read_is_what_one_reads_alone(seed, monkeypatch):
    monkeypatch.setattr(recent, "SPAN_BYTES_MAX", 4000)
    rng, shared, alone = random.Random(seed), *[limited(watch_catch_up_bytes=3000) for _ in "ab"]
    for _ in range(40):
        keys = rng.sample([b"a", b"b", b"c", b"~"], rng.randint(1, 3))
        commands = [Txn((), tuple(Put(key, bytes(rng.randrange(200))) for key in keys))] * 2
        for server in (shared, alone):
            write(server, commands)
    async with shared.watch() as keeping:
        await keeping.create(key=b"other")
        for _ in range(40):
            start = rng.randint(2, 81)
            asked = {"range_end": rng.choice((b"b", b"z")), "prev_kv": rng.random() < 0.5}
            assert await replay(shared, start, **asked) == await replay(alone, start, **asked)


async def compact(server):
    await server.compact(2)


async def hide_the_state(server):
    server.backend._listeners[0](0, 0)  # as a node does that has found its state wrong
    write(server, [])


async def wait(_server):
    await asyncio.sleep(0.3)


@pytest.mark.parametrize("between", [None, compact, hide_the_state, wait])
async def test_events_are_not_kept_for_long_nor_beyond_their_state(between, made, monkeypatch):
    monkeypatch.setattr(recent, "KEPT_SECONDS", 0.2 if between is wait else 60)
    server = make_server()
    write(server, puts(20))
    async with server.watch() as keeping:
        await keeping.create(key=b"other")
        first = await replay(server, 5)
        if between:
            await between(server)
        made.clear()
        assert await replay(server, 5) == first
    assert bool(made) == bool(between)


async def test_two_that_read_the_same_at_once_leave_it_once():
    server = make_server()
    write(server, [Txn((), tuple(puts(200)))] * 3)
    async with server.watch() as keeping:
        await keeping.create(key=b"other")
        one, two = await asyncio.gather(replay(server, 2), replay(server, 2))
        assert one == two == await replay(server, 2)
    assert revisions(one) == [[2] * 200 + [3] * 200 + [4] * 200]


async def test_what_is_being_read_when_all_is_forgotten_is_not_kept(made):
    server = make_server()
    write(server, [Txn((), tuple(puts(1000)))])
    async with server.watch() as client:
        await client.create(**ALL, start_revision=2)
        assert made, "it has begun"
        assert client.stream.answers.empty()
        server.services._watch._hub.recent.forget()
        assert await client.settle() == await replay(server, 2)
    assert made == [2, 2]


async def is_read_again(server, made, start, **request):
    made.clear()
    assert await replay(server, start, **request)
    return bool(made)


async def test_events_are_kept_of_eight_ranges(made):
    server = make_server()
    write(server, puts(3))
    ends = [b"z%d" % number for number in range(9)]
    async with crowd(server, 1):
        for end in ends:
            await replay(server, 2, range_end=end)
        assert not await is_read_again(server, made, 2, range_end=ends[1])
        assert await is_read_again(server, made, 2, range_end=ends[0])


async def test_of_a_range_the_newest_four_mebibytes_are_kept(made):
    server = make_server()
    write(server, puts(60, 100_000))
    async with crowd(server, 1):
        await replay(server, 2)
        assert not await is_read_again(server, made, 25)
        assert await is_read_again(server, made, 15)


@pytest.mark.parametrize(("events", "is_kept"), [(4096, True), (4097, False)])
async def test_a_revision_of_very_many_events_is_not_kept(events, is_kept, made):
    server = make_server()
    write(server, [Txn((), tuple(puts(events)))])
    async with crowd(server, 1):
        for _ in range(2):
            made.clear()
            async with crowd(server, 1, start_revision=2) as (client,):
                assert len((await client.next()).events) == events
    assert bool(made) != is_kept
