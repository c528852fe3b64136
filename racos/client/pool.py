"""Markers that this client may use now: one for each write under way, used again and again.

They hang on a lease that is not renewed but replaced in time. So nothing need be removed, and a
marker is there for `memory` seconds at least after the last write that used it began.
"""

import asyncio
import secrets
from typing import NamedTuple

from etcdshim.pb import rpc_pb2 as pb
from racos.client.calls import Calls, NoAnswer, Rejected, Tries, Unsent
from racos.client.markers import WriteKey
from racos.client.outcomes import NotTaken, Refused

NO_LEASE = "etcdserver: requested lease not found"
LEASE_EXISTS = "etcdserver: lease already exists"
CLOSE_SECONDS = 1.0


class Marker(NamedTuple):
    name: str
    base: int  # the revision at which it was written last
    until: float  # the loop's time up to which writes may begin on it


class _Lease(NamedTuple):
    id: int
    until: float


class Pool:
    __slots__ = ("_calls", "_free", "_lease", "_leasing", "_memory", "is_needed", "prefix")

    def __init__(self, calls: Calls, prefix: str, memory: int) -> None:
        self._calls = calls
        self.prefix = prefix
        self._memory = memory
        self._free: list[Marker] = []
        self._lease: _Lease | None = None
        self._leasing = asyncio.Lock()
        self.is_needed = False  # somebody may ask for a marker's word later, so all stay

    async def take(self, tries: Tries) -> Marker:
        """A marker for one write. Raises NotExecuted, as nothing of the write was sent yet."""
        now = asyncio.get_running_loop().time()
        while self._free:
            marker = self._free.pop()
            if marker.until > now:
                return marker
        return await self._make(tries)

    def give_back(self, marker: Marker, base: int) -> None:
        """No write is on its way that names the marker at the revision `base`."""
        self._free.append(marker._replace(base=base))

    async def _make(self, tries: Tries) -> Marker:
        while True:
            try:
                lease = await self._leased(tries)
                # A new name each time: one that got no answer may still appear.
                name = self.prefix + secrets.token_hex(8)
                put = pb.PutRequest(key=name.encode(), lease=lease.id)
                answer = await self._calls.call("Put", put, tries.seconds)
                return Marker(name, answer.header.revision, lease.until)
            except Rejected as refused:
                if str(refused) != NO_LEASE:
                    raise Refused(str(refused)) from None
                self._lease = None
                reason = str(refused)
            except (Unsent, NoAnswer) as failure:
                reason = str(failure)
            if not await tries.again():
                raise NotTaken(f"no member took the write: {reason}")

    async def _leased(self, tries: Tries) -> _Lease:
        async with self._leasing:
            now = asyncio.get_running_loop().time()
            if self._lease is None or self._lease.until <= now:
                request = pb.LeaseGrantRequest(ID=secrets.randbits(62) + 1, TTL=2 * self._memory)
                await self._calls.call("LeaseGrant", request, tries.seconds)
                self._lease = _Lease(request.ID, now + self._memory)
            return self._lease

    async def close(self) -> None:
        """Remove the markers, unless somebody may still need one; otherwise their lease does."""
        lease, self._lease = self._lease, None
        self._free.clear()
        if lease is not None and not self.is_needed:
            try:
                request = pb.LeaseRevokeRequest(ID=lease.id)
                await self._calls.call("LeaseRevoke", request, CLOSE_SECONDS)
            except Unsent, Rejected, NoAnswer:
                return  # it ends by itself


def key_on(marker: Marker) -> WriteKey:
    return WriteKey.on(marker.name, marker.base)
