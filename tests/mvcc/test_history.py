"""A history that does not fit its versions is named, and never served in part."""

import gc
import random
import time
import tracemalloc

import pytest

from racos.mvcc import history
from racos.mvcc.bounds import bounds_of
from racos.mvcc.command import Compact, DeleteRange, KeyValue, Load, Put, Puts, Range, Txn
from racos.mvcc.encoding import CHANGES, LIVE, PAST, after, changes_key
from racos.mvcc.errors import Compacted, Inconsistent
from racos.mvcc.shelf import MemoryShelf
from racos.mvcc.store import Store


def reopened_without(kind: bytes) -> Store:
    """A store that finds one kind of its entries gone."""
    store = Store()
    for command in (Put(b"k", b"1"), Put(b"k", b"2"), DeleteRange(b"k"), Put(b"k", b"3")):
        store.apply(command)
    store.commit()
    store.shelf.delete_range(kind, after(kind))
    return Store(store.shelf)


@pytest.mark.parametrize(
    ("missing", "revision", "complaint"),
    [
        (CHANGES, 3, "history of revision 3: nothing says what changed"),
        (PAST, 3, "history of revision 3: b'k' has 0 of its 1 versions"),
        (LIVE, 5, "history of revision 5: b'k' has 0 of its 1 versions"),
    ],
)
def test_a_history_with_holes_is_an_error_that_says_where(
    missing: bytes, revision: int, complaint: str
) -> None:
    store = reopened_without(missing)
    with pytest.raises(Inconsistent) as caught:
        list(store.history(revision, revision))
    assert str(caught.value) == complaint


def test_so_it_is_for_a_list_at_an_old_revision() -> None:
    with pytest.raises(Inconsistent, match="history of revision 3: nothing says what changed"):
        reopened_without(CHANGES).range(Range(b"a", b"z", revision=2))


@pytest.mark.parametrize("recent_bytes", [1 << 20, 0])
def test_who_wants_some_keys_only_gets_the_revisions_that_changed_one(recent_bytes: int) -> None:
    store = Store(recent_bytes=recent_bytes)
    for command in (
        Put(b"a"),
        Put(b"b"),
        Txn((), (Put(b"a"), Put(b"c"))),
        Put(b"a"),
        DeleteRange(b"b"),
        DeleteRange(b"a", b"c"),
    ):
        store.apply(command)
        store.commit()
    for start, end, expected in (
        (b"b", b"b\0", [3, 6]),
        (b"b", b"", [3, 4, 6]),
        (b"\0", b"b", [2, 4, 5, 7]),
        (b"d", b"", []),
        (b"\0", b"", [2, 3, 4, 5, 6, 7]),
    ):
        assert [revision for revision, _ in store.history(1, 99, (start, end))] == expected
    everything = dict(store.history(1, 99))
    of_b = {revision: list(events) for revision, events in store.history(3, 6, (b"b", b"b\0"))}
    assert of_b == {each: list(everything[each]) for each in (3, 6)}
    assert [event.kv.key for event in dict(store.history(4, 4, (b"b", b"")))[4]] == [b"c"]


MANY = [b"%04d" % number for number in range(1500)]


def with_many_deleted(recent_bytes: int) -> Store:
    store = Store(recent_bytes=recent_bytes)
    for command in (*[Put(key, key) for key in MANY], DeleteRange(b"0", b"9"), Put(b"later")):
        store.apply(command)
        store.commit()
    return store


@pytest.mark.parametrize("recent_bytes", [1 << 24, 0])
def test_the_events_of_a_large_revision_are_a_sequence_like_any_other(recent_bytes: int) -> None:
    store = with_many_deleted(recent_bytes)
    revision = store.revision - 1
    ((_, events),) = store.history(revision, revision)
    listed = list(events)
    assert [(each.kv.key, each.prev_kv.value) for each in listed] == [(key, key) for key in MANY]
    assert (len(events), events[0], events[-1]) == (len(MANY), listed[0], listed[-1])
    assert list(events[700:900]) == listed[700:900]
    store.apply(Compact(revision))
    ((_, events),) = store.history(revision, revision)
    assert list(events) == [each._replace(prev_kv=None) for each in listed]


def test_a_compaction_while_they_are_read_is_told() -> None:
    store = with_many_deleted(0)
    ((_, events),) = store.history(store.revision - 1, store.revision - 1)
    reading = iter(events)
    assert next(reading).prev_kv is not None
    store.apply(Compact(store.revision))
    while not store.compact_some(1000):
        pass
    with pytest.raises(Compacted):
        list(reading)


@pytest.mark.parametrize("recent_bytes", [1 << 24, 0])
def test_a_large_revision_may_change_a_key_twice(recent_bytes: int) -> None:
    store = with_many_deleted(recent_bytes)
    store.apply(Txn((), (Put(b"later", b"1"), *map(Put, MANY), Put(b"later", b"2"))))
    store.commit()
    ((_, events),) = store.history(store.revision, store.revision)
    first, *_, last = events
    assert (first.kv.value, last.kv.value) == (b"1", b"2")
    assert first.prev_kv.mod_revision == last.prev_kv.mod_revision == store.revision - 1


@pytest.mark.parametrize("recent_bytes", [1 << 24, 40_000, 0])
@pytest.mark.parametrize("seed", range(4))
def test_who_wants_several_ranges_gets_their_events_and_no_others(seed, recent_bytes):
    rng, store = random.Random(seed), Store(recent_bytes=recent_bytes)
    keys = MANY[:40]
    for _ in range(900):
        some = rng.sample(keys, rng.choice((1, 1, 1, 30)))
        store.apply(Txn((), tuple(rng.choice((Put, Put, DeleteRange))(key) for key in some)))
        store.apply(Put(rng.choice(keys)))
        if rng.random() < 0.3:
            store.commit()
    everything = [(at, event) for at, events in store.history(1, 9999) for event in events]
    for count in (1, 2, 3, 8):
        starts = [rng.randrange(36) for _ in range(count)]
        ranges = [(keys[at], rng.choice([*keys[at + 1 : at + 5], b""])) for at in starts]
        first, last = sorted(rng.sample(range(store.revision), 2))
        found = store.history(first, last, bounds_of(ranges))
        assert [(at, event) for at, events in found for event in events] == [
            (at, event)
            for at, event in everything
            if first <= at <= last
            and any(start <= event.kv.key < (end or b"z") for start, end in ranges)
        ]


def test_a_hole_between_small_entries_is_named_too():
    store = Store()
    for key in MANY[:5]:
        store.apply(Put(key))
        store.commit()
    store.shelf.delete(changes_key(4))
    with pytest.raises(Inconsistent, match="history of revision 4: nothing says what changed"):
        list(Store(store.shelf).history(2, 5, (b"x", b"y")))


def test_loading_a_large_revision_does_not_copy_its_changes_for_each_of_them():
    def seconds(count):
        versions = tuple(KeyValue(b"%06d" % number, 5, 5, 1, b"", 0) for number in range(count))
        store, begun = Store(), time.process_time()
        store.apply(Load(versions, revision=7))
        taken = time.process_time() - begun
        assert [len(events) for _, events in store.history(2, 7)] == [0, 0, 0, count, 0, 0]
        return taken

    assert seconds(80_000) < 4 * 20 * seconds(4000)


@pytest.mark.parametrize("is_stored", [False, True])
@pytest.mark.parametrize("read", [1, 100, 1000])
def test_little_more_is_searched_than_the_reader_takes(monkeypatch, is_stored, read):
    store, searched, bisect = Store(), set(), history.bisect_right
    for key in MANY:
        store.apply(Put(key))
    if is_stored:
        store.commit()
        store = Store(store.shelf)
    monkeypatch.setattr(history, "bisect_right", lambda *at: searched.add(at) or bisect(*at))
    found = store.history(2, store.revision, (b"0", b"9"))
    assert [next(found)[1][0].kv.key for _ in range(read)] == MANY[:read]
    assert read <= len(searched) <= 2 * read + 16


def put_plainly(store, key):
    store.put_all(Puts([key], [b"v"]))


def put_in_a_transaction(store, key):
    store.apply(Txn((), (Put(key, b"v"),), ()))


def put_and_delete(store, key):
    store.apply(Put(key, b"v"))
    store.apply(DeleteRange(key))


@pytest.mark.parametrize("write", [put_plainly, put_in_a_transaction, put_and_delete])
def test_long_keys_count_towards_the_events_in_memory(write):
    shelf, room = MemoryShelf(), 1 << 20
    tracemalloc.start()
    try:
        store = Store(shelf, recent_bytes=room)
        for _ in range(500):
            write(store, bytes(20_000))  # each request has its own copy
            store.commit()
        assert store.revision > 500
        with_store, _ = tracemalloc.get_traced_memory()
        del store
        gc.collect()
        shelf_alone, _ = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert room / 4 < with_store - shelf_alone < room * 1.2


@pytest.mark.parametrize("recent_bytes", [0, 1 << 30], ids=["stored", "recent"])
def test_of_a_long_revision_and_those_around_it_a_reader_gets_its_own_keys(recent_bytes):
    store = Store(recent_bytes=recent_bytes)
    long = Txn((), tuple(Put(b"k%d" % number) for number in range(5000)))
    for command in (long, Put(b"k7"), long, Put(b"other")):
        store.apply(command)
    store.commit()
    for key, revisions in ((b"k7", [2, 3, 4]), (b"other", [5])):
        found = store.history(2, 5, bounds_of([(key, key + b"\0")]))
        events = [(revision, event.kv.key) for revision, events in found for event in events]
        assert events == [(revision, key) for revision in revisions]
