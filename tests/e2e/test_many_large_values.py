"""One request about more large values than a member fetches at a time."""

from contextlib import ExitStack

import pytest

from cluster.supervisor import LocalCluster
from etcdshim.pb import rpc_pb2 as pb
from etcdshim.pb.rpc_pb2_grpc import KVStub
from racos.node.fragments.values import FETCHES_MAX
from tests.compat.endpoints import channel
from tests.compat.requests import put_op, range_op
from tests.e2e.backups import PATIENCE

pytestmark = [pytest.mark.process, pytest.mark.slow]

COUNT = FETCHES_MAX + 500


def value_of(number):
    return b"%05d" % (COUNT - number) * 500


@pytest.fixture(scope="module")
def members():
    with LocalCluster(3) as cluster, ExitStack() as stack:
        with channel(cluster.endpoints()[0]) as first:
            for start in range(0, COUNT, 100):
                puts = [put_op(b"k%05d" % n, value_of(n)) for n in range(start, start + 100)]
                KVStub(first).Txn(pb.TxnRequest(success=puts), timeout=PATIENCE)
        for name in cluster.names:  # nothing is in memory
            cluster.stop(name)
        cluster.start_all()
        cluster.wait_ready(PATIENCE)
        yield [KVStub(stack.enter_context(channel(each))) for each in cluster.endpoints()]


def below(literal):
    target, result = pb.Compare.VALUE, pb.Compare.LESS
    return [pb.Compare(key=b"k", range_end=b"l", target=target, result=result, value=literal)]


def test_they_are_sorted_by_value(members):
    request = pb.RangeRequest(key=b"k", range_end=b"l", limit=1)
    request.sort_target, request.sort_order = request.VALUE, request.ASCEND
    (kv,) = members[2].Range(request, timeout=PATIENCE).kvs
    assert (kv.key, kv.value) == (b"k%05d" % (COUNT - 1), value_of(COUNT - 1))


@pytest.mark.parametrize("operation", [range_op(b"a"), put_op(b"a")], ids=["read", "write"])
def test_a_guard_orders_all_of_them(members, operation):
    for literal, holds in ((b"2", True), (value_of(0), False)):
        request = pb.TxnRequest(compare=below(literal), success=[operation], failure=[operation])
        assert members[1].Txn(request, timeout=PATIENCE).succeeded == holds
    for member in members:
        member.Put(pb.PutRequest(key=b"after"), timeout=PATIENCE)
