"""Members that are told to keep a short history."""

import pytest

from cluster.supervisor import LocalCluster
from tests.e2e.test_auth import ROOT, set_up
from tests.mqtt.processes import wait_until

pytestmark = [pytest.mark.process, pytest.mark.slow]


def test_they_compact_though_users_are_asked_and_the_first_one_is_gone():
    flags = ("--auto-compaction-retention=1s", "--bcrypt-cost=4")
    with LocalCluster(3, flags=flags) as cluster:
        asked = set_up(cluster.endpoints())
        cluster.kill("n1")
        asked.tell(f"{ROOT} put b three", 1)
        last = cluster.figure("n2", "etcd_debugging_mvcc_current_revision")
        compacted = "etcd_debugging_mvcc_compact_revision"
        wait_until(lambda: cluster.figure("n3", compacted) == last, "a compaction")
        assert "required revision has been compacted" in asked.refusal(f"{ROOT} get b --rev=3", 2)
        assert asked.tell(f"{ROOT} get b", 2) == "b\nthree\n"
        logs = "".join(cluster.log_path(name).read_text() for name in ("n2", "n3"))
        assert "compaction.automatic" in logs
