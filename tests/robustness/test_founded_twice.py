"""A cluster is founded again with the same flags, and one member still has its former directory."""

import shutil

import grpc
import pytest

from cluster.supervisor import LocalCluster
from tests.e2e.backups import racos
from tests.e2e.test_origin import keys, logged, put, restore
from tests.mqtt.processes import wait_until
from tests.robustness.campaign import amount

pytestmark = [pytest.mark.process, pytest.mark.slow]


@pytest.mark.parametrize("is_restored", amount((False,), (False, True)))
def test_it_is_shut_out_and_nothing_of_its_history_is_applied(is_restored):
    """It is ahead, and with the one that it meets first it would be a majority."""
    with LocalCluster(3) as cluster:

        def begin(*names):
            cluster.stop_all()
            for name in names:
                if is_restored:
                    restore(cluster, name, "empty.db")
                else:
                    shutil.rmtree(cluster.data_path(name))
            for name in names:
                cluster.start(name)
            cluster.wait_ready(names=names)

        if is_restored:
            saved = str(cluster.directory / "empty.db")
            assert racos("snapshot", "save", saved, "--endpoint", cluster.endpoint("n1")).code == 0
            begin(*cluster.names)
        for number in range(30):
            put(cluster, cluster.names[number % 3], b"former %d" % number, b"")
        wait_noted(cluster, "n3", 2)
        begin("n1", "n2")
        put(cluster, "n1", b"present", b"")
        wait_noted(cluster, "n1", 1)
        cluster.stop("n2")
        cluster.start("n3")
        for name in ("n1", "n3"):
            logged(cluster, name, "is of another cluster that was founded with the same flags")
        cluster.start("n2")
        cluster.wait_ready(names=["n1", "n2"])
        assert keys(cluster, "n1") == keys(cluster, "n2") == {b"present": b""}
        with pytest.raises(grpc.RpcError):
            keys(cluster, "n3", timeout=0.3)
        cluster.stop("n3")
        shutil.rmtree(cluster.data_path("n3"))
        cluster.start("n3")
        cluster.wait_ready()
        assert keys(cluster, "n3") == {b"present": b""}


def wait_noted(cluster, name, count):
    """A member takes a tenth of a second to note the directories of the others."""
    path = cluster.data_path(name) / "identity.json"
    wait_until(lambda: path.read_text().count('"directory"') >= count, "its notes")
