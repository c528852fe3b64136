"""One member's disk becomes slow, and then hangs, while the member goes on answering."""

import asyncio
import statistics

import pytest

from tests.mqtt.processes import wait_until
from tests.robustness.conftest import assert_healthy
from tests.robustness.disks import Fault
from tests.robustness.faults import FaultyCluster
from tests.robustness.history import Outcome
from tests.robustness.load import PATIENCE, Load, Mix
from tests.robustness.verify import assert_sound, endpoints
from tests.timing import assert_time

pytestmark = [pytest.mark.process, pytest.mark.slow]

SLOW, OTHERS = "n2", ("n1", "n3")
WRITES = Mix(gets=0.1, swaps=0.1, deletes=0, sizes=(32, 5000))
MEAN_MS_MAX = 25.0
STRAGGLES = 'racos_straggler{reason="disk"}'


async def test_the_others_go_on_at_their_own_pace() -> None:
    cluster, means = FaultyCluster(3, {SLOW: Fault("late", 0)}), {}
    late = cluster.data_path(SLOW).with_suffix(".late")
    late.write_text("0")
    with cluster:
        async with Load(endpoints(cluster, OTHERS), mix=WRITES, per_member=1, pace=0) as load:
            for seconds in (0.05, 1.0, 1000.0):
                late.write_text(str(seconds))
                await asyncio.sleep(1.2)
                first = len(load.operations)
                await load.more_puts(120, OTHERS, PATIENCE)
                times = [each.end - each.begin for each in load.operations[first:] if each.end]
                means[seconds] = statistics.mean(times) / 1e6
                if seconds == 0.05:
                    await asyncio.to_thread(
                        wait_until, lambda: cluster.figure(SLOW, STRAGGLES), "its word of that"
                    )
        assert all(each.outcome is Outcome.OK for each in load.operations)
        await asyncio.to_thread(wait_until, lambda: not cluster.is_ready(SLOW), "not ready")
        assert cluster.figure(SLOW, "racos_disk_stalled") == 1
        assert "disk.stalled" in cluster.log_path(SLOW).read_text()
        late.write_text("0")
        async with Load(endpoints(cluster), mix=WRITES, operations=load.operations) as later:
            await later.more_puts(10, cluster.names, PATIENCE)
        await assert_sound(cluster, load.operations)
        assert_healthy(cluster)
    for seconds, mean in means.items():
        print(f"syncs of {seconds:g} s: calls to the others take {mean:.1f} ms")
        assert_time(mean, MEAN_MS_MAX, f"mean with syncs of {seconds:g} s, ms")
