"""Whatever a store has gone through, its backup restores to the same keys, revisions and events."""

import contextlib
import random

import pytest

from racos.backup.restore import restore
from racos.backup.snapshot import Snapshot
from racos.backup.source import Source
from racos.mvcc.command import Compact, DeleteRange, Put, Range, Txn
from racos.mvcc.errors import StoreError
from racos.mvcc.store import Store
from tests.backup.files import backup, facts_of, save
from tests.backup.test_restore import config_of, start
from tests.mvcc.calls import Calls
from tests.mvcc.coded import load, plain, plain_event, plain_kv


async def load_later(values):
    return list(map(plain, values))


def shown(store):
    """A backup has no previous values of the events at the compaction revision."""
    first, last = max(store.compact_revision, 1), store.revision
    lists = [store.range(Range(b"\0", b"\0", revision=at)).kvs for at in range(first, last + 1)]
    events = [
        plain_event(event if revision > first else event._replace(prev_kv=None))
        for revision, each in store.history(max(first, 2), last)
        for event in each
    ]
    return [list(map(plain_kv, kvs)) for kvs in lists], events


def restored(data, tmp_path):
    config = config_of("n1", tmp_path / "n1", ["n1"])
    with Source(save(tmp_path / "backup.db", data)) as source:
        restore(source, config)
    return start(config).store


@pytest.mark.parametrize("is_compacted", [False, True])
async def test_a_key_that_one_transaction_puts_and_deletes(tmp_path, is_compacted):
    """etcd takes that if the deleted range has no end."""
    store = Store()
    store.apply(Txn(success=(Put(b"k", b"short-lived"), DeleteRange(b"a", b"\0"))))
    if is_compacted:
        store.apply(Compact(2))
    assert shown(restored(await backup(store), tmp_path)) == shown(store)


@pytest.mark.parametrize("seed", range(40))
async def test_a_store_that_is_written_to_during_its_backup(tmp_path, seed):
    rng, store = random.Random(seed), Store()
    calls = Calls(rng)

    def write(count):
        for _ in range(count):
            command = calls.next(store.revision)
            if not isinstance(command, Range):
                with contextlib.suppress(StoreError):
                    store.apply(command, load(store.values_needed(command)))
            store.compact_some(rng.randrange(1, 4))

    write(rng.choice((20, 150, 300)))
    expected = shown(store)
    snapshot = Snapshot(store.view(), load_later, facts_of(store))
    write(rng.choice((0, 20)))
    await snapshot.prepare()
    write(rng.choice((0, 20)))
    data = b"".join([block async for block in snapshot.blocks()])
    assert shown(restored(data, tmp_path)) == expected


async def test_many_keys_that_are_deleted_at_once_before_and_during_it(tmp_path):
    store = Store()
    for prefix in (b"a", b"z"):
        store.apply(Txn(success=tuple(Put(b"%b%04d" % (prefix, n), b"1") for n in range(3000))))
    store.apply(Txn(success=(Put(b"z0007", b"2"), Put(b"zz", b"3"), DeleteRange(b"z", b"\0"))))
    expected = shown(store)
    snapshot = Snapshot(store.view(), load_later, facts_of(store))
    await snapshot.prepare()
    store.apply(Txn(success=(Put(b"a0007", b"2"), DeleteRange(b"a", b"\0"))))
    data = b"".join([block async for block in snapshot.blocks()])
    assert shown(restored(data, tmp_path)) == expected
