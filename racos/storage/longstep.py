"""Steps of the index that are too long to be written at once: all of one is there after a crash, or
nothing, though the database gets it piece by piece.

Its entries are written twice: first as copies, which nobody reads, then a mark that they are
complete, then themselves; at last mark and copies go. Who opens the database and finds the mark
writes the entries from their copies again.
"""

from collections.abc import Iterable, Iterator
from itertools import islice
from struct import Struct
from typing import Final

__all__ = ["COPIES", "COPIES_END", "ENTRIES_PER_PIECE", "Changes", "pieces_of", "unfinished"]

type Changes = dict[bytes, bytes | None]  # None: deleted

ENTRIES_PER_PIECE: Final = 1024  # a millisecond or two
COPIES: Final = b"\xffstep"  # the mark; copies begin so, too; above every key that others can scan
COPIES_END: Final = b"\xffstep\xff"

_NUMBER = Struct(">I")
_LENGTHS = Struct("<Ii")  # of key and value; -1: deleted


def pieces_of(step: Changes) -> Iterator[Changes]:
    """What to write, one after the other, each at once."""
    entries, copies = iter(step.items()), list[bytes]()
    while some := list(islice(entries, ENTRIES_PER_PIECE)):
        copies.append(COPIES + _NUMBER.pack(len(copies)))
        yield {copies[-1]: _encode(some)}
    yield {COPIES: b""}
    entries = iter(step.items())
    while some := list(islice(entries, ENTRIES_PER_PIECE)):
        yield dict(some)
    yield dict.fromkeys([COPIES, *copies])


def unfinished(copies: Iterable[tuple[bytes, bytes]]) -> Iterator[Changes]:
    """What to write after a start that found these between COPIES and COPIES_END."""
    found = dict(copies)
    if COPIES in found:
        for name, data in found.items():
            if name != COPIES:
                yield _decode(data)
    if found:
        yield dict.fromkeys(found)


def _encode(entries: Iterable[tuple[bytes, bytes | None]]) -> bytes:
    parts: list[bytes] = []
    for key, value in entries:
        parts += (_LENGTHS.pack(len(key), -1 if value is None else len(value)), key, value or b"")
    return b"".join(parts)


def _decode(data: bytes) -> Changes:
    entries: Changes = {}
    at = 0
    while at < len(data):
        key_bytes, value_bytes = _LENGTHS.unpack_from(data, at)
        at += _LENGTHS.size
        key = data[at : at + key_bytes]
        at += key_bytes
        entries[key] = None if value_bytes < 0 else data[at : at + value_bytes]
        at += max(value_bytes, 0)
    return entries
