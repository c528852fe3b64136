"""Each call is timed once, from its beginning to its end, by whichever way it is served."""

import asyncio
from collections import Counter

import pytest

from etcdshim.http2 import frames
from etcdshim.monitoring.metrics import HandlingTimes
from etcdshim.pb import rpc_pb2 as pb
from etcdshim.rpc.asgi import GrpcApp, GrpcError
from etcdshim.rpc.burst import BurstCalls
from etcdshim.rpc.local import serve
from etcdshim.rpc.unary import UnaryCalls
from tests.etcdshim.test_bursts import PUT, RANGE, Client, conversation, get, put

WAIT = 0.05


class Durations(list):
    def note(self, path, seconds, calls):
        self.extend([(path, seconds)] * calls)

    def paths(self):
        return Counter(path for path, _ in self)

    def long(self):
        return [seconds >= WAIT for _, seconds in self]


@pytest.mark.parametrize("calls", [BurstCalls, UnaryCalls])
async def test_all_that_were_begun_are_timed(calls):
    for seed in range(25):
        timed = Durations()
        (_, started, _), _ = await conversation(seed, calls, timed.note)
        assert timed.paths() == started, seed


@pytest.mark.parametrize("count", [1, 5])
@pytest.mark.parametrize("asked", [put(b"k"), put(b"k", prev_kv=True), get(b"k")])
@pytest.mark.parametrize("one_leaves", [False, True])
async def test_the_wait_for_the_backend_counts(asked, count, one_leaves):
    timed = Durations()
    client = Client(durations=timed.note)
    await client.known()
    timed.clear()
    streams = client.call(*[asked] * count)
    await asyncio.sleep(1.2 * WAIT)
    assert not timed
    if one_leaves:
        client.send(frames.frame(frames.RST_STREAM, 0, streams[0], bytes(4)))
    await client.settle()
    assert timed.long() == [True] * count
    assert max(seconds for _, seconds in timed) < 60


async def test_a_stream_is_timed_when_it_ends():
    timed = Durations()
    client = Client(durations=timed.note)
    (stream,) = client.call(pb.WatchRequest(create_request={"key": b"k"}))
    await asyncio.sleep(2 * WAIT)
    assert not timed
    client.send(frames.frame(frames.RST_STREAM, 0, stream, bytes(4)))
    await asyncio.sleep(0.01)
    await client.settle()
    assert (timed.paths(), timed.long()) == ({"/etcdserverpb.Watch/Watch": 1}, [True])


async def test_so_are_the_calls_of_the_gateway():
    timed = Durations()
    client = Client(durations=timed.note)
    calls = UnaryCalls(client.app)

    def ask(path, request):
        route, message = client.app.routes[path], request.SerializeToString()
        return asyncio.ensure_future(serve(calls, path, route, [], message, asyncio.Event().wait))

    with pytest.raises(GrpcError, match="key is not provided"):
        await ask(RANGE, get(b""))
    assert timed.paths() == {RANGE: 1}
    timed.clear()
    writing = ask(PUT, put(b"k"))
    await asyncio.sleep(2 * WAIT)
    await client.settle()
    await writing
    assert (timed.paths(), timed.long()) == ({PUT: 1}, [True])


async def test_and_those_that_come_by_asgi():
    timed = Durations()
    app = GrpcApp(Client().app.routes, None, durations=timed.note)
    headers = [(b"content-type", b"application/grpc")]
    scope = {"method": "POST", "path": PUT, "headers": headers}

    async def receive():
        await asyncio.sleep(1.2 * WAIT)
        return {"type": "http.disconnect"}

    await app({**scope, "extensions": {"http.response.trailers": {}}}, receive, asyncio.Queue().put)
    assert (timed.paths(), timed.long()) == ({PUT: 1}, [True])


def test_calls_that_end_together_count_each():
    times = HandlingTimes()
    times.note(PUT, 0.02, 5)
    times.note(PUT, 11, 1)
    (family,) = times.collect()
    found = {
        each.labels.get("le", each.name.rpartition("_")[2]): each.value
        for each in family.samples
        if each.labels["grpc_method"] == "Put"
    }
    assert [found[name] for name in ("0.01", "0.025", "10", "+Inf", "count")] == [0, 5, 5, 6, 6]
    assert found["sum"] == pytest.approx(11.1)
