"""A cluster that is restored with its old token and URLs has its old ids, and another history."""

import shutil
import time

import grpc
import pytest

from cluster import members
from cluster.supervisor import LocalCluster
from etcdshim.pb import rpc_pb2 as pb
from etcdshim.pb.rpc_pb2_grpc import KVStub
from tests.compat.endpoints import channel
from tests.e2e.backups import PATIENCE, member_flags, racos

pytestmark = [pytest.mark.process, pytest.mark.slow]

LARGE = b"backup" * 2000


def put(cluster, name, key, value):
    with channel(cluster.endpoint(name)) as opened:
        KVStub(opened).Put(pb.PutRequest(key=key, value=value), timeout=PATIENCE)


def keys(cluster, name, timeout=PATIENCE):
    with channel(cluster.endpoint(name)) as opened:
        found = KVStub(opened).Range(pb.RangeRequest(key=b"\0", range_end=b"\0"), timeout=timeout)
    return {kv.key: kv.value for kv in found.kvs}


def logged(cluster, name, text):
    deadline = time.monotonic() + PATIENCE
    while text not in cluster.log_path(name).read_text():
        assert time.monotonic() < deadline, f"{name} has not logged {text!r}"
        time.sleep(0.05)


def restore(cluster, name, file):
    shutil.rmtree(cluster.data_path(name))
    node = cluster.spec.nodes[cluster.names.index(name)]
    done = racos("restore", str(cluster.directory / file), *member_flags(cluster, node))
    assert (done.code, done.err) == (0, "")


@pytest.fixture
def cluster():
    """Stopped: n1 and n2 are restored from first.db, n3 has its old directory."""
    with LocalCluster(3) as cluster:
        for file, value in (("first.db", LARGE), ("second.db", LARGE[:-1] + b"!")):
            put(cluster, "n1", b"a", value)
            saved = str(cluster.directory / file)
            assert racos("snapshot", "save", saved, "--endpoint", cluster.endpoint("n1")).code == 0
        put(cluster, "n3", b"later", b"lost")
        cluster.stop_all()
        for name in ("n1", "n2"):
            restore(cluster, name, "first.db")
        yield cluster


def go_on_without_n3(cluster, why):
    cluster.log_path("n3").unlink()
    cluster.start_all()
    cluster.wait_ready(names=["n1", "n2"])
    put(cluster, "n1", b"new", b"x")
    for name in cluster.names:
        logged(cluster, name, why)
    assert keys(cluster, "n2") == {b"a": LARGE, b"new": b"x"}
    with pytest.raises(grpc.RpcError):
        keys(cluster, "n3", timeout=1)
    assert "peer.up" not in cluster.log_path("n3").read_text()


def test_an_old_member_is_shut_out_until_its_directory_is_empty(cluster):
    go_on_without_n3(cluster, "began with no backup")
    cluster.stop("n3")
    shutil.rmtree(cluster.data_path("n3"))
    for _ in range(2):  # it keeps what it has learnt
        cluster.start("n3")
        cluster.wait_ready()
        assert keys(cluster, "n3") == {b"a": LARGE, b"new": b"x"}
        cluster.stop("n3")


def test_a_member_of_another_backup_is_shut_out(cluster):
    restore(cluster, "n3", "second.db")
    go_on_without_n3(cluster, "restore all from one file")


def test_an_old_member_with_its_log_put_aside_is_shut_out(cluster):
    """Or a salvage would take that log for one of the new cluster."""
    assert racos("recover", str(cluster.data_path("n3"))).code == 0
    go_on_without_n3(cluster, "began with no backup")


def test_a_member_that_joins_is_told_the_origin(cluster):
    restore(cluster, "n3", "first.db")
    cluster.start_all()
    cluster.wait_ready()
    for name in members.add(cluster, 2, PATIENCE):
        assert keys(cluster, name) == {b"a": LARGE}
        assert "began with" not in cluster.log_path(name).read_text()


def test_directories_of_two_histories_are_not_salvaged_together(cluster):
    directories = [str(cluster.data_path(name)) for name in cluster.names]
    done = racos("salvage", *directories, "--to", str(cluster.directory / "out.db"))
    assert done.code == 1
    assert "not restored from the same backup" in done.err
