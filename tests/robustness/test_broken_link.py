"""Links fail, and nobody is told: that between two members, or all of one again and again."""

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


async def test_the_others_hardly_wait_for_a_member_whose_network_flaps():
    with NetworkedCluster(3, 1) as cluster:
        longest = []
        async with Load(endpoints(cluster), per_member=1) as load:
            await load.more_puts(5, cluster.names, PATIENCE)
            for _ in range(7):
                first = len(load.operations)
                await asyncio.to_thread(cluster.interrupt, "n3", 0.5)
                await load.more_puts(5, cluster.names, PATIENCE)
                calls = [each for each in load.operations[first:] if each.member != "n3"]
                longest.append(max((each.end - each.begin) / 1e9 for each in calls))
        assert cluster.figure("n1", 'racos_peer_unsteady{member="n3"}') == 1
        await assert_sound(cluster, load.operations)
    assert {each.outcome for each in load.operations if each.member != "n3"} == {Outcome.OK}
    assert_time(median(longest[2:]), 0.2, "the others' longest call in an interruption, seconds")
