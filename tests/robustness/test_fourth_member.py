"""The disk of a member that waits for its vote fills up, or goes bad: nothing wrong is served."""

import asyncio

import pytest

from cluster.members import add
from cluster.supervisor import LocalCluster
from tests.e2e.backups import etcdctl
from tests.e2e.test_corrupt import change
from tests.robustness.load import PATIENCE, Load, Mix
from tests.robustness.small_disk import SmallDiskCluster
from tests.robustness.test_full_disk import DISK_BYTES, NO_SPACE, alarms, until
from tests.robustness.verify import assert_sound, endpoints

pytestmark = [pytest.mark.process, pytest.mark.slow]

MIX = Mix(gets=0.1, swaps=0.1, deletes=0.05, sizes=(32, 1500, 9000))


async def test_its_full_disk_stops_all_growth_until_there_is_room():
    with SmallDiskCluster(3, {"n4": DISK_BYTES}, ["--quota-auto-disarm"]) as cluster:
        await asyncio.to_thread(add, cluster, 1, PATIENCE)
        async with Load(endpoints(cluster), mix=MIX) as load:
            await load.more_puts(10, cluster.names, PATIENCE)
            cluster.disk("n4").fill()
            await until("full", lambda: any(op.error == NO_SPACE for op in load.operations))
            cluster.disk("n4").give_back()
            await load.more_puts(10, cluster.names, PATIENCE)
        await assert_sound(cluster, load.operations)


def test_its_wrong_state_is_replaced_without_an_alarm():
    with LocalCluster(3) as cluster:
        add(cluster, 1, PATIENCE)
        fourth = f"--endpoints={cluster.endpoint('n4')}"
        etcdctl(fourth, "put", "k", "right")
        cluster.stop("n4")
        change(cluster, "n4", b"k")
        cluster.start("n4")
        cluster.wait_ready()
        assert etcdctl(fourth, "get", "k", "--consistency=s") == "k\nright\n"
        assert "state.wrong" in cluster.log_path("n4").read_text()
        assert alarms(cluster) == ""
