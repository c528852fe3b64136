"""Every member's syncs are slow: for how many of them the puts of few clients wait."""

import random
from statistics import mean

import pytest

from racos.mvcc.command import Put
from tests.node.test_slow_disk import Slowed

pytestmark = pytest.mark.slow

SYNC = 0.008
STEP = 0.0005


def slowed(total):
    cluster = Slowed(total)
    for lane in range(total):
        cluster.ports[lane].takes = cluster.ports[lane].seconds = SYNC
    cluster.run(0.3)
    return cluster


def syncs_per_put(cluster, lanes, rest, seconds=1.0):
    """Of a client at each of these lanes, who rests between its puts; in the second half."""
    source, end, times = random.Random(1), cluster.now + seconds, []
    begins = [cluster.now + source.uniform(0, SYNC) + rest(source) for _ in lanes]
    outcomes = {}
    while cluster.now < end:
        for client, lane in enumerate(lanes):
            if client not in outcomes and begins[client] <= cluster.now:
                begins[client] = cluster.now
                outcomes[client] = cluster.submit(lane, Put(b"k", b"v"))
        cluster.step()
        cluster.now += STEP
        for client in [client for client, outcome in outcomes.items() if outcome.done()]:
            outcomes.pop(client).get()
            times.append(cluster.now - begins[client])
            begins[client] = cluster.now + rest(source)
    return mean(times[len(times) // 2 :]) / SYNC


def hardly(source):
    return source.uniform(0, 2 * STEP)


def at_random(source):
    return source.expovariate(1 / 0.25)


@pytest.mark.parametrize(
    ("total", "lanes"), [(3, [0, 1]), (3, [0, 1, 2]), (5, [0, 1, 2]), (5, [0, 1, 2, 3, 4])]
)
def test_one_client_at_each_of_several_members_shares_its_syncs(total, lanes):
    assert syncs_per_put(slowed(total), lanes, hardly) < 1.6  # out of step: 2


def test_a_client_that_is_alone_waits_for_its_sync_only():
    assert syncs_per_put(slowed(3), [0], hardly) < 1.3


def test_puts_that_come_at_random_do_not_wait_for_each_other_after_a_rush():
    cluster = slowed(3)
    syncs_per_put(cluster, [0, 1, 2] * 5, hardly, 0.5)
    assert syncs_per_put(cluster, [0, 1, 2] * 10, at_random, 2.0) < 1.8
