"""When a lane gathers workers that go from member to member, and whom it does not wait for."""

import asyncio
import os
import sys
import time

import pytest

from cluster.spec import lay_out
from racos.mvcc.command import Put
from racos.node.contention import SCHEDULER_FIGURES, Contention
from racos.node.node import Node
from racos.node.requests.pacing import ALONE, CONTENDED, Pacing, Patience
from racos.node.requests.pool import TRY_ROUNDS
from racos.node.settings.config import parse
from racos.node.settings.identity import identify
from tests.processes import running

ROUND = 0.004
SHORT, LONG = 0.5, 1.5  # rounds


class Lane:
    """One of five on a busy machine, at the end of a round. Its clients are no regulars."""

    def __init__(self, patience=None, times=(0.0, 0.0, 0.3), seconds=ROUND, **usual):
        self.pacing, self.now, self.open = Pacing(patience or Patience()), 0.0, 0
        self.seconds = seconds
        self.pacing.note_times(*times)
        self.rounds(TRY_ROUNDS + TRY_ROUNDS // 2, **usual)

    def rounds(self, count, *, own=(3, 4), missed=0, others=(1, 2), later=(), size=0, waits=0.0):
        """`others` have a batch in each of these rounds, and each of `later` in a new one."""
        pacing = self.pacing
        for _ in range(count):
            commands = own[self.open % len(own)]
            self.now += 3 * self.seconds
            pacing.began(self.now)
            self.now += waits * self.seconds
            pacing.proposed(self.open, commands, self.now)
            for lane in others:
                pacing.heard(lane, self.open, self.now)
            for lane in later:
                self.open += 1
                pacing.heard(lane, self.open, self.now)
            self.now, self.open = self.now + self.seconds, self.open + 1
            pacing.answered(self.now)
            pacing.decided(self.seconds)
            pacing.expect(commands, missed, size)

    def wait(self, commands=1, after=0.0):
        """In rounds, from the answer."""
        due = self.pacing.due(self.now + after * self.seconds, self.open, 100, commands)
        return round((due - self.now) / self.seconds, 2)

    def sync_wait(self):
        self.pacing.proposed(self.open, 4, self.now)
        return round((self.pacing.sync_due(self.now, self.now, 100) - self.now) / self.seconds, 2)


def test_a_pool_is_waited_for_longer_and_so_are_its_lanes():
    lane = Lane()
    assert (lane.wait(), lane.sync_wait()) == (LONG, 0.75)
    lane = Lane(others=(1,))
    lane.rounds(3)
    assert lane.sync_wait() == 0.25  # lane 2 has only just come


def test_a_lane_that_has_its_part_leaves_the_others_a_moment():
    lane = Lane()
    assert [lane.wait(4, after) for after in (0.5, 0.6)] == [0.65, 0.65]
    lane.rounds(2)
    assert lane.wait(4, after=1.45) == LONG


def test_no_such_moment_is_shorter_than_a_timer_or_left_to_nobody():
    assert Lane(seconds=0.002).wait(4, after=0.5) < 0.5
    assert Lane(others=(), own=(9, 3)).wait(3, after=0.5) < 0.5


@pytest.mark.parametrize("usual", [{"own": (4,), "waits": 1.6}, {"own": (4, 0)}])
def test_neither_a_late_timer_nor_a_batch_without_commands_ends_it(usual):
    assert Lane(**usual).wait(0) == LONG


def test_long_rounds_do_not_make_the_wait_longer_than_15_ms():
    assert Lane(seconds=0.1).wait() == 0.15


@pytest.mark.parametrize(
    "unlike",
    [
        {"times": (0.0, 0.0, CONTENDED / 2)},
        {"times": (0.0, 0.002, 0.3)},
        {"times": (0.0005, 0.0, 0.3)},
        {"size": 256 << 10},
        {"missed": 1},
        {"waits": 1.6, "own": (5, 3)},
    ],
    ids=["free processors", "slow syncs", "distance", "large values", "at random", "in bursts"],
)
def test_where_no_pool_is_waited_for(unlike):
    lane = Lane(**unlike)
    assert (lane.wait(), lane.sync_wait()) == (SHORT, 0.25)


def test_a_lane_without_patience_has_none_for_a_pool():
    lane = Lane(ALONE)
    assert (lane.wait(), lane.sync_wait()) == (0, 0)


def test_the_wait_ends_when_processors_are_free_again():
    lane = Lane()
    lane.pacing.note_times(0.0, 0.0, 0.0)
    lane.rounds(1)
    assert lane.wait() == SHORT


def test_all_lanes_try_again_in_the_same_few_rounds():
    lane, tries = Lane(missed=1), []
    for _ in range(2 * TRY_ROUNDS):
        lane.rounds(1, missed=1)
        if lane.wait() == LONG:
            tries.append(lane.open - 1)
    assert tries[0] == 2 * TRY_ROUNDS
    assert {each % TRY_ROUNDS for each in tries} == set(range(len(tries) // 2))
    assert len(tries) <= 2 * 10


@pytest.mark.parametrize(
    ("beside", "is_paced"),
    [
        ({"others": (), "later": (1, 2)}, True),
        ({"others": (1, 2)}, True),
        ({"others": (), "later": (1,)}, False),
        ({"others": ()}, False),
        ({"others": (), "later": (1, 2), "times": (0.0, 0.0, 0.0)}, False),
    ],
)
def test_single_commands_wait_for_the_round_under_way_only_in_a_crowd(beside, is_paced):
    lane = Lane(own=(1,), **beside)
    lane.pacing.heard(1, lane.open, lane.now)
    lane.pacing.began(lane.now)
    assert (lane.wait() > 0) is is_paced


def test_own_batches_count_for_a_crowd():
    pacing = Lane(own=(1,), others=()).pacing
    for round_ in range(100, 130):
        pacing.proposed(round_, 1, 1.0)
        pacing.expect(1, 0, in_flight=2)
    pacing.proposed(130, 1, 1.0)
    assert pacing.due(1.0, 130, 100) > 1.0


def test_a_crowd_that_is_thinner_now_and_then_stays_one_but_is_not_taken_for_one():
    for before, is_paced in (((1, 2), True), ((), False)):
        lane = Lane(own=(1,), others=before)
        for _ in range(20):
            lane.rounds(2, own=(1,))
            lane.rounds(1, own=(1,), others=(1,))
        assert (lane.wait(0) > 0) is is_paced


def test_contention_is_the_share_of_the_time_that_was_waited(tmp_path):
    figures = tmp_path / "schedstat"
    contention, shares = Contention(figures), []
    for now, waited in ((10.0, 5.0), (11.0, 5.4), (11.0, 5.5), (13.0, 6.2), (14.0, 6.2)):
        figures.write_text(f"77 {round(waited * 1e9)} 3\n")
        shares.append(contention.share(now))
    assert shares == pytest.approx([0.0, 0.2, 0.2, 0.3, 0.15])


@pytest.mark.parametrize("text", [None, "", "1", "a b c"])
def test_there_is_none_where_the_system_does_not_tell(tmp_path, text):
    if text is not None:
        (tmp_path / "schedstat").write_text(text)
    assert Contention(tmp_path / "schedstat").share(1.0) == 0.0


@pytest.mark.slow
@pytest.mark.skipif(not SCHEDULER_FIGURES.exists(), reason="this system does not tell")
async def test_a_node_notices_that_it_shares_its_processor(tmp_path, monkeypatch):
    noted, usual = [0.0], os.sched_getaffinity(0)
    monkeypatch.setattr(Pacing, "note_times", lambda *given: noted.append(given[3]))
    spec = lay_out(1, system="racos", client_port=0)
    config = parse(spec.node_flags(spec.nodes[0], tmp_path), {})
    spin = "import time\nwhile time.process_time() < 20: pass"
    os.sched_setaffinity(0, {min(usual)})
    try:
        with running([sys.executable, "-c", spin]):
            async with asyncio.timeout(15), Node(config, identify(config), pytest.fail) as node:
                while noted[-1] < CONTENDED:
                    await node.propose(Put(b"a", b"b"))
                    until = time.thread_time() + 0.01
                    while time.thread_time() < until:
                        pass
    finally:
        os.sched_setaffinity(0, usual)
