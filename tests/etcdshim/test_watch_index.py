"""WatcherIndex against the naive answer."""

import random

import pytest

from etcdshim.watches.index import Span, WatcherIndex
from tests.lines import counted


def covers(span: Span, key: bytes) -> bool:
    start, end = span
    if end is None:
        return key == start
    return start <= key and (not end or key < end)


@pytest.mark.parametrize("seed", range(5))
def test_matches_exactly_the_spans_that_hold_the_key(seed: int) -> None:
    rng = random.Random(seed)
    index: WatcherIndex[int] = WatcherIndex()
    watchers: dict[int, Span] = {}

    def random_key() -> bytes:
        return bytes(rng.choices(b"abc", k=rng.randint(1, 4)))

    for number in range(400):
        start = random_key()
        end = rng.choice([None, b"", random_key(), start + b"\xff"])
        if not end or start < end:
            index.add((start, end), number)
            watchers[number] = (start, end)
        if rng.random() < 0.4 and watchers:
            leaving = rng.choice(list(watchers))
            index.discard(watchers.pop(leaving), leaving)
        key = random_key()
        expected = sorted(name for name, span in watchers.items() if covers(span, key))
        assert sorted(index.matching(key)) == expected


def test_discarding_a_stranger_changes_nothing() -> None:
    index: WatcherIndex[int] = WatcherIndex()
    spans: list[Span] = [(b"a", None), (b"a", b""), (b"a", b"b")]
    for span in spans:
        index.discard(span, 1)
        index.add(span, 1)
        index.discard(span, 2)
    assert list(index.matching(b"a")) == [1, 1, 1]


def test_a_key_costs_its_matches_not_all_ranges() -> None:
    """Counts the spans looked at: a lookup among 4,096 disjoint ranges may see only a few."""
    index: WatcherIndex[int] = WatcherIndex()
    looked_at = 0

    class CountingKey(bytes):
        def __lt__(self, other: bytes) -> bool:
            nonlocal looked_at
            looked_at += 1
            return bytes.__lt__(self, other)

        def __ge__(self, other: bytes) -> bool:
            nonlocal looked_at
            looked_at += 1
            return bytes.__ge__(self, other)

    for number in range(4096):
        prefix = b"%04d/" % number
        index.add((prefix, prefix[:-1] + b"0"), number)
    assert list(index.matching(CountingKey(b"1234/x"))) == [1234]
    assert looked_at < 4096 // 4


def test_a_watcher_without_an_end_is_not_looked_for_among_all_others():
    class Key(bytes):
        compared = 0
        __hash__ = bytes.__hash__

        def __eq__(self, other):
            Key.compared += 1
            return bytes.__eq__(self, other)

    index, keys = WatcherIndex(), [Key(b"%04d" % number) for number in range(1000)]
    for key in keys:
        index.add((key, b""), int(key))
    for key in reversed(keys[1:]):
        index.discard((key, b""), int(key))
    assert list(index.matching(b"z")) == [0]
    assert Key.compared < 20 * len(keys)


@pytest.mark.parametrize("seed", range(3))
def test_so_it_does_while_thousands_of_ranges_come_and_all_go(seed):
    """Most are narrow, and some reach over many others."""
    rng, index, spans = random.Random(seed), WatcherIndex(), {}

    def check(*keys):
        for key in (*keys, b"%04d" % rng.randrange(3000)):
            expected = [name for name, (start, end) in spans.items() if start <= key < end]
            assert sorted(index.matching(key)) == expected

    for number in range(1200):
        start = rng.randrange(3000) if seed else 2400 - 2 * number
        end = start + rng.choice([*[1] * 50, 5, 1 + rng.randrange(2000)])
        spans[number] = b"%04d" % start, b"%04d" % end
        index.add(spans[number], number)
        check(spans[number][0])
    for number in rng.sample(list(spans), len(spans)) if seed else sorted(spans, key=spans.get):
        index.discard(span := spans.pop(number), number)
        check(span[0])


def test_nothing_goes_through_a_large_part_of_the_ranges():
    """However many of them are new, or have just gone."""
    index, count = WatcherIndex(), 20_000
    spans = [(b"%05d/" % number, b"%05d0" % number) for number in range(count)]
    random.Random(1).shuffle(spans)
    index.add((b"0", b"9"), "all")

    def come_and_go():
        for change in (index.add, index.discard):
            for number, span in enumerate(spans):
                change(span, number)
                yield
                if not number % 500:
                    assert len(list(index.matching(span[0]))) == 1 + (change == index.add)
                    yield

    assert counted(come_and_go())[1] < count / 20


def test_wide_ranges_that_have_gone_cost_nothing_any_more():
    index, count = WatcherIndex(), 5000
    wide = [(b"%05d" % number, b"z") for number in range(0, count, 50)]
    for number in range(count):
        index.add((b"%05d/" % number, b"%05d0" % number), number)
    for change in (index.add, index.discard):
        for span in wide:
            change(span, "wide")

    def look_up():
        yield
        return list(index.matching(b"04999/"))

    found, lines = counted(look_up())
    assert found == [4999]
    assert lines < count / 5


@pytest.mark.parametrize("has_wide", [False, True], ids=["apart", "one reaches over all"])
def test_a_key_costs_no_more_among_many_ranges_than_among_few(has_wide):
    def lines_among(count):
        index, key = WatcherIndex(), b"%05d/" % (count - 1)
        for number in range(count):
            index.add((b"%05d/" % number, b"%05d0" % number), number)
        if has_wide:
            index.add((b"0", b"9"), "all")
        assert len(index.matching(key)) == 1 + has_wide
        return counted(index.matching(key) for _ in range(1))[1]

    assert lines_among(200 * 128) <= (lines_among(4 * 128) if has_wide else lines_among(1))
