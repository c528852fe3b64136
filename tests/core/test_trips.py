"""Round trips: what is timed, and what waits are made of them."""

from itertools import count

import pytest

from racos.core.peers import SUSPICION_TIMES_MAX, SUSPICION_TRIPS, Peers
from racos.core.trips import AGAIN_SECONDS, SAMPLES, WAY_SAMPLES, Trips


def test_the_shortest_of_the_last_trips_counts_and_the_furthest_replica() -> None:
    trips = Trips(3)
    assert trips.at_least(0.1, 2) == 0.1
    for number, (near, far) in enumerate([(0.01, 0.2), (0.9, 1.0), (0.02, 0.3)], 1):
        begun = number * AGAIN_SECONDS
        trips.asked(number, begun)
        trips.answered(1, number, begun + near)
        trips.answered(2, number, begun + far)
    assert trips.to(1) == pytest.approx(0.01)
    assert trips.longest == pytest.approx(0.2)
    assert trips.at_least(0.1, 2) == pytest.approx(0.4)
    for number in range(10, 10 + SAMPLES):  # the way has become longer
        trips.asked(number, number * AGAIN_SECONDS)
        trips.answered(1, number, number * AGAIN_SECONDS + 0.5)
    assert trips.to(1) == pytest.approx(0.5)
    trips.forget(1)
    assert trips.longest == pytest.approx(0.2)


def test_only_the_question_that_is_timed_counts() -> None:
    trips = Trips(2)
    trips.asked(1, 0.0)
    trips.asked(2, 0.1)  # too soon to be timed, too
    trips.answered(1, 2, 0.15)
    trips.answered(1, 1, AGAIN_SECONDS)  # too late
    assert trips.longest == 0
    trips.soon()
    trips.asked(3, 0.2)
    trips.answered(1, 3, 0.25)
    assert trips.longest == pytest.approx(0.05)


@pytest.mark.parametrize(
    ("trip", "patience"),
    [(0.001, 0.25), (0.2, SUSPICION_TRIPS * 0.2), (1.5, SUSPICION_TIMES_MAX * 0.25)],
)
def test_suspicion_waits_for_round_trips_up_to_a_bound(trip: float, patience: float) -> None:
    peers = Peers(2, 0, 0.25, 0.0)
    peers.trips.asked(1, 0.0)
    peers.trips.answered(1, 1, trip)
    peers.heard(1, trip)
    assert peers.patience(1) == pytest.approx(patience)
    assert not peers.suspected(trip + patience - 0.01)
    assert peers.suspected(trip + patience + 0.01) == 0b10


class Timed:
    def __init__(self):
        self.trips, self.times = Trips(2), count(0, AGAIN_SECONDS)

    def way(self, *answers):
        """After questions that took so long; the replica's clock stood still meanwhile."""
        for seconds in answers:
            self.trips.asked(0, now := next(self.times))
            if seconds is not None:
                self.trips.heard_at = now + seconds
                self.trips.answered(1, 0, now)
        return round(self.trips.way(1), 6)


def test_the_way_is_the_shortest_trip_of_minutes():
    timed = Timed()
    assert timed.way(0.3, 0.04) == 0, "too few"
    assert timed.way(*[0.2] * (WAY_SAMPLES - 1)) == 0.04
    assert timed.way(0.2) == 0.2
    timed.trips.forget(1)
    assert timed.way(0.2) == 0


def test_load_does_not_make_a_near_replica_distant():
    assert Timed().way(0.002, *[0.1] * 20) == 0


def test_a_late_answer_is_not_taken_for_a_quick_one_to_the_next_question():
    assert Timed().way(0.04, None, 0.001, 0.04, 0.04) == 0.04


def test_who_was_not_there_owes_no_answer():
    timed = Timed()
    timed.way(None)
    timed.trips.soon(0b10)
    assert timed.way(0.04, 0.04, 0.04) == 0.04
