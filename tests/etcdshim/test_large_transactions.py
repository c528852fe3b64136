"""Transactions of many operations: their answers and their cost."""

import random

import pytest

from etcdshim.api import convert, quota
from etcdshim.api.header import Headers
from etcdshim.memory_backend import MemoryBackend
from etcdshim.pb import rpc_pb2 as pb
from etcdshim.rpc.asgi import GrpcError
from racos.mvcc.command import DeleteResult, PutResult, TxnResult
from tests.etcdshim.fakes import make_server


@pytest.mark.parametrize("seed", range(5))
async def test_answers_that_are_alike_keep_their_places(seed):
    rng = random.Random(seed)
    kinds = PutResult(9, None), DeleteResult(8, 0, ()), DeleteResult(9, 1, ())
    results = [each for _ in range(12) for each in [rng.choice(kinds)] * rng.choice((1, 4, 5, 20))]
    result = TxnResult(9, True, (*results, TxnResult(0, True, tuple(results))))
    response = convert.Responses(Headers(MemoryBackend())).txn(result, {})
    one_by_one = [convert.answered(each, {}).responses[0] for each in results]
    assert (response.succeeded, response.header.revision) == (True, 9)
    assert response.responses[:-1] == one_by_one
    assert response.responses[-1].response_txn.responses == one_by_one


@pytest.mark.parametrize("value", [b"", bytes(1000)], ids=["empty", "large"])
def test_none_costs_more_than_its_size_says(value):
    puts = [{"request_put": {"key": bytes([key]), "value": value}} for key in range(128)]
    for request in (
        pb.TxnRequest(success=puts),
        pb.TxnRequest(failure=[{"request_txn": {"success": puts}}]),
    ):
        assert quota.txn_cost(request) <= quota.cost_max(request.ByteSize())


async def test_near_the_quota_the_exact_cost_counts():
    server = make_server(quota_bytes=20_000)
    request = pb.TxnRequest(success=[{"request_put": {"key": b"k", "value": bytes(5000)}}])
    assert quota.cost_max(request.ByteSize()) > 20_000
    assert (await server.txn(request)).succeeded


async def test_many_small_puts_cost_far_more_than_their_message():
    server = make_server(quota_bytes=20_000)
    request = pb.TxnRequest(success=[{"request_put": {"key": b"%d" % key}} for key in range(128)])
    assert request.ByteSize() < 2000
    with pytest.raises(GrpcError, match="database space exceeded"):
        await server.txn(request)
