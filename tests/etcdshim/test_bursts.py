"""Plain calls that come in one read are served as one, and each ends as if it had come alone."""

import asyncio
import os
import random
from collections import Counter
from types import SimpleNamespace

import pytest
from hpack import Decoder

from etcdshim.api.header import Headers
from etcdshim.api.services import Services
from etcdshim.http2 import frames
from etcdshim.http2.connection import Connection, Serving
from etcdshim.http2.frames import DATA, END_HEADERS, END_STREAM, HEADERS, RST_STREAM
from etcdshim.http2.hpack import encode
from etcdshim.limits import Limits
from etcdshim.memory_backend import MemoryBackend
from etcdshim.monitoring.metrics import CallCollector
from etcdshim.pb import rpc_pb2 as pb
from etcdshim.rpc.asgi import GrpcApp
from etcdshim.rpc.burst import BurstCalls
from etcdshim.rpc.prelude import Preludes
from etcdshim.rpc.unary import UnaryCalls
from etcdshim.rpc.wire import frame
from racos.errors import RequestTimedOut, ServerStopped, Unavailable
from racos.mvcc.auth.commands import AuthSwitch, RoleAdd, UserAdd, UserGrant
from racos.mvcc.command import LeaseGrant, Put
from tests.etcdshim.asgi_support import plain_http
from tests.micro.rig import Socket

PUT, RANGE = "/etcdserverpb.KV/Put", "/etcdserverpb.KV/Range"
PATHS = {
    pb.PutRequest: PUT,
    pb.RangeRequest: RANGE,
    pb.WatchRequest: "/etcdserverpb.Watch/Watch",
    pb.LeaseKeepAliveRequest: "/etcdserverpb.Lease/LeaseKeepAlive",
    pb.TxnRequest: "/etcdserverpb.KV/Txn",
    pb.DeleteRangeRequest: "/etcdserverpb.KV/DeleteRange",
}
LEASE = 7


class Backend(MemoryBackend):
    """Does what it is asked when it is told to, as a node does in its turn: first the writes."""

    def __init__(self, **options):
        super().__init__(inline_limit=1000, **options)
        super().propose(LeaseGrant(LEASE, 1000))
        self.writes, self.reads = [], []
        self.bursts = Counter()

    def propose(self, command):
        future = asyncio.get_running_loop().create_future()
        self.submit(command, future)
        return future

    def barrier(self):
        future = asyncio.get_running_loop().create_future()
        self.read(future)
        return future

    def submit(self, command, waiting):
        self.writes.append(([command], waiting))

    def submit_all(self, puts, waiting):
        self.bursts[PUT] += len(puts)
        self.writes.append((puts, waiting))

    def read(self, waiting):
        self.reads.append(waiting)

    def read_all(self, count, waiting):
        self.bursts[RANGE] += count
        self.read(waiting)

    def cached(self, value):
        return self._values[value.digest] if value.length % 2 else None

    def do(self, command):
        return super().propose(command)

    def turn(self):
        writes, reads, self.writes, self.reads = self.writes, self.reads, [], []
        for commands, waiting in writes:
            outcomes = [self.do(command) for command in commands]
            errors = [outcome.exception() for outcome in outcomes]
            if waiting.done():
                continue
            if errors[0] is None:
                waiting.set_result(outcomes[0].result())
            else:
                waiting.set_exception(errors[0])
        for waiting in reads:
            if not waiting.done():
                waiting.set_result(None)


class Client:
    """A connection to the services of a backend."""

    def __init__(
        self, backend=None, calls=BurstCalls, window=1 << 30, tokens=None, durations=None, **limits
    ):
        self.backend = backend or Backend()
        routes = Services(self.backend, Limits(**limits), tokens).routes()
        self.app = GrpcApp(routes, plain_http, durations=durations)
        self.socket = Socket()
        self.closed = []
        self.socket.close = lambda: self.closed.append(True)
        serving = Serving(self.app, calls(self.app), 1000, 1 << 24, lambda _: None)
        serving = serving._replace(prelude=Preludes(self.app).begin)
        self.connection = Connection(serving)
        self.connection.connection_made(self.socket)
        self.send(frames.PREFACE + frames.settings({frames.INITIAL_WINDOW_SIZE: 1 << 20}))
        if window:
            self.send(frames.window_update(0, window))
        self.stream = -1

    def send(self, data):
        self.connection.data_received(data)

    def answer_pings(self):
        """As long as a PING is the last thing that it was sent."""
        self.connection.out.flush()
        ping, answered = frames.frame_header(8, frames.PING, 0, 0), None
        while (last := b"".join(self.socket.written)[-17:]).startswith(ping) and last != answered:
            self.send(frames.frame(frames.PING, frames.ACK, 0, last[len(ping) :]))
            answered = last

    def frames(self, request, metadata=(), body=None):
        self.stream += 2
        path = PATHS[type(request)].encode()
        head = [(b":method", b"POST"), (b":scheme", b"http"), (b":path", path)]
        block = encode([*head, (b"content-type", b"application/grpc"), *metadata])
        body = frame(request.SerializeToString()) if body is None else body
        return frames.frame(HEADERS, END_HEADERS, self.stream, block) + frames.frame(
            DATA, END_STREAM, self.stream, body
        )

    def call(self, *calls):
        """In one read, each a request or the arguments of `frames`; their streams."""
        first = self.stream + 2
        arguments = [each if isinstance(each, tuple) else (each,) for each in calls]
        self.send(b"".join(self.frames(*each) for each in arguments))
        return list(range(first, self.stream + 1, 2))

    async def known(self, *metadata):
        """Its heads are known from now on."""
        for request in (put(b"known"), get(b"known")) * 3:
            self.call((request, metadata))
        await self.settle()
        self.socket.written.clear()

    async def settle(self):
        for _ in range(6):
            self.backend.turn()
            await asyncio.sleep(0)
        return self.ends()

    def ends(self):
        """By stream: status, text and data of the calls that have ended."""
        written, at, data, ends = b"".join(self.socket.written), 0, Counter(), {}
        while at < len(written):
            high, low, kind, flags, stream = frames.FRAME_HEADER.unpack_from(written, at)
            start = at + frames.FRAME_HEADER_SIZE
            at = start + (high << 8 | low)
            assert stream not in ends
            if kind == DATA:
                assert at - start <= frames.FRAME_SIZE_DEFAULT
                data[stream] = (data[stream] or b"") + written[start:at]
            elif kind == RST_STREAM:
                ends[stream] = ("reset", "", b"")
            elif kind == HEADERS and flags & END_STREAM:
                fields = dict(Decoder().decode(written[start:at]))
                ends[stream] = fields["grpc-status"], fields.get("grpc-message", ""), data[stream]
        return ends

    @property
    def open_calls(self):
        return self.app.statistics()["unary"]


def put(key, value=b"v", **more):
    return pb.PutRequest(key=key, value=value, **more)


def get(key, **more):
    return pb.RangeRequest(key=key, **more)


def revision_of(end):
    assert end[0] == "0", end
    return pb.PutResponse.FromString(end[2][5:]).header.revision


def drawn(chance):
    """The calls of one read: mostly plain, and alike."""

    def mostly(usual, *others):
        return chance.choice(others) if chance.random() < 0.012 else usual

    calls, reads = [], chance.choice([0, 0.5, 1])
    timeout, stale = chance.random() < 0.3, chance.random() < 0.25
    for _ in range(chance.randrange(1, 14)):
        key = chance.choice([b"a", b"b", b"c", b"none", b"large"])
        key = mostly(key, b"", b"k" * 200, bytes(16384))
        if chance.random() < reads:
            others = get(key, serializable=not stale), get(key, range_end=b"d")
            request = mostly(get(key, serializable=stale), *others)
        else:
            key = b"d" if key in (b"none", b"large") else key
            value = chance.randbytes(chance.choice([1, 130, 1001, 1002, 4095, 5001, 5002]))
            others = put(key, b""), put(key, lease=LEASE), put(key, lease=8), put(key, prev_kv=True)
            request = mostly(put(key, value), pb.DeleteRangeRequest(key=key), *others)
        metadata = mostly([], [(b"client-api-version", b"\xff")], [(b"grpc-timeout", b"soon")])
        if timeout and not metadata:
            metadata = [(b"grpc-timeout", b"%dS" % chance.randrange(100, 200))]
        body = frame(request.SerializeToString())
        calls.append((request, metadata, mostly(body, body[:-1], body * 2, b"\1" + body[1:], b"")))
    return calls


async def conversation(seed, calls, durations=None):
    chance = random.Random(seed)
    backend = Backend(quota_bytes=chance.choice([130_000, 1 << 30]))
    backend.do(Put(b"large", bytes(chance.choice([20_001, 65_537])), LEASE))
    client = Client(
        backend, calls, durations=durations, max_request_bytes=chance.choice([5000, 1 << 20])
    )
    for _ in range(8):
        client.call(*drawn(chance))
        await client.settle()
    assert client.open_calls == 0
    assert len(client.ends()) == client.stream // 2 + 1
    client.connection.drain()
    client.answer_pings()
    assert client.closed
    counts = client.app.counts
    return (client.ends(), counts.started, counts.failed), backend.bursts


@pytest.mark.slow
async def test_each_ends_as_if_it_had_come_alone():
    bursts = Counter()
    for seed in range(150):
        together, taken = await conversation(seed, BurstCalls)
        alone, none = await conversation(seed, UnaryCalls)
        assert together == alone, seed
        assert not none
        bursts += taken
    assert min(bursts[PUT], bursts[RANGE]) > 800


@pytest.mark.parametrize("first", [1, 100, 127, 128, 16_380, 2**21 - 3, 2**40])
async def test_headers_for_many_revisions(first):
    headers = Headers(MemoryBackend())
    assert headers.framed(first, 300) == [frame(headers.encoded(first + n)) for n in range(300)]


async def test_writes_of_one_read_keep_their_order():
    client, delete = Client(), pb.DeleteRangeRequest(key=b"k")
    await client.known()
    client.call(delete)
    streams = client.call(*[put(b"k"), get(b"k")] * 3, delete, *[put(b"k")] * 3)
    assert [len(commands) for commands, _ in client.backend.writes] == [1, 3, 1, 3]
    ends = await client.settle()
    assert revision_of(ends[streams[-1]]) == revision_of(ends[streams[0]]) + 6


@pytest.mark.parametrize("count", [1, 5])
@pytest.mark.parametrize("key", [b"k", b"k\x38\x01", b"k" * 300], ids=["usual", "flag", "long"])
async def test_only_serializable_gets_wait_for_no_barrier(key, count):
    client = Client()
    await client.known()
    client.backend.do(Put(key, b"v"))
    waiting = client.call(*[get(key)] * count)
    at_once = client.call(*[get(key, serializable=True)] * count)
    assert list(client.ends()) == at_once
    mixed = client.call(get(key, serializable=True), get(key), get(key, serializable=True))
    assert list(client.ends()) == at_once + mixed[::2]
    ends = await client.settle()
    assert {ends[stream] for stream in waiting + at_once + mixed} == {ends[waiting[0]]}
    assert pb.RangeResponse.FromString(ends[at_once[0]][2][5:]).kvs[0].key == key
    assert client.open_calls == 0


@pytest.mark.parametrize("serializable", [False, True])
@pytest.mark.parametrize("key", [b"k", b"k" * 300], ids=["usual", "long"])
async def test_gets_need_no_handler_and_those_of_one_read_one_look(key, serializable, monkeypatch):
    client, looks = Client(), []
    await client.known()
    client.backend.do(Put(key, b"v"))
    present = client.backend.present
    client.backend.present = lambda keys: looks.append(list(keys)) or present(keys)
    monkeypatch.delattr("etcdshim.rpc.unary.respond")
    request = get(key, serializable=serializable)
    streams = client.call(request) + client.call(*[request] * 4)
    ends = await client.settle()
    assert [ends[stream][0] for stream in streams] == ["0"] * 5
    assert looks == [[key] * 4]


@pytest.mark.parametrize("count", [1, 5])
async def test_a_serializable_get_that_waits_for_its_value_has_a_deadline(count):
    client, soon = Client(), [(b"grpc-timeout", b"20m")]
    await client.known((b"grpc-timeout", b"9S"))
    client.backend.do(Put(b"k", bytes(2000)))
    client.backend.load = lambda _values: asyncio.get_running_loop().create_future()
    streams = client.call(*[(get(b"k", serializable=True), soon)] * count)
    assert client.open_calls == count
    async with asyncio.timeout(5):
        while len(client.ends()) < count:  # noqa: ASYNC110 (nothing tells of it)
            await asyncio.sleep(0.005)
    assert client.ends() == dict.fromkeys(streams, ("4", "context deadline exceeded", 0))
    assert client.open_calls == 0


async def test_a_client_that_leaves_takes_no_other_with_it():
    client = Client()
    await client.known()
    for requests in ([put(b"%d" % n) for n in range(4)], [get(b"2")] * 4):
        streams = client.call(*requests)
        assert client.open_calls == 4
        client.send(frames.reset(streams[1], frames.CANCEL))
        assert client.open_calls == 3
        ends = await client.settle()
        assert [stream in ends for stream in streams] == [True, False, True, True]
        assert client.open_calls == 0
    assert client.backend.bursts == {PUT: 4, RANGE: 4}
    kv = pb.RangeResponse.FromString(ends[streams[0]][2][5:]).kvs[0]
    assert kv.mod_revision == revision_of(ends[streams[2] - 8])


async def test_nobody_waits_when_the_connection_is_lost():
    client = Client()
    await client.known()
    client.call(*[put(b"k")] * 3)
    ((_, waiting),) = client.backend.writes
    client.connection.connection_lost(None)
    assert waiting.done()
    assert not waiting.is_whole
    assert client.open_calls == 0


async def test_all_are_reset_when_the_server_stops():
    client = Client()
    await client.known()
    streams = client.call(*[put(b"k")] * 3)
    client.connection.abandon()
    await asyncio.sleep(0)
    assert client.ends() == dict.fromkeys(streams, ("reset", "", b""))


async def test_a_connection_that_drains_closes_when_they_are_answered():
    client = Client()
    await client.known()
    streams = client.call(*[put(b"k")] * 3)
    client.connection.drain()
    client.answer_pings()
    assert not client.closed
    client.backend.turn()
    client.answer_pings()
    assert client.closed
    assert list(client.ends()) == streams


async def test_each_has_its_own_deadline():
    client = Client()
    await client.known((b"grpc-timeout", b"9S"))
    timeouts = b"9S", b"20m", b"60m", b"9S"
    streams = client.call(*[(put(b"k"), [(b"grpc-timeout", each)]) for each in timeouts])
    assert client.backend.bursts[PUT] == 4
    async with asyncio.timeout(5):
        while len(client.ends()) < 2:  # noqa: ASYNC110 (nothing tells of it)
            await asyncio.sleep(0.005)
    assert client.ends() == dict.fromkeys(streams[1:3], ("4", "context deadline exceeded", 0))
    ends = await client.settle()
    assert revision_of(ends[streams[3]]) == revision_of(ends[streams[0]]) + 3


async def test_a_failure_is_told_to_each():
    client = Client()
    await client.known()
    streams = client.call(*[put(b"k")] * 3, *[get(b"k")] * 3)
    for waiting in (client.backend.writes.pop()[1], client.backend.reads.pop()):
        waiting.set_exception(RequestTimedOut())
        assert waiting.done()
    ends = await client.settle()
    assert ends == dict.fromkeys(streams, ("14", "etcdserver: request timed out", 0))
    assert client.app.counts.failed == {(PUT, 14): 3, (RANGE, 14): 3}


async def test_a_state_that_is_not_proven_is_not_shown():
    def refuse(_asked):
        raise Unavailable("etcdserver: no leader")

    client = Client()
    await client.known()
    client.backend.range = client.backend.present = refuse
    streams = client.call(*[get(b"known")] * 3)
    streams += client.call(*[get(b"known", serializable=True)] * 3)
    assert await client.settle() == dict.fromkeys(streams, ("14", "etcdserver: no leader", 0))


async def test_a_backend_that_refuses_at_once_leaves_nothing_open():
    client = Client()
    await client.known()
    client.backend.submit_all = lambda _puts, waiting: waiting.set_exception(ServerStopped())
    streams = client.call(*[put(b"k")] * 3)
    assert [end[0] for end in map(client.ends().get, streams)] == ["14"] * 3
    assert client.open_calls == 0
    client.connection.drain()
    client.answer_pings()
    assert client.closed


async def test_nobody_is_served_unasked_once_callers_are_asked_who_they_are():
    """Neither those that were taken before that, nor later ones."""
    client = Client()
    await client.known()
    streams = client.call(*[put(b"k")] * 3, *[get(b"known")] * 3)
    for command in (UserAdd("root", b"-"), RoleAdd("root"), UserGrant("root", "root")):
        client.backend.do(command).result()
    client.backend.do(AuthSwitch(True)).result()
    streams += client.call(*[put(b"k")] * 3, *[get(b"known")] * 3)
    streams += client.call(*[get(b"known", serializable=True)] * 3)
    assert client.backend.bursts == {PUT: 3, RANGE: 6}
    assert await client.settle() == dict.fromkeys(
        streams, ("3", "etcdserver: user name is empty", 0)
    )


async def test_who_insists_on_a_quorum_is_refused_without_one():
    client, insists = Client(), [(b"hasleader", b"true")]
    await client.known(*insists)
    await client.known()
    client.backend.leader = lambda: 0
    for request in (put(b"k"), get(b"k")):
        streams = client.call(*[request] * 3, *[(request, insists)] * 3)
        ends = await client.settle()
        assert [ends[stream][0] for stream in streams] == ["0"] * 3 + ["14"] * 3


@pytest.mark.parametrize("narrow", ["connection", "streams", "one stream", "socket"])
async def test_answers_wait_for_room(narrow):
    client = Client(window=0 if narrow == "connection" else 1 << 30)
    await client.known()
    client.backend.do(Put(b"k", bytes(901)))
    streams = client.call(*[get(b"k")] * 80)
    if narrow == "streams":
        client.send(frames.settings({frames.INITIAL_WINDOW_SIZE: 900}))
    elif narrow == "one stream":
        client.send(frames.window_update(streams[0], 1))  # its window is its own then
    elif narrow == "socket":
        client.connection.out.paused = True
    waiting = 80 - len(await client.settle())
    assert waiting in {"connection": range(5, 20), "one stream": [0]}.get(narrow, [80])
    client.send(
        frames.settings({frames.INITIAL_WINDOW_SIZE: 9000}) + frames.window_update(0, 99999)
    )
    client.connection.out.paused = False
    client.connection.out.pump()
    client.connection.out.flush()
    assert len(set((await client.settle()).values())) == 1
    assert sorted(client.ends()) == streams
    assert not client.connection.out.has_flow(streams[0])


async def test_answers_use_up_the_window_of_the_connection():
    client = Client(window=0)
    await client.known()
    client.backend.do(Put(b"k", bytes(901)))
    for _ in range(2):
        client.call(*[get(b"k")] * 40)
        ends = await client.settle()
    assert 60 < len(ends) < 75


@pytest.mark.parametrize("lacks", [(), ("submit_all", "read_all", "present")])
async def test_other_backends_serve_them_too(lacks):
    """That in memory, and one that was written before there were bursts."""

    class Other:
        inner = MemoryBackend()

        def __getattr__(self, name):
            if name in lacks:
                raise AttributeError(name)
            return (lambda: None) if name == "turn" else getattr(self.inner, name)

    client = Client(Other())
    await client.known()
    streams = client.call(put(b"a"), put(b"b"), put(b"c"), get(b"a"), get(b"b"), get(b"c"))
    ends = await client.settle()
    kvs = [pb.RangeResponse.FromString(ends[stream][2][5:]).kvs[0] for stream in streams[3:]]
    assert [kv.mod_revision for kv in kvs] == [revision_of(ends[each]) for each in streams[:3]]


async def test_metrics_do_without_proc(monkeypatch):
    def names():
        collector = CallCollector(Client().app, SimpleNamespace(health_checks=Counter()))
        return {metric.name for metric in collector.collect()}

    usual, listdir = names(), os.listdir
    monkeypatch.setattr(os, "listdir", lambda path: listdir(f"/missing{path}"))
    assert usual - names() == {"os_fd_used"}


async def test_metrics_count_each_as_handled_once_it_is_answered():
    def handled():
        return sum(
            sample.value
            for metric in CallCollector(
                client.app, SimpleNamespace(health_checks=Counter())
            ).collect()
            for sample in metric.samples
            if sample.name == "grpc_server_handled_total" and sample.labels["grpc_method"] == "Put"
        )

    client = Client()
    await client.known()
    before = handled()
    client.call(*[put(b"k")] * 4)
    assert client.backend.bursts[PUT] == 4
    assert handled() == before
    await client.settle()
    assert handled() == before + 4
