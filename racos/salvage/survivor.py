"""The data directory of a member that does not run, read without changing anything in it.

The index tells the state at one position, and where the log has the parts of large values. What the
log has behind that is read record by record, as a start would read it; but what cannot be read is
counted and passed over.
"""

import struct
from collections import OrderedDict
from collections.abc import Callable, Iterator
from contextlib import closing, suppress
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
from racos.paths import exists, is_dir
from racos.salvage.holes import Holes
from racos.storage.copy_mark import is_marked_copy
from racos.storage.disk import Disk, File, ReadOnlyDisk, is_bad_file
from racos.storage.frozen import DamagedIndex, FrozenIndex
from racos.storage.identity import Identity
from racos.storage.mark import read_mark
from racos.storage.memdisk import MemDisk
from racos.storage.record import (
    BadHeader,
    SegmentHeader,
)
from racos.storage.removed import Removed, Unreadable, read_removed
from racos.storage.scan import Scan, Stored
from racos.storage.segment import Damaged, Place, listed_segments, read_header, segment_name
from racos.storage.staging import index_path
from racos.storage.vow import Written, read_vow

__all__ = ["BadIndex", "Progress", "Survivor"]

_FILES_MAX: Final = 32  # segments that are open for reading
_UNREADABLE = (ValueError, KeyError, IndexError, struct.error, DecodeError)

Progress = Callable[[str], None]  # told what goes on, now and then


class BadIndex(Exception):
    """An index turned out to be damaged: condemn it and begin again."""

    def __init__(self, survivor: Survivor, why: str) -> None:
        super().__init__(why)
        self.survivor = survivor


class Survivor:
    """One directory. `read` it before anything else is asked but what its index says."""

    def __init__(self, directory: Path, identity: Identity, *, is_aside: bool = False) -> None:
        """`is_aside`: it was put aside as damaged, and the member went on without it."""
        self.directory = directory
        self.is_aside = is_aside
        self.identity = identity
        self._folder = directory / LOG_FOLDER
        self._disk: Disk = ReadOnlyDisk(self._folder) if is_dir(self._folder) else MemDisk()
        self._files: OrderedDict[int, File] = OrderedDict()
        self.index: FrozenIndex | None = None
        self.remains: DamagedIndex | None = None  # in its place, once it is condemned
        self.index_path = index_path(directory)
        self.damage: list[str] = []  # a line each, for the operator
        self.position = 0  # below it, the index has everything applied, or had
        self._rests_on = 0  # the log's record that the index needs
        self._start = 1  # the segment from which on a start reads
        self.generations: Generations | None = None  # if their number ever changed
        try:
            if exists(self.index_path):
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
        self._wanted = 0  # the position from which on these are kept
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
        try:
            self.remains = DamagedIndex(self.index_path)
            self._look_at(self.remains)
        except (ShelfError, *_UNREADABLE):
            self.drop_remains()
        self._start = 1

    def drop_remains(self) -> None:
        if self.remains is not None:
            self.remains.close()
            self.remains = None

    @property
    def founding(self) -> Quorum:
        """What holds if the number of voters never changed."""
        return Quorum.of(self.identity.voters or len(self.identity.members))

    @property
    def has_memory(self) -> bool:
        """Whether the log has everything that the member ever promised."""
        return not self.is_aside and self._vow().kept

    @property
    def number(self) -> int:
        """That of the directory (racos.storage.vow); 0 if it has none, or has not taken part."""
        vow = self._vow()
        return vow.nonce if vow.kept else 0

    def _vow(self) -> Written:
        """A log without the file has its memory, one with a damaged file has not."""
        try:
            return read_vow(self._disk) or Written(0, fresh=False, kept=True, upto=-1)
        except Damaged:
            pass
        except OSError as error:
            self._do_without(error)
        return Written(0, fresh=False, kept=False, upto=-1)

    def _do_without(self, error: OSError) -> None:
        """A small file that the disk does not give counts as a damaged one."""
        if not is_bad_file(error):
            raise error
        if (text := f"{error.filename}: {error.strerror}") not in self.damage:
            self.damage.append(text)

    @property
    def written_at(self) -> float:
        """When the log was written last, by the clock of its machine; 0: never."""
        times = [0.0]
        for number in self._numbers():
            with suppress(OSError):
                times.append(Path(self._disk.path(segment_name(number))).stat().st_mtime)
        return max(times)

    def close(self) -> None:
        if self.index is not None:
            self.index.close()
        self.drop_remains()
        for file in self._files.values():
            file.close()

    # -- the log -----------------------------------------------------------------------------------

    def read(self, generations: Generations, position: int, progress: Progress) -> None:
        """Read what a start would read. Of what was agreed on, only slots from `position` on are of
        interest."""
        if not is_dir(self._folder):
            self.ignore("it is missing")
            return
        self.batches, self.applied, self.votes = {}, [], []
        self._wanted, removed = position, self._removed()
        numbers = [number for number in self._numbers() if number >= self._start]
        headers = [self._header(number) for number in numbers]
        known = [header for header in headers if header is not None]
        self.has_lost_records = len(known) < len(headers)
        holes = Holes(max(self._mark(), self._rests_on), position)
        if not known or known[0].number != self._start:
            (holes.note_removed if self._start in removed else holes.add)(1)
        for header, following in zip_longest(known, known[1:]):
            path = self._disk.path(segment_name(header.number))
            is_followed = following is not None and following.number == header.number + 1
            last = following.first_sequence - 1 if is_followed else None
            holes.durable = max(holes.durable, header.first_sequence - 1)
            try:
                end = self._read_segment(header, last, holes, generations)
                if not is_followed:
                    (holes.note_removed if header.number + 1 in removed else holes.add)(end)
            except OSError as error:
                self.damage.append(f"{path}: {error.strerror or error}")
                self.has_lost_records = True
                holes.add(header.first_sequence)
            progress(f"has read {path}")
        if holes.durable and self._start not in numbers and self._start not in removed:
            self.damage.append(f"{self._disk.path(segment_name(self._start))}: is missing")
            self.has_lost_records = True
        elif 0 < holes.first <= holes.durable:
            self.damage.append(f"{self._folder}: record {holes.first} cannot be read")
            self.has_lost_records = True
        self.has_lost_end = holes.hide_writes or headers[-1:] == [None]
        if is_marked_copy(self._disk):
            self.damage.append(f"{self._folder}: an old copy, as another member has shown")
            self.has_lost_end = True
        self.has_lost_records |= self.has_lost_end

    def _read_segment(
        self, header: SegmentHeader, last: int | None, holes: Holes, generations: Generations
    ) -> int:
        """It ends with the record `last`, if that is known. The sequence behind what was read."""
        with closing(Scan(self._disk.open(segment_name(header.number)), header, last)) as scan:
            for sequence, stored in _records(scan, holes):
                if stored is None:
                    holes.add(sequence)
                elif scan.intact(stored):
                    holes.durable = max(holes.durable, stored.head.durable)
                    self._note(stored, holes, generations)
                elif stored.kind == records.Kind.PAY:
                    holes.add(sequence, position=_position_named(stored, generations))
                else:
                    holes.add(sequence, may_be_batch=False)
            return scan.sequence

    def ignore(self, why: str) -> None:
        """Use nothing of the log that the index does not name."""
        self.batches, self.applied, self.votes = {}, [], []
        self.has_lost_records = self.has_lost_end = True
        self.damage.append(f"{self._folder} is not used: {why}")

    def _removed(self) -> Removed:
        try:
            return read_removed(self._disk)
        except Unreadable:
            pass
        except OSError as error:
            self._do_without(error)
        return Removed()

    def _mark(self) -> int:
        try:
            return read_mark(self._disk)
        except OSError as error:
            self._do_without(error)
        return 0

    def _numbers(self) -> list[int]:
        """Of the segments, ascending."""
        removed = self._removed()
        return [number for number in listed_segments(self._disk) if number not in removed]

    def _header(self, number: int) -> SegmentHeader | None:
        path = self._disk.path(segment_name(number))
        try:
            header = read_header(self._disk, segment_name(number))
        except (BadHeader, OSError) as error:
            self.damage.append(f"{path}: {getattr(error, 'strerror', error)}")
            return None
        if header.cluster_id != self.identity.cluster_id or header.number != number:
            self.damage.append(f"{path}: is not of this log")
            return None
        return header

    def _note(self, stored: Stored, holes: Holes, generations: Generations) -> None:
        try:
            record, values = records.decode(stored.kind, stored.header)
        except _UNREADABLE as error:
            self.damage.append(f"{self._folder}: record {stored.head.sequence}: {error}")
            holes.add(stored.head.sequence)
            return
        if isinstance(record, PayRecord):
            where = generations.position(record.round, record.lane)
            if stored.kind == records.Kind.PAY:
                holes.note_batch(where)
            descriptor = stored.blob_places[0]
            entry = self.batches.setdefault(where, Entry(descriptor, coded=record.payload.coded))
            entry.descriptor = descriptor
            if values:
                entry.fragments.update(entries.joined(record.held, stored.blob_places, values))
            return
        if isinstance(record, AppliedRecord):
            holes.note_applied(record, self.batches)
            if record.end > self._wanted:
                self.applied.append(record)
        elif isinstance(record, VoteRecord):
            last = generations.position(record.last, record.lane)
            self.votes += [record] if last >= self._wanted else []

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


def _position_named(damaged: Stored, generations: Generations) -> int:
    """By the record of a batch, for what that is worth; -1: none."""
    with suppress(*_UNREADABLE):
        record, _ = records.decode(damaged.kind, damaged.header)
        if isinstance(record, PayRecord):
            return generations.position(record.round, record.lane)
    return -1


def _records(scan: Scan, holes: Holes) -> Iterator[tuple[int, Stored | None]]:
    """The records by their sequence; None where the head of one, or of several, is damaged."""
    while True:
        sequence = scan.sequence
        stored = scan.next()
        if stored is not None:
            yield sequence, stored
        elif scan.ended and not _goes_on(scan, holes.durable):
            return
        else:
            yield sequence, None
            if not scan.skip():
                return


def _goes_on(scan: Scan, durable: int) -> bool:
    """Whether the zeros here are a lost sector: not the end, nor part of an unfinished write."""
    return any(scan.sequence <= max(durable, head.durable) for _, head in scan.heads())
