"""Large values under another name: nothing that can be read changes."""

import random
import tracemalloc
from collections import Counter

import pytest

from racos.errors import Unavailable
from racos.mvcc import coded_pasts
from racos.mvcc.command import (
    CodedValue,
    Compact,
    Compare,
    CompareResult,
    CompareTarget,
    DeleteRange,
    Load,
    Put,
    Range,
    Recode,
    Txn,
)
from racos.mvcc.compared import Compared
from racos.mvcc.fingerprint import Fingerprint
from racos.mvcc.shelf import MemoryShelf
from racos.mvcc.steps import finish
from racos.mvcc.store import Store
from racos.mvcc.sums import Reading
from tests.mvcc.test_long_steps import counted


def coded(round_: int, lanes: int = 1) -> CodedValue:
    digests = tuple([bytes([lane]) * 16 for lane in range(lanes)])
    return CodedValue(5000, b"d" * 32, digests, round_, 0, 0)


def test_old_versions_are_found_after_the_largest_bump_of_revisions() -> None:
    store, bumped, new = Store(), 3 << 61, coded(90, lanes=3)
    store.apply(Load(compact_revision=bumped, revision=bumped))
    store.apply(Put(b"a", coded(1)))
    store.apply(Put(b"a", b"small"))
    store.apply(Recode(1, 0, ((0, b"a", new),)))
    assert store.range(Range(b"a", revision=bumped + 1)).kvs[0].value == new


def test_versions_name_the_new_batch_and_all_else_stays() -> None:
    references: Counter[int] = Counter()
    shelf = MemoryShelf()
    store = Store(shelf, lambda value, change: references.update({value.round: change}))
    old, other, new = coded(1), coded(2), coded(90, lanes=3)
    store.apply(Put(b"a", old))
    store.apply(Put(b"a", b"small"))
    store.apply(Put(b"b", old._replace(index=1)))
    store.apply(Put(b"c", other))
    hashes = store.sums.live, store.sums.past
    revision = store.revision
    store.apply(Recode(1, 0, ((0, b"a", new), (1, b"b", new._replace(index=1)))))
    assert store.revision == revision
    assert (store.sums.live, store.sums.past) != hashes
    assert store.range(Range(b"b")).kvs[0].value == new._replace(index=1)
    assert store.range(Range(b"a", revision=2)).kvs[0].value == new
    assert store.range(Range(b"c")).kvs[0].value == other
    assert +references == {2: 1, 90: 2}
    named = [event.kv.value for _, events in store.history(2, 5) for event in events]
    assert named == [new, b"small", new._replace(index=1), other]
    (event,) = dict(store.history(3, 3))[3]
    assert event.prev_kv is not None
    assert event.prev_kv.value == new
    store.commit(0)
    reading = Reading()
    assert reading.step(shelf.snapshot(), 1000)
    assert reading.holds


@pytest.mark.parametrize(
    "replace",
    [
        DeleteRange(b"a", b"c"),
        Txn((), (Put(b"a", b"small"), Put(b"b", b"small")), ()),
        Txn((), (DeleteRange(b"a"), DeleteRange(b"b")), ()),
    ],
    ids=["deleted", "replaced", "deleted one by one"],
)
def test_what_one_revision_replaced_has_the_new_name_in_its_events(
    replace: DeleteRange | Txn,
) -> None:
    store = Store()
    store.apply(Put(b"a", coded(1)))
    store.apply(Put(b"b", coded(2)))
    store.apply(replace)
    store.apply(Recode(2, 0, ((0, b"b", coded(90, lanes=3)),)))
    before = [event.prev_kv for event in dict(store.history(4, 4))[4]]
    assert [kv and kv.value for kv in before] == [coded(1), coded(90, lanes=3)]


def test_it_does_nothing_the_second_time() -> None:
    store = Store()
    store.apply(Put(b"a", coded(1)))
    again = Recode(1, 0, ((0, b"a", coded(9, lanes=3)),))
    store.apply(again)
    digest = store.state_digest()
    store.apply(Recode(1, 0, ((0, b"a", coded(12, lanes=3)),)))
    assert store.state_digest() == digest
    assert store.range(Range(b"a")).kvs[0].value == coded(9, lanes=3)


def told(store):
    """All events that can be read, with their previous versions."""
    found = store.history(max(store.compact_revision, 2), store.revision)
    return [event for _, events in found for event in events]


def values_in(events):
    kvs = [kv for event in events for kv in event[1:] if kv]
    return {(kv.key, kv.value) for kv in kvs if isinstance(kv.value, CodedValue)}


def with_value(event, old, new):
    kvs = [kv._replace(value=new) if kv and kv.value == old else kv for kv in event[1:]]
    return event._replace(kv=kvs[0], prev_kv=kvs[1])


@pytest.mark.parametrize("long_versions", [0, 8, 1000])
@pytest.mark.parametrize("seed", range(8))
def test_every_event_has_the_new_name_whatever_is_written_between(seed, long_versions, monkeypatch):
    monkeypatch.setattr(coded_pasts, "LONG_VERSIONS", long_versions)
    draw, store, recoded = random.Random(seed), Store(), 0

    def write(round_):
        key = draw.choice((b"a", b"a\0"))
        return draw.choice(
            [Put(key, coded(round_))] * 4
            + [Put(key, b"small"), DeleteRange(key), DeleteRange(b"a", b"b")]
            + [Put(key, ignore_value=True)] * 2 * len(store.range(Range(key)).kvs)
        )

    for round_ in range(2, 400, 2):
        before = told(store)
        if draw.random() < 0.4 and values_in(before):
            key, old = draw.choice(sorted(values_in(before)))
            new = coded(round_, lanes=3)
            assert store.refers(key, old)
            store.apply(Recode(old.round, 0, ((0, key, new),)))
            assert told(store) == [with_value(event, old, new) for event in before]
            assert not store.refers(key, old)
            recoded += 1
        elif draw.random() < 0.04 and store.revision > store.compact_revision + 10:
            store.apply(Compact(store.revision - draw.randrange(10)))
            store.compact_some(draw.randrange(1, 30))
        elif draw.random() < 0.3:
            store.apply(Txn((), (write(round_), Put(b"a", coded(round_ + 1)))))
        else:
            store.apply(write(round_))
    assert recoded > 40


def compact_nothing(store):
    store.apply(Compact(2))
    while not store.compact_some(50):
        pass


@pytest.mark.parametrize("end", [Store.recoded_all, compact_nothing])
def test_what_is_remembered_of_a_long_past_is_small_and_given_back(end):
    store, versions = Store(), 2000
    for number in range(versions):
        store.apply(Put(b"a", coded(number)))
    tracemalloc.start()
    try:
        assert store.refers(b"a", coded(7))
        remembered, _ = tracemalloc.get_traced_memory()
        end(store)
        left, _ = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert left < remembered / 10
    assert remembered < 150 * versions
    assert store.refers(b"a", coded(7))


def test_beyond_the_bound_long_pasts_are_found_without_being_remembered(monkeypatch):
    monkeypatch.setattr(coded_pasts, "REMEMBERED_MAX", 200)
    store, keys = Store(), [b"%d" % number for number in range(20)]
    for number in range(100):
        for key in keys:
            store.apply(Put(key, coded(number)))
    tracemalloc.start()
    try:
        assert all(store.refers(key, coded(7)) for key in keys)
        remembered, _ = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert remembered < 150 * 400


def test_a_version_that_was_found_before_may_be_compacted_by_now():
    store = Store()
    for number in range(100):
        store.apply(Put(b"a", coded(number)))
    assert store.refers(b"a", coded(7))
    store.apply(Compact(50))
    store.compact_some(1000)
    assert not store.refers(b"a", coded(7))
    assert store.apply(Recode(7, 0, ((0, b"a", coded(200, lanes=3)),))).versions == 0


@pytest.mark.slow
@pytest.mark.parametrize("each", [10_000, 2, 1], ids=["one key", "two each", "all deleted at once"])
def test_the_work_grows_as_the_number_of_versions_does(each):
    def lines(versions):
        store = Store()
        puts = [Put(b"%d" % (number // each), coded(number)) for number in range(versions)]
        for put in puts:
            store.apply(put)
        if each == 1:
            store.apply(DeleteRange(b"0", b":"))
        store.commit()

        def work():
            for put in puts:
                assert store.refers(put.key, put.value)
                new = coded(put.value.round + versions, lanes=3)
                assert store.apply(Recode(put.value.round, 0, ((0, put.key, new),))).versions == 1

        _, count = counted(work() for _ in range(1))
        assert {value.round // versions for _, value in values_in(told(store))} == {1}
        return count

    assert lines(1200) < 2.2 * lines(600)


def with_large_values():
    """Of each key a past version and a present one."""
    store = Store()
    for number in range(20):
        store.apply(Put(b"%02d" % (number % 10), coded(number)))
    return store


def recode_all(store, shift=0):
    for number in range(20):
        new = coded(number + shift + 100, lanes=3)
        store.apply(Recode(number + shift, 0, ((0, b"%02d" % (number % 10), new),)))


@pytest.mark.parametrize("steps_before", [0, 2, 4])
def test_a_hash_goes_on_while_values_are_coded_anew(steps_before):
    store = with_large_values()
    calm, work = (Fingerprint(store.view(), store.revision) for _ in range(2))
    while not calm.step(3):
        pass
    for _ in range(steps_before):
        work.step(3)
    recode_all(store)
    work.step(3)
    recode_all(store, shift=100)
    while not work.step(3):
        pass
    assert work.value == calm.value


def test_a_guard_knows_a_value_that_is_coded_anew_between_its_steps():
    store = Store()
    for number in range(600):
        store.apply(Put(b"%03d" % number, coded(number)._replace(digest=b"%032d" % number)))
    txn = Txn((Compare(CompareResult.GREATER, CompareTarget.VALUE, b"0", b"a", b"9"),))
    compared = Compared(txn)
    compared.want(store.values_needed(txn))
    compared.add((value, b"b") for value in compared.wanted[0])
    steps = store.read_txn_in_steps(txn, compared.loaded)
    next(steps)
    store.apply(Recode(599, 0, ((0, b"599", coded(900, lanes=3)._replace(digest=b"%032d" % 599)),)))
    assert finish(steps).succeeded


def test_a_view_ends_with_its_store():
    """Another store goes on on the same shelf, and knows nothing of it."""
    store = with_large_values()
    view = store.view()
    steps = view.steps(3)
    next(steps)
    store.end_views()
    for ask in (lambda: next(steps), lambda: view.version(b"00", 2), lambda: view.changed_keys(2)):
        with pytest.raises(Unavailable):
            ask()
