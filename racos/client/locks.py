"""Locks and elections, in one line with those of etcdctl and etcd's own clients.

A place in the line is a key NAME/LEASE; whose key is the oldest has its turn. Joining is a write of
this client, so a member that fails meanwhile costs nobody the place.
"""

import asyncio
from contextlib import AsyncExitStack, aclosing, suppress
from types import TracebackType
from typing import Self

from etcdshim.pb import rpc_pb2 as pb
from racos.client.changes import Change, Held, Put, Text, Unchanged, encoded
from racos.client.connection import Connection
from racos.client.lease import Lease
from racos.client.outcomes import Committed, Compacted, LeaseLost, NotTaken, Unavailable, Unknown
from racos.client.reader import Found, Reader
from racos.client.watch import follow
from racos.client.writer import Writer


class Parts:
    """What a turn is made of."""

    __slots__ = ("attempt", "connection", "reader", "writer")

    def __init__(
        self, connection: Connection, reader: Reader, writer: Writer, attempt: float
    ) -> None:
        self.connection = connection
        self.reader = reader
        self.writer = writer
        self.attempt = attempt


class Turn:
    """A lock or a leadership, ours inside of `async with`. Entering waits for it, `seconds` at
    most: then it raises Unavailable, and the place in the line is given up.

    `lease` tells when it is lost. That may be at any moment, also while a write is on its way, so
    writes that need the turn name `held` among their conditions.
    """

    def __init__(
        self, parts: Parts, name: bytes, value: bytes, lease: Lease, seconds: float
    ) -> None:
        if not name:
            raise ValueError("a lock needs a name")
        self.lease = lease
        self._parts = parts
        self._name = name
        self._value = value
        self._seconds = seconds
        self._held: Held | None = None
        self._stack = AsyncExitStack()

    @property
    def held(self) -> Held:
        """The condition that this turn still lasts."""
        if self._held is None:
            raise LeaseLost("not held")
        return self._held

    async def say(self, value: Text, seconds: float = 10.0) -> Committed:
        """Change what others see as the holder's word. As a write of the client."""
        put = Put(self.held.key, value, self.lease.id)
        return await self._parts.writer.write(Change([put], [self.held]), seconds)

    async def __aenter__(self) -> Self:
        async with AsyncExitStack() as stack:
            await stack.enter_async_context(self.lease)
            waiting = asyncio.ensure_future(self._wait())
            losing = asyncio.ensure_future(self.lease.lost())
            try:
                done, _ = await asyncio.wait(
                    [waiting, losing], timeout=self._seconds, return_when=asyncio.FIRST_COMPLETED
                )
                if not done:
                    raise Unavailable(f"others hold {self._name!r}")
                self.lease.check()
                self._held = await waiting
            finally:
                waiting.cancel()
                losing.cancel()
                await asyncio.wait([waiting, losing])
            self._stack = stack.pop_all()  # who gives up leaves the line with the lease
        return self

    async def __aexit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        self._held = None
        await self._stack.__aexit__(kind, error, traceback)

    async def _wait(self) -> Held:
        key = b"%b/%x" % (self._name, self.lease.id)
        join = Change([Put(key, self._value, self.lease.id)], [Unchanged(key, 0)])
        try:
            place = Held(key, (await self._parts.writer.write(join, self._seconds)).revision)
        except (NotTaken, Unknown) as failure:  # if the key appears yet, it goes with the lease
            raise Unavailable(f"not in the line of {self._name!r}: {failure}") from None
        while before := await self._before(place):
            (other,) = before.items
            events = follow(
                self._parts.connection, other.key, b"", before.revision + 1, self._parts.attempt
            )
            with suppress(Compacted):  # then look again
                async with aclosing(events) as answers:
                    async for answer in answers:
                        if any(event.value is None for event in answer.events):
                            break
        mine = await self._parts.reader.range(pb.RangeRequest(key=key), self._seconds)
        if not mine.items or mine.items[0].created != place.created:
            raise LeaseLost(f"the place in the line of {self._name!r} is gone")
        return place

    async def _before(self, place: Held) -> Found | None:
        """Who is next before this place."""
        request = pb.RangeRequest(
            key=self._name + b"/",
            range_end=self._name + b"0",  # which follows the slash
            limit=1,
            sort_order=pb.RangeRequest.DESCEND,
            sort_target=pb.RangeRequest.CREATE,
            max_create_revision=place.created - 1,
        )
        found = await self._parts.reader.range(request, self._seconds)
        return found if found.items else None


async def leader(reader: Reader, name: Text, seconds: float) -> bytes | None:
    """What the leader of the moment says; None if nobody leads."""
    start = encoded(name)
    request = pb.RangeRequest(
        key=start + b"/",
        range_end=start + b"0",
        limit=1,
        sort_order=pb.RangeRequest.ASCEND,
        sort_target=pb.RangeRequest.CREATE,
    )
    found = await reader.range(request, seconds)
    return found.items[0].value if found.items else None
