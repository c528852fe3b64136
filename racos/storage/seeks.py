"""Reads that jump through the database with one iterator: to make one costs as much as many seeks.

An iterator that has ended, or has met damage, has the key None; its `status` raises then.
"""

from bisect import bisect_left
from collections.abc import Iterator, Sequence
from typing import Final

from rocksdict import RdictIter

__all__ = ["TOO_MANY_MARKS", "Lasts", "lasts_of", "stems_among", "stems_of", "values_of"]

_PASSED_MAX: Final = 8  # to pass so many entries costs about as much as to seek
TOO_MANY_MARKS: Final = "Too many internal keys skipped"  # says an iterator that was told a limit

type Lasts = tuple[list[bytes | None], set[int]]  # values, and the places of unknown ones


def values_of(entries: RdictIter, keys: Sequence[bytes]) -> list[bytes | None]:
    """What the database has of keys in order."""
    values: list[bytes | None] = []
    if keys:
        entries.seek(keys[0])
    for key in keys:
        if entries.key() == key or _reaches(entries, key):
            values.append(entries.value())
            entries.next()
        else:
            values.append(None)
    entries.status()
    return values


def _reaches(entries: RdictIter, key: bytes) -> bool:
    """Go on to that key, or where it would be; whether it is there."""
    for _ in range(_PASSED_MAX):
        found: bytes | None = entries.key()
        if found is None or found >= key:
            return found == key
        entries.next()
    entries.seek(key)
    return bool(entries.key() == key)


def lasts_of(entries: RdictIter, starts: Sequence[bytes], ends: Sequence[bytes]) -> Lasts:
    """As `Shelf.lasts`. Those behind too many marks stay unknown."""
    values = _lasts_in_a_row(entries, starts, ends) if len(starts) > 1 else []
    unknown: set[int] = set()
    for place in range(len(values), len(starts)):
        entries.seek_for_prev(ends[place])
        if (key := entries.key()) == ends[place]:
            entries.prev()
            key = entries.key()
        values.append(entries.value() if key is not None and key >= starts[place] else None)
        if key is None and _meets_marks(entries):
            unknown.add(place)
    return values, unknown


def _lasts_in_a_row(
    entries: RdictIter, starts: Sequence[bytes], ends: Sequence[bytes]
) -> list[bytes | None]:
    """Of the first ranges: as long as they have so few entries that to pass them is quicker."""
    values: list[bytes | None] = []
    entries.seek(starts[0])
    key, credit = entries.key(), _PASSED_MAX
    for start, end in zip(starts, ends, strict=True):
        value = None
        while credit and key is not None and key < end:
            if key >= start:
                value = entries.value()
            entries.next()
            key, credit = entries.key(), credit - 1
        if key is None or key < end:
            break
        values.append(value)
        credit += _PASSED_MAX // 2
    if key is None:
        _meets_marks(entries)
    return values


def _meets_marks(entries: RdictIter) -> bool:
    """Whether that is why it has ended. Raises if it has met damage."""
    try:
        entries.status()
    except Exception as error:  # the library has one type for all that goes wrong
        if TOO_MANY_MARKS not in str(error):
            raise
        return True
    return False


def stems_of(
    entries: RdictIter, start: bytes, end: bytes, tail_bytes: int, count: int
) -> list[bytes]:
    """As `Shelf.stems`."""
    stems: list[bytes] = []
    beyond = _beyond(tail_bytes)
    entries.seek(start)
    key = entries.key()
    while key is not None and key < end and len(stems) < count:
        stems.append(stem := key[:-tail_bytes])
        for _ in range(2):  # a key that was put once, and then again or deleted, has no more
            entries.next()
            if (key := entries.key()) is None or not key.startswith(stem):
                break
        else:
            entries.seek(stem + beyond)
            key = entries.key()
    entries.status()
    return stems


def stems_among(keys: list[bytes], start: bytes, end: bytes, tail_bytes: int) -> Iterator[bytes]:
    """Likewise of keys in order."""
    place, stop, beyond = bisect_left(keys, start), bisect_left(keys, end), _beyond(tail_bytes)
    while place < stop:
        yield (stem := keys[place][:-tail_bytes])
        place = bisect_left(keys, stem + beyond, place, stop)


def _beyond(tail_bytes: int) -> bytes:
    """What is above every tail."""
    return b"\xff" * (tail_bytes + 1)
