"""`--force-new-cluster`: the member that is left goes on alone with all its data, and grows."""

import shutil
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from cluster.members import add
from cluster.supervisor import READY_TIMEOUT, ClusterError, LocalCluster
from etcdshim.pb import rpc_pb2 as pb
from etcdshim.pb.rpc_pb2_grpc import LeaseStub
from tests.compat.endpoints import channel
from tests.e2e.backups import dump, etcdctl
from tests.e2e.calls import Client
from tests.robustness.test_lost_quorum import keys_in, salvage

pytestmark = [pytest.mark.process, pytest.mark.slow]

FORCED = ("--force-new-cluster",)


@pytest.fixture
def cluster() -> Iterator[LocalCluster]:
    with LocalCluster(3) as running:
        yield running


def fill(cluster: LocalCluster) -> None:
    with channel(cluster.endpoint("n1")) as opened:
        client, leases = Client(opened), LeaseStub(opened)  # type: ignore[no-untyped-call]
        leases.LeaseGrant(pb.LeaseGrantRequest(TTL=3600, ID=77))
        for number in range(50):
            client.put(key=b"k%d" % (number % 9), value=b"%d" % number, lease=number % 2 * 77)
        client.compact(20)
    etcdctl(f"--endpoints={cluster.endpoint('n1')}", "user", "add", "ann:secret")


def destroy(cluster: LocalCluster, *names: str) -> None:
    for name in cluster.names:
        cluster.kill(name)
    for name in names:
        shutil.rmtree(cluster.data_path(name))


def test_the_last_member_goes_on_alone_and_others_are_added(cluster: LocalCluster) -> None:
    fill(cluster)
    held = dump(cluster.endpoint("n2"))
    destroy(cluster, "n1", "n3")
    cluster.spec = replace(cluster.spec, flags=FORCED)
    cluster.start("n2")
    cluster.wait_ready(names=["n2"])
    endpoint = cluster.endpoint("n2")
    assert dump(endpoint) == held
    assert etcdctl(f"--endpoints={endpoint}", "user", "list") == "ann\n"
    assert "n2 goes on with 9 keys" in cluster.log_path("n2").read_text()
    before = cluster.data_path("n2") / "before-new-cluster-1"
    assert {"identity.json", "index", "log"} <= {path.name for path in before.iterdir()}

    for name in ("n1", "n3"):
        cluster.forget(name)
    added = add(cluster, 2, READY_TIMEOUT)
    cluster.stop("n2")  # the flag is still set: the others must not be thrown out
    cluster.start("n2")
    cluster.wait_ready()
    assert "it was done" in cluster.log_path("n2").read_text()
    assert cluster.figure("n2", "racos_voters") == 3
    cluster.kill("n2")
    assert dump(cluster.endpoint(added[0])).keys[held.revision] == held.keys[held.revision]
    with channel(cluster.endpoint(added[1])) as opened:
        Client(opened).put(key=b"after", value=b"it")


def test_it_is_refused_if_large_values_are_missing(cluster: LocalCluster, tmp_path: Path) -> None:
    cluster.kill("n2")  # else it has the whole of what is written while another member is late
    with channel(cluster.endpoint("n1")) as opened:
        for number in range(5):
            Client(opened).put(key=b"large/%d" % number, value=b"%d" % number * 9000)
    cluster.start("n2")
    cluster.wait_ready()
    with channel(cluster.endpoint("n2")) as opened:
        for _ in range(2):  # the second one syncs that all before is decided
            Client(opened).put(key=b"small", value=b"one")
    destroy(cluster, "n1", "n3")
    flags, cluster.spec = cluster.spec.flags, replace(cluster.spec, flags=FORCED)
    data = cluster.data_path("n2")
    before = sorted(path.name for path in data.iterdir())
    salvage([data], tmp_path / "left.db", "--accept-loss")
    assert list(keys_in(tmp_path / "left.db")) == [b"small"]
    cluster.start("n2")
    with pytest.raises(ClusterError):
        cluster.wait_ready(names=["n2"])
    line = cluster.last_log_line("n2")
    expected = "the values of 5 keys need parts that other members had; nothing was changed"
    assert expected in line
    assert "racos salvage" in cluster.log_path("n2").read_text()
    assert sorted(path.name for path in data.iterdir()) == before
    cluster.spec = replace(cluster.spec, flags=flags)
