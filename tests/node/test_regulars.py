"""When a lane waits for clients that write again, and when it gives that up."""

from itertools import groupby
from math import inf

import pytest

from racos.node.requests.pacing import ALONE, Pacing, Patience
from racos.node.requests.regulars import IN_VAIN, Regulars
from tests.node.test_return_under_load import with_one_taking

ROUND = 0.002
WAIT = pytest.approx(2 * ROUND + 0.001, rel=0.02)


class Lane:
    """One of three, whose clients have just been answered."""

    def __init__(self, patience=None, trip=0.0, **usual):
        self.pacing, self.now, self.open = Pacing(patience or Patience()), 0.0, 0
        self.pacing.note_times(trip, 0.0)
        self.rounds(60, **usual)

    def rounds(self, count, *, clients=(4,), rest=0.0001, late=0.0, others=(1, 2), size=0, reads=0):
        pacing = self.pacing
        for number in range(count):
            commands = clients[number % len(clients)]
            pacing.read(reads)
            self.now += rest
            pacing.began(self.now)
            for lane in others:
                pacing.heard(lane, self.open, self.now)
            pacing.proposed(self.open, commands, self.now + late)
            self.now, self.open = self.now + late + ROUND, self.open + 1
            pacing.answered(self.now)
            pacing.decided(ROUND)
            pacing.expect(commands, 0, size)

    def holds(self, ahead=0):
        """When another lane begins the next round."""
        self.pacing.heard(1, self.open + ahead, self.now)
        return self.pacing.holds(self.now)

    def wait(self, commands):
        return self.pacing.due(self.now, self.open, 100, commands) - self.now

    def sync_wait(self, behind=0):
        return self.pacing.sync_due(self.now, self.now, 100, self.open - behind) - self.now


@pytest.mark.parametrize("is_first", [True, False])
def test_a_lane_proposes_when_its_last_regular_is_back(is_first):
    lane = Lane()
    assert is_first or lane.holds()
    assert (lane.wait(3), lane.wait(4)) == (WAIT, 0)


def test_even_a_single_regular_waits_for_the_end_of_a_round_that_it_has_missed():
    lane = Lane(clients=(1,))
    assert not lane.holds(ahead=1)
    lane.pacing.began(lane.now)
    assert lane.wait(1) > 0


def test_one_sync_is_for_the_held_slot_and_for_all_usual_lanes():
    lane = Lane()
    assert lane.holds()
    lane.pacing.heard(2, lane.open, lane.now)
    assert lane.sync_wait() == WAIT
    assert lane.sync_wait(behind=1) == 0  # the clients may not have their answers yet
    lane.pacing.proposed(lane.open, 4, lane.now)
    assert lane.sync_wait() == 0
    lane.open += 1
    lane.pacing.proposed(lane.open, 4, lane.now)
    assert lane.sync_wait() == WAIT


def test_a_lane_that_has_only_just_come_is_not_waited_for_as_long():
    lane = Lane(others=(1,))
    lane.rounds(3)
    lane.pacing.proposed(lane.open, 4, lane.now)
    assert 0 < lane.sync_wait() < ROUND


def test_a_slot_is_held_for_a_moment_and_in_the_next_round_only():
    lane = Lane()
    assert lane.holds()
    assert not lane.pacing.holds(lane.now + 3 * ROUND)
    assert lane.pacing.held_until == inf
    assert not Lane().holds(ahead=1)
    lane = Lane()
    lane.now += 1.0
    assert not lane.holds()


def test_long_rounds_do_not_make_the_hold_longer_than_21_ms():
    lane = Lane()
    lane.pacing.decided(10.0)
    lane.rounds(1)
    assert lane.holds()
    assert (lane.wait(3), lane.sync_wait()) == pytest.approx((0.021, 0.021))


@pytest.mark.parametrize(
    "unlike",
    [
        {"clients": (4, 5, 5)},
        {"rest": 0.5 * ROUND, "clients": (1,)},
        {"rest": 2.2 * ROUND},
        {"reads": 2},
        {"late": ROUND},
        {"size": 1 << 20},
        {"trip": 0.001},
        {"patience": ALONE},
    ],
    ids=lambda unlike: next(iter(unlike)),
)
def test_for_whom_no_slot_is_held(unlike):
    assert not Lane(**unlike).holds()


@pytest.mark.slow
def test_who_writes_by_the_clock_keeps_several_batches_in_flight():
    cluster, _ = with_one_taking((5, 2, 3))  # rounds take long, so that they overlap
    assert cluster.driver(0).frontier // 5 > 0.85 * cluster.driver(0).store.revision


def test_less_is_asked_of_several_and_of_those_who_are_awaited_already():
    assert Lane(rest=1.2 * ROUND).holds()
    lane = Lane(clients=(1,))
    lane.rounds(30, clients=(1,), rest=1.2 * ROUND)
    lane.rounds(4, clients=(1,), rest=3 * ROUND)
    assert lane.holds()


@pytest.mark.parametrize("usual", [1, 4, 40])
def test_nobody_waits_for_a_stranger_to_come_back(usual):
    lane = Lane(clients=(usual,))
    lane.rounds(100, clients=(usual, usual, usual, usual + 1))
    assert lane.holds()
    assert lane.wait(usual) == 0
    assert usual == 1 or lane.wait(usual - 1) == WAIT


def test_many_are_known_for_regulars_though_strangers_come_from_the_start():
    assert Lane(clients=(40, 40, 40, 40, 42)).holds()
    assert not Lane(clients=(4, 4, 4, 4, 6)).holds()


@pytest.mark.parametrize(("clients", "rounds"), [(5, 12), (7, 1)], ids=["one more", "many more"])
def test_who_stays_is_waited_for(clients, rounds):
    lane = Lane()
    lane.rounds(rounds, clients=(clients,))
    assert (lane.wait(clients - 1), lane.wait(clients)) == (WAIT, 0)


def test_of_clients_that_do_not_come_back_soon_none_is_a_stranger():
    regulars = Regulars()
    for round_ in range(60):
        regulars.counted(round_, 40, inf)
    assert regulars.counted(60, 41, inf) == 41


def test_one_long_delay_is_forgiven_and_so_are_many_short_ones():
    lane = Lane(late=0.1 * ROUND)
    lane.rounds(1, late=1.0)
    lane.rounds(60, late=0.2 * ROUND)
    assert lane.holds()


def a_lane_stays_away(lane):
    lane.rounds(1, others=(1,))


def a_client_stays_away(lane):
    lane.pacing.proposed(lane.open, 3, lane.now)


def all_clients_stay_away(lane):
    lane.holds()
    lane.pacing.holds(lane.now + 1.0)


@pytest.mark.parametrize("mishap", [a_lane_stays_away, a_client_stays_away, all_clients_stay_away])
def test_a_lane_that_often_waits_in_vain_gives_it_up(mishap):
    lane = Lane()
    for _ in range(6):
        mishap(lane)
        lane.rounds(6)
    assert not lane.holds()


def tries(regulars, rounds, delay, count=1):
    """The rounds in which it begins to wait."""

    def waits(round_):
        regulars.counted(round_, count, 0.1)
        if regulars.are_awaited:
            regulars.delayed(delay)
        return regulars.are_awaited

    return [next(run) for is_waiting, run in groupby(rounds, waits) if is_waiting]


def test_all_lanes_try_again_in_the_same_rounds_and_ever_more_seldom():
    for first in (0, 50):
        again = tries(Regulars(), range(first, 13_000), IN_VAIN)[1:]
        assert again == [128, 256, 512, 1024, 2048, 4096, 8192, 12288]


def test_failures_are_forgotten_after_a_success():
    regulars = Regulars()
    tries(regulars, range(4000), IN_VAIN)
    assert tries(regulars, range(4000, 5000), 0.0) == [4096]
    assert tries(regulars, range(5000, 5200), IN_VAIN) == [5000, 5120]


def test_a_larger_pool_does_not_suffer_for_those_before():
    regulars = Regulars()
    tries(regulars, range(3000), IN_VAIN)
    assert tries(regulars, range(3000, 3020), 0.0, count=30)
