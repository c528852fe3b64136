"""The lane of a member that is gone for long is switched off, and on again when it is back."""

import asyncio
import time
from collections.abc import Callable, Iterator

import pytest

from cluster.commands import run
from cluster.supervisor import LocalCluster
from tests.mqtt.processes import wait_until
from tests.robustness.conftest import assert_healthy
from tests.robustness.faults import kill, restart
from tests.robustness.load import GAP_MS_MAX, PATIENCE, Load, Mix
from tests.robustness.verify import assert_sound, endpoints
from tests.timing import assert_time

pytestmark = [pytest.mark.process, pytest.mark.slow]

SMALL_PUTS = Mix(0.1, 0, 0, sizes=(32,))
W = 128  # rounds until a change is in force, and one more
VOTED_ONE = 'racos_agreement_total{kind="voted_one"}'
VOTED_ZERO = 'racos_agreement_total{kind="voted_zero"}'
_READ_SECONDS = 0.1  # between readings, which take the node's time


@pytest.fixture
def impatient() -> Iterator[LocalCluster]:
    """Three nodes that switch a lane off after a second."""
    with LocalCluster(3, flags=("--lane-off-after=1s",)) as cluster:
        yield cluster
        assert_healthy(cluster)


class Meter:
    """Rounds, and slots that had to be voted null, between two readings at one node."""

    def __init__(self, cluster: LocalCluster, name: str) -> None:
        self.longest = 0.0  # seconds, of any wait
        self._cluster = cluster
        self._name = name

    def _figure(self, metric: str) -> float:
        found = self._cluster.figure(self._name, metric)
        assert found is not None
        return found

    def _rounds(self) -> float:
        return self._figure("etcd_server_proposals_committed_total") / len(self._cluster.names)

    async def pass_rounds(self, count: float) -> tuple[float, float]:
        """Wait for so many more rounds; (rounds, nulls) meanwhile. A standstill fails at once;
        slow rounds may be the machine's doing."""
        began = moved = time.monotonic()
        first = last = self._rounds()
        nulls = self._figure(VOTED_ZERO)
        while last < first + count:
            await asyncio.sleep(_READ_SECONDS)
            if (rounds := await asyncio.to_thread(self._rounds)) > last:
                last, moved = rounds, time.monotonic()
            assert time.monotonic() < moved + PATIENCE, f"no round comes behind {last:.0f}"
        self.longest = max(self.longest, time.monotonic() - began)
        return last - first, self._figure(VOTED_ZERO) - nulls


async def until(holds: Callable[[], bool], what: str) -> None:
    await asyncio.to_thread(wait_until, holds, what, PATIENCE)


def lane_column(cluster: LocalCluster, capsys: pytest.CaptureFixture[str]) -> dict[str, str]:
    """What `racos cluster status` shows of each node's lane."""
    capsys.readouterr()
    assert run(["cluster", "status", "--data-dir", str(cluster.directory)]) == 0
    head, *rows = [line.split() for line in capsys.readouterr().out.splitlines()]
    return {row[0]: row[head.index("lane")] for row in rows if row[0] in cluster.names}


async def test_a_dead_lane_goes_off_and_costs_nothing_and_comes_back(
    impatient: LocalCluster, capsys: pytest.CaptureFixture[str]
) -> None:
    cluster, victim, others = impatient, "n2", ["n1", "n3"]
    async with Load(endpoints(cluster), mix=SMALL_PUTS) as load:
        await load.more_puts(10, cluster.names, PATIENCE)
        killed = time.monotonic_ns()
        await kill(cluster, [victim])
        meter = Meter(cluster, "n1")
        await load.more_puts(5, others, PATIENCE)
        rounds, nulls = await meter.pass_rounds(20)
        told = f"dead, its lane on: {nulls:.0f} slots voted null in {rounds:.0f} rounds"
        assert nulls > 0
        await until(lambda: cluster.lanes_off() == {victim}, "its lane is off")
        assert await asyncio.to_thread(lane_column, cluster, capsys) == {
            "n1": "on",
            victim: "off",
            "n3": "on",
        }
        await meter.pass_rounds(2 * W)
        voted = -cluster.figure("n1", VOTED_ONE)
        rounds, nulls = await meter.pass_rounds(100)
        voted += cluster.figure("n1", VOTED_ONE)
        print(told)
        print(f"dead, its lane off: {nulls:.0f} slots voted null in {rounds:.0f} rounds")
        assert nulls <= rounds / 4, "a busy machine may make a live member suspect for a moment"
        assert voted <= rounds / 4, "likewise: nobody needs the dead member's word"
        await restart(cluster, [victim])
        ready = time.monotonic_ns()
        await until(lambda: cluster.lanes_off() == set(), "all lanes are on")
        await load.more_puts(10, cluster.names, PATIENCE)
        gap = load.gap_ms(since=killed)
        print(f"longest gap {gap:.0f} ms")
    first = min(each.end for each in load.operations if each.member == victim and each.end > ready)
    print(f"a call at {victim} ended {(first - ready) / 1e6:.0f} ms after it was ready")
    await assert_sound(cluster, load.operations)
    assert_time(gap, GAP_MS_MAX, "longest gap, ms")
    assert_time(meter.longest, PATIENCE, "longest wait for rounds, s")


async def test_each_lane_goes_off_and_on_while_a_busy_cluster_is_restarted_in_turn() -> None:
    waits = []
    with LocalCluster(3) as cluster:
        async with Load(endpoints(cluster), mix=Mix(0.1, 0, 0, sizes=(32, 20_000))) as load:
            await load.more_puts(10, cluster.names, PATIENCE)
            for name in cluster.names:
                await kill(cluster, [name])
                killed = time.monotonic()
                await until(lambda gone=name: cluster.lanes_off() == {gone}, "its lane is off")
                waits.append(time.monotonic() - killed)
                await restart(cluster, [name])
            await load.more_puts(10, cluster.names, PATIENCE)
        await assert_sound(cluster, load.operations)
        assert_healthy(cluster)
    assert_time(min(waits), 2.0, "wait until a lane is off, s")


async def test_a_member_without_a_veto_steps_in_for_one_that_dies_amid_its_writes(
    impatient: LocalCluster,
) -> None:
    cluster = impatient
    async with Load(endpoints(cluster), mix=Mix(0.1, 0, 0, sizes=(32, 20_000))) as load:
        await load.more_puts(10, cluster.names, PATIENCE)
        await kill(cluster, ["n3"])
        await until(lambda: cluster.lanes_off() == {"n3"}, "its lane is off")
        meter = Meter(cluster, "n1")
        await meter.pass_rounds(W + 20)
        await kill(cluster, ["n1"])
        await restart(cluster, ["n3"])
        await load.more_puts(10, ["n2", "n3"], PATIENCE)
        await restart(cluster, ["n1"])
        await load.more_puts(10, cluster.names, PATIENCE)
    await assert_sound(cluster, load.operations)
    assert_time(meter.longest, PATIENCE, "wait for rounds, s")
