"""Disks whose reads take long, while everything at rest is read: clients do not wait for that."""

import asyncio
import statistics
import time

import pytest

from cluster.supervisor import LocalCluster
from tests.robustness.client import Client
from tests.robustness.disks import Fault
from tests.robustness.faults import FaultyCluster, kill, restart
from tests.robustness.history import Outcome, new_value
from tests.robustness.load import PATIENCE
from tests.robustness.verify import endpoints
from tests.timing import assert_time

pytestmark = [pytest.mark.process, pytest.mark.slow]

READ_MS = 25
PUTS = 480  # 60 MiB a node: six seconds of reads, more than starting and measuring take
SIZE = 256 << 10
SECONDS = 1.2
MISSED = 120  # batches


async def fill(cluster: LocalCluster) -> None:
    """What is read at rest afterwards: some seconds of work for the scrubber."""

    async def one(client: Client, first: int) -> None:
        for number in range(first, PUTS, 8):
            operation = await client.put(f"f{number}", new_value(SIZE), PATIENCE)
            assert operation.outcome is Outcome.OK, operation.error

    name, endpoint = next(iter(endpoints(cluster).items()))
    async with Client(name, endpoint, []) as client:
        await asyncio.gather(*[one(client, first) for first in range(8)])


async def latencies(cluster: LocalCluster) -> list[float]:
    """Until one small put after the other is acknowledged, in milliseconds, while the nodes scrub.
    A put that fails is tried again: in place not even connections stand up, and to be refused takes
    no time."""
    took: list[float] = []
    name, endpoint = next(iter(endpoints(cluster).items()))
    async with Client(name, endpoint, []) as client:
        end = time.monotonic() + SECONDS
        while time.monotonic() < end:
            begun = time.monotonic()
            while time.monotonic() < end:
                if (await client.put("k", b"x", PATIENCE)).outcome is Outcome.OK:
                    break
                await asyncio.sleep(0.005)
            took.append(1000 * (time.monotonic() - begun))
    assert 0 < await asyncio.to_thread(scrubbed, cluster) < 1
    return took


def scrubbed(cluster: LocalCluster) -> float:
    """How far the first pass is."""
    return cluster.figure("n1", "racos_scrub_progress") or 0.0


async def test_one_slow_read_holds_up_nobody() -> None:
    """Read in place, as where a disk does not tell, and off the loop; one after the other."""
    with FaultyCluster(3, flags=["--scrub-rate=67108864"]) as cluster:
        await fill(cluster)
        found: dict[str, list[float]] = {}
        for kind in ("slow-in-place", "slow"):
            await kill(cluster, cluster.names)
            cluster.faults = dict.fromkeys(cluster.names, Fault(kind, READ_MS))
            await restart(cluster, cluster.names)
            found[kind] = await latencies(cluster)
    median = {kind: statistics.median(took) for kind, took in found.items()}
    for kind, took in found.items():
        worst = max(took)
        print(f"{kind}: {len(took)} puts, median {median[kind]:.1f} ms, worst {worst:.1f} ms")
    assert median["slow-in-place"] > READ_MS, "the disks were not slow"
    assert_time(median["slow"], READ_MS, "median of a put, ms")


async def test_nobody_waits_while_a_member_is_told_what_it_has_missed() -> None:
    """Each batch is one read: three seconds for all of them."""
    slow = dict.fromkeys(("n1", "n2"), Fault("slow", READ_MS))
    with FaultyCluster(3, slow, flags=["--scrub-rate=0"]) as cluster:
        await kill(cluster, ["n3"])
        async with Client("n1", cluster.endpoint("n1"), []) as client:

            async def put() -> float:
                begun = time.monotonic()
                operation = await client.put("k", b"x", PATIENCE)
                assert operation.outcome is Outcome.OK, operation.error
                return 1000 * (time.monotonic() - begun)

            for _ in range(MISSED):
                await put()
            took, back = [], asyncio.create_task(restart(cluster, ["n3"]))
            while not back.done():
                took.append(await put())
                await asyncio.sleep(0.1)
            await back
    print(f"{len(took)} puts, worst {max(took):.1f} ms")
    assert_time(max(took), MISSED * READ_MS / 3, "longest put, ms")
