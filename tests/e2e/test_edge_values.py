"""Whatever a request holds, it is carried out or refused: members go on, and can be backed up."""

import random
import re
from contextlib import ExitStack

import grpc
import pytest

from cluster.supervisor import LocalCluster
from etcdshim.pb import rpc_pb2 as pb
from etcdshim.pb.rpc_pb2_grpc import KVStub, MaintenanceStub
from racos.backup.source import Source
from racos.varint import varint
from tests.compat.endpoints import channel
from tests.e2e.backups import PATIENCE, racos, restore_into
from tests.e2e.edges import METHODS, request_for

pytestmark = [pytest.mark.process, pytest.mark.slow]

WAITS = re.compile("/(Lock|Campaign|Observe|Watch)$")
BROKEN = (grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.INTERNAL, grpc.StatusCode.DEADLINE_EXCEEDED)
# Those that leave something behind come more often.
PATHS = [path for path in METHODS if not re.search("AuthEnable|Defragment|Snapshot", path)]
PATHS += 3 * [path for path in PATHS if re.search("/(Put|Txn|Alarm|LeaseGrant|....Add)$", path)]
ANY_SIZE = [("grpc.max_receive_message_length", -1), ("grpc.max_metadata_size", 1 << 20)]


def connected(endpoint):
    return grpc.insecure_channel(endpoint, ANY_SIZE)


def send(to, path, request):
    waits = WAITS.search(path)
    try:
        list(
            to.unary_stream(path)(request.SerializeToString(), timeout=0.02 if waits else PATIENCE)
        )
    except grpc.RpcError as error:
        has_waited = waits and error.code() == grpc.StatusCode.DEADLINE_EXCEEDED
        if error.code() in BROKEN and not has_waited:
            pytest.fail(f"{path} {str(request)[:500]}: {error.details()}")


def keys_at(to, revision):
    everything = pb.RangeRequest(key=b"\0", range_end=b"\0", revision=revision)
    return list(KVStub(to).Range(everything, timeout=PATIENCE).kvs)


def test_after_extremes_in_every_field_all_members_answer_and_a_backup_is_whole(tmp_path):
    rng, file = random.Random(1), tmp_path / "backup.db"
    with LocalCluster(3) as cluster, ExitStack() as stack:
        members = [stack.enter_context(connected(each)) for each in cluster.endpoints()]
        for _ in range(3000):  # enough even if no lock or campaign gets in within its deadline
            path, member = rng.choice(PATHS), rng.choice(members)
            request = request_for(path, rng)
            send(member, path, request)
            if path.endswith("/Alarm") and request.alarm in (pb.NOSPACE, pb.CORRUPT):
                request.action = pb.AlarmRequest.DEACTIVATE  # or nothing more would be written
                send(member, path, request)
        for member in members:
            assert MaintenanceStub(member).Status(pb.StatusRequest(), timeout=PATIENCE).leader
        saved = racos("snapshot", "save", str(file), "--endpoint", cluster.endpoints()[0])
        assert saved.code == 0, saved
        with Source(file) as source:
            revision = source.state().revision
        held = keys_at(members[1], revision)
        assert revision > 100
        for name in cluster.names:
            assert "internal_error" not in cluster.log_path(name).read_text()
    restored = LocalCluster(1)
    restore_into(restored, file)
    with restored, connected(restored.endpoints()[0]) as member:
        assert keys_at(member, revision) == held


def nested(depth, value):
    """As bytes: Python's protobuf makes no such message."""
    put = pb.PutRequest(key=b"deep", value=value)
    data = pb.TxnRequest(success=[pb.RequestOp(request_put=put)]).SerializeToString()
    for tag in (b"\x22", b"\x12") * depth:  # request_txn, success
        data = tag + varint(len(data)) + data
    return data


def test_a_transaction_is_nested_as_deep_as_a_request_can_be(cluster):
    value = random.Random(1).randbytes(10_000)
    with channel(cluster.endpoints()[0]) as first, channel(cluster.endpoints()[1]) as second:
        txn = first.unary_unary("/etcdserverpb.KV/Txn")
        txn(nested(49, value), timeout=PATIENCE)
        with pytest.raises(grpc.RpcError, match="error unmarshalling request"):
            txn(nested(50, b"too deep"), timeout=PATIENCE)
        (kv,) = KVStub(second).Range(pb.RangeRequest(key=b"deep"), timeout=PATIENCE).kvs
        assert kv.value == value
        KVStub(second).DeleteRange(pb.DeleteRangeRequest(key=b"deep"))


def test_the_largest_request_that_is_allowed_is_carried_out_with_a_member_down():
    value = bytes(65 << 20)  # each of the two keeps all of it
    with LocalCluster(3, flags=(f"--max-request-bytes={66 << 20}",)) as cluster:
        cluster.kill("n3")
        with connected(cluster.endpoints()[0]) as one, connected(cluster.endpoints()[1]) as other:
            KVStub(one).Put(pb.PutRequest(key=b"small"), timeout=PATIENCE)
            KVStub(one).Put(pb.PutRequest(key=b"large", value=value), timeout=PATIENCE)
            assert [len(kv.value) for kv in keys_at(other, 3)] == [len(value), 0]
