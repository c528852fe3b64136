"""A network between the members is cut while clients write and read: with two, nobody notices."""

import asyncio
import time
from collections.abc import Sequence
from itertools import pairwise

import pytest

from tests.robustness.client import Client
from tests.robustness.history import Operation, Outcome
from tests.robustness.networks import NetworkedCluster
from tests.timing import TooLong, assert_time

pytestmark = [pytest.mark.process, pytest.mark.slow]

BEFORE, CUT, AFTER = 1.0, 3.5, 1.5  # seconds
SIZES = (100, 60_000)  # of values: one that every member gets whole, and one that is coded


async def load(client: Client, size: int, end: float) -> None:
    """One call after the other; a key is only written by one client."""
    key = f"{client.member}-{size}"
    while time.monotonic() < end:
        number = len(client.operations)
        await client.put(key, b"%s %d:" % (key.encode(), number) + bytes(size), 10.0)
        await client.get(key, 10.0)
        await asyncio.sleep(0.005)


def longest_gap(operations: Sequence[Operation]) -> float:
    """Seconds for which the client had no answer."""
    ends = [each.end for each in operations if each.outcome is Outcome.OK]
    return max(later - earlier for earlier, later in pairwise(ends)) / 1e9


async def gaps(networks: int, cuts: Sequence[int]) -> dict[int, float]:
    """The longest gap of any client by the size of its values, when these networks are cut one
    after the other."""
    with NetworkedCluster(3, networks) as cluster:
        clients = [
            (size, Client(name, cluster.endpoint(name), []))
            for size in SIZES
            for name in cluster.names
        ]
        end = time.monotonic() + BEFORE + len(cuts) * (CUT + AFTER)
        loads = [asyncio.create_task(load(client, size, end)) for size, client in clients]
        await asyncio.sleep(BEFORE)
        for cut in cuts:
            await asyncio.to_thread(cluster.cut, cut)
            await asyncio.sleep(CUT)
            await asyncio.to_thread(cluster.mend, cut)
            await asyncio.sleep(AFTER)
        await asyncio.gather(*loads)
        for _, client in clients:
            await client.__aexit__(None, None, None)
    found = dict.fromkeys(SIZES, 0.0)
    for size, client in clients:
        if len(client.operations) <= 10:
            raise TooLong(f"only {len(client.operations)} calls of a client")
        found[size] = max(found[size], longest_gap(client.operations))
    return found


async def test_the_loss_of_one_of_two_networks_is_not_felt() -> None:
    alone = await gaps(1, cuts=[0])
    print(f"\none network, cut for {CUT:g} s: longest gap {max(alone.values()):.3f} s")
    assert max(alone.values()) >= CUT, "the cut cuts nothing"
    found = await gaps(2, cuts=[0, 1, 0])
    small, coded = (found[size] for size in SIZES)
    print(
        f"two networks, one after the other cut for {CUT:g} s, {AFTER:g} s between: longest gap "
        f"{small * 1000:.0f} ms for small values, {coded * 1000:.0f} ms for coded ones"
    )
    assert_time(small, 0.3, "small values while one of two networks is lost, s")
    assert_time(coded, 0.5, "coded values while one of two networks is lost, s")
