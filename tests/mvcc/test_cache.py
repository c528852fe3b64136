"""Which present versions a store has in memory: seen by what it asks of its shelf."""

import random

import pytest

from racos.mvcc.command import CodedValue, DeleteRange, LeaseGrant, Put, Puts, Range, Txn
from racos.mvcc.records import RECORD_OVERHEAD_BYTES
from racos.mvcc.shelf import MemoryShelf
from racos.mvcc.steps import finish
from racos.mvcc.store import Store

CACHE_BYTES = 100_000
INLINE = bytes(200)
CODED = CodedValue(9000, bytes(32), (bytes(16),) * 3, 1, 0, 0)


class CountingShelf(MemoryShelf):
    reads = 0

    def get(self, key):
        self.reads += 1
        return super().get(key)


def plain(store, key, value):
    store.put_all(Puts([key], [value]))


def in_a_transaction(store, key, value):
    store.apply(Txn((), (Put(key, value),), ()))


def is_in_memory(store, key):
    before = store.shelf.reads
    assert store.range(Range(key)).kvs
    return store.shelf.reads == before


@pytest.mark.parametrize("put", [plain, in_a_transaction])
def test_a_key_that_changes_all_the_time_pushes_no_other_out(put):
    store = Store(CountingShelf(), cache_bytes=CACHE_BYTES)
    put(store, b"quiet", INLINE)
    for _ in range(1000):
        put(store, b"busy", INLINE)
        assert is_in_memory(store, b"busy")
    assert is_in_memory(store, b"quiet")


@pytest.mark.parametrize("value", [INLINE, CODED], ids=["inline", "coded"])
@pytest.mark.parametrize("put", [plain, in_a_transaction])
def test_a_replaced_version_gives_back_no_more_room_than_it_took(put, value):
    store = Store(CountingShelf(), cache_bytes=CACHE_BYTES)
    keys = [b"%d" % number for number in range(1000)]
    for key in keys * 2:
        store.range(Range(key))
        put(store, key, value)
    assert is_in_memory(store, keys[-50])
    assert not is_in_memory(store, keys[-CACHE_BYTES // RECORD_OVERHEAD_BYTES])


@pytest.mark.parametrize("value", [INLINE, CODED], ids=["inline", "coded"])
@pytest.mark.parametrize("cached", [0, 20, 150, 290, 300])
def test_a_list_is_the_same_however_much_of_it_is_in_memory(cached, value):
    """And takes one scan, not a look-up for each key."""
    shelf = CountingShelf()
    writer = Store(shelf)
    writer.apply(LeaseGrant(7, 60))
    keys = [b"%03d" % number for number in range(300)]
    for key in keys + keys[::3]:
        writer.apply(Put(key, value if key < b"200" else key, 7 if key < b"100" else 0))
    writer.commit()
    expected = tuple(writer.range(Range(key)).kvs[0] for key in keys)
    store = Store(shelf)
    for key in random.Random(cached).sample(keys, cached):
        store.range(Range(key))
    before = shelf.reads
    assert store.range(Range(b"0", b"9")).kvs == expected
    assert shelf.reads == before


def test_a_list_from_the_shelf_has_the_keys_that_were_there_when_it_began():
    """As many came as went, so their number does not tell."""
    store = Store(cache_bytes=0)
    for number in range(1000):
        store.apply(Put(b"%04d" % number, b"%d" % number))
    expected = store.range(Range(b"0", b"9"))
    steps = store.range_in_steps(Range(b"0", b"9"))
    next(steps)
    store.apply(DeleteRange(b"0700"))
    store.apply(Put(b"0800+"))
    assert finish(steps) == expected


def test_gets_of_many_keys_at_a_time_keep_no_more_than_there_is_room_for():
    writer, keys = Store(CountingShelf()), [b"%d" % number for number in range(1000)]
    writer.put_all(Puts(keys, [INLINE] * len(keys)))
    writer.commit()
    store = Store(writer.shelf, cache_bytes=CACHE_BYTES)
    for start in range(0, len(keys), 10):
        assert all(store.present(keys[start : start + 10]))
    assert is_in_memory(store, keys[-50])
    assert not is_in_memory(store, keys[-CACHE_BYTES // RECORD_OVERHEAD_BYTES])
