"""Whether the files that a start needs are still what they were.

A running member reads through descriptors and caches, and some files at its start only. So it would
not notice by itself that they are gone or damaged. All here waits for the disk, and changes
nothing. A file that its owner is just replacing may seem to be gone for a moment.
"""

import os
import re
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from math import inf
from pathlib import Path
from typing import Final

from crc32c import crc32c

from racos.storage.disk import ReadOnlyDisk, is_shortage
from racos.storage.identity import IdentityError, read_identity
from racos.storage.removed import REMOVED_NAME, Unreadable, read_removed
from racos.storage.segment import LogError, segment_name, segment_numbers
from racos.storage.vow import read_vow

__all__ = ["PIECE_BYTES", "IndexFiles", "faults_of_log", "gone_segments"]

PIECE_BYTES: Final = 256 << 10
PAUSE_SECONDS: Final = 600.0  # between two readings of a file, at least
_CURRENT: Final = re.compile(rb"(MANIFEST-\d+)\n")


def gone_segments(folder: Path, numbers: Iterable[int]) -> list[int]:
    """Those of them that have no file; none if that cannot be told."""
    try:
        names = set(os.listdir(folder))
    except OSError:
        return []
    return [number for number in numbers if segment_name(number) not in names]


def faults_of_log(folder: Path, *, is_whole: bool) -> list[str]:
    """What a start would refuse before it reads a segment, a line each."""
    faults: list[str] = []
    with _noted(faults, folder.parent):
        read_identity(folder.parent)
    with _noted(faults, folder):
        read_vow(ReadOnlyDisk(folder))
    with _noted(faults, folder / REMOVED_NAME):
        if not is_whole:
            (folder / REMOVED_NAME).stat()
        disk = ReadOnlyDisk(folder)
        segment_numbers(disk, read_removed(disk))
    return faults


@contextmanager
def _noted(faults: list[str], path: Path) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        if not is_shortage(error):
            faults.append(f"{path}: {error.strerror}")
    except Unreadable as error:
        faults.append(f"{path}: {error}")
    except (IdentityError, LogError) as error:
        cause = error.__context__
        if not (isinstance(cause, OSError) and is_shortage(cause)):
            faults.append(str(error))


@dataclass(slots=True)
class _Seen:
    inode: int
    size: int  # the largest so far
    summed_bytes: int = 0
    crc: int = 0  # of those
    due_at: float = -inf
    faults: tuple[str, ...] = ()  # of the last reading


class IndexFiles:
    """Of one open index. RocksDB never changes a byte that it has written to them, so each is
    compared with its first reading. That takes in the parts whose own checksums only a start looks
    at. One thread at a time."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._seen: dict[str, _Seen] = {}
        self._reading: Iterator[int] = iter(())

    def faults(self, names: Iterable[str]) -> list[str]:
        """Of these files and the list of them, a line each; with what `read` has found."""
        faults: list[str] = []
        manifests = self._manifests(faults)
        before, self._seen = self._seen, {}
        for name in (*manifests, *names):
            path = self._directory / name
            if name in before:
                self._seen[name] = before[name]
            with _noted(faults, path):
                found = path.stat()
                seen = self._seen.setdefault(name, _Seen(found.st_ino, found.st_size))
                if name in manifests and found.st_ino != seen.inode:  # a copy would not grow
                    faults.append(f"{path}: replaced by another file")
                elif found.st_size < seen.size:
                    faults.append(f"{path}: cut short")
                elif found.st_size > seen.size and name not in manifests:
                    faults.append(f"{path}: longer than it was")
                else:
                    seen.size = found.st_size
                    faults += seen.faults
        return faults

    def _manifests(self, faults: list[str]) -> list[str]:
        """The one that is written, or was when that could last be told."""
        path = self._directory / "CURRENT"
        with _noted(faults, path):
            if named := _CURRENT.fullmatch(path.read_bytes()):
                return [named[1].decode()]
            faults.append(f"{path}: damaged")
        return [name for name in self._seen if name.startswith("MANIFEST-")]

    def read(self, now: float) -> int:
        """One more piece, of new files first; its bytes, 0 if nothing is due."""
        while not (size := next(self._reading, 0)):
            name = min(self._seen, key=lambda name: self._seen[name].due_at, default="")
            if not name or self._seen[name].due_at > now:
                break
            self._seen[name].due_at = now + PAUSE_SECONDS
            self._reading = _compare(self._directory / name, self._seen[name])
        return size


def _compare(path: Path, seen: _Seen) -> Iterator[int]:
    faults: list[str] = []
    offset, crc, size = 0, 0, seen.size
    with _noted(faults, path):
        while offset < size and not faults:
            end = seen.summed_bytes if offset < seen.summed_bytes else size
            piece = _piece(path, offset, min(PIECE_BYTES, end - offset))
            if not piece:
                return  # which its name or size tells
            offset, crc = offset + len(piece), crc32c(piece, crc)
            if offset == seen.summed_bytes and crc != seen.crc:
                faults.append(f"{path}: its bytes have changed")
            yield len(piece)
        if not faults:
            seen.summed_bytes, seen.crc, seen.faults = size, crc, ()
    if faults:
        seen.faults = tuple(faults)


def _piece(path: Path, offset: int, length: int) -> bytes:
    """Opens it each time: a descriptor would keep the space of a removed file."""
    try:
        with path.open("rb", buffering=0) as file:
            return os.pread(file.fileno(), length, offset)
    except FileNotFoundError:
        return b""
