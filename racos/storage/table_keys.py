"""The keys in one of RocksDB's sorted files, as far as its bytes still tell them.

RocksDB's iterators end at the first bad block or value of any file, while a look-up fails only if
it needs that very one. So a damaged index is read by asking for each key that is found here.
Nothing is checked here, and nothing rests on it: of a key that never was, the look-up says so.

The layout is format 5 without compression, as `racos.storage.index.index_options` fixes it: blocks
of entries, a block that lists those, and a footer that says where the list is.
"""

import os
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final

from racos.varint import number_at

__all__ = ["table_keys"]

_FOOTER_BYTES: Final = 53
_TAG_BYTES: Final = 8  # sequence and kind, behind each key
_OFFSET_BYTES: Final = 4  # a block ends with offsets into it, and their count


def table_keys(path: Path) -> Iterator[bytes]:
    """Deleted ones, too. Where the file is damaged, some are missing or wrong."""
    with suppress(OSError, IndexError), path.open("rb") as file:
        size = os.fstat(file.fileno()).st_size

        def entries(offset: int, length: int) -> bytes:
            block = os.pread(file.fileno(), length, offset) if offset + length <= size else b""
            offsets = int.from_bytes(block[-_OFFSET_BYTES:], "little")
            return block[: -_OFFSET_BYTES * (offsets + 1)]

        footer = os.pread(file.fileno(), _FOOTER_BYTES, size - _FOOTER_BYTES)
        (_, _, offset, length), _ = _numbers(footer, 1, 4)
        for place in _places(entries(offset, length)):
            with suppress(OSError, IndexError):
                yield from _keys(entries(*place))


def _places(entries: bytes) -> Iterator[list[int]]:
    """Offset and length of each block."""
    at = 0
    while at < len(entries):
        (_, key_bytes), at = _numbers(entries, at, 2)
        place, at = _numbers(entries, at + key_bytes, 2)
        yield place


def _keys(entries: bytes) -> Iterator[bytes]:
    at, key = 0, b""
    while at < len(entries):
        (shared, own, value_bytes), at = _numbers(entries, at, 3)
        key = key[:shared] + entries[at : at + own]
        if len(key) != shared + own or len(key) <= _TAG_BYTES:
            return
        yield key[:-_TAG_BYTES]
        at += own + value_bytes


def _numbers(data: bytes, at: int, count: int) -> tuple[list[int], int]:
    """So many, and where they end."""
    numbers = []
    for _ in range(count):
        number, at = number_at(data, at)
        numbers.append(number)
    return numbers, at
