"""The present versions of live keys: on the shelf, the ones used lately also in memory.

In memory a version is its record, as a put has written it. Answers are made from these bytes, and
they go into the past as they are; the garbage collector has nothing to look at.

The cache is two dicts. What is used or written goes into the young one; when that has had its share
of bytes, it becomes the old one and the old one is forgotten. A hit costs one look-up, and what was
not used for that long is gone: nearly what an LRU keeps, without its bookkeeping. A version
that is replaced gives its bytes back, so a few keys that change all the time push no others out.
"""

from collections.abc import Iterable, Sequence
from itertools import compress, filterfalse
from operator import not_

from racos.mvcc.command import KeyValue
from racos.mvcc.encoding import LIVE, decode_record, encode_record
from racos.mvcc.shelf import Shelf

CACHE_BYTES = 32 << 20
RECORD_OVERHEAD_BYTES = 350  # of a version in memory: its key, heads of objects, a dict's entry
_FEW = 8  # records that are fetched one by one rather than by a scan
_SAMPLED = 32  # one of so many keys of a list shows whether most are in memory


class Records:
    __slots__ = (
        "_old",
        "_shelf",
        "_young",
        "_young_bytes",
        "_young_bytes_max",
        "written_bytes",
    )

    def __init__(self, shelf: Shelf, cache_bytes: int = CACHE_BYTES) -> None:
        self._shelf = shelf
        self._young: dict[bytes, bytes] = {}
        self._old: dict[bytes, bytes] = {}
        self._young_bytes = 0
        self._young_bytes_max = cache_bytes // 2
        self.written_bytes = 0  # of versions, since the start

    def get(self, key: bytes) -> KeyValue | None:
        """The key's present version, None if it is not live."""
        record = self._young.get(key)
        if record is None:
            record = self._find(key)
            if record is None:
                return None
            self._make_room()
        return decode_record(key, record)

    def get_all(self, keys: Sequence[bytes]) -> list[bytes | None]:
        """As `get`, of each, but the records; the shelf is asked once."""
        records = list(map(self.to_write(keys).get, keys))
        self._make_room()
        return records

    def peek(self, key: bytes) -> KeyValue | None:
        """As `get`, but the cache stays as it is."""
        record = self._young.get(key) or self._old.get(key) or self._shelf.get(LIVE + key)
        return None if record is None else decode_record(key, record)

    def peek_all(self, keys: Sequence[bytes], *, apart: bool = False) -> list[bytes | None]:
        """As `get_all`, of keys in order, and the cache stays as it is. If they are `apart`, many
        other live ones may be between them."""
        if not apart and len(keys) > _SAMPLED:
            sample = self._cached(keys[::_SAMPLED])
            if 2 * sample.count(None) > len(sample):  # a scan passes by the others anyway
                return self._shelf.neighbours([LIVE + key for key in keys])
        records = self._cached(keys)
        if all(records):
            return records
        missing = [LIVE + key for key in compress(keys, map(not_, records))]
        read = self._shelf.many if apart or len(missing) <= _FEW else self._shelf.neighbours
        found = iter(read(missing))
        return [record or next(found) for record in records]

    def put(self, kv: KeyValue) -> bytes:
        """Make it its key's present version; what the shelf has of it."""
        record = encode_record(kv)
        self._shelf.put(LIVE + kv.key, record)
        before = self._young.get(kv.key)
        self._young[kv.key] = record
        self._young_bytes += len(record) + (-len(before) if before else RECORD_OVERHEAD_BYTES)
        self.written_bytes += len(record)
        self._make_room()
        return record

    def to_write(self, keys: Sequence[bytes]) -> dict[bytes, bytes]:
        """Where the present records of these keys are, and new ones belong; `wrote` follows."""
        young = self._young
        missing = list(filterfalse(young.__contains__, keys))
        if len(missing) == 1:
            self._find(missing[0])
        elif missing:
            self._find_all(missing)
        return young

    def wrote(self, versions: int, size_bytes: int, past_bytes: int) -> None:
        """There are so many live keys more; records of `size_bytes` took the place of others, of
        `past_bytes`."""
        self.written_bytes += size_bytes + past_bytes
        self._young_bytes += RECORD_OVERHEAD_BYTES * versions + size_bytes - past_bytes
        if self._young_bytes > self._young_bytes_max:  # for each batch: not worth a call
            self._make_room()

    def remove(self, key: bytes) -> None:
        """For programs that use this class: the store tells the shelf of many at once."""
        self._shelf.delete(LIVE + key)
        self.forget((key,))

    def forget(self, keys: Iterable[bytes]) -> None:
        """These died; the shelf knows."""
        for cache in (self._young, self._old):
            if cache:
                for key in keys:
                    cache.pop(key, None)

    def forget_all(self) -> None:
        self._young, self._old, self._young_bytes = {}, {}, 0

    def _cached(self, keys: Sequence[bytes]) -> list[bytes | None]:
        young, old = self._young.get, self._old.get
        return [young(key) or old(key) for key in keys]

    def _find(self, key: bytes) -> bytes | None:
        """The record of a key that is not in the young dict, where it is from now on."""
        record = self._old.pop(key, None) or self._shelf.get(LIVE + key)
        if record is not None:
            self._young[key] = record
            self._young_bytes += RECORD_OVERHEAD_BYTES + len(record)
        return record

    def _find_all(self, keys: list[bytes]) -> None:
        """As `_find`, of many."""
        old = self._old
        found = {key: old.pop(key) for key in keys if key in old}
        if absent := list(filterfalse(found.__contains__, keys)) if found else keys:
            stored = zip(absent, self._shelf.many([LIVE + key for key in absent]), strict=True)
            found |= {key: record for key, record in stored if record}
        self._young |= found
        self._young_bytes += RECORD_OVERHEAD_BYTES * len(found) + sum(map(len, found.values()))

    def _make_room(self) -> None:
        if self._young_bytes > self._young_bytes_max:
            self._old, self._young = self._young, {}
            self._young_bytes = 0
