"""Reads a value of any size, piece by piece, as it was at one revision."""

import asyncio
from collections import deque
from collections.abc import AsyncGenerator
from hashlib import sha256
from typing import Final

from racos.client.manifest import Group, Manifest, is_manifest
from racos.client.outcomes import Compacted, Damaged
from racos.client.reader import KeyValue, Reader

PIECES_AT_ONCE: Final = 4


class Download:
    """Iterate over it with `async for`, once. Only when that ends without an error, what it gave is
    the value. Raises Damaged; Compacted if the value was replaced, and then compacted."""

    def __init__(self, reader: Reader, kv: KeyValue, at: int, seconds: float) -> None:
        """`kv` is how the key was found at the revision `at`."""
        self.key = kv.key
        self.revision = kv.revision
        self._reader = reader
        self._kv = kv
        self._at = at
        self._seconds = seconds
        self._manifest = _manifest(kv)
        self.size = len(kv.value) if self._manifest is None else self._manifest.size

    async def __aiter__(self) -> AsyncGenerator[bytes]:
        manifest = self._manifest
        if manifest is None:
            yield self._kv.value
            return
        group = Group(self.key, manifest.id)
        digest, size = sha256(), 0
        ahead: deque[asyncio.Task[bytes]] = deque()
        try:
            for number in range(manifest.pieces + PIECES_AT_ONCE):
                if number < manifest.pieces:
                    ahead.append(asyncio.create_task(self._piece(group, number)))
                if number >= PIECES_AT_ONCE - 1 and ahead:
                    piece = await ahead.popleft()
                    digest.update(piece)
                    size += len(piece)
                    if size > manifest.size:
                        break
                    yield piece
        finally:
            for each in ahead:
                each.cancel()
            await asyncio.gather(*ahead, return_exceptions=True)
        if size != manifest.size or digest.hexdigest() != manifest.sha256:
            raise Damaged(self.key, "its pieces are not those that were put")

    async def whole(self) -> bytes:
        return b"".join([piece async for piece in self])

    async def _piece(self, group: Group, number: int) -> bytes:
        while True:
            at = self._at
            try:
                _, kv = await self._reader.one(group.piece(number), self._seconds, at)
            except Compacted:
                if at == self._at:  # else another piece has found a newer revision
                    await self._go_on()
                continue
            if kv is None:
                raise Damaged(self.key, f"piece {number} is missing")
            return kv.value

    async def _go_on(self) -> None:
        """The revision was compacted: a value that still stands has its pieces at the newest."""
        at, kv = await self._reader.one(self.key, self._seconds)
        if kv is None or kv.revision != self.revision:
            raise Compacted
        self._at = max(at, self._at)


def _manifest(kv: KeyValue) -> Manifest | None:
    if not is_manifest(kv.value):
        return None
    try:
        return Manifest.parse(kv.value)
    except ValueError as error:
        raise Damaged(kv.key, str(error)) from None
