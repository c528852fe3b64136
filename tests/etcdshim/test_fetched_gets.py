"""A get whose value is not in memory waits in the backend a second time."""

import pytest

from etcdshim.api import values
from etcdshim.http2 import frames
from etcdshim.memory_backend import MemoryBackend
from etcdshim.pb import rpc_pb2 as pb
from racos.errors import RequestTimedOut
from racos.mvcc.command import Put
from tests.etcdshim.test_bursts import Backend, Client, get

SIZE = 2000
COUNTS = pytest.mark.parametrize("count", [1, 4], ids=["alone", "burst"])


class Fetching(Backend):
    def __init__(self):
        super().__init__()
        self.fetches = []

    def fetch(self, value, done):
        self.fetches.append((self._values[value.digest], done))

    def give(self):
        for data, done in self.fetches:
            done(data)
        self.fetches.clear()


async def connected(**options):
    client = Client(Fetching(), **options)
    await client.known()
    for number in range(4):
        client.backend.do(Put(b"%d" % number, b"%d" % number * SIZE))
    return client


async def waiting(client, count, **fields):
    streams = client.call(*[get(b"%d" % number, **fields) for number in range(count)])
    await client.settle()
    assert client.open_calls == len(client.backend.fetches) == count
    return streams


def response(end):
    return pb.RangeResponse.FromString(end[2][5:])


@COUNTS
@pytest.mark.parametrize("fields", [{}, {"serializable": True}, {"limit": 1}], ids=str)
async def test_its_answer_is_all_of_the_moment_at_which_it_has_read(count, fields):
    client = await connected()
    streams, revision = await waiting(client, count, **fields), client.backend.revision
    client.backend.do(Put(b"0", b"later"))
    client.backend.give()
    ends = await client.settle()
    for number, stream in enumerate(streams):
        answer = response(ends[stream])
        assert (answer.header.revision, answer.kvs[0].value) == (revision, b"%d" % number * SIZE)
    assert client.open_calls == 0


async def test_who_fails_or_leaves_takes_no_other_with_it_and_gives_its_room_back(monkeypatch):
    monkeypatch.setattr(values, "FETCHED_BYTES", 32 * (4 * SIZE + 1))
    client = await connected()
    for _ in range(2):
        failing, leaving, *others = await waiting(client, 4)
        client.backend.fetches.pop(0)[1](RequestTimedOut())
        client.send(frames.reset(leaving, frames.CANCEL))
        assert client.open_calls == 2
        client.backend.give()
        ends = await client.settle()
        assert ends[failing][:2] == ("14", "etcdserver: request timed out")
        assert leaving not in ends
        assert [ends[stream][0] for stream in others] == ["0", "0"]


@COUNTS
async def test_who_was_told_that_time_is_up_is_told_nothing_else(count):
    client = await connected()
    streams = await waiting(client, count)
    for _, done in client.backend.fetches:
        done.args[-1].expire()
        done(RequestTimedOut())
    ends = await client.settle()
    assert [ends[stream][0] for stream in streams] == ["4"] * count
    assert client.app.counts.failed.total() == count


@COUNTS
async def test_without_room_it_keeps_its_options(count, monkeypatch):
    monkeypatch.setattr(values, "FETCHED_BYTES", 4 * SIZE)
    client = await connected()
    revision = client.backend.revision
    client.backend.do(Put(b"0", b"later"))
    streams = client.call(*[get(b"0", revision=revision)] * count)
    ends = await client.settle()
    assert {response(ends[stream]).kvs[0].value for stream in streams} == {b"0" * SIZE}


@COUNTS
async def test_it_is_timed_once_when_it_ends(count):
    timed = []
    client = await connected(durations=lambda _path, _seconds, calls: timed.append(calls))
    timed.clear()
    await waiting(client, count)
    assert sum(timed) == 0
    client.backend.give()
    assert sum(timed) == count


async def test_a_backend_that_can_only_load_goes_on_working(monkeypatch):
    monkeypatch.delattr(Fetching, "fetch")
    monkeypatch.delattr(MemoryBackend, "fetch")
    client = await connected()
    (stream,) = client.call(get(b"1"))
    assert response((await client.settle())[stream]).kvs[0].value == b"1" * SIZE
