"""Writes beside many reads, in whole clusters whose members wait for processors."""

import random
from itertools import count
from statistics import fmean

import pytest

from racos.core.reads import Barrier
from racos.node.requests.gaps import TRY_ROUNDS, Gaps
from racos.node.requests.pacing import Pacing, Patience
from racos.sim.campaign import run_one
from racos.sim.options import Options, changed
from tests.sim.test_narrow_links import Future, Load
from tests.sim.test_pool import contend
from tests.sim.test_world import held

pytestmark = pytest.mark.slow
NODES = 3


class Mix(Load):
    """A round takes about 3 ms. Work takes no time here, so gaps make nothing faster."""

    def __init__(self, clients, writes=0.0):
        super().__init__(NODES, delay=0.0003, sync=0.001, turn=0.0005)
        self._draws = random.Random(2)
        for client in range(clients):
            self._go_on(client % NODES, writes)
        self.run(0.5)

    def _go_on(self, lane, writes):
        if self._draws.random() < writes:
            reply = self.put(lane, b"key", 10)
        else:
            reply = Future()
            self.world.machines[lane].call(lambda driver: driver.read(reply))
        rest = 0.002 * self._draws.random()
        reply.add_done_callback(lambda _: self.events.after(rest, self._go_on, lane, writes))

    def counts(self, seconds):
        """Rounds and puts."""
        driver = self.world.machines[0].driver
        frontier, revision = driver.frontier, driver.store.revision
        self.run(seconds)
        return (driver.frontier - frontier) / NODES, driver.store.revision - revision


def test_few_writes_among_many_reads_get_fuller_rounds(monkeypatch):
    contend(monkeypatch, 0.3)
    rounds, puts = Mix(48, 0.05).counts(0.5)
    monkeypatch.setattr(Gaps, "began", lambda *_, **__: None)
    usual_rounds, usual_puts = Mix(48, 0.05).counts(0.5)
    assert puts / rounds > 1.4 * usual_puts / usual_rounds


@pytest.mark.parametrize("writers", [1, 2, 6])
def test_who_only_writes_is_hardly_slowed_down_by_them(monkeypatch, writers):
    def wait():
        mix = Mix(36)
        for writer in range(writers):
            mix.events.after(0.001 * writer, mix.keep_putting, writer % NODES, 10, 0.0005)
        mix.run(2.0)
        return fmean(mix.waits)

    contend(monkeypatch, 0.3)
    with_gaps = wait()
    monkeypatch.setattr(Gaps, "began", lambda *_, **__: None)
    assert with_gaps < 1.15 * wait()


def test_all_lanes_try_again_in_the_same_round():
    for first in (0, 300):
        gaps, rounds, tries = Gaps(), count(first), []
        while (round_ := next(rounds)) < 3 * TRY_ROUNDS:
            was_left = gaps.are_left
            gaps.began(round_, is_amid=not was_left)  # as writers do that a gap gathers
            tries += [round_] * (gaps.are_left and not was_left)
        assert tries[1:] == [TRY_ROUNDS, 2 * TRY_ROUNDS]


def lane_with_gaps(seconds):
    """Round 99 has just ended, so many seconds after second 99."""
    pacing = Pacing(Patience())
    pacing.note_times(0.0, 0.0, 0.3)
    for round_ in range(100):
        pacing.read(20)
        pacing.proposed(round_, 1, round_)
        pacing.began(round_)
        pacing.decided(seconds)
        pacing.answered(round_ + seconds)
    return pacing


def test_they_end_when_processors_are_free_or_writes_are_many():
    free, written = lane_with_gaps(0.004), lane_with_gaps(0.004)
    assert free.due(99.004, 100, 10, 1) > 99.01
    free.note_times(0.0, 0.0, 0.0)
    written.proposed(99, 100, 99.004)
    assert free.due(99.004, 100, 10, 1) == 99.004
    assert written.due(99.004, 100, 10, 1) < 99.01


@pytest.mark.parametrize(("seconds", "gap"), [(0.004, 0.008), (0.1, Patience().gap_seconds_max)])
def test_a_gap_counts_from_the_end_of_a_round_and_any_lane_ends_it(seconds, gap):
    pacing = lane_with_gaps(seconds)
    ended = 99 + seconds
    pacing.began(ended + gap / 2)
    assert pacing.due(ended + gap / 2, 100, 10, 1) == pytest.approx(ended + gap, abs=1e-5)
    assert pacing.due(ended, 100, Patience().bytes_min, 1) == ended
    pacing.heard(1, 100, ended)
    assert pacing.due(ended, 100, 10, 1) == ended


@pytest.mark.parametrize("faults", ["power+pause", "loss+reorder+duplicate", "partition+kill"])
def test_all_checks_hold_with_gaps_and_narrow_probes(monkeypatch, faults):
    asked, narrow = [], Barrier.narrow
    monkeypatch.setattr(Barrier, "narrow", lambda *given: noted(narrow(*given)))
    monkeypatch.setattr(Pacing, "is_mostly_read", True)
    monkeypatch.setattr(Gaps, "began", lambda gaps, *_, **__: setattr(gaps, "are_left", True))

    def noted(few):
        asked.append(few)
        return few

    contend(monkeypatch, 1.0)
    held(run_one(changed(Options(1), f"seconds=2,think=0.002,clients=9,faults={faults}")))
    assert sum(map(bool, asked)) > 20
