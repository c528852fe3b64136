"""A start applies again what the index on disk does not have. A guard among that may order a value
that has gone out of use since: its fragments have to be there until the index is past the guard."""

from types import SimpleNamespace

import pytest

from racos.mvcc.command import Compare, CompareResult, CompareTarget, Put, Txn
from racos.mvcc.shelf import MemoryShelf
from racos.node.fragments.healer import Healer
from racos.node.growth.recoder import Recoder
from racos.node.log.checkpoint import write_applied
from racos.node.log.replay_needs import ReplayNeeds
from tests.node.cluster import Cluster
from tests.node.growing import Growing
from tests.node.test_behind import compact
from tests.node.test_growing import agreed

LARGE = bytes(range(1, 251)) * 12
GUARD = Compare(CompareResult.GREATER, CompareTarget.VALUE, b"a", b"\0")
GUARDED = Txn((GUARD,), (Put(b"g", b"yes"),), ())


@pytest.fixture(autouse=True)
def crashes_take_all_that_is_not_flushed(monkeypatch):
    crash = MemoryShelf.crash
    monkeypatch.setattr(MemoryShelf, "crash", lambda self, _pick=None: crash(self))


def rebuilt(monkeypatch, *guards):
    """Member 2 has lost its disk. The value is replaced before it has got round to it."""
    monkeypatch.setattr(Healer, "fill", lambda *_: None)
    cluster = Cluster(3, 1, 2, vows=True)
    cluster.run(1.0)
    cluster.do(0, Put(b"a", LARGE))
    cluster.run(3.0)
    cluster.crash(2)
    cluster.wipe(2)
    cluster.start(2)
    cluster.run(2.0)
    assert cluster.driver(2).healer.statistics().missing == 1
    for command in (*guards, Put(b"a", b"small"), Put(b"b", b"later")):
        cluster.do(0, command)
    return cluster


def test_a_rebuilt_member_and_another_go_on_after_a_power_cut(monkeypatch):
    cluster = rebuilt(monkeypatch, GUARDED)
    compact(cluster)
    cluster.run(5.0, lambda: not cluster.driver(2).replica.vow.silent)
    assert not cluster.driver(2).replica.vow.silent
    for lane in range(3):
        cluster.crash(lane)
    cluster.start(1)
    cluster.start(2)
    cluster.run(8.0)
    assert [cluster.driver(lane).applier.waiting for lane in (1, 2)] == [0, 0]
    cluster.do(1, Put(b"c", b"again"))
    assert [cluster.value(lane, b"g") for lane in (1, 2)] == [b"yes"] * 2


def slow_flushes(patch):
    patch.setattr(MemoryShelf, "flush", lambda _: None)


@pytest.mark.parametrize("guards", [(), (GUARDED,)], ids=["no guard", "a guard"])
def test_only_after_a_guard_does_the_vote_wait_for_the_index(monkeypatch, guards):
    cluster = rebuilt(monkeypatch, *guards)
    vow = cluster.driver(2).replica.vow
    with monkeypatch.context() as patch:
        slow_flushes(patch)
        compact(cluster)
        cluster.run(3.0)
        assert vow.silent == bool(guards)
    cluster.run(1.0)
    assert not vow.silent


def regrouped(monkeypatch, before, after):
    """The guard comes when the votes have changed, and before the value is coded anew."""
    cluster = Growing(before)
    cluster.do(1, Put(b"a", LARGE))
    cluster.run(3.0)
    with monkeypatch.context() as patch:
        patch.setattr(Recoder, "tick", lambda *_: None)
        for leaving in range(after + 1, before + 1):
            cluster.remove(leaving, through=1)
        for _ in range(before, after):
            cluster.add(1)
        assert cluster.run(5.0, lambda: cluster.driver(1).quorum.total == after), cluster.describe()
        cluster.do(1, GUARDED)
        cluster.run(0.5)
    return cluster


def is_settled(cluster):
    return not cluster.driver(1).store.members.members.recoding


class Unproven:
    """A driver as its planner sees it while the state is being compared."""

    proof = SimpleNamespace(proven=False)

    def __init__(self, driver):
        self._driver = driver

    def __getattr__(self, name):
        return getattr(self._driver, name)


def cut_the_power(cluster):
    cluster.run(0.1)
    for member in cluster.alive():
        cluster.crash(member.id)


def assert_they_go_on(cluster, left):
    for id_ in left:
        cluster.start(id_)
    cluster.run(8.0)
    for id_ in left:
        assert cluster.driver(id_).applier.waiting == 0
        assert (cluster.value(id_, b"g"), cluster.value(id_, b"a")) == (b"yes", LARGE)


@pytest.mark.parametrize(("before", "after", "left"), [(5, 3, (1, 2)), (3, 5, (3, 4, 5))])
def test_a_majority_of_the_new_number_goes_on_after_a_power_cut(monkeypatch, before, after, left):
    cluster = regrouped(monkeypatch, before, after)
    assert cluster.run(9.0, lambda: is_settled(cluster)), cluster.describe()
    cut_the_power(cluster)
    assert_they_go_on(cluster, left)


@pytest.mark.parametrize(("before", "after", "left"), [(5, 3, (2, 3)), (3, 5, (3, 4, 5))])
def test_also_if_that_majority_was_slow_to_flush(monkeypatch, before, after, left):
    cluster = regrouped(monkeypatch, before, after)
    slow, flush = [cluster.members[id_].shelf for id_ in left], MemoryShelf.flush
    with monkeypatch.context() as patch:
        patch.setattr(MemoryShelf, "flush", lambda self: None if self in slow else flush(self))
        if not cluster.run(4.0, lambda: is_settled(cluster)):
            slow.pop()  # one of them is enough
            assert cluster.run(0.5, lambda: is_settled(cluster)), cluster.describe()
        cut_the_power(cluster)
    assert_they_go_on(cluster, left)


@pytest.mark.parametrize("is_earlier", [True, False], ids=["an earlier version", "old news"])
def test_who_counts_as_flushed_without_saying_so(monkeypatch, is_earlier):
    cluster = regrouped(monkeypatch, 5, 3)
    quick, flush = cluster.members[1].shelf, MemoryShelf.flush
    monkeypatch.setattr(MemoryShelf, "flush", lambda self: flush(self) if self is quick else None)
    recoding = cluster.driver(2).store.members.members.recoding
    cluster.driver(2).planner.recoded = None if is_earlier else recoding - 1
    assert cluster.run(4.0, lambda: is_settled(cluster)) == is_earlier


@pytest.mark.parametrize(("unproven", "ends"), [((2, 3), True), ((1, 2, 3), False)])
def test_an_unproven_member_says_that_it_flushed_but_proposes_nothing(monkeypatch, unproven, ends):
    cluster = regrouped(monkeypatch, 5, 3)
    for id_ in unproven:
        driver = cluster.driver(id_)
        driver.planner._driver = Unproven(driver)
    assert cluster.run(4.0, lambda: is_settled(cluster)) == ends


def test_nobody_leaves_and_nobody_is_rebuilt_before_an_index_is_past_the_guard(monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr(Recoder, "tick", lambda *_: None)
        cluster = regrouped(monkeypatch, 5, 3)
        cluster.crash(2)
        cluster.wipe(2)
        cluster.start(2)
        cluster.run(2.0)
        cluster.do(1, GUARDED)
    with monkeypatch.context() as patch:
        slow_flushes(patch)
        cluster.run(3.0)
        assert not cluster.driver(1).catalog.has_older_codes
        assert cluster.members[5].driver is not None
        assert cluster.driver(2).replica.vow.silent
    assert cluster.run(3.0, agreed(cluster, 1, 2, 3)), cluster.describe()
    assert not cluster.driver(2).replica.vow.silent


def test_a_later_guard_takes_another_flush_and_an_earlier_one_none():
    shelf, log, guard = MemoryShelf(), SimpleNamespace(last_sequence=0, durable_sequence=0), [4]
    needs = ReplayNeeds(SimpleNamespace(shelf=shelf, log=log), lambda: guard[0])

    def step(position, dead):
        write_applied(shelf, position, 0)
        shelf.commit()
        needs.died(dead)
        needs.tick()

    step(10, dead=2)
    needs.tick()
    needs.tick()
    assert needs.lowest > 30
    guard[0] = 10  # in the first batch that the index does not have
    step(20, dead=3)
    assert needs.lowest == 3
    needs.tick()
    needs.tick()
    assert needs.lowest > 30
    step(30, dead=1)
    assert needs.lowest > 30


def test_what_dies_before_a_start_has_found_it_missing_counts_too(monkeypatch):
    cluster = rebuilt(monkeypatch, GUARDED)
    cluster.run(1.0)
    slow_flushes(monkeypatch)
    compact(cluster)
    cluster.run(2.0)
    cluster.crash(2)
    with monkeypatch.context() as patch:
        patch.setattr(Healer, "_load", lambda _: None)  # it takes a while in a large store
        cluster.start(2)
        cluster.run(2.0)
        assert cluster.driver(2).store.dropped_revision == cluster.driver(0).store.revision
    cluster.run(3.0)
    assert cluster.driver(2).replica.vow.silent
