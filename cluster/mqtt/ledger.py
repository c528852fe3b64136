"""What a bridge keeps in Racos: how far it is, and which keys have a retained message.

Keys below `racos-mqtt/NAME/`:

    position        revision up to which everything is with the broker, prefix and template
    sent/KEY        there may be a retained message for this key
    cut/HASH        the key whose topic ends with this hash, as it is too long for a topic
    subscription    what the broker's session is subscribed to

A key is noted before its first message, and forgotten after the broker has acknowledged that it is
cleared. So no message can be left behind of which nothing is known.
"""

import asyncio
import json
from collections.abc import AsyncIterator, Collection
from hashlib import sha256
from typing import Final, NamedTuple

from etcdshim.pb import kv_pb2, rpc_pb2
from racos.client.changes import end_of

from ..spec import ClusterError
from .settings import ROOT, Outward
from .store import Store
from .topics import TopicTemplate

__all__ = ["Ledger", "Position"]

_FORGOTTEN_MAX: Final = 100_000  # keys remembered as deleted until the position is kept


class Position(NamedTuple):
    revision: int
    prefix: bytes
    topic: str  # the template


class Ledger:
    def __init__(self, store: Store, name: str) -> None:
        self._store = store
        self._base = ROOT + name.encode() + b"/"
        self._deleted: dict[bytes, int] = {}  # revision, of keys whose last change that was
        self._writing = asyncio.Lock()
        self._written = 0  # the revision at which the position was written last
        self._is_undone = False

    async def position(self) -> Position | None:
        """Raises ClusterError."""
        entry = await self._get(b"position")
        return None if entry is None else _position_of(entry)

    async def is_undone(self) -> bool:
        """Whether the store has lost changes that were sent, as by a restore: its position is
        older than the last one written, or speaks of a revision that it had not reached."""
        async with self._writing:
            entry = await self._get(b"position")
            if entry is None:
                return True
            self._is_undone |= entry.mod_revision < self._written
            self._written = entry.mod_revision
            return self._is_undone or _position_of(entry).revision >= entry.mod_revision

    async def revision(self) -> int:
        """The store's present one."""
        answer = await self._store.ask("Range", rpc_pb2.RangeRequest(key=self._base + b"position"))
        return int(answer.header.revision)

    async def note(self, keys: Collection[bytes], topics: TopicTemplate) -> None:
        """Before messages of these keys are sent for the first time."""
        async with self._writing:
            operations = []
            for key in keys:
                self._deleted.pop(key, None)
                operations.append(_put(self._base + b"sent/" + key, b""))
                if topics.is_cut(key):
                    operations.append(_put(self._cut(key), key))
            await self._store.write(operations)

    def deleted(self, key: bytes, revision: int) -> None:
        """To be forgotten once the position is there. In the order of changes, as `note`."""
        self._deleted[key] = revision

    @property
    def is_full(self) -> bool:
        return len(self._deleted) >= _FORGOTTEN_MAX

    async def advance(self, revision: int, outward: Outward) -> None:
        """The broker has acknowledged everything up to this revision; 0: all is sent anew."""
        async with self._writing:
            if not revision:
                self._written, self._is_undone = 0, False
            gone = [key for key, at in self._deleted.items() if at <= revision]
            await self._forget(gone, outward.topics)
            for key in gone:
                del self._deleted[key]
            kept = {
                "revision": revision,
                "prefix": outward.prefix.hex(),
                "topic": outward.topics.text,
            }
            await self._move(revision, json.dumps(kept).encode())

    async def _move(self, revision: int, position: bytes) -> None:
        """Not over an older one: a write that has waited through a restore would hide it."""
        if self._is_undone:
            return
        key = self._base + b"position"
        request = rpc_pb2.TxnRequest(failure=[_put(key, position)])
        request.compare.add(key=key, target="MOD", result="LESS", mod_revision=self._written)
        answer = await self._store.ask("Txn", request)
        self._written = answer.header.revision
        self._is_undone = answer.succeeded or revision >= self._written

    async def forget(self, keys: Collection[bytes], topics: TopicTemplate) -> None:
        """Their retained messages are cleared."""
        async with self._writing:
            await self._forget(keys, topics)

    async def noted(self) -> AsyncIterator[list[bytes]]:
        """All keys that may have a retained message, some at a time."""
        start = self._base + b"sent/"
        async for page in self._store.pages(start, end_of(start), keys_only=True):
            yield [entry.key[len(start) :] for entry in page.kvs]

    async def subscription(self) -> str | None:
        entry = await self._get(b"subscription")
        return None if entry is None else entry.value.decode(errors="replace")

    async def subscribed(self, subscription: str) -> None:
        await self._store.write([_put(self._base + b"subscription", subscription.encode())])

    async def _get(self, name: bytes) -> kv_pb2.KeyValue | None:
        answer = await self._store.ask("Range", rpc_pb2.RangeRequest(key=self._base + name))
        return answer.kvs[0] if answer.kvs else None

    async def _forget(self, keys: Collection[bytes], topics: TopicTemplate) -> None:
        names = [self._base + b"sent/" + key for key in keys]
        names += [self._cut(key) for key in keys if topics.is_cut(key)]
        await self._store.write(
            [
                rpc_pb2.RequestOp(request_delete_range=rpc_pb2.DeleteRangeRequest(key=name))
                for name in names
            ]
        )

    def _cut(self, key: bytes) -> bytes:
        return self._base + b"cut/" + sha256(key).hexdigest().encode()


def _position_of(entry: kv_pb2.KeyValue) -> Position:
    try:
        kept = json.loads(entry.value)
        return Position(int(kept["revision"]), bytes.fromhex(kept["prefix"]), str(kept["topic"]))
    except ValueError, TypeError, KeyError:
        raise ClusterError(
            f"key {entry.key.decode()} has no position of a bridge; delete it to send all keys anew"
        ) from None


def _put(key: bytes, value: bytes) -> rpc_pb2.RequestOp:
    return rpc_pb2.RequestOp(request_put=rpc_pb2.PutRequest(key=key, value=value))
