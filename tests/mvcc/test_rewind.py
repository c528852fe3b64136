"""Undoing recent changes must give exactly what a scan gives."""

import random

import pytest

from racos.mvcc.command import DeleteRange, Put, Range
from racos.mvcc.encoding import PAST
from racos.mvcc.keyindex import KeyIndex
from racos.mvcc.lease import LeaseTable
from racos.mvcc.longrange import KEYS_PER_STEP
from racos.mvcc.removal import Removal
from racos.mvcc.rewind import RewoundRange
from racos.mvcc.shelf import MemoryShelf
from racos.mvcc.steps import finish
from racos.mvcc.store import Store
from racos.mvcc.sums import Sums
from racos.mvcc.writes import write_put

KEYS = [b"%02d" % number for number in range(12)]


def churned(revisions: int, seed: int) -> KeyIndex:
    """An index after one random put or delete a revision, from 2 on."""
    shelf, rng = MemoryShelf(), random.Random(seed)
    index, leases = KeyIndex(shelf, lambda _value, _change: None), LeaseTable(shelf, Sums())
    for revision in range(2, revisions + 1):
        key = rng.choice(KEYS)
        if rng.random() < 0.4:
            if rng.random() < 0.5:
                index.delete(key, revision)
            else:
                Removal.of_range(index, leases, key, b"06", revision).carry_out()
        else:
            write_put(index, Put(key), revision, index.get(key))
    return index


@pytest.mark.parametrize("seed", range(5))
def test_a_rewound_range_is_what_a_scan_finds(seed: int) -> None:
    index = churned(40, seed)
    for revision in range(20, 41):
        for key, range_end in ((b"\0", b"\0"), (b"03", b"09"), (b"05", b"\0"), (b"09", b"03")):
            past = RewoundRange(index, key, range_end, revision, KEYS)
            expected = index.scan(key, range_end, revision)
            assert past.count == len(expected)
            for place in range(past.count + 1):
                assert list(past.slice(0, place)) == expected[:place]
                assert list(past.slice(place, past.count)) == expected[place:]


@pytest.mark.parametrize("seed", range(5))
def test_a_short_scan_finds_the_same_or_gives_up(seed):
    index = churned(40, seed)
    for revision in range(2, 41):
        for key, range_end in ((b"\0", b"\0"), (b"03", b"09"), (b"05", b"\0"), (b"09", b"03")):
            found = index.scan_short(key, range_end, revision, 12, 100)
            assert list(found) == index.scan(key, range_end, revision)
    assert index.scan_short(b"\0", b"\0", 20, 0, 100) is None
    assert index.scan_short(b"\0", b"\0", 20, 12, 5) is None


def test_a_few_keys_of_long_ago_are_read_without_a_pause():
    store = Store()
    for key in KEYS:
        store.apply(Put(key))
    request = Range(b"03", b"09", limit=4, revision=store.revision)
    expected = store.range(request)
    for command in [DeleteRange(b"04"), Put(b"05", b"new"), Put(b"055"), *[Put(b"z")] * 1000]:
        store.apply(command)
    with pytest.raises(StopIteration) as end:
        next(store.range_in_steps(request))
    assert end.value.value == expected._replace(revision=store.revision)


def test_paging_at_one_revision_while_writes_go_on_misses_and_repeats_nothing() -> None:
    store = Store()
    for key in KEYS:
        store.apply(Put(key))
    first = store.range(Range(b"\0", b"\0", limit=5))
    found, revision = [kv.key for kv in first.kvs], first.revision
    more = first.more
    for command in (Put(b"055"), DeleteRange(b"07"), Put(b"08"), Put(b"99")):
        store.apply(command)
        if not more:
            break
        page = store.range(Range(found[-1] + b"\0", b"\0", limit=3, revision=revision))
        assert page.count == len(KEYS) - len(found)
        found += [kv.key for kv in page.kvs]
        more = page.more
    assert found == KEYS


class CountingShelf(MemoryShelf):
    searches = 0  # of a key's past

    def scan(self, start, end, reverse=False):
        self.searches += reverse
        return super().scan(start, end, reverse)

    def many(self, keys):
        self.searches += sum(key.startswith(PAST) for key in keys)
        return super().many(keys)

    def lasts(self, starts, ends):
        self.searches += len(starts)
        return super().lasts(starts, ends)


@pytest.mark.parametrize("changes", [100, 1500], ids=["at-once", "in-steps"])
def test_a_page_searches_the_past_of_its_own_keys_and_where_a_change_does_not_tell(changes):
    shelf = CountingShelf()
    store = Store(shelf)
    for number in range(5000):
        store.apply(Put(b"pods/%04d" % number))
    request = Range(b"pods/", b"pods0", limit=10, revision=store.revision)
    expected = store.range(request)
    for number in range(changes):
        store.apply(Put(b"pods/%04d" % (number + 100), b"new"))
        store.apply(DeleteRange(b"other") if number % 2 else Put(b"other%d" % number))
    for command in (Put(b"pods/0003", b"new"), DeleteRange(b"pods/4000"), Put(b"pods/4001+")):
        store.apply(command)
    store.apply(Put(b"pods/4002+"))
    store.apply(DeleteRange(b"pods/4002+"))
    assert store.is_long(request) == (changes > 100)
    page = finish(store.range_in_steps(request)) if changes > 100 else store.range(request)
    assert (page.kvs, page.count) == (expected.kvs, 5000)
    assert shelf.searches == 2  # pods/0003 and pods/4002+


def test_keys_that_came_or_went_are_searched_in_steps_while_more_do():
    shelf = CountingShelf()
    store = Store(shelf)
    keys = [b"%04d" % number for number in range(9000)]
    for key in keys:
        store.apply(Put(key))
    request = Range(b"0", b"\0", limit=10, revision=store.revision)
    expected = store.range(request)
    for key in keys[:3000]:
        store.apply(Put(key, b"new"))
    store.apply(DeleteRange(b"3000", b"5000"))
    steps, searched = store.range_in_steps(request), 0
    for number in range(30):
        try:
            next(steps)
        except StopIteration as end:
            page = end.value
            break
        assert shelf.searches - searched <= KEYS_PER_STEP
        store.apply(DeleteRange(keys[100 * number], keys[100 * number + 100]))
        searched = shelf.searches
    else:
        pytest.fail("it does not end")
    assert (page.kvs, page.count) == (expected.kvs, 9000)
