"""The data directory of a member that does not run, read without changing anything in it.

The index tells the state at one position, and where the log has the parts of large values. What the
log has behind that is read record by record, as a start would read it; but what cannot be read is
counted and passed over.
"""

from __future__ import annotations

import struct
from collections import OrderedDict
from collections.abc import Callable, Iterator
from contextlib import closing, suppress
from dataclasses import dataclass
from itertools import zip_longest
from pathlib import Path
from typing import Final

from google.protobuf.message import DecodeError

from racos.core.generations import Generations
from racos.core.messages import AppliedRecord, PayRecord, VoteRecord
from racos.core.quorum import Quorum
from racos.errors import ShelfError
from racos.node.disk.datadir import LOG_FOLDER
from racos.node.growth.kept import GENERATIONS, decode
from racos.node.log import entries, records
from racos.node.log.checkpoint import read_applied
from racos.node.log.entries import Entry
from racos.node.log.retention import read_start
from racos.storage.disk import File, ReadOnlyDisk
from racos.storage.frozen import FrozenIndex
from racos.storage.identity import Identity
from racos.storage.mark import read_mark
from racos.storage.record import (
    BadHeader,
    SegmentHeader,
)
from racos.storage.removed import Removed, Unreadable, read_removed
from racos.storage.scan import Scan, Stored
from racos.storage.segment import Damaged, Place, read_header, segment_name
from racos.storage.staging import index_path
from racos.storage.vow import read_vow

__all__ = ["BadIndex", "Progress", "Survivor"]

_FILES_MAX: Final = 32  # segments that are open for reading
_UNREADABLE = (ValueError, KeyError, IndexError, struct.error, DecodeError)

Progress = Callable[[str], None]  # told what goes on, now and then


class BadIndex(Exception):
    """An index turned out to be damaged: condemn it and begin again."""

    def __init__(self, survivor: Survivor, why: str) -> None:
        super().__init__(why)
        self.survivor = survivor


@dataclass(slots=True)
class _Holes:
    """Records of a log that cannot be read, by their sequence; 0: there is none."""

    durable: int  # records up to there were synced, and so promised
    first: int = 0
    at_end: int = 0  # the first behind the last record of what was applied

    def add(self, sequence: int) -> None:
        self.first = self.first or sequence
        self.at_end = self.at_end or sequence


class Survivor:
    """One directory. `read` it before anything else is asked but what its index says."""

    def __init__(self, directory: Path, identity: Identity, *, is_aside: bool = False) -> None:
        """`is_aside`: it was put aside as damaged, and the member went on without it. OSError if
        there is no log."""
        self.directory = directory
        self.is_aside = is_aside
        self.identity = identity
        self._disk = ReadOnlyDisk(directory / LOG_FOLDER)
        self._files: OrderedDict[int, File] = OrderedDict()
        self.index: FrozenIndex | None = None
        self.index_path = index_path(directory)
        self.damage: list[str] = []  # a line each, for the operator
        self.position = 0  # below it, the index has everything applied
        self._rests_on = 0  # the log's record that the index needs
        self._start = 1  # the segment from which on a start reads
        self.generations: Generations | None = None  # if their number ever changed
        try:
            if self.index_path.exists():
                self.index = FrozenIndex(self.index_path)
                self._look_at(self.index)
            else:
                self.damage.append(f"{self.index_path}: there is no index")
        except (ShelfError, *_UNREADABLE) as error:
            self.condemn(str(error))
        # By position, what the part of the log that the index does not know yet has of a batch.
        self.batches: dict[int, Entry] = {}
        self.applied: list[AppliedRecord] = []
        self.votes: list[VoteRecord] = []
        self.has_lost_records = False
        self.has_lost_end = False  # no later record says which writes were among the lost ones

    def _look_at(self, index: FrozenIndex) -> None:
        if not index.belongs_to(self.identity.member_id, self.identity.cluster_id):
            raise ShelfError(f"{self.index_path}: index of another member, cluster or version")
        self.position, self._rests_on = read_applied(index)
        self._start = read_start(index)
        data = index.get(GENERATIONS)
        self.generations = None if data is None else decode(data).generations

    def condemn(self, why: str) -> None:
        """The index cannot be used: what the whole log has is read in its place."""
        self.damage.append(why)
        if self.index is not None:
            self.index.close()
            self.index = None
        self.position, self._start = 0, 1

    @property
    def founding(self) -> Quorum:
        """What holds if the number of voters never changed."""
        return Quorum.of(self.identity.voters or len(self.identity.members))

    @property
    def has_memory(self) -> bool:
        """Whether the log has everything that the member ever promised."""
        try:
            written = read_vow(self._disk)
        except Damaged:
            return False
        return not self.is_aside and (written is None or written.kept)

    @property
    def written_at(self) -> float:
        """When the log was written last, by the clock of its machine."""
        times = [0.0]
        for number in self._numbers():
            with suppress(OSError):
                times.append(Path(self._disk.path(segment_name(number))).stat().st_mtime)
        return max(times)

    def close(self) -> None:
        if self.index is not None:
            self.index.close()
        for file in self._files.values():
            file.close()

    # -- the log -----------------------------------------------------------------------------------

    def read(self, generations: Generations, position: int, progress: Progress) -> None:
        """Read what a start would read. Of what was agreed on, only slots from `position` on are of
        interest."""
        self.batches, self.applied, self.votes = {}, [], []
        numbers = [number for number in self._numbers() if number >= self._start]
        headers = [self._header(number) for number in numbers]
        known = [header for header in headers if header is not None]
        self.has_lost_records = len(known) < len(headers)
        holes = _Holes(max(read_mark(self._disk), self._rests_on))
        if not known or known[0].number != self._start:
            holes.at_end = 1
        for header, following in zip_longest(known, known[1:]):
            path = self._disk.path(segment_name(header.number))
            is_followed = following is not None and following.number == header.number + 1
            last = following.first_sequence - 1 if is_followed else None
            holes.durable = max(holes.durable, header.first_sequence - 1)
            try:
                for stored in self._sound_records(header, last, holes):
                    self._note(stored, generations, position)
            except OSError as error:
                self.damage.append(f"{path}: {error.strerror or error}")
                self.has_lost_records = True
                holes.at_end = holes.at_end or header.first_sequence
            progress(f"has read {path}")
        if holes.durable and self._start not in numbers and self._start not in self._removed():
            self.damage.append(f"{self._disk.path(segment_name(self._start))}: is missing")
            self.has_lost_records = True
        if 0 < holes.first <= holes.durable:
            self.damage.append(f"{self._disk.path('')}: record {holes.first} cannot be read")
            self.has_lost_records = True
        self.has_lost_end = 0 < holes.at_end <= holes.durable or headers[-1:] == [None]
        self.has_lost_records |= self.has_lost_end

    def _sound_records(
        self, header: SegmentHeader, last: int | None, holes: _Holes
    ) -> Iterator[Stored]:
        """Of a segment, which ends with the record `last` if that is known."""
        with closing(Scan(self._disk.open(segment_name(header.number)), header, last)) as scan:
            for sequence, stored in _records(scan):
                if stored is None:
                    holes.add(sequence)
                    continue
                holes.durable = max(holes.durable, stored.head.durable)
                if stored.kind == records.Kind.APPLIED:
                    holes.at_end = 0
                yield stored
            if last is None:
                holes.add(scan.sequence)

    def ignore(self, why: str) -> None:
        """Use nothing of the log that the index does not name."""
        self.batches, self.applied, self.votes = {}, [], []
        self.has_lost_records = self.has_lost_end = True
        self.damage.append(f"{self._disk.path('')} is not used: {why}")

    def _removed(self) -> Removed:
        try:
            return read_removed(self._disk)
        except Unreadable:
            return Removed()

    def _numbers(self) -> list[int]:
        """Of the segments, ascending."""
        removed = self._removed()
        found = []
        for name in self._disk.list():
            stem = name.removesuffix(".log")
            with suppress(ValueError):
                if stem != name and int(stem, 16) not in removed:
                    found.append(int(stem, 16))
        return sorted(found)

    def _header(self, number: int) -> SegmentHeader | None:
        path = self._disk.path(segment_name(number))
        try:
            header = read_header(self._disk, segment_name(number))
        except (BadHeader, OSError) as error:
            self.damage.append(f"{path}: {error}")
            return None
        if header.cluster_id != self.identity.cluster_id or header.number != number:
            self.damage.append(f"{path}: is not of this log")
            return None
        return header

    def _note(self, stored: Stored, generations: Generations, position: int) -> None:
        try:
            record, values = records.decode(stored.kind, stored.header)
        except _UNREADABLE as error:
            self.damage.append(f"{self._disk.path('')}: record {stored.head.sequence}: {error}")
            return
        if isinstance(record, PayRecord):
            where = generations.position(record.round, record.lane)
            descriptor = stored.blob_places[0]
            entry = self.batches.setdefault(where, Entry(descriptor, coded=record.payload.coded))
            entry.descriptor = descriptor
            if values:
                entry.fragments.update(entries.joined(record.held, stored.blob_places, values))
            return
        if isinstance(record, AppliedRecord):
            if record.end > position:
                self.applied.append(record)
        elif isinstance(record, VoteRecord):
            last = generations.position(record.last, record.lane)
            self.votes += [record] if last >= position else []

    # -- parts of batches --------------------------------------------------------------------------

    def descriptor(self, position: int) -> bytes | None:
        """A batch's descriptor; None if it is not here, or damaged."""
        for entry in self._entries(position):
            with suppress(OSError, records.BadDescriptor):
                return records.unseal(self._read(entry.descriptor))
        return None

    def fragments(self, position: int, value_index: int) -> Iterator[tuple[int, bytes]]:
        """What is here of a large value: fragments by their number, not verified."""
        for entry in self._entries(position):
            for number, places in entry.fragments.items():
                if value_index < len(places):
                    with suppress(OSError):
                        yield number, self._read(places[value_index])

    def _entries(self, position: int) -> Iterator[Entry]:
        if position in self.batches:
            yield self.batches[position]
        if self.index is None:
            return
        try:
            data = self.index.get(entries.key_of(position))
        except ShelfError as error:
            raise BadIndex(self, str(error)) from None
        if data is not None:
            yield entries.decode(data)

    def _read(self, place: Place) -> bytes:
        file = self._files.get(place.segment)
        if file is None:
            if len(self._files) == _FILES_MAX:
                self._files.popitem(last=False)[1].close()
            file = self._files[place.segment] = self._disk.open(segment_name(place.segment))
        else:
            self._files.move_to_end(place.segment)
        return file.read(place.offset, place.length)


def _records(scan: Scan) -> Iterator[tuple[int, Stored | None]]:
    """The records by their sequence; None where one, or several, are not what was written."""
    while True:
        sequence = scan.sequence
        stored = scan.next()
        if stored is not None:
            yield sequence, stored if scan.intact(stored) else None
        elif scan.ended:
            return
        else:
            yield sequence, None
            if not scan.skip():
                return
