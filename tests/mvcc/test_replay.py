"""Events that come from the shelf are those that were in memory, for few searches."""

import random

import pytest

from racos.mvcc.bounds import EVERY_KEY, bounds_of
from racos.mvcc.command import Compact, DeleteRange, Put, Txn
from racos.mvcc.encoding import FINAL_NUMBER, past_key
from racos.mvcc.errors import Compacted, Inconsistent
from racos.mvcc.shelf import MemoryShelf
from racos.mvcc.store import Store
from racos.storage.index import Index

KEYS = [b"\0", b"a", b"a\0", b"a\0\xff", b"a\0\1", *(b"k%02d" % number for number in range(25))]


class Tally(MemoryShelf):
    calls = looked_up = searched = 0

    def many(self, keys):
        self.calls += 1
        self.looked_up += len(keys)
        return super().many(keys)

    def lasts(self, starts, ends):
        self.searched += len(starts)
        return super().lasts(starts, ends)

    def scan(self, start, end, reverse=False):
        self.searched += start.startswith(b"v")
        return super().scan(start, end, reverse)


def reopened(commands):
    store = Store(Tally())
    for command in commands:
        store.apply(command)
    store.commit()
    store.shelf.calls = store.shelf.looked_up = store.shelf.searched = 0
    return Store(store.shelf)


def command(rng):
    def one():
        key = rng.choice(KEYS)
        return rng.choice([Put(key, rng.randbytes(4))] * 3 + [DeleteRange(key)])

    if rng.random() < 0.02:
        return DeleteRange(b"k", b"k1")
    return one() if rng.random() < 0.8 else Txn((), tuple(one() for _ in range(rng.randint(2, 6))))


def told(store, *arguments):
    return [(at, event) for at, events in store.history(*arguments) for event in events]


@pytest.mark.parametrize("seed", range(8))
@pytest.mark.parametrize("on_disk", [False, True], ids=["memory", "disk"])
def test_they_are_those_that_were_in_memory(seed, on_disk, tmp_path, request):
    shelf = Index(tmp_path / "index", member_id=1, cluster_id=1) if on_disk else MemoryShelf()
    request.addfinalizer(shelf.close)
    rng, stores = random.Random(seed), (Store(), Store(shelf, recent_bytes=seed % 2 * 30_000))
    remembering, store = stores
    for _ in range(6):
        for _ in range(150):
            next_, commits = command(rng), rng.random() < 0.05
            for each in stores:
                each.apply(next_)
                if commits:
                    each.commit()
            if rng.random() < 0.02:
                shelf.durable(0)
        if rng.random() < 0.4:
            revision = rng.randint(store.compact_revision + 2, store.revision - 50)
            for each in stores:
                each.apply(Compact(revision))
                each.compact_some(rng.choice([1, 50, 5000]))
        some = bounds_of((key, key + b"\0") for key in rng.sample(KEYS, rng.choice([1, 10])))
        for keys in (EVERY_KEY, some):
            first = rng.choice([0, 1, 20]) + max(store.compact_revision, 1)
            asked = first, store.revision - rng.randrange(20), keys
            expected = told(remembering, *asked)
            assert told(store, *asked) == expected
            bare = told(store, *asked, False)
            assert [(at, event[:2]) for at, event in bare] == [
                (at, event[:2]) for at, event in expected
            ]


def test_many_are_looked_up_at_once_and_a_key_is_searched_once_for_them():
    store = reopened(Put(KEYS[number % 4]) for number in range(1000))
    assert len(told(store, 1, 9999)) == 1000
    assert store.shelf.calls < 50
    assert store.shelf.searched < 100


@pytest.mark.parametrize("per_revision", [1, 600])
@pytest.mark.parametrize("prev_kv", [True, False])
def test_previous_versions_are_searched_if_there_are_any_and_they_are_wanted(prev_kv, per_revision):
    puts = [Put(b"%03d" % (number % 600)) for number in range(1200)]
    starts = range(0, len(puts), per_revision)
    store = reopened(Txn((), tuple(puts[start : start + per_revision])) for start in starts)
    assert len(told(store, 1, 9999, EVERY_KEY, prev_kv)) == 1200
    assert store.shelf.searched == 600 * prev_kv


def test_they_are_not_decoded_either_for_who_does_not_want_them():
    store = reopened([Put(b"k"), Put(b"k"), Put(b"k")])
    assert [event.prev_kv for _, event in told(store, 1, 9999, EVERY_KEY, False)] == [None] * 3


@pytest.mark.parametrize(
    ("size", "per_revision", "taken", "most"),
    [(10, 1, 1, 4), (10, 1, 300, 364), (10, 100, 3, 300), (300_000, 1, 13, 16)],
)
def test_little_is_read_in_vain_if_the_reader_stops(size, per_revision, taken, most):
    keys = (b"%05d" % number for number in range(99_999))
    revisions = [
        [Put(next(keys), bytes(size)) for _ in range(per_revision)] for _ in range(3 * taken + 9)
    ]
    store = reopened(Txn((), tuple(puts)) for puts in revisions)
    history = store.history(1, 9999)
    for _ in range(taken):
        next(history)
    assert taken * per_revision <= store.shelf.looked_up <= most


def test_they_push_no_record_out_of_memory():
    store = reopened(Put(key) for key in KEYS)
    told(store, 1, 9999)
    told(store, 1, 9999)
    assert store.shelf.looked_up == 2 * len(KEYS)


@pytest.mark.parametrize("prev_kv", [True, False])
@pytest.mark.parametrize("last", [Put(b"k"), DeleteRange(b"k")], ids=["put", "delete"])
def test_all_before_a_hole_are_told_and_then_the_hole(last, prev_kv):
    store = reopened([Put(b"a"), Put(b"b"), Put(b"k"), last, Put(b"c")])
    store.shelf.delete(past_key(b"k", 4, FINAL_NUMBER))
    history = store.history(1, 9999, EVERY_KEY, prev_kv)
    assert [next(history)[0] for _ in range(2)] == [2, 3]
    with pytest.raises(Inconsistent, match="revision 4: b'k' has 0 of its 1 versions"):
        next(history)


@pytest.mark.parametrize("first", [2, 3])
@pytest.mark.parametrize("prev_kv", [True, False])
def test_a_deletion_without_its_tombstone_is_a_hole(first, prev_kv):
    store = reopened([Put(b"k"), DeleteRange(b"k")])
    store.shelf.delete_range(past_key(b"k", 3, 0), b"w")
    with pytest.raises(Inconsistent, match="revision 3: b'k' has 0 of its 1 versions"):
        told(store, first, 3, EVERY_KEY, prev_kv)


def test_a_compaction_passes_those_that_were_made_ahead():
    store = reopened(Put(key) for key in KEYS)
    history = store.history(1, 9999)
    next(history)
    store.apply(Compact(4))
    with pytest.raises(Compacted):
        next(history)


def test_those_made_ahead_lose_their_previous_versions_with_a_compaction_that_drops_them():
    store = reopened([Put(b"k", bytes(3 << 20)), Put(b"k")])
    history = store.history(1, 9999)
    next(history)
    store.apply(Compact(3))
    assert [event.prev_kv for event in next(history)[1]] == [None]
