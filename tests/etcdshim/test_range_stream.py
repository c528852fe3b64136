"""RangeStream: a list in parts says what Range says in one."""

import asyncio
from random import Random
from typing import cast

import pytest

from etcdshim.api.range_stream import PART_BYTES
from etcdshim.api.services import Services
from etcdshim.limits import Limits
from etcdshim.memory_backend import MemoryBackend
from etcdshim.pb import rpc_pb2 as pb
from etcdshim.rpc.asgi import GrpcError, Stream, Streaming
from tests.etcdshim.fakes import FakeStream, Server, make_server

PATH = "/etcdserverpb.KV/RangeStream"
ALL = {"key": b"k", "range_end": b"l"}


def begin(server: Server, request: pb.RangeRequest) -> tuple[FakeStream, asyncio.Task[None]]:
    route = server.services.routes()[PATH]
    assert isinstance(route, Streaming)
    stream = FakeStream()
    stream.requests.put_nowait(request)
    return stream, asyncio.ensure_future(route.handler(cast(Stream, stream)))  # type: ignore[arg-type]


def part_of(answer: bytes) -> pb.RangeResponse:
    return pb.RangeStreamResponse.FromString(answer).range_response


def parts_of(stream: FakeStream) -> list[pb.RangeResponse]:
    return [part_of(stream.answers.get_nowait()) for _ in range(stream.answers.qsize())]


async def in_parts(server: Server, **fields: object) -> list[pb.RangeResponse]:
    stream, call = begin(server, pb.RangeRequest(**fields))  # type: ignore[arg-type]
    await asyncio.wait_for(call, 10)
    return parts_of(stream)


def joined(parts):
    return pb.RangeResponse.FromString(b"".join(part.SerializeToString() for part in parts))


async def filled(count: int, size: int = 8) -> Server:
    server = make_server()
    for number in range(count):
        await server.put(b"k%05d" % number, b"v" * size)
    return server


@pytest.mark.parametrize("target", pb.RangeRequest.SortTarget.keys())
async def test_all_parts_together_are_the_answer_of_range(target: str) -> None:
    draw = Random(7)
    server = await filled(700)
    for number in draw.sample(range(700), 60):
        await server.put(b"k%05d" % number, b"newer")
    for _ in range(60):
        first, last = sorted(draw.sample(range(-5, 720), 2))
        fields = {
            "key": b"k%05d" % max(first, 0),
            "range_end": draw.choice([b"k%05d" % last, b"\0", b""]),
            "limit": draw.choice([0, 0, 1, 9, 10, 11, 300, 9999]),
            "revision": draw.choice([0, 0, 300, 720]),
            "keys_only": draw.random() < 0.2,
            "count_only": draw.random() < 0.2,
            "sort_order": draw.choice(["NONE", "ASCEND"] if target == "KEY" else ["NONE"]),
            "sort_target": target,
        }
        whole = await server.range(pb.RangeRequest(**fields))  # type: ignore[arg-type]
        parts = await in_parts(server, **fields)
        assert joined(parts) == whole, fields
        for part in parts[:-1]:
            assert part.kvs
            assert not part.HasField("header")
            assert (part.count, part.more) == (0, False)


@pytest.mark.parametrize("target", ["KEY", "MOD"])
async def test_the_first_keys_are_there_at_once_and_no_part_is_large(target: str) -> None:
    server = await filled(600, 4096)
    parts = await in_parts(server, **ALL, sort_target=target)
    assert len(parts[0].kvs) == 10
    assert max(part.ByteSize() for part in parts) < 2 * PART_BYTES
    assert len(parts) < 30


@pytest.mark.parametrize("now", [0, -1])
async def test_a_slow_reader_sees_one_revision_whatever_is_written(now: int) -> None:
    server = await filled(100)
    whole = await server.range(pb.RangeRequest(**ALL))  # type: ignore[arg-type]
    stream, call = begin(server, pb.RangeRequest(**ALL, revision=now))  # type: ignore[arg-type]
    merged = part_of(await stream.answers.get())
    stream.reading.clear()
    for number in range(100):
        await server.put(b"k%05d" % number, b"changed")
        await server.put(b"k%05d+" % number, b"new")
    assert stream.answers.qsize() <= 2, "nothing gathers for a reader who does not read"
    stream.reading.set()
    await asyncio.wait_for(call, 10)
    for part in parts_of(stream):
        merged.MergeFrom(part)
    assert merged == whole


@pytest.mark.parametrize("target", ["KEY", "MOD"])
async def test_a_compaction_meanwhile_ends_the_list(target) -> None:
    server = await filled(100)
    stream, call = begin(server, pb.RangeRequest(**ALL, sort_target=target))
    await stream.answers.get()
    stream.reading.clear()
    last = await server.put(b"k", b"")
    compaction = pb.CompactionRequest(revision=last.header.revision)
    await server.call("/etcdserverpb.KV/Compact", compaction)
    stream.reading.set()
    with pytest.raises(GrpcError) as caught:
        await asyncio.wait_for(call, 10)
    assert caught.value.message == "etcdserver: mvcc: required revision has been compacted"


@pytest.mark.parametrize(
    ("fields", "code", "text"),
    [
        ({}, 3, "etcdserver: key is not provided"),
        ({"key": b"k", "sort_order": 9}, 3, "etcdserver: invalid sort option"),
        ({"sort_order": 2, **ALL}, 12, "RangeStream does not support custom sort orders"),
        (
            {"sort_order": 1, "sort_target": 1, **ALL},
            12,
            "RangeStream does not support custom sort orders",
        ),
        ({"max_mod_revision": 9, **ALL}, 12, "RangeStream does not support revision filters"),
        ({"revision": 99, **ALL}, 11, "etcdserver: mvcc: required revision is a future revision"),
    ],
)
async def test_what_is_refused(fields: dict[str, object], code: int, text: str) -> None:
    with pytest.raises(GrpcError) as caught:
        await in_parts(make_server(), **fields)
    assert (caught.value.code, caught.value.message) == (code, text)


@pytest.mark.parametrize("target", ["KEY", "MOD"])
@pytest.mark.parametrize("small", [0, 200])
@pytest.mark.parametrize("less", [0, 1, 7])
async def test_no_part_is_large_where_large_values_begin(target, small, less):
    server = await filled(small)
    for number in range(12):
        await server.put(b"kz%02d" % number, bytes([number]) * 300_000)
    fields = {**ALL, "sort_target": target, "limit": less and small + 12 - less}
    parts = await in_parts(server, **fields)
    assert max(part.ByteSize() for part in parts) < 2 * PART_BYTES
    assert joined(parts) == await server.range(pb.RangeRequest(**fields))


async def test_a_value_that_is_larger_than_a_part_comes_alone():
    parts = await in_parts(await filled(3, 2 * PART_BYTES + 1), **ALL)
    assert [len(part.kvs) for part in parts] == [1, 1, 1]


@pytest.mark.parametrize("size", [7000, 60_000])
async def test_parts_grow_until_they_are_full(size):
    parts = await in_parts(await filled(5 * PART_BYTES // size, size), **ALL)
    assert 0.9 * PART_BYTES < parts[-2].ByteSize() <= PART_BYTES


@pytest.mark.parametrize("more", [{}, {"limit": 15}, {"keys_only": True}])
async def test_coded_values_are_sorted_as_range_sorts_them(more):
    server, draw = make_server(inline_limit=100), Random(1)
    for number in range(40):
        await server.put(b"k%02d" % number, draw.randbytes(5000))
    fields = {**ALL, "sort_target": "VALUE", **more}
    assert joined(await in_parts(server, **fields)) == await server.range(pb.RangeRequest(**fields))


async def test_a_list_by_value_that_range_could_not_hold_is_refused():
    backend = MemoryBackend(inline_limit=100)
    server = Server(backend, Services(backend, Limits(answer_bytes=10_000)))
    for number in range(20):
        await server.put(b"k%02d" % number, bytes(1000))
    assert joined(await in_parts(server, **ALL, sort_target="MOD")).count == 20
    with pytest.raises(GrpcError, match="larger than max"):
        await in_parts(server, **ALL, sort_target="VALUE")


@pytest.mark.parametrize("target", ["KEY", "MOD"])
async def test_the_revision_of_the_last_compaction_can_be_listed(target):
    server = await filled(30)
    await server.compact(server.backend.revision)
    assert len(joined(await in_parts(server, **ALL, sort_target=target)).kvs) == 30
