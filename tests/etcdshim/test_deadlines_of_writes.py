"""The backend can tell how long who writes is going to wait, and giving up costs little."""

import pytest

from etcdshim.http2 import frames
from etcdshim.pb import rpc_pb2 as pb
from tests.etcdshim.test_bursts import Client, put
from tests.etcdshim.test_bursts_of_users import ANN, OK, Ann
from tests.etcdshim.test_waiting import time  # noqa: F401
from tests.micro.count import CallCount

TIMEOUT = (b"grpc-timeout", b"100S")
WRITES = {
    "put": [put(b"a")],
    "burst": [put(b"a"), put(b"b"), put(b"c")],
    "put with options": [put(b"a", prev_kv=True)],
    "deletion": [pb.DeleteRangeRequest(key=b"a")],
    "transaction": [pb.TxnRequest(success=[{"request_put": put(key)} for key in (b"a", b"b")])],
}


@pytest.mark.parametrize("requests", WRITES.values(), ids=WRITES)
@pytest.mark.parametrize("is_user", [False, True])
async def test_it_knows_the_time_that_is_left(time, requests, is_user):  # noqa: F811
    metadata = [TIMEOUT, *(ANN if is_user else ())]
    client = await Ann().set_up(metadata) if is_user else Client()
    await client.known(*metadata)
    streams = client.call(*[(request, metadata) for request in requests])
    await time.go(30)
    [(_, waiting)] = client.backend.writes
    assert (waiting.seconds_left(), waiting.transit_seconds) == (70, 0)
    ends = await client.settle()
    assert {ends[stream][0] for stream in streams} == {OK}


@pytest.mark.parametrize("size", [1, 100_000])
@pytest.mark.parametrize("options", [{}, {"prev_kv": True}])
async def test_the_time_runs_while_the_request_is_on_its_way(time, size, options):  # noqa: F811
    client = Client()
    await time.go(1)
    data = client.frames(put(b"a", bytes(size), **options), [TIMEOUT])
    client.send(data[:-1])
    await time.go(30)
    client.send(data[-1:])
    [(_, waiting)] = client.backend.writes
    assert (waiting.seconds_left(), waiting.transit_seconds) == (70, 30)
    assert (await client.settle())[client.stream][0] == OK


async def test_to_give_a_call_up_costs_less_than_to_begin_it():
    """Else a member that has once been too slow does nothing else any more."""
    client = Client()
    await client.known(TIMEOUT)
    data = client.frames(put(b"a"), [TIMEOUT])
    with CallCount() as begun:
        client.send(data)
    with CallCount() as given_up:
        client.send(frames.reset(client.stream, frames.CANCEL))
    assert client.open_calls == 0
    assert 0 < given_up.functions.total() < begun.functions.total()
