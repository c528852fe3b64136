"""Members with little bandwidth between them use it for their work, not to say things again."""

import random
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import grpc
import pytest

from etcdshim.pb import rpc_pb2 as pb
from etcdshim.pb.rpc_pb2_grpc import KVStub
from tests.compat.endpoints import channel
from tests.robustness.networks import NetworkedCluster
from tests.timing import TooLong, assert_time

pytestmark = [pytest.mark.process, pytest.mark.slow]

PATIENCE = 20.0
# A full queue drops packets, and a member may then be silent for more than half a second.
FLAGS = ["--suspect-after=1s"]
VALUE = random.Random(1).randbytes(700_000)
KEYS = [b"%d" % number for number in range(4)]


def in_time(call, request):
    try:
        return call(request, PATIENCE)
    except grpc.RpcError as error:
        if error.details() == "etcdserver: request timed out":
            raise TooLong(error.details()) from None
        raise


def test_values_that_take_a_second_on_the_way_are_written_and_read() -> None:
    """The least would be 1.5 bytes sent for each byte: a half to each member, and one to read."""
    with NetworkedCluster(3, 1, FLAGS) as cluster, ThreadPoolExecutor(len(KEYS)) as pool:
        cluster.narrow(20)
        with channel(cluster.endpoint("n1")) as to:
            puts = [pb.PutRequest(key=key, value=key + VALUE) for key in KEYS]
            list(pool.map(partial(in_time, KVStub(to).Put), puts))
        with channel(cluster.endpoint("n2")) as to:
            found = in_time(KVStub(to).Range, pb.RangeRequest(key=b"0", range_end=b":"))
        assert [kv.value for kv in found.kvs] == [put.value for put in puts]
        figures = cluster._figures("n1")
        sent = sum(each for name, each in figures.items() if "peer_sent_bytes" in name)
    assert figures["racos_batches_held_up_total"] > 0
    assert_time(sent / len(VALUE) / len(KEYS), 6, "bytes sent for each byte")
