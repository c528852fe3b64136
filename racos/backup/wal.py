"""Reads etcd's write-ahead log: the entries that its database may not have yet. Changes nothing.

Files follow each other, each beginning with the checksum of all before it and named by the entry it
begins with. A record is a length, a `Record` and padding to 8 bytes; behind the last one are zeros.
"""

from collections.abc import Iterator
from itertools import pairwise
from pathlib import Path
from typing import NamedTuple

from crc32c import crc32c
from google.protobuf.message import DecodeError

from racos.paths import matching
from racos.pb import backup_pb2 as pb

__all__ = ["CHANGE", "REQUEST", "BadLog", "Tail", "read_tail"]

REQUEST, CHANGE = 0, 1  # kinds of entries: of clients, and of members

_LENGTH_BYTES = 8  # the highest is 0x80 + the bytes of padding, if there are any
_FILE_BYTES = 64_000_000  # what etcd makes a file before it writes to it
_ENTRY, _STATE, _CHECKSUM = 2, 3, 4  # types of records
_SECTOR_BYTES = 512


class BadLog(Exception):
    """Entries are missing or damaged; one line says what and where."""


class Tail(NamedTuple):
    """What stands behind an index."""

    entries: tuple[pb.Entry, ...]  # in order, without a gap
    last_index: int
    is_torn: bool  # the last record was never written whole, as when the power fails

    @property
    def requests(self) -> list[bytes]:
        """What clients asked for."""
        return [entry.data for entry in self.entries if entry.type == REQUEST]


def read_tail(folder: Path, index: int) -> Tail:
    """The entries above `index`. Raises BadLog or OSError.

    All of them, committed or not: a member that is alone commits what is in its log when it starts,
    and may have acknowledged entries whose commit it had not noted yet.
    """
    entries: list[pb.Entry] = []
    committed = index
    last = 0
    paths = _from(folder, index)
    reader = _Reader()
    for path in paths:
        for record in reader.records(path, is_last=path == paths[-1]):
            if record.type == _STATE:
                committed = max(committed, pb.HardState.FromString(record.data).commit)
            if record.type != _ENTRY:
                continue
            entry = pb.Entry.FromString(record.data)
            last = entry.index
            if entry.index <= index:
                continue
            del entries[entry.index - index - 1 :]  # it replaces them: they were never committed
            if entry.index != index + len(entries) + 1:
                raise BadLog(
                    f"{path}: entry {entry.index} follows {index + len(entries)}: what is between "
                    "is missing"
                )
            entries.append(entry)
    if committed > last:
        raise BadLog(f"{paths[-1]}: it ends at entry {last}, but entry {committed} was committed")
    return Tail(tuple(entries), last, reader.is_torn)


def _from(folder: Path, index: int) -> list[Path]:
    """The files from the one that has an entry on. Their names are SEQUENCE-INDEX.wal, in hex."""
    found = []
    for path in matching(folder, "*-*.wal"):
        sequence, _, first = path.stem.partition("-")
        try:
            found.append((int(sequence, 16), int(first, 16), path))
        except ValueError:
            raise BadLog(f"{path}: not a name of etcd's log") from None
    if not found:
        raise BadLog(f"{folder}: there is no log (had etcd a --wal-dir?)")
    start = max((at for at, (_, first, _) in enumerate(found) if first <= index), default=None)
    if start is None:
        raise BadLog(f"{found[0][2]}: the log begins above entry {index}")
    for this, following in pairwise(found[start:]):
        if following[0] != this[0] + 1:
            raise BadLog(f"{following[2]}: the file before it is missing")
    return [path for _, _, path in found[start:]]


class _Reader:
    """Takes records out of files that follow each other."""

    def __init__(self) -> None:
        self.is_torn = False
        self._checksum: int | None = None  # of the data of all records so far

    def records(self, path: Path, *, is_last: bool) -> Iterator[pb.Record]:
        data = path.read_bytes()
        used = len(data.rstrip(b"\0"))
        position = 0
        while position < used:
            length = int.from_bytes(data[position : position + _LENGTH_BYTES], "little")
            start = position + _LENGTH_BYTES
            end = start + (length & (1 << 56) - 1)
            record = self._record(data[start:end]) if length and end <= len(data) else None
            if record is None:
                # Only what nothing was written behind can be a record that was never synced.
                is_full = end > len(data) >= _FILE_BYTES
                if (
                    is_last
                    and length
                    and (
                        is_full
                        or (used <= end <= len(data) and _has_empty_sector(data, start, end))
                    )
                ):
                    self.is_torn = True
                    return
                raise BadLog(f"{path}: damaged or cut short at byte {position}")
            yield record
            position = end + (length >> 56 & 7)

    def _record(self, data: bytes) -> pb.Record | None:
        """None if it is damaged."""
        try:
            record = pb.Record.FromString(data)
        except DecodeError:
            return None
        if record.type == _CHECKSUM:
            expected, self._checksum = self._checksum, record.crc
            return record if expected in (None, record.crc) else None
        self._checksum = crc32c(record.data, self._checksum or 0)
        return record if record.crc == self._checksum else None


def _has_empty_sector(data: bytes, start: int, end: int) -> bool:
    """Whether a part of a record never came to the disk."""
    while start < end:
        stop = min(end, start - start % _SECTOR_BYTES + _SECTOR_BYTES)
        if not any(data[start:stop]):
            return True
        start = stop
    return False
