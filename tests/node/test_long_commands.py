"""Commands that delete many keys: the node does everything else between their steps."""

from itertools import pairwise

import pytest

from racos.mvcc import removal
from racos.mvcc import store as store_module
from racos.mvcc.command import (
    Command,
    Compact,
    DeleteRange,
    LeaseGrant,
    LeaseRevoke,
    Put,
    Range,
    Result,
    SortOrder,
    SortTarget,
    Txn,
)
from racos.mvcc.store import Store
from racos.node.requests import applier
from racos.node.requests.applier import Applier
from tests.node.cluster import Cluster, Outcome

pytestmark = pytest.mark.slow

KEYS = 1500


@pytest.fixture(autouse=True)
def _short_steps(monkeypatch: pytest.MonkeyPatch) -> None:
    for module in (applier, removal, store_module):
        monkeypatch.setattr(module, "KEYS_PER_STEP", 100)


def filled() -> Cluster:
    cluster = Cluster(3, 1, 2)
    cluster.do(0, LeaseGrant(5, 600))
    for start in range(0, KEYS, 500):
        puts = tuple(Put(b"k%04d" % number, b"v", 5) for number in range(start, start + 500))
        cluster.do(0, Txn((), puts, ()))
    return cluster


@pytest.mark.parametrize("command", [DeleteRange(b"k", b"l"), LeaseRevoke(5)])
def test_while_many_keys_are_deleted_the_state_before_is_read(command: Command) -> None:
    cluster = filled()
    one, other = cluster.driver(0), cluster.driver(1)
    revision = one.store.revision
    outcome, later = cluster.submit(0, command), cluster.submit(1, Put(b"k5"))
    looks = 0
    while not outcome.done():
        cluster.run(0.005)
        for driver in (one, other):
            if driver.applier.is_under_way and not driver.store.owes:
                looks += 1
                assert (driver.store.revision, driver.store.count(b"k", b"l")) == (revision, KEYS)
    assert looks >= 5
    cluster.run(1.0, later.done)
    cluster.run(0.1)
    assert {cluster.driver(lane).store.count(b"k", b"l") for lane in cluster.alive()} <= {0, 1}
    assert len({cluster.driver(lane).store.state_digest() for lane in cluster.alive()}) == 1


def test_what_a_deletion_leaves_to_be_done_holds_up_no_later_write() -> None:
    store = Store()
    for number in range(KEYS):
        store.apply(Put(b"k%04d" % number, b"v"))
    own = Applier(store, lambda *_: None, lambda *_: None)
    deletion, later = Outcome[Result](), Outcome[Result]()
    own.add(0, [DeleteRange(b"k", b"l")], [deletion])
    own.add(1, [Put(b"k5")], [later])
    while not deletion.done():
        own.run(in_steps=True)
    assert later.done()
    # Nobody is told yet what the state adds up to.
    assert store.owes
    assert own.notes[-1] == (2, None)
    while own.is_under_way:
        own.run(in_steps=True)
    assert own.notes[-1] == (2, store.mark())


@pytest.mark.parametrize("is_done", [False, True], ids=["before", "after"])
def test_a_crash_while_many_keys_are_deleted_leaves_no_half_of_it(is_done: bool) -> None:
    cluster = filled()
    outcome = cluster.submit(0, DeleteRange(b"k", b"l"))
    driver = cluster.driver(1)
    cluster.run(1.0, lambda: driver.applier.is_under_way and driver.store.owes == is_done)
    assert driver.applier.is_under_way
    assert driver.store.owes == is_done
    cluster.crash(1)
    cluster.start(1)
    cluster.run(1.0, outcome.done)
    cluster.run(0.5)
    assert cluster.driver(1).store.count(b"k", b"l") == 0
    assert len({cluster.driver(lane).store.state_digest() for lane in cluster.alive()}) == 1


def test_a_compaction_is_not_waited_for_longer_than_a_client_waits() -> None:
    """20,000 old versions are gone well within the 5 s of `etcdctl compaction --physical`."""
    cluster, changes = Cluster(3, 1, 2), 200
    for _ in range(100):
        txn = Txn((), tuple(Put(b"k%04d" % number) for number in range(changes)), ())
        last = cluster.do(0, txn).revision
    cluster.do(0, Compact(last))
    store = cluster.driver(0).store
    began = cluster.now
    cluster.run(5.0, lambda: store.dropped_revision == last)
    assert store.usage.versions <= 2 * changes  # and what those of the last revision replaced
    assert cluster.now - began < 1.5


def test_many_deletions_of_a_few_keys_each_are_applied_in_steps():
    store = Store()
    for number in range(1000):
        store.apply(Put(b"%03d" % number))
    queue = applier.Applier(store, None, lambda _first, _last: None)
    queue.add(0, [DeleteRange(b"%02d" % tens, b"%02d:" % tens) for tens in range(100)], None)
    left = [1000]
    while queue.waiting:
        queue.run(in_steps=True)
        left.append(store.count(b"0", b":"))
    assert left[-1] == 0
    assert max(before - now for before, now in pairwise(left)) <= 110


def test_many_who_join_the_line_for_a_lock_are_applied_in_steps():
    store = Store()
    for number in range(60):
        store.apply(Put(b"l/%03d" % number))
    oldest = Range(b"l/", b"l0", 1, 0, SortOrder.ASCEND, SortTarget.CREATE)
    joining = [Txn((), (Put(b"l/new%d" % number), oldest), ()) for number in range(30)]
    queue, outcomes = Applier(store, None, lambda *_: None), [Outcome() for _ in joining]
    queue.add(0, joining, outcomes)
    revisions = [store.revision]
    while queue.waiting:
        queue.run(in_steps=True)
        revisions.append(store.revision)
    assert max(now - before for before, now in pairwise(revisions)) <= 2
    assert [each.result.responses[1].count for each in outcomes] == list(range(61, 91))
