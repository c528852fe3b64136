"""Guards that order large values: every member fetches them, however many, and goes on."""

import operator
import tracemalloc
from itertools import product

import pytest

from racos.errors import ServerStopped, TooManyRequests
from racos.mvcc import compared
from racos.mvcc.command import Compare, CompareResult, CompareTarget, Put, Range, Txn
from racos.node.fragments import values
from racos.node.fragments.values import ValueCache
from tests.node.cluster import Cluster

EQUAL, GREATER, LESS, NOT_EQUAL = CompareResult
SAYS = {EQUAL: operator.eq, GREATER: operator.gt, LESS: operator.lt, NOT_EQUAL: operator.ne}


def guard(key, result, literal, end=b""):
    return Compare(result, CompareTarget.VALUE, key, literal, end)


def cluster_with(stored):
    """No member has them in memory."""
    cluster = Cluster(3, 1, 2)
    for key, value in stored.items():
        cluster.do(0, Put(key, value))
    cluster.run(0.5)
    for lane in cluster.alive():
        cluster.driver(lane).values.cache = ValueCache(0)
    return cluster


def holds(cluster, *guards):
    """What all members come to."""
    result = cluster.do(1, Txn(guards, (Put(b"!", b"yes"),), (Put(b"!", b"no"),)))
    cluster.run(0.5)
    told = [cluster.driver(lane).store.range(Range(b"!")).kvs[0] for lane in cluster.alive()]
    wanted = (result.revision, b"yes" if result.succeeded else b"no")
    assert {(kv.mod_revision, kv.value) for kv in told} == {wanted}
    return result.succeeded


def test_a_transaction_needs_a_value_of_the_one_before_and_another():
    cluster = cluster_with({b"a": b"a" * 500, b"b": b"b" * 500})
    assert holds(cluster, guard(b"a", GREATER, b"0"))
    assert holds(cluster, guard(b"a", GREATER, b"0"), guard(b"b", GREATER, b"0"))
    assert not holds(cluster, guard(b"a", GREATER, b"b"), guard(b"b", GREATER, b"0"))


def test_the_index_gets_nothing_of_a_batch_that_waits_for_a_value():
    cluster = cluster_with({b"a": b"a" * 500})
    for key in (b"noted at once", b"noted while the next batch waits"):
        cluster.run(1.0, cluster.submit(0, Put(key)).done)
    first = cluster.submit(0, Put(b"once"))
    last = cluster.submit(0, Txn((guard(b"a", GREATER, b"0"),), (Put(b"!"),)))
    while not first.done():
        assert cluster.step()
    assert cluster.driver(0).checkpoint.noted < cluster.driver(0).applier.position
    cluster.split(0, 1)
    cluster.split(0, 2)
    cluster.run(0.2)
    assert not last.done()
    cluster.shelves[0].flush()
    cluster.crash(0)
    assert cluster.start(0).store.range(Range(b"once")).kvs[0].version == 1


def test_guards_come_to_what_the_bytes_say():
    texts = [b"m" * 500 + end for end in (b"", b"\0", b"\0\0", b"\xff")]
    stored = {b"%d" % number: text for number, text in enumerate(texts)}
    cluster = cluster_with(stored)
    for (key, value), (result, says) in product(stored.items(), SAYS.items()):
        for literal in (b"", b"m", b"n", *texts):
            # The first guard has the value loaded, which the second may not need.
            guards = guard(key, GREATER, b"a"), guard(key, result, literal)
            outcome = cluster.do(1, Txn(guards, (Put(b"!"),)))
            assert outcome.succeeded == says(value, literal), (key, result, literal[498:])


def test_the_guard_of_a_nested_transaction_has_its_own_literal():
    cluster = cluster_with({b"a": b"m" * 500})
    inner = Txn((guard(b"a", GREATER, b"l"), guard(b"a", LESS, b"n")), (Put(b"!"),))
    result = cluster.do(1, Txn((guard(b"a", LESS, b"b"),), (), (inner,)))
    assert (result.succeeded, result.responses[0].succeeded) == (False, True)


@pytest.mark.parametrize("is_cached", [False, True])
def test_a_guard_is_about_more_values_than_are_fetched_at_a_time(monkeypatch, is_cached):
    monkeypatch.setattr(values, "FETCHES_MAX", 8)
    monkeypatch.setattr(compared, "GROUP_VALUES_MAX", 4)
    cluster = cluster_with({b"k%02d" % number: b"%02d" % number * 250 for number in range(30)})
    if is_cached:
        for lane in cluster.alive():
            cluster.driver(lane).values.cache = ValueCache(1 << 20)
        holds(cluster, guard(b"k", LESS, b"3", b"l"))
    assert holds(cluster, guard(b"k", LESS, b"3", b"l"))
    assert not holds(cluster, guard(b"k", LESS, b"29", b"l"))


def test_a_guard_does_not_bring_all_its_values_into_memory(monkeypatch):
    monkeypatch.setattr(compared, "GROUP_BYTES_MAX", 100_000)
    cluster = cluster_with({b"k%02d" % number: b"%02d" % number * 25_000 for number in range(80)})
    tracemalloc.start()
    try:
        assert holds(cluster, guard(b"k", LESS, b"8", b"l"))
        _, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert peak < 3_000_000, "each of three members would hold 4 MB"


def test_a_guard_has_its_value_while_readers_are_refused(monkeypatch):
    monkeypatch.setattr(values, "FETCHES_MAX", 0)
    cluster = cluster_with({b"a": b"a" * 500})
    (kv,) = cluster.driver(1).store.range(Range(b"a")).kvs
    read = []
    cluster.driver(1).load([kv.value], read.append)
    assert [type(each) for each in read] == [TooManyRequests]
    assert holds(cluster, guard(b"a", GREATER, b"0"))


def test_more_values_than_readers_may_fetch_come_if_one_asks_for_them_all(monkeypatch):
    """As the healer does for those of a batch."""
    monkeypatch.setattr(values, "FETCHES_MAX", 2)
    cluster = cluster_with({b"k%d" % number: b"%d" % number * 500 for number in range(5)})
    kvs, read = cluster.driver(1).store.range(Range(b"k", b"l")).kvs, []
    cluster.driver(1).load([kv.value for kv in kvs], read.append)
    cluster.run(0.5)
    assert [len(found) for found in read] == [5]


def test_a_guard_is_decided_with_a_member_down():
    cluster = cluster_with({b"a": b"m" * 500})
    cluster.crash(0)
    assert holds(cluster, guard(b"a", GREATER, b"l"))


def test_a_guard_is_not_decided_by_a_damaged_fragment():
    cluster = cluster_with({b"a": b"m" * 250 + b"x" * 250})
    disk = cluster.disks[0]
    for file in map(disk.open, disk.list()):
        if (at := file.read(0, file.size()).find(b"m" * 250)) >= 0:
            file.write(b"a", at)
    assert holds(cluster, guard(b"a", GREATER, b"l"))
    assert any("value.bad_fragment" in line for line in cluster.reports)


def test_a_member_stops_while_a_guard_waits(monkeypatch):
    cluster = cluster_with({b"a": b"a" * 500})
    driver = cluster.driver(1)
    monkeypatch.setattr(values.Values, "reply", lambda *_: None)
    outcome = cluster.submit(1, Txn((guard(b"a", GREATER, b"0"),), (Put(b"!"),)))
    cluster.run(0.5)
    assert (driver.applier.waiting, outcome.done()) == (1, False)
    later = cluster.submit(1, Put(b"b"))
    driver.stop(ServerStopped())
    assert isinstance(later.error, ServerStopped)
