"""Clients that hold leases with keys, and whether each lease ended when it should."""

import asyncio
import random
import time
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass, field

import grpc.aio

from etcdshim.pb import rpc_pb2
from tests.robustness.checks import lease_of
from tests.robustness.client import Client
from tests.robustness.history import LEASED, Event, new_value

LATE_SECONDS_MAX = 10.0  # idle clusters need less than one
_TTLS = (3, 5, 8)  # seconds
_KEYS_MAX = 3
_HOLD_SECONDS_MAX = 25.0
_ANSWER_SECONDS = 1.0  # then the holder turns to another member
_PAUSE_SECONDS = 0.5


@dataclass(slots=True)
class Lease:
    """As its holder knows it; times by this process's clock."""

    ttl: float
    promised: float  # when the last request was sent that was answered with a TTL
    touched: float  # when the last request was answered, or given up
    is_held: bool = True
    is_revoked: bool = False  # or may be
    ended: set[int] = field(default_factory=set)  # revisions at which its keys went


class Leases:
    """`findings` has a line for each that ended early, or not at once."""

    def __init__(self) -> None:
        self.findings: list[str] = []
        self.granted = 0
        self._leases: dict[str, Lease] = {}

    async def hold(self, clients: Sequence[Client], draw: random.Random) -> None:
        """One lease after the other: kept alive for a while or not at all, revoked or abandoned."""
        while True:
            try:
                await self._hold_one(clients, draw)
            except grpc.aio.AioRpcError:
                await asyncio.sleep(_PAUSE_SECONDS)

    async def _hold_one(self, clients: Sequence[Client], draw: random.Random) -> None:
        client = draw.choice(clients)
        sent = time.monotonic()
        request = rpc_pb2.LeaseGrantRequest(TTL=draw.choice(_TTLS))
        answer = await client.lease.LeaseGrant(request, timeout=_ANSWER_SECONDS)
        lease = self.add(str(answer.ID), answer.TTL, sent, time.monotonic())
        try:
            for number in range(draw.randint(1, _KEYS_MAX)):
                key = f"{LEASED}{answer.ID}/{number}"
                await client.put(key, new_value(100), _ANSWER_SECONDS, lease=answer.ID)
            until = time.monotonic() + draw.choice((0.0, draw.uniform(0, _HOLD_SECONDS_MAX)))
            while time.monotonic() < until:
                await asyncio.sleep(lease.ttl / 4)
                await self._renew(draw.choice(clients), answer.ID, lease)
            if draw.random() < 0.3:
                lease.is_revoked = True
                revoke = rpc_pb2.LeaseRevokeRequest(ID=answer.ID)
                await client.lease.LeaseRevoke(revoke, timeout=_ANSWER_SECONDS)
            else:
                await asyncio.sleep(_PAUSE_SECONDS)
        finally:
            lease.is_held = False

    async def _renew(self, client: Client, id_: int, lease: Lease) -> None:
        sent = time.monotonic()
        requests = iter([rpc_pb2.LeaseKeepAliveRequest(ID=id_)])
        try:
            async for answer in client.lease.LeaseKeepAlive(requests, timeout=_ANSWER_SECONDS):
                if answer.TTL:
                    lease.promised = sent
        except grpc.aio.AioRpcError:
            pass  # another member may answer the next one in time
        finally:
            lease.touched = time.monotonic()

    def add(self, id_: str, ttl: float, sent: float, answered: float) -> Lease:
        """A lease was granted."""
        self.granted += 1
        lease = self._leases[id_] = Lease(ttl, sent, answered)
        return lease

    def note(self, events: Sequence[Event], now: float) -> None:
        """Events that have just come."""
        for event in events:
            if event.tag is None and (id_ := lease_of(event.key)):
                lease = self._leases.get(id_)
                if lease is None:
                    self.findings.append(f"a lease that nobody has ended: {event}")
                    continue
                early = lease.promised + lease.ttl - now
                if early > 0 and not lease.is_revoked:
                    self.findings.append(f"lease {id_} ended {early:.3f} s early: {event}")
                lease.ended.add(event.revision)
                if len(lease.ended) > 1:
                    self.findings.append(f"lease {id_} ended in revisions {lease.ended}")

    def outlived(self, keys: Collection[str], now: float) -> Iterator[str]:
        """With all keys that were there a moment ago, `now`: those that should have ended. Those
        that have are forgotten."""
        there = {lease_of(key) for key in keys}
        for id_, lease in list(self._leases.items()):
            late = now - lease.touched - lease.ttl
            if id_ not in there:
                if late > LATE_SECONDS_MAX and not lease.is_held:
                    del self._leases[id_]
            elif late > LATE_SECONDS_MAX:
                yield f"lease {id_} should have ended {late:.1f} s ago"
