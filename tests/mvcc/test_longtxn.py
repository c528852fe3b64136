"""A transaction whose guards and reads are done in steps gives what it gives at once."""

import random
from itertools import islice

import pytest

from racos.mvcc import longrange, longtxn, txn
from racos.mvcc.command import Compact, DeleteRange, LeaseGrant, Put, Range, Txn, TxnResult
from racos.mvcc.errors import Compacted, StoreError
from racos.mvcc.store import Store
from tests.mvcc.calls import KEYS, LEASES, Calls
from tests.mvcc.coded import load, plain_command, plain_result
from tests.mvcc.model import Model


@pytest.fixture(autouse=True)
def _six_keys_are_many(monkeypatch):
    monkeypatch.setattr(longrange, "KEYS_PER_STEP", 2)
    monkeypatch.setattr(txn, "KEYS_PER_STEP", 2)
    monkeypatch.setattr(longtxn, "KEYS_PER_STEP", 2)
    monkeypatch.setattr(longtxn, "_FEW_KEYS", 0)


def outcome(work, *arguments):
    try:
        return plain_result(work(*arguments))
    except StoreError as refused:
        return type(refused)


def commands(store, rng):
    calls = Calls(rng)
    while True:
        if not isinstance(call := calls.next(store.revision), Range):
            yield call


@pytest.mark.parametrize("seed", range(6))
def test_prepared_wholly_or_in_part(seed):
    rng = random.Random(seed)
    store, silent, model = Store(recent_bytes=5000), Store(), Model()
    for command in islice(commands(store, rng), 1000):
        loaded = load(store.values_needed(command))
        prepared = store.prepare(command, loaded)
        for _ in islice(prepared.steps if prepared else (), rng.choice((0, 1, 3, None, None))):
            store.compact_some(2)
        found = outcome(store.apply, command, loaded, True, prepared)
        assert found == outcome(model.apply, plain_command(command)), command
        if not isinstance(found, type):  # as on a member where nobody waits for it
            prepared = silent.prepare(command, loaded, want_result=False)
            sum(prepared.steps if prepared else ())
            silent.apply(command, loaded, False, prepared)
        if rng.random() < 0.3:
            store.commit()
    assert store.state_digest() == silent.state_digest()


@pytest.mark.parametrize("seed", range(4))
def test_lists_see_the_writes_before_them(seed):
    """Also writes to the same key, which the API lets pass in a few cases."""
    rng = random.Random(seed)
    store, model, calls = Store(), Model(), Calls(rng)
    for each in (store, model):
        for id_ in LEASES:
            each.apply(LeaseGrant(id_, 60))
    for _ in range(300):
        some = [calls.next(store.revision) for _ in range(8)]
        operations = [each for each in some if isinstance(each, Put | DeleteRange | Range)]
        operations += [Put(rng.choice(KEYS), b"v"), Range(rng.choice(KEYS), b"\0")]
        rng.shuffle(operations)
        command = Txn((), tuple(operations))
        prepared = store.prepare(command)
        sum(prepared.steps)
        found = outcome(store.apply, command, {}, True, prepared)
        assert found == outcome(model.apply, plain_command(command)), command
        store.commit()


def test_a_revision_that_was_dropped_is_refused_and_not_looked_for():
    store = Store(recent_bytes=0)
    for _ in range(10):
        store.apply(Put(b"a"))
        store.commit()
    store.apply(Compact(store.revision))
    while not store.compact_some(100):
        pass
    command = Txn((), (Put(b"c"), Range(b"a", b"b", revision=store.revision - 2)))
    prepared = store.prepare(command)
    sum(prepared.steps)
    with pytest.raises(Compacted):
        store.apply(command, preparation=prepared)


def reads_of(whole):
    def kept(operations):
        reads = [each for each in operations if not isinstance(each, Put | DeleteRange)]
        return tuple(reads_of(each) if isinstance(each, Txn) else each for each in reads)

    return Txn(whole.compare, kept(whole.success), kept(whole.failure))


@pytest.mark.parametrize("seed", range(6))
def test_one_that_only_reads_is_of_one_moment(seed):
    rng = random.Random(seed)
    store, model = Store(recent_bytes=5000), Model()
    source = commands(store, rng)

    def write(command):
        outcome(store.apply, command, load(store.values_needed(command)))
        outcome(model.apply, plain_command(command))
        store.commit()

    def among_writes(steps) -> TxnResult:
        while True:
            try:
                next(steps)
            except StopIteration as end:
                return end.value
            for command in islice(source, 2):
                write(command)
            if rng.random() < 0.1:
                write(Compact(store.revision))
            store.compact_some(50)
            store.compact_some(50)

    for command in islice(source, 1000):
        if isinstance(command, Txn):
            asked = reads_of(command)
            expected = outcome(model.apply, asked)
            steps = store.read_txn_in_steps(asked, load(store.values_needed(asked)))
            assert outcome(among_writes, steps) == expected, asked
        else:
            write(command)
