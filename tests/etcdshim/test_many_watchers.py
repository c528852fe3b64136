"""One stream with very many watchers, as a proxy has: others go on, and each watcher is served."""

import asyncio
from collections import Counter

import pytest

from etcdshim.pb import rpc_pb2 as pb
from racos.mvcc.command import DeleteRange, Put, Txn
from tests.etcdshim.fakes import make_server, summary
from tests.etcdshim.test_watch import limited
from tests.etcdshim.test_watch_crowds import caught_up, puts, write
from tests.lines import counted_turns

MANY = 9000
KEYS = [put.key for put in puts(MANY)]


async def create(client, requests):
    for request in requests:
        client.ask(pb.WatchRequest(create_request=request))
    assert all(answer.created for answer in await receive(client, len(requests)))


async def arrived(client, count):
    for _ in range(5000):
        if client.stream.answers.qsize() >= count:
            return
        await asyncio.sleep(0)
    raise AssertionError(f"only {client.stream.answers.qsize()} of {count} answers came")


async def receive(client, count):
    await arrived(client, count)
    return [pb.WatchResponse.FromString(client.stream.answers.get_nowait()) for _ in range(count)]


async def longest_turn(client, count, begin):
    """In lines, until so many answers have come."""

    async def served():
        begin()
        await arrived(client, count)

    _, lines = await counted_turns(served())
    return lines


async def behind(server, client, keys):
    """A watcher of each key has its put still to come, and the client does not read."""
    await create(client, [{"key": key, "range_end": key + b"\0"} for key in keys])
    client.stream.reading.clear()
    write(server, [Txn((), tuple(map(Put, keys)))])
    await client.settle()
    assert server.services.watchers().behind == len(keys) - 1


async def catching_up(count, *, compacts):
    server = limited(watch_outbox_entries=1)
    async with server.watch() as client:
        await behind(server, client, KEYS[:count])
        if compacts:
            await server.put(b"other")
            await server.compact(3)
        lines = await longest_turn(client, count, client.stream.reading.set)
        answers = await client.settle()
        assert not server.services.watchers().behind
    assert sorted(answer.watch_id for answer in answers) == list(range(count))
    for answer in answers[1:]:
        assert answer.compact_revision == 3 * compacts
        assert summary(answer) == [("put", KEYS[answer.watch_id], 2)] * (not compacts)
    return lines


@pytest.mark.parametrize("compacts", [False, True], ids=["events", "compacted"])
async def test_three_times_as_many_that_are_behind_hold_up_others_no_longer(compacts):
    few, many = [await catching_up(count, compacts=compacts) for count in (MANY // 3, MANY)]
    assert many < 1.5 * few


async def test_the_last_has_its_turn_though_the_others_never_catch_up():
    server = limited(watch_outbox_entries=1, watch_catch_up_revisions=1)
    async with server.watch() as client:
        await create(client, [{"key": b"busy"}] * 2100 + [{"key": b"quiet"}])
        client.stream.reading.clear()
        write(server, [Put(b"busy"), Put(b"busy"), Put(b"quiet")])
        await client.settle()
        client.stream.reading.set()
        for _ in range(100):
            write(server, [Put(b"busy")] * 3)
            await asyncio.sleep(0)
            answers = await receive(client, client.stream.answers.qsize())
            if found := [summary(each) for each in answers if each.watch_id == 2100]:
                break
        assert server.services.watchers().behind > 2000
    assert found == [[("put", b"quiet", 4)]]


async def test_all_catch_up_while_writes_go_on():
    server = limited(watch_outbox_entries=1)
    async with server.watch() as client:
        await behind(server, client, KEYS)
        client.stream.reading.set()
        for key in KEYS[::30]:
            write(server, [DeleteRange(key)])
            await asyncio.sleep(0)
        await caught_up(server)
        seen = {}
        for answer in await client.settle():
            seen.setdefault(answer.watch_id, []).extend(summary(answer))
    wanted = {place: [("put", key, 2)] for place, key in enumerate(KEYS)}
    for revision, place in enumerate(range(0, MANY, 30), 3):
        wanted[place].append(("delete", KEYS[place], revision))
    assert seen == wanted


async def test_others_go_on_while_one_event_goes_to_very_many():
    server = make_server()
    async with server.watch() as client:
        await create(client, [{"key": b"k"}] * MANY)
        write(server, [Put(b"k")])
        assert 0 < client.stream.answers.qsize() < MANY / 3
        answers = await receive(client, MANY)
    assert [answer.watch_id for answer in answers] == list(range(MANY))
    assert {tuple(summary(answer)) for answer in answers} == {(("put", b"k", 2),)}


async def test_a_jump_of_the_state_costs_little_for_each_watcher_and_loses_no_event():
    server = make_server()
    async with server.watch() as client:
        await create(client, [{"key": key, "range_end": key + b"\0"} for key in KEYS])
        listeners, server.backend._listeners = server.backend._listeners, []
        write(server, [Put(KEYS[-1]), *[Put(b"other")] * 10_000])
        server.backend._listeners = listeners

        async def jump():
            for listener in listeners:
                listener(2, server.backend.revision)

        client.stream.reading.clear()
        client.cancel(0)  # the stream waits with that answer, and does not begin to catch up
        await client.settle()
        _, lines = await counted_turns(jump())
        assert lines < 6 * MANY
        await server.put(KEYS[-1])
        client.stream.reading.set()
        await caught_up(server)
        await server.put(KEYS[-1])
        found = [summary(answer) for answer in await client.settle()]
    revisions = [revision for events in found for _, _, revision in events]
    assert revisions == [2, 10_003, 10_004]


def tick(server):
    (session,) = server.services._watch._hub._sessions
    session._tick()


async def test_others_go_on_while_very_many_are_told_their_progress():
    server = make_server()
    async with server.watch() as client:
        await create(client, [{"key": key, "progress_notify": True} for key in KEYS])
        assert await longest_turn(client, MANY, lambda: tick(server)) < 5 * MANY
        answers = await client.settle()
    assert [answer.watch_id for answer in answers] == list(range(MANY))


async def test_each_is_told_its_progress_though_the_stream_has_no_room_for_all():
    server = limited(watch_outbox_entries=10)
    async with server.watch() as client:
        await create(client, [{"key": key, "progress_notify": True} for key in KEYS[:100]])
        client.stream.reading.clear()
        tick(server)
        await client.settle()
        await server.put(KEYS[50])
        client.stream.reading.set()
        answers = await client.settle()
    assert Counter(answer.watch_id for answer in answers) == Counter(range(100))
    assert [answer.header.revision for answer in answers[:11]] == [1] * 10 + [2]
    assert [answer.watch_id for answer in answers if answer.events] == [50]


async def test_to_ask_for_progress_costs_nothing_for_each_watcher():
    server = make_server()
    async with server.watch() as client:
        await create(client, [{"key": key} for key in KEYS])
        assert await longest_turn(client, 1, client.ask_progress) < MANY / 10


async def test_no_notice_goes_to_who_has_left_meanwhile_or_begins_later():
    server, notified = make_server(), {"key": b"k", "progress_notify": True}
    async with server.watch() as client:
        await create(client, [{**notified, "start_revision": 9}] + [notified] * (MANY - 1))
        tick(server)
        client.cancel(MANY - 1)
        answers = await client.settle()
    assert [each.watch_id for each in answers if not each.canceled] == list(range(1, MANY - 1))


async def test_notices_that_wait_for_room_end_with_their_stream():
    server, before = limited(watch_outbox_entries=1), asyncio.all_tasks()
    async with server.watch() as client:
        await create(client, [{"key": b"k", "progress_notify": True}] * 3)
        client.stream.reading.clear()
        tick(server)
        await client.settle()
    await client.settle()
    assert asyncio.all_tasks() == before
