"""The real index under a simulated node: RocksDB in a folder, with the crashes of the memory shelf.

All reads are the database's. When it flushes and compacts by itself nobody can see; a flush that
the node asks for is done when the node has looked a drawn number of times. A crash leaves a copy of
the files (racos.storage.index flushes nothing else), and in it what the memory shelf, which is told
of every step, says that a crash may leave: so equal seeds give equal runs.
"""

import random
from collections.abc import Callable, Iterator, Mapping, Sequence
from itertools import count
from pathlib import Path

from rocksdict import Checkpoint

from racos.mvcc.shelf import MemoryShelf, Snapshot
from racos.storage.index import Index, erase

_MEMTABLE_BYTES = 64 << 10  # the least that RocksDB takes
_LOOKS_MAX = 3  # of the node at a flush under way
_numbers = count()


class SimIndex(MemoryShelf):
    """`folder` is where the database's folders are made; they go with it."""

    def __init__(self, folder: Path, source: random.Random) -> None:
        super().__init__()
        self._folder = folder
        self._source = source
        self._index = self._index_in(self._place())
        self._looks = 0  # until the flush under way is done; 0: there is none
        self._covered = 0  # commits in `_undo` that it covers

    def _place(self) -> Path:
        return self._folder / f"index{next(_numbers)}"

    def _index_in(self, place: Path) -> Index:
        return Index(place, member_id=1, cluster_id=9, memtable_bytes=_MEMTABLE_BYTES)

    # -- reading ---------------------------------------------------------------------------------

    def get(self, key: bytes) -> bytes | None:
        return self._index.get(key)

    def many(self, keys: Sequence[bytes]) -> list[bytes | None]:
        return self._index.many(keys)

    def neighbours(self, keys: Sequence[bytes]) -> list[bytes | None]:
        return self._index.neighbours(keys)

    def scan(
        self, start: bytes, end: bytes, reverse: bool = False
    ) -> Iterator[tuple[bytes, bytes]]:
        return self._index.scan(start, end, reverse)

    def keys(self, start: bytes, end: bytes) -> Iterator[bytes]:
        return self._index.keys(start, end)

    def stems(self, start: bytes, end: bytes, tail_bytes: int, count: int) -> list[bytes]:
        return self._index.stems(start, end, tail_bytes, count)

    def lasts(self, starts: Sequence[bytes], ends: Sequence[bytes]) -> list[bytes | None]:
        return self._index.lasts(starts, ends)

    def snapshot(self) -> Snapshot:  # type: ignore[override]  # the index's own
        return self._index.snapshot()

    # -- writing ---------------------------------------------------------------------------------

    def put(self, key: bytes, value: bytes) -> None:
        super().put(key, value)
        self._index.put(key, value)

    def delete(self, key: bytes) -> None:
        super().delete(key)
        self._index.delete(key)

    def put_many(self, entries: Mapping[bytes, bytes | None], in_pieces: bool = False) -> None:
        for key, value in entries.items():
            MemoryShelf.delete(self, key) if value is None else MemoryShelf.put(self, key, value)
        self._index.put_many(entries, in_pieces)

    def commit(self, sequence: int = 0) -> None:
        super().commit(sequence)
        self._index.commit(sequence)

    def durable(self, sequence: int) -> bool:
        super().durable(sequence)
        return self._index.durable(sequence)

    def flush(self) -> None:
        if self._looks:
            return
        self._looks = self._source.randint(1, _LOOKS_MAX)
        self._covered = self._safe()
        self._unflushed_bytes = 0
        self._index.flush()

    @property
    def flushing(self) -> bool:
        if self._looks:
            self._looks -= 1
            if not self._looks:
                self._wait()
                del self._undo[: self._covered]
        return self._looks > 0

    def _wait(self) -> None:
        """For the flush that is really under way."""
        thread = self._index._flusher
        if thread is not None:
            thread.join()
        assert not self._index.flushing

    @property
    def flushed_sequence(self) -> int:
        return self._index.flushed_sequence

    @property
    def committed_steps(self) -> int:
        return self._index.committed_steps

    @property
    def flushed_steps(self) -> int:
        return self._index.flushed_steps

    def crash(self, pick: Callable[[int], int] = lambda _count: 0) -> None:
        touched = {key for _, replaced in self._undo for key in replaced} | self._open.keys()
        super().crash(pick)
        self._looks = 0
        self._wait()
        place = self._place()
        Checkpoint(self._index._db).create_checkpoint(str(place))
        self.close()
        self._index = self._index_in(place)
        for key in touched:
            value = self._map.get(key)
            if value is None:
                self._index.delete(key)
            else:
                self._index.put(key, value)
        self._index.commit()
        self._index.durable(0)

    def close(self) -> None:
        """Nobody needs it any more."""
        self._index.close()
        erase(self._index.directory)
