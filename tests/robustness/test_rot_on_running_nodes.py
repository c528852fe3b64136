"""Bytes that go bad on the disks of running nodes, on as many as may be lost: nobody is ever given
one of them, neither a client nor a node that was away, and the fragments come back."""

import asyncio
import os
import random
import time
from collections.abc import Sequence

import pytest

from cluster.supervisor import LocalCluster
from tests.robustness.campaign import SEED, amount
from tests.robustness.damage import FIRST, LOG, Log
from tests.robustness.faults import kill, restart
from tests.robustness.history import Outcome
from tests.robustness.load import PATIENCE, Load, Mix
from tests.robustness.verify import assert_sound, endpoints

pytestmark = [pytest.mark.process, pytest.mark.slow]

BULKY = Mix(gets=0, swaps=0.1, deletes=0.1, sizes=(32, 3000, 5000, 64 << 10), keys=40)
LARGE = Mix(gets=0, swaps=0, deletes=0, sizes=(256 << 10,), keys=40)
SMALL = Mix(gets=0, swaps=0, deletes=0, sizes=(256,), keys=40)
RATES = amount((1e-4,), (1e-5, 1e-4, 1e-3))  # flips per byte of records
HEALED_SECONDS = 20.0


@pytest.mark.parametrize("rate", RATES)
async def test_rot_on_one_of_three(three: LocalCluster, rate: float) -> None:
    await rot_and_read(three, ["n1"], "n3", rate)


@pytest.mark.parametrize("rate", RATES)
async def test_rot_on_two_of_five(five: LocalCluster, rate: float) -> None:
    await rot_and_read(five, ["n1", "n2"], "n5", rate)


async def test_rot_in_what_the_only_other_running_node_has_missed(three: LocalCluster) -> None:
    async with Load(endpoints(three, ["n1", "n2"]), mix=SMALL) as load:
        await kill(three, ["n3"])
        await load.more_puts(100, ["n1", "n2"], PATIENCE)
    await kill(three, ["n1"])
    acknowledged = [each for each in load.operations if each.outcome is Outcome.OK]
    spoil(three, "n2", acknowledged[len(acknowledged) // 2].tag.encode())
    three.start("n3")
    async with Load(endpoints(three, ["n3"]), operations=load.operations) as later:
        await later.more_puts(15, ["n3"], PATIENCE)
    assert named(three, "n2") == 1
    assert "state.taken" in three.log_path("n3").read_text()
    await assert_sound(three, load.operations, ["n2", "n3"])


async def rot_and_read(
    cluster: LocalCluster, rotten: Sequence[str], away: str, rate: float
) -> None:
    others = [name for name in cluster.names if name != away]
    async with Load(endpoints(cluster, others), mix=BULKY) as load:
        await load.more_puts(10, others, PATIENCE)
        await kill(cluster, [away])
        await load.more_puts(40, others, PATIENCE)
    flipped = sum(flip(cluster, name, rate) for name in rotten)
    # Members have the newest fragments in memory: only what came before is read from the disk.
    async with Load(endpoints(cluster, others), mix=LARGE, operations=load.operations) as later:
        # 18 MiB of fragments on each, from the others that are up; a value has n // 2 + 1.
        puts = 72 * (len(cluster.names) // 2 + 1) // (len(others) - 1)
        await later.more_puts(puts, others, PATIENCE)
    await restart(cluster, [away])
    # Each member is asked for every version of every value, in its events, and for all keys.
    await assert_sound(cluster, load.operations)
    begun = time.monotonic()
    noticed = {name: await asyncio.to_thread(named, cluster, name) for name in rotten}
    for name in rotten:
        await healed(cluster, name)
    print(
        f"{flipped} bytes flipped on {rotten}; lines about them: {noticed}; healed after "
        f"{time.monotonic() - begun:.1f} s"
    )
    assert sum(noticed.values()) > 0
    await assert_sound(cluster, load.operations)


def flip(cluster: LocalCluster, name: str, rate: float) -> int:
    """Flip bits in the records of a running node's log; returns how many bytes."""
    log = Log(cluster.data_path(name), random.Random(f"{SEED} {name} {rate}"))
    end = log.records[-1].end
    count = max(1, round(rate * end))
    with open(cluster.data_path(name) / LOG / FIRST, "r+b", buffering=0) as file:
        for _ in range(count):
            offset = log.draw.randrange(log.records[0].start, end)
            log.flip(offset)
            os.pwrite(file.fileno(), log.content[offset : offset + 1], offset)
    return count


def spoil(cluster: LocalCluster, name: str, written: bytes) -> None:
    """One byte, where a running node's log has these."""
    with open(cluster.data_path(name) / LOG / FIRST, "r+b", buffering=0) as file:
        os.pwrite(file.fileno(), b"?", file.read().index(written))


def named(cluster: LocalCluster, name: str) -> int:
    """The lines in which a node told of bytes that went bad."""
    text = cluster.log_path(name).read_text(errors="replace")
    words = ("value.bad_fragment", "log.unreadable")
    return sum(any(word in line for word in words) for line in text.splitlines())


async def healed(cluster: LocalCluster, name: str) -> None:
    """Waits until a node has its fragments again."""
    deadline = time.monotonic() + HEALED_SECONDS
    while (
        missing := await asyncio.to_thread(cluster.figure, name, "racos_fragments_missing")
    ) != 0:
        assert time.monotonic() < deadline, f"{name} still lacks {missing} fragments"
        await asyncio.sleep(0.05)
