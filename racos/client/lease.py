"""Leases that renew themselves and tell when they are lost."""

import asyncio
import secrets
from contextlib import suppress
from types import TracebackType
from typing import Self

from etcdshim.pb import rpc_pb2 as pb
from racos.client.calls import NoAnswer, Rejected, Tries, Unsent
from racos.client.connection import Connection
from racos.client.outcomes import ClientError, LeaseLost, Refused, Unavailable
from racos.client.pool import LEASE_EXISTS, NO_LEASE

RENEWALS = 3  # in the time that a lease lasts
RETRY_SECONDS = 0.2
PATIENCE = 1 / 6  # of the time that a lease lasts: then the next member is asked as well


class Lease:
    """Use as `async with`: inside, it is kept alive; then revoked, with all keys that hang on it.

    It counts as lost once the last renewal that was answered is older than its TTL, as seen from
    here: never later than the cluster ends it.
    """

    def __init__(
        self, connection: Connection, ttl: int, attempt: float, seconds: float = 0.0
    ) -> None:
        """`seconds`: how long to try to get it; 0: as long as it lasts."""
        if ttl < 1:
            raise ValueError("a lease lasts a second at least")
        self.id = secrets.randbits(62) + 1  # our choice, so that a request may be repeated
        self.ttl = ttl
        self._connection = connection
        self._attempt = attempt
        self._seconds = seconds or max(ttl, attempt)
        self._loop = asyncio.get_running_loop()
        self._until = 0.0
        self._ended = asyncio.Event()
        self._renewing: asyncio.Task[None] | None = None

    @property
    def is_lost(self) -> bool:
        return self._ended.is_set() or self._loop.time() >= self._until

    @property
    def left(self) -> float:
        """Seconds that it surely lasts from now on."""
        return 0.0 if self.is_lost else self._until - self._loop.time()

    async def lost(self) -> None:
        """Wait until it is lost, or closed."""
        await self._ended.wait()

    def check(self) -> None:
        if self.is_lost:
            raise LeaseLost(f"lease {self.id:x} is lost")

    async def __aenter__(self) -> Self:
        tries = Tries(self._seconds, self._attempt)
        first = self._loop.time()
        while True:
            begun = self._loop.time()
            reason = "it was over before the answer came"
            try:
                request = pb.LeaseGrantRequest(ID=self.id, TTL=self.ttl)
                answer = await self._connection.call("LeaseGrant", request, tries.seconds)
                self.ttl = answer.TTL  # the cluster may demand more
                self._until = begun + self.ttl
            except Rejected as refused:
                if str(refused) != LEASE_EXISTS:
                    raise Refused(str(refused)) from None
                self._until = first + self.ttl  # an earlier request got through
                await self._renew()
            except (Unsent, NoAnswer) as failure:
                reason = str(failure)
            if self._until > self._loop.time():
                break
            if not await tries.again():
                raise Unavailable(f"no lease: {reason}")
        self._renewing = asyncio.create_task(self._keep())
        return self

    async def __aexit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        with suppress(ClientError):  # if it was not revoked, it ends by itself
            await self.end(self._attempt)

    async def end(self, seconds: float) -> None:
        """Revoke it now. Raises Unavailable or Refused if that is not certain to have happened."""
        if self._renewing is not None:
            self._renewing.cancel()
            await asyncio.wait([self._renewing])
        self._ended.set()
        tries = Tries(seconds, self._attempt)
        while True:
            try:
                request = pb.LeaseRevokeRequest(ID=self.id)
                await self._connection.call("LeaseRevoke", request, tries.seconds)
            except Rejected as refused:
                if str(refused) != NO_LEASE:
                    raise Refused(str(refused)) from None
            except (Unsent, NoAnswer) as failure:
                if await tries.again():
                    continue
                raise Unavailable(f"the lease may not have ended: {failure}") from None
            return

    async def _keep(self) -> None:
        asked: set[asyncio.Task[None]] = set()
        try:
            while (left := self._until - self._loop.time()) > 0:
                # Not before a third of it is over; then again and again.
                pause = left - self.ttl * (1 - 1 / RENEWALS)
                await asyncio.sleep(min(left, max(pause, RETRY_SECONDS)))
                # One that is late goes on beside the next: all members may be as slow.
                asked.add(renewal := asyncio.create_task(self._renew()))
                renewal.add_done_callback(asked.discard)
                await asyncio.wait([renewal], timeout=min(self.left, self.ttl * PATIENCE))
        finally:
            self._ended.set()
            for renewal in asked:
                renewal.cancel()
            await asyncio.gather(*asked, return_exceptions=True)

    async def _renew(self) -> None:
        begun = self._loop.time()
        seconds = min(self._attempt, self._until - begun)
        if seconds <= 0:
            return
        leaving = self._connection.leave_after(self.ttl * PATIENCE)
        try:
            async with self._connection.stream("LeaseKeepAlive", seconds) as stream:
                async with asyncio.timeout_at(begun + seconds):
                    await stream.write(pb.LeaseKeepAliveRequest(ID=self.id))
                    answer = await stream.read()
        except Unsent, NoAnswer, Rejected:
            return
        finally:
            leaving.cancel()
        if not self.is_lost:  # answers come in any order, and none takes a loss back
            self._until = max(self._until, begun + answer.TTL) if answer.TTL > 0 else begun
