"""Long reads of values that are far away: several pieces for each round trip, within bounds."""

import asyncio
from contextlib import AsyncExitStack, suppress
from functools import partial
from unittest.mock import patch

import pytest

from etcdshim.errors import Code
from etcdshim.pb import rpc_pb2 as pb
from etcdshim.rpc.asgi import GrpcError
from etcdshim.watches.session import WatchSession
from racos.errors import Corrupt, RequestTimedOut
from racos.mvcc.command import Put
from racos.read_ahead import BYTES_MAX, BYTES_MIN, PIECES_MAX, Pipeline, ReadAhead
from tests.etcdshim.test_maintenance import Backup
from tests.etcdshim.test_overload import served
from tests.etcdshim.test_range_stream import ALL, in_parts
from tests.etcdshim.test_watch_values import events, put

MIB, TRIP = 1 << 20, 0.04
COUNT, SIZE = 130, 128 << 10


def after(read_ahead, size, seconds, failure=None):
    """Its window, when so many bytes have taken so long."""
    with patch("asyncio.get_running_loop") as loop:
        loop().time.side_effect = [0.0, seconds]
        with suppress(RequestTimedOut), read_ahead.loading(size):
            if failure:
                raise failure
    return read_ahead.window


def test_the_window_is_what_has_come_in_two_round_trips_and_a_moment():
    far = ReadAhead(lambda: TRIP)
    assert after(far, MIB, 0.05) == 2 * MIB
    assert after(far, MIB // 4, 0.05) == 2 * MIB, "less was wanted"
    assert after(far, 4096, 1.0) == 2 * MIB, "not for its size"
    assert after(far, 4 * MIB, 0.001) == 2 * MIB, "another reader had asked for it"
    assert after(far, 4 * MIB, 0.05, RequestTimedOut) == 2 * MIB
    assert after(far, 16 * MIB, 0.2) == 2 * MIB, "late"
    assert after(far, 6 * MIB, 0.05) == BYTES_MAX
    assert after(far, 8 * MIB, 0.8) == MIB
    assert after(far, MIB, 5.0, RequestTimedOut) == BYTES_MIN
    assert after(ReadAhead(), MIB, 0.001) == 0


async def test_what_was_asked_for_before_has_come_in_that_time_too():
    far = ReadAhead(lambda: TRIP)
    with far.loading(MIB):
        assert after(far, MIB, 0.05) == 4 * MIB


async def test_what_is_done_is_handed_out_at_once_and_makes_room():
    pipeline = Pipeline(far := ReadAhead(lambda: TRIP))
    after(far, BYTES_MAX, TRIP)
    for number in range(20):
        due = await pipeline.add(partial(asyncio.sleep, 0, number), MIB)
        assert due == ([number - 1] if number else [])
        await settle()


def filled(window, count=COUNT, size=SIZE, **limits):
    server = served(**limits)
    for number in range(count):
        server.backend.propose(Put(b"k%04d" % number, (b"%d" % number).ljust(size)))
    if window:
        server.backend.read_ahead = ReadAhead(lambda: TRIP)
        assert after(server.backend.read_ahead, window, 0.1) == window
    return server


async def settle():
    for _ in range(500):
        await asyncio.sleep(0)


def asked(server):
    return sum(value.length for values in server.backend.held for value in values)


async def listed(server):
    return (await server.range(pb.RangeRequest(**ALL))).kvs


async def by_value(server):
    request = pb.RangeRequest(**ALL, sort_target="VALUE", sort_order="DESCEND", limit=50)
    return (await server.range(request)).kvs


async def streamed(server):
    return await in_parts(server, **ALL)


async def backed_up(server):
    backup = Backup(server.backend, server.services)
    await backup.task
    return backup.answers()[-1].blob  # the hash


async def watched(server):
    async with server.watch() as client:
        await client.create(**ALL, start_revision=1)
        answers = [await client.next()]
        while answers[-1].header.revision < server.backend.revision:
            answers.append(await client.next())
        return answers


UNARY_AND_STREAMS = [listed, by_value, streamed, backed_up]
READS = pytest.mark.parametrize("read", [*UNARY_AND_STREAMS, watched])


@pytest.mark.slow
@READS
async def test_the_answer_is_the_same_in_whatever_order_the_values_come(read):
    server = filled(BYTES_MAX)
    usual = server.backend.load

    async def load(values, **options):
        found = await usual(values, **options)
        for _ in range(len(server.backend.held) % 2 * 50):
            await asyncio.sleep(0)
        return found

    server.backend.load = load
    is_the_same = await read(server) == await read(filled(0))
    assert is_the_same
    assert asked(server) == COUNT * SIZE


@READS
@pytest.mark.parametrize("window", [BYTES_MIN, 5 * MIB])
async def test_a_window_is_asked_for_at_once_and_given_back_by_who_leaves(read, window):
    server = filled(window)
    server.backend.open.clear()
    reading = asyncio.ensure_future(read(server))
    await settle()
    assert 0.5 * window < asked(server) <= window + (4 if read is backed_up else 1) * MIB
    assert (len(server.backend.held) == 1) is (window == BYTES_MIN)
    reading.cancel()
    await settle()
    assert server.backend.read_ahead.pieces == server.backend.read_ahead.under_way == 0


async def test_a_list_that_ends_with_small_values_waits_for_the_large_ones():
    server = filled(BYTES_MAX, count=3)
    for number in range(600):
        await server.put(b"kk%d" % number, b"v")
    server.backend.open.clear()
    reading = asyncio.ensure_future(listed(server))
    await settle()
    server.backend.open.set()
    assert len(await reading) == 603


def lose(server, first):
    """The values from that one on."""
    usual = server.backend.load

    async def load(values, **options):
        found = await usual(values, **options)
        if int(found[-1].strip()) >= first:
            raise Corrupt("no good copy")
        await settle()
        return found

    server.backend.load = load


def lose_history(server, first):
    usual = server.backend.history

    def history(start, *others):
        if start >= first:
            raise Corrupt("no good copy")
        return usual(start, *others)

    server.backend.history = history


@pytest.mark.parametrize("read", UNARY_AND_STREAMS)
async def test_a_lost_value_fails_the_read(read):
    server = filled(BYTES_MAX)
    lose(server, 40)
    with pytest.raises(GrpcError) as caught:
        await read(server)
    assert caught.value.code == Code.DATA_LOSS
    assert server.backend.read_ahead.pieces == 0


@pytest.mark.parametrize("harm", [lose, lose_history])
async def test_the_events_before_damage_are_sent(harm):
    server = filled(BYTES_MAX)
    harm(server, 24)
    async with server.watch() as client:
        await client.create(**ALL, start_revision=1)
        assert (await client.error()).code == Code.DATA_LOSS
        assert sum(len(answer.events) for answer in await client.settle()) == 24


async def test_the_values_of_new_events_are_asked_for_turn_by_turn():
    server, coming = filled(MIB, count=0), []
    usual = server.backend.load

    async def load(values):
        coming.append(asyncio.Event())
        await coming[-1].wait()
        return await usual(values)

    server.backend.load = load
    async with server.watch() as client:
        await client.create(key=b"k")
        for _ in range(3):
            values = put(server, 5)
            await settle()
        assert len(coming) == 3
        for come in coming:
            come.set()
            assert [event.kv.value for event in await events(client, 5)] == values


async def test_new_events_before_a_lost_value_are_sent():
    server = filled(MIB, count=0)
    lose(server, 6)
    async with server.watch() as client:
        await client.create(key=b"k")
        put(server, 10)
        assert (await client.error()).code == Code.DATA_LOSS
        assert len(await client.settle()) == 6


async def test_who_was_sent_history_gets_no_progress_notice_in_that_interval():
    server = filled(MIB, count=1)
    with patch.object(WatchSession, "_arm_progress_timer", autospec=True) as armed:
        async with server.watch() as client:
            await client.create(**ALL, start_revision=1, progress_notify=True)
            assert (await client.next()).events
            for notices in (0, 1):
                armed.call_args.args[0]._tick()
                assert len(await client.settle()) == notices


async def test_a_piece_of_history_takes_one_round_trip():
    server = filled(2 * MIB, count=400, size=2049)
    await watched(server)
    assert len(server.backend.held) == 1


@pytest.mark.parametrize(
    ("streams", "revisions", "pieces"),
    [(1, 1000, BYTES_MAX // MIB), (1, 1, PIECES_MAX // 2), (4, 1, PIECES_MAX)],
)
async def test_little_gathers_for_clients_that_do_not_read(streams, revisions, pieces, monkeypatch):
    monkeypatch.setattr("etcdshim.api.admission.SHARE_SECONDS", 60.0)  # no clock orders the streams
    server = filled(BYTES_MAX, watch_catch_up_revisions=revisions)
    begun, begin = [], Pipeline.begin

    def counted(*arguments):
        begin(*arguments)
        begun.append(server.backend.read_ahead.pieces)

    monkeypatch.setattr(Pipeline, "begin", counted)
    async with AsyncExitStack() as stack:
        for _ in range(streams):
            client = await stack.enter_async_context(server.watch())
            await client.create(key=b"other")
            client.stream.send_now = lambda _message: True
            client.stream.reading.clear()
            client.ask(pb.WatchRequest(create_request={**ALL, "start_revision": 1}))
        await settle()
        assert max(begun) == pieces
        assert pieces - streams <= server.backend.read_ahead.pieces < pieces, "some are being sent"
        assert len(await listed(server)) == COUNT
