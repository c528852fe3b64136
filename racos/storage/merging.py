"""When RocksDB merges the files of the index, and how much it rewrites then.

Merges share the disk with the log, and all members come to them at the same revision. So whatever
they write, sync or remove at once, every put waits for. RocksDB's own rules are fixed numbers; here
they follow the load, and the share of the value files that is dead.
"""

import threading
from math import inf
from typing import Final

from rocksdict import BottommostLevelCompaction, CompactOptions, Options, Rdict

FILE_BYTES = 8 << 20  # a sync of the log waits for that of a whole file, and for its removal
_WRITE_OUT_BYTES: Final = 256 << 10  # go to the disk at a time, so that little is left for the sync

# Flushed files that are merged with the older ones at once. More of them mean less work, but each
# list has to look into all of them: that pays only while much is written.
FLUSHES: Final = 4
BUSY_FLUSHES: Final = 8
BUSY_FLUSH_BYTES = 12 << 20
BUSY_SECONDS = 20.0  # after such a flush; the last flush of a load comes later than that

SMALL_FILES_MAX = 64  # each flush may leave a value file, and only rewriting joins them
_DEAD: Final = "live-blob-file-garbage-size"  # bytes in value files, as far as merges have found


def set_up(options: Options, *, may_open_many: bool) -> None:
    """The rules with which an index is opened."""
    options.set_level_zero_file_num_compaction_trigger(FLUSHES)
    options.set_enable_blob_gc(True)
    options.set_blob_gc_age_cutoff(0.0)
    options.set_bytes_per_sync(_WRITE_OUT_BYTES)
    if may_open_many:
        options.set_target_file_size_base(FILE_BYTES)
        options.set_blob_file_size(FILE_BYTES)


class Merging:
    """Of one open database; any thread may use it. Raises what the library does."""

    __slots__ = ("_busy_until", "_lock", "_rules")

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._busy_until = -inf
        self._rules: tuple[int, float] | None = FLUSHES, 0.0  # None: not known

    def before_flush(self, db: Rdict, size_bytes: int, now: float) -> None:
        """Set the rules for the merge that may follow it. Never waits for `merge_all`."""
        if size_bytes >= BUSY_FLUSH_BYTES:
            self._busy_until = now + BUSY_SECONDS
        if self._lock.acquire(blocking=False):
            try:
                self._set(db, BUSY_FLUSHES if now < self._busy_until else FLUSHES, _due_share(db))
            finally:
                self._lock.release()

    def merge_all(self, db: Rdict) -> None:
        """Leave nothing dead. Files that were merged already are rewritten only for the sake of
        value files, whose last values they may name."""
        options = CompactOptions()
        options.set_bottommost_level_compaction(BottommostLevelCompaction.force_optimized())
        with self._lock:
            self._set(db, FLUSHES, 1.0)
            if not _figure(db, _DEAD):
                db.compact_range(None, None)  # which may find some
            if _figure(db, _DEAD):
                db.compact_range(None, None, options)
            self._set(db, FLUSHES, 0.0)

    def _set(self, db: Rdict, flushes: int, share: float) -> None:
        """Only if they differ: RocksDB writes them to a file, and writers wait for its sync."""
        if (flushes, share) != self._rules:
            self._rules = None  # on a full disk they hold though the call fails
            db.set_options(
                {
                    "level0_file_num_compaction_trigger": str(flushes),
                    "blob_garbage_collection_age_cutoff": str(share),
                }
            )
            self._rules = flushes, share


def _figure(db: Rdict, name: str) -> int:
    return db.property_int_value(f"rocksdb.{name}") or 0


def _due_share(db: Rdict) -> float:
    """Of the value files, from the oldest on, that are worth rewriting."""
    files, size, dead = (_figure(db, of) for of in ("num-blob-files", "live-blob-file-size", _DEAD))
    if dead > size / 2:  # the oldest may be such that merges seldom come to
        return 0.5
    are_many = files > SMALL_FILES_MAX + 2 * size // FILE_BYTES
    return 0.25 if are_many or dead > size / 6 else 0.0
