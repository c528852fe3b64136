"""A list at an old revision is what the keys were then, on whichever way it is found; and it costs
no more for their versions, or for the pages before it."""

import random
import tracemalloc

import pytest

from racos.mvcc import bookmarks, deaths, pastrange
from racos.mvcc.command import Compact, DeleteRange, Put, Range, SortOrder, Txn
from racos.mvcc.shelf import MemoryShelf
from racos.mvcc.steps import finish
from racos.mvcc.store import Store
from racos.storage import index as index_module
from racos.storage.index import Index
from tests.mvcc.test_long_steps import ALL, LINES_MAX, counted, delete, names, put, served

# Zeros are written in another way in the past, and some keys begin others.
KEYS = sorted(
    bytes([first]) + rest
    for first in b"\0abcdefgh\xff"
    for rest in (b"", b"\0", b"\0\1", b"\0\xff", b"a", b"\xff")
)


class Churn:
    """A store that is written at random, and the versions of all its revisions."""

    def __init__(self, shelf, rng):
        self.states = {1: []}
        self._shelf = shelf
        self._rng = rng
        self._sequence = 0
        self.restart()

    def restart(self):
        self.store = Store(self._shelf, cache_bytes=4096, recent_bytes=8192)

    def write(self):
        store, rng = self.store, self._rng
        kind, place = rng.random(), rng.randrange(len(KEYS) - 6)
        if kind < 0.05:
            store.apply(DeleteRange(KEYS[place], KEYS[place + rng.choice((2, 6))]))
        elif kind < 0.25:
            store.apply(DeleteRange(rng.choice(KEYS)))
        elif kind < 0.4:
            store.apply(Txn((), tuple(Put(key, rng.randbytes(3)) for key in rng.sample(KEYS, 5))))
        elif kind < 0.45:
            store.apply(Txn((), (Put(KEYS[place]), DeleteRange(KEYS[place]))))
        else:
            store.apply(Put(rng.choice(KEYS[:: rng.choice((1, 20))]), rng.randbytes(3)))
        self.states[store.revision] = list(store.range(Range(b"\0", b"\0")).kvs)
        if rng.random() < 0.01 and store.revision - 100 > store.compact_revision:
            store.apply(Compact(store.revision - 100))
        store.compact_some(10)
        self._sequence += 1
        store.commit(self._sequence)
        if rng.random() < 0.3:
            store.shelf.durable(self._sequence)

    def read(self, request):
        """On one of the ways that there are for it."""
        way = self._rng.random()
        if way < 0.2:
            return self.store.range(request)
        if way < 0.3:
            return self.store.apply(Txn((), (Put(b"z"), request, DeleteRange(b"z")))).responses[1]
        steps = self.store.range_in_steps(request)
        try:
            while True:
                next(steps)
                if self._rng.random() < 0.3:
                    self.write()
        except StopIteration as end:
            return end.value

    def check(self, request):
        key, end = request.key, request.range_end
        state = self.states[request.revision]
        inside = [kv for kv in state if key <= kv.key and (end == b"\0" or kv.key < end)]
        ordered = inside[::-1] if request.sort_order == SortOrder.DESCEND else inside
        wanted = [] if request.count_only else ordered[: request.limit or None]
        result = self.read(request)
        more = 0 < len(wanted) < len(inside)
        assert (list(result.kvs), result.count, result.more) == (wanted, len(inside), more)


@pytest.mark.parametrize(("seed", "deaths_bytes"), [*enumerate([0, 500, 500, 1500, 1 << 20])])
@pytest.mark.parametrize("is_on_disk", [False, True], ids=["memory", "disk"])
def test_it_is_what_the_keys_were_then(tmp_path, monkeypatch, is_on_disk, seed, deaths_bytes):
    monkeypatch.setattr(deaths, "HALF_BYTES", deaths_bytes)
    for name, size in (("_PER_STEP", 4), ("_FEW", 4), ("_HANDFUL", 2)):
        monkeypatch.setattr(pastrange, name, size)
    monkeypatch.setattr(bookmarks, "BOOKMARKS_MAX", 6)
    monkeypatch.setattr(index_module, "_MARKS_MAX", 3)
    shelf = Index(tmp_path / "index", member_id=1, cluster_id=2) if is_on_disk else MemoryShelf()
    rng = random.Random(seed)
    churn = Churn(shelf, rng)
    for _ in range(120):
        for _ in range(rng.randint(1, 8)):
            churn.write()
        if rng.random() < 0.05:
            churn.restart()
        readable = [each for each in churn.states if each >= churn.store.compact_revision]
        revision = rng.choice(readable[-rng.choice((5, 60)) :])
        end = rng.choice((b"\0", b"\0", b"g", rng.choice(KEYS)))
        for key in sorted(rng.sample(KEYS, 8)):
            page = Range(key, end, limit=rng.randint(1, 5), revision=revision)
            others = [{"limit": 0}, {"count_only": True}, {"sort_order": SortOrder.DESCEND}]
            if revision >= churn.store.compact_revision:
                churn.check(page._replace(**rng.choice([{}] * 4 + others)))
    shelf.close()


class WorkShelf(MemoryShelf):
    """Counts what a disk would have to give."""

    entries = 0

    def scan(self, start, end, reverse=False):
        for entry in super().scan(start, end, reverse):
            self.entries += 1
            yield entry

    def stems(self, start, end, tail_bytes, count):
        stems = super().stems(start, end, tail_bytes, count)
        self.entries += len(stems)
        return stems

    def lasts(self, starts, ends):
        self.entries += len(starts)
        return super().lasts(starts, ends)


def work_for(store, request):
    """The answer, and the entries that were read for it."""
    before = store.shelf.entries
    result, lines = served(store, request)
    assert lines < LINES_MAX
    return result, store.shelf.entries - before


def rewritten(keys, times, is_restarted=True):
    """A store, and a page of it from the middle of these. One that is restarted does not know which
    keys have died since."""
    store = Store(WorkShelf())
    put(store, names(keys) * (times // 2))
    page = ALL._replace(limit=50, revision=store.revision)
    put(store, names(keys) * (times // 2))
    if is_restarted:
        store = Store(store.shelf)
        store.count(ALL.key, ALL.range_end)  # has the names in memory
    return store, page


@pytest.mark.parametrize("is_restarted", [False, True], ids=["running", "restarted"])
@pytest.mark.parametrize("keys", [10, 100, 600])
def test_versions_cost_nothing(keys, is_restarted):
    store, page = rewritten(keys, 30_000 // keys, is_restarted)
    result, entries = work_for(store, page)
    assert result.count == keys
    assert {kv.version for kv in result.kvs} == {15_000 // keys}
    assert entries <= 3 * keys


def test_only_the_past_of_the_page_and_of_keys_that_died_since_is_searched():
    store, page = rewritten(2000, 20, is_restarted=False)
    delete(store, b"pods/01000", b"pods/01300")
    page = page._replace(revision=store.revision)
    for number in range(30):
        delete(store, b"pods/%05d" % (100 + number), b"")
    delete(store, b"pods/01500", b"pods/01900")
    put(store, names(100) * 200)
    result, entries = work_for(store, page)
    assert (result.count, entries) == (1700, 51 + 430)


@pytest.mark.parametrize("at_once", [1, 100, 20_000])
def test_keys_that_died_are_found_though_they_are_too_many_to_remember(at_once):
    store = Store()
    put(store, names(20_000))
    request = ALL._replace(revision=store.revision, count_only=True)
    for first in range(0, 20_000, at_once):
        store.apply(DeleteRange(b"pods/%05d" % first, b"pods/%05d" % (first + at_once)))
    assert store.apply(Txn((), (Put(b"pods/new"), request))).responses[1].count == 20_000


def test_deaths_are_bounded():
    known = deaths.Deaths(0)
    for revision in range(1, 1001):
        known.note([(b"%04d" % revision).ljust(10_000)], 10_000, revision)
    names = known.between(b"\0", b"\0", 1000)
    assert list(map(int, names)) == list(range(known.since + 1, 1001))
    assert deaths.HALF_BYTES < 10_000 * len(names) <= 2 * deaths.HALF_BYTES
    known.note(names, 10_000 * len(names), 1001)
    assert (known.since, known.between(b"\0", b"\0", 1000)) == (1001, [])


@pytest.mark.parametrize("every", [1, 3], ids=["one member", "three in turn"])
def test_a_page_does_not_count_again_what_one_before_has(every):
    store, page = rewritten(2000, 20)
    assert work_for(store, page)[1] > 2000
    for first in range(50 * every, 2000, 50 * every):
        result, entries = work_for(store, page._replace(key=b"pods/%05d\0" % (first - 1)))
        assert [kv.key for kv in result.kvs] == names(2000)[first : first + 50]
        assert (result.count, result.more) == (2000 - first, first < 1950)
        assert entries < 60 * (every + 2)


@pytest.mark.parametrize("at_once", [1, 500])
def test_nor_does_it_undo_again_what_one_before_has(at_once):
    store = Store()
    put(store, names(20_000))
    page = ALL._replace(limit=50, revision=store.revision)
    for _ in range(15_000 // at_once):
        store.apply(Txn((), tuple(map(Put, names(at_once, b"other/%d")))))
    assert len(list(store.range_in_steps(page))) > 25
    assert len(list(store.range_in_steps(page._replace(key=b"pods/00050")))) == 1


def test_a_page_far_behind_the_last_one_does_not_count_those_between():
    store, page = rewritten(2000, 20)
    store.range(page)
    result, entries = work_for(store, page._replace(key=b"pods/01900"))
    assert result.count == 100
    assert entries < 300


def test_a_list_does_not_take_the_count_of_one_that_ends_elsewhere():
    store, page = rewritten(2000, 20)
    for keys in (700, 1400, 2000, 1000):
        assert store.range(page._replace(range_end=b"pods/%05d" % keys)).count == keys


def test_keys_that_died_long_before_are_not_all_gone_through():
    store = Store(WorkShelf())
    put(store, names(20_000))
    delete(store, b"pods/00010", b"pods0")
    request = ALL._replace(revision=store.revision)
    put(store, names(2000, b"other/%d"))
    result, entries = work_for(Store(store.shelf), request)
    assert [kv.key for kv in result.kvs] == names(10)
    assert entries < 3000


def test_keys_that_were_born_since_are_passed_in_whole_steps():
    store = Store()
    put(store, names(100, b"pods/z%d"))
    page = ALL._replace(limit=1, revision=store.revision)
    put(store, names(5000) + [b"other"] * 10_000)
    store.range(page)
    assert len(list(store.range_in_steps(page))) < 20


def test_the_values_of_other_pages_do_not_gather():
    store = Store(cache_bytes=0, recent_bytes=0)
    put(store, names(5000), size=1000)
    page = ALL._replace(limit=10, revision=store.revision)
    put(store, [b"other"] * 25_000)
    tracemalloc.start()
    try:
        assert finish(store.range_in_steps(page)).count == 5000
        _, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert peak < 5000 * 1000 / 5


def test_it_ends_though_transactions_write_more_than_both_ways_pass():
    store = Store()
    put(store, names(1000) * 2)
    steps = store.range_in_steps(ALL._replace(limit=1, revision=store.revision - 1))
    for step in range(-2, 40):
        keys = names(2500, b"pods/new/%03d/%%d" % (step + 2))
        for _ in range(2):
            store.apply(Txn((), tuple(map(Put, keys))))
        if step >= 0 and next(steps, "ended"):
            return
    pytest.fail("it does not end")


def test_a_few_keys_of_long_ago_take_no_steps_unless_many_have_died():
    store, page = rewritten(60, 100)
    assert not store.is_long(page)
    assert counted(store.range_in_steps(page))[0] == store.range(page)
    put(store, names(5, b"pods/dead/%d"))
    delete(store, b"pods/dead/", b"pods/dead0")
    assert store.is_long(page)


def test_bookmarks_are_bounded():
    marks = bookmarks.Bookmarks()
    for revision in range(bookmarks.BOOKMARKS_MAX + 1):
        for _ in range(2):
            marks.note(bookmarks.Bookmark(revision, b"z", b"a", 7))
    assert marks.nearest(0, b"z", b"b") is None
    assert marks.nearest(1, b"z", b"b") == bookmarks.Bookmark(1, b"z", b"a", 7)
    marks.note(bookmarks.Bookmark(1, b"z", b"b" * 3000, 5))
    assert marks.nearest(1, b"z", b"c").key == b"a"
