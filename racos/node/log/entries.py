"""What the index says about one coded batch that is still needed: where the log has which part.

key = "f" | position (u64, big-endian)
entry = references u32 | held u16 | values u16 | place of the descriptor
        | for each fragment of `held`, ascending, a place for each value
place = segment u64 | offset u64 | length u32        (little-endian)
"""

import struct
from collections.abc import Iterable, Iterator
from itertools import chain, islice, starmap
from operator import attrgetter

from racos.core.quorum import bits
from racos.storage.log import Place

PREFIX = b"f"
END = b"g"  # above every key

_HEAD = struct.Struct("<IHH")
_REFERENCES = struct.Struct("<I")
_PLACE = struct.Struct("<QQI")
_POSITION = struct.Struct(">Q")
_length = attrgetter("length")
_span = attrgetter("span")
_new = tuple.__new__  # makes a named tuple without a call of Python


class Places:
    """Where one fragment of each value of a batch is; `span` covers them all.

    They follow each other in one record. A batch may have hundreds of values, and most who look at
    its entry want none of their places, so these stay packed.
    """

    __slots__ = ("packed", "span")

    def __init__(self, packed: bytes) -> None:
        self.packed = packed
        self.span = _covering(packed)

    def __len__(self) -> int:
        return len(self.packed) // _PLACE.size

    def __getitem__(self, value_index: int) -> Place:
        return _new(Place, _PLACE.unpack_from(self.packed, value_index * _PLACE.size))

    def __iter__(self) -> Iterator[Place]:
        return map(Place._make, _PLACE.iter_unpack(self.packed))

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Places) and self.packed == other.packed

    def __hash__(self) -> int:
        return hash(self.packed)

    def of_run(self, run: range) -> Place:
        """The place that covers those of these values."""
        return _covering(self.packed[run.start * _PLACE.size : run.stop * _PLACE.size])


def _covering(packed: bytes) -> Place:
    if not packed:
        return Place(0, 0, 0)
    segment, begin, _ = _PLACE.unpack_from(packed)
    _, last, length = _PLACE.unpack_from(packed, -_PLACE.size)
    return _new(Place, (segment, begin, last + length - begin))


class Entry:
    """One batch. `fragments`: fragment index -> a place for each coded value of the batch."""

    __slots__ = ("coded", "descriptor", "fragments", "references")

    def __init__(self, descriptor: Place, *, coded: bool = True, references: int = 0) -> None:
        self.descriptor = descriptor
        self.coded = coded
        self.references = references  # kept versions of keys whose values are of this batch
        self.fragments: dict[int, Places] = {}

    @property
    def held(self) -> int:
        """Bit set of its fragments."""
        return sum([1 << index for index in self.fragments])

    def places(self) -> Iterator[Place]:
        """Everything the log has of it."""
        return chain((self.descriptor,), *self.fragments.values())

    def spans(self) -> list[Place]:
        """The same, with one place for each fragment."""
        return [self.descriptor, *map(_span, self.fragments.values())]

    @property
    def size_bytes(self) -> int:
        return sum(map(_length, self.spans()))


def key_of(position: int) -> bytes:
    return PREFIX + _POSITION.pack(position)


def position_of(key: bytes) -> int:
    position: int = _POSITION.unpack_from(key, 1)[0]
    return position


def encode(entry: Entry) -> bytes:
    packed = [places.packed for _, places in sorted(entry.fragments.items())]
    values = max(map(len, packed), default=0) // _PLACE.size
    head = _HEAD.pack(entry.references, entry.held, values)
    return b"".join((head, _PLACE.pack(*entry.descriptor), *packed))


def decode(data: bytes) -> Entry:
    references, held, values = _HEAD.unpack_from(data)
    if (len(data) - _HEAD.size) % _PLACE.size:
        raise struct.error("it ends within a place")
    entry = Entry(_new(Place, _PLACE.unpack_from(data, _HEAD.size)), references=references)
    at, size = _HEAD.size + _PLACE.size, values * _PLACE.size
    for index in bits(held):
        entry.fragments[index] = Places(data[at : at + size])
        at += size
    return entry


def references_of(data: bytes) -> int:
    """Of an encoded entry."""
    references: int = _REFERENCES.unpack_from(data)[0]
    return references


def with_references(data: bytes, references: int) -> bytes:
    return _REFERENCES.pack(references) + data[_REFERENCES.size :]


def places_of_value(data: bytes, value_index: int, want: int) -> dict[int, Place]:
    """Of an encoded entry: where the wanted fragments of one value are. The places of the others
    are not looked at, as a batch may have hundreds."""
    _, held, values = _HEAD.unpack_from(data)
    if value_index >= values:
        return {}
    first = _HEAD.size + (1 + value_index) * _PLACE.size
    return {
        index: Place._make(_PLACE.unpack_from(data, first + step * values * _PLACE.size))
        for step, index in enumerate(bits(held))
        if want >> index & 1
    }


def place_of_run(data: bytes, run: range, index: int) -> Place | None:
    """Likewise, where one fragment of these values is."""
    _, held, values = _HEAD.unpack_from(data)
    if not held >> index & 1 or run.stop > values:
        return None
    first = _HEAD.size + (1 + (held & (1 << index) - 1).bit_count() * values) * _PLACE.size
    return _covering(data[first + run.start * _PLACE.size : first + run.stop * _PLACE.size])


def joined(record_held: int, blobs: Iterable[Place], values: int) -> dict[int, Places]:
    """The fragments of a record, whose blobs are the descriptor and then `values` per fragment."""
    rest = b"".join(starmap(_PLACE.pack, islice(blobs, 1, None)))
    size = values * _PLACE.size
    return {
        index: Places(rest[step * size : (step + 1) * size])
        for step, index in enumerate(bits(record_held))
    }
