"""The deletion of many keys: worked out in steps that nobody sees, then as if done at once."""

import random
from itertools import pairwise

import pytest

from racos.mvcc import removal, txn
from racos.mvcc import store as store_module
from racos.mvcc.burial import Burial
from racos.mvcc.command import (
    Command,
    DeleteRange,
    LeaseGrant,
    LeaseRevoke,
    Put,
    Range,
    Txn,
)
from racos.mvcc.errors import StoreError
from racos.mvcc.preparation import Preparation
from racos.mvcc.shelf import KEYS_END
from racos.mvcc.store import Store

EVERYTHING = Range(b"\0", b"\0")
LEASES = (3, 4)


def filled(keys: int, seed: int) -> Store:
    """Some keys with a lease, some with several versions."""
    store, rng = Store(), random.Random(seed)
    for lease in LEASES:
        store.apply(LeaseGrant(lease, 60))
    for _ in range(keys * 2):
        store.apply(Put(b"%04d" % rng.randrange(keys), rng.randbytes(3), rng.choice((0, *LEASES))))
    store.commit()
    return store


def a_long_one(rng: random.Random) -> Command:
    start, middle, end = (b"%04d" % number for number in sorted(rng.sample(range(300), 3)))
    return rng.choice(
        (
            DeleteRange(start, end, prev_kv=True),
            DeleteRange(start, b"\0"),
            LeaseRevoke(rng.choice(LEASES)),
            Txn((), (Put(b"0"), DeleteRange(start, middle), DeleteRange(middle, end)), ()),
            Txn((), (DeleteRange(start, end), Put(middle), DeleteRange(middle, b"\0")), ()),
            Txn((), (Txn((), (DeleteRange(start, middle),), ()), DeleteRange(end), Put(b"z")), ()),
        )
    )


def steps(preparation: Preparation | None) -> int:
    return len(list(preparation.steps)) if preparation else 0


@pytest.mark.parametrize("seed", range(20))
def test_what_was_worked_out_before_changes_nothing_but_the_time(
    seed: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(removal, "KEYS_PER_STEP", 7)
    monkeypatch.setattr(removal, "OWED_MAX", 100)
    patient, hasty = filled(300, seed), filled(300, seed)
    command = a_long_one(random.Random(seed))
    before = patient.state_digest(), patient.mark(), patient.range(EVERYTHING)
    found = patient.prepare(command)
    steps(found)
    assert before == (patient.state_digest(), patient.mark(), patient.range(EVERYTHING))
    assert patient.apply(command, preparation=found) == hasty.apply(command)
    for store in (patient, hasty):
        store.commit()
    assert list(patient.shelf.scan(b"", KEYS_END)) == list(hasty.shelf.scan(b"", KEYS_END))
    revision = hasty.revision
    assert list(patient.history(revision, revision)) == list(hasty.history(revision, revision))


@pytest.mark.parametrize("seed", range(20))
def test_soon_after_a_start_too(seed: int) -> None:
    """Not all keys are in memory yet: some that go, or all of them, lie above those."""
    begun, whole = Store(filled(300, seed).shelf), filled(300, seed)
    rng = random.Random(seed)
    begun.load_some(rng.choice((1, 50, 150, 250)))
    for lease in LEASES:
        command = LeaseRevoke(lease)
        assert begun.apply(command) == whole.apply(command)
    assert begun.range(EVERYTHING) == whole.range(EVERYTHING)
    for store in (begun, whole):
        store.commit()
    assert list(begun.shelf.scan(b"", KEYS_END)) == list(whole.shelf.scan(b"", KEYS_END))


def a_short_one(rng: random.Random) -> Command:
    key, lease = b"%04d" % rng.randrange(300), rng.choice((0, *LEASES))
    return rng.choice(
        (
            Put(key, b"again", lease),
            Put(key, b"again", lease),
            DeleteRange(key),
            DeleteRange(key, b"%04d" % rng.randrange(300)),
            Txn((), (DeleteRange(key, b"\0"), Put(key)), ()),
            LeaseGrant(lease or 3, 60),
            LeaseRevoke(lease),
        )
    )


def apply(store: Store, command: Command) -> object:
    try:
        return store.apply(command)
    except StoreError as refused:
        return type(refused)


def a_small_one(rng: random.Random) -> Command:
    number = rng.randrange(30)
    key, near, end = (b"%04d" % (number + more) for more in (0, 1, rng.randrange(-1, 9)))
    lease, deletion = rng.choice(LEASES), DeleteRange(key, end, prev_kv=True)
    return rng.choice(
        (
            *[Put(key, b"again", lease), Put(near, b"again")] * 3,
            deletion,
            Txn((), (Put(near, b"brief", lease), deletion, Put(key), DeleteRange(key, near)), ()),
            Txn((), (DeleteRange(end), deletion, Range(key, end)), ()),
            LeaseGrant(lease, 60),
            LeaseRevoke(lease),
        )
    )


@pytest.mark.parametrize("seed", range(10))
def test_few_keys_leave_the_bytes_that_many_would(seed, monkeypatch):
    """Members of earlier versions delete them in that way."""

    def run():
        store, rng = filled(30, seed), random.Random(seed)
        answers = [(apply(store, a_small_one(rng)), store.mark()) for _ in range(150)]
        events = [list(events) for _, events in store.history(2, store.revision)]
        store.commit()
        return answers, events, list(store.shelf.scan(b"", KEYS_END)), store.deletes

    short = run()
    monkeypatch.setattr(txn, "FEW_KEYS", -1)
    assert short == run()


@pytest.mark.parametrize("seed", range(20))
def test_what_is_left_for_later_is_as_if_done_at_once(
    seed: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(store_module, "KEYS_PER_STEP", 0)  # something is left of the smallest, too
    late, prompt = filled(300, seed), filled(300, seed)
    rng, owed = random.Random(seed), 0
    for command in [a_long_one(rng), *[a_short_one(rng) for _ in range(30)]]:
        assert apply(late, command) == apply(prompt, command)
        prompt.settle()
        owed += late.owes
        assert late.range(EVERYTHING) == prompt.range(EVERYTHING)
        if rng.random() < 0.5:
            late.settle(rng.randrange(1, 30))
        elif rng.random() < 0.2:  # whoever reads the past finds all of it
            past = EVERYTHING._replace(revision=rng.randrange(300, late.revision + 1))
            assert late.range(past) == prompt.range(past)
    assert owed
    for store in (late, prompt):
        store.commit()
    assert late.mark() == prompt.mark()
    assert list(late.shelf.scan(b"", KEYS_END)) == list(prompt.shelf.scan(b"", KEYS_END))
    assert (
        late.usage.versions == prompt.usage.versions == len(list(late.view().versions(b"", 999)[0]))
    )


def test_no_more_is_left_for_later_than_a_reader_may_wait_for(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(removal, "OWED_MAX", 2000)
    store = Store()
    for number in range(5000):
        store.apply(Put(b"%04d" % number))
    for end in (b"2", b"4", b"5"):
        store.apply(DeleteRange(b"0", end))
    done, step = [], Burial.step
    monkeypatch.setattr(Burial, "step", lambda *given: done.append(step(*given)))
    store.settle()
    assert 0 < sum(done) <= 2000


def test_the_shelf_is_given_what_is_left_in_parts(monkeypatch: pytest.MonkeyPatch) -> None:
    """Also what was worked out before the deletion."""
    monkeypatch.setattr(removal, "OWED_MAX", 100)
    store = Store()
    for number in range(5000):
        store.apply(Put(b"%04d" % number))
    store.apply(DeleteRange(b"0", b"9"))
    entries = [0]
    while store.owes:
        store.settle(removal.KEYS_PER_STEP)
        entries.append(len(list(store.shelf.keys(b"v", b"w"))))
    assert entries[-1] == 2 * 5000
    assert max(now - before for before, now in pairwise(entries)) <= 2 * removal.KEYS_PER_STEP


@pytest.mark.parametrize("command", [DeleteRange(b"0", b"\0"), LeaseRevoke(3)])
def test_a_long_deletion_takes_as_many_steps_as_it_has_parts(command: Command) -> None:
    store = Store()
    store.apply(LeaseGrant(3, 60))
    for number in range(2000):
        store.apply(Put(b"%04d" % number, b"", 3))
    assert steps(store.prepare(command)) >= 2000 // removal.KEYS_PER_STEP


def test_many_keys_leave_the_order_at_once_and_the_rest_stays() -> None:
    rng = random.Random(1)
    names = [b"%05d" % number for number in range(6000)]
    store = Store()
    for name in names:
        store.apply(Put(name))
    while names:
        start = rng.randrange(len(names))
        stop = min(len(names), start + rng.randrange(1, 3000))
        store.apply(DeleteRange(names[start], names[stop - 1] + b"\0"))
        del names[start:stop]
        fresh = b"%05d" % rng.randrange(6000)
        if len(names) > 2000 and fresh not in names:
            store.apply(Put(fresh))
            names = sorted([*names, fresh])
        found = store.range(Range(b"0", b"\0", keys_only=True))
        assert [kv.key for kv in found.kvs] == names
        assert store.count(b"03", b"07") == sum(b"03" <= name < b"07" for name in names)
