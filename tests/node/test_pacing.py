"""Lanes under load propose together; one that is alone, or has little, waits for nobody."""

import random
from math import inf

import pytest

from racos.core.engine import LANES, QUEUE
from racos.mvcc.command import Put, Result
from racos.node.ports import WAKE_SECONDS_MIN
from racos.node.requests.pacing import ALONE, IN_FLIGHT, Pacing, Patience
from tests.node.cluster import Cluster, Outcome

LATENCY = 0.004


def lane(*, commands: int = 20, patience: Patience = Patience()) -> Pacing:  # noqa: B008
    """One that has proposed batches in rounds up to 9, in company, until second 1, when the last
    was decided and all clients answered."""
    pacing = Pacing(patience)
    for _ in range(100):
        pacing.heard(1, 9, 1.0)
        pacing.proposed(9, commands, 1.0)
        pacing.decided(LATENCY)
    pacing.answered(1.0)
    return pacing


def due(pacing: Pacing, now: float, *, open_round: int = 10) -> float:
    return pacing.due(now, open_round, 1000)


def test_a_lane_waits_a_little_for_its_clients_to_come_back() -> None:
    pacing = lane()
    pacing.began(1.001)
    assert due(pacing, 1.001) == pytest.approx(1.001 + Patience().share * LATENCY, abs=1e-5)


def test_it_waits_for_the_clients_of_other_lanes_too() -> None:
    pacing = lane()
    pacing.began(1.001)
    pacing.answered(1.002)  # the round was decided in which this lane had nothing
    assert due(pacing, 1.002) == pytest.approx(1.002 + Patience().share * LATENCY, abs=1e-5)


@pytest.mark.parametrize(("reads_per_write", "share"), [(0, 0.5), (0.5, 0.65), (1, 0.8), (9, 0.8)])
def test_it_waits_longer_for_clients_that_read_before_they_write_again(
    reads_per_write: float, share: float
) -> None:
    pacing = lane()
    for _ in range(100):
        pacing.proposed(9, 20, 1.0)
        pacing.read(round(20 * reads_per_write))
    pacing.answered(1.001)
    assert due(pacing, 1.001) == pytest.approx(1.001 + share * LATENCY, abs=1e-5)


@pytest.mark.parametrize(
    ("trip", "sync", "reads_per_write", "back", "share"),
    [
        (0.0, 0.002, 1, 20, 0.15),
        (0.0, 0.002, 1, 19, 0.8),
        (0.0, 0.002, 9, 20, 0.8),
        (0.0, 0.001, 1, 20, 0.8),
        (0.001, 0.002, 1, 20, 0.8),
    ],
)
def test_a_read_is_short_beside_a_slow_sync(trip, sync, reads_per_write, back, share):
    pacing = lane()
    pacing.note_times(trip, sync)
    for _ in range(100):
        pacing.proposed(9, 20, 1.0)
        pacing.read(20 * reads_per_write)
    pacing.expect(20, 0)
    assert pacing.due(1.0, 10, 1000, back) == pytest.approx(1.0 + share * LATENCY, abs=1e-5)


@pytest.mark.parametrize(
    ("sync", "rounds", "wait"),
    [
        (0.004, [(1, 2), (1, 2), (1,)], 0.001),
        (0.001, [(1, 2), (1, 2), (1,)], 0.0),
        (0.004, [(1,), (1, 2), (1,)], 0.0),
        (0.004, [(2,), (2,), (1,)], 0.0),
    ],
)
def test_a_member_without_clients_waits_only_for_lanes_in_step(sync, rounds, wait):
    pacing = Pacing(Patience())
    pacing.note_times(0.0, sync)
    for round_, lanes in enumerate(rounds):
        for each in lanes:
            pacing.heard(each, round_, 1.0)
    assert pacing.sync_due(1.0, 1.0) == pytest.approx(1.0 + wait)


@pytest.mark.parametrize(
    ("seconds", "commands", "rest", "waits"),
    [
        (0.004, 1, 0.001, True),
        (0.004, 2, 0.003, False),
        (0.004, 4, 0.003, True),
        (0.04, 4, 0.015, False),  # longer than anybody is waited for
        (0.04, 4, 0.005, True),
    ],
)
def test_on_slow_disks_many_are_waited_for_and_those_who_come_back(seconds, commands, rest, waits):
    pacing = Pacing(Patience())
    pacing.note_times(0.0, 0.002)
    for number in range(100):
        pacing.answered(number)
        pacing.decided(seconds)
        pacing.expect(commands, number % 2)  # no regulars
        pacing.began(number + rest)
        pacing.proposed(number, commands, number + rest)
    pacing.began(100.0)
    assert (due(pacing, 100.0, open_round=100) > 100.0) is waits


def test_a_lane_may_be_paced_before_it_has_proposed_any_command():
    pacing = lane(commands=0)  # changes of the configuration
    pacing.note_times(0.0, 0.002)
    pacing.expect(0, 0)
    for _ in range(20):
        pacing.began(1.0)  # whose callers left at once
    pacing.proposed(9, 0, 1.0)
    assert 1.0 < due(pacing, 1.0) < 1.0 + LATENCY


def test_what_comes_while_a_round_is_under_way_waits_for_its_end() -> None:
    pacing = lane()
    pacing.heard(1, 10, 1.001)  # nothing was waiting then: the lane is skipped
    pacing.began(1.002)
    wait = Patience().round_share * LATENCY
    assert due(pacing, 1.002) == pytest.approx(1.001 + wait, abs=1e-5)
    assert due(pacing, 1.002, open_round=11) < 1.001 + wait


def test_much_is_worth_a_round_of_its_own() -> None:
    pacing = lane()
    pacing.heard(1, 10, 1.001)
    pacing.began(1.002)
    assert pacing.due(1.002, 10, Patience().bytes_min) <= 1.002


def test_it_joins_a_round_that_another_has_begun() -> None:
    pacing = lane()
    pacing.began(1.001)
    pacing.heard(1, 10, 1.0015)
    assert due(pacing, 1.0015) <= 1.0015


@pytest.mark.parametrize(
    ("commands", "patience"),
    [(1, Patience()), (20, Patience(share=0.0)), (20, Patience(seconds_max=0.0))],
)
def test_one_client_waits_for_nobody(commands: int, patience: Patience) -> None:
    pacing = lane(commands=commands, patience=patience)
    pacing.began(1.001)
    assert due(pacing, 1.001) <= 1.001


def test_no_lane_waits_longer_than_a_bound() -> None:
    pacing = lane(patience=Patience(seconds_max=0.0005))
    pacing.began(1.002)
    assert due(pacing, 1.002) == pytest.approx(1.0025)


def test_a_round_is_synced_when_all_have_come_that_were_in_the_last_one() -> None:
    pacing = lane()  # lane 1 was in round 9, too
    pacing.proposed(10, 20, 1.001)
    assert pacing.sync_due(1.001, 1.001) == pytest.approx(1.001 + LATENCY / 4, abs=1e-5)
    pacing.heard(1, 10, 1.002)
    assert pacing.sync_due(1.001, 1.002) <= 1.002


@pytest.mark.parametrize("pacing", [lane(commands=1), lane(patience=ALONE)])
def test_nothing_is_held_back_for_others_if_little_comes(pacing: Pacing) -> None:
    pacing.proposed(10, 3, 1.001)
    assert pacing.sync_due(1.001, 1.001) <= 1.001


def load(cluster: Cluster) -> int:
    """Ten clients of each lane come back together, some time after their last answer; how often a
    lane waited for others."""
    source = random.Random(1)
    lanes = cluster.alive()
    waiting: list[list[Outcome[Result]]] = [[] for _ in lanes]
    back_at = [0.0 for _ in lanes]
    waited = 0
    for _ in range(300):
        for each in lanes:
            if waiting[each] and all(outcome.done() for outcome in waiting[each]):
                waiting[each] = []
                back_at[each] = cluster.now + source.uniform(0.0, 0.002)
            if not waiting[each] and cluster.now >= back_at[each]:
                puts = [Put(b"k%d" % source.randrange(99), b"v") for _ in range(10)]
                waiting[each] = [cluster.submit(each, put) for put in puts]
        cluster.step()
        cluster.now += 0.0005
        for each in lanes:
            waited += cluster.driver(each).wake_at < inf
            cluster.driver(each).wake_at = inf
    return waited


def batches_per_round(share: float) -> float:
    cluster = Cluster(3, 1, 2)
    for each in cluster.alive():
        cluster.driver(each).batcher.pacing = Pacing(Patience(share, sync_share=0.0))
    load(cluster)
    replica = cluster.driver(0).replica
    return replica.agreement.statistics["fast"] / (replica.window.frontier / 3)


def test_lanes_that_gather_share_their_rounds() -> None:
    assert batches_per_round(0.5) > 1.3 * batches_per_round(0.0)


@pytest.mark.parametrize(("reads", "share"), [(0, 0.15), (200, 0.8)])
def test_what_came_during_a_round_of_others_waits_for_their_clients(
    reads: int, share: float
) -> None:
    cluster, seconds = Cluster(3, 1, 2), 0.1
    practised(cluster, seconds)
    batcher = cluster.driver(0).batcher
    for _ in range(reads):
        cluster.barrier(0)
    others = cluster.submit(1, Put(b"a", b"1"))
    cluster.step()
    cluster.step()  # member 0 hears of it
    cluster.submit(0, Put(b"b", b"2"))
    cluster.now += 0.03
    waited = 0
    for _ in range(200):
        cluster.step()
        cluster.now += 0.001
        waited += others.done() and len(batcher) > 0
    assert not len(batcher)
    assert waited == pytest.approx(share * seconds * 1000, abs=3)


@pytest.mark.parametrize(("engine", "waits"), [(LANES, True), (QUEUE, False)])
def test_only_an_engine_whose_rounds_are_shared_waits_for_others(engine: str, waits: bool) -> None:
    cluster = Cluster(3, 1, 1, engine=engine)
    cluster.run(0.1)
    assert bool(load(cluster)) == waits


def test_whether_a_member_is_mostly_read_from() -> None:
    """Then it syncs its log beside its reads. A few reads among writes do not count."""
    pacing = lane(commands=10)
    pacing.read(30)
    assert not pacing.is_mostly_read
    for number in range(10, 40):
        pacing.proposed(number, 1, 1.0)
        pacing.read(19)
    assert pacing.is_mostly_read
    for number in range(40, 70):
        pacing.proposed(number, 10, 1.0)
        pacing.read(10)
    assert not pacing.is_mostly_read


def test_a_member_that_was_read_from_long_ago_is_not_mostly_read() -> None:
    pacing = Pacing(Patience())
    pacing.read(1)  # a check of its health
    for number in range(30):
        pacing.heard(1, number, 1.0)
    assert not pacing.is_mostly_read
    pacing.read(1)
    pacing.heard(1, 30, 1.0)
    assert pacing.is_mostly_read


def practised(cluster: Cluster, seconds: float, commands: int = 20) -> None:
    """Member 0 is used to such batches, which take so long."""
    cluster.run()
    pacing = cluster.driver(0).batcher.pacing = Pacing(Patience(seconds_max=1.0))
    for _ in range(100):
        pacing.proposed(-1, commands, cluster.now)
        pacing.decided(seconds)


@pytest.mark.parametrize(
    ("is_alone", "early", "back", "share"),
    [
        (False, 0, 9, 0.5),
        (False, 0, 10, 0.15),
        (False, 3, 9, 0.5),
        (True, 0, 9, 0.5),
        (True, 0, 10, 0.0),
        (True, 3, 9, 0.5),
    ],
)
def test_a_lane_whose_clients_are_all_back_waits_less(is_alone, early, back, share):
    """`early` others come before the ten are answered."""
    cluster = Cluster(3, 1, 2)
    practised(cluster, 1.0, commands=10)
    batcher = cluster.driver(0).batcher
    first = [cluster.submit(0, Put(b"k", b"v")) for _ in range(10)]
    if not is_alone:
        cluster.submit(1, Put(b"k", b"v"))
    cluster.now += 0.16
    cluster.step()
    for _ in range(early):
        cluster.submit(0, Put(b"k", b"v"))
    cluster.run(0.02, first[0].done)
    first[0].get()
    for _ in range(back):
        cluster.submit(0, Put(b"k", b"v"))
    begun = cluster.now
    cluster.run(1.0, lambda: not len(batcher))
    assert cluster.now - begun == pytest.approx(share * 0.9, abs=0.02)


@pytest.mark.parametrize(("size", "waits"), [(1000, True), (2 * Patience().sync_bytes_min, False)])
def test_much_is_worth_a_sync_of_its_own(size: int, waits: bool) -> None:
    cluster = Cluster(3, 1, 2)
    practised(cluster, 0.2)
    cluster.do(2, Put(b"k", b"v"))  # so a batch of that lane is expected in the next round, too
    outcome = cluster.submit(1, Put(b"k", bytes(size)))
    cluster.run(0.02)
    assert outcome.done() != waits


def test_two_thirds_of_100_puts_of_4_kib_are_not_worth_a_sync_of_their_own():
    cluster = Cluster(3, 1, 2)
    practised(cluster, 0.2)
    cluster.do(2, Put(b"k", b"v"))
    log = cluster.driver(0).log
    before = log.statistics().synced_batches
    for _ in range(67):  # those of two lanes, while the third is still to come
        cluster.submit(1, Put(b"k", bytes(4096)))
    cluster.run(0.01)
    assert log.queued_bytes > 67 * 2048
    assert log.statistics().synced_batches == before


def test_a_large_batch_is_sent_and_written_before_the_next_is_coded():
    cluster = Cluster(3, 1, 2)
    cluster.run()
    driver, value = cluster.driver(0), bytes(1 << 20)
    outcomes = [cluster.submit(0, Put(b"k%d" % number, value)) for number in range(5)]
    for proposed, goes_on in [(2, True), (4, True), (5, False)]:
        assert driver.turn() == goes_on
        sent = [len(blob) for _, to, _, blobs in cluster.flight if to == 1 for blob in blobs]
        assert sent.count(len(value) // 2) == proposed
        assert driver.flushing
    cluster.run(0.02)
    assert [outcome.get().revision for outcome in outcomes] == [2, 3, 4, 5, 6]


def test_a_lane_that_is_full_of_large_batches_asks_for_no_more_turns():
    cluster = Cluster(3, 1, 2)
    cluster.run()
    for _ in range(2 * IN_FLIGHT + 1):
        cluster.submit(0, Put(b"k", bytes(1 << 20)))
    turns = [cluster.driver(0).turn() for _ in range(IN_FLIGHT + 1)]
    assert turns == [True] * IN_FLIGHT + [False]


@pytest.mark.parametrize(("rounds_alone", "waits"), [(0, True), (1, True), (2, False)])
def test_a_lane_that_has_missed_one_round_is_still_waited_for(rounds_alone, waits):
    pacing = lane()
    for round_ in range(10, 10 + rounds_alone):
        pacing.proposed(round_, 20, 1.0)
    pacing.expect(20, 0)
    assert (pacing.due(1.0, 10 + rounds_alone, 1000, 20) > 1.0) is waits


@pytest.mark.parametrize(
    ("timers", "is_alone", "waits"), [(0.8, True, False), (1.2, True, True), (0.8, False, True)]
)
def test_alone_a_lane_sets_no_timer_that_is_longer_than_a_round(timers, is_alone, waits):
    pacing = Pacing(Patience())
    for round_ in range(100):
        pacing.proposed(round_, 20, 1.0)
        if not is_alone:
            pacing.heard(1, round_, 1.0)
        pacing.decided(timers * WAKE_SECONDS_MIN)
    pacing.expect(20, 0)
    assert (pacing.due(1.0, 100, 1000, 3) > 1.0) is waits


def test_two_clients_do_not_begin_to_take_turns_because_one_was_late():
    pacing = lane(commands=2)
    pacing.proposed(10, 2, 1.0)
    pacing.proposed(11, 1, 1.0)
    pacing.expect(1, 0)  # the late one is still in the socket
    assert pacing.due(1.0, 12, 1000, 1) > 1.0
    assert pacing.due(1.0, 12, 1000, 2) == 1.0


def test_clients_that_did_not_come_back_are_missed_only_once() -> None:
    pacing = lane()
    pacing.expect(20, 0)
    pacing.proposed(9, 15, 1.0)
    pacing.expect(15, 0)
    wait = Patience().share_back * LATENCY
    assert pacing.due(1.0, 10, 1000, 15) == pytest.approx(1.0 + wait, abs=1e-5)


@pytest.mark.parametrize(
    ("share", "reads", "overlaps"),
    [(0.6, 0, True), (0.6, 8, True), (0.6, 12, False), (0.4, 0, False)],
)
def test_rounds_overlap_where_they_are_mostly_distance_and_few_read(share, reads, overlaps):
    pacing = lane()
    pacing.trip = share * LATENCY
    for _ in range(100):
        pacing.proposed(10, 20, 2.0)
        pacing.read(reads)
    assert due(pacing, 2.0) == pytest.approx(2.0 + (0.25 if overlaps else 2) * LATENCY, abs=1e-5)
    assert (pacing.sync_due(2.0, 2.0) == 2.0) is overlaps
