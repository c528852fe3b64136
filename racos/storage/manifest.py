"""A look at RocksDB's list of its files, for the damage that it does not get over.

It reads a record's kind before the checksum. If that is a kind which only recycled logs have, it
tries that record again for ever, and holds the interpreter meanwhile (rocksdict 0.3.29). One wrong
bit is enough for that.
"""

import os
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from struct import Struct
from typing import Final

from racos.errors import ShelfError

__all__ = ["breaks_off", "check_manifest"]

_BLOCK_BYTES: Final = 32 << 10  # no record reaches into the next one
_HEAD: Final = Struct("<4xHB")  # checksum, length, kind
_UNFINISHED: Final = 0
_GOES_ON: Final = (2, 3)  # in the next block
_RECYCLED: Final = (5, 6, 7, 8, 11)


def check_manifest(directory: Path) -> None:
    """ShelfError, in RocksDB's words, for that damage alone: it names all other faults itself."""
    with suppress(OSError, ValueError):
        path = _path(directory)
        if any(kind in _RECYCLED for kind in _kinds(path)):
            raise ShelfError(f"Corruption: a record of a wrong kind in {path}")


def breaks_off(directory: Path) -> bool:
    """Whether it has an unfinished record. RocksDB takes that for the work of a crash, and deletes
    all files that the records before it do not name. A wrong bit in a length looks the same."""
    with suppress(OSError, ValueError):
        kinds = list(_kinds(_path(directory)))
        return _UNFINISHED in kinds or any(last in _GOES_ON for last in kinds[-1:])
    return False


def _path(directory: Path) -> Path:
    return directory / os.fsdecode((directory / "CURRENT").read_bytes().strip())


def _kinds(path: Path) -> Iterator[int]:
    with path.open("rb") as file:
        while block := file.read(_BLOCK_BYTES):
            at = 0
            while at + _HEAD.size <= len(block):
                length, kind = _HEAD.unpack_from(block, at)
                yield kind
                if kind == _UNFINISHED:  # what follows need not be a head
                    break
                at += _HEAD.size + length
            if at > len(block) or at < len(block) < _BLOCK_BYTES:  # only full blocks are padded
                yield _UNFINISHED
