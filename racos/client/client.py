"""The client: what programs call. Its parts do the work."""

import asyncio
import random
from collections.abc import AsyncGenerator, Awaitable, Callable, Sequence
from contextlib import aclosing, suppress
from datetime import datetime
from types import TracebackType
from typing import NamedTuple, Self

from etcdshim.pb import rpc_pb2 as pb
from racos.client import locks
from racos.client.changes import Change, Condition, Delete, Operation, Put, Text, encoded, end_of
from racos.client.connection import Connection
from racos.client.download import Download
from racos.client.lease import Lease
from racos.client.leftovers import Leftovers
from racos.client.manifest import is_manifest
from racos.client.markers import WriteKey
from racos.client.outcomes import ClientError, Committed, Compacted, Conflict
from racos.client.past import RevisionAt, revision_at, time_of
from racos.client.pool import Pool
from racos.client.reader import Found, KeyValue, Reader
from racos.client.session import Session, check_plain
from racos.client.upload import PATIENCE, Parts, Upload, fits
from racos.client.watch import Event, follow
from racos.client.writer import Writer
from racos.tls.client import ClientTls

MARKERS = "racos.client/writes/"
_LONGEST_PAUSE = 0.5  # seconds between two tries of a session
_READS_MAX = 5  # of a value that is replaced, and compacted, while it is read


class Settings(NamedTuple):
    """Times are in seconds."""

    timeout: float = 10.0  # of an operation with all its tries
    attempt: float = 2.0  # of one try with one member
    connect: float = 1.0  # to one member
    memory: int = 3600  # for so long at least an unknown write can be resolved
    markers: str = MARKERS  # keys that begin so are the client's own


class Client:
    """Use as `async with`. `endpoints` are HOST:PORT or URLs, with commas between them; `user` is
    NAME:PASSWORD."""

    def __init__(
        self,
        endpoints: str | Sequence[str] = "127.0.0.1:2379",
        *,
        tls: ClientTls | None = None,
        user: str = "",
        settings: Settings | None = None,
    ) -> None:
        self._endpoints = endpoints.split(",") if isinstance(endpoints, str) else list(endpoints)
        self._tls = tls or ClientTls()
        self._user = user
        self._settings = settings or Settings()

    async def __aenter__(self) -> Self:
        timeout, attempt, connect, memory, markers = self._settings
        self._connection = Connection(self._endpoints, self._tls, self._user, connect)
        self._pool = Pool(self._connection, markers, memory)
        self._writer = Writer(self._connection, self._pool, attempt)
        self._reader = Reader(self._connection, attempt)
        self._timeout = timeout
        self._patient = Reader(self._connection, PATIENCE * attempt)
        return self

    async def __aexit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        await self._pool.close()
        await self._connection.close()

    # Writes: they return Committed, or raise NotExecuted or Unknown.

    async def put(
        self, key: Text, value: Text, *, lease: int = 0, only_if: Sequence[Condition] = ()
    ) -> Committed:
        """A value of up to 1 GiB. One that no request has room for is put in pieces."""
        data = encoded(value)
        if fits(encoded(key), data):
            return await self.write([Put(key, data, lease)], only_if=only_if)
        async with self.upload(key, lease=lease, only_if=only_if) as upload:
            await upload.write(data)
        return upload.committed

    def upload(self, key: Text, *, lease: int = 0, only_if: Sequence[Condition] = ()) -> Upload:
        """Put a value piece by piece: `async with` it, and `write` inside."""
        attempt = self._settings.attempt
        parts = Parts(self._connection, self._reader, self._writer, self._timeout, attempt)
        return Upload(parts, encoded(key), lease, only_if)

    async def delete(
        self, key: Text, *, prefix: bool = False, only_if: Sequence[Condition] = ()
    ) -> Committed:
        """Pieces of large values go with their keys."""
        done = await self.write([Delete(key, prefix)], only_if=only_if)
        name = encoded(key)
        leftovers = Leftovers(self._reader, self._writer, self._settings.attempt)
        with suppress(ClientError):  # `tidy` finds what stays
            await (leftovers.remove(name) if prefix else leftovers.remove_of(name))
        return done

    async def tidy(self, prefix: Text = "") -> int:
        """Remove pieces to which no key that begins so refers any more, as uploads that died and
        deletions by others may leave them; of how many values they were."""
        leftovers = Leftovers(self._reader, self._writer, self._timeout)
        return await leftovers.remove(encoded(prefix))

    async def write(
        self,
        operations: Sequence[Operation],
        *,
        only_if: Sequence[Condition] = (),
        key: WriteKey | None = None,
    ) -> Committed:
        """All operations at once, if all conditions hold. With a reserved key the write takes
        effect once at most, however often it is sent, also by another process."""
        check_plain(operations)
        return await self._writer.write(Change(operations, only_if), self._timeout, key)

    async def reserve(self) -> WriteKey:
        """A key for one write: keep it, then `write` with it. After a crash `resolve` tells what
        became of that write, or `write` sends it again."""
        return await self._writer.reserve(self._timeout)

    async def resolve(self, key: WriteKey) -> Committed | None:
        """Where the write was committed; None: it was not, and from now on it cannot be. Raises
        Unavailable (ask again) or Forgotten."""
        return await self._writer.resolve(key, self._timeout)

    # Reads.

    async def get(self, key: Text, *, revision: int = 0) -> KeyValue | None:
        """The key with its whole value, however large, at a revision (0: now)."""
        for left in reversed(range(_READS_MAX)):
            at, kv = await self._reader.one(encoded(key), self._timeout, revision)
            if kv is None or not is_manifest(kv.value):
                return kv
            try:
                value = await Download(self._patient, kv, at, PATIENCE * self._timeout).whole()
                return kv._replace(value=value)
            except Compacted:
                if revision or not left:
                    raise
        raise AssertionError("the last one returns or raises")

    async def download(self, key: Text, *, revision: int = 0) -> Download | None:
        """To read a value piece by piece, with `async for`; None if there is no such key."""
        at, kv = await self._reader.one(encoded(key), self._timeout, revision)
        return None if kv is None else Download(self._patient, kv, at, PATIENCE * self._timeout)

    async def revision_at(self, time: datetime | str) -> RevisionAt:
        """Which revision was current at a time, which has a zone: "2026-12-18T01:00Z". Raises
        Refused with what is known instead, or Unavailable."""
        return await revision_at(self._connection, time_of(time), self._timeout)

    async def list(self, prefix: Text, *, revision: int = 0, limit: int = 0) -> Found:
        """All keys that begin so, in order, at a revision (0: now). For a value in pieces there is
        its manifest: `get` has it whole."""
        start = encoded(prefix)
        request = pb.RangeRequest(
            key=start or b"\0", range_end=end_of(start), revision=revision, limit=limit
        )
        return await self._reader.range(request, self._timeout)

    # Sessions.

    def session(self) -> Session:
        return Session(self._reader, self._writer, self._timeout)

    async def atomically[T](self, body: Callable[[Session], Awaitable[T]], *, tries: int = 20) -> T:
        """Run `body` with a session and commit it; after a conflict again, with a new session.
        Raises the last conflict when all tries had one, and what `commit` raises otherwise."""
        pause = 0.005
        for left in reversed(range(tries)):
            session = self.session()
            try:
                result = await body(session)
                await session.commit()
                return result
            except Conflict, Compacted:
                if not left:
                    raise
            await asyncio.sleep(random.uniform(0, pause))
            pause = min(2 * pause, _LONGEST_PAUSE)
        raise ValueError("tries: 1 or more")

    # Leases, locks, elections.

    def lease(self, ttl: int = 10) -> Lease:
        """Keys put with its `id` live as long as it does."""
        return Lease(self._connection, ttl, self._settings.attempt, max(ttl, self._timeout))

    def lock(self, name: Text, *, ttl: int = 10, timeout: float = 60.0) -> locks.Turn:
        return self._turn(name, b"", ttl, timeout)

    def lead(
        self, name: Text, value: Text, *, ttl: int = 10, timeout: float = 3600.0
    ) -> locks.Turn:
        """Stand for election, and lead inside of `async with`."""
        return self._turn(name, encoded(value), ttl, timeout)

    def _turn(self, name: Text, value: bytes, ttl: int, timeout: float) -> locks.Turn:
        attempt = self._settings.attempt
        parts = locks.Parts(self._connection, self._reader, self._writer, attempt)
        return locks.Turn(parts, encoded(name), value, self.lease(ttl), timeout)

    async def leader(self, name: Text) -> bytes | None:
        """What the leader of the moment says; None if nobody leads."""
        return await locks.leader(self._reader, name, self._timeout)

    # Watches.

    async def next_revision(self, key: Text) -> int:
        """The `start` of a watch of this key or prefix that misses nothing from now on."""
        request = pb.RangeRequest(key=encoded(key) or b"\0", count_only=True)
        return (await self._reader.range(request, self._timeout)).revision + 1

    async def watch(
        self, key: Text, *, prefix: bool = False, start: int = 0
    ) -> AsyncGenerator[Event]:
        """Events from the revision `start` on (0: from when the first is waited for), each once, in
        order, through any failure of members. Raises Compacted if some are not kept any more."""
        first = encoded(key)
        end = end_of(first) if prefix else b""
        start = start or await self.next_revision(key)
        answers = follow(self._connection, first or b"\0", end, start, self._settings.attempt)
        async with aclosing(answers):
            async for answer in answers:
                for event in answer.events:
                    yield event
