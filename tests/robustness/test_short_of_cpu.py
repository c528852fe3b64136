"""One member stands still for most of each tenth of a second, as under a CPU limit."""

import asyncio

import pytest

from bench.followers import pauses
from cluster.supervisor import LocalCluster
from tests.mqtt.processes import wait_until
from tests.robustness.conftest import assert_healthy
from tests.robustness.history import Outcome
from tests.robustness.load import PATIENCE, Load
from tests.robustness.test_slow_syncs import WRITES
from tests.robustness.verify import assert_sound, endpoints
from tests.timing import assert_time

pytestmark = [pytest.mark.process, pytest.mark.slow]

PAUSED, OTHERS = "n2", ("n1", "n3")
PAUSE_MS = 75
STRAGGLES = 'racos_straggler{reason="pauses"}'


async def test_the_others_go_on_at_their_own_pace() -> None:
    with LocalCluster(3) as cluster:
        async with Load(endpoints(cluster), mix=WRITES, per_member=1, pace=0) as load:
            async with pauses(cluster, PAUSED, PAUSE_MS):
                await asyncio.to_thread(
                    wait_until, lambda: cluster.figure(PAUSED, STRAGGLES), "its word of that"
                )
                first = len(load.operations)
                await load.more_puts(150, OTHERS, PATIENCE)
                meanwhile = load.operations[first:]
            await load.more_puts(10, cluster.names, PATIENCE)
        assert all(each.outcome is Outcome.OK for each in load.operations)
        assert "member.paused" in cluster.log_path(PAUSED).read_text()
        await assert_sound(cluster, load.operations)
        assert_healthy(cluster)
    times = [(each.end - each.begin) / 1e6 for each in meanwhile if each.member in OTHERS]
    held_up = sum([ms for ms in times if ms > PAUSE_MS * 2 / 3]) / sum(times)
    assert_time(held_up, 0.3, "the share of their time for which the others' clients were held up")
