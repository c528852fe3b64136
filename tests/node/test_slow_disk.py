"""A member that answers, while its disk is slow or hangs: the others go on at their own pace."""

import pytest

from racos.core.quorum import bits
from racos.errors import RequestTimedOut
from racos.mvcc.command import Put
from racos.node import stragglers
from racos.node.disk import stall
from racos.node.log.cleaner import Cleaner
from tests.node.cluster import Cluster, Port

SLOW = 1
NEVER = 1e9


class SlowPort(Port):
    """Its commits are there for the cluster to run only after it `takes` so many seconds."""

    takes = 0.0
    _batch = None

    @property
    def batch(self):
        return self._batch if self.cluster.now >= self._since + self.takes else None

    @batch.setter
    def batch(self, batch):
        self._batch, self._since = batch, self.cluster.now


class Slowed(Cluster):
    port = SlowPort

    def __init__(self, total=3, **options):
        super().__init__(total, total // 2, total // 2 + 1, **options)
        self.run(0.3)

    def write(self, seconds, lane=0, size=10):
        """A put in each tick, unless one is under way; how long each took."""
        times, end = [], self.now + seconds
        while self.now < end:
            begun, outcome = self.now, self.submit(lane, Put(b"k", b"%f" % self.now * size))
            self.run(3.0, outcome.done)
            outcome.get()
            times.append(self.now - begun)
        return times


@pytest.mark.parametrize("total", [3, 5])
@pytest.mark.parametrize("sync", [0.3, 0.6, 3.0, NEVER])
def test_the_others_wait_once_or_twice(total, sync):
    cluster = Slowed(total)
    cluster.ports[SLOW].takes = sync
    times = cluster.write(4.5, size=1)
    assert len(times) > 0.7 * 4.5 / 0.005, sorted(times)[-20:]
    assert max(times) < 0.3


@pytest.mark.parametrize("sync", [0.3, 3.0])
def test_it_takes_writes_and_is_waited_for_again_when_the_disk_is_well(sync):
    cluster = Slowed()
    cluster.ports[SLOW].takes = sync
    cluster.write(2.0)
    cluster.ports[SLOW].takes = 0.0
    cluster.run(3.0)
    assert max(cluster.write(0.1, SLOW)) < 0.02
    assert not cluster.driver(0).replica.peers.absent(cluster.now) >> SLOW & 1


def test_its_own_clients_are_served_while_it_is_only_slow():
    cluster = Slowed()
    cluster.ports[SLOW].takes = 0.4
    cluster.write(2.0)
    for _ in range(5):
        outcome = cluster.submit(SLOW, Put(b"own", b"1"))
        cluster.write(0.5)
        assert outcome.done()
        outcome.get()


@pytest.mark.parametrize("total", [3, 5])
@pytest.mark.parametrize("size", [1, 100], ids=["inline", "coded"])
def test_a_disk_that_is_always_a_little_slow_is_not_waited_for(total, size):
    cluster = Slowed(total)
    cluster.ports[SLOW].takes = cluster.ports[SLOW].seconds = 0.015
    cluster.run(0.3)
    assert max(cluster.write(1.0, size=size)) < 0.006
    assert max(cluster.write(0.2, SLOW, size)) < 0.05
    cluster.ports[SLOW].takes = cluster.ports[SLOW].seconds = 0.0
    cluster.run(2.0)
    assert cluster.reports == ["disk.slower sync_ms=15", "disk.waited_for sync_ms=0"]
    assert not cluster.driver(0).healer.statistics().surplus


@pytest.mark.parametrize(
    ("said", "trip_seconds", "slower"),
    [
        ([0, 0, 6000], 0.0, []),
        ([0, 0, 8000], 0.0, [2]),
        ([0, 0, 30_000], 0.04, []),  # a vote takes longer
        ([9000, 10_000, 20_000], 0.0, []),
        ([0, 50_000, 50_000], 0.0, []),  # one of them is needed
        ([0, 50_000], 0.0, []),
        ([90_000, 0, 0, 50_000, 0], 0.0, [0, 3]),
    ],
)
def test_who_is_slower(said, trip_seconds, slower):
    answers = len(said) // 2 + 1
    assert [*bits(stragglers.slower(dict(enumerate(said)), answers, trip_seconds))] == slower


def test_a_time_is_said_again_only_when_it_has_changed_much():
    said = [0]
    for milliseconds in (2, 4, 5, 2.9, 7, 1):
        said.append(stragglers.to_say(milliseconds / 1000, said[-1]))
    assert said[1:] == [0, 4000, 4000, 4000, 7000, 0]


def test_it_counts_when_another_one_dies():
    cluster = Slowed()
    cluster.ports[SLOW].takes = 3.0
    cluster.write(1.5)
    cluster.crash(2)
    cluster.ports[SLOW].takes = 0.2
    cluster.run(1.0)
    assert len(cluster.write(2.0)) > 1


def test_disks_that_are_all_slow_make_nobody_give_up_a_lane():
    cluster = Slowed()
    for port in cluster.ports:
        port.takes = 0.4
    for lane in range(3):
        assert max(cluster.write(2.0, lane)) < 0.85
        assert not cluster.driver(lane).replica.peers.late


@pytest.mark.parametrize("bound", ["seconds", "bytes"])
def test_nothing_gathers_without_end_behind_a_sync_that_hangs(monkeypatch, bound):
    monkeypatch.setattr(stall, "QUEUE_BYTES_MAX", 15_000 if bound == "bytes" else NEVER)
    cluster = Slowed()
    driver = cluster.driver(SLOW)
    cluster.ports[SLOW].takes = NEVER
    cluster.write(1.5 if bound == "bytes" else 2.5)
    queued = driver.log.queued_bytes
    read = cluster.barrier(SLOW)
    assert max(cluster.write(2.5)[100:]) < 0.02
    assert driver.log.queued_bytes < queued + 1000
    assert isinstance(read.error, RequestTimedOut)
    assert driver.live(cluster.now) == 1 << SLOW
    assert cluster.driver(0).live(cluster.now) == 0b101

    if bound == "bytes":  # whatever the sync that hangs takes away, too much is left
        monkeypatch.setattr(stall, "QUEUE_BYTES_MAX", queued // 2)
    cluster.ports[SLOW].takes = 0.05
    cluster.run(0.03)
    assert ["disk.moves" in line for line in cluster.reports].count(True) == (bound == "seconds")
    cluster.run(2.0)
    cluster.do(SLOW, Put(b"own", b"1"))
    cluster.crash(2)
    assert cluster.value(SLOW, b"k") == cluster.value(0, b"k")
    said = [line.split()[0] for line in cluster.reports if line.startswith("disk.")]
    assert (said[0], said[-1]) == ("disk.stalled", "disk.moves")


def test_a_pause_after_a_sync_that_only_removed_segments_is_no_stall(monkeypatch):
    """Such a one leaves the log's durable end where it was."""
    monkeypatch.setattr(Cleaner, "tick", lambda *_, **__: None)  # the test chooses the moment
    cluster = Slowed(1, segment_bytes=4096)
    driver = cluster.driver(0)
    cluster.ports[0].takes = 0.02
    cluster.write(1.5, size=5)
    cluster.run(0.5)
    driver.log.remove(driver.log.segments[:1])
    driver.keeper.writer.logged()
    cluster.run(3.0)
    cluster.write(0.1, size=5)
    assert cluster.reports == []


@pytest.mark.parametrize("hangs", [False, True])
def test_the_time_for_which_the_process_stood_still_amid_a_sync_is_not_the_disk_s(hangs):
    cluster = Slowed()
    cluster.ports[SLOW].takes = NEVER
    cluster.write(0.1)
    cluster.paused.add(SLOW)
    cluster.run(10.0)
    cluster.paused.clear()
    cluster.run(0.1)  # the sync has stood still with it, and has yet to end
    assert not cluster.driver(SLOW).stall.is_on
    if not hangs:
        cluster.ports[SLOW].takes = 0.0
    cluster.run(2.5)
    assert any(line.startswith("disk.stalled") for line in cluster.reports) == hangs
