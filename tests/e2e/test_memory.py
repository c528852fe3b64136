"""What members keep in memory, seen from outside."""

import random
from contextlib import ExitStack

import pytest

from cluster.supervisor import LocalCluster
from etcdshim.pb import rpc_pb2 as pb
from etcdshim.pb.rpc_pb2_grpc import KVStub
from tests.compat.endpoints import channel
from tests.compat.requests import put_op

pytestmark = [pytest.mark.process, pytest.mark.slow]

MIB = 1 << 20


def stubs(cluster, stack):
    return [KVStub(stack.enter_context(channel(each))) for each in cluster.endpoints()]


@pytest.mark.parametrize(
    ("flags", "kept", "fetched_again"),
    [
        ((), 64, 72),
        ((f"--value-cache-bytes={80 * MIB}",), 72, 0),
        (("--value-cache-bytes=0",), 0, 72),
    ],
    ids=["usual", "larger", "none"],
)
def test_values_are_fetched_again_unless_the_cache_has_room_for_all(flags, kept, fetched_again):
    values = {b"k%03d" % number: random.Random(number).randbytes(MIB) for number in range(72)}
    with LocalCluster(3, flags=flags) as cluster, ExitStack() as stack:
        writer, reader, _ = stubs(cluster, stack)
        for key, value in values.items():
            writer.Put(pb.PutRequest(key=key, value=value), timeout=20)
        misses = []
        for _ in range(2):
            for key, value in values.items():
                assert reader.Range(pb.RangeRequest(key=key), timeout=20).kvs[0].value == value
            misses.append(cluster.figure(cluster.names[1], "racos_value_cache_misses_total"))
        assert misses[1] - misses[0] == fetched_again
        assert cluster.figure(cluster.names[1], "racos_value_cache_bytes") == kept * MIB


def test_a_large_value_among_small_ones_does_not_keep_them_in_memory():
    """They reach the other members in one frame, 120 MB in all. The writer has no such frames."""
    puts = [put_op(b"k%d" % number, bytes(2000 if number else 2100)) for number in range(120)]
    with LocalCluster(3) as cluster, ExitStack() as stack:
        writer, *_ = stubs(cluster, stack)
        for _ in range(500):
            writer.Txn(pb.TxnRequest(success=puts), timeout=20)
        own, *others = [
            cluster.figure(name, "process_resident_memory_bytes") for name in cluster.names
        ]
        assert max(others) < own + 60 * MIB
