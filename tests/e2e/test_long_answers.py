"""Answers of megabytes arrive whole, by gRPC and as JSON."""

import json
import random
import urllib.request
from base64 import b64decode, b64encode

import pytest

from cluster.supervisor import LocalCluster
from etcdshim.pb import rpc_pb2 as pb
from etcdshim.pb.rpc_pb2_grpc import KVStub
from tests.compat.endpoints import channel

pytestmark = [pytest.mark.process, pytest.mark.slow]

KEY, END = b"long/", b"long0"
VALUES = {KEY + b"%04d" % i: random.Random(i).randbytes(2_000) for i in range(1_000)}


@pytest.fixture(scope="module")
def member(cluster: LocalCluster) -> str:
    """The address of one that has all of them."""
    endpoint = cluster.endpoints()[0]
    puts = [pb.RequestOp(request_put=pb.PutRequest(key=k, value=v)) for k, v in VALUES.items()]
    with channel(endpoint) as connection:
        for first in range(0, len(puts), 100):
            KVStub(connection).Txn(pb.TxnRequest(success=puts[first : first + 100]))
    return endpoint


def test_a_list_of_megabytes(member: str) -> None:
    request = pb.RangeRequest(key=KEY, range_end=END)
    with channel(member) as connection:
        stub = KVStub(connection)
        answer = stub.Range(request)
        parts = [part.range_response for part in stub.RangeStream(request)]
        nested = pb.TxnRequest(success=[pb.RequestOp(request_range=request)])
        in_txn = stub.Txn(nested).responses[0].response_range
    for kvs in (answer.kvs, in_txn.kvs, [kv for part in parts for kv in part.kvs]):
        assert {kv.key: kv.value for kv in kvs} == VALUES
    assert answer.count == in_txn.count == parts[-1].count == len(VALUES)


def test_the_same_as_json(member: str) -> None:
    asked = {"key": b64encode(KEY).decode(), "range_end": b64encode(END).decode()}
    url = f"http://{member}/v3/kv/range"
    with urllib.request.urlopen(url, json.dumps(asked).encode(), timeout=30) as reply:
        answer = json.load(reply)
    assert {b64decode(kv["key"]): b64decode(kv["value"]) for kv in answer["kvs"]} == VALUES
