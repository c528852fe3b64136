"""Large answers are made no faster than their client reads, and others do not wait for it."""

import asyncio
from contextlib import asynccontextmanager

import pytest

from etcdshim.api import long_lists, values
from etcdshim.api.long_lists import AT_ONCE
from etcdshim.http2 import frames, outgoing
from etcdshim.pb import rpc_pb2 as pb
from etcdshim.rpc.asgi import GrpcApp
from tests.etcdshim.asgi_support import plain_http, running
from tests.etcdshim.http2.peer import RawPeer
from tests.etcdshim.test_overload import fill, served, turns
from tests.etcdshim.test_range_stream import ALL, begin
from tests.etcdshim.test_waiting import time  # noqa: F401

RANGE = "/etcdserverpb.KV/Range"
STREAMS = range(1, 61, 2)
SIZE = 300_000
LARGE = {
    "gets": pb.RangeRequest(key=b"k00000"),
    "pages": pb.RangeRequest(**ALL, limit=1),
    "lists": pb.RangeRequest(**ALL),
}


@pytest.fixture(autouse=True)
def _little_room(monkeypatch):
    monkeypatch.setattr(outgoing, "UNSENT_BYTES", 4 * SIZE)
    monkeypatch.setattr(outgoing, "_UNSENT_COUNTED", SIZE)
    monkeypatch.setattr(long_lists, "PAGES_BYTES", 4 * SIZE - 5000)
    monkeypatch.setattr(values, "FETCHED_BYTES", 4 * SIZE)


@pytest.fixture
async def server():
    server = await fill(served(), 5, SIZE)
    async with running("own", GrpcApp(server.services.routes(), plain_http)) as address:
        server.address = address
        yield server


@asynccontextmanager
async def asking(server, request, streams=STREAMS):
    """A client that allows nothing to be sent to it, so far."""
    peer = await RawPeer.connect(server.address, {frames.INITIAL_WINDOW_SIZE: 0})
    peer.send(frames.frame(frames.WINDOW_UPDATE, 0, 0, (1 << 30).to_bytes(4)))
    peer.send(b"".join(peer.request(each, RANGE, request.SerializeToString()) for each in streams))
    try:
        yield peer
    finally:
        await peer.close()


async def made(peer):
    """The streams whose answers have begun since the last time."""
    found = []
    for _ in range(2):
        await turns()
        peer.send(frames.frame(frames.PING, 0, 0, bytes(8)) * 2)
        pongs = 0
        while pongs < 2:
            frame = await peer.next()
            pongs += frame.kind == frames.PING
            if frame.kind == frames.HEADERS:
                found.append(frame.stream)
    return found


async def read_all(peer, count):
    peer.send(frames.settings({frames.INITIAL_WINDOW_SIZE: 1 << 30}))
    while count:
        frame = await peer.until(frames.HEADERS)
        if frame.flags & frames.END_STREAM:
            assert peer.decoder.decode(frame.payload) == [("grpc-status", "0")]
            count -= 1


@pytest.mark.parametrize("request_", LARGE.values(), ids=LARGE)
async def test_a_few_are_made_and_the_others_when_it_reads(server, request_):
    async with asking(server, request_) as slow:
        assert 4 <= (begun := len(await made(slow))) <= 8
        assert sum(server.services.waiting().values()) == len(STREAMS) - begun
        async with asking(server, request_, [1]) as other:
            await read_all(other, 1)
        await read_all(slow, len(STREAMS))


async def test_answers_that_it_gives_up_make_room(server):
    async with asking(server, LARGE["lists"]) as slow:
        for stream in await made(slow):
            slow.send(frames.frame(frames.RST_STREAM, 0, stream, bytes(4)))
        assert len(await made(slow)) >= 4


async def test_its_short_answers_do_not_wait(server):
    async with asking(server, LARGE["lists"]) as slow:
        await made(slow)
        names = pb.RangeRequest(**ALL, keys_only=True)
        slow.send(slow.request(101, RANGE, names.SerializeToString()))
        assert await made(slow) == [101]


async def test_nor_do_its_pages_wait_for_one_very_long_list(server):
    async with asking(server, LARGE["lists"], [1]) as slow:
        await made(slow)
        slow.send(slow.request(3, RANGE, LARGE["pages"].SerializeToString()))
        assert await made(slow) == [3]


async def test_of_lists_in_parts_a_few_are_under_way_unless_their_clients_are_slow(time):  # noqa: F811
    server = await fill(served(), 3000)
    streams, calls = zip(*[begin(server, LARGE["lists"]) for _ in range(10)], strict=True)
    for stream in streams[:AT_ONCE]:
        stream.reading.clear()
    await turns()
    assert all(stream.answers.empty() for stream in streams[AT_ONCE:])
    assert server.services.waiting()["list"] == len(streams) - AT_ONCE
    await time.go(1.25)
    await turns()
    assert all(call.done() for call in calls[AT_ONCE:])
    for stream in streams:
        stream.reading.set()
    await asyncio.gather(*calls)
