"""The live keys in order, however they came, and whoever asks in between."""

import random

import pytest

from racos.mvcc.encoding import LIVE
from racos.mvcc.order import FROM_KEY, Order
from racos.mvcc.shelf import MemoryShelf


@pytest.mark.parametrize("seed", range(6))
def test_it_has_every_live_key_once(seed: int) -> None:
    rng = random.Random(seed)
    shelf, live = MemoryShelf(), {b"%06d" % rng.randrange(10**6) for _ in range(seed * 500)}
    for key in live:
        shelf.put(LIVE + key, b"")
    order = Order(shelf)
    for _ in range(60):
        born = {b"%06d" % rng.randrange(10**6) for _ in range(rng.choice((1, 30, 700)))} - live
        for key in born:
            shelf.put(LIVE + key, b"")
        order.add(list(born))
        live |= born
        kind = rng.random()
        if kind < 0.1:
            order.load(rng.randrange(1, 2000))
        elif kind < 0.2:
            dead = rng.sample(sorted(live), min(len(live), 40))
            for key in dead:
                shelf.delete(LIVE + key)
            order.remove(dead[0])
            order.remove_many(sorted(dead[1:]))
            live.difference_update(dead)
        elif kind < 0.3:
            start = b"%06d" % rng.randrange(10**6)
            span = order.span(start, FROM_KEY)
            expected = sorted(key for key in live if key >= start)
            assert list(order.names(*span)) == expected
    assert list(order.names(*order.span(b"", FROM_KEY))) == sorted(live)
    assert len(order) == len(live)


def test_a_short_range_has_its_keys_wherever_it_lies_in_the_list():
    shelf, keys = MemoryShelf(), [b"%05d" % (2 * number) for number in range(3000)]
    for key in keys:
        shelf.put(LIVE + key, b"")
    order = Order(shelf)
    assert order.few(b"00010", b"00020", 5) is None, "these are not loaded yet"
    order.load(5000)
    for first in range(6010):
        key = b"%05d" % first
        for length in (-3, 0, 1, 10, 11):
            found = keys[(first + 1) // 2 : max(first + length + 1, 0) // 2]
            end = b"%05d" % max(first + length, 0)
            assert order.few(key, end, 5) == (found if len(found) <= 5 else None)
    assert order.few(keys[-2], FROM_KEY, 5) == keys[-2:]
    assert order.few(keys[-6], FROM_KEY, 5) is None
