"""What watches, keep-alives and calls with deadlines cost the services and HTTP/2, in calls: see
`test_budget`.

One connection, one stream each, and a backend in memory. The limits are a few percent above what is
used; docs/budget.md has them.
"""

import asyncio
import gc
import re
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any, cast

import pytest
from google.protobuf.message import Message
from hpack import Encoder

from etcdshim.api.services import Services
from etcdshim.http2 import frames
from etcdshim.http2.connection import Connection, Serving
from etcdshim.http2.frames import DATA, END_HEADERS, END_STREAM, HEADERS, PING
from etcdshim.http2.hpack import encode
from etcdshim.memory_backend import MemoryBackend
from etcdshim.pb import rpc_pb2 as pb
from etcdshim.rpc.asgi import GrpcApp, Stream
from etcdshim.rpc.prelude import Preludes
from etcdshim.rpc.unary import UnaryCalls
from etcdshim.rpc.wire import frame as framed
from racos.mvcc.command import LeaseGrant, Put
from tests.micro.count import CallCount
from tests.micro.rig import Socket

DOCUMENT = (Path(__file__).parents[2] / "docs" / "budget.md").read_text()
OPERATIONS = 50
TURNS = 12  # of the loop, in which all that follows from a request is done


def sent(message: Message, streams: Sequence[int] = (1,)) -> bytes:
    """The frames of a message on each of some streams."""
    data = framed(message.SerializeToString())
    return b"".join([frames.frame(DATA, 0, stream, data) for stream in streams])


class Streams:
    """A connection with streams of one method."""

    def __init__(self, method: str, count: int) -> None:
        self.backend = MemoryBackend()
        app = GrpcApp(Services(self.backend).routes(), cast("Any", None))
        serving = Serving(app, UnaryCalls(app), 1000, 1 << 20, lambda _connection: None)
        serving = serving._replace(prelude=Preludes(app).begin)
        self.socket, self.connection = Socket(), Connection(serving)
        self.connection.connection_made(cast("Any", self.socket))
        window = frames.window_update(0, frames.WINDOW_MAX - frames.WINDOW_DEFAULT)
        self.connection.data_received(frames.PREFACE + frames.settings({}) + window)
        encoder = Encoder()
        self.numbers = range(1, 2 * count, 2)
        for number in self.numbers:
            fields = [(":method", "POST"), (":scheme", "http"), (":path", method),
                      (":authority", "a"), ("content-type", "application/grpc")]  # fmt: skip
            block = encoder.encode(fields)
            self.connection.data_received(frames.frame(HEADERS, END_HEADERS, number, block))

    async def settle(self) -> None:
        for _ in range(TURNS):
            await asyncio.sleep(0)

    async def serve(self, data: bytes) -> None:
        self.connection.data_received(data)
        await self.settle()

    def messages(self, kind: Callable[[bytes], Any]) -> list[Any]:
        """What the server has sent since the last time, as it stands in DATA frames."""
        written, found, at = b"".join(self.socket.written), [], 0
        self.socket.written.clear()
        while at < len(written):
            high, low, frame_kind, _, _ = frames.FRAME_HEADER.unpack_from(written, at)
            start = at + frames.FRAME_HEADER_SIZE
            at = start + (high << 8 | low)
            if frame_kind == DATA and at > start:
                found.append(kind(written[start + 5 : at]))
        return found

    async def close(self) -> None:
        self.connection.connection_lost(None)
        await self.settle()


async def creations() -> CallCount:
    streams = Streams("/etcdserverpb.Watch/Watch", 1)
    await streams.settle()
    requests = [
        sent(pb.WatchRequest(create_request={"key": b"k", "watch_id": number + 1}))
        for number in range(OPERATIONS)
    ]
    with CallCount() as calls:
        for request in requests:
            await streams.serve(request)
    answers = streams.messages(pb.WatchResponse.FromString)
    assert [answer.watch_id for answer in answers if answer.created] == [*range(1, OPERATIONS + 1)]
    await streams.close()
    return calls


async def events() -> CallCount:
    streams = Streams("/etcdserverpb.Watch/Watch", OPERATIONS)
    await streams.settle()
    await streams.serve(sent(pb.WatchRequest(create_request={"key": b"k"}), streams.numbers))
    streams.messages(bytes)
    with CallCount() as calls:
        streams.backend.propose(Put(b"k", b"v"))
        await streams.settle()
    answers = streams.messages(pb.WatchResponse.FromString)
    assert [answer.events[0].kv.value for answer in answers] == [b"v"] * OPERATIONS
    await streams.close()
    return calls


async def keep_alives() -> CallCount:
    streams = Streams("/etcdserverpb.Lease/LeaseKeepAlive", 1)
    streams.backend.propose(LeaseGrant(7, 60))
    request = sent(pb.LeaseKeepAliveRequest(ID=7))
    await streams.serve(request * 2)  # so it is no stream for a single one
    streams.messages(bytes)
    with CallCount() as calls:
        for _ in range(OPERATIONS):
            await streams.serve(request)
    answers = streams.messages(pb.LeaseKeepAliveResponse.FromString)
    assert [(answer.ID, answer.TTL) for answer in answers] == [(7, 60)] * OPERATIONS
    await streams.close()
    return calls


async def single_keep_alives() -> CallCount:
    """Each on a stream of its own, which is reset after the answer, as by a client in Go."""
    streams = Streams("", 0)
    streams.backend.propose(LeaseGrant(7, 60))
    await streams.settle()
    head = encode([(b":method", b"POST"), (b":scheme", b"http"), (b":authority", b"a"),
                   (b":path", b"/etcdserverpb.Lease/LeaseKeepAlive"),
                   (b"content-type", b"application/grpc")])  # fmt: skip
    requests = []
    for stream in range(1, 2 * OPERATIONS, 2):
        begin = frames.frame(HEADERS, END_HEADERS, stream, head)
        requests.append(begin + sent(pb.LeaseKeepAliveRequest(ID=7), [stream]))
        requests.append(frames.reset(stream, frames.CANCEL))
    tasks = len(asyncio.all_tasks())
    with CallCount() as calls:
        for request in requests:
            await streams.serve(request)
            assert len(asyncio.all_tasks()) == tasks
    answers = streams.messages(pb.LeaseKeepAliveResponse.FromString)
    assert [(answer.ID, answer.TTL) for answer in answers] == [(7, 60)] * OPERATIONS
    await streams.close()
    return calls


async def timed_puts() -> CallCount:
    """Each comes as from a client in Go: behind a PING, and with another deadline."""
    streams = Streams("", 0)
    await streams.settle()
    head = [(b":method", b"POST"), (b":scheme", b"http"), (b":path", b"/etcdserverpb.KV/Put"),
            (b":authority", b"a"), (b"content-type", b"application/grpc")]  # fmt: skip
    put = framed(pb.PutRequest(key=b"k", value=b"v").SerializeToString())
    requests = []
    for number in range(OPERATIONS + 1):
        stream, block = 2 * number + 1, encode([*head, (b"grpc-timeout", b"%dm" % (5000 + number))])
        requests.append(
            frames.frame(PING, 0, 0, bytes(8))
            + frames.frame(HEADERS, END_HEADERS, stream, block)
            + frames.frame(DATA, END_STREAM, stream, put)
        )
    await streams.serve(requests[0])
    with CallCount() as calls:
        for request in requests[1:]:
            await streams.serve(request)
    answers = streams.messages(pb.PutResponse.FromString)
    assert [answer.header.revision for answer in answers] == [*range(2, OPERATIONS + 3)]
    await streams.close()
    return calls


async def test_ended_streams_leave_nothing_to_collect() -> None:
    streams = Streams("/etcdserverpb.Lease/LeaseKeepAlive", 1)
    await streams.settle()
    await streams.serve(sent(pb.LeaseKeepAliveRequest(ID=7)) * 2)
    gc.collect()
    gc.disable()
    try:
        before = _streams_alive()
        await streams.serve(frames.frame(DATA, END_STREAM, 1))
        assert _streams_alive() == before - 1  # earlier tests may have left some
    finally:
        gc.enable()
    await streams.close()


def _streams_alive() -> int:
    return sum(type(each) is Stream for each in gc.get_objects())


async def test_others_go_on_while_many_requests_of_one_read_are_served() -> None:
    streams = Streams("/etcdserverpb.Watch/Watch", 1)
    await streams.settle()
    one = sent(pb.WatchRequest(create_request={"key": b"k"}))
    ids: list[int] = []
    streams.connection.data_received(one * 1000)
    most = 0
    while len(ids) < 1000:
        found = [answer.watch_id for answer in streams.messages(pb.WatchResponse.FromString)]
        most = max(most, len(found))
        ids += found
        await asyncio.sleep(0)
    assert ids == list(range(1000))
    assert most < 200
    await streams.close()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("what", "run"),
    [
        ("a watcher created", creations),
        ("an event for one more watcher", events),
        ("a keep-alive", keep_alives),
        ("a keep-alive on a stream of its own", single_keep_alives),
        ("a put with a deadline, behind a PING, from a client in Go", timed_puts),
    ],
)
def test_streams_make_no_more_calls_than_the_document_says(what: str, run: Any) -> None:
    found = re.search(rf"^\| {what} \| (\d+) \|", DOCUMENT, flags=re.MULTILINE)
    assert found is not None
    limit = int(found[1])
    calls = asyncio.run(run())
    each = (calls.python["services"] + calls.python["HTTP/2, gRPC"]) / OPERATIONS
    often = [
        f"{name} {count / OPERATIONS:.1f}" for (_, name), count in calls.functions.most_common(40)
    ]
    assert 0.6 * limit < each <= limit, f"{each:.1f} calls, the limit is {limit}\n" + "\n".join(
        often
    )
