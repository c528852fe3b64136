"""Members far from each other, and more to do than can be done: what clients wait for, in virtual
time."""

import random
from itertools import pairwise
from statistics import mean
from typing import Any

import pytest

from racos.core.trips import AGAIN_SECONDS, SAMPLES
from racos.errors import RequestTimedOut
from racos.mvcc.command import Put, Result
from racos.node.fragments.healer import Healing
from racos.node.fragments.placement import FETCHED
from racos.node.requests.batcher import BEHIND_ROUNDS
from tests.node.batches import put_together, stored, without_caches
from tests.node.cluster import Cluster, Outcome
from tests.node.test_far_member import Stretched
from tests.node.test_healing import caught_up, missing
from tests.node.test_parcels import Heard, begin, load

STEP = 0.005  # of the virtual clock
SIZES = [(3, 1, 2), (5, 2, 3)]


def took(cluster: Cluster, outcome: Outcome[Any]) -> float:
    """From now on until it is there, which it must be."""
    since = cluster.now
    cluster.run(5.0, outcome.done)
    assert outcome.error is None
    return cluster.now - since


@pytest.mark.slow
@pytest.mark.parametrize("delay", [0.1, 0.2])
@pytest.mark.parametrize("size", SIZES, ids=["n3", "n5"])
def test_a_new_cluster_serves_soon_and_idle_calls_take_one_round_trip(
    size: tuple[int, int, int], delay: float
) -> None:
    cluster = Cluster(*size, vows=True, delay=delay)
    assert took(cluster, cluster.submit(0, Put(b"a", b"0"))) <= 10 * delay
    cluster.run(0.5)
    for lane in (0, 1, size[0] - 1):
        assert took(cluster, cluster.barrier(lane)) <= 2 * delay + 2 * STEP
        put = Put(b"a", b"%d" % lane)
        assert took(cluster, cluster.submit(lane, put)) <= (2 * delay + 2 * STEP)


def left_behind(delay: float) -> tuple[Cluster, int]:
    """One of three was cut off while the others wrote; the bytes of that."""
    cluster = Cluster(3, 1, 2, inline_limit=1 << 20, delay=delay)
    cluster.run(0.5)
    cluster.split(0, 2)
    cluster.split(1, 2)
    puts = 2 * BEHIND_ROUNDS
    for number in range(puts):
        took(cluster, cluster.submit(0, Put(b"%d" % number, bytes(100_000))))
    return cluster, puts * 100_000


@pytest.mark.slow
def test_who_was_cut_off_is_sent_what_it_missed_once() -> None:
    cluster, missed = left_behind(0.05)
    before = cluster.bytes_to[2]
    cluster.heal()
    cluster.run(3.0, lambda: cluster.driver(2).store.revision == cluster.driver(0).store.revision)
    assert cluster.value(2, b"0") == bytes(100_000)
    assert missed <= cluster.bytes_to[2] - before <= 1.3 * missed


@pytest.mark.slow
def test_who_was_cut_off_catches_up_first_and_proposes_only_what_is_waited_for() -> None:
    cluster, _ = left_behind(0.0)
    late = cluster.submit(2, Put(b"late", b"1"))
    cluster.run(3.0, late.done)
    with pytest.raises(RequestTimedOut):
        late.get()
    cluster.run(2.0)
    live = cluster.submit(2, Put(b"live", b"1"))
    cluster.heal()
    cluster.run(2.0, live.done)
    assert live.get()
    cluster.run(1.0)
    assert cluster.value(0, b"late") is None
    assert cluster.value(0, b"live") == b"1"


@pytest.mark.slow
@pytest.mark.parametrize("size", SIZES, ids=["n3", "n5"])
def test_all_members_serve_at_once_after_a_restart_of_all_under_load(
    size: tuple[int, int, int],
) -> None:
    cluster = Cluster(*size, delay=0.05)
    total = size[0]

    def press() -> list[Outcome[Result]]:
        return [
            cluster.submit(lane, Put(b"%d/%d" % (lane, number), bytes(1000)))
            for lane in range(total)
            for number in range(30)
        ]

    for _ in range(20):
        press()
        cluster.run(0.02)
    for lane in range(total):
        cluster.crash(lane)
    for lane in range(total):
        cluster.start(lane)
    since = cluster.now
    first = press()
    while not all(outcome.done() for outcome in first):
        press()
        cluster.run(0.02)
        assert cluster.now - since < 1.0


def measured(cluster):
    """When its members know how far apart they are."""
    cluster.run(SAMPLES * AGAIN_SECONDS + 1)
    return cluster


@pytest.mark.slow
@pytest.mark.parametrize("size", SIZES, ids=["n3", "n5"])
def test_writes_that_keep_coming_do_not_wait_for_the_round_before(size):
    cluster, source = measured(Cluster(*size, delay=0.04)), random.Random(1)
    waiting, times = {}, []
    for _ in range(600):
        for lane in source.choices(range(size[0]), k=2):
            waiting[cluster.submit(lane, Put(b"k", b"v"))] = cluster.now
        cluster.run(STEP / 2)
        times += [cluster.now - STEP - waiting.pop(each) for each in list(waiting) if each.result]
    assert len(times) > 1100
    assert mean(times[600:]) < 1.3 * 2 * cluster.delay


@pytest.mark.slow
def test_one_far_member_changes_nothing_for_near_ones_and_keeps_its_batches_few():
    drivers = measured(Stretched()).drivers
    assert [each.batcher.pacing.trip for each in drivers] == [0, 0, 0]
    assert [each.values.trip for each in drivers] == pytest.approx([0, 0.04, 0])


@pytest.mark.slow
@pytest.mark.parametrize("delay", [0.04, 0.15])
def test_nobody_else_is_asked_for_a_value_before_the_answer_can_be_here(delay):
    cluster = measured(Heard(3, 1, 2, delay=delay))
    values = put_together(cluster, 10)
    cluster.run(2.0)
    without_caches(cluster)
    cluster.asked.clear()
    assert load(cluster, seconds=3 * delay, background=False) == values
    load(cluster, stored(cluster)[:1], 3 * delay, background=False)
    assert cluster.lengths == [10, 1]
    cluster.pause(cluster.asked[0][0])
    assert load(cluster, seconds=8 * delay, background=False) == values


@pytest.mark.slow
@pytest.mark.parametrize(("size", "at_once"), [(300, 64), (16 << 10, 16)])
def test_many_batches_are_healed_in_each_round_trip_though_clients_read(size, at_once):
    cluster = Cluster(3, 1, 2, delay=0.04)
    cluster.run(0.5)
    cluster.crash(1)
    for number in range(100):
        took(cluster, cluster.submit(0, Put(b"%d" % number, random.Random(number).randbytes(size))))
    cluster.run(0.5)
    healer = cluster.start(1).healer
    healer.limits = Healing(bytes_per_second=0)
    assert caught_up(measured(cluster))
    without_caches(cluster)
    healer.limits, left = Healing(), [missing(cluster)]
    for kv in stored(cluster)[:20]:
        begin(cluster, [kv], background=False)
        cluster.run(cluster.delay - STEP / 2)
        left.append(missing(cluster))
    assert (left[0], left[-1]) == (100, 0)
    most = max(before - after for before, after in pairwise(left))
    assert at_once <= most <= at_once + 2, "what a client has asked for comes sooner"


@pytest.mark.slow
def test_between_near_members_four_batches_are_healed_at_a_time():
    cluster = Cluster(3, 1, 2)
    cluster.run(0.1)
    cluster.crash(1)
    for number in range(10):
        cluster.do(0, Put(b"%d" % number, random.Random(number).randbytes(300)))
    driver = cluster.start(1)
    driver.healer.limits = Healing(bytes_per_second=0)
    assert caught_up(measured(cluster))
    cluster.pause(0)
    cluster.pause(2)
    driver.healer.limits = Healing()
    cluster.run(0.2)
    standings = [driver.healer.standing(each) for each in driver.healer.holdings.missing]
    assert (len(standings), standings.count(FETCHED)) == (10, 4)
