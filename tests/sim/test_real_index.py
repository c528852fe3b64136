"""The real index under a simulated node: as the shelf in memory, also in what a crash leaves."""

import random
from collections.abc import Iterator
from pathlib import Path

import pytest

from racos.mvcc.shelf import KEYS_END, MemoryShelf
from racos.sim.index import SimIndex


@pytest.fixture
def index(tmp_path: Path) -> Iterator[SimIndex]:
    index = SimIndex(tmp_path, random.Random(1))
    yield index
    index.close()
    assert not list(tmp_path.iterdir())


def put(index: SimIndex, sequence: int, value: bytes) -> None:
    index.put(b"k", value)
    index.commit(sequence)


def test_a_crash_leaves_what_it_may_leave_of_a_shelf_in_memory(index: SimIndex) -> None:
    source, memory = random.Random(2), MemoryShelf()
    for step in range(300):
        key = b"k%d" % source.randrange(30)
        for shelf in (index, memory):
            if step % 3:
                shelf.put(key, b"%d" % step)
            else:
                shelf.delete(key)
            if step % 4 == 0:
                shelf.commit(step)
            if step % 10 == 0:
                shelf.durable(step - 15)
            if step % 60 == 59:
                shelf.crash(lambda most: most // 2)
        assert list(index.scan(b"", KEYS_END)) == list(memory.scan(b"", KEYS_END))


def test_a_flush_takes_its_time_and_covers_what_was_there_when_it_began(index: SimIndex) -> None:
    put(index, 1, b"old")
    index.durable(1)
    index.flush()
    put(index, 2, b"new")
    index.durable(2)
    while index.flushing:
        assert index.flushed_sequence == 0
    assert index.flushed_sequence == 1
    index.crash()
    assert index.get(b"k") == b"old"


def test_a_crash_during_a_flush_may_take_what_it_would_have_covered(index: SimIndex) -> None:
    put(index, 1, b"old")
    index.durable(1)
    index.flush()
    index.crash()
    assert index.get(b"k") is None
