"""One TCP connection between replicas: dialled to send, or accepted to receive.

A connection begins with a handshake frame each way and carries frames in one direction only, so
that each direction is watched, bounded and replaced on its own. Only what concerns the connection
itself may come back: see `racos.transport.twofold`.
"""

import asyncio
import socket
from collections import deque
from collections.abc import Callable, Sequence
from contextlib import suppress
from struct import Struct
from typing import NamedTuple, cast

from racos.listeners import other_end
from racos.lookups import addresses_of
from racos.tls.credentials import Credentials
from racos.tls.reasons import TlsError
from racos.tls.stream import TlsStream
from racos.transport.frame import Decoder, Frame, FrameError, encode
from racos.transport.handshake import (
    HANDSHAKE_BYTES_MAX,
    Address,
    Joining,
    Refused,
    Self,
    Stranger,
    answer_to,
    asked_urls,
    check_answer,
    enclosed_hello,
    joining,
    passes_on,
    question,
    refusal,
    told_urls,
)
from racos.transport.link import FrameHandler

__all__ = [
    "HANDSHAKE_SECONDS",
    "Asking",
    "Incoming",
    "IncomingEvents",
    "Onward",
    "Outgoing",
    "SameNetwork",
    "dial",
]

HANDSHAKE_SECONDS = 2.0
ANSWER_BYTES_MAX = 64 << 10
# A peer that vanished without closing is noticed after about five seconds, idle or not.
_UNACKNOWLEDGED_MS_MAX = 5000
# Of two connections with one peer. It costs nothing to give one up, and a new one is there as soon
# as the network is back: the old one would wait for its next retransmission. They differ, so that a
# peer that is paused, and takes nothing, does not lose both.
_UNACKNOWLEDGED_MS_OF_TWO = (1000, 2000)
_KEEPALIVE_IDLE_SECONDS = 2
_KEEPALIVE_INTERVAL_SECONDS = 1
_KEEPALIVE_PROBES = 3
# Beyond a round trip, until a lost packet is sent again. Every round needs a word of every member,
# so all wait for that: by Linux's default for 200 ms.
_RESEND_MICROS_MIN = 20_000
_TCP_RTO_MIN_US, _TCP_DELACK_MAX_US = 45, 46
# Of Linux's struct tcp_info: rtt and min_rtt, in microseconds; snd_mss, unacked, notsent_bytes
# and snd_wnd.
_INFO_RTT = Struct("=68xI")
_INFO_MIN_RTT = Struct("=148xI")
_INFO_BACKLOG = Struct("=16xI4xI116xI80xI")
_UNKNOWN = 0xFFFFFFFF

_silent: deque[str] = deque(maxlen=64)  # addresses that gave no answer in time, the latest last


class SameNetwork(OSError):
    """A second connection would leave this machine as the first one does."""


class _Connection(asyncio.BufferedProtocol):
    """What both kinds share: the socket's options, and receiving into the decoder's buffer."""

    transport: asyncio.Transport

    def __init__(self) -> None:
        self._decoder = Decoder(HANDSHAKE_BYTES_MAX)
        self.bytes_received = 0

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        # uvloop's transports are not subclasses of asyncio's, though they do the same.
        self.transport = cast("asyncio.Transport", transport)
        _tune(transport.get_extra_info("socket"))

    @property
    def is_open(self) -> bool:
        return hasattr(self, "transport") and not self.transport.is_closing()

    def abort(self) -> None:
        """Whether or not it was ever made."""
        if self.is_open:
            self.transport.abort()

    def get_buffer(self, sizehint: int) -> memoryview:  # noqa: ARG002 - the decoder knows better
        return self._decoder.buffer()

    def buffer_updated(self, nbytes: int) -> None:
        self.bytes_received += nbytes
        try:
            for frame in self._decoder.received(nbytes):
                self._handle(frame)
        except (FrameError, Refused) as error:
            self._reject(error)

    def _handle(self, frame: Frame) -> None:
        raise NotImplementedError

    def _reject(self, error: Exception) -> None:
        raise NotImplementedError


def _given_up[T]() -> asyncio.Future[T]:
    """In the place of one that has failed. The frames of its exception know the connection: with
    its buffers it would wait for a collection, each time that a member is dialled in vain."""
    future: asyncio.Future[T] = asyncio.get_running_loop().create_future()
    future.cancel()
    return future


class Outgoing(_Connection):
    """The dialling end."""

    def __init__(
        self,
        own: Self,
        lane: int,
        on_lost: Callable[[Outgoing], None],
        joins: Joining | None = None,
        but_from: str = "",
        is_detour: bool = False,
    ) -> None:
        """`joins`: another connection with the same peer, which leaves from the address
        `but_from`. `is_detour`: it is a third member that is dialled."""
        super().__init__()
        self._own = own
        self.lane = lane
        self._on_lost = on_lost
        self._joins = joins
        self._but_from = but_from
        self._is_detour = is_detour
        self.passes_on = False  # the peer would, for a detour
        self.way = joins.way if joins else 0
        self.token = 0  # as the peer names this connection; 0 if it takes no second one
        self.on_word: Callable[[bytes], None] | None = None  # what comes back
        loop = asyncio.get_running_loop()
        self._shaken: asyncio.Future[None] = loop.create_future()
        self.lost = asyncio.Event()

    async def shaken(self) -> None:
        """Until the peer has welcomed us. Raises why it has not."""
        try:
            await self._shaken
        except Exception:
            self._shaken = _given_up()
            raise

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        super().connection_made(transport)
        if self._joins is not None and self.leaves_from == self._but_from:
            self._reject(SameNetwork("is reached by the same network"))
            return
        own, lane = self._own, self.lane
        hello = own.detour(lane) if self._is_detour else own.hello(lane, self._joins)
        self.transport.writelines(encode(hello))

    @property
    def leaves_from(self) -> str:
        """This machine's address on it, which tells networks apart."""
        return str((self.transport.get_extra_info("sockname") or ("",))[0])

    def is_one_of_two(self, yes: bool) -> None:
        """Whether another connection carries the same."""
        longest = _UNACKNOWLEDGED_MS_OF_TWO[self.way] if yes else _UNACKNOWLEDGED_MS_MAX
        known = self.transport.get_extra_info("socket")
        with suppress(OSError):  # it is closed
            known.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, longest)

    def has_backlog(self) -> bool:
        """Whether bytes wait for the network: they are not sent though the peer has room for
        them. If it has none, it is only too busy to read."""
        segment, unacknowledged, unsent, window = self._info(_INFO_BACKLOG) or (0, 0, 0, 0)
        return unsent > 0 and window > (unacknowledged + 1) * segment

    def round_trip(self) -> float | None:
        """Seconds until the peer's kernel acknowledges, smoothed; None if that is not known."""
        info = self._info(_INFO_RTT)
        return info[0] / 1e6 if info else None

    def least_trip(self) -> float | None:
        """The shortest of the last minutes: the way alone, however busy either end is."""
        info = self._info(_INFO_MIN_RTT)
        return info[0] / 1e6 if info and info[0] != _UNKNOWN else None

    def _info(self, fields: Struct) -> tuple[int, ...]:
        """Of the kernel's `tcp_info`; none if it is closed, or the kernel too old to have them."""
        known = self.transport.get_extra_info("socket")
        try:
            info = known.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, fields.size)
        except OSError:
            return ()
        return fields.unpack(info) if len(info) == fields.size else ()

    def connection_lost(self, exc: Exception | None) -> None:
        if not self._shaken.done():
            self._shaken.set_exception(exc or ConnectionResetError("closed during the handshake"))
            self._shaken.exception()  # who gave up while it connected never looks at it
        self.lost.set()
        self._on_lost(self)

    def _handle(self, frame: Frame) -> None:
        if self._shaken.done():
            if self.on_word is None:
                raise FrameError("frame on a connection for sending")
            self.on_word(frame.header)
            return
        self.token = self._own.check_welcome(frame.header, self.lane)
        self.passes_on = passes_on(frame.header)
        self._shaken.set_result(None)

    def _reject(self, error: Exception) -> None:
        if not self._shaken.done():
            self._shaken.set_exception(error)
        self.transport.abort()


class Asking(_Connection):
    """One question of a member that is to begin."""

    def __init__(self, urls: Sequence[str]) -> None:
        super().__init__()
        self._decoder.limit = ANSWER_BYTES_MAX
        self._question = question(urls)
        self._answer: asyncio.Future[bytes] = asyncio.get_running_loop().create_future()

    async def answer(self) -> bytes:
        """What it has to know. Raises why it is not told."""
        try:
            return await self._answer
        except Exception:
            self._answer = _given_up()
            raise

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        super().connection_made(transport)
        self.transport.writelines(encode(self._question))

    def connection_lost(self, exc: Exception | None) -> None:
        self._reject(exc or ConnectionResetError("closed without an answer"))

    def _handle(self, frame: Frame) -> None:
        if not self._answer.done():
            self._answer.set_result(check_answer(frame.header))
        self.transport.close()

    def _reject(self, error: Exception) -> None:
        if not self._answer.done():
            self._answer.set_exception(error)
            self._answer.exception()  # who gave up never looks at it
        self.transport.abort()


class Onward(_Connection):
    """Dialled for another member, whose hello it says. The answer goes `back` to that one."""

    def __init__(self, hello: bytes, back: asyncio.Transport) -> None:
        super().__init__()
        self._hello = hello
        self._back: asyncio.Transport | None = back
        self.lost = asyncio.Event()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        super().connection_made(transport)
        self.transport.writelines(encode(self._hello))

    def connection_lost(self, exc: Exception | None) -> None:  # noqa: ARG002 - any loss is a loss
        self.lost.set()

    def _handle(self, frame: Frame) -> None:
        back, self._back = self._back, None
        if back is None or back.is_closing():
            raise FrameError("nobody waits for a frame")
        back.writelines(encode(frame.header))

    def _reject(self, error: Exception) -> None:  # noqa: ARG002 - that member tries again
        self.transport.abort()


class IncomingEvents(NamedTuple):
    """Whom an accepted connection tells what."""

    opened: Callable[[Incoming], None]
    admitted: Callable[[Incoming], int]  # the hello was good, frames follow; gives it a token
    refused: Callable[[str, str], None]  # remote host, and why
    lost: Callable[[Incoming], None]
    asked: Callable[[tuple[str, ...]], bytes]  # for `racos.transport.asking`
    # With a hello, from one lane to another; whether it and all further frames are passed on.
    passing: Callable[[Incoming, bytes, int, int], bool] = lambda *_: False
    # One that was refused as it is not known: its id, and where it is reached.
    stranger: Callable[[int, tuple[str, ...]], None] = lambda *_: None


class Incoming(_Connection):
    """The accepting end."""

    def __init__(
        self, own: Self, on_frame: FrameHandler, events: IncomingEvents, frame_bytes_max: int
    ) -> None:
        super().__init__()
        self._own = own
        self.on_frame = on_frame
        self._events = events
        self._frame_bytes_max = frame_bytes_max
        self._deadline: asyncio.TimerHandle | None = None
        self.lane: int | None = None  # known after the hello
        self.urls: tuple[str, ...] = ()  # where the peer says that it is reached
        self.joins: Joining | None = None  # it is not the peer's only one
        self.frames_received = 0

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        super().connection_made(transport)
        loop = asyncio.get_running_loop()
        self._deadline = loop.call_later(HANDSHAKE_SECONDS, self.transport.abort)
        self._events.opened(self)

    def connection_lost(self, exc: Exception | None) -> None:  # noqa: ARG002 - any loss is a loss
        if self._deadline is not None:
            self._deadline.cancel()
        self._events.lost(self)

    def _handle(self, frame: Frame) -> None:
        if self.transport.is_closing():
            return
        if self.lane is None:
            self._shake(frame.header)
            return
        self.frames_received += 1
        self.on_frame(self.lane, frame.header, frame.blobs)

    def _shake(self, hello: bytes) -> None:
        if (urls := asked_urls(hello)) is not None:
            self.transport.writelines(encode(answer_to(urls, self._events.asked(urls))))
            self.transport.close()
            return
        if (enclosed := enclosed_hello(hello)) is not None:
            self._pass(enclosed)
            return
        lane = self._own.admit(hello)
        self.joins = joining(hello)
        self.urls = told_urls(hello) if self.joins is None else ()
        self.lane = lane
        token = self._events.admitted(self)
        self._expect_frames()
        self.transport.writelines(encode(self._own.welcome(lane, token)))

    def _pass(self, hello: bytes) -> None:
        """A refusal is not worth a word: all ask for this while a member is down."""
        ends = self._own.ends_of(hello)
        if ends is not None and self._events.passing(self, hello, *ends):
            self.lane = ends[0]
            self._expect_frames()
        else:
            self.transport.close()

    def _expect_frames(self) -> None:
        assert self._deadline is not None
        self._deadline.cancel()
        self._decoder.limit = self._frame_bytes_max

    def _reject(self, error: Exception) -> None:
        host = other_end(self.transport)
        if isinstance(error, Stranger) and error.urls:
            self._events.stranger(error.member_id, error.urls)
        if isinstance(error, Refused):
            self._events.refused(host, str(error))
            self.transport.writelines(encode(refusal(str(error))))
            self.transport.close()
        else:
            self._events.refused(host, f"sent bad bytes: {error}")
            self.transport.abort()


async def dial(connection: asyncio.BaseProtocol, address: Address, tls: Credentials | None) -> None:
    """Until its handshakes have begun. Raises OSError or TlsError."""
    hosts = await addresses_of(address.host)
    protocol = connection
    if address.is_secure:
        if tls is None:
            raise TlsError("is reached by TLS only, and this member has no certificate for it")
        protocol = TlsStream(tls.dialling(), protocol, server_name=address.host, verify=tls.verify)
    await _connect(protocol, hosts, address.port)


async def _connect(protocol: asyncio.BaseProtocol, hosts: Sequence[str], port: int) -> None:
    """To the first of a name's addresses that answers. One that is silent takes all the caller's
    time, so it comes last at the next attempt. Raises the first one's OSError."""
    reason = None
    for host in sorted(hosts, key=lambda host: _silent.index(host) if host in _silent else -1):
        try:
            await asyncio.get_running_loop().create_connection(lambda: protocol, host, port)
        except OSError as error:
            reason = reason or error.args
        except asyncio.CancelledError:
            with suppress(ValueError):
                _silent.remove(host)
            _silent.append(host)
            raise
        else:
            return
    raise OSError(*reason or ())


def _tune(sock: socket.socket) -> None:
    options: Sequence[tuple[int, int, int]] = (
        (socket.IPPROTO_TCP, socket.TCP_NODELAY, 1),
        (socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, _UNACKNOWLEDGED_MS_MAX),
        (socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1),
        (socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, _KEEPALIVE_IDLE_SECONDS),
        (socket.IPPROTO_TCP, socket.TCP_KEEPINTVL, _KEEPALIVE_INTERVAL_SECONDS),
        (socket.IPPROTO_TCP, socket.TCP_KEEPCNT, _KEEPALIVE_PROBES),
    )
    for level, name, value in options:
        sock.setsockopt(level, name, value)
    with suppress(OSError):  # before Linux 6.15
        sock.setsockopt(socket.IPPROTO_TCP, _TCP_DELACK_MAX_US, _RESEND_MICROS_MIN // 2)
        sock.setsockopt(socket.IPPROTO_TCP, _TCP_RTO_MIN_US, _RESEND_MICROS_MIN)
