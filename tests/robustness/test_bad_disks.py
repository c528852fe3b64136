"""A disk that breaks under load: that node ends in one line, the others go on, nothing is lost, and
with a good disk it is back. (A disk that is full: `test_full_disk`.)"""

import asyncio
import os
import shutil
import time
from contextlib import suppress

import grpc
import pytest

from cluster.spec import ClusterError, free_ports
from cluster.supervisor import LocalCluster
from etcdshim.pb import rpc_pb2 as pb
from racos.node.disk.free_space import LOOK_SECONDS
from tests.compat.endpoints import channel
from tests.robustness.damage import FIRST, LOG
from tests.robustness.disks import Fault
from tests.robustness.faults import FaultyCluster, restart, wait_gone
from tests.robustness.load import GAP_MS_MAX, PATIENCE, Load, Mix
from tests.robustness.verify import assert_sound, endpoints
from tests.timing import assert_time

pytestmark = [pytest.mark.process, pytest.mark.slow]

BULKY = Mix(gets=0.2, swaps=0.1, deletes=0, sizes=(32, 5000, 64 << 10))
SYNCS = 60  # until the disk breaks
VICTIM = "n2"


async def test_a_disk_that_breaks_ends_its_node_and_nobody_else() -> None:
    with FaultyCluster(3, {VICTIM: Fault("breaking", SYNCS)}) as cluster:
        async with Load(endpoints(cluster), mix=BULKY) as load:
            since = time.monotonic_ns()
            lines = await until_it_ends(cluster, load)
            assert lines == [
                f"racos: {VICTIM}: stopped: the log cannot be written: Input/output error"
            ]
            gap = load.gap_ms(since)
            del cluster.faults[VICTIM]
            await restart(cluster, [VICTIM])
            await load.more_puts(10, cluster.names, PATIENCE)
        await assert_sound(cluster, load.operations)
        print(f"broken after {SYNCS} syncs: {lines[0]}; longest gap {gap:.0f} ms")
        assert_time(gap, GAP_MS_MAX, "longest gap, ms")


def test_one_that_is_broken_from_the_start_is_named() -> None:
    cluster = FaultyCluster(1, {"n1": Fault("breaking", 0)})
    with pytest.raises(ClusterError, match="/n1: Input/output error"), cluster:
        pass


async def test_so_does_a_directory_that_is_taken_away(three: LocalCluster) -> None:
    """Its files stay open, so writes to them go on succeeding. It is no full disk, which would stop
    the writes of all members."""
    async with Load(endpoints(three), mix=BULKY) as load:
        await load.more_puts(10, three.names, PATIENCE)
        shutil.rmtree(three.data_path(VICTIM))
        (line,) = await until_it_ends(three, load)
        assert line.startswith(f"racos: {VICTIM}: stopped: ")
        assert "disk.short" not in three.log_path(VICTIM).read_text()
        await restart(three, [VICTIM])
        await load.more_puts(10, three.names, PATIENCE)
    await assert_sound(three, load.operations)


@pytest.mark.parametrize("how", ["was removed, or moved away", "was replaced by another file"])
async def test_nobody_goes_on_with_a_log_that_no_start_would_find(how: str) -> None:
    with LocalCluster(1) as cluster:
        async with Load(endpoints(cluster), mix=BULKY) as load:
            await load.more_puts(10, cluster.names, PATIENCE)
        await asyncio.sleep(1.1 * LOOK_SECONDS)
        path = cluster.data_path("n1") / LOG / FIRST
        if "replaced" in how:
            os.replace(shutil.copy(path, cluster.directory), path)
        else:
            path.unlink()
        await asyncio.to_thread(wait_gone, cluster, cluster.names)
        assert cluster.last_log_line("n1").endswith(f"{path} {how}")


def test_a_change_of_the_members_that_cannot_be_noted_names_the_file() -> None:
    with LocalCluster(1) as cluster:
        in_the_way = cluster.data_path("n1") / "identity.json.new"
        in_the_way.mkdir()
        url = f"http://127.0.0.1:{free_ports(1)[0]}"
        request = pb.MemberAddRequest(peerURLs=[url], isLearner=True).SerializeToString()
        with channel(cluster.endpoint("n1")) as opened, suppress(grpc.RpcError):
            opened.unary_unary("/etcdserverpb.Cluster/MemberAdd")(request, timeout=20)
        wait_gone(cluster, ["n1"])
        told = f"racos: n1: stopped: {in_the_way} cannot be written: Is a directory"
        assert cluster.last_log_line("n1") == told


async def until_it_ends(cluster: LocalCluster, load: Load) -> list[str]:
    """Waits for the victim's end, and until the others have gone on; what it said of itself."""
    await asyncio.to_thread(wait_gone, cluster, [VICTIM], PATIENCE)
    await load.more_puts(20, [name for name in cluster.names if name != VICTIM], PATIENCE)
    text = cluster.log_path(VICTIM).read_text(errors="replace")
    assert "Traceback" not in text
    return [line for line in text.splitlines() if line.startswith("racos: ")]
