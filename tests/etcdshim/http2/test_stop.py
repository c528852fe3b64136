"""A server that stops: what clients have sent is answered, and none of them holds it up."""

import asyncio
import socket
import struct
from contextlib import suppress

import pytest
from google.protobuf.wrappers_pb2 import BytesValue

from etcdshim.http2 import frames, receipt
from etcdshim.http2.frames import ACK, DATA, GOAWAY, PING, WINDOW_MAX, frame, window_update
from etcdshim.http2.server import Server
from etcdshim.rpc.asgi import GrpcApp, GrpcLimits
from etcdshim.rpc.listen import serve
from etcdshim.rpc.wire import frame as message
from tests.etcdshim.asgi_support import Service
from tests.etcdshim.http2.peer import PATIENCE, RawPeer

ECHO = "/test.Service/Echo"
HELLO = BytesValue(value=b"hello").SerializeToString()
LARGE = BytesValue(value=bytes(1 << 20)).SerializeToString()
FOR_EVER = 10 * PATIENCE


class Served:
    """A server, and one client that may be sent any number of bytes."""

    def __init__(self, grace=FOR_EVER):
        self.service, self.stop, self.grace = Service(), asyncio.Event(), grace

    async def __aenter__(self):
        app = GrpcApp(self.service.routes(), None, limits=GrpcLimits(max_request_bytes=2 << 20))
        bound = asyncio.get_running_loop().create_future()
        urls = ["http://127.0.0.1:0"]
        self.server = asyncio.create_task(
            serve(app, urls=urls, on_ready=bound.set_result, stop=self.stop, grace=self.grace)
        )
        self.peer = await RawPeer.connect((await bound)[0], {frames.INITIAL_WINDOW_SIZE: 1 << 30})
        self.peer.send(window_update(0, 1 << 30) + self.peer.request(1, ECHO, HELLO))
        await self.peer.answer(1)
        return self

    async def __aexit__(self, *_):
        self.peer.writer.transport.abort()
        self.stop.set()
        await self.stopped()

    async def stopped(self):
        await asyncio.wait_for(asyncio.shield(self.server), PATIENCE)

    async def last_stream(self):
        last, code = struct.unpack(">LL", (await self.peer.until(GOAWAY)).payload)
        assert code == frames.NO_ERROR
        return last

    async def pong(self):
        self.peer.send(frame(PING, ACK, 0, (await self.peer.until(PING)).payload))

    async def called(self, count):
        async with asyncio.timeout(PATIENCE):
            while len(self.service.calls) < count:  # noqa: ASYNC110 - there is no event for it
                await asyncio.sleep(0.002)


@pytest.fixture
def patient(monkeypatch):
    """Nothing ends because its time is over."""
    monkeypatch.setattr(receipt, "SECONDS_MAX", FOR_EVER)


@pytest.mark.usefixtures("patient")
async def test_a_call_that_was_sent_before_the_client_knew_is_answered():
    async with Served() as served:
        peer = served.peer
        served.stop.set()
        assert await served.last_stream() == WINDOW_MAX
        peer.send(frame(PING, ACK, 0, b"of other") + peer.request(3, ECHO, HELLO))
        await served.pong()
        assert (await peer.answer(3))[0] == message(HELLO)
        assert await served.last_stream() == 3
        peer.send(peer.request(5, ECHO, HELLO))
        await served.pong()
        assert (await peer.answer(5))[1] == {"reset": "REFUSED_STREAM"}
        assert await peer.next() is None
        await served.stopped()


@pytest.mark.usefixtures("patient")
async def test_a_client_that_talks_while_it_reads_gets_the_last_answer_whole():
    """A socket that is closed answers any byte with a reset, and drops what it has not sent."""
    async with Served() as served:
        peer, size = served.peer, 0
        served.stop.set()
        await served.last_stream()
        peer.send(peer.request(3, ECHO, LARGE))
        await served.pong()
        while (found := await peer.next()) is not None and found.kind != PING:
            if found.kind == DATA:
                size += len(found.payload)
                peer.send(window_update(0, len(found.payload)))
                await asyncio.sleep(0.001)
        assert size == len(message(LARGE))
        assert not served.server.done()


async def test_a_client_that_answers_no_ping_is_left(monkeypatch):
    monkeypatch.setattr(receipt, "SECONDS_MAX", 0.01)
    async with Served() as served:
        served.stop.set()
        assert [await served.last_stream(), await served.last_stream()] == [WINDOW_MAX, 1]
        await served.stopped()


@pytest.mark.usefixtures("patient")
async def test_a_client_that_reads_nothing_does_not_hold_up_the_end():
    async with Served(grace=0.05) as served:
        peer = served.peer
        peer.writer.transport.pause_reading()
        for stream in range(3, 43, 2):  # more than sockets hold
            peer.send(peer.request(stream, ECHO, LARGE))
        await served.called(3)
        await asyncio.sleep(0.1)
        served.stop.set()
        await served.stopped()
        assert len(served.service.calls) < 21


@pytest.mark.parametrize("moment", range(6))
async def test_a_client_that_arrives_just_then_does_not_hold_it_up(moment):
    listener = socket.create_server(("127.0.0.1", 0))
    server = Server(None, None, window=1 << 20, streams_max=1)
    await server.start([listener])
    with socket.create_connection(listener.getsockname(), timeout=PATIENCE) as client:
        for _ in range(moment):
            await asyncio.sleep(0)
        async with asyncio.timeout(PATIENCE):
            await server.stop(FOR_EVER)
        with suppress(ConnectionResetError):
            assert client.recv(1) == b""
