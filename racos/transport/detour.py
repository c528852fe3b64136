"""The way to a peer through a third member, while no connection with it can be made.

Every round needs a word of every member. Two that do not hear each other would get it by asking,
a tenth of a second late. To both of them a detour is a connection like any other, with the same
handshake, so nothing above the mesh knows of it. The third one's part is `racos.transport.passage`.
"""

import asyncio
import logging
from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import NamedTuple

from racos.tls.credentials import Credentials
from racos.tls.reasons import TlsError
from racos.transport.connection import HANDSHAKE_SECONDS, Outgoing, dial
from racos.transport.frame import FrameError
from racos.transport.handshake import Address, Refused, Self
from racos.transport.peer import Peer

__all__ = ["Detour", "Ports"]

AGAIN_SECONDS = 1.0  # between two attempts at least; mostly the peer is just down

_log = logging.getLogger(__name__)


class Ports(NamedTuple):
    """What a detour needs of the mesh."""

    own: Callable[[], Self]
    peers: Mapping[int, Peer]
    tls: Credentials | None
    up: Callable[[Peer], None]
    down: Callable[[Peer], None]


class Detour:
    """To one peer, from a direct attempt that has failed until `end`."""

    def __init__(self, peer: Peer, ports: Ports) -> None:
        self._peer = peer
        self._ports = ports
        self._unreached: set[Address] = set()
        self._attempts = 0
        self.task: asyncio.Task[None] | None = None

    def unreached(self, address: Address) -> None:
        """The peer could not be dialled there just now. Only then is a detour tried: its hello
        would end a direct connection that was made meanwhile."""
        self._unreached.add(address)
        is_free = self.task is None or self.task.done()
        if is_free and self._unreached.issuperset(self._peer.addresses):
            self.task = asyncio.create_task(self._try(), name=f"detour to lane {self._peer.lane}")

    def end(self) -> None:
        if self.task is not None:
            self.task.cancel()
        if self._peer.detour is not None:
            self._lost(self._peer.detour)

    async def _try(self) -> None:
        if thirds := self._thirds():
            third = thirds[self._attempts % len(thirds)]
            self._attempts += 1
            # Why the peer is not reached is told by those who dial it directly.
            with suppress(OSError, Refused, TlsError, FrameError):
                await self._use(*third)
            await asyncio.sleep(AGAIN_SECONDS)

    def _thirds(self) -> list[tuple[int, Address]]:
        """Their lanes and addresses, the nearest first. What is for a peer that is reached by TLS
        goes to nobody without it."""
        needs_tls = any(address.is_secure for address in self._peer.addresses)
        found = [
            (way.least_trip() or 0.0, third.lane, address)
            for third in self._ports.peers.values()
            for way in third.outgoing.values()
            if way.passes_on and (address := third.reached_at[way.way]).is_secure == needs_tls
        ]
        return [(lane, address) for _, lane, address in sorted(found)]

    async def _use(self, third: int, address: Address) -> None:
        """For as long as it lasts."""
        peer = self._peer
        outgoing = Outgoing(self._ports.own(), peer.lane, self._lost, is_detour=True)
        try:
            async with asyncio.timeout(HANDSHAKE_SECONDS):
                await dial(outgoing, address, self._ports.tls)
                await outgoing.shaken()
            if not outgoing.lost.is_set():
                peer.use_detour(outgoing)
                _log.warning("peer.detour lane=%d through_lane=%d", peer.lane, third)
                self._ports.up(peer)
                await outgoing.lost.wait()
        finally:
            outgoing.abort()

    def _lost(self, outgoing: Outgoing) -> None:
        if self._peer.detour is outgoing:
            self._peer.use_detour(None)
            _log.info("peer.detour_ended lane=%d", self._peer.lane)
            self._ports.down(self._peer)
