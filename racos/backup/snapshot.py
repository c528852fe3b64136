"""A store at one revision as an etcd database file, made while it is sent.

Nothing is copied first: the view keeps what the file needs, large values are fetched and verified a
few at a time, and the work is done in steps of about a millisecond between which everything else
goes on. Held at once are the names of the versions, one group of values, and one open page per
level of the tree.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, Awaitable, Callable, Iterator, Sequence
from contextlib import aclosing
from hashlib import sha256
from itertools import islice, zip_longest
from operator import attrgetter

from racos.backup.contents import (
    BUCKETS,
    GHOST,
    KEYS,
    Facts,
    encode_version,
    encoded_size,
    entries,
    revision_key,
)
from racos.backup.sorting import Named, Sorting
from racos.backup.writer import Layout, Size, Writer
from racos.mvcc.command import CodedValue, KeyValue
from racos.mvcc.view import View

__all__ = ["Load", "Snapshot"]

Load = Callable[[Sequence[CodedValue]], Awaitable[list[bytes]]]

_STEP = 256  # versions handled without a pause
_GROUP_BYTES_MAX = 4 << 20  # of values on their way here at once, but never less than one value
_BLOCK_BYTES = 32 << 10  # what one message carries, as with etcd
_NAME = attrgetter("revision", "key", "number")

_Change = tuple[bytes, Named | None]  # None: a ghost


class Snapshot:
    """One backup. `prepare`, then `blocks`; `close` in any case."""

    def __init__(
        self,
        view: View,
        load: Load,
        facts: Facts,
        *,
        leave_out: Callable[[KeyValue], bool] = lambda _version: False,
    ) -> None:
        self._leave_out = leave_out
        self._view = view
        self._load = load
        self._facts = facts
        self._names = Sorting()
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
        await self._sort()
        layout = Layout()
        for bucket in BUCKETS:
            layout.begin_bucket(bucket)
            if bucket != KEYS:
                for key, value in entries(bucket, self._facts):
                    layout.add_length(key, len(value))
                continue
            changes = self._changes()
            while step := list(islice(changes, _STEP)):
                for key, name in filter(None, step):
                    layout.add_length(key, len(GHOST) if name is None else name.size)
                await asyncio.sleep(0)
        self._size = layout.finish()

    async def blocks(self) -> AsyncGenerator[bytes, None]:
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
        self._names = Sorting()
        self._view.close()

    async def _sort(self) -> None:
        """Name all versions in the order of the file."""
        for versions in self._view.numbered_steps(_STEP):
            self._names.add_all(
                (kv.mod_revision, kv.key, encoded_size(kv), not kv.version, number)
                for kv, number in versions
                if not self._leave_out(kv)
            )
            await asyncio.sleep(0)
        self._names.finish()

    def _changes(self) -> Iterator[_Change | None]:
        """The key bucket's keys in order, each with the version it is for; None: only work.

        The current revision is always among them, if only as a ghost.
        """
        revision = 1
        for placed in self._names.in_order(self._view):
            if placed is None:
                yield None
                continue
            sub, name = placed
            revision = name.revision
            yield revision_key(revision, sub, name.is_tombstone), name
        if revision < self._view.revision:
            yield revision_key(self._view.revision, 0, False), None

    async def _pages(self) -> AsyncGenerator[bytes, None]:
        assert self._size is not None
        writer = Writer(self._size)
        for bucket in BUCKETS:
            writer.begin_bucket(bucket)
            if bucket != KEYS:
                for key, value in entries(bucket, self._facts):
                    writer.add(key, value)
                continue
            for group in _groups(self._changes()):
                await self._add(writer, group)
                yield b"".join(writer.take())
                await asyncio.sleep(0)
        writer.finish()
        yield b"".join(writer.take())

    async def _add(self, writer: Writer, group: Sequence[_Change]) -> None:
        versions = self._view.named([_NAME(name) for _, name in group if name is not None])
        coded = [kv.value for kv in versions if isinstance(kv.value, CodedValue)]
        loaded = dict(zip(coded, await self._load(coded), strict=True)) if coded else {}
        for (key, _), kv in zip_longest(group, versions):
            if kv is None:  # a ghost is the last of all
                writer.add(key, GHOST)
                continue
            data = kv.value if isinstance(kv.value, bytes) else loaded[kv.value]
            writer.add(key, encode_version(kv, data))


def _groups(changes: Iterator[_Change | None]) -> Iterator[list[_Change]]:
    """Changes in groups, one for a step, that are small enough to be in memory whole."""
    group: list[_Change] = []
    size = 0
    for count, change in enumerate(changes, 1):
        if change is not None:
            size += 0 if change[1] is None else change[1].size
            group.append(change)
        if count % _STEP == 0 or size >= _GROUP_BYTES_MAX:
            yield group
            group, size = [], 0
    if group:
        yield group
