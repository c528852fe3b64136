"""Accepts connections, finds out which protocol they speak, and ends them when the server stops."""

import asyncio
import logging
import socket
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import Any, Final, cast

from etcdshim.http2.connection import Calls, Connection, Serving
from etcdshim.http2.frames import PREFACE
from etcdshim.http2.head import Head
from etcdshim.http2.http1 import Http1Connection
from etcdshim.http2.stream import HttpStream
from etcdshim.rpc.counts import Traffic
from racos.listeners import stop_listening

_log = logging.getLogger("etcdshim.http2")

_TELL_SECONDS: Final = 10.0  # between lines about clients that are refused
BACKLOG: Final = 4096  # connections that wait to be accepted
_FIRST_BYTES_SECONDS: Final = 10.0  # for a new connection to say anything
# For connections that were told to end: one whose client reads nothing never does.
_LAST_SECONDS: Final = 0.5


class Server:
    """Serves an ASGI application, and unary gRPC calls beside it, on listening sockets."""

    def __init__(
        self,
        asgi: Any,
        calls: Calls,
        *,
        window: int,
        streams_max: int,
        descriptors: int = 2**31,
        traffic: Traffic | None = None,
        prelude: Callable[[Head, HttpStream], bool] | None = None,
    ) -> None:
        """`window`: bytes a client may send on one stream before anyone reads them. Connections
        that would have a file descriptor from `descriptors` on are refused."""
        self._asgi = asgi
        self._serving = Serving(
            asgi, calls, streams_max, window, self._closed, traffic or Traffic(), prelude
        )
        self._connections: set[Connection | Http1Connection | _Opening] = set()
        self._servers: list[asyncio.Server] = []
        self._empty = asyncio.Event()
        self._descriptors = descriptors
        self._refused = 0
        self._tell_at = 0.0  # of those refused, again

    async def start(
        self,
        listeners: Sequence[socket.socket],
        secure: Callable[[asyncio.Protocol], asyncio.Protocol] | None = None,
    ) -> None:
        """Serve on these, too; `secure` puts TLS under the protocol of each connection."""
        loop = asyncio.get_running_loop()
        accept = self._open if secure is None else lambda: secure(self._open())
        for listener in listeners:
            is_unix = listener.family == socket.AF_UNIX
            create = loop.create_unix_server if is_unix else loop.create_server
            server = await create(accept, sock=listener, backlog=BACKLOG)
            self._servers.append(server)

    async def stop(self, grace: float) -> None:
        """Refuse new connections, let calls end for `grace` seconds, then end them."""
        await stop_listening(self._servers)
        for connection in list(self._connections):
            connection.drain()
        await self._ended(grace)
        for connection in list(self._connections):
            connection.abandon()
        await self._ended(_LAST_SECONDS)

    async def _ended(self, seconds: float) -> None:
        """Wait until all connections have ended, or for so long."""
        with suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                while self._connections:
                    self._empty.clear()
                    await self._empty.wait()

    def _open(self) -> _Opening:
        opening = _Opening(self)
        self._connections.add(opening)
        return opening

    def has_room(self, descriptor: int) -> bool:
        """Whether a new connection may stay."""
        if descriptor < self._descriptors:
            return True
        self._refused += 1
        now = asyncio.get_running_loop().time()
        if now >= self._tell_at:
            self._tell_at = now + _TELL_SECONDS
            _log.warning(
                "server.full refused=%d clients so far: only %d files may be open for them",
                self._refused,
                self._descriptors,
            )
        return False

    def become(self, opening: _Opening, data: bytes, *, is_http2: bool) -> asyncio.Protocol:
        """The protocol for a connection that has begun with `data`."""
        connection: Connection | Http1Connection
        if is_http2:
            connection = Connection(self._serving)
        else:
            connection = Http1Connection(self._asgi, self._closed)
        self._connections.discard(opening)
        self._connections.add(connection)
        transport = opening.transport
        assert transport is not None
        transport.set_protocol(connection)
        connection.connection_made(transport)
        connection.data_received(data)
        return connection

    def _closed(self, connection: Any) -> None:
        self._connections.discard(connection)
        if not self._connections:
            self._empty.set()

    closed = _closed


class _Opening(asyncio.Protocol):
    """A connection that has not said yet what it speaks."""

    def __init__(self, server: Server) -> None:
        self._server = server
        self._data = b""
        self._timer: asyncio.TimerHandle | None = None
        self.transport: asyncio.Transport | None = None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast("asyncio.Transport", transport)
        known: socket.socket | None = transport.get_extra_info("socket")
        if known is not None and not self._server.has_room(known.fileno()):
            self.abandon()
            return
        loop = asyncio.get_running_loop()
        self._timer = loop.call_later(_FIRST_BYTES_SECONDS, self.abandon)

    def data_received(self, data: bytes) -> None:
        self._data += data
        begin = self._data[: len(PREFACE)]
        is_http2 = PREFACE.startswith(begin)
        if is_http2 and len(begin) < len(PREFACE):
            return
        self._cancel()
        self._server.become(self, self._data, is_http2=is_http2)

    def connection_lost(self, error: Exception | None) -> None:  # noqa: ARG002
        self._cancel()
        self._server.closed(self)

    def drain(self) -> None:
        self.abandon()

    def abandon(self) -> None:
        if self.transport is not None:
            self.transport.abort()

    def _cancel(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
