"""Two members do not reach each other, and nobody tells them; both reach the third."""

import asyncio
from statistics import median

import pytest

from tests.robustness.history import Outcome
from tests.robustness.load import PATIENCE, Load
from tests.robustness.networks import NetworkedCluster
from tests.robustness.test_full_disk import until
from tests.robustness.verify import assert_sound, endpoints
from tests.timing import assert_time

pytestmark = [pytest.mark.process, pytest.mark.slow]


def detours(cluster):
    pairs = ("n1", "n3"), ("n3", "n1")
    return sum(cluster.figure(at, f'racos_peer_detour{{member="{to}"}}') for at, to in pairs)


async def test_they_talk_through_it_until_the_link_is_back_and_no_call_fails():
    with NetworkedCluster(3, 1) as cluster:
        async with Load(endpoints(cluster), per_member=1) as load:
            await load.more_puts(5, cluster.names, PATIENCE)
            await asyncio.to_thread(cluster.separate, "n1", "n3")
            await until("detours", lambda: detours(cluster) == 2)
            first = len(load.operations)
            await load.more_puts(30, cluster.names, PATIENCE)
            calls = [each for each in load.operations[first:] if each.member != "n2"]
            await asyncio.to_thread(cluster.separate)
            await until("direct connections", lambda: detours(cluster) == 0)
            await load.more_puts(5, cluster.names, PATIENCE)
        await assert_sound(cluster, load.operations)
    assert {each.outcome for each in load.operations} == {Outcome.OK}
    took = median((each.end - each.begin) / 1e9 for each in calls)
    assert_time(took, 0.03, "a call at one of the two, seconds")
