"""The present versions of live keys: on the shelf, the ones used lately also in memory.

In memory a version is its record, as a put has written it, until somebody reads it: most are
replaced before, and then these bytes go into the past as they are.

The cache is two dicts. What is used or written goes into the young one; when that has had its share
of bytes, it becomes the old one and the old one is forgotten. A hit costs one look-up, and what was
not used for that long is gone: nearly what an LRU keeps, without its bookkeeping. A version
that is replaced gives its bytes back, so a few keys that change all the time push no others out.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from itertools import filterfalse
from typing import TypeAlias, cast

from racos.mvcc.command import KeyValue
from racos.mvcc.encoding import (
    LIVE,
    RECORD_BYTES,
    decode_record,
    decode_records,
    encode_record,
    encode_records,
)
from racos.mvcc.shelf import Shelf

CACHE_BYTES = 32 << 20
RECORD_OVERHEAD_BYTES = 350  # of a cached version in Python: tuple, integers, key, dict entry
_CODED_BYTES = 550  # of the name of a coded value that was read, with its digests
FEW = 8  # records that are fetched one by one rather than by a scan
_SAMPLED = 32  # one of so many keys of a list shows whether most are in memory

Version: TypeAlias = bytes | KeyValue  # as it was written, or as it was read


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
        self._young: dict[bytes, Version] = {}
        self._old: dict[bytes, Version] = {}
        self._young_bytes = 0
        self._young_bytes_max = cache_bytes // 2
        self.written_bytes = 0  # of versions, since the start

    def get(self, key: bytes) -> KeyValue | None:
        """The key's present version, None if it is not live."""
        version = self._young.get(key)
        if type(version) is KeyValue:
            return version
        if version is None:
            version = self._find(key)
            if version is None:
                return None
        kv = self._read(key, version) if isinstance(version, bytes) else version
        if self._young_bytes > self._young_bytes_max:
            self._grow_old()
        return kv

    def get_all(self, keys: Sequence[bytes]) -> list[KeyValue | None]:
        """As `get`, of each; the shelf is asked once."""
        versions = list(map(self.to_write(keys).get, keys))
        return self._all_read(keys, versions)

    def peek(self, key: bytes) -> KeyValue | None:
        """As `get`, but the cache stays as it is."""
        version = self._young.get(key) or self._old.get(key) or self._shelf.get(LIVE + key)
        return decode_record(key, version) if isinstance(version, bytes) else version

    def put(self, kv: KeyValue) -> bytes:
        """Make it its key's present version; what the shelf has of it."""
        data = encode_record(kv)
        self._shelf.put(LIVE + kv.key, data)
        before = self._young.get(kv.key)
        self._young[kv.key] = data
        self._young_bytes += _weight(data) - (_weight(before) if before else 0)
        self.written_bytes += len(data)
        if self._young_bytes > self._young_bytes_max:
            self._grow_old()
        return data

    def to_write(self, keys: Sequence[bytes]) -> dict[bytes, Version]:
        """Where the present versions of these keys are, and new ones belong; `wrote` follows."""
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
        if self._young_bytes > self._young_bytes_max:
            self._grow_old()

    def remove(self, key: bytes) -> None:
        self._shelf.delete(LIVE + key)
        self._young.pop(key, None)
        self._old.pop(key, None)

    def forget(self, keys: Iterable[bytes]) -> None:
        """These died; the shelf knows."""
        for cache in (self._young, self._old):
            if cache:
                for key in keys:
                    cache.pop(key, None)

    def neighbours(self, keys: Sequence[bytes]) -> Sequence[KeyValue | None]:
        """As `peek`, of keys in order, mostly with few other live ones between them. None also for
        up to `FEW` that are on the shelf alone: they are not worth a scan."""
        young, old = self._young.get, self._old.get
        sample = [young(key) or old(key) for key in keys[::_SAMPLED]]
        if len(keys) > _SAMPLED and 2 * sample.count(None) > len(sample):
            return self._scan(keys)  # which passes by the others anyway
        kvs = self._all_read(keys, [young(key) or old(key) for key in keys])
        missing = [index for index, kv in enumerate(kvs) if kv is None]
        if len(missing) > FEW:
            found = self._scan([keys[at] for at in missing])
            for index, kv in zip(missing, found, strict=True):
                kvs[index] = kv
        return kvs

    def _scan(self, keys: Sequence[bytes]) -> Sequence[KeyValue | None]:
        """What the shelf has of keys in order."""
        records = self._shelf.neighbours([LIVE + key for key in keys])
        if all(records):
            return decode_records(keys, cast(list[bytes], records))
        pairs = zip(keys, records, strict=True)
        return [None if data is None else decode_record(key, data) for key, data in pairs]

    def _all_read(
        self, keys: Sequence[bytes], versions: Sequence[Version | None]
    ) -> list[KeyValue | None]:
        kvs = [
            each if each is None or type(each) is KeyValue else self._read(key, each)
            for key, each in zip(keys, versions, strict=True)
        ]
        if self._young_bytes > self._young_bytes_max:
            self._grow_old()
        return kvs

    def all_written(self, keys: Sequence[bytes]) -> list[bytes | None]:
        """What the shelf has of those that are in memory, None for the others."""
        young, old = self._young.get, self._old.get
        versions = [young(key) or old(key) for key in keys]
        read = [each for each in versions if type(each) is KeyValue]
        encoded = iter(encode_records(read))
        return [next(encoded) if type(each) is KeyValue else each for each in versions]

    def _read(self, key: bytes, record: bytes) -> KeyValue:
        """From now on the version is kept as it is read."""
        kv = decode_record(key, record)
        if type(kv[4]) is not bytes:
            self._young_bytes += _weight(kv) - _weight(record)
        (self._young if key in self._young else self._old)[key] = kv
        return kv

    def _find(self, key: bytes) -> Version | None:
        """The version of a key that is not in the young dict, where it is from now on."""
        version = self._old.pop(key, None) or self._shelf.get(LIVE + key)
        if version is not None:
            self._keep(key, version)
        return version

    def _find_all(self, keys: list[bytes]) -> None:
        """As `_find`, of many."""
        versions = [self._old.pop(key, None) for key in keys] if self._old else [None] * len(keys)
        absent = [LIVE + key for key, each in zip(keys, versions, strict=True) if each is None]
        stored = iter(self._shelf.many(absent) if absent else ())
        for key, version in zip(keys, versions, strict=True):
            if version is None:
                version = next(stored)
            if version is not None:
                self._keep(key, version)

    def _keep(self, key: bytes, version: Version) -> None:
        self._young[key] = version
        self._young_bytes += _weight(version)

    def _grow_old(self) -> None:
        self._old, self._young = self._young, {}
        self._young_bytes = 0


def _weight(version: Version) -> int:
    """About the bytes that it takes in the cache; never fewer when read than as a record."""
    if isinstance(version, bytes):
        return RECORD_OVERHEAD_BYTES + len(version)
    value = version.value
    size = len(value) if isinstance(value, bytes) else _CODED_BYTES
    return RECORD_OVERHEAD_BYTES + RECORD_BYTES + size
