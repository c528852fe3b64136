"""What the deletion of many keys adds to the past: the versions that they had, and tombstones.

Only who reads the past needs it, and whoever compares sums. So it is written after the deletion, in
steps (`KeyIndex.settle`), while later writes are applied; none of them writes the same entries.
"""

from collections import deque
from collections.abc import Sequence
from itertools import repeat
from operator import add
from typing import NamedTuple

from racos.mvcc.command import KeyValue
from racos.mvcc.encoding import (
    CODED,
    CODED_DIGEST,
    FINAL_NUMBER,
    KIND_AT,
    encode_record,
    pasts_of,
    record_fields,
    version_age,
)
from racos.mvcc.sums import hash_all


class Part(NamedTuple):
    """What is to be written for some of the keys."""

    keys: int
    entries: dict[bytes, bytes]
    digests: list[bytes]  # of the coded values that the keys had
    # Hashes, added up: of these versions, which were live, and of all that is past now.
    live: int
    past: int
    size_bytes: int  # of these versions


class Burial:
    """Of keys with these last records, deleted by `revision`, the first as its change `number`.

    Each `step` works out a part, which may be before the deletion. Afterwards the shelf is given
    the `parts`, and they are worked out until nothing is `left`.
    """

    __slots__ = ("_done", "_names", "_number", "_records", "_revision", "parts")

    def __init__(
        self, names: Sequence[bytes], records: Sequence[bytes], revision: int, number: int
    ) -> None:
        self._names = names  # there may be more, later
        self._records = records
        self._revision = revision
        self._number = number
        self._done = 0
        self.parts: deque[Part] = deque()

    @property
    def left(self) -> int:
        """Keys that are not worked out."""
        return len(self._names) - self._done

    def step(self, keys_max: int) -> int:
        """Work out so many more; how many there were. What is done for each key is done by one call
        for all of them."""
        part = slice(self._done, self._done + keys_max)
        names, records = self._names[part], self._records[part]
        revision, number = self._revision, self._number + self._done
        self._done += len(names)
        pasts = pasts_of(names)
        own = [
            version_age(written, FINAL_NUMBER if written < revision else 2 * place)
            for place, (_, written, *_) in enumerate(map(record_fields, records), number)
        ]
        graves = map(version_age, repeat(revision), range(2 * number + 1, 1 << 62, 2))
        grave = encode_record(KeyValue(b"", 0, revision, 0, b"", 0))
        entries = dict(zip(map(add, pasts, own, strict=True), records, strict=True))
        entries.update(zip(map(add, pasts, graves, strict=False), repeat(grave), strict=False))
        digests = [each[CODED_DIGEST] for each in records if each[KIND_AT] == CODED]
        live = hash_all(names, records)
        past = live + hash_all(names, repeat(grave))
        self.parts.append(Part(len(names), entries, digests, live, past, sum(map(len, records))))
        return len(names)
