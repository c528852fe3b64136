"""What the mesh knows of one other replica: where it is, and the connections with it."""

import asyncio
import secrets
from collections.abc import Iterable, Sequence
from typing import NamedTuple

from racos.transport.connection import HANDSHAKE_SECONDS, Incoming, Outgoing
from racos.transport.handshake import Address, Joining, parse_url, unconnected
from racos.transport.link import FrameHandler
from racos.transport.twofold import Arrivals, Sink, Twofold

__all__ = ["WAYS", "Peer", "PeerStatistics"]

WAYS = (0, 1)  # connections each way: the second one only over another network
_FIRST_SECONDS = 0.5  # for one of several addresses to answer; twice as long after each failure


class PeerStatistics(NamedTuple):
    """Counters of one peer since the start. Bytes count on each network, and frames where they are
    received."""

    lane: int
    up: bool
    attempts: int  # to connect
    connects: int
    frames_sent: int
    bytes_sent: int
    frames_dropped: int  # send returned False
    queued_bytes: int
    frames_received: int
    bytes_received: int
    losses: int  # times that it went down
    broken: int  # connections from it that ended
    round_trip: float | None  # seconds, as the kernel sees it
    networks: int  # by which it is reached now, two at most
    lacks_network: bool  # it has told of another one, by which it is not reached
    by_detour: bool = False  # it is reached through a third member


class Peer:
    """One remote replica and the connections with it."""

    def __init__(self, lane: int, urls: Sequence[str], has_tls: bool) -> None:
        self.lane = lane
        self._urls = tuple(urls)  # as this replica was told them
        self._has_tls = has_tls
        self.addresses = self._usable(urls)
        self._told: list[Address] = []  # by itself: these are all in use
        self._same: set[tuple[str, Address]] = set()  # own address, and what leaves from there, too
        self.failures = [0, 0]  # to connect, by way; says whose turn it is of the addresses
        self.sink: Sink | None = None  # where frames go, if it is connected
        self.outgoing: dict[int, Outgoing] = {}  # by way, once shaken
        self.reached_at: dict[int, Address] = {}  # likewise
        self.detour: Outgoing | None = None  # only while there are none of these
        self._twofold: Twofold | None = None  # once there were two
        self.incoming: dict[int, Incoming] = {}  # by way
        self._arrivals: Arrivals | None = None  # likewise
        self._token = 0  # of the present connections from there
        self.up = False  # as last told to the owner
        self.wakes = [asyncio.Event() for _ in WAYS]  # a sign of life: dial now
        self.changes = [asyncio.Event() for _ in WAYS]  # look again whether there is what to dial
        self.dialers: dict[int, asyncio.Task[None]] = {}  # by way
        self.attempts = 0
        self.connects = 0
        self.frames_sent = 0
        self.bytes_sent = 0
        self.frames_dropped = 0
        self.frames_received = 0  # on connections that ended
        self.bytes_received = 0
        self._seen = 0, 0  # frames and bytes, by `is_amid_frame`
        self.losses = 0
        self.broken = 0

    def is_amid_frame(self) -> bool:
        """Whether bytes have come since the last call, and have not made a frame whole."""
        frames = size = 0
        for incoming in self.incoming.values():
            frames += 1 + incoming.frames_received  # the hello is one, too
            size += incoming.bytes_received
        before, self._seen = self._seen, (frames, size)
        return frames == before[0] and size > before[1]

    def move_to(self, lane: int) -> None:
        """It has another number now, and its connections with it."""
        self.lane = lane
        for incoming in self.incoming.values():
            incoming.lane = lane
        for outgoing in self.outgoing.values():
            outgoing.lane = lane

    # -- where it is -------------------------------------------------------------------------------

    def move(self, urls: Sequence[str]) -> None:
        """Look for it there first, as it says so itself."""
        self.addresses = self._usable(dict.fromkeys((*urls, *self._urls)))
        told = self._usable(urls)
        if told != self._told:
            self._told = told
            self._same.clear()
        self.failures = [0, 0]

    def succeed(self, urls: Sequence[str]) -> None:
        """Another member is there now; nobody if there are no URLs."""
        self._urls = tuple(urls)
        self.addresses = self._usable(urls)
        self._told = []
        self.failures = [0, 0]
        self.signs_of_life()

    def _usable(self, urls: Iterable[str]) -> list[Address]:
        """Where it can be dialled from here. One that is reached by TLS is never dialled without:
        nobody who holds its other address should be sent anything."""
        addresses = [parse_url(url) for url in urls]
        fitting = [address for address in addresses if address.is_secure == self._has_tls]
        return fitting or addresses

    @property
    def has_networks(self) -> bool:
        """Whether it may be reached by more than one."""
        return len({address.host for address in self._told}) > 1

    def next_address(self, way: int) -> Address | None:
        """Where to dial now: any address in turn for the first connection, one that may lead over
        another network for the second. None if there is nothing to dial."""
        choice = self.addresses
        if self.outgoing:
            (other,) = self.outgoing.values()
            taken = self.reached_at[other.way]
            choice = [
                address
                for address in self._told
                if other.token
                and address.host != taken.host
                and (other.leaves_from, address) not in self._same
            ]
        elif way:
            return None
        return choice[self.failures[way] % len(choice)] if choice else None

    def patience(self, way: int) -> float:
        """Seconds for the next address to answer: not all, if another one may do so at once, or if
        the network may be back any moment."""
        for other in self.outgoing.values():
            return min(HANDSHAKE_SECONDS, max(_FIRST_SECONDS, 6 * (other.round_trip() or 0.0)))
        if len(self.addresses) < 2:
            return HANDSHAKE_SECONDS
        return min(HANDSHAKE_SECONDS, _FIRST_SECONDS * 2.0 ** min(self.failures[way], 8))

    def is_same_network(self, address: Address) -> None:
        """It leaves this machine as the present connection does: a second one is of no use."""
        for other in self.outgoing.values():
            self._same.add((other.leaves_from, address))

    def signs_of_life(self) -> None:
        for wake in self.wakes:
            wake.set()
        self._changed()

    def _changed(self) -> None:
        for change in self.changes:
            change.set()

    # -- connections to it -------------------------------------------------------------------------

    def connected(self, outgoing: Outgoing, address: Address) -> None:
        """This one has been welcomed."""
        self.reached_at[outgoing.way] = address
        if self.outgoing:
            if self._twofold is None:
                self._twofold = Twofold()
                for other in self.outgoing.values():
                    self._twofold.add(other)
            self._twofold.add(outgoing)
        self.outgoing[outgoing.way] = outgoing
        self.sink = self._twofold or outgoing.transport
        self._changed()

    def use_detour(self, detour: Outgoing | None) -> None:
        assert not self.outgoing, "it ends before a direct connection is used"
        self.detour = detour
        self.sink = detour.transport if detour else None

    def disconnected(self, outgoing: Outgoing) -> bool:
        """Whether it was one of them."""
        if self.outgoing.get(outgoing.way) is not outgoing:
            return False
        del self.outgoing[outgoing.way]
        self._changed()
        if self.outgoing:
            assert self._twofold is not None, "there were two"
            self._twofold.remove(outgoing)
            return True
        self.sink = None
        if self._twofold is not None:
            self.bytes_sent += self._twofold.copied_bytes
            self._twofold.close()
            self._twofold = None
        return True

    # -- connections from it -----------------------------------------------------------------------

    def admit(self, incoming: Incoming) -> int:
        """The first connection from there, if none of the former ones is left. Its token."""
        assert not self.incoming, "they are ended first"
        self.incoming[0] = incoming
        self._token = secrets.randbits(64) | 1
        return self._token

    def join(self, incoming: Incoming, joins: Joining, on_frame: FrameHandler) -> int:
        """One that joins another. Raises Refused if that is gone."""
        if not self.incoming or joins.token != self._token:
            raise unconnected()
        if self._arrivals is None:
            self._arrivals = Arrivals(on_frame)
            for other in self.incoming.values():
                self._arrivals.add(other)
        replaced = self.incoming.get(joins.way)
        self.incoming[joins.way] = incoming
        self._arrivals.add(incoming)
        if replaced is not None:
            # Dialled anew before we noticed that the old connection was gone.
            replaced.transport.abort()
            self._count(replaced)
        return self._token

    def ended(self, incoming: Incoming) -> bool:
        """Whether it was one of them."""
        way = incoming.joins.way if incoming.joins else 0
        if self.incoming.get(way) is not incoming:
            return False
        del self.incoming[way]
        self._count(incoming)
        if self._arrivals is not None and not self.incoming:
            self._arrivals.close()
            self._arrivals = None
        return True

    def _count(self, incoming: Incoming) -> None:
        """It has ended."""
        self.broken += 1
        self.frames_received += incoming.frames_received
        self.bytes_received += incoming.bytes_received
        if self._arrivals is not None:
            self._arrivals.remove(incoming)

    def statistics(self) -> PeerStatistics:
        now, ways = self.incoming.values(), self.outgoing.values()
        queues = [self.detour] if self.detour else ways
        return PeerStatistics(
            lane=self.lane,
            up=self.up,
            attempts=self.attempts,
            connects=self.connects,
            frames_sent=self.frames_sent,
            bytes_sent=self.bytes_sent + (self._twofold.copied_bytes if self._twofold else 0),
            frames_dropped=self.frames_dropped,
            queued_bytes=sum([way.transport.get_write_buffer_size() for way in queues]),
            frames_received=self.frames_received + sum([each.frames_received for each in now]),
            bytes_received=self.bytes_received + sum([each.bytes_received for each in now]),
            losses=self.losses,
            broken=self.broken,
            round_trip=min(
                [trip for way in ways if (trip := way.round_trip()) is not None], default=None
            ),
            networks=len(ways),
            lacks_network=len(ways) == 1 and self.next_address(0) is not None,
            by_detour=self.detour is not None,
        )
