"""What a backup or a list wants stays on all members, whatever is compacted meanwhile."""

from contextlib import ExitStack

import pytest

from racos.mvcc.command import Compact, DeleteRange, Put
from racos.node.log import catalog, long_reads
from racos.node.log.cleaner import Space
from tests.node.batches import put_together, stored, without_caches
from tests.node.cluster import Cluster
from tests.node.growing import Growing
from tests.node.test_parcels import load
from tests.node.test_repacker import compact, defragment, sparse

pytestmark = pytest.mark.slow

SPACE = Space(grace_seconds=0.3, history_bytes=0)


def filled(shape=(3, 1, 2), batches=1, **options):
    cluster = Cluster(*shape, space=SPACE, segment_bytes=16384, **options)
    cluster.run(0.1)
    values = {}
    for number in range(batches):
        values |= put_together(cluster, 20, b"k%d" % number, size=2000)
    without_caches(cluster)
    return cluster, values


def drop_all(cluster):
    cluster.do(0, DeleteRange(b"k", b"l"))
    compact(cluster)
    cluster.run(1.5)


def kept(cluster):
    return [cluster.driver(lane).catalog.dying for lane in cluster.alive()]


@pytest.mark.parametrize(
    ("shape", "engine"), [((3, 1, 2), "lanes"), ((5, 2, 3), "lanes"), ((5, 1, 3), "queue")]
)
def test_values_stay_until_the_read_ends(shape, engine):
    cluster, values = filled(shape, engine=engine)
    kvs = stored(cluster)
    cluster.do(0, DeleteRange(b"k", b"l"))
    revision = cluster.do(0, Put(b"~")).revision
    cluster.run(0.2)
    with cluster.driver(1).keeping_values():
        cluster.do(0, Compact(revision))
        cluster.run(2.0)
        assert load(cluster, kvs) == values
        assert set(kept(cluster)) == {1}
    cluster.run(0.4)
    assert set(kept(cluster)) == {0}


def test_they_stay_where_they_were_before_a_defragmentation():
    cluster, values = sparse()
    without_caches(cluster)
    kvs = stored(cluster)[:-1]
    with cluster.driver(1).keeping_values():
        assert defragment(cluster, 0) == ["defrag.done batches=3 failed=0"]
        cluster.run(1.0)
        assert load(cluster, kvs) == values


@pytest.mark.parametrize("second", [1, 2])
def test_reads_that_overlap_do_not_keep_anything_for_ever(second):
    cluster, _ = filled()
    with ExitStack() as later:
        with cluster.driver(1).keeping_values():
            drop_all(cluster)
            put_together(cluster, 3)
            cluster.run(0.2)
            later.enter_context(cluster.driver(second).keeping_values())
            drop_all(cluster)
            assert kept(cluster) == [2, 2, 2]
        cluster.run(0.4)
        assert kept(cluster) == [1, 1, 1]


@pytest.mark.parametrize("fault", [Cluster.pause, Cluster.crash])
def test_a_reader_that_falls_silent_is_given_some_time(monkeypatch, fault):
    monkeypatch.setattr(long_reads, "SILENT_SECONDS", 3.0)
    cluster, _ = filled()
    with cluster.driver(1).keeping_values():
        drop_all(cluster)
        cluster.run(1.0)
        fault(cluster, 1)
        cluster.run(1.8)
        assert kept(cluster)[0] == 1
        cluster.run(1.8)
        assert kept(cluster)[0] == 0


def test_pauses_of_a_member_do_not_give_a_silent_reader_more_time(monkeypatch):
    monkeypatch.setattr(long_reads, "SILENT_SECONDS", 2.0)
    cluster, _ = filled()
    with cluster.driver(1).keeping_values():
        drop_all(cluster)
        cluster.pause(1)
        for _ in range(4):
            cluster.pause(0)
            cluster.run(0.2)
            cluster.resume(0)
            cluster.run(0.6)
        assert kept(cluster)[0] == 0


def test_a_member_that_starts_meanwhile_is_told():
    cluster, _ = filled()
    with cluster.driver(1).keeping_values():
        cluster.run(0.3)
        cluster.crash(2)
        cluster.start(2)
        drop_all(cluster)
        assert kept(cluster) == [1, 1, 1]


def test_a_member_whose_disk_fills_keeps_nothing_and_says_so_once(monkeypatch):
    monkeypatch.setattr(catalog, "FREED_AT_ONCE", 1)
    cluster, values = filled(batches=3)
    kvs = stored(cluster)
    cluster.driver(2).keeper.may_hold = False
    with cluster.driver(1).keeping_values():
        cluster.run(0.3)
        assert not [line for line in cluster.reports if line.startswith("space.")]
        drop_all(cluster)
        assert kept(cluster) == [3, 3, 0]
        assert load(cluster, kvs) == values
    (line,) = [line for line in cluster.reports if line.startswith("space.not_kept")]
    assert line.endswith("the disk is nearly full")


def test_the_batches_are_bounded_and_go_some_at_a_time(monkeypatch):
    monkeypatch.setattr(catalog, "FREED_AT_ONCE", 1)
    monkeypatch.setattr(long_reads, "BATCHES_MAX", 2)
    cluster, _ = filled(batches=4)
    with cluster.driver(1).keeping_values():
        drop_all(cluster)
        assert kept(cluster) == [2, 2, 2]
    assert any(line.endswith("there are over 2 batches") for line in cluster.reports)


@pytest.mark.parametrize("votes", [True, False])
def test_a_member_without_a_vote_tells_and_is_told(votes):
    cluster = Growing(3, space=SPACE)
    cluster.do(1, Put(b"k", bytes(2000)))
    fourth = cluster.add(1, wants_vote=False)
    cluster.run(2.0)
    drivers = [cluster.driver(id_) for id_ in (1, 2, 3, fourth)]
    with drivers[0 if votes else 3].keeping_values():
        cluster.do(1, DeleteRange(b"k"))
        cluster.do(1, Compact(cluster.do(1, Put(b"~")).revision))
        cluster.run(2.0)
        assert [driver.catalog.dying for driver in drivers] == [1] * 4
    cluster.run(0.5)
    assert [driver.catalog.dying for driver in drivers] == [0] * 4


def test_of_two_reads_that_began_together_the_longer_one_counts():
    cluster, _ = filled()
    with cluster.driver(1).keeping_values():
        with cluster.driver(1).keeping_values():
            drop_all(cluster)
        cluster.run(0.4)
        assert kept(cluster) == [1, 1, 1]


@pytest.mark.parametrize("has_room", [True, False])
def test_without_a_read_they_still_stay_for_a_member_that_is_behind(has_room):
    cluster = Cluster(3, 1, 2, space=Space(grace_seconds=0.3))
    put_together(cluster, 3)
    cluster.crash(2)
    cluster.driver(0).keeper.may_hold = has_room
    drop_all(cluster)
    assert kept(cluster) == [1, 1]
