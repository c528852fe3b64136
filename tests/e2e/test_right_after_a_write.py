"""One member has acknowledged a write, and the client's next call goes to another one, as with any
client that is given several endpoints. In etcd that one has the write by then, nearly always."""

import time
from contextlib import ExitStack
from itertools import permutations

import grpc
import pytest

from cluster.supervisor import LocalCluster
from etcdshim.pb import rpc_pb2 as pb
from etcdshim.pb.rpc_pb2_grpc import KVStub, MaintenanceStub, WatchStub
from tests.compat.endpoints import channel
from tests.e2e.calls import TIMEOUT

pytestmark = [pytest.mark.process, pytest.mark.slow]

KEY = b"right-after"


def hashed(member, _revision):
    return MaintenanceStub(member).HashKV(pb.HashKVRequest(), timeout=TIMEOUT).hash_revision


def hashed_there(member, revision):
    request = pb.HashKVRequest(revision=revision)
    return MaintenanceStub(member).HashKV(request, timeout=TIMEOUT).hash_revision


def hashed_whole(member, _revision):
    return MaintenanceStub(member).Hash(pb.HashRequest(), timeout=TIMEOUT).header.revision


def backed_up(member, _revision):
    first, *_ = MaintenanceStub(member).Snapshot(pb.SnapshotRequest(), timeout=TIMEOUT)
    return first.header.revision


def watched_from(member, _revision):
    create = pb.WatchRequest(create_request=pb.WatchCreateRequest(key=KEY))
    call = WatchStub(member).Watch(iter([create]), timeout=TIMEOUT)
    try:
        return next(call).header.revision
    finally:
        call.cancel()


def there(revision):
    return pb.RangeRequest(key=KEY, revision=revision, serializable=True)


def read_there(member, revision):
    return KVStub(member).Range(there(revision), timeout=TIMEOUT).kvs[0].mod_revision


def listed_there(member, revision):
    (part,) = KVStub(member).RangeStream(there(revision), timeout=TIMEOUT)
    return part.range_response.kvs[0].mod_revision


def read_there_in_a_transaction(member, revision):
    """As Go's `concurrency.NewSTM` reads every key but the first."""
    request = pb.TxnRequest(success=[pb.RequestOp(request_range=there(revision))])
    (answer,) = KVStub(member).Txn(request, timeout=TIMEOUT).responses
    return answer.response_range.kvs[0].mod_revision


CALLS = pytest.mark.parametrize(
    "call",
    [
        hashed,
        hashed_there,
        hashed_whole,
        backed_up,
        watched_from,
        read_there,
        listed_there,
        read_there_in_a_transaction,
    ],
)


def put(member):
    return KVStub(member).Put(pb.PutRequest(key=KEY), timeout=TIMEOUT).header.revision


@pytest.fixture(scope="module")
def three():
    """Of its own: a watcher that another test has left would keep a member up to date."""
    with LocalCluster(3) as running, ExitStack() as stack:
        yield [stack.enter_context(channel(each)) for each in running.endpoints()]


@CALLS
def test_another_member_has_it(three, call):
    for writer, other in permutations(three, 2):
        time.sleep(0.05)  # until all know that the last watcher is gone
        revision = put(writer)
        assert call(other, revision) == revision


def test_a_revision_that_nobody_has_is_refused(three):
    writer, other, _ = three
    with pytest.raises(grpc.RpcError, match="required revision is a future revision"):
        read_there(other, put(writer) + 1)


@pytest.fixture(scope="module")
def alone():
    """The last of three members, and the revision it has."""
    with LocalCluster(3) as cluster, channel(cluster.endpoints()[0]) as member:
        revision = put(member)
        for name in cluster.names[1:]:
            cluster.stop(name)
        yield member, revision


@CALLS
def test_a_member_without_a_majority_answers_from_what_it_has(alone, call):
    member, revision = alone
    assert call(member, revision) == revision
