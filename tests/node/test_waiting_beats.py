"""A beat goes with the next frame where it would only say again that its sender lives."""

from itertools import pairwise

import pytest

from racos.core.messages import Beat, Skip, Vote
from racos.core.outbox import ALL
from racos.mvcc.command import Put
from racos.node.peers import wire
from racos.node.peers.outbound import HOLD_SECONDS, Outbound
from tests.node.cluster import Cluster
from tests.node.test_outbound import Frames

VOTE, SKIP = Vote(0, 4, 4, 0, 1), Skip(0, 5, 5)
FIRST, SECOND = Beat(4, 15), Beat(5, 18)
BREAK, HURRY, TICK = "break", "hurry", "tick"


def told(*said, short=True):
    """The frames of one peer for these messages at these times, after a frame at 0."""
    link = Frames()
    post = Outbound(3, link, 2)
    post.reads_short(1, short)
    post.beats_wait = 0.05
    for at, message in [(0.0, VOTE), *said]:
        if message == HURRY:
            post.hurry(at)
        elif message == TICK:
            post.hurry_beats(at)
        elif message == BREAK:
            post.forget(1)
            post.reads_short(1, short)
        else:
            post.send([(ALL, message)], 0b010, 15, at)
    return [messages for _, messages in link.sent[1:]], post


@pytest.mark.parametrize(
    ("said", "frames"),
    [
        pytest.param([(0.04, FIRST)], [], id="waits"),
        pytest.param([(0.04, FIRST), (0.05, VOTE)], [[FIRST, VOTE]], id="for the next frame"),
        pytest.param(
            [(0.01, FIRST), (0.02, VOTE), (0.03, VOTE)], [[FIRST, VOTE], [VOTE]], id="once"
        ),
        pytest.param([(0.005, FIRST), (0.045, SECOND)], [[SECOND]], id="or the next beat"),
        pytest.param([(0.06, FIRST), (0.1, SECOND)], [[FIRST], [SECOND]], id="not after a while"),
        pytest.param([(0.06, VOTE), (0.1, FIRST)], [[VOTE]], id="after any frame"),
        pytest.param([(0.04, SKIP), (0.06, FIRST)], [[SKIP, FIRST]], id="takes promises along"),
        pytest.param([(0.01, SKIP), (0.02, FIRST), (0.04, HURRY)], [[FIRST, SKIP]], id="or they"),
        pytest.param([(0.01, SKIP), (0.04, HURRY), (0.08, FIRST)], [[SKIP]], id="after promises"),
        pytest.param([(0.02, FIRST), (0.04, TICK)], [], id="past a tick"),
        pytest.param([(0.02, FIRST), (0.06, TICK), (0.08, TICK)], [[FIRST]], id="not past all"),
        pytest.param([(0.01, FIRST), (0.02, BREAK), (0.03, VOTE)], [[VOTE]], id="connection broke"),
    ],
)
def test_a_beat(said, frames):
    assert told(*said)[0] == frames


def test_promises_that_went_with_a_beat_need_no_timer():
    assert told((0.01, SKIP))[1].due == 0.01 + HOLD_SECONDS
    assert told((0.04, SKIP), (0.06, FIRST))[1].due == float("inf")


def test_what_is_said_with_a_beat_does_not_wait_for_it():
    _, post = told()
    post.send([(ALL, FIRST), (1, SKIP)], 0b010, 15, 0.01)
    assert post._link.sent[1:] == [(1, [FIRST, SKIP])]


def test_a_peer_whose_batch_a_beat_calls_decided_waits_for_no_more_promises():
    _, post = told()
    post.awaits(1, 16)
    post.send([(ALL, SECOND)], 0b010, 18, 0.06)
    post.send([(ALL, SKIP)], 0b010, 18, 0.07)
    assert post._link.sent[1:] == [(1, [SECOND])]


def test_a_member_of_an_earlier_version_gets_each_beat_at_once():
    assert told((0.01, FIRST), short=False)[0] == [[FIRST]]


class Heard(Cluster):
    """Notes what member 1 hears of member 0, and when."""

    def __init__(self):
        self.heard = []
        super().__init__(3, 1, 2)
        self.do(0, Put(b"warm", b""))

    def post(self, entry):
        if entry[:2] == (0, 1):
            self.heard.append((self.now, list(wire.decode(entry[2], entry[3], 3))))
        super().post(entry)

    def longest_silence(self):
        return longest_gap([at for at, _ in self.heard])

    def beats(self, between, meanwhile=lambda: None):
        """Of 20 puts so far apart: how many beats came alone, and the times of all."""
        self.heard.clear()
        for _ in range(20):
            self.submit(0, Put(b"k", b"v"))
            meanwhile()
            self.run(between)
        kinds = [(at, set(map(type, messages))) for at, messages in self.heard]
        return sum(each == {Beat} for _, each in kinds), [at for at, each in kinds if Beat in each]


def longest_gap(times):
    return max(later - earlier for earlier, later in pairwise(times))


def test_among_puts_few_beats_have_a_frame_of_their_own():
    cluster = Heard()
    alone, times = cluster.beats(0.045)
    assert alone <= 5
    assert len(times) >= 18


@pytest.mark.parametrize("between", [0.02, 0.045, 0.07, 0.11])
def test_no_silence_is_much_longer_than_that_of_a_member_at_rest(between):
    cluster = Heard()
    _, times = cluster.beats(between)
    assert longest_gap(times) <= 0.1
    assert not any(cluster.driver(lane).replica.peers.unsteady for lane in range(3))


@pytest.mark.parametrize(("suspect_after", "seconds"), [(0.1, 0.02), (0.25, 0.05), (2.0, 0.05)])
def test_for_how_long_after_a_frame(suspect_after, seconds):
    cluster = Heard()
    cluster.driver(0).replica.peers.suspect_after = suspect_after
    cluster.run(0.02)
    assert cluster.driver(0)._outbound.beats_wait == pytest.approx(seconds)


def test_no_silence_is_longer_than_between_two_beats_while_a_member_is_gone():
    cluster = Heard()
    cluster.crash(2)
    cluster.beats(0.11)
    assert cluster.longest_silence() <= 0.05


def test_nor_while_one_is_unsteady():
    cluster = Heard()

    def keep_it_so():
        cluster.driver(0).replica.peers.unsteady = 0b100
        cluster.driver(0).replica._stuck._lapses._missed_at[2] = cluster.now

    keep_it_so()
    cluster.beats(0.11, keep_it_so)
    assert cluster.longest_silence() <= 0.05


def test_nor_while_a_round_is_open():
    cluster = Heard()
    for _ in range(8):
        cluster.heard.clear()
        cluster.run(0.1)
        cluster.pause(2)
        done = cluster.submit(0, Put(b"k", b"v"))
        cluster.run(0.1)
        assert not done.done()
        assert cluster.longest_silence() <= 0.05
        cluster.resume(2)
        cluster.run(1.015)


def test_beats_go_with_other_frames_then_too():
    cluster = Heard()
    cluster.crash(2)
    cluster.run(0.5)
    alone, times = cluster.beats(0.015)
    assert not alone
    assert len(times) >= 6
