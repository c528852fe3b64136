"""What the cache of large values really takes of a member's memory."""

import tracemalloc

import pytest

from racos.node.fragments.cache import FRAGMENTS_BYTES_MAX, ValueCache
from racos.transport.frame import Decoder, encode

MIB = 1 << 20


def taken_by(fill, cache):
    tracemalloc.start()
    try:
        fill(cache)
        return tracemalloc.get_traced_memory()[0]
    finally:
        tracemalloc.stop()


def receiving(batches, descriptor_bytes, fragment_bytes, values=1):
    """Fragments as they come: in one frame with the small values of their batch."""
    decoder = Decoder()

    def fill(cache):
        for position in range(batches):
            blobs = [bytes(descriptor_bytes), *[bytes([position % 256]) * fragment_bytes] * values]
            (frame,) = decoder.feed(b"".join(encode(b"header", blobs)))
            cache.put_fragments(position, {1: frame.blobs[1:]})

    return fill


@pytest.mark.parametrize(
    ("descriptor_bytes", "fragment_bytes", "values"),
    [(45_000, 1050, 1), (9000, 10_000, 1), (150, 1050, 1), (100, 4, 1), (2000, 4, 20)],
    ids=["among small values", "half of a frame", "alone", "tiny", "many tiny ones"],
)
def test_fragments_take_a_quarter_more_whatever_came_with_them(
    descriptor_bytes, fragment_bytes, values
):
    cache = ValueCache(4 * MIB)
    taken = taken_by(receiving(2000, descriptor_bytes, fragment_bytes, values), cache)
    assert MIB / 4 < taken < 1.2 * MIB
    assert cache.fragments(1999, values - 1, -1) == {1: bytes([1999 % 256]) * fragment_bytes}


def test_the_small_values_of_a_batch_take_no_room_from_fragments():
    cache = ValueCache(4 * MIB)
    receiving(400, 45_000, 1050)(cache)
    assert cache.fragments(0, 0, -1) == {1: bytes(1050)}


def test_fragments_that_fill_their_frame_are_not_copied():
    cache = ValueCache(4 * MIB)
    (frame,) = Decoder().feed(b"".join(encode(b"header", [bytes(1500), *[bytes(30_000)] * 10])))
    assert taken_by(lambda _: cache.put_fragments(0, {1: frame.blobs[1:]}), cache) < 30_000
    assert cache.fragments(0, 9, -1) == {1: bytes(30_000)}


def test_a_large_cache_keeps_no_more_fragments_than_the_usual_one():
    taken = taken_by(receiving(100, 200, MIB), ValueCache(1024 * MIB))
    assert FRAGMENTS_BYTES_MAX / 2 < taken < FRAGMENTS_BYTES_MAX * 1.1


def test_tiny_values_take_no_more_than_there_is_room_for():
    """With --inline-limit=0 all values are coded."""
    names = range(50_000)

    def fill(cache):
        for name in names:
            cache.put(b"%032d" % name, b"%8d" % name)
            cache.outdated([b"%032d" % (name - 100)])

    cache = ValueCache(4 * MIB)
    assert taken_by(fill, cache) < 4 * MIB
    assert cache.get(b"%032d" % names[-1]) == b"%8d" % names[-1]
