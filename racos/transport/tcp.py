"""The mesh: every replica connected to every other one over TCP.

Each replica dials all others; a dialled connection sends, an accepted one receives. A broken one is
dialled again at once, then with a back-off up to half a second; a peer that dials us is dialled
back without waiting. A peer that says that it is reached by several networks has a second
connection each way, over another network than the first: see `racos.transport.twofold`. One that
cannot be reached is sought through the others meanwhile: see `racos.transport.detour`.
"""

import asyncio
import logging
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from typing import NamedTuple

from racos.hosts import with_port
from racos.listeners import Place, open_listener, places_of, stop_listening
from racos.lookups import is_looked_up
from racos.rarely import RareLog
from racos.tls.credentials import Credentials
from racos.tls.reasons import TlsError
from racos.tls.stream import TlsStream
from racos.transport.connection import (
    Incoming,
    IncomingEvents,
    Outgoing,
    SameNetwork,
    dial,
)
from racos.transport.detour import Detour, Ports
from racos.transport.frame import FRAME_BYTES_MAX, HEAD_BYTES, Buffer, FrameError, encode
from racos.transport.handshake import (
    Address,
    Joining,
    MutualRefusal,
    Refused,
    Removed,
    Self,
    Unconnected,
    parse_url,
    refusal,
)
from racos.transport.link import FrameHandler, LaneHandler
from racos.transport.passage import Passages
from racos.transport.peer import Peer, PeerStatistics

__all__ = ["Mesh", "PeerStatistics", "Statistics"]

_BACKOFF_SECONDS_MIN = 0.02
_BACKOFF_SECONDS_MAX = 0.5
# A connection that held this long was good: the next loss is dialled again at once.
_STABLE_SECONDS = 1.0
_UNKNOWN_CONNECTIONS_MAX = 64  # accepted, hello not seen yet
_BACKLOG = 100  # connections that wait to be accepted
_CLOSE_SECONDS = 1.0

_log = logging.getLogger(__name__)


class Statistics(NamedTuple):
    peers: tuple[PeerStatistics, ...]


class Mesh:
    """Implements `racos.transport.link.Link` over TCP; belongs to one event loop.

    `on_up(lane)` means frames can be sent; `on_down(lane)` that either direction broke. They
    alternate for each lane, starting with up. What was queued when a connection broke is lost.
    """

    def __init__(
        self,
        *,
        lane: int,
        cluster_id: int,
        member_ids: Sequence[int],
        listen: Sequence[str],
        peers: Mapping[int, Sequence[str]],
        on_frame: FrameHandler,
        on_up: LaneHandler,
        on_down: LaneHandler,
        on_urls: Callable[[int, tuple[str, ...]], None] = lambda _lane, _urls: None,
        on_removed: Callable[[], None] = lambda: None,
        on_question: Callable[[tuple[str, ...]], bytes] = lambda _urls: b"",
        on_stranger: Callable[[int, tuple[str, ...]], None] = lambda _id, _urls: None,
        advertise: Sequence[str] = (),
        window: int = 0,
        data_fragments: Callable[[], int] = lambda: 0,
        origin: int = 0,
        on_origin: Callable[[int], bool] = lambda _origin: False,
        queue_bytes_max: int = 64 << 20,
        frame_bytes_max: int = FRAME_BYTES_MAX,
        tls: Credentials | None = None,
    ) -> None:
        """`member_ids` by lane, 0 where nobody is; urls are http://host:port, several per peer are
        tried in turn. `advertise` is told to the peers; what they tell is tried first, and used
        together if it leads over two networks; `on_urls(lane, urls)` hears of it. https:// urls
        need `tls`.

        `on_removed`: a peer says that this member has left.
        `on_question(urls)`: what a new member that is reached there has to know; b"" if nobody is.
        `on_stranger(id, urls)`: one that is no peer here has called, and is reached there.
        `on_origin(origin)`: a peer has one, and this member has none; whether it takes that one.

        `queue_bytes_max` bounds what waits for one peer. ValueError for a bad url.
        """
        if set(peers) | {lane} != set(range(len(member_ids))):
            raise ValueError(f"peers {sorted(peers)} do not match {len(member_ids)} members")
        # Connections look into these lists when they shake hands.
        self._member_ids = list(member_ids)
        self._advertise = list(advertise)
        self._removed: list[int] = []
        self._own = Self(
            cluster_id,
            lane,
            self._member_ids,
            window,
            self._advertise,
            self._removed,
            data_fragments,
            self._settle_origin,
            member_ids[lane],
        )
        self._origin = origin
        self._on_origin = on_origin
        self._tls = tls
        self._listen = {url: parse_url(url) for url in listen}
        self._peers = {
            other: Peer(other, urls, tls is not None)
            for other, urls in peers.items()
            if other != lane
        }
        self._on_frame = on_frame
        self._on_up = on_up
        self._on_down = on_down
        self._on_urls = on_urls
        self._on_removed = on_removed
        self._on_question = on_question
        self._on_stranger = on_stranger
        self._queue_bytes_max = queue_bytes_max
        self._frame_bytes_max = frame_bytes_max
        self._servers: list[asyncio.Server] = []
        self._is_started = False
        self._accepted: set[Incoming] = set()
        self._dialled: set[Outgoing] = set()
        self._detours: dict[Peer, Detour] = {}
        self._passages = Passages(tls, queue_bytes_max)
        self._disconnected = asyncio.Event()  # set when a connection ended
        self._closing = False
        self._notices = RareLog(_log)

    def testify(
        self, testimony: Callable[[int], bytes], on_testimony: Callable[[int, bytes], bool]
    ) -> None:
        """Before `start`: see `Self`."""
        self._own = self._own._replace(testimony=testimony, on_testimony=on_testimony)

    async def start(self) -> None:
        """Listen, and begin to dial. OSError names the url that cannot be listened on."""
        places: dict[str, list[Place]] = {}
        try:
            for url, address in self._listen.items():
                places[url] = await places_of(address.host, address.port)
            firsts = [first for first, *_ in places.values()]
            for url, (first, *_) in places.items():
                await self._serve(url, first, firsts)
        except OSError as error:
            await self.close()
            reason = (error.strerror or str(error)).lower()
            raise OSError(error.errno, f"cannot listen for peers on {url}: {reason}") from None
        for url, (_, *further) in places.items():
            for place in further:
                with suppress(OSError):  # containers without IPv6 know localhost as ::1, too
                    await self._serve(url, place, firsts)
        self._is_started = True
        for peer in self._peers.values():
            self._start_dialer(peer, 0)

    async def _serve(self, url: str, place: Place, beside: Iterable[Place]) -> None:
        accept = self._accept_secure if self._listen[url].is_secure else self._accept
        listener = open_listener(place, beside, _BACKLOG)
        loop = asyncio.get_running_loop()
        self._servers.append(await loop.create_server(accept, sock=listener, backlog=_BACKLOG))

    def _start_dialer(self, peer: Peer, way: int) -> None:
        task = asyncio.get_running_loop().create_task(
            self._dial(peer, way), name=f"dial lane {peer.lane}"
        )
        task.add_done_callback(_report_failure)
        peer.dialers[way] = task

    async def close(self) -> None:
        """Close everything, within seconds; no callback is called any more."""
        self._closing = True
        dialers = [task for peer in self._peers.values() for task in peer.dialers.values()]
        dialers += [detour.task for detour in self._detours.values() if detour.task]
        for task in dialers:
            task.cancel()
        await asyncio.gather(*dialers, return_exceptions=True)
        await stop_listening(self._servers)
        for incoming in list(self._accepted):
            incoming.transport.abort()
        for outgoing in list(self._dialled):
            outgoing.transport.close()  # after what is queued
        with suppress(TimeoutError):
            await self._wait_disconnected()
        for outgoing in list(self._dialled):
            outgoing.transport.abort()
        with suppress(TimeoutError):
            await self._wait_disconnected()
            async with asyncio.timeout(_CLOSE_SECONDS):
                await asyncio.gather(*(server.wait_closed() for server in self._servers))

    def send(self, lane: int, header: bytes, blobs: Sequence[Buffer] = ()) -> bool:
        """Queue a frame for a peer. False, and nothing queued, if it is down or its queue full.

        Never blocks. The buffers are not copied: do not change them afterwards.
        """
        peer = self._peers.get(lane)
        if peer is None:
            return False  # it has left
        size = HEAD_BYTES + len(header)
        for blob in blobs:
            size += 4 + len(blob)
        sink = peer.sink
        if sink is None or sink.get_write_buffer_size() + size > self._queue_bytes_max:
            peer.frames_dropped += 1
            return False
        sink.writelines(encode(header, blobs))
        peer.frames_sent += 1
        peer.bytes_sent += size
        return True

    def send_to_member(self, member_id: int, header: bytes) -> bool:
        """As `send`; for one that is down it does not count as dropped."""
        lanes = [lane for lane in self.up() if self._member_ids[lane] == member_id]
        return bool(lanes) and self.send(lanes[0], header)

    def occupy(self, lane: int, member_id: int, urls: Sequence[str]) -> None:
        """That member is in the lane from now on (0: nobody), and is reached there. Connections
        with another one are closed. Of the own lane only the urls change, which the peers hear at
        the next handshake."""
        if lane == self._own.lane:
            self._advertise[:] = urls
            return
        peer = self._peers[lane]
        is_another = member_id != self._member_ids[lane]
        self._member_ids[lane] = member_id
        if not is_another:
            peer.move(urls)  # it may not be there yet
            self._use_networks(peer)
        else:
            peer.succeed(urls)
            self._end_incoming(peer)
            self._end_outgoing(peer)
            self._tell_down(peer)

    def arrange(self, lane: int, members: Sequence[tuple[int, Sequence[str]]]) -> None:
        """The members by lane, with their URLs, and the own lane, are these from now on.

        Connections with those who stay go on, under their new numbers; whoever is up under another
        one than before goes down, and up again.
        """
        known = {self._member_ids[peer.lane]: peer for peer in self._peers.values()}
        known.pop(0, None)
        peers = {
            number: known.get(id_) or Peer(number, urls, self._tls is not None)
            for number, (id_, urls) in enumerate(members)
            if number != lane
        }
        moved = [peer for number, peer in peers.items() if peer.lane != number and peer.up]
        for peer in moved:
            self._tell_down(peer)
        for peer in self._peers.values():
            if peer not in peers.values():
                self._dismiss(peer)
        self._member_ids[:] = [id_ for id_, _ in members]
        self._advertise[:] = members[lane][1]
        self._own = self._own._replace(lane=lane)
        self._peers.clear()  # detours look into it
        self._peers.update(peers)
        for number, peer in peers.items():
            peer.move_to(number)
            if not peer.dialers and self._is_started and not self._closing:
                self._start_dialer(peer, 0)
        for peer in moved:
            if peer.sink is not None:
                self._tell_up(peer)

    def _dismiss(self, peer: Peer) -> None:
        """It is no member any more."""
        for dialer in peer.dialers.values():
            dialer.cancel()
        peer.dialers.clear()
        self._tell_down(peer)
        self._end_incoming(peer)
        self._end_outgoing(peer)

    def up(self) -> list[int]:
        """Lanes to which frames can be sent."""
        return [lane for lane, peer in self._peers.items() if peer.up]

    def amid_frames(self) -> list[int]:
        """Lanes from which only a part of one frame has come since the last call."""
        return [lane for lane, peer in self._peers.items() if peer.is_amid_frame()]

    def backed_up(self) -> list[int]:
        """Lanes for which bytes wait for the network."""
        return [
            lane
            for lane, peer in self._peers.items()
            if any(way.has_backlog() for way in peer.outgoing.values())
        ]

    def round_trips(self) -> dict[int, float]:
        """Seconds by lane, on the shortest way, as far as the kernel knows them."""
        found = {}
        for lane, peer in self._peers.items():
            trips = [way.least_trip() for way in peer.outgoing.values()]
            if known := [trip for trip in trips if trip is not None]:
                found[lane] = min(known)
        return found

    def dismiss(self, removed: Iterable[int]) -> None:
        """These have left the cluster, and are told so when they come."""
        self._removed[:] = removed

    def statistics(self) -> Statistics:
        return Statistics(tuple(peer.statistics() for peer in self._peers.values()))

    async def _wait_disconnected(self) -> None:
        async with asyncio.timeout(_CLOSE_SECONDS):
            while self._accepted or self._dialled:
                self._disconnected.clear()
                await self._disconnected.wait()

    def _use_networks(self, peer: Peer) -> None:
        """Begin to look for a second network, or look again."""
        if peer.has_networks and 1 not in peer.dialers and not self._closing:
            self._start_dialer(peer, 1)
        peer.signs_of_life()

    async def _dial(self, peer: Peer, way: int) -> None:
        """Keep this connection to `peer`, for ever."""
        loop = asyncio.get_running_loop()
        wake = peer.wakes[way]
        backoff = 0.0
        while True:
            started = loop.time()
            outgoing = await self._connect(peer, way)
            if outgoing is not None:
                await outgoing.lost.wait()
                if loop.time() - started > _STABLE_SECONDS:
                    backoff = 0.0
            with suppress(TimeoutError):
                async with asyncio.timeout(backoff):  # `wait_for` can lose the end (gh-86296)
                    await wake.wait()
            wake.clear()
            backoff = min(max(2 * backoff, _BACKOFF_SECONDS_MIN), _BACKOFF_SECONDS_MAX)

    async def _connect(self, peer: Peer, way: int) -> Outgoing | None:
        """A shaken connection, already announced; None if it could not be had."""
        while not self._member_ids[peer.lane] or (address := peer.next_address(way)) is None:
            peer.changes[way].clear()
            await peer.changes[way].wait()
        member_id = self._member_ids[peer.lane]
        first = next(iter(peer.outgoing.values()), None)  # that this one is to join
        peer.attempts += 1
        subject = f"lane={peer.lane} address={with_port(address.host, address.port)}"
        outgoing: Outgoing | None = None
        shaken = False
        try:
            async with asyncio.timeout(peer.patience(way)):
                outgoing = await self._open(peer, way, address, first)
                if not outgoing.lost.is_set():
                    self._dialled.add(outgoing)
                await outgoing.shaken()
            shaken = not outgoing.lost.is_set() and member_id == self._member_ids[peer.lane]
            shaken = shaken and (first is None or not first.lost.is_set())
        except SameNetwork:
            peer.is_same_network(address)
        except Unconnected:
            self._end_outgoing(peer)  # nobody hears there any more
        except (Refused, TlsError) as error:
            self._end_detour(peer)  # it is no way around a refusal
            await self._refused(subject, error)
        except FrameError as error:
            self._tell_refused(f"{subject} peer sent bad bytes: {error}")
        except OSError as error:
            whose = " from the name service" if is_looked_up(address.host) else ""
            reason = error.strerror or str(error) or f"no answer{whose} in time"
            self._notices.tell(logging.INFO, subject, f"peer.unreachable {subject} {reason}")
            if outgoing is None:  # else the network has done its part
                self._seek_detour(peer, address)
        finally:
            if outgoing is not None and not shaken:
                outgoing.transport.abort()
                await outgoing.lost.wait()
        if outgoing is None or not shaken:
            peer.failures[way] += 1
            return None
        outgoing.lane = peer.lane  # it may have another number by now
        self._end_detour(peer)
        peer.connected(outgoing, address)
        peer.connects += 1
        if first is not None:
            _log.info("peer.network_up %s", subject)
        self._tell_up(peer)
        return outgoing

    async def _refused(self, subject: str, error: Exception) -> None:
        self._tell_refused(f"{subject} peer {error}")
        if isinstance(error, Removed):
            self._on_removed()
        elif isinstance(error, MutualRefusal):
            # Each takes the other's call for a sign of life, and would call back at once for ever.
            await asyncio.sleep(_BACKOFF_SECONDS_MAX)

    def _tell_refused(self, what: str) -> None:
        # Each reason for itself: that it was only away before must not hide what is wrong now.
        self._notices.tell(logging.WARNING, what, f"peer.refused {what}")

    async def _open(
        self, peer: Peer, way: int, address: Address, first: Outgoing | None
    ) -> Outgoing:
        """A connection whose handshakes have begun. Raises OSError."""
        joins = Joining(first.token, way) if first else None
        but_from = first.leaves_from if first else ""
        outgoing = Outgoing(self._own_now(), peer.lane, self._outgoing_lost, joins, but_from)
        await dial(outgoing, address, self._tls)
        return outgoing

    def _own_now(self) -> Self:
        """With the lanes as they are: a peer may have another one before it answers."""
        return self._own._replace(member_ids=tuple(self._member_ids))

    def _seek_detour(self, peer: Peer, unreached: Address) -> None:
        if not peer.outgoing and self._member_ids[peer.lane]:
            ports = Ports(self._own_now, self._peers, self._tls, self._tell_up, self._tell_down)
            self._detours.setdefault(peer, Detour(peer, ports)).unreached(unreached)

    def _end_detour(self, peer: Peer) -> None:
        if peer in self._detours:
            self._detours.pop(peer).end()

    def _accept_secure(self) -> TlsStream:
        assert self._tls is not None, "the configuration has certificates for secure URLs"
        return TlsStream(
            self._tls.accepting(),
            self._accept(),
            verify=self._tls.verify_dialler,
            refused=self._incoming_refused,
            turnstile=self._tls.turnstile,
            farewell=lambda reason: b"".join(encode(refusal(reason))),
        )

    def _accept(self) -> Incoming:
        return Incoming(
            self._own,
            self._on_frame,
            IncomingEvents(
                opened=self._incoming_opened,
                admitted=self._incoming_admitted,
                refused=self._incoming_refused,
                lost=self._incoming_lost,
                asked=self._on_question,
                passing=self._incoming_passing,
                stranger=self._on_stranger,
            ),
            self._frame_bytes_max,
        )

    def _incoming_opened(self, incoming: Incoming) -> None:
        unknown = sum(other.lane is None for other in self._accepted)
        self._accepted.add(incoming)  # until it is lost, which `close` waits for
        if self._closing or unknown >= _UNKNOWN_CONNECTIONS_MAX:
            incoming.transport.abort()

    def _settle_origin(self, theirs: int) -> int:
        """The own one, after a peer has told its."""
        if theirs and not self._origin and self._on_origin(theirs):
            self._origin = theirs
            for peer in self._peers.values():  # who was let in so far has none
                self._end_incoming(peer)
                self._end_outgoing(peer)
            for outgoing in list(self._dialled):  # nor has who is about to answer
                outgoing.transport.abort()
        return self._origin

    def _incoming_admitted(self, incoming: Incoming) -> int:
        assert incoming.lane is not None
        peer = self._peers[incoming.lane]
        if incoming.joins is not None:
            return peer.join(incoming, incoming.joins, self._on_frame)
        # The peer may have dialled anew before we noticed that its old connection was gone.
        self._end_incoming(peer)
        token = peer.admit(incoming)
        if incoming.urls:
            peer.move(incoming.urls)
            self._on_urls(peer.lane, incoming.urls)
        self._use_networks(peer)
        if peer.sink is not None:
            self._tell_up(peer)
        return token

    def _incoming_passing(self, incoming: Incoming, hello: bytes, source: int, target: int) -> bool:
        return self._passages.open(incoming, hello, self._peers[source], self._peers[target])

    def _incoming_refused(self, host: str, reason: str) -> None:
        subject = f"from={host} peer {reason}"
        self._notices.tell(logging.WARNING, subject, f"peer.rejected {subject}")

    def _incoming_lost(self, incoming: Incoming) -> None:
        self._accepted.discard(incoming)
        self._passages.ended(incoming)
        self._disconnected.set()
        peer = None if incoming.lane is None else self._peers.get(incoming.lane)
        if peer is not None and peer.ended(incoming) and not peer.incoming:
            self._tell_down(peer)

    def _end_incoming(self, peer: Peer) -> None:
        for incoming in list(peer.incoming.values()):
            incoming.transport.abort()
            peer.ended(incoming)
            self._tell_down(peer)

    def _outgoing_lost(self, outgoing: Outgoing) -> None:
        self._dialled.discard(outgoing)
        self._disconnected.set()
        peer = self._peers.get(outgoing.lane)
        if peer is not None and peer.disconnected(outgoing):
            if not peer.outgoing:
                self._tell_down(peer)
            else:
                address = with_port(*peer.reached_at[outgoing.way][:2])
                _log.info("peer.network_down lane=%d address=%s", peer.lane, address)

    def _end_outgoing(self, peer: Peer) -> None:
        self._end_detour(peer)
        for outgoing in list(peer.outgoing.values()):
            outgoing.transport.abort()
            peer.disconnected(outgoing)
            self._tell_down(peer)

    def _tell_up(self, peer: Peer) -> None:
        if not peer.up and not self._closing:
            peer.up = True
            _log.info("peer.up lane=%d", peer.lane)
            self._on_up(peer.lane)

    def _tell_down(self, peer: Peer) -> None:
        if peer.up and not self._closing:
            peer.up = False
            peer.losses += 1
            _log.info("peer.down lane=%d", peer.lane)
            self._on_down(peer.lane)


def _report_failure(dialer: asyncio.Task[None]) -> None:
    """A dialer ends only by an error of ours: say so at once, not when it is collected."""
    if not dialer.cancelled() and (error := dialer.exception()) is not None:
        dialer.get_loop().call_exception_handler(
            {"message": f"{dialer.get_name()} failed", "exception": error, "task": dialer}
        )
