"""Segment files: their names, their crash-safe creation, and a window for reading them in order."""

import re
from collections.abc import Iterator
from contextlib import closing, suppress
from typing import NamedTuple

from racos.storage.disk import Disk, File, Readable
from racos.storage.record import (
    SEGMENT_HEADER_BYTES,
    BadHeader,
    SegmentHeader,
    pack_segment_header,
    parse_segment_header,
)
from racos.storage.removed import Removed

__all__ = [
    "Damaged",
    "LogError",
    "Place",
    "Window",
    "create_segment",
    "first_header",
    "is_segment",
    "listed_segments",
    "missing_segments",
    "read_header",
    "segment_name",
    "segment_numbers",
    "stray_files",
]

_SUFFIX = ".log"
_NAME = re.compile(r"[0-9a-f]{16}\.log")
_TEMPORARY = "segment.new"
_WINDOW_BYTES = 1 << 20


class LogError(Exception):
    """The log cannot be used; one line says which file, where and why. Nothing was overwritten."""


class Damaged(LogError):
    """Something that was synced is not there, or not as it was written."""


class Place(NamedTuple):
    """Where bytes are in the log: a segment's number, offset and length in bytes."""

    segment: int
    offset: int
    length: int


def segment_name(number: int) -> str:
    return f"{number:016x}{_SUFFIX}"


def is_segment(name: str) -> bool:
    return _NAME.fullmatch(name) is not None


def listed_segments(disk: Disk) -> list[int]:
    """Numbers of all that have a file, ascending."""
    return sorted(int(name.removesuffix(_SUFFIX), 16) for name in disk.list() if is_segment(name))


def stray_files(disk: Disk) -> list[str]:
    """Names that end as those of segments do, and are none. Such a file may be one, renamed."""
    return sorted(name for name in disk.list() if name.endswith(_SUFFIX) and not is_segment(name))


def missing_segments(listed: list[int], removed: Removed) -> Iterator[range]:
    """Numbers below the highest that have no file and were not removed, in runs."""
    expected = 1
    for first, last in removed.added(listed).ranges:
        if first > expected:
            yield range(expected, first)
        expected = last + 1


def segment_numbers(disk: Disk, removed: Removed) -> tuple[list[int], list[int]]:
    """Numbers of the segments on disk, ascending, and of those that a crash kept from going.

    LogError if one between them is missing that was not removed, or for a stray file.
    """
    if strays := stray_files(disk):
        raise LogError(
            f"{disk.path('')}: a file with an unknown name ending in .log, {strays[0]!r}: "
            "move it elsewhere"
        )
    found = listed_segments(disk)
    if missing := next(missing_segments(found, removed), None):
        raise Damaged(f"{disk.path(segment_name(missing.start))}: log segment is missing")
    numbers = [number for number in found if number not in removed]
    return numbers, [number for number in found if number in removed]


def read_header(disk: Disk, name: str) -> SegmentHeader:
    """Raises BadHeader or OSError."""
    with closing(disk.open(name)) as file:
        return parse_segment_header(file.read(0, SEGMENT_HEADER_BYTES))


def first_header(disk: Disk) -> SegmentHeader | None:
    """That of the oldest segment whose header can be read."""
    for number in listed_segments(disk):
        with suppress(BadHeader):
            return read_header(disk, segment_name(number))
    return None


def create_segment(disk: Disk, header: SegmentHeader) -> File:
    """A new durable segment. It appears under its name only once its header is on disk."""
    if _TEMPORARY in disk.list():
        disk.remove(_TEMPORARY)  # left by a crash in this function
    file = disk.create(_TEMPORARY)
    file.write_sync([pack_segment_header(header)], 0)
    disk.rename(_TEMPORARY, segment_name(header.number))
    disk.sync_directory()
    return file


class Window:
    """Reads a file mostly forward through one buffer, of about a megabyte where not said."""

    __slots__ = ("_bytes", "_data", "_file", "_start", "size")

    def __init__(self, file: Readable, window_bytes: int = _WINDOW_BYTES) -> None:
        self._file = file
        self._bytes = window_bytes
        self._start = 0
        self._data = b""
        self.size = file.size()

    def get(self, offset: int, length: int) -> memoryview:
        """The bytes at `offset`; fewer than `length` only at the end of the file."""
        end = self._start + len(self._data)
        if not (self._start <= offset and offset + length <= end):
            self._data = self._file.read(offset, max(length, self._bytes))
            self._start = offset  # only now: a file may have said NotYet
        first = offset - self._start
        return memoryview(self._data)[first : first + length]

    def piece(self, offset: int, length: int) -> memoryview:
        """The bytes at `offset`, but not more than the buffer is large."""
        return self.get(offset, min(length, self._bytes))

    def chunks(self, offset: int, length: int) -> Iterator[memoryview]:
        """The same bytes in pieces of bounded size."""
        while length > 0:
            piece = self.get(offset, min(length, self._bytes))
            if not piece:
                return
            yield piece
            offset += len(piece)
            length -= len(piece)

    def is_zero(self, offset: int) -> bool:
        """Whether the file has only zeros from `offset` on."""
        pieces = self.chunks(offset, self.size - offset)
        return all(bytes(piece) == bytes(len(piece)) for piece in pieces)

    def find(self, pattern: bytes, offset: int) -> Iterator[int]:
        """Offsets >= `offset`, multiples of 8, where the file has `pattern` (at most 8 bytes)."""
        start = offset + -offset % 8
        while start < self.size:
            piece = bytes(self.get(start, min(self._bytes, self.size - start)))
            at = piece.find(pattern)
            while at >= 0:
                if at % 8 == 0:
                    yield start + at
                at = piece.find(pattern, at + 1)
            if not piece:
                return
            start += len(piece)
