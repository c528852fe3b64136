"""Which silences count, and when a replica is given up."""

import pytest

from racos.core.lapses import Lapses
from racos.core.peers import Peers
from racos.core.quorum import Quorum
from racos.core.settings import Settings


class View:
    """Of replica 0."""

    def __init__(self, suspect_after=0.25):
        self.now = 0.0
        self.peers = Peers(3, 0, suspect_after, self.now)
        self.lapses = Lapses(Settings(Quorum(3, 1, 2), 0, b""), self.peers)
        self.run(0.1)

    def run(self, seconds, silent=(), tick=0.01, is_open=True):
        """Returns after how long somebody was given up."""
        given_up = []
        for count in range(1, round(seconds / tick) + 1):
            self.now += tick
            for peer in {1, 2} - set(silent):
                self.peers.heard(peer, self.now)
            stood = count * tick if silent and is_open else 0.0
            if self.lapses.tick(self.now, stood, is_open=is_open):
                given_up.append(count * tick)
        return given_up

    def lapse_twice(self, seconds=0.2, between=0.5, silent=(1,), **how):
        for pause in (between, 0.5):
            self.run(seconds, silent, **how)
            self.run(pause, **how)
        return self

    def probe(self, number):
        self.run(2.1)
        self.peers.trips.asked(number, self.now)


@pytest.mark.parametrize(("suspect_after", "seconds"), [(0.25, 0.05), (1.0, 0.2), (0.1, 0.05)])
def test_it_is_given_up_sooner_but_never_between_two_beats(suspect_after, seconds):
    view = View(suspect_after).lapse_twice(4 * seconds)
    assert view.run(1.0, [1]) == [pytest.approx(seconds, abs=0.011)]
    assert view.peers.lapsed == 0b10
    assert view.run(1.0, [2]) == []
    assert view.peers.lapsed == 0


@pytest.mark.parametrize(
    "how",
    [
        pytest.param({"seconds": 0.13}, id="short"),
        pytest.param({"between": 61}, id="rare"),
        pytest.param({"between": 0}, id="one long silence"),
        pytest.param({"silent": (1, 2)}, id="this one is cut off"),
        pytest.param({"is_open": False}, id="nobody waits"),
        pytest.param({"seconds": 0.4, "tick": 0.1}, id="this one's turns are long, too"),
    ],
)
def test_what_makes_nobody_unsteady(how):
    assert not View().lapse_twice(**how).peers.unsteady


@pytest.mark.parametrize("event", ["became_down", "became_silent", "forgive"])
def test_nor_does_a_silence_of_known_cause(event):
    view = View()
    for _ in range(3):
        getattr(view.peers, event)(view.now if event == "forgive" else 1)
        view.run(0.3, [1])
        view.run(0.1)
    assert not view.peers.unsteady


def test_the_time_of_a_rest_counts_neither_as_its_silence_nor_as_a_long_turn():
    view = View().lapse_twice()
    view.run(0.01, is_open=False)
    assert view.run(0.08, [1], tick=0.08, is_open=False) == []
    assert view.run(0.2, [1]) == [pytest.approx(0.06, abs=0.011)]


def test_an_own_pause_is_soon_forgotten():
    view = View().lapse_twice()
    view.run(20, tick=20)
    assert view.run(0.2, [1]) == []
    view.run(7)
    assert view.run(0.07, [1])


def test_it_is_not_given_up_while_the_quorum_needs_it():
    assert View().lapse_twice().run(1.0, [1, 2]) == []


def test_a_far_one_has_two_round_trips():
    view = View().lapse_twice()
    for number in (1, 2, 3):
        view.probe(number)
        view.peers.trips.answered(1, number, view.now + 0.06)
    assert view.run(0.2, [1]) == [pytest.approx(0.12, abs=0.011)]


def test_an_answer_that_a_lapse_has_held_up_is_no_round_trip():
    view = View().lapse_twice()
    view.probe(1)
    view.run(0.5, [1])
    view.peers.trips.answered(1, 1, view.now)
    assert view.peers.trips.longest == 0
    view.probe(2)
    view.peers.trips.answered(1, 2, view.now + 0.01)
    assert view.peers.trips.longest == pytest.approx(0.01)


@pytest.mark.parametrize(("lapse", "mending"), [(0.5, 0.5), (10, 2)])
def test_after_a_lapse_its_promises_are_not_waited_for_as_long_again(lapse, mending):
    view = View().lapse_twice()
    view.run(lapse, [1])
    view.run(mending - 0.05)
    assert view.peers.absent(view.now) == 0b10
    view.run(0.1)
    assert view.peers.absent(view.now) == 0


def test_a_write_that_comes_amid_a_lapse_need_not_wait():
    view = View().lapse_twice()
    assert view.run(0.2, [1], is_open=False) == [pytest.approx(0.15, abs=0.011)]


@pytest.mark.parametrize("disconnects", [False, True])
def test_it_is_steady_only_after_it_has_been_heard_for_a_minute(disconnects):
    view = View().lapse_twice()
    if disconnects:
        view.peers.became_down(1)
    view.run(70, [1], tick=0.04)
    assert view.peers.unsteady == 0b10
    view.run(59, tick=0.04)
    assert view.peers.unsteady == 0b10
    view.run(2)
    assert not view.peers.unsteady
