"""Many watchers and many writes at once: they share the work, and others go on meanwhile."""

import asyncio
import gc
import random
from contextlib import AsyncExitStack, asynccontextmanager
from functools import partial
from itertools import pairwise

import pytest

from etcdshim import memory_backend
from etcdshim.api.header import Headers
from etcdshim.limits import Limits
from etcdshim.memory_backend import MemoryBackend
from etcdshim.pb import rpc_pb2 as pb
from etcdshim.watches.events import SharedEvent
from etcdshim.watches.hub import Hub, Watcher
from etcdshim.watches.reader import Reader
from racos.errors import Corrupt
from racos.mvcc.bounds import is_within
from racos.mvcc.command import DeleteRange, Put, Txn
from racos.mvcc.store import Store
from tests.etcdshim.fakes import make_server, summary, told_at_once
from tests.etcdshim.test_watch import limited
from tests.lines import counted_turns
from tests.mvcc.test_rewind import CountingShelf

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


async def watch_many(client, keys):
    for key in keys:
        client.ask(pb.WatchRequest(create_request={"key": key, "range_end": key + b"\0"}))
    assert len(await client.settle()) == len(keys)


def watchers_in_memory():
    return sum(type(each) is Watcher for each in gc.get_objects())


async def test_others_go_on_while_the_watchers_of_a_closed_stream_go():
    server, keys = make_server(), [put.key for put in puts(8000)]
    gc.collect()
    before = watchers_in_memory()
    async with server.watch() as staying, server.watch() as client:
        await watch_many(staying, keys[:100])
        await watch_many(client, keys)

        async def close():
            client.task.cancel()
            await asyncio.wait([client.task])
            write(server, [Put(keys[0]), Put(keys[4000]), Put(keys[-1])])
            write(server, [Txn((), (Put(keys[1]), Put(keys[-2])))])
            return await staying.settle()

        answers, lines = await counted_turns(close())
        assert lines < 30_000
        assert revisions(answers) == [[2], [5]]
        assert client.stream.answers.empty()
        assert watchers_in_memory() == before + 100


async def test_others_go_on_while_many_watchers_fall_behind():
    server, many = limited(watch_outbox_entries=1), puts(8000)
    async with server.watch() as client:
        await watch_many(client, [put.key for put in many])
        client.stream.reading.clear()
        write(server, [Txn((), tuple(many))])
        behind = [0]
        for _ in range(100):
            await asyncio.sleep(0)
            behind.append(server.services.watchers().behind)
    assert behind[-1] == len(many) - 1
    assert max(after - before for before, after in pairwise(behind)) < len(many) / 3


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


@asynccontextmanager
async def coming(server, streams):
    """Each of them asks for its watchers in the same turn."""
    async with AsyncExitStack() as stack:
        clients = [await stack.enter_async_context(server.watch()) for _ in streams]
        for client, requests in zip(clients, streams, strict=True):
            for request in requests:
                client.ask(pb.WatchRequest(create_request=request))
        yield clients


async def caught_up(server):
    await asyncio.sleep(0)
    await asyncio.sleep(0)
    for _ in range(5000):
        await asyncio.sleep(0)
        if not server.services.watchers().behind:
            return
    raise AssertionError("some stay behind")


async def events_of(client, watch_id=0):
    answers = await client.settle()
    return [event for each in answers if each.watch_id == watch_id for event in each.events]


SHAPES = {
    "several watchers": lambda _: [ALL, {"key": b"k1"}, {"key": b"k", "range_end": b"k5"}],
    "a filter": lambda _: [{**ALL, "filters": ["NODELETE"]}],
    "each its own range": lambda place: [{"key": b"a", "range_end": b"z%d" % place}],
}


@pytest.mark.parametrize("shape", SHAPES.values(), ids=SHAPES)
async def test_so_does_a_crowd_of_other_streams(shape, made):
    server = make_server()
    write(server, puts(900))
    streams = [[{**each, "start_revision": 2} for each in shape(place)] for place in range(40)]
    async with coming(server, streams) as clients:
        for _ in range(100):
            await asyncio.sleep(0)
            write(server, puts(2))
        assert not server.services.watchers().behind
        events = await events_of(clients[-1])
    assert [event.kv.mod_revision for event in events] == list(range(2, 1102))
    assert len(made) < 3 * 1100


@pytest.mark.parametrize("seed", range(5))
async def test_what_is_read_for_many_is_what_each_reads_alone(seed):
    rng, server = (
        random.Random(seed),
        limited(watch_catch_up_bytes=3000, watch_catch_up_revisions=30),
    )
    for _ in range(40):
        keys = rng.sample([b"a", b"b", b"c", b"~"], rng.randint(1, 3))
        several = Txn((), tuple(Put(key, bytes(rng.randrange(200))) for key in keys))
        write(server, [several, rng.choice((several, DeleteRange(keys[0])))])
    asked = [
        {
            "key": b"a",
            "range_end": rng.choice((b"b", b"z")),
            "start_revision": rng.randint(2, 81),
            "prev_kv": rng.random() < 0.5,
            "filters": rng.choice(([], [], ["NOPUT"], ["NODELETE"])),
        }
        for _ in range(30)
    ]
    async with coming(server, [[each] for each in asked]) as clients:
        await caught_up(server)
        together = [await events_of(client) for client in clients]
    for request, events in zip(asked, together, strict=True):
        async with coming(server, [[request]]) as (client,):
            await caught_up(server)
            assert await events_of(client) == events


async def test_who_is_read_for_with_others_gets_no_larger_answers_and_no_empty_turn():
    server = limited(watch_catch_up_bytes=3000)
    write(server, puts(40, 1000))
    streams = [[{**ALL, "start_revision": start}] for start in (2, 2, 2, 38)]
    async with coming(server, streams) as clients:
        await caught_up(server)
        first, last = [revisions(await clients[place].settle())[1:] for place in (0, -1)]
    assert max(map(len, first + last)) == 3
    assert [each for some in last for each in some] == [38, 39, 40, 41]


async def test_a_stream_gets_one_piece_at_a_time_however_many_watchers_it_has():
    server = limited(watch_catch_up_bytes=3000)
    write(server, puts(9, 1000))
    for requests in ([ALL] * 3, [{"key": b"a", "range_end": b"z%d" % end} for end in range(3)]):
        async with coming(server, [[{**each, "start_revision": 2} for each in requests]]) as (one,):
            await caught_up(server)
            assert max(map(len, revisions(await one.settle()))) == 1


async def test_a_piece_for_many_streams_of_other_keys_has_the_bytes_of_eight():
    server = limited(watch_catch_up_bytes=10_000)
    write(server, puts(100, 934))  # with their keys they count as 1,000 bytes, or one more
    streams = [[{"key": b"k%d" % number, "start_revision": 2}] for number in range(100)]
    async with coming(server, streams) as clients:
        assert (await clients[0].settle())[-1].header.revision == 1 + 80


async def test_who_begins_behind_a_piece_gets_one_of_his_own():
    backend, limits, pieces = MemoryBackend(), Limits(watch_catch_up_bytes=1000), []
    for put in puts(9, 1000):
        backend.propose(put)
    reader = Reader(backend, Hub(backend, Headers(backend)), limits)
    asked = [pb.WatchCreateRequest(**ALL, start_revision=start) for start in (2, 8)]
    await asyncio.gather(
        *[reader.read([Watcher(None, 0, each, limits)], pieces.append) for each in asked]
    )
    assert [piece.reached for piece in pieces] == [2, 8]


def reads(count, starts):
    """Of a history of so many puts: the calls of one reader, and which were given a piece."""
    backend, limits, given = MemoryBackend(), Limits(), []
    for put in puts(count):
        backend.propose(put)
    reader = Reader(backend, Hub(backend, Headers(backend)), limits)

    def read(start):
        watcher = Watcher(None, 0, pb.WatchCreateRequest(**ALL, start_revision=start), limits)
        return asyncio.ensure_future(reader.read([watcher], lambda _: given.append(start)))

    return list(map(read, starts)), given


async def test_who_has_left_during_a_pass_is_given_nothing(made):
    (leaving, staying), given = reads(900, (2, 3))
    for _ in range(3):
        await asyncio.sleep(0)
    assert 0 < len(made) < 900
    leaving.cancel()
    await staying
    assert (given, len(made)) == ([3], 900)


async def test_who_is_near_the_end_does_not_wait_for_the_pass_of_one_far_behind():
    calls, given = reads(1500, (2, 1500))
    await asyncio.gather(*calls)
    assert given == [1500, 2]


async def test_what_is_written_while_a_piece_is_read_is_in_it():
    server = make_server()
    write(server, puts(600))
    async with crowd(server, 1, start_revision=2) as (client,):
        await asyncio.sleep(0)
        await asyncio.sleep(0)
        write(server, puts(1))
        assert [len(each.events) for each in await client.settle()] == [601]


async def test_a_piece_counts_towards_what_a_stream_may_hold():
    server = limited(watch_outbox_bytes=2000)
    write(server, puts(3, 1000))
    async with crowd(server, 1, start_revision=2) as (client,):
        client.stream.reading.clear()
        await client.settle()
        assert not server.services.watchers().behind
        write(server, puts(1))
        assert server.services.watchers().behind


async def test_an_answer_has_so_many_revisions_however_many_events_these_have():
    server = limited(watch_catch_up_revisions=3)
    write(server, [Txn((), tuple(puts(2)))] * 4)
    assert revisions(await replay(server, 2)) == [[2, 2, 3, 3, 4, 4], [5, 5]]


async def test_few_events_of_a_long_history_come_in_one_answer():
    server = limited(watch_catch_up_revisions=10)
    write(server, [Put(b"a"), *[Put(b"~")] * 19] * 8)
    assert revisions(await replay(server, 2)) == [list(range(2, 162, 20))]


@pytest.mark.parametrize(("streams", "watchers", "passes"), [(600, 1, 3), (6, 1024, 3)])
async def test_a_pass_is_for_so_many_as_it_can_serve_without_a_pause(
    streams, watchers, passes, made
):
    server = make_server()
    write(server, puts(1))
    async with coming(server, [[{**ALL, "start_revision": 2}] * watchers] * streams):
        await caught_up(server)
    assert passes <= len(made) <= 2 * passes


async def test_a_revision_of_very_many_events_holds_up_no_other_stream():
    server = make_server()
    write(server, [Txn((), tuple(puts(20_000))), Put(b"~")])
    async with crowd(server, 1, start_revision=2) as (long,):
        assert revisions(await replay(server, 3, key=b"~", range_end=b"")) == [[3]]
        assert long.stream.answers.empty()


async def test_who_is_compacted_or_leaves_meanwhile_takes_nobody_with_him():
    server = make_server()
    write(server, puts(900))
    streams = [[{**ALL, "start_revision": start}] for start in (2, 800, 800)]
    async with coming(server, streams) as (early, leaving, staying):
        await early.next()
        await asyncio.sleep(0)
        await asyncio.sleep(0)
        leaving.task.cancel()
        await server.compact(700)
        assert len(await events_of(staying)) == 102
        assert (await early.next()).compact_revision == 700


@pytest.mark.parametrize("wants", [(False, True), (True, False), (False, False)])
async def test_who_asks_for_previous_versions_gets_them_from_a_pass_that_is_shared(
    wants, monkeypatch
):
    shelf = CountingShelf()
    monkeypatch.setattr(memory_backend, "Store", partial(Store, shelf, recent_bytes=0))
    server = make_server()
    for value in (b"1", b"2"):
        await server.put(b"k", value)
    streams = [[{"key": b"k", "start_revision": 3, "prev_kv": each}] for each in wants]
    shelf.searches = 0
    async with coming(server, streams) as clients:
        found = [event.prev_kv.value for each in clients for event in await events_of(each)]
    assert found == [b"1" if each else b"" for each in wants]
    assert shelf.searches == 1 + any(wants), "one for the names of its changes"


async def test_a_history_that_cannot_be_read_ends_only_the_streams_that_need_it(monkeypatch):
    server, history = make_server(), MemoryBackend.history

    def damaged(backend, first, last, keys, prev_kv):
        if is_within(b"k0", keys):
            raise Corrupt("a version of k0")
        return history(backend, first, last, keys, prev_kv)

    write(server, puts(2))
    monkeypatch.setattr(MemoryBackend, "history", damaged)
    streams = [[{"key": key, "start_revision": 2}] for key in (b"k1", b"k0")]
    async with coming(server, streams) as (other, unlucky):
        assert await unlucky.error()
        assert [event.kv.key for event in await events_of(other)] == [b"k1"]


async def test_no_event_is_kept_once_it_is_sent():
    server = make_server()
    write(server, [Put(b"kept?")] * 20)
    async with crowd(server, 3, start_revision=2) as clients:
        assert len(await events_of(clients[-1])) == 20
        gc.collect()
        shared = [each for each in gc.get_objects() if type(each) is SharedEvent]
        assert not [each for each in shared if each.event.kv.key == b"kept?"]
