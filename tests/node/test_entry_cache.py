"""Readers of values seldom ask the index where these are, and are never told an old place."""

import tracemalloc
from types import SimpleNamespace

from racos.node.log.entry_cache import BYTES_MAX, EntryCache
from tests.node.batches import stored
from tests.node.test_parcels import COUNT, filled, load


def settled():
    """A catalog whose reader has found a batch in the index, and its position."""
    cluster, values = filled()
    assert load(cluster) == values
    driver = cluster.driver(1)
    position = driver.values.position(stored(cluster)[0].value)
    assert driver.catalog.settled(position)
    return driver.catalog, position


def test_the_index_is_not_asked_again(monkeypatch):
    catalog, position = settled()
    places = catalog.settled(position).fragments[1]
    monkeypatch.setattr("racos.node.log.entries.key_of", None)
    assert catalog.places(position, 5, 0b010) == {1: places[5]}
    assert catalog.place_of_run(position, range(COUNT), 1) == places.span


def test_what_was_pruned_has_no_place():
    catalog, position = settled()
    catalog.prune(position, keep=0)
    assert catalog.places(position, 0, 0b010) == {}


def test_what_was_freed_has_no_place():
    catalog, position = settled()
    catalog.refer(position, -COUNT, position)
    catalog.now += 100
    catalog.free(position + 1)
    assert catalog.places(position, 0, 0b010) == {}


def test_its_memory_has_a_bound():
    asked = SimpleNamespace(get=lambda _key: bytes(2000))
    cache = EntryCache(asked)
    tracemalloc.start()
    try:
        for position in range(5000):
            cache.get(position)
        size, _ = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert BYTES_MAX / 2 < size < BYTES_MAX * 1.1
