"""Writes a value of any size: the key has the old one until the new one is there as a whole.

1. A claim, on a lease (racos.client.leftovers says what for).
2. The pieces, several at once, on another lease. If this client dies, all of it goes by itself.
3. The pieces are freed from their lease, or given to the one that the user names. Then it is ended.
4. One transaction writes the manifest, ends the claim and deletes the pieces of the value before.

Pieces are plain puts, which cost members the least, and are sent again when no answer comes. So a
copy may arrive late, and put a piece back on its lease. That does no harm before that lease ends,
and cannot happen afterwards; if it did in between, the piece is gone, and is missed when they are
counted before the manifest is written.
"""

import asyncio
import secrets
from collections.abc import Coroutine, Generator, Sequence
from contextlib import AsyncExitStack, contextmanager, suppress
from hashlib import sha256
from types import TracebackType
from typing import Final, NamedTuple, Self

from etcdshim.pb import rpc_pb2 as pb
from racos.client.changes import (
    Attach,
    Change,
    Condition,
    Delete,
    Held,
    Operation,
    Put,
    Unchanged,
    end_of,
)
from racos.client.connection import Connection
from racos.client.lease import Lease
from racos.client.leftovers import Leftovers
from racos.client.manifest import Group, Manifest, is_manifest
from racos.client.outcomes import (
    ClientError,
    Committed,
    Conflict,
    NotExecuted,
    NotTaken,
    Refused,
    Unavailable,
    Unknown,
)
from racos.client.pool import NO_LEASE
from racos.client.reader import KeyValue, Reader
from racos.client.writer import Writer

PIECE_BYTES: Final = 1 << 20
ONE_REQUEST_BYTES: Final = 1_500_000  # of key and value; a request may have 1.5 MiB with the rest
VALUE_BYTES_MAX: Final = 1 << 30
PIECES_AT_ONCE: Final = 4
KEY_NOT_FOUND: Final = "etcdserver: key not found"
PATIENCE: Final = 6  # a request with a piece may take so many times as long as others
LEASE_SECONDS: Final = 60  # pieces stay so long when a client dies
_FREED_AT_ONCE: Final = 100  # a transaction may have 128 operations
_RACES_MAX: Final = 20  # with others who replace the same value


class Parts(NamedTuple):
    """What an upload is made of."""

    connection: Connection
    reader: Reader
    writer: Writer
    seconds: float  # for each request with all its tries
    attempt: float  # seconds of one try


def fits(key: bytes, value: bytes | bytearray) -> bool:
    """Whether this is put as it is, by one request."""
    return len(key) + len(value) <= ONE_REQUEST_BYTES and not is_manifest(value)


class Upload:
    """Use as `async with`: what was written inside is the key's value when that ends without an
    error; after an error nothing has changed."""

    def __init__(
        self, parts: Parts, key: bytes, lease: int, only_if: Sequence[Condition] = ()
    ) -> None:
        self.size = 0  # bytes written so far
        self.parts = parts
        self._key = key
        self._lease = lease  # the user's
        self._only_if = only_if
        self._rest = bytearray()
        self._is_whole = True  # false: a write has failed or was cancelled, whoever caught that
        self._digest = sha256()
        self._group = Group(key, secrets.token_hex(8).encode())
        self._pieces = 0
        self._leases = AsyncExitStack()  # which end when this does
        self._loading: Lease | None = None  # that of the pieces
        self._claim: Held | None = None
        self._sending: set[asyncio.Task[object]] = set()
        self._is_freed = False  # from our lease, or about to be
        self._committed: Committed | None = None

    @property
    def committed(self) -> Committed:
        """Where the value was put, once `async with` has ended without an error."""
        assert self._committed is not None, "it is not put yet"
        return self._committed

    async def __aenter__(self) -> Self:
        return self

    async def write(self, data: bytes) -> None:
        """Append to the value. Waits while enough is on its way. Raises what a put raises."""
        self._demand_whole()
        self._is_whole = False
        if self.size + len(data) > VALUE_BYTES_MAX:
            raise NotExecuted(f"a value may have {VALUE_BYTES_MAX} bytes at most")
        with memoryview(data) as view:
            for start in range(0, len(view), PIECE_BYTES):
                part = view[start : start + PIECE_BYTES]
                self.size += len(part)
                self._rest += part
                while len(self._rest) > PIECE_BYTES and (
                    self._claim is not None or not fits(self._key, self._rest)
                ):
                    await self._cut()
        self._is_whole = True

    async def __aexit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        try:
            if kind is None:
                self._committed = await self._finish()
        finally:
            await self._clear_up()

    async def _finish(self) -> Committed:
        self._demand_whole()
        if self._claim is None and fits(self._key, self._rest):
            put = Put(self._key, bytes(self._rest), self._lease)
            return await self._write([put], self._only_if)
        while self._rest:
            await self._cut()
        with _preparing(NO_LEASE):
            await self._settle(0)
        with _preparing(KEY_NOT_FOUND):
            await self._free()
        return await self._commit()

    def _demand_whole(self) -> None:
        if not self._is_whole:
            raise NotExecuted("nothing was put, as a part of the value is missing")

    async def _cut(self) -> None:
        """Send the next piece off."""
        if self._claim is None:
            with _preparing(""):
                await self._check()
        with _preparing(NO_LEASE):
            if self._claim is None:
                await self._begin()
            piece = bytes(self._rest[:PIECE_BYTES])
            del self._rest[:PIECE_BYTES]
            self._digest.update(piece)
            assert self._loading is not None
            name, lease = self._group.piece(self._pieces), self._loading.id
            put = pb.PutRequest(key=name, value=piece, lease=lease)
            self._pieces += 1
            await self._send(self._load(put))

    async def _begin(self) -> None:
        claiming = await self._leases.enter_async_context(self._new_lease())
        self._loading = await self._leases.enter_async_context(self._new_lease())
        made = await self._write([Put(self._group.claim, b"", claiming.id)])
        self._claim = Held(self._group.claim, made.revision)

    async def _load(self, piece: pb.PutRequest) -> None:
        patient = Reader(self.parts.connection, PATIENCE * self.parts.attempt)
        await patient.ask("Put", piece, PATIENCE * self.parts.seconds)

    async def _check(self) -> None:
        """What would only show at the end: a lease that is not there, and a user without the right
        to the key. Rights are asked for both branches of a transaction, also for one that is never
        taken: there is no claim yet."""
        ask, seconds = self.parts.reader.ask, self.parts.seconds
        never = [Put(self._key, b"").message()]
        compare = [Unchanged(self._group.claim, 0).message()]
        await ask("Txn", pb.TxnRequest(compare=compare, failure=never), seconds)
        if self._lease:
            found = await ask("LeaseTimeToLive", pb.LeaseTimeToLiveRequest(ID=self._lease), seconds)
            if found.TTL < 0:
                raise Refused(NO_LEASE)

    def _new_lease(self) -> Lease:
        connection, _, _, seconds, attempt = self.parts
        return Lease(connection, LEASE_SECONDS, attempt, seconds)

    async def _free(self) -> None:
        """The pieces are to stay when their lease ends, and all are to be there."""
        self._is_freed = True
        for first in range(0, self._pieces, _FREED_AT_ONCE):
            numbers = range(first, min(first + _FREED_AT_ONCE, self._pieces))
            attach = [Attach(self._group.piece(each), self._lease) for each in numbers]
            await self._send(self._write(attach))
        await self._settle(0)
        assert self._loading is not None
        await self._loading.end(self.parts.seconds)
        prefix = self._group.prefix
        count = pb.RangeRequest(key=prefix, range_end=end_of(prefix), count_only=True)
        found = await self.parts.reader.ask("Range", count, self.parts.seconds)
        if found.count != self._pieces + 1:  # and the claim
            raise _given_up()

    async def _send(self, request: Coroutine[None, None, object]) -> None:
        self._sending.add(asyncio.create_task(request))
        await self._settle(PIECES_AT_ONCE - 1)

    async def _settle(self, left: int) -> None:
        """Wait until no more than so many requests are on their way. Raises what one has raised."""
        while len(self._sending) > left:
            done, self._sending = await asyncio.wait(
                self._sending, return_when=asyncio.FIRST_COMPLETED
            )
            failures = [failure for each in done if (failure := each.exception()) is not None]
            if failures:
                raise failures[0]

    async def _write(
        self, operations: Sequence[Operation], only_if: Sequence[Condition] = ()
    ) -> Committed:
        return await self.parts.writer.write(Change(operations, only_if), self.parts.seconds)

    async def _commit(self) -> Committed:
        assert self._claim is not None
        digest = self._digest.hexdigest()
        manifest = Manifest(self._group.id, self.size, self._pieces, digest).encode()
        operations: list[Operation] = [
            Put(self._key, manifest, self._lease),
            Delete(self._group.claim),
        ]
        demands = [self._claim, *self._only_if]
        for _ in range(_RACES_MAX):
            old = await self._present()
            if old is None:
                break
            group, unchanged = old
            replace = [*operations, Delete(group.prefix, prefix=True)]
            try:
                return await self._write(replace, [*demands, unchanged])
            except Conflict as conflict:
                if self._group.claim in conflict.keys:
                    raise _given_up() from None
                if conflict.keys != (self._key,) or not await self._is_gone(unchanged):
                    raise
        try:
            return await self._write(operations, demands)
        except Conflict as conflict:
            raise _given_up() if self._group.claim in conflict.keys else conflict from None

    async def _present(self) -> tuple[Group, Unchanged] | None:
        """The pieces that go when the key is written, and what tells that it is still so."""
        kv = await self._look()
        if kv is None or not is_manifest(kv.value):
            return None
        try:
            manifest = Manifest.parse(kv.value)
        except ValueError:
            return None
        return Group(self._key, manifest.id), Unchanged(self._key, kv.revision)

    async def _is_gone(self, unchanged: Unchanged) -> bool:
        kv = await self._look()
        return (kv.revision if kv else 0) != unchanged.revision

    async def _look(self) -> KeyValue | None:
        try:
            return (await self.parts.reader.one(self._key, self.parts.seconds))[1]
        except Refused:  # who may write may not read everywhere
            return None
        except Unavailable as failure:
            raise NotTaken(str(failure)) from None

    async def _clear_up(self) -> None:
        for each in self._sending:
            each.cancel()
        await asyncio.gather(*self._sending, return_exceptions=True)
        await self._leases.aclose()
        leftovers = Leftovers(self.parts.reader, self.parts.writer, self.parts.seconds)
        with suppress(ClientError):  # what stays is found by whoever looks for leftovers
            if self._committed is not None:
                await leftovers.remove_of(self._key)
            elif self._is_freed:
                await leftovers.remove_group(self._group)


@contextmanager
def _preparing(gone: str) -> Generator[None]:
    """What comes before the manifest means nothing without it, so if it fails, nothing was put.
    `gone`: the refusal that says that our own lease has ended too early."""
    try:
        yield
    except Refused as refused:
        raise _given_up() if refused.text == gone else refused from None
    except (Unknown, Unavailable) as failure:
        reason = failure.reason if isinstance(failure, Unknown) else failure
        raise NotTaken(f"not all of the value has arrived: {reason}") from None


def _given_up() -> NotExecuted:
    return NotExecuted(
        "the cluster has given up what was uploaded, as it does when it hears nothing from here "
        f"for {LEASE_SECONDS} s: put it again"
    )
