"""A keep-alive on a stream of its own has no task; whatever else happens, clients cannot tell."""

import asyncio
import random

import pytest
from hpack import Decoder

from etcdshim.api.services import Services
from etcdshim.backend import RequestTimedOut
from etcdshim.http2 import frames
from etcdshim.http2.connection import Connection, Serving
from etcdshim.http2.frames import DATA, END_HEADERS, END_STREAM, HEADERS, frame
from etcdshim.http2.hpack import encode
from etcdshim.memory_backend import MemoryBackend
from etcdshim.pb import rpc_pb2 as pb
from etcdshim.rpc import prelude
from etcdshim.rpc.asgi import GrpcApp
from etcdshim.rpc.unary import UnaryCalls
from etcdshim.rpc.wire import frame as framed
from tests.etcdshim.test_waiting import time  # noqa: F401
from tests.micro.rig import Socket

PATH = "/etcdserverpb.Lease/LeaseKeepAlive"
FAILS = 13  # the lease whose keep-alives find no quorum
END = frame(DATA, END_STREAM, 1)
RESET = frames.reset(1, frames.CANCEL)


def ask(id_, flags=0):
    return frame(DATA, flags, 1, framed(pb.LeaseKeepAliveRequest(ID=id_).SerializeToString()))


class Backend(MemoryBackend):
    """Answers keep-alives when it is told to."""

    def __init__(self):
        super().__init__()
        self.held = []

    def keep_alive(self, id_):
        self.held.append((id_, asyncio.get_running_loop().create_future()))
        return self.held[-1][1]

    def answer(self):
        held, self.held = self.held, []
        for id_, ttl in held:
            if ttl.done():
                continue
            if id_ == FAILS:
                ttl.set_exception(RequestTimedOut())
            else:
                ttl.set_result(10 * id_)


class Client:
    """One stream on one connection."""

    def __init__(self, *fields, window=1000, has_prelude=True, method=b"POST"):
        self.backend = Backend()
        self.services = Services(self.backend)
        self.timed = []
        self.app = GrpcApp(
            self.services.routes(), None, durations=lambda *told: self.timed.append(told)
        )
        serving = Serving(self.app, UnaryCalls(self.app), 1000, 1 << 20, lambda _: None)
        if has_prelude:
            serving = serving._replace(prelude=prelude.Preludes(self.app).begin)
        self.socket, self.connection = Socket(), Connection(serving)
        self.connection.connection_made(self.socket)
        head = [(b":method", method), (b":scheme", b"http"), (b":path", PATH.encode()),
                (b"content-type", b"application/grpc"), *fields]  # fmt: skip
        self.block = encode(head)
        self.connection.data_received(
            frames.PREFACE
            + frames.settings({frames.INITIAL_WINDOW_SIZE: window})
            + frame(HEADERS, END_HEADERS, 1, self.block)
        )

    async def does(self, *steps):
        """Bytes are sent; None has the backend answer."""
        for step in steps:
            if step is None:
                self.backend.answer()
            else:
                self.connection.data_received(step)
            for _ in range(12):
                await asyncio.sleep(0)

    def heard(self):
        """Heads, answers and resets of the stream."""
        written, found, at = b"".join(self.socket.written), [], 0
        while at < len(written):
            high, low, kind, _, stream = frames.FRAME_HEADER.unpack_from(written, at)
            start = at + frames.FRAME_HEADER_SIZE
            at = start + (high << 8 | low)
            if stream and kind == HEADERS:
                found.append(dict(Decoder().decode(written[start:at])))
            elif stream:
                found.append((kind, written[start:at]))
        return found

    def ttls(self):
        data = b"".join(each[1] for each in self.heard() if DATA in each)
        found = []
        while data:
            found.append(pb.LeaseKeepAliveResponse.FromString(data[5 : 5 + data[4]]).TTL)
            data = data[5 + data[4] :]
        return found

    def status(self):
        ends = [each for each in self.heard() if "grpc-status" in each]
        return [(int(each["grpc-status"]), each.get("grpc-message", "")) for each in ends]

    async def leave(self):
        self.connection.connection_lost(None)
        await self.does(None)
        counts = self.app.counts
        assert self.app.statistics() == {"unary": 0, "streams": 0}
        assert len(self.timed) == counts.started[PATH]
        return counts.started[PATH], +counts.failed, counts.received[PATH], counts.sent[PATH]


@pytest.fixture(autouse=True)
def _patient(monkeypatch):
    monkeypatch.setattr(prelude, "LOOK_SECONDS", 60)


@pytest.mark.parametrize(
    ("steps", "status"),
    [
        ((ask(1), None, RESET), []),
        ((ask(1), None, END), [(0, "")]),
        ((ask(1), END, None), [(0, "")]),
        ((ask(1, END_STREAM), None), [(0, "")]),
    ],
)
@pytest.mark.parametrize("timeout", [b"5S", b"999987u"])
async def test_a_single_keep_alive_has_no_task(steps, status, timeout):
    tasks = asyncio.all_tasks()
    client = Client((b"grpc-timeout", timeout))
    for step in steps:
        await client.does(step)
        assert asyncio.all_tasks() == tasks
    assert (client.ttls(), client.status()) == ([10], status)
    assert await client.leave() == (1, {} if status else {(PATH, 1): 1}, 1, 1)


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(10))
async def test_clients_hear_and_metrics_say_the_same_without_it(seed):
    draw = random.Random(seed)
    halves = [frame(DATA, 0, 1, part) for part in (ask(3)[9:12], ask(3)[12:])]
    odd = [frame(DATA, 0, 1, framed(b"\xff")), frame(DATA, 0, 1), frames.window_update(1, 500)]
    odd.append(frame(DATA, 0, 1, b"\1" + ask(5)[10:]))  # said to be compressed
    usual = [ask(1), ask(2), None, None, None]
    choices = [*usual, *usual, ask(FAILS), ask(1) + ask(2), b"".join(halves), halves[0], *odd]
    for _ in range(30):
        steps = draw.choices(choices, k=draw.randrange(5))
        steps.append(draw.choice([END, ask(4, END_STREAM), RESET, None]))
        # Where the handler takes over, it asks the backend again: so that answers twice.
        steps = [again for step in steps for again in [step] * (1 + (step is None))]
        window, outcomes = draw.choice([0, 1000, 1000]), []
        for has_prelude in (True, False):
            client = Client(window=window, has_prelude=has_prelude)
            await client.does(None, *steps, None, None)
            outcomes.append((client.heard(), await client.leave()))
        assert outcomes[0] == outcomes[1], (window, steps)


@pytest.mark.parametrize("before", [(), (ask(1),), (ask(1), None)])
async def test_a_stream_that_stays_open_is_ended_with_the_server(monkeypatch, before):
    monkeypatch.setattr(prelude, "LOOK_SECONDS", 0.01)
    client = Client()
    await client.does(*before)
    client.services.close()
    async with asyncio.timeout(5):
        while not client.status():  # noqa: ASYNC110 (there is nothing to wait on)
            await asyncio.sleep(0.01)
    assert client.status() == [(14, "etcdserver: server stopped")]
    await client.leave()


@pytest.mark.parametrize(
    ("field", "code"),
    [
        ((b"grpc-timeout", b"1n"), 4),
        ((b"grpc-timeout", b"soon"), 13),
        ((b"client-api-version", b"\xff"), 3),
    ],
)
async def test_what_is_refused_for_its_head_is_not_served(field, code):
    client = Client(field)
    await asyncio.sleep(0.005)
    await client.does(ask(1), None)
    assert (client.ttls(), client.status()[0][0]) == ([], code)
    await client.leave()


async def test_only_posts_are_served():
    client = Client(method=b"GET")
    await client.does(ask(1), None)
    assert client.heard()[0][":status"] == "405"


@pytest.mark.parametrize(
    ("streams", "handlers"), [(10, [0, 10, 10, 10]), (1000, [0, 16, 608, 1000])]
)
async def test_of_a_crowd_that_has_to_wait_few_get_a_handler_at_first(time, streams, handlers):  # noqa: F811
    client, seen = Client(), []
    await client.does(
        b"".join(frame(HEADERS, END_HEADERS, 2 * n + 1, client.block) for n in range(1, streams))
    )
    for _ in range(40):
        await time.go(prelude.LOOK_SECONDS)
        seen.append(client.app.statistics()["streams"])
    assert seen[:2] + seen[-2:] == handlers
    await client.leave()
