"""Values that were written while a member was away: the others hold several fragments of each, and
send only as many as it takes."""

import random

import pytest

from racos.mvcc.command import Put, Range
from racos.node.fragments.healer import Healing
from racos.node.fragments.values import Timing, ValueCache
from tests.node.cluster import Cluster
from tests.node.test_rot import rot

SIZE = 240_000


def written_wide(total: int, away: int, *, forgotten: bool = True):
    """A cluster, and its values by key: one from each of the others."""
    cluster = Cluster(total, total // 2, total - total // 2)
    cluster.run(0.2)
    cluster.crash(away)
    values = {b"%d" % lane: random.Random(lane).randbytes(SIZE) for lane in cluster.alive()}
    for key, value in values.items():
        cluster.do(int(key), Put(key, value))
    for lane in cluster.alive() if forgotten else ():
        cluster.driver(lane).values.cache = ValueCache(0)
    return cluster, values


def fragments_to_read(cluster: Cluster, reader: int, key: bytes, value: bytes) -> int:
    """How many come to the reader, late ones too."""
    before = cluster.bytes_to[reader]
    assert cluster.value(reader, key) == value
    cluster.run(0.01)
    return (cluster.bytes_to[reader] - before) // cluster.codec.fragment_size(SIZE)


@pytest.mark.parametrize("forgotten", [True, False], ids=["from-logs", "from-memory"])
@pytest.mark.parametrize(("total", "away"), [(5, 1), (5, 4), (7, 2)])
def test_a_reader_is_sent_no_more_than_it_lacks(total, away, forgotten):
    cluster, values = written_wide(total, away, forgotten=forgotten)
    for reader in cluster.alive():
        for key, value in values.items():
            assert fragments_to_read(cluster, reader, key, value) <= cluster.codec.data - 2


@pytest.mark.parametrize(("total", "away"), [(3, 0), (3, 2), (5, 1), (5, 4)])
def test_a_member_that_comes_back_is_sent_each_value_once(total, away):
    cluster, values = written_wide(total, away)
    before = cluster.bytes_to[away]
    healer = cluster.start(away).healer
    cluster.run(0.5)
    assert healer.statistics().healed == len(values)
    assert cluster.bytes_to[away] - before < 1.05 * SIZE * len(values)


def unhealed():
    """Member 0 is back, and has no fragment yet."""
    cluster, values = written_wide(3, 0)
    cluster.start(0).healer.limits = Healing(batches=0)
    cluster.run(0.5)
    assert cluster.driver(0).healer.statistics().missing == len(values)
    return cluster, values


@pytest.mark.parametrize("key", [b"1", b"2"])
@pytest.mark.parametrize("victim", [1, 2])
@pytest.mark.parametrize(
    ("fault", "seconds"), [(Cluster.crash, 0.01), (Cluster.pause, 2 * Timing().hedge)]
)
def test_one_holder_soon_gives_all_if_the_other_fails(fault, seconds, victim, key):
    cluster, values = unhealed()
    fault(cluster, victim)
    begun = cluster.now
    assert cluster.value(0, key) == values[key]
    assert cluster.now - begun <= seconds


@pytest.mark.parametrize(("key", "holder"), [(b"1", 1), (b"1", 2), (b"2", 2)])
def test_a_rotten_fragment_is_named_and_a_surplus_one_takes_its_place(key, holder):
    cluster, values = unhealed()
    assert rot(cluster, holder, bytes(cluster.codec.encode(values[key])[holder])) == 1
    begun = cluster.now
    assert cluster.value(0, key) == values[key]
    assert cluster.now - begun < Timing().hedge
    assert any(f"fragment={holder} from_lane={holder}" in line for line in cluster.reports)


def test_a_slow_holder_is_waited_for_where_no_client_waits():
    cluster, values = unhealed()
    cluster.pause(2)
    (kv,) = cluster.driver(0).store.range(Range(b"1")).kvs
    before, read = cluster.bytes_to[0], []
    cluster.driver(0).values.load(kv.value, read.append, background=True)
    cluster.run(3 * Timing().hedge)
    cluster.resume(2)
    cluster.run(0.01)
    assert read == [values[b"1"]]
    assert cluster.bytes_to[0] - before < 1.05 * SIZE
