"""Sums over the state: equal on equal replicas, and what is on the shelf adds up to them."""

import contextlib
import random

import pytest

from racos.errors import ShelfTorn
from racos.mvcc.command import (
    Alarm,
    AlarmKind,
    AlarmSwitch,
    Command,
    Compact,
    DeleteRange,
    KeyValue,
    LeaseExpire,
    LeaseGrant,
    LeaseRenew,
    LeaseRevoke,
    Load,
    Put,
    Txn,
)
from racos.mvcc.encoding import COUNTERS, LIVE, PAST, SUMS
from racos.mvcc.errors import StoreError
from racos.mvcc.shelf import KEYS_END, MemoryShelf
from racos.mvcc.store import Store
from racos.mvcc.sums import Reading, StateSum


def some_command(rng: random.Random, revision: int) -> Command:
    key, lease = b"%d" % rng.randrange(12), rng.choice((0, 0, rng.randrange(1, 6)))
    commands: list[Command] = [
        Put(key, bytes(rng.randrange(9)), lease),
        Put(key, bytes(rng.randrange(9)), lease),
        DeleteRange(key, rng.choice((b"", b"5"))),
        Txn((), (Put(key, b"1"), DeleteRange(key), Put(key, b"2")), ()),
        LeaseGrant(rng.randrange(1, 6), 60),
        LeaseRenew((rng.randrange(1, 6),)),
        LeaseRevoke(rng.randrange(1, 6)),
        LeaseExpire(rng.randrange(1, 6), rng.randrange(99)),
        AlarmSwitch(Alarm(rng.randrange(2), AlarmKind.NOSPACE), False),
    ]
    if rng.random() < 0.01:
        return Compact(revision - rng.randrange(9))
    return rng.choice(commands)


def apply(store: Store, command: Command) -> None:
    with contextlib.suppress(StoreError):
        store.apply(command)


def read(store: Store) -> Reading:
    """All of what is committed, a few entries at a time."""
    reading, snapshot = Reading(), store.shelf.snapshot()
    while not reading.step(snapshot, 7):
        pass
    return reading


def state_sum(store: Store) -> StateSum:
    return StateSum.of(store.mark())


@pytest.mark.parametrize("seed", range(4))
def test_replicas_have_the_same_sums_however_they_commit_compact_and_restart(seed: int) -> None:
    rng = random.Random(seed)
    one, other = Store(), Store()
    both_compacted = 0
    for _ in range(1200):
        command = some_command(rng, one.revision)
        apply(one, command)
        apply(other, command)
        one.compact_some(5)
        one.commit()
        if rng.random() < 0.1:
            for _ in range(rng.randrange(5)):
                other.compact_some(rng.randrange(1, 200))
            other.commit()
            assert read(other).holds
            other = Store(other.shelf)
        assert state_sum(one).agrees(state_sum(other))
        both_compacted += None not in (state_sum(one).past, state_sum(other).past)
    assert both_compacted > 100
    assert read(one).holds


@pytest.mark.parametrize(
    "command", [Put(b"a", b""), DeleteRange(b"a"), DeleteRange(b"a", b"z"), LeaseRevoke(7)]
)
def test_a_key_from_elsewhere_whose_lease_was_gone_is_not_held_by_a_new_one(command) -> None:
    store = Store()
    store.apply(Load((KeyValue(b"a", 2, 2, 1, b"", 7),), revision=2))
    for each in (LeaseGrant(7, 60), Put(b"b", b"", 7), command):
        store.apply(each)
    store.commit()
    assert read(store).holds


def full_store() -> Store:
    store = Store()
    for command in (
        LeaseGrant(7, 60),
        Put(b"a", b"1"),
        Put(b"a", b"2", 7),
        Put(b"b", b"3"),
        DeleteRange(b"b"),
        AlarmSwitch(Alarm(1, AlarmKind.NOSPACE), True),
    ):
        store.apply(command)
    store.commit()
    return store


def test_whatever_is_changed_on_the_shelf_is_found() -> None:
    entries = list(full_store().shelf.scan(b"", KEYS_END))
    assert len(entries) == 10
    for key, data in entries:
        if key[:1] in (b"r", COUNTERS):
            continue  # names of changes are counted by the versions; of counters see below
        for changed in (None, data[:-1] + bytes([(data or b"\0")[-1] ^ 1])):
            store = full_store()
            store.shelf.delete(key)
            if changed is not None:
                store.shelf.put(key, changed)
            store.shelf.commit()
            assert read(store).holds in ((None, False) if key == SUMS else (False,)), key


def test_a_state_of_an_earlier_version_is_read_once() -> None:
    """It has no sums; or some of a time before an earlier version went on with it."""
    for stale in (None, full_store().shelf.get(SUMS)[:-1] + b"\x01"):
        store = full_store()
        wanted = state_sum(store)
        store.shelf.delete(SUMS)
        if stale is not None:
            store.shelf.put(SUMS, stale)
        store.shelf.commit()
        assert read(store).holds is None
        again = Store(store.shelf)
        assert state_sum(again) == wanted
        again.apply(DeleteRange(b"a"))
        again.commit()
        assert read(again).holds


@pytest.mark.parametrize("kind", [LIVE, PAST])
def test_a_state_of_an_earlier_version_that_lacks_versions_is_refused(kind: bytes) -> None:
    shelf = full_store().shelf
    assert isinstance(shelf, MemoryShelf)
    shelf.delete(SUMS)
    shelf.delete(next(shelf.keys(kind, KEYS_END)))
    shelf.commit()
    with pytest.raises(ShelfTorn, match="versions of keys"):
        Store(shelf)
