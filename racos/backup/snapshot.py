"""A store at one revision as an etcd database file, made while it is sent.

Nothing is copied first: the view keeps what the file needs, large values are fetched and verified a
few at a time, and the work is done in steps of about a millisecond between which everything else
goes on. Held at once are the names of the versions, the leases and users, one group of values (a
few, between distant members), and one open page per level of the tree.
"""

import asyncio
import marshal
from collections.abc import AsyncGenerator, Awaitable, Callable, Iterable, Iterator, Sequence
from contextlib import aclosing
from hashlib import sha256
from itertools import islice
from operator import attrgetter

from racos.backup.contents import (
    BUCKETS,
    GHOST,
    KEYS,
    Facts,
    encode_version,
    encoded_size,
    revision_key,
    unsorted_entries,
)
from racos.backup.sorting import Named, Sorting
from racos.backup.writer import Layout, Size, Writer
from racos.long_sort import sorted_parts
from racos.mvcc.command import CodedValue, KeyValue
from racos.mvcc.encoding import decode_records
from racos.mvcc.view import View
from racos.read_ahead import Pipeline, ReadAhead

__all__ = ["Load", "Snapshot"]

Load = Callable[[Sequence[CodedValue]], Awaitable[list[bytes]]]

_READ_STEP = 96  # versions read from the index without a pause
# Versions of a group. Fewer would take more round trips for their values: so there is a pause after
# each thing that is done to them instead.
_STEP = 256
_GROUP_BYTES_MAX = 4 << 20  # of values on their way here at once, but never less than one value
_BLOCK_BYTES = 32 << 10  # what one message carries, as with etcd
_NAME = attrgetter("revision", "key", "number")
_SIZE = attrgetter("size")

_Placed = tuple[int, Named]  # with its place within its revision
_Group = tuple[Sequence[int], Sequence[KeyValue], dict[CodedValue, bytes]]  # these places first


class Snapshot:
    """One backup. `prepare`, then `blocks`; `close` in any case."""

    def __init__(
        self,
        view: View,
        load: Load,
        facts: Facts,
        *,
        leave_out: Callable[[KeyValue], bool] | None = None,
        pause: Callable[[], Awaitable[None]] = lambda: asyncio.sleep(0),
        read_ahead: ReadAhead | None = None,
    ) -> None:
        self._pipeline: Pipeline[_Group] = Pipeline(read_ahead or ReadAhead())
        self._pause = pause
        self._leave_out = leave_out
        self._view = view
        self._load = load
        self._facts = facts
        # What is looked up together, in the order of the file, packed: the places of the versions
        # within their revisions, and their names for the view.
        self._groups: list[bytes] = []
        self._others: dict[bytes, list[bytes]] = {}  # by bucket: what is no version, packed too
        self._ghost: bytes | None = None  # the key of the current revision, if it has no change
        self._size: Size | None = None

    @property
    def revision(self) -> int:
        """What the file is a backup of."""
        return self._view.revision

    @property
    def size(self) -> int:
        """Bytes of the database, without the trailer; known once prepared."""
        assert self._size is not None
        return self._size.bytes

    async def prepare(self) -> None:
        """Find out how large the file will be, which its first page must say."""
        names = await self._sort()
        layout = Layout()
        for bucket in BUCKETS:
            layout.begin_bucket(bucket)
            if bucket == KEYS:
                await self._lay_out(names, layout)
            self._others[bucket] = []
            async for part in sorted_parts(self._entries(bucket), self._pause):
                keys, values = zip(*part, strict=True)
                layout.add_lengths(keys, map(len, values))
                self._others[bucket].append(marshal.dumps((keys, values)))
        self._size = layout.finish()

    async def blocks(self) -> AsyncGenerator[bytes]:
        """The file in blocks of at most 32 KiB; the last one is the SHA-256 of all before it.

        Raises what loading a value raises: a value that cannot be had ends the backup.
        """
        digest = sha256()
        rest = b""
        async with aclosing(self._pages()) as pages:
            async for some in pages:
                digest.update(some)
                rest += some
                whole = len(rest) - len(rest) % _BLOCK_BYTES
                for start in range(0, whole, _BLOCK_BYTES):
                    yield rest[start : start + _BLOCK_BYTES]
                rest = rest[whole:]
        if rest:
            yield rest
        yield digest.digest()

    def close(self) -> None:
        self._pipeline.close()
        self._groups, self._others = [], {}
        self._view.close()

    async def _sort(self) -> Sorting:
        """Name all versions."""
        names = Sorting()
        for keys, numbers, records in self._view.steps(_READ_STEP):
            names.add_all(
                (kv.mod_revision, kv.key, encoded_size(kv), not kv.version, number)
                for kv, number in zip(decode_records(keys, records), numbers, strict=True)
                if self._leave_out is None or not self._leave_out(kv)
            )
            await self._pause()
        names.finish()
        return names

    async def _lay_out(self, sorting: Sorting, layout: Layout) -> None:
        """Give all versions their places in the file."""
        revision = 1
        for group in _groups(sorting.take(self._view)):
            if group:
                keys = [revision_key(name.revision, sub, name.is_tombstone) for sub, name in group]
                subs, names = zip(*group, strict=True)
                layout.add_lengths(keys, map(_SIZE, names))
                self._groups.append(marshal.dumps((subs, list(map(_NAME, names)))))
                revision = names[-1].revision
            await self._pause()
        if revision < self._view.revision:
            self._ghost = revision_key(self._view.revision, 0, False)

    def _entries(self, bucket: bytes) -> Iterable[tuple[bytes, bytes]]:
        """All that are not versions."""
        if bucket != KEYS:
            return unsorted_entries(bucket, self._facts)
        return [(self._ghost, GHOST)] if self._ghost else []

    async def _pages(self) -> AsyncGenerator[bytes]:
        assert self._size is not None
        writer = Writer(self._size)
        for bucket in BUCKETS:
            writer.begin_bucket(bucket)
            for number, packed in enumerate(self._groups if bucket == KEYS else (), 1):
                for group in await self._read(packed, is_last=number == len(self._groups)):
                    await self._add(writer, group)
                    yield b"".join(writer.take())
                    await self._pause()
            for packed in self._others[bucket]:
                writer.add_all(*marshal.loads(packed))
                yield b"".join(writer.take())
                await self._pause()
        writer.finish()
        yield b"".join(writer.take())

    async def _read(self, packed: bytes, *, is_last: bool) -> list[_Group]:
        """Begin with one more group; returns those whose turn it is."""
        subs, names = marshal.loads(packed)
        versions = self._view.named(names)
        await self._pause()
        coded = [kv.value for kv in versions if isinstance(kv.value, CodedValue)]

        async def load() -> _Group:
            found = await self._load(coded) if coded else []
            return subs, versions, dict(zip(coded, found, strict=True))

        size = sum([value.length for value in coded])
        return await self._pipeline.add(load, size, is_last=is_last)

    async def _add(self, writer: Writer, group: _Group) -> None:
        subs, versions, loaded = group
        keys = [
            revision_key(kv.mod_revision, sub, not kv.version)
            for kv, sub in zip(versions, subs, strict=True)
        ]
        values = [kv.value if isinstance(kv.value, bytes) else loaded[kv.value] for kv in versions]
        encoded = list(map(encode_version, versions, values, strict=True))
        await self._pause()
        writer.add_all(keys, encoded)
        await self._pause()


def _groups(changes: Iterator[_Placed | None]) -> Iterator[list[_Placed]]:
    """Changes in groups, one for a step, that are small enough to be in memory whole."""
    while step := list(islice(changes, _STEP)):
        group: list[_Placed] = []
        size = 0
        for change in filter(None, step):
            group.append(change)
            size += change[1].size
            if size >= _GROUP_BYTES_MAX:
                yield group
                group, size = [], 0
        yield group
