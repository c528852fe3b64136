"""A member whose reads wait for processors asks only as many others as have to answer."""

from collections import Counter

import pytest

from racos.core.messages import Probe
from racos.core.quorum import Quorum
from racos.core.reads import NARROW_SECONDS, NO_READ, WIDE_EVERY
from racos.mvcc.command import Put
from racos.node.peers import wire
from tests.node.cluster import Cluster

STEP = 0.005


class Busy(Cluster):
    """Node 0 has been read from for a while."""

    def __init__(self, total, share=0.3, delay=0.0):
        self.share, self.asked = share, Counter()
        super().__init__(*Quorum.of(total).constants)
        self.delay = delay
        self.run(7.0 if delay else 0.0)
        self.do(1, Put(b"key", b"old"))
        self.keep_reading(0.3)

    def contention(self, _lane):
        return self.share

    def post(self, entry):
        _, receiver, header, blobs = entry
        for message in wire.decode(header, blobs, self.quorum.total):
            self.asked[receiver] += type(message) is Probe and message.number != NO_READ
        super().post(entry)

    def read(self):
        """How long it took, apart from the step in which it was answered."""
        began, outcome = self.now, self.barrier(0)
        self.step()
        self.run(1.0, outcome.done)
        assert outcome.done()
        assert outcome.error is None
        return round(self.now - began - STEP, 3)

    def keep_reading(self, seconds):
        end = self.now + seconds
        while self.now < end:
            self.read()

    def probes(self):
        """By member, for so many reads that one of them asks all."""
        self.asked.clear()
        for _ in range(WIDE_EVERY):
            self.read()
        return [self.asked[lane] for lane in range(1, self.quorum.total)]

    def favourites(self):
        return [lane for lane, count in enumerate(self.probes(), 1) if count == WIDE_EVERY]


@pytest.mark.parametrize(("total", "probes"), [(3, [1, 16]), (5, [1, 1, 16, 16])])
def test_most_probes_go_to_a_majority(total, probes):
    assert sorted(Busy(total).probes()) == probes


@pytest.mark.parametrize("unlike", [{"share": 0.0}, {"delay": 0.01}], ids=["idle", "far apart"])
def test_elsewhere_all_are_asked(unlike):
    assert Busy(5, **unlike).probes() == [WIDE_EVERY] * 4


@pytest.mark.parametrize("total", [3, 5])
@pytest.mark.parametrize(("fault", "longest"), [("pause", NARROW_SECONDS + 2 * STEP), ("crash", 0)])
def test_one_read_at_most_waits_for_a_member_that_fails(total, fault, longest):
    cluster = Busy(total)
    lane = cluster.favourites()[0]
    getattr(cluster, fault)(lane)
    *others, slowest = sorted(cluster.read() for _ in range(WIDE_EVERY))
    assert slowest <= longest
    assert not any(others)
    assert len(cluster.favourites()) == total // 2


@pytest.mark.parametrize("total", [3, 5])
def test_a_read_sees_a_write_at_once_though_some_were_not_asked(total):
    """They would keep their promises back for a while."""
    cluster = Busy(total)
    for lane in range(1, total):
        cluster.keep_reading(0.2)
        written = cluster.submit(lane, Put(b"key", b"%d" % lane))
        cluster.run(1.0, written.done)
        assert cluster.read() == 0
        assert cluster.value(0, b"key") == b"%d" % lane


@pytest.mark.parametrize("total", [3, 5])
def test_it_misses_nothing_that_was_written_without_it(total):
    cluster = Busy(total)
    *asked, _ = favourites = cluster.favourites()
    writer = min(set(range(1, total)) - set(favourites))
    for lane in (0, *asked):  # of all that it asks, one alone takes part
        cluster.pause(lane)
    cluster.do(writer, Put(b"key", b"new"))
    for lane in (0, *asked):
        cluster.resume(lane)
    cluster.flight.clear()
    cluster.read()
    assert cluster.value(0, b"key") == b"new"


@pytest.mark.parametrize("is_watched", [False, True])
def test_it_wants_every_promise_while_it_asks_few_or_is_watched(is_watched):
    cluster = Busy(3)
    cluster.driver(0).listen(is_watched)
    cluster.keep_reading(STEP)
    assert cluster.driver(1).hellos[0].listens
    cluster.share = 0.0
    cluster.keep_reading(0.3)
    assert cluster.driver(1).hellos[0].listens is is_watched
    assert cluster.probes() == [WIDE_EVERY] * 2
