"""A look at RocksDB's list of its files, for the damage that it does not get over.

It reads a record's kind before the checksum. If that is a kind which only recycled logs have, it
tries that record again for ever, and holds the interpreter meanwhile (rocksdict 0.3.29). One wrong
bit is enough for that.
"""

from __future__ import annotations

import os
from contextlib import suppress
from pathlib import Path
from struct import Struct
from typing import Final

from racos.errors import ShelfError

__all__ = ["check_manifest"]

_BLOCK_BYTES: Final = 32 << 10  # no record reaches into the next one
_HEAD: Final = Struct("<4xHB")  # checksum, length, kind
_RECYCLED: Final = (5, 6, 7, 8, 11)


def check_manifest(directory: Path) -> None:
    """ShelfError, in RocksDB's words, for that damage alone: it names all other faults itself."""
    with suppress(OSError, ValueError):
        path = directory / os.fsdecode((directory / "CURRENT").read_bytes().strip())
        with path.open("rb") as file:
            while block := file.read(_BLOCK_BYTES):
                if _has_recycled(block):
                    raise ShelfError(f"Corruption: a record of a wrong kind in {path}")


def _has_recycled(block: bytes) -> bool:
    at = 0
    while at + _HEAD.size <= len(block):
        length, kind = _HEAD.unpack_from(block, at)
        if kind in _RECYCLED:
            return True
        if not kind:  # an unfinished write: what follows need not be a head
            break
        at += _HEAD.size + length
    return False
