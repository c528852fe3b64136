"""A directory that an earlier version wrote opens whole, also one whose state was torn."""

import hashlib
import json
import subprocess
from pathlib import Path

import pytest

from cluster.supervisor import LocalCluster
from etcdshim.pb import rpc_pb2 as pb
from etcdshim.pb.rpc_pb2_grpc import KVStub, LeaseStub, MaintenanceStub
from racos.storage.index import Index
from tests.compat.endpoints import channel

pytestmark = [pytest.mark.process, pytest.mark.slow]

DATA = Path(__file__).parents[1] / "data"
SIZES = (0, 1, 100, 2049)  # the last one is coded


def written() -> dict[bytes, tuple[int, int, bytes, int]]:
    """What the cluster of format 1 was given: key -> create and mod revision, value, lease."""
    keys: dict[bytes, tuple[int, int, bytes, int]] = {}
    revision = 1

    def put(key: bytes, value: bytes, lease: int = 0) -> None:
        keys[key] = keys[key][0] if key in keys else revision, revision, value, lease

    for number in range(60):
        revision += 1
        value = hashlib.shake_128(b"%d" % number).digest(SIZES[number % 4])
        put(b"k%02d" % (number % 25), value, 77 if number % 11 == 0 else 0)
    for number in range(0, 25, 9):
        revision += 1
        del keys[b"k%02d" % number]
    for number in range(5):
        revision += 1
        put(b"after%d" % number, b"x" * number * 700)
    return keys


def extract(directory: Path) -> LocalCluster:
    """The cluster, stopped. Its members expect each other where they were."""
    subprocess.run(["tar", "-xJf", DATA / "format-1.tar.xz", "-C", directory], check=True)
    return LocalCluster.open(directory, detached=False)


def check(cluster: LocalCluster) -> None:
    hashes = set()
    for endpoint in cluster.endpoints():
        with channel(endpoint) as open_channel:
            kv = KVStub(open_channel)  # type: ignore[no-untyped-call]
            found = kv.Range(pb.RangeRequest(key=b"\0", range_end=b"\0"))
            assert found.header.revision == 69
            assert {
                each.key: (each.create_revision, each.mod_revision, each.value, each.lease)
                for each in found.kvs
            } == written()
            old = kv.Range(pb.RangeRequest(key=b"k", range_end=b"l", revision=62))
            assert old.count == 24
            with pytest.raises(Exception, match="has been compacted"):
                kv.Range(pb.RangeRequest(key=b"k", revision=39))
            leases = LeaseStub(open_channel)  # type: ignore[no-untyped-call]
            lease = leases.LeaseTimeToLive(pb.LeaseTimeToLiveRequest(ID=77, keys=True))
            assert lease.grantedTTL == 8640000
            assert set(lease.keys) == {key for key, each in written().items() if each[3]}
            hashes.add(MaintenanceStub(open_channel).HashKV(pb.HashKVRequest()).hash)  # type: ignore[no-untyped-call]
    assert len(hashes) == 1


def test_format_1_opens_whole(tmp_path: Path) -> None:
    with extract(tmp_path) as cluster:
        check(cluster)
        cluster.stop_all()
        cluster.start_all()
        cluster.wait_ready()
        check(cluster)


def test_a_torn_state_of_format_1_is_found_at_the_first_start(tmp_path: Path) -> None:
    """Such a member had taken its state from another one that went on writing."""
    cluster = extract(tmp_path)
    identity = json.loads((cluster.data_path("n2") / "identity.json").read_bytes())
    index = Index(
        cluster.data_path("n2") / "index",
        member_id=int(identity["member_id"], 16),
        cluster_id=int(identity["cluster_id"], 16),
    )
    index.delete(b"kk13")
    index.commit()
    index.durable(0)
    index.close()
    with cluster:
        check(cluster)
        assert "versions of keys, and says otherwise" in cluster.log_path("n2").read_text()
