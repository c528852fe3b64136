"""The versions of a list as the shelf has them: most lists become an answer, and nothing else."""

from collections.abc import Sequence
from operator import itemgetter
from typing import Final

from racos.mvcc.command import KeyValue
from racos.mvcc.encoding import (
    CODED,
    INLINE,
    KIND_AT,
    RECORD_BYTES,
    coded_length,
    decode_records,
    encode_record,
)
from racos.mvcc.lazy import Lazy

__all__ = ["Listing"]

_KIND: Final = itemgetter(KIND_AT)


class Listing(Lazy[KeyValue]):
    """Keys and their records. Each look at a version decodes it: who looks twice makes a list."""

    __slots__ = ("keys", "records")

    def __init__(self, keys: Sequence[bytes], records: Sequence[bytes]) -> None:
        super().__init__(len(keys), lambda part: decode_records(keys[part], records[part]))
        self.keys = keys
        self.records = records

    @classmethod
    def of(cls, kvs: Sequence[KeyValue]) -> Listing:
        if isinstance(kvs, Listing):
            return kvs
        return cls([kv.key for kv in kvs], list(map(encode_record, kvs)))

    def part(self, start: int, stop: int) -> Listing:
        """As a slice, but nothing is decoded."""
        return Listing(self.keys[start:stop], self.records[start:stop])

    def at(self, places: Sequence[int]) -> Listing:
        """Those at these places, in that order."""
        keys, records = self.keys, self.records
        return Listing([keys[place] for place in places], [records[place] for place in places])

    def has_coded(self) -> bool:
        return CODED in map(_KIND, self.records)

    def stored_bytes(self) -> int:
        """Of the keys and their values, coded ones as their records have them."""
        size = sum(map(len, self.keys)) + sum(map(len, self.records))
        return size - RECORD_BYTES * len(self.keys)

    def size_bytes(self) -> int:
        """Of the keys and their values, coded ones as they are when they are whole."""
        coded = [record for record in self.records if record[KIND_AT] == CODED]
        more = sum([coded_length(each) + RECORD_BYTES - len(each) for each in coded])
        return self.stored_bytes() + more

    def without_values(self) -> Listing:
        kind = bytes([INLINE])
        return Listing(self.keys, [record[:KIND_AT] + kind for record in self.records])
