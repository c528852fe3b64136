"""What a large value costs at rest does not grow with its batch, and clients keep their time."""

import pytest

from racos.mvcc.command import Compact, DeleteRange, Put, Txn
from racos.node.integrity import scrubber
from racos.node.log import cleaner
from racos.storage.log import Scan
from racos.storage.memdisk import MemFile
from tests.micro.count import CallCount
from tests.node.batches import put_together, stored, without_caches
from tests.node.cluster import Cluster


def scrub(cluster):
    work = cluster.driver(0).keeper.scrubber
    work.limits, passes = scrubber.Scrubbing(pause_seconds=0), work.statistics().passes
    while work.statistics().passes == passes:
        cluster.now += 0.01
        work.tick(cluster.now)


def drop_one_by_one(cluster):
    """As a compaction does where the keys of a batch lie far apart."""
    keeper = cluster.driver(0).keeper
    for kv in stored(cluster):
        keeper.referred(kv.value, -1)
        keeper.dropped()
    assert keeper.catalog.live_bytes == 0


def read(cluster):
    without_caches(cluster)
    outcomes = []
    cluster.driver(0).load([kv.value for kv in stored(cluster)], outcomes.append)
    assert len(outcomes[0]) == len(stored(cluster))


@pytest.mark.parametrize("work", [scrub, drop_one_by_one, read])
def test_ten_times_the_values_in_a_batch_take_ten_times_the_calls(monkeypatch, work):
    def calls(values):
        cluster = Cluster(1, 0, 1)
        put_together(cluster, values)
        with CallCount() as count:
            work(cluster)
        return count.python.total()

    monkeypatch.setattr(MemFile, "read_now", lambda *_: None)
    assert calls(100) < 11 * calls(10)


def test_a_value_that_comes_from_the_disk_is_read_without_its_batchs_descriptor(monkeypatch):
    cluster = Cluster(1, 0, 1)
    values = put_together(cluster, 50)
    lengths, usual = [], MemFile.read
    monkeypatch.setattr(MemFile, "read_now", lambda *_: None)
    monkeypatch.setattr(MemFile, "read", lambda *asked: lengths.append(asked[2]) or usual(*asked))
    read(cluster)
    assert lengths == [sum(map(len, values.values()))]
    lengths.clear()
    for kv in stored(cluster):
        cluster.driver(0).load([kv.value], lambda _: None)
    assert lengths == [len(value) for value in values.values()]


@pytest.mark.parametrize(("name", "share"), [("scrubber", 0.1), ("cleaner", 0.25)])
def test_a_log_of_small_records_is_gone_through_in_a_share_of_the_time(monkeypatch, name, share):
    cluster = Cluster(1, 0, 1, segment_bytes=16384, space=cleaner.Space(bytes_per_second=0))
    for number in range(80):
        cluster.do(0, Put(b"%d/%d" % (number % 10, number), bytes(100)))
    cluster.do(0, DeleteRange(b"1", b":"))
    cluster.do(0, Compact(cluster.do(0, Put(b"other")).revision))
    cluster.run(2.0)
    work, turns, usual = getattr(cluster.driver(0).keeper, name), [], Scan.next
    work.limits = cleaner.Space() if name == "cleaner" else scrubber.Scrubbing(pause_seconds=0)

    def slow(scan):
        cluster.now += 0.001
        return usual(scan)

    monkeypatch.setattr(Scan, "next", slow)
    begun = cluster.now
    for _ in range(2000):
        before = cluster.now = cluster.now + 0.002
        work.tick(before)
        turns.append(cluster.now - before)
        if sum(turns) > 0.06:
            break
    assert sum(turns) / (cluster.now - begun) == pytest.approx(share, rel=0.15)
    assert max(turns) < 0.007


@pytest.mark.parametrize(
    ("count", "size", "batches"), [(300, 300, 1), (128, 300, 2), (50, 300, 4), (300, 10, 4)]
)
def test_a_member_has_few_coded_values_in_flight_and_the_others_follow(count, size, batches):
    cluster = Cluster(3, 1, 2)
    cluster.run(0.1)
    txn, outcomes = Txn(success=tuple(Put(b"%d" % key, bytes(size)) for key in range(count))), []
    for _ in range(6):
        outcomes.append(cluster.submit(0, txn))
        cluster.driver(0).turn()
    assert len(cluster.driver(0).batcher) == 6 - batches
    cluster.run(0.1)
    assert [outcome.get().revision for outcome in outcomes] == list(range(2, 8))
