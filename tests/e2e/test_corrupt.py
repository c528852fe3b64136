"""Members that compare themselves: one whose disk says something else is found and named."""

import http.client
import json
import time
from collections.abc import Iterator

import pytest

from cluster.supervisor import LocalCluster
from etcdshim.pb import rpc_pb2 as pb
from etcdshim.pb.rpc_pb2_grpc import KVStub
from racos.mvcc.command import KeyValue, Put
from racos.mvcc.encoding import LIVE, decode_record, encode_record
from racos.mvcc.store import Store
from racos.storage.index import Index
from racos.storage.staging import INDEX_FOLDER
from tests.compat.endpoints import channel
from tests.e2e.backups import etcdctl
from tests.e2e.test_origin import logged
from tests.robustness.test_two_members import go_on_alone
from tests.timing import assert_time

pytestmark = [pytest.mark.process, pytest.mark.slow]

PATIENCE = 30.0


@pytest.fixture
def cluster() -> Iterator[LocalCluster]:
    with LocalCluster(3, flags=("--corrupt-check-time=300ms",)) as running:
        yield running


def until(cluster: LocalCluster, name: str, figure: str, least: float) -> None:
    """Wait for a figure of a member."""
    deadline = time.monotonic() + PATIENCE
    while (cluster.figure(name, figure) or 0.0) < least:
        assert time.monotonic() < deadline, f"{figure} of {name} below {least} for {PATIENCE} s"
        time.sleep(0.05)


def opened(cluster: LocalCluster, name: str) -> Index:
    """The index of a stopped member."""
    directory = cluster.data_path(name)
    fields = json.loads((directory / "identity.json").read_bytes())
    member_id, cluster_id = int(fields["member_id"], 16), int(fields["cluster_id"], 16)
    return Index(directory / INDEX_FOLDER, member_id=member_id, cluster_id=cluster_id)


def close(index: Index) -> None:
    index.commit()
    index.durable(0)
    index.close()


def spoil(cluster: LocalCluster, name: str, key: bytes) -> None:
    """Change a value in a stopped member's index, where no checksum tells."""
    index = opened(cluster, name)
    data = index.get(LIVE + key)
    assert data is not None
    record: KeyValue = decode_record(key, data)
    index.put(LIVE + key, encode_record(record._replace(value=b"rotten")))
    close(index)


def change(cluster: LocalCluster, name: str, key: bytes) -> None:
    """Have a stopped member's index hold a write that nobody else has, sound in itself."""
    index = opened(cluster, name)
    store = Store(index)
    store.apply(Put(key, b"rotten"))
    store.commit()
    close(index)


def test_a_member_with_another_value_takes_the_right_one(cluster: LocalCluster) -> None:
    """What was changed while it was stopped, with its checksum mended, is found and replaced."""
    endpoints = f"--endpoints={','.join(cluster.endpoints())}"
    for number in range(20):
        etcdctl(endpoints, "put", f"k{number}", "right")
    victim = cluster.names[1]
    until(cluster, victim, "racos_audits_total", 2)
    assert cluster.figure(victim, "racos_audits_differing_total") == 0

    cluster.stop(victim)
    spoil(cluster, victim, b"k7")
    started = time.monotonic()
    cluster.start(victim)
    while "state.proven" not in cluster.log_path(victim).read_text():
        assert_time(time.monotonic() - started, 10.0, "until its state is proven, s")
        time.sleep(0.05)
    with channel(cluster.endpoint(victim)) as open_channel:
        kv = KVStub(open_channel)  # type: ignore[no-untyped-call]
        request = pb.RangeRequest(key=b"k7", serializable=True)
        assert kv.Range(request).kvs[0].value == b"right"
        kv.Put(pb.PutRequest(key=b"k7", value=b"new"))
    assert "state.wrong" in cluster.log_path(victim).read_text()
    hashes = etcdctl(endpoints, "endpoint", "hashkv").splitlines()
    assert len({line.split(", ")[1] for line in hashes}) == 1
    assert etcdctl(endpoints, "alarm", "list") == ""


def test_two_members_that_differ_stop_writes_until_the_third_decides(
    cluster: LocalCluster,
) -> None:
    for number in range(20):
        etcdctl(f"--endpoints={cluster.endpoint('n1')}", "put", f"k{number}", "right")
    cluster.stop("n3")
    cluster.stop("n2")
    change(cluster, "n2", b"k7")
    cluster.start("n2")
    until(cluster, "n1", "racos_alarms", 1)
    both = f"--endpoints={cluster.endpoint('n1')}"
    assert etcdctl(both, "alarm", "list") == "alarm:CORRUPT \n"
    with channel(cluster.endpoint("n1")) as open_channel:
        kv = KVStub(open_channel)  # type: ignore[no-untyped-call]
        assert kv.Range(pb.RangeRequest(key=b"k7")).kvs[0].value == b"right"
        with pytest.raises(Exception, match="etcdserver: corrupt cluster"):
            kv.Put(pb.PutRequest(key=b"k7"))
    connection = http.client.HTTPConnection(cluster.endpoint("n1"), timeout=PATIENCE)
    connection.request("GET", "/health")
    answer = connection.getresponse()
    assert answer.status == 503
    assert json.loads(answer.read()) == {"health": "false", "reason": "ALARM CORRUPT"}
    connection.close()

    cluster.start("n3")
    cluster.wait_ready()
    deadline = time.monotonic() + PATIENCE
    while etcdctl(both, "alarm", "list"):
        assert time.monotonic() < deadline
        time.sleep(0.1)
    for name in cluster.names:
        assert etcdctl(f"--endpoints={cluster.endpoint(name)}", "get", "k7") == "k7\nright\n"


def test_a_third_that_needs_a_copy_gets_that_of_the_member_that_is_left_running() -> None:
    flags = ("--corrupt-check-time=300ms", "--history-bytes=65536", "--segment-bytes=65536")
    with LocalCluster(3, flags=flags) as cluster:
        right = f"--endpoints={cluster.endpoint('n2')}"
        cluster.stop("n3")
        with channel(cluster.endpoint("n2")) as open_channel:
            kv = KVStub(open_channel)
            kv.Put(pb.PutRequest(key=b"k7", value=b"right"), timeout=PATIENCE)
            for _ in range(300):
                kv.Put(pb.PutRequest(key=b"filler", value=bytes(2000)), timeout=PATIENCE)
        for name in ("n1", "n2"):
            until(cluster, name, "racos_log_floor", 300)
        cluster.stop("n1")
        change(cluster, "n1", b"k7")
        cluster.start("n1")
        until(cluster, "n2", "racos_alarms", 1)
        cluster.start("n3")
        logged(cluster, "n3", "state.abandoned")
        cluster.stop("n1")
        logged(cluster, "n3", "state.taken")
        cluster.wait_ready(names=["n2", "n3"])
        for _ in range(20):  # longer than a member takes to raise the alarm again
            etcdctl(right, "put", "a", "b")
            time.sleep(0.06)
        cluster.start("n1")
        logged(cluster, "n1", "state.taken")
        cluster.wait_ready()
        for name in cluster.names:
            assert etcdctl(f"--endpoints={cluster.endpoint(name)}", "get", "k7") == "k7\nright\n"


def test_of_two_members_that_differ_one_goes_on_alone() -> None:
    large = b"x" * 9000
    with LocalCluster(2, flags=("--corrupt-check-time=300ms",)) as cluster:
        right = f"--endpoints={cluster.endpoint('n2')}"
        etcdctl(right, "put", "k7", large.decode())
        cluster.stop("n1")
        change(cluster, "n1", b"k7")
        cluster.start("n1")
        until(cluster, "n2", "racos_alarms", 1)
        for name in cluster.names:
            cluster.stop(name)
        go_on_alone(cluster, "n2")
        etcdctl(right, "put", "a", "b")
        assert etcdctl(right, "get", "k7", "--print-value-only").encode() == large + b"\n"
        assert etcdctl(right, "alarm", "list") == ""
