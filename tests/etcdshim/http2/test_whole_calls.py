"""Calls that lie whole in one read take a shorter way: it leads to what frame after frame does."""

import asyncio
import random

import pytest

from etcdshim.http2 import connection, frames
from etcdshim.http2.connection import Connection, Serving
from etcdshim.http2.frames import DATA, END_HEADERS, END_STREAM, HEADERS, PADDED, frame
from etcdshim.http2.hpack import encode
from tests.micro.rig import Socket

RESERVED_BIT = 1 << 31
UNKNOWN = 0x42  # a kind of frame


class Calls:
    """Notes what it is asked; calls of `/hang` go on, the others are answered at once."""

    def __init__(self):
        self.seen = []

    def route(self, head):
        return None if head.path == b"/stream" else head.path

    def begin(self, head, body, connection, stream):
        self.seen.append((stream, head.route, head.timeout, b"".join(body)))
        if head.route == b"/hang":
            return self
        connection.answer(stream, b"".join(body)[:20])
        return None

    def is_too_large(self, _head, _first):
        return False

    def depart(self):
        self.seen.append("departed")


def head_of(chance):
    path = chance.choice([b"/echo"] * 8 + [b"/hang", b"/stream"])
    fields = [(b":method", b"POST"), (b":scheme", b"http"), (b":path", path)]
    if chance.random() < 0.3:
        fields.append((b"grpc-timeout", b"%dm" % chance.randrange(1, 9999)))
    return encode(fields)


def conversation(seed):
    """Frames: mostly calls as they should be, and now and then something else."""
    chance, said, stream = random.Random(seed), [], -1

    def mostly(usual, *others):
        return chance.choice(others) if chance.random() < 0.025 else usual

    for _ in range(30):
        stream += 2
        own = mostly(stream, stream + 1, abs(stream - 2), stream | RESERVED_BIT)
        body = b"\x01" + chance.randbytes(mostly(chance.randrange(1, 40), 65_534, 65_535, 65_540))
        flags = mostly(END_HEADERS, END_HEADERS | END_STREAM)
        said.append(frame(HEADERS, flags, own, head_of(chance)))
        said += mostly([], [frame(UNKNOWN, END_STREAM, own, b"x")], [frames.goaway(0, 0)])
        flags = mostly(END_STREAM, 0, END_STREAM | PADDED)
        said.append(frame(DATA, flags, mostly(own, abs(stream - 2)), body))
        said += mostly([], [frames.reset(stream, frames.CANCEL)])
    return said


async def outcome(reads, streams_max):
    """The calls that began, and what the client was sent."""

    async def asgi(*_):
        await asyncio.Event().wait()

    calls, socket = Calls(), Socket()
    closed = []
    socket.close = lambda: closed.append(True)
    served = Connection(Serving(asgi, calls, streams_max, 1 << 20, lambda _: None))
    served.connection_made(socket)
    for data in (frames.PREFACE, *reads):
        if not closed:
            served.data_received(data)
    found = calls.seen[:], b"".join(socket.written)
    served.connection_lost(None)
    await asyncio.sleep(0)
    return found


@pytest.mark.slow
@pytest.mark.parametrize("streams_max", [3, 1000])
async def test_frames_mean_the_same_however_they_are_cut(streams_max):
    begun = 0
    for seed in range(300):
        said = conversation(seed)
        data = b"".join(said)
        cut = random.Random(seed).randrange(min(len(data), 2000))
        calls, sent = await outcome(said, streams_max)
        begun += len(calls)
        for reads in ([data], [data[:cut], data[cut:]]):
            together, answered = await outcome(reads, streams_max)
            assert together == calls, seed
            # A connection that closes reads no further, but what it has read it answers.
            assert answered.startswith(sent), seed
    assert begun > 2000


async def test_the_window_of_the_connection_is_topped_up(monkeypatch):
    monkeypatch.setattr(connection, "_WINDOW_REFILL", 1000)
    block = encode([(b":method", b"POST"), (b":scheme", b"http"), (b":path", b"/echo")])
    data = b"".join(
        frame(HEADERS, END_HEADERS, stream, block) + frame(DATA, END_STREAM, stream, bytes(400))
        for stream in (1, 3, 5)
    )
    _, sent = await outcome([data], 10)
    assert sent.endswith(frames.window_update(0, 1200))


async def test_a_long_head_is_not_taken_for_the_call_that_it_begins_with():
    block = encode([(b":method", b"POST"), (b":scheme", b"http"), (b":path", b"/echo")])
    first = frame(HEADERS, END_HEADERS, 1, block) + frame(DATA, END_STREAM, 1, b"a")
    inside = frame(DATA, END_STREAM, 3, b"b").ljust(1 << 16, b"\xff")
    calls, _ = await outcome([first + frame(HEADERS, END_HEADERS, 3, block + inside)], 10)
    assert [stream for stream, *_ in calls] == [1]
