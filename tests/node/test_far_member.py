"""One member is far from the others, which are near each other: their clients do not wait."""

import heapq
from itertools import count

import pytest

from racos.mvcc.command import Put
from tests.node.cluster import Cluster

FAR, ONE_WAY, STEP = 1, 0.02, 0.005


class Stretched(Cluster):
    def __init__(self, total=3, far=(FAR,)):
        self.far, self._on_the_way, self._order = far, [], count()
        super().__init__(total, total // 2, total // 2 + 1)
        self.run(1.5)

    def one_way(self, one, other):
        return ONE_WAY * (one in self.far or other in self.far)

    def round_trips(self, lane):
        others = set(range(self.quorum.total)) - {lane}
        return {other: 2 * self.one_way(lane, other) for other in others}

    def post(self, entry):
        arrival = self.now + self.one_way(*entry[:2])
        heapq.heappush(self._on_the_way, (arrival, next(self._order), entry))

    def step(self):
        while self._on_the_way and self._on_the_way[0][0] <= self.now + 1e-9:
            self.flight.append(heapq.heappop(self._on_the_way)[2])
        return super().step() or bool(self._on_the_way and self._on_the_way[0][0] <= self.now)

    def load(self, seconds, lanes, size=10):
        """A writer at each of these; how long each put took, by lane."""
        times, under_way, end = {lane: [] for lane in lanes}, {}, self.now + seconds
        while self.now < end:
            for lane in set(lanes) - set(under_way):
                under_way[lane] = self.now, self.submit(lane, Put(b"k%d" % lane, bytes(size)))
            self.run(STEP / 2)
            for lane, (begun, outcome) in list(under_way.items()):
                if outcome.done():
                    outcome.get()
                    times[lane].append(self.now - begun)
                    del under_way[lane]
        return times


@pytest.mark.parametrize("total", [3, 5])
@pytest.mark.parametrize("size", [10, 1000], ids=["inline", "coded"])
@pytest.mark.parametrize("lanes", [(0,), (2,), (0, FAR, 2)])
def test_only_its_own_clients_wait_for_the_way(total, size, lanes):
    cluster = Stretched(total)
    cluster.load(0.1, lanes, size)
    for lane, times in cluster.load(1.0, lanes, size).items():
        assert sum(times) / len(times) < 1.5 * STEP + 2.5 * ONE_WAY * (lane == FAR), lane
    assert cluster.reports == ["member.far round_trip_ms=40"]
    assert cluster.driver(FAR).straggles == {"disk": False, "distance": True, "pauses": False}


def test_it_passes_over_the_rounds_behind_its_own_batch_before_the_next_tick():
    cluster = Stretched()
    replica = cluster.driver(FAR).replica
    cluster.submit(FAR, Put(b"k", b"1"))
    cluster.step()
    cluster.step()
    cluster.submit(FAR, Put(b"k", b"2"))
    cluster.step()
    assert replica.own.next > replica.own.last + 8


def test_it_holds_its_fragments_and_counts_when_a_near_one_dies():
    cluster = Stretched()
    cluster.load(0.3, (0, 2), 1000)
    cluster.run(1.5)
    assert not any(cluster.driver(lane).healer.statistics().surplus for lane in range(3))
    cluster.crash(2)
    assert len(cluster.load(1.5, (0,), 1000)[0]) > 5
    assert cluster.value(0, b"k2") == bytes(1000)
    assert "member.waited_for round_trip_ms=40" in cluster.reports


def test_where_all_are_far_nobody_is():
    cluster = Stretched(far=(0, 1, 2))
    assert max(cluster.load(0.5, (0,))[0]) < 2 * ONE_WAY + 2 * STEP
    assert cluster.reports == []


def test_nor_before_all_have_reached_a_quorum():
    cluster = Stretched(far=(0, 1, 2))
    for lane in range(3):
        cluster.crash(lane)
    for lane in range(3):
        cluster.start(lane)
        cluster.run(0.4)
    cluster.run(2.0)
    assert not [line for line in cluster.reports if line.startswith("member.")]


def test_nor_beside_members_of_a_version_that_says_nothing_of_it():
    cluster = Stretched()
    driver = cluster.driver(FAR)
    for lane in (0, 2):
        driver.hellos[lane] = driver.hellos[lane]._replace(trip_micros=0)
    cluster.run(0.3)
    assert not driver.replica.peers.far


def test_rounds_do_not_run_away_where_others_take_its_skips_for_rounds_in_use():
    cluster = Stretched()
    for lane in (0, 2):
        hellos = cluster.driver(lane).hellos
        hellos[FAR] = hellos[FAR]._replace(trip_micros=1)
    cluster.load(0.2, (0,))
    cluster.run(0.5)
    highest = cluster.driver(0).replica.highest_round
    cluster.run(1.0)
    assert cluster.driver(0).replica.highest_round == highest
