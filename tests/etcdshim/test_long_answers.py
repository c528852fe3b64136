"""Answers that are made piece by piece are those that protobuf makes at once."""

import asyncio
from dataclasses import replace

import pytest

from etcdshim.api import convert, long_answers
from etcdshim.api.header import Headers
from etcdshim.api.services import Services
from etcdshim.limits import Limits
from etcdshim.memory_backend import MemoryBackend
from etcdshim.pb import rpc_pb2 as pb
from etcdshim.rpc.asgi import GrpcError
from racos.mvcc.command import (
    DeleteRange,
    DeleteResult,
    Put,
    Range,
    RangeResult,
    SortOrder,
    SortTarget,
    Txn,
)
from racos.mvcc.steps import finish
from tests.etcdshim.fakes import Server

KEYS = 3000
ALL = Range(b"k", b"l")
EMPTYING = DeleteRange(b"k", b"l", prev_kv=True)
BY_VALUE = ALL._replace(sort_target=SortTarget.VALUE, sort_order=SortOrder.DESCEND, limit=2900)
ASKED = {
    "list": ALL._replace(limit=2900),
    "list by value": BY_VALUE,
    "deletion": EMPTYING,
    "deletion in a transaction": Txn((), (Put(b"a", prev_kv=True), EMPTYING, Range(b"a")), ()),
    "nested": Txn((), (Txn((), (Txn(), BY_VALUE, Put(b"k0001", prev_kv=True)), ()),), ()),
    "many short lists": Txn((), (ALL._replace(limit=400, keys_only=True),) * 8, ()),
}


@pytest.mark.parametrize("asked", ASKED.values(), ids=ASKED)
async def test_the_same_message_and_others_go_on_meanwhile(asked):
    backend = MemoryBackend(inline_limit=100)
    for number in range(KEYS):
        size = 400_000 if number % 400 < 3 else 7 * number % 150
        await backend.propose(Put(b"k%04d" % number, bytes([number % 251]) * size))
    result = backend.range(asked) if isinstance(asked, Range) else await backend.propose(asked)
    headers = Headers(backend)
    responses, coded = convert.Responses(headers), convert.coded_values(result)
    make = {RangeResult: responses.range, DeleteResult: responses.delete}.get(
        type(result), responses.txn
    )
    expected = make(result, dict(zip(coded, await backend.load(coded), strict=True)))

    assert long_answers.is_long(result)
    header = headers.encoded(result.revision)
    work, turns = asyncio.ensure_future(long_answers.answer(backend, header, result)), 0
    while not work.done():
        await asyncio.sleep(0)
        turns += 1
    assert type(expected).FromString(work.result().SerializeToString()) == expected
    assert turns > KEYS // 512
    assert max(map(len, work.result().parts)) < 1_500_000


@pytest.mark.parametrize(
    "asked",
    [ALL, ALL._replace(limit=100), ALL._replace(keys_only=True), ALL._replace(revision=KEYS - 5)],
    ids=["all", "page", "names", "old"],
)
async def test_a_list_in_key_order_is_answered_from_its_records(asked, monkeypatch):
    backend = MemoryBackend(inline_limit=100)
    for number in range(KEYS):
        await backend.propose(Put(b"k%04d" % number, bytes(number % 90)))
    expected = [backend.range(asked._replace(key=b"k%04d" % n, range_end=b"")) for n in range(KEYS)]
    kvs = [kv._asdict() for result in expected for kv in result.kvs][: asked.limit or None]

    monkeypatch.setattr(
        "racos.mvcc.listing.decode_records", lambda keys, _: keys and pytest.fail("decoded")
    )
    for result in (backend.range(asked), finish(backend.range_in_steps(asked))):
        parts = await long_answers.keys(backend, convert.KVS_TAG, result.kvs)
        assert b"".join(parts) == pb.RangeResponse(kvs=kvs).SerializeToString()


EVERYTHING = {"key": b"k", "range_end": b"l"}
ONE_BY_ONE = [{"request_range": {"key": b"k%04d" % number}} for number in range(100)]
TOO_MUCH = {
    "list": lambda server: server.range(pb.RangeRequest(**EVERYTHING)),
    "sorted list": lambda server: server.range(pb.RangeRequest(**EVERYTHING, sort_order=2)),
    "by value": lambda server: server.range(pb.RangeRequest(**EVERYTHING, sort_target=4)),
    "many gets": lambda server: server.txn(pb.TxnRequest(success=ONE_BY_ONE)),
    "nested gets": lambda server: server.txn(
        pb.TxnRequest(success=[{"request_txn": {"success": ONE_BY_ONE}}])
    ),
    "list behind a put": lambda server: server.call(
        "/etcdserverpb.KV/Txn",
        pb.TxnRequest(
            success=[
                {"request_put": {"key": b"a"}},
                {"request_range": {"key": b"k", "range_end": b"l"}},
            ]
        ),
    ),
    "deletion": lambda server: server.call(
        "/etcdserverpb.KV/DeleteRange", pb.DeleteRangeRequest(**EVERYTHING, prev_kv=True)
    ),
}


@pytest.mark.parametrize("ask", TOO_MUCH.values(), ids=TOO_MUCH)
async def test_an_answer_that_no_message_holds_is_refused_before_values_are_fetched(
    ask, monkeypatch
):
    size = sum(5 + 7 * number for number in range(100))

    async def filled(answer_bytes):
        backend = MemoryBackend(inline_limit=300)
        for number in range(100):
            await backend.propose(Put(b"k%04d" % number, bytes(7 * number)))
        return Server(backend, Services(backend, replace(Limits(), answer_bytes=answer_bytes)))

    await ask(await filled(size))
    server = await filled(size - 1)
    for name in ("cached", "load"):
        monkeypatch.setattr(MemoryBackend, name, lambda *_: pytest.fail("fetched"))
    with pytest.raises(GrpcError) as caught:
        await ask(server)
    text = f"grpc: trying to send message larger than max ({size} vs. {size - 1})"
    assert (caught.value.code, caught.value.message) == (8, text)
