"""Reads that may outlast a compaction have their values kept, until they end in whatever way."""

import asyncio
from contextlib import contextmanager

import pytest

from etcdshim.api.services import Services
from etcdshim.memory_backend import MemoryBackend
from etcdshim.pb import rpc_pb2 as pb
from etcdshim.rpc.asgi import GrpcError
from etcdshim.watches import session
from racos.errors import RequestTimedOut
from tests.etcdshim.fakes import FakeStream, Server
from tests.etcdshim.test_range_stream import ALL, in_parts


class Keeping(MemoryBackend):
    def __init__(self):
        super().__init__(inline_limit=10)
        self.readers, self.kept, self.failure = 0, set(), None

    @contextmanager
    def keeping_values(self):
        self.readers += 1
        try:
            yield
        finally:
            self.readers -= 1

    def cached(self, _value):
        return None

    def range_in_steps(self, command):
        self.kept.add(self.readers > 0)
        return super().range_in_steps(command)

    async def load(self, values, **options):
        self.kept.add(self.readers > 0)
        if self.failure:
            raise self.failure
        return await super().load(values, **options)


def backup(server):
    stream = FakeStream()
    stream.requests.put_nowait(pb.SnapshotRequest())
    return server.services.routes()["/etcdserverpb.Maintenance/Snapshot"].handler(stream)


READS = {
    "backup": backup,
    "list": lambda server: server.range(pb.RangeRequest(**ALL)),
    "sorted stream": lambda server: in_parts(server, **ALL, sort_target="MOD"),
    "transaction": lambda server: server.txn(pb.TxnRequest(success=[{"request_range": ALL}])),
    "deletion": lambda server: server.call(
        "/etcdserverpb.KV/DeleteRange", pb.DeleteRangeRequest(**ALL, prev_kv=True)
    ),
}


async def filled(count):
    backend = Keeping()
    server = Server(backend, Services(backend))
    for number in range(count):
        await server.put(b"k%04d" % number, b"%020d" % number)
    return server, backend


@pytest.mark.parametrize("count", [3, 40, 1100])
@pytest.mark.parametrize("read", READS)
async def test_values_are_kept_while_they_are_loaded(read, count):
    server, backend = await filled(count)
    await READS[read](server)
    assert (backend.kept, backend.readers) == ({True}, 0)


@pytest.mark.parametrize("failure", [RequestTimedOut, asyncio.CancelledError])
@pytest.mark.parametrize("read", READS)
async def test_a_read_that_fails_keeps_nothing(read, failure):
    server, backend = await filled(40)
    backend.failure = failure
    with pytest.raises((GrpcError, asyncio.CancelledError)):
        await READS[read](server)
    assert (backend.kept, backend.readers) == ({True}, 0)


async def test_the_values_of_a_large_revision_are_kept_for_a_watcher():
    server, backend = await filled(300)
    async with server.watch() as client:
        await client.create(**ALL, prev_kv=True)
        await server.delete(b"k", b"l")
        assert len((await client.next()).events) == 300
    assert (backend.kept, backend.readers) == ({True}, 0)


async def test_a_slow_watcher_gets_what_was_queued_though_its_values_are_gone(monkeypatch):
    monkeypatch.setattr(session, "QUEUED_SECONDS", 0)
    server, backend = await filled(0)
    values = [b"%020d" % number for number in range(6)]
    async with server.watch() as client:
        await client.create(**ALL)
        for _ in range(2):
            client.stream.reading.clear()
            for number, value in enumerate(values):
                backend.failure = RequestTimedOut if number == 2 else None  # for a moment
                await server.put(b"k", value)
                assert not await client.settle()
            assert not backend.readers
            backend.failure = RequestTimedOut
            client.stream.reading.set()
            assert [each.events[0].kv.value for each in await client.settle()] == values


async def test_a_slow_watcher_that_leaves_leaves_no_task():
    server, _ = await filled(0)
    before = asyncio.all_tasks()
    async with server.watch() as client:
        await client.create(**ALL)
        client.stream.reading.clear()
        for _ in range(3):
            await server.put(b"k", bytes(20))
            await client.settle()
    await client.settle()
    assert asyncio.all_tasks() <= before
