"""A range answered in steps is the one answered at once, whatever is written in between."""

import random

import pytest

from racos.mvcc import longrange, ranges, selection
from racos.mvcc.command import (
    Compact,
    DeleteRange,
    Put,
    Range,
    RangeResult,
    SortOrder,
    SortTarget,
    Txn,
)
from racos.mvcc.shelf import MemoryShelf
from racos.mvcc.steps import Steps
from racos.mvcc.store import Store
from tests.mvcc.coded import coded, plain_result

KEYS = 60
FILTERS = "min_mod_revision", "max_mod_revision", "min_create_revision", "max_create_revision"


def write(store: Store, rng: random.Random) -> None:
    key = b"%02d" % rng.randrange(KEYS)
    value = b"%d" % rng.randrange(20)  # some are equal
    put, delete = Put(key, coded(value) if rng.random() < 0.03 else value), DeleteRange(key)
    several = Txn((), rng.choice(((put, delete), (delete, put), (put, delete, put))), ())
    store.apply(rng.choice((put, put, put, delete, several)))
    if rng.random() < 0.05:
        store.apply(DeleteRange(key, b"%02d" % rng.randrange(KEYS)))
    if rng.random() < 0.2:
        store.commit()


def a_range(rng: random.Random, store: Store) -> Range:
    pick = rng.choice
    return Range(
        b"%02d" % rng.randrange(KEYS // 2),
        pick((b"\0", b"%02d" % rng.randrange(KEYS))),
        pick((0, 0, 1, 7, 30, 2**63 - 1)),
        pick((0, rng.randint(max(1, store.compact_revision), store.revision))),
        rng.randrange(3),
        rng.randrange(5),
        keys_only=pick((False, False, True)),
        count_only=rng.random() < 0.2,
        min_mod_revision=pick((0, 0, 0, store.revision - 20)),
    )


def finish(steps: Steps[RangeResult], store: Store, rng: random.Random) -> RangeResult:
    """With writes and compactions between the steps."""
    while True:
        try:
            next(steps)
        except StopIteration as end:
            result: RangeResult = end.value
            return result
        for _ in range(rng.randrange(4)):
            write(store, rng)
        if rng.random() < 0.2 and store.compact_revision < store.revision:
            store.apply(Compact(store.revision))
        store.compact_some(rng.randrange(1, 50))


@pytest.mark.parametrize("seed", range(12))
def test_the_answer_is_of_one_moment(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(longrange, "KEYS_PER_STEP", 5)
    monkeypatch.setattr(selection, "KEYS_PER_STEP", 5)
    monkeypatch.setattr(selection, "_RUN_MAX", 8)
    rng = random.Random(seed)
    store = Store(MemoryShelf(), cache_bytes=4000, recent_bytes=5000)
    for _ in range(150):
        for _ in range(rng.choice((1, 10, 60))):
            write(store, rng)
        request = a_range(rng, store)
        expected = store.range(request)
        found = finish(store.range_in_steps(request), store, rng)
        assert plain_result(found) == plain_result(expected), request


@pytest.mark.parametrize("seed", range(12))
def test_an_old_revision_is_as_it_was_seen_then(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(longrange, "KEYS_PER_STEP", 5)
    rng = random.Random(seed)
    store = Store(MemoryShelf(), cache_bytes=4000, recent_bytes=5000)
    for _ in range(60):
        request = a_range(rng, store)._replace(revision=store.revision)
        expected = plain_result(store.range(request))
        for _ in range(rng.choice((1, 10, 60, 200))):
            write(store, rng)
        expected = expected._replace(revision=store.revision)
        assert plain_result(store.range(request)) == expected, request
        assert plain_result(finish(store.range_in_steps(request), store, rng)) == expected, request


def test_compaction_waits_for_who_reads_what_it_drops_and_for_nobody_else() -> None:
    store = Store()
    for number in range(2000):
        store.apply(Put(b"%04d" % number))
    before = store.range_in_steps(Range(b"0", b"\0"))
    next(before)
    store.apply(Put(b"0000"))
    store.apply(Compact(store.revision))
    assert store.compact_some(1000)
    assert store.dropped_revision < store.compact_revision
    after = store.range_in_steps(Range(b"0", b"\0"))
    next(after)
    before.close()
    while not store.compact_some(1000):
        pass
    assert store.dropped_revision == store.compact_revision
    after.close()


def test_long_is_what_fetches_many_keys() -> None:
    store = Store()
    for number in range(2000):
        store.apply(Put(b"%04d" % number))
    assert store.is_long(Range(b"0", b"\0"))
    assert not store.is_long(Range(b"0", b"\0", limit=100))
    assert not store.is_long(Range(b"0", b"\0", count_only=True))
    assert not store.is_long(Range(b"0000"))
    assert store.is_long(Range(b"0", b"\0", limit=100, revision=100))
    assert not store.is_long(Range(b"0", b"\0", limit=100, revision=1990))


@pytest.mark.parametrize("seed", range(6))
def test_keys_are_chosen_by_their_records_as_by_their_versions(seed):
    rng, store = random.Random(seed), Store()
    for _ in range(200):  # many have equal revisions
        keys = rng.sample(range(KEYS), rng.randint(1, 8))
        store.apply(Txn((), tuple(Put(b"%02d" % key, b"%d" % (key % 7)) for key in keys), ()))
    listing = store.range(Range(b"0", b"\0")).kvs
    for _ in range(500):
        filters = [
            rng.choice((0, 0, 0, -1, rng.randrange(30), rng.randrange(202))) for _ in range(4)
        ]
        request = a_range(rng, store)._replace(**dict(zip(FILTERS, filters, strict=True)))
        wanted = ranges.arrange(request, 9, KEYS, list(listing))
        assert ranges.arrange(request, 9, KEYS, listing) == wanted
    oldest = Range(b"0", b"\0", 1, 0, SortOrder.ASCEND, SortTarget.CREATE)
    assert len(ranges.narrowed(oldest, listing)) == 2
    last = Range(b"0", b"\0", 2, 0, SortOrder.DESCEND, SortTarget.KEY)
    assert list(ranges.narrowed(last, listing)) == list(listing[-3:])
