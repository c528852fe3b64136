"""A member's directory is put back from a snapshot of its volume, while the others run."""

import shutil
import time

import pytest

from cluster.supervisor import LocalCluster
from racos.node.integrity.witness import TELL_SECONDS
from tests.e2e.test_removed_files import VALUES, fill, racos, values
from tests.mqtt.processes import wait_until

pytestmark = [pytest.mark.process, pytest.mark.slow]


def refusal(cluster, proof):
    cluster.start("n1")
    wait_until(lambda: proof in cluster.last_log_line("n1"), "refused")
    wait_until(lambda: any("n1" in death for death in cluster.deaths()), "ended")
    return cluster.last_log_line("n1")


def test_it_ends_and_is_refused_until_it_is_rebuilt(tmp_path):
    with LocalCluster(3) as cluster:
        data = cluster.data_path("n1")
        cluster.stop("n1")
        shutil.copytree(data, tmp_path / "snapshot")
        cluster.start("n1")
        cluster.wait_ready()
        fill(cluster)
        time.sleep(4 * TELL_SECONDS)  # nothing shows that the others have heard of it
        cluster.stop("n1")
        shutil.rmtree(data)
        shutil.move(tmp_path / "snapshot", data)
        assert f"{data / 'log'}: an old copy" in refusal(cluster, "more records")
        cluster.stop_all()
        assert "`racos recover`" in refusal(cluster, "an earlier start")
        racos("recover", str(data))
        cluster.start_all()
        cluster.wait_ready()
        assert values(cluster) == VALUES
