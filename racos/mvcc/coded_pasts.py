"""Finds the past versions of a key that have a certain coded value.

Each value of a key is asked for in turn while values are coded anew. To read all versions of the
key each time would take the square of their number, so for long pasts it is remembered where each
value is. What is found never depends on what is remembered.
"""

from typing import Final

from racos.mvcc.encoding import AGE_BYTES, CODED, CODED_NAME, KIND_AT, behind_past, past_of
from racos.mvcc.shelf import Shelf

LONG_VERSIONS: Final = 32  # fewer are read again
REMEMBERED_MAX: Final = 500_000  # values, at 150 bytes; from there on no other key is taken


class _Past:
    """Of one key, as far as it was read. Later versions come behind, and compactions only take."""

    __slots__ = ("ages", "unread")

    def __init__(self, key: bytes) -> None:
        self.ages: dict[bytes, bytes] = {}  # by a value's name: how its entries end, joined
        self.unread = past_of(key)


class CodedPasts:
    """A value's name is what `CODED_NAME` cuts from its record."""

    __slots__ = ("_pasts", "_remembered", "_shelf")

    def __init__(self, shelf: Shelf) -> None:
        self._shelf = shelf
        self._pasts: dict[bytes, _Past] = {}
        self._remembered = 0

    def find(self, key: bytes, name: bytes) -> list[tuple[bytes, bytes]]:
        """Entries of the shelf and their records, oldest first."""
        start, ages = past_of(key), self._read(key).ages.get(name, b"")
        entries = [start + ages[at : at + AGE_BYTES] for at in range(0, len(ages), AGE_BYTES)]
        found = zip(entries, map(self._shelf.get, entries), strict=True)
        return [(entry, record) for entry, record in found if record is not None]

    def rename(self, key: bytes, name: bytes, new: bytes) -> None:
        """All versions that were just found have another value now."""
        past = self._pasts.get(key)
        if past is not None and name in past.ages:
            past.ages[new] = past.ages.pop(name)

    def following(self, key: bytes, entry: bytes) -> bytes | None:
        """The record of the next past version, or tombstone."""
        later = self._shelf.scan(entry + b"\0", behind_past(key))
        return next((record for _, record in later), None)

    def forget(self) -> None:
        """Nothing will be asked for a long time."""
        self._pasts.clear()
        self._remembered = 0

    def _read(self, key: bytes) -> _Past:
        past = self._pasts.get(key) or _Past(key)
        ages, versions, before = past.ages, 0, len(past.ages)
        for entry, record in self._shelf.scan(past.unread, behind_past(key)):
            versions += 1
            past.unread = entry + b"\0"
            if record[KIND_AT] == CODED:
                name = record[CODED_NAME]
                ages[name] = ages.get(name, b"") + entry[-AGE_BYTES:]
        if key in self._pasts or (versions >= LONG_VERSIONS and self._remembered < REMEMBERED_MAX):
            self._pasts[key] = past
            self._remembered += len(ages) - before
        return past
