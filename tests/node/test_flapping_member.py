"""One member's network comes and goes: the others' clients hardly wait for it."""

import random
from itertools import permutations

import pytest

from racos.mvcc.command import Put
from tests.node.test_far_member import Stretched

pytestmark = pytest.mark.slow

FLAPPING, OTHERS = 1, (0, 2)


class Flapping(Stretched):
    """As with TCP nothing is lost, and each connection goes on when its own timer is due."""

    def __init__(self, total=3, seed=0):
        self.mended_at, self.chance = {}, random.Random(seed)
        super().__init__(total, far=())

    def one_way(self, one, other):
        return max(0.0, self.mended_at.get((one, other), 0.0) - self.now)

    def round_trips(self, lane):
        return dict.fromkeys(set(range(self.quorum.total)) - {lane}, 0.0)

    def interrupt(self, seconds, spread=0.0, lane=FLAPPING):
        for way in permutations(range(self.quorum.total), 2):
            if lane in way:
                at = self.now + seconds + self.chance.uniform(0, spread)
                self.mended_at[way] = max(at, self.mended_at.get(way, 0.0))

    def flap(self, times, lanes=OTHERS, size=10, spread=0.0):
        """The longest put at the others in each of so many interruptions; its own client's puts."""
        longest, own = [], 0
        for _ in range(times):
            self.interrupt(0.35, spread)
            took = self.load(0.7 + spread, lanes, size)
            longest.append(max(max(took[lane]) for lane in lanes if lane != FLAPPING))
            own += len(took.get(FLAPPING, ()))
        return longest, own

    def unsteady(self):
        return [self.driver(lane).replica.peers.unsteady for lane in self.alive()]


@pytest.mark.parametrize(("total", "size"), [(3, 10), (3, 1000), (5, 1000)])
def test_from_the_third_silence_on_it_is_given_up_soon(total, size):
    cluster = Flapping(total)
    longest, own = cluster.flap(4, (0, FLAPPING, 2), size)
    assert longest[0] > 0.2 > longest[1]
    assert max(longest[2:]) < 0.09
    assert own > 100
    assert cluster.reports == [f"peer.unsteady lane={FLAPPING}"] * (total - 1)
    assert cluster.value(FLAPPING, b"k2") == bytes(size)


def test_its_connections_go_on_one_after_the_other():
    cluster = Flapping(seed=1)
    longest, _ = cluster.flap(9, (0, FLAPPING, 2), 1000, spread=0.35)
    assert max(longest[2:]) < 0.125
    assert cluster.unsteady() == [1 << FLAPPING, 0, 1 << FLAPPING]


def test_between_its_silences_writes_take_no_vote_and_a_minute_later_it_is_steady():
    cluster = Flapping()
    cluster.flap(2)
    cluster.load(0.5, OTHERS)
    counted = cluster.driver(0).replica.agreement.statistics
    before = counted["voted_one"], counted["says_zero"]
    cluster.load(0.5, (0, FLAPPING, 2))
    assert (counted["voted_one"], counted["says_zero"]) == before
    assert any(cluster.unsteady())
    cluster.now += 60
    cluster.run(0.5)
    assert cluster.reports[2:] == [f"peer.steady lane={FLAPPING}"] * 2


def test_it_is_granted_no_read_lease():
    cluster = Flapping()
    cluster.drift = 0.01
    for lane in range(3):
        cluster.crash(lane)
        cluster.start(lane)
    cluster.run(1.0)
    longest = []
    for _ in range(3):
        for _ in range(15):
            read = cluster.barrier(FLAPPING)
            cluster.run(0.02)
            assert read.done()
        longest += cluster.flap(1)[0]
    assert longest[0] > 0.3
    assert longest[2] < 0.09


def test_a_member_without_clients_stays_awake_while_a_majority_waits_for_a_silent_one():
    cluster = Flapping()
    assert cluster.driver(2).rests
    cluster.interrupt(5.0)
    cluster.submit(0, Put(b"k", b"v"))
    cluster.run(0.1)
    assert not cluster.driver(2).rests
    cluster.crash(0)
    cluster.run(1.0)
    assert cluster.driver(2).rests
