"""Which present versions a store has in memory: seen by what it asks of its shelf."""

import pytest

from racos.mvcc.command import CodedValue, Put, Puts, Range, Txn
from racos.mvcc.records import RECORD_OVERHEAD_BYTES
from racos.mvcc.shelf import MemoryShelf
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
