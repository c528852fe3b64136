"""The embedded store that holds a replica's state: an ordered map with atomic steps, on disk.

RocksDB with one column family and no write-ahead log: the replica's own log is that. Its memtables
reach the disk in order, so a crash leaves the state after some prefix of the steps written. A step
is written only once the log's record that it rests on is durable; until then it waits in memory,
where reads find it. So the index is never ahead of the log, and what a crash takes from it the log
still has.

A deleted entry leaves a mark until RocksDB merges its files, and an iterator passes all marks up to
the next entry, however far that is beyond the range asked for. After a compaction of the store
there may be millions in a row, so iterators are told where to stop.

Every block on disk has a checksum, verified whenever it is read. Damage ends in a ShelfError and a
file named DAMAGED beside the data, so that the next start does not trust the rest either.
"""

import contextlib
import os
import re
import shutil
import threading
import time
from bisect import bisect_left
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from functools import partial
from itertools import chain, compress, islice
from operator import itemgetter, lt
from pathlib import Path
from typing import Any, Final, NoReturn

from rocksdict import (
    AccessType,
    BlockBasedOptions,
    Cache,
    DBCompressionType,
    Options,
    Rdict,
    RdictIter,
    ReadOptions,
    WriteBatch,
    WriteOptions,
)

from racos.errors import ShelfClosed, ShelfError, ShelfFull
from racos.histogram import Histogram
from racos.paths import exists, matching
from racos.storage import descriptors, merging
from racos.storage.longstep import (
    COPIES,
    COPIES_END,
    ENTRIES_PER_PIECE,
    Changes,
    pieces_of,
    unfinished,
)
from racos.storage.manifest import check_manifest
from racos.storage.seeks import TOO_MANY_MARKS, Lasts, lasts_of, stems_among, stems_of, values_of
from racos.text import in_utf8

__all__ = [
    "DAMAGED",
    "OWNER",
    "Index",
    "IndexSnapshot",
    "entries_between",
    "erase",
    "index_options",
    "is_in_use",
    "may_pass",
    "means_damage",
    "merge",
    "one_line",
    "open_database",
    "owner_of",
]

FORMAT_VERSION: Final = 1
BLOCK_CACHE_BYTES = 32 << 20
MEMTABLE_BYTES = 32 << 20
# After a lack of space RocksDB looks for some every 5 s, and flushes by itself once there is; it
# does not get to that while somebody else asks for flushes all the time.
STARVED_SECONDS = 7.0
SNAPSHOT_BLOCK = 64  # entries that a snapshot reads at a time
LONG_STEP_ENTRIES = 8 * ENTRIES_PER_PIECE
# A key that is put and then deleted with many others makes three entries, each written twice.
_QUEUED_PER_PIECE = ENTRIES_PER_PIECE // 8
LARGE_VALUE_BYTES = 1024  # from here on a value is written once, beside the sorted files

OWNER = b"\xffowner"  # format, member and cluster; above every key that others can scan
DAMAGED = "DAMAGED"
_GONE = "No such file or directory"
_READ_AHEAD_BYTES = 64 << 10
_MARKS_MAX = 64  # an iterator without a bound passes so many in a row; then another way is taken
_TABLE_FILE = re.compile(r"\n (\d+):\d+\[")
_VALUE_FILE = re.compile(r"\nblob_file_number: (\d+)")
_first = itemgetter(0)

type _Change = tuple[bytes, bytes | None]


class Index:
    """A Shelf (racos.mvcc.shelf) in a directory of its own. One thread uses it.

    On a full disk steps wait in memory until there is space: the log has what they rest on.
    `may_flush` is asked before a flush whether there is space for so many bytes.
    """

    def __init__(
        self,
        directory: Path,
        *,
        member_id: int,
        cluster_id: int,
        memtable_bytes: int = MEMTABLE_BYTES,
    ) -> None:
        """Open, or make, the index. ShelfError if it is damaged or somebody else's."""
        self.directory = directory
        self.may_flush: Callable[[int], bool] = lambda _size_bytes: True
        self._db = _open(directory, memtable_bytes)
        self._write_options = WriteOptions()
        # A property; the library's stub calls it a method.
        self._write_options.disable_wal = True  # type: ignore[method-assign, assignment]
        # Lists pass by once: their blocks come with few reads, and push no others out of the cache.
        self._list_options = ReadOptions()
        self._list_options.fill_cache(False)  # type: ignore[call-arg]  # its stub is wrong
        self._list_options.set_readahead_size(_READ_AHEAD_BYTES)
        self._list_options.set_max_skippable_internal_keys(_MARKS_MAX)
        self._back_options = ReadOptions()
        self._back_options.set_max_skippable_internal_keys(_MARKS_MAX)
        # What the database may not have yet, None for deleted: of the open step, and of committed
        # ones in two halves. All of the older half goes at once, when the last step in it is
        # written; so nobody has to look for each key whether its newest value is.
        self._step: dict[bytes, bytes | None] = {}
        self._young: dict[bytes, bytes | None] = {}
        self._old: dict[bytes, bytes | None] = {}
        self._old_steps = 0  # the older half has steps up to this number
        self._in_pieces = 0  # entries of the open step; if they are many, it is a long one
        self._queued = 0  # other entries that came behind long steps, and pay for more pieces
        self._pieces: Iterator[Changes] = iter(())  # of the long step that is being written
        self._piece: Changes | None = None  # the next one
        # Steps that wait for the log, oldest first: the record each of them rests on, whether it is
        # a long one, and what it changes.
        self._waiting: deque[tuple[int, bool, Changes]] = deque()
        self._committed_steps = self._written_steps = self._flushed_steps = 0
        self._write_starved = False  # the last write found no space
        # The keys of the older half, the younger one and the open step in order, as far as they
        # were there at the last scan. None of these ever loses a key.
        self._orders: list[list[bytes]] = [[], [], []]
        self._flusher: threading.Thread | None = None
        self._compactor: threading.Thread | None = None
        self._merging = merging.Merging()
        self._is_closed = False
        self._damage = ""  # found by a read or by a flush; final
        self.flushes = Histogram(0.001, 14)  # noted by the one thread that flushes
        self._flush_covers = 0, 0  # up to which record, and step
        self._flush_bytes = 0
        self._flush_starved = False  # the flush that ran last found no space
        self._flush_not_before = 0.0
        self._unflushed_bytes = 0
        self._written_sequence = self._flushed_sequence = 0
        try:
            self._check_owner(member_id, cluster_id)
            copies = self._entries(self._db.iter(), COPIES, COPIES_END)
            for piece in unfinished(copies):
                self._db.write(_batch_of(piece), self._write_options)
        except ShelfError:
            self._db.close()
            raise

    # -- reading ---------------------------------------------------------------------------------

    def get(self, key: bytes) -> bytes | None:
        for ahead in (self._step, self._young, self._old):
            if key in ahead:
                return ahead[key]
        try:
            found: bytes | None = self._db.get(key)
        except Exception as error:  # the library has one type for all that goes wrong
            self._fail(error)
        return found

    def many(self, keys: Sequence[bytes]) -> list[bytes | None]:
        try:
            stored: Any = self._db.get(list(keys))
        except Exception as error:  # as above
            self._fail(error)
        return self._newest(keys, stored)

    def neighbours(self, keys: Sequence[bytes]) -> list[bytes | None]:
        try:
            return self._newest(keys, values_of(self._iterator(self._list_options), keys))
        except Exception as error:  # as above
            text = str(error)
        if TOO_MANY_MARKS in text:
            return self.many(keys)
        return self._fail(text)  # not inside the handler: see `_entries`

    def scan(
        self, start: bytes, end: bytes, reverse: bool = False
    ) -> Iterator[tuple[bytes, bytes]]:
        if reverse:
            stored = self._entries_back(self._iterator(self._back_options), start, end)
        else:
            stored = self._entries(self._below(end), start, end)
        for newer in self._ahead_between(start, end, reverse):
            stored = merge(stored, newer, reverse)
        return stored

    def keys(self, start: bytes, end: bytes) -> Iterator[bytes]:
        ahead = self._ahead_between(start, end, False)
        stored = self._keys(self._below(end), start, end)
        if not ahead:
            return stored
        entries: Iterator[tuple[bytes, bytes]] = ((key, b"") for key in stored)
        for newer in ahead:
            entries = merge(entries, newer, False)
        return (key for key, _ in entries)

    def stems(self, start: bytes, end: bytes, tail_bytes: int, count: int) -> list[bytes]:
        try:
            stems = stems_of(self._below(end), start, end, tail_bytes, count)
        except Exception as error:  # as above
            text = str(error)
        else:
            for _, keys in self._ahead():
                if newer := list(islice(stems_among(keys, start, end, tail_bytes), count)):
                    stems = sorted({*stems, *newer})[:count]
            return stems
        return self._fail(text)  # not inside the handler: see `_entries`

    def lasts(self, starts: Sequence[bytes], ends: Sequence[bytes]) -> list[bytes | None]:
        values, unsure = self._lasts(starts, ends)
        for _, keys in self._ahead():
            if starts and bisect_left(keys, starts[0]) < bisect_left(keys, ends[-1]):
                place_of = partial(bisect_left, keys)
                is_ahead = map(lt, map(place_of, starts), map(place_of, ends), strict=True)
                unsure.update(compress(range(len(starts)), is_ahead))
        for place in unsure:
            values[place] = next(self.scan(starts[place], ends[place], True), (None, None))[1]
        return values

    # -- writing ---------------------------------------------------------------------------------

    def put(self, key: bytes, value: bytes) -> None:
        self._step[key] = value

    def delete(self, key: bytes) -> None:
        self._step[key] = None

    def put_many(self, entries: Mapping[bytes, bytes | None], in_pieces: bool = False) -> None:
        before = len(self._step) if in_pieces else 0
        self._step.update(entries)
        if in_pieces:
            self._in_pieces += len(self._step) - before

    def delete_range(self, start: bytes, end: bytes) -> None:
        for key in self.keys(start, end):
            self.delete(key)

    def commit(self, sequence: int = 0) -> None:
        if not self._step:
            return
        if self._piece is not None:
            self._queued += len(self._step) - self._in_pieces
        self._waiting.append((sequence, self._in_pieces >= LONG_STEP_ENTRIES, self._step))
        self._in_pieces = 0
        self._committed_steps += 1
        self._young.update(self._step)
        self._step, self._orders[2] = {}, []

    def durable(self, sequence: int) -> bool:
        waiting = self._waiting
        if not waiting or waiting[0][0] > sequence:
            return False
        while waiting and waiting[0][0] <= sequence:
            rests_on, is_long, step = waiting[0]
            if not (self._write_pieces(step) if is_long else self._write(step)):
                break
            waiting.popleft()
            self._written_sequence = rests_on
            self._written_steps += 1
        while self._old_steps <= self._written_steps and (self._old or self._young):
            self._old, self._young = self._young, {}
            self._old_steps = self._committed_steps
            self._orders[:2] = self._orders[1], []
        if self._piece is None:
            self._queued = 0
        return self._piece is not None

    def _write(self, changes: Changes) -> bool:
        """Whether there was space: nothing was written if not, and one day RocksDB goes on."""
        batch = _batch_of(changes)
        size = batch.size_in_bytes()
        try:
            self._db.write(batch, self._write_options)
        except Exception as error:  # as above
            if _lacks_space(error):
                self._write_starved = True
                return False
            self._fail(error)
        self._write_starved = False
        self._unflushed_bytes += size
        return True

    def _write_pieces(self, step: Changes) -> bool:
        """Write the next piece of a long step, and more if much has come since the last: else steps
        would come faster than they go. Whether that was the last one."""
        if self._piece is None:
            self._pieces = pieces_of(step)
            self._piece = next(self._pieces)
        while self._write(self._piece):
            self._piece = next(self._pieces, None)
            if self._piece is None or self._queued < _QUEUED_PER_PIECE:
                break
            self._queued -= _QUEUED_PER_PIECE
        return self._piece is None

    def flush(self) -> None:
        if self.flushing or time.monotonic() < self._flush_not_before:
            return
        if not self.may_flush(self._unflushed_bytes):
            return
        self._flush_covers = self._written_sequence, self._written_steps
        self._flush_bytes, self._unflushed_bytes = self._unflushed_bytes, 0
        self._flush_starved = False
        self._flusher = threading.Thread(target=self._run_flush, name="index")
        self._flusher.start()

    @property
    def flushing(self) -> bool:
        if self._damage:
            raise ShelfError(self._damage)
        thread = self._flusher
        if thread is None:
            return False
        if thread.is_alive():
            return True
        thread.join()
        self._flusher = None
        if self._flush_starved:
            self._unflushed_bytes += self._flush_bytes
            self._flush_not_before = time.monotonic() + STARVED_SECONDS
        else:
            self._flushed_sequence, self._flushed_steps = self._flush_covers
        return False

    def compact(self) -> None:
        """Begin to give back what deleted and replaced entries still take on disk. Never blocks;
        meanwhile the disk holds parts of the index twice. Nothing happens if it goes on already."""
        if self._compactor is None or not self._compactor.is_alive():
            self._compactor = threading.Thread(target=self._run_compaction, name="compaction")
            self._compactor.start()

    @property
    def flushed_sequence(self) -> int:
        return self._flushed_sequence

    @property
    def committed_steps(self) -> int:
        return self._committed_steps

    @property
    def flushed_steps(self) -> int:
        return self._flushed_steps

    @property
    def lacks_space(self) -> bool:
        return self._write_starved or self._flush_starved

    @property
    def unflushed_bytes(self) -> int:
        return self._unflushed_bytes

    def snapshot(self) -> IndexSnapshot:
        return IndexSnapshot(self, self._iterator(), {**self._old, **self._young})

    def condemn(self, why: str) -> NoReturn:
        self._fail(why)

    def file_names(self) -> list[str]:
        """Of those that have its entries now. The library has no other list of the value files."""
        text = self._db.property_value("rocksdb.sstables") or ""
        tables = [f"{number:0>6}.sst" for number in _TABLE_FILE.findall(text)]
        return tables + [f"{number:0>6}.blob" for number in _VALUE_FILE.findall(text)]

    def size_bytes(self) -> int:
        """What the index takes on disk. RocksDB removes files meanwhile: they count as nothing."""
        total = 0
        with contextlib.suppress(FileNotFoundError), os.scandir(self.directory) as entries:
            for entry in entries:
                with contextlib.suppress(FileNotFoundError):
                    total += entry.stat().st_size
        return total

    def close(self) -> None:
        """Flush what the log covers, and close the files. Reads that go on end in ShelfClosed."""
        if self._flusher is not None:
            self._flusher.join()
        self._run_flush(is_last=True)
        self._is_closed = True
        if self._compactor is not None and self._compactor.is_alive():
            self._db.cancel_all_background(True)
            self._compactor.join()
            with contextlib.suppress(Exception):  # it would flush once more, and cannot any more
                self._db.close()
            del self._db  # which closes it
        else:
            try:
                self._db.close()
            except Exception as error:  # as above; the log has what it lacks
                if not _lacks_space(error):
                    raise ShelfError(f"{self.directory}: index cannot be closed: {error}") from None

    def discard(self) -> None:
        with contextlib.suppress(ShelfError):
            self.close()
        erase(self.directory)

    # -- inside ----------------------------------------------------------------------------------

    def _check_owner(self, member_id: int, cluster_id: int) -> None:
        owner = owner_of(member_id, cluster_id)
        found = self.get(OWNER)
        if found is None:
            batch = WriteBatch(raw_mode=True)
            batch.put(OWNER, owner)
            self._db.write(batch, self._write_options)
        elif found != owner:
            raise ShelfError(
                f"{self.directory}: index of another member, cluster or version: {found.decode()}"
            )

    def _run_flush(self, *, is_last: bool = False) -> None:
        begun = time.perf_counter()
        try:
            if not is_last:
                self._merging.before_flush(self._db, self._flush_bytes, time.monotonic())
            self._db.flush()
            self.flushes.note(time.perf_counter() - begun)
        except Exception as error:  # as above; goes on on the owner's thread
            if _lacks_space(error):
                self._flush_starved = True
                return
            self._give_up(f"cannot be written: {error}", for_good=means_damage(error))

    def _run_compaction(self) -> None:
        try:
            self._merging.merge_all(self._db)
        except Exception as error:  # as above
            if not _lacks_space(error) and "Shutdown in progress" not in str(error):
                self._give_up(f"cannot be compacted: {error}", for_good=means_damage(error))

    def _lasts(self, starts: Sequence[bytes], ends: Sequence[bytes]) -> Lasts:
        try:
            return lasts_of(self._iterator(self._back_options), starts, ends)
        except Exception as error:  # as above
            text = str(error)
        return self._fail(text)  # not inside the handler: see `_entries`

    def _newest(self, keys: Sequence[bytes], values: list[bytes | None]) -> list[bytes | None]:
        """What the database has of these keys, or what it is going to have."""
        for ahead in (self._old, self._young, self._step):
            if ahead:
                values = list(map(ahead.get, keys, values, strict=True))
        return values

    def _ahead(self) -> list[tuple[Changes, list[bytes]]]:
        """What the database may not have yet, and its keys in order: layers from the oldest on."""
        layers: list[tuple[Changes, list[bytes]]] = []
        for place, ahead in enumerate((self._old, self._young, self._step)):
            keys = self._orders[place]
            if len(keys) < len(ahead):  # in a new list, as scans may still use the old one
                keys = self._orders[place] = sorted(chain(keys, islice(ahead, len(keys), None)))
            if keys:
                layers.append((ahead, keys))
        return layers

    def _ahead_between(self, start: bytes, end: bytes, reverse: bool) -> list[Iterator[_Change]]:
        """Of a range."""
        layers = []
        for ahead, keys in self._ahead():
            places = range(bisect_left(keys, start), bisect_left(keys, end))
            if places:
                layers.append(_changes_at(ahead, keys, places[::-1] if reverse else places))
        return layers

    def _iterator(self, options: ReadOptions | None = None) -> RdictIter:
        if self._is_closed:
            raise ShelfClosed
        return self._db.iter(options)

    def _below(self, end: bytes) -> RdictIter:
        """An iterator that does not look beyond `end`. The library does not copy it: who uses the
        iterator must hold that very object."""
        options = ReadOptions()
        options.set_iterate_upper_bound(end)
        return self._iterator(options)

    def _entries(
        self, entries: RdictIter, start: bytes, end: bytes
    ) -> Iterator[tuple[bytes, bytes]]:
        try:
            entries.seek(start)
            while (key := entries.key()) is not None and key < end:
                yield key, entries.value()
                entries.next()
            entries.status()
            return
        except Exception as error:  # as above
            text = str(error)
        # Not inside the handler: an error that remembers the iterator would keep the files open.
        del entries
        self._fail(text)

    def _entries_back(
        self, entries: RdictIter, start: bytes, end: bytes
    ) -> Iterator[tuple[bytes, bytes]]:
        """The library cannot set a lower bound (in 0.3.29 that call sets the upper one). So the
        iterator gives up at many marks, and what is left of the range is read from its start."""
        try:
            entries.seek_for_prev(end)
            if entries.valid() and entries.key() == end:
                entries.prev()
            while entries.valid() and (key := entries.key()) >= start:
                yield key, entries.value()
                end = key
                entries.prev()
            entries.status()
            return
        except Exception as error:  # as above
            text = str(error)
        del entries  # as above
        if TOO_MANY_MARKS not in text:
            self._fail(text)
        yield from reversed(list(self._entries(self._below(end), start, end)))

    def _keys(self, entries: RdictIter, start: bytes, end: bytes) -> Iterator[bytes]:
        try:
            entries.seek(start)
            while (key := entries.key()) is not None and key < end:
                yield key
                entries.next()
            entries.status()
            return
        except Exception as error:  # as above
            text = str(error)
        del entries  # as above
        self._fail(text)

    def _fail(self, error: Exception | str) -> NoReturn:
        if self._is_closed:  # no damage; and the directory may be another index's by now
            raise ShelfClosed
        self._give_up(f"is damaged: {error}", for_good=not may_pass(error))
        raise ShelfError(self._damage)

    def _give_up(self, why: str, *, for_good: bool) -> None:
        text = f"{self.directory}: index {one_line(why)}"
        if for_good:
            with contextlib.suppress(OSError):
                (self.directory / DAMAGED).write_text(text + "\n", "utf-8", "backslashreplace")
        self._damage = text  # last: another thread may end the process for it


class IndexSnapshot:
    """All steps committed up to a moment, those included that wait for the log.

    One iterator holds that moment. The library's own snapshots do not: iterators made from one read
    what the database has by then (rocksdict 0.3.29).
    """

    def __init__(self, index: Index, frozen: RdictIter, ahead: dict[bytes, bytes | None]) -> None:
        self._index = index
        self._frozen: RdictIter | None = frozen
        self._ahead = ahead
        self._sorted = sorted(ahead.items())

    def get(self, key: bytes) -> bytes | None:
        if key in self._ahead:
            return self._ahead[key]
        for _, value in self.scan(key, key + b"\x00"):
            return value
        return None

    def scan(self, start: bytes, end: bytes) -> Iterator[tuple[bytes, bytes]]:
        return merge(self._stored(start, end), entries_between(self._sorted, start, end), False)

    def _stored(self, start: bytes, end: bytes) -> Iterator[tuple[bytes, bytes]]:
        """In blocks, each found anew: several scans may take turns with the one iterator."""
        while True:
            if self._frozen is None:
                raise ValueError("the snapshot is closed")
            found = self._index._entries(self._frozen, start, end)
            block = list(islice(found, SNAPSHOT_BLOCK))
            yield from block
            if len(block) < SNAPSHOT_BLOCK:
                return
            start = block[-1][0] + b"\x00"

    def close(self) -> None:
        self._frozen = None


def owner_of(member_id: int, cluster_id: int) -> bytes:
    """What an index of this version says about whose it is."""
    return b"%d %x %x" % (FORMAT_VERSION, member_id, cluster_id)


def erase(directory: Path) -> None:
    """Remove an index, whatever state it is in. Of a link to one only the link goes."""
    if directory.is_symlink():
        directory.unlink()
    shutil.rmtree(directory, ignore_errors=True)


def means_damage(error: Exception | str) -> bool:
    """Whether the database says that one of its files is wrong, or gone."""
    return "Corruption" in str(error) or _GONE in str(error)


def is_in_use(error: Exception) -> bool:
    """Whether the database says that another process has it open."""
    return "While lock file" in str(error)


def one_line(error: Exception | str) -> str:
    """Some of the database's messages have several."""
    return " ".join(map(str.strip, str(error).splitlines()))


def may_pass(error: Exception | str) -> bool:
    """Whether it may work at another start: rights, a lock, a disk that fails for now."""
    return "IO error" in str(error) and _GONE not in str(error)


def _batch_of(changes: Changes) -> WriteBatch:
    batch = WriteBatch(raw_mode=True)
    put = batch.put
    for key, value in changes.items():
        if value is None:
            batch.delete(key)
        else:
            put(key, value)
    return batch


def _lacks_space(error: Exception) -> bool:
    """Whether the database wants nothing but space: what it could not write it still has."""
    return "No space left on device" in str(error)


def _open(directory: Path, memtable_bytes: int) -> Rdict:
    damaged = directory / DAMAGED
    if exists(damaged):
        note = damaged.read_text("utf-8", "replace").strip()
        raise ShelfError(note or f"{directory}: index is damaged")
    # RocksDB would begin anew, and delete the files that it finds.
    current = directory / "CURRENT"
    if not exists(current) and any(matching(directory, "*.sst")):
        raise ShelfError(f"{directory}: index cannot be opened: {current}: {_GONE}")
    try:
        directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        return open_database(directory, index_options(memtable_bytes), AccessType.read_write())
    except Exception as error:  # the library has one type for all that goes wrong
        kind = ShelfFull if "No space left on device" in str(error) else ShelfError
        raise kind(f"{directory}: index cannot be opened: {one_line(error)}") from None


def open_database(directory: Path, options: Options, access: AccessType) -> Rdict:
    """Raises what the library does, or ShelfError."""
    name = in_utf8(directory)
    if name is None:
        raise ShelfError("its path is not UTF-8")
    check_manifest(directory)
    # Unless the column family is named, the library gives one that exists what it can read back of
    # the last run's options: no Bloom filter, and a cache of 8 MiB.
    return Rdict(name, options, {"default": options}, access)


def index_options(memtable_bytes: int = MEMTABLE_BYTES) -> Options:
    table = BlockBasedOptions()
    table.set_block_cache(Cache(BLOCK_CACHE_BYTES))
    table.set_bloom_filter(10, False)  # a key that is not there costs no read
    table.set_block_size(8 << 10)
    table.set_format_version(5)
    options = Options(raw_mode=True)
    options.create_if_missing(True)
    options.set_block_based_table_factory(table)
    options.set_compression_type(DBCompressionType.none())
    options.set_write_buffer_size(memtable_bytes)
    options.set_max_write_buffer_number(4)
    options.set_memtable_whole_key_filtering(True)  # the same for keys not on disk yet
    options.set_memtable_prefix_bloom_ratio(0.02)
    # Writes are never held up for the sake of compactions: the writer is the node's event loop.
    options.set_level_zero_slowdown_writes_trigger(64)
    options.set_level_zero_stop_writes_trigger(256)
    options.set_soft_pending_compaction_bytes_limit(0)
    options.set_hard_pending_compaction_bytes_limit(0)
    options.set_max_background_jobs(2)
    options.set_max_open_files(descriptors.for_index())
    # Values lie in the order of their keys, but RocksDB reads them one by one. The kernel shall
    # notice a scan, and read ahead.
    options.set_advise_random_on_open(False)
    options.set_enable_blob_files(True)
    options.set_min_blob_size(LARGE_VALUE_BYTES)
    merging.set_up(options, may_open_many=descriptors.for_index() < 0)
    options.set_paranoid_checks(True)
    options.set_max_log_file_size(1 << 20)
    options.set_keep_log_file_num(2)
    options.set_stats_dump_period_sec(0)
    return options


def entries_between(
    entries: list[tuple[bytes, bytes | None]], start: bytes, end: bytes
) -> list[tuple[bytes, bytes | None]]:
    """Those with start <= key < end."""
    first = bisect_left(entries, start, key=_first)
    return entries[first : bisect_left(entries, end, first, key=_first)]


def _changes_at(changes: Changes, keys: list[bytes], places: range) -> Iterator[_Change]:
    for place in places:
        key = keys[place]
        yield key, changes[key]


def merge(
    stored: Iterator[tuple[bytes, bytes]], ahead: Iterable[_Change], reverse: bool
) -> Iterator[tuple[bytes, bytes]]:
    """Both in order, or both from the end; what is ahead in place of what is stored under the same
    key."""
    newer = iter(ahead)
    fresh = next(newer, None)
    for key, value in stored:
        while fresh is not None and fresh[0] != key and (fresh[0] < key) != reverse:
            if fresh[1] is not None:
                yield fresh[0], fresh[1]
            fresh = next(newer, None)
        if fresh is not None and fresh[0] == key:
            if fresh[1] is not None:
                yield key, fresh[1]
            fresh = next(newer, None)
        else:
            yield key, value
    while fresh is not None:
        if fresh[1] is not None:
            yield fresh[0], fresh[1]
        fresh = next(newer, None)
