"""Serves gRPC, and plain HTTP beside it, on client URLs in the running event loop."""

import asyncio
import errno
import logging
import os
import socket
from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager, ExitStack
from functools import partial
from typing import NamedTuple
from urllib.parse import urlsplit

from etcdshim.http2.server import BACKLOG, Server
from etcdshim.rpc.asgi import GrpcApp
from etcdshim.rpc.burst import BurstCalls
from etcdshim.rpc.prelude import Preludes
from racos.hosts import with_port
from racos.listeners import Place, open_listener, places_of
from racos.rarely import RareLog
from racos.tls.credentials import Credentials
from racos.tls.stream import TlsStream
from racos.unix_socket import listening, socket_path

type _Address = Place | str  # the latter is the path of a Unix socket
_PROBES = 4  # may be lost but one
_KEEPALIVE_SECONDS_MAX = 32767  # of Linux
_log = logging.getLogger(__name__)
_WINDOW_MARGIN = 64 * 1024  # beside the largest message: its prefix, and some of the next


class Keepalive(NamedTuple):
    """When the kernel asks whether a silent client is still there, and gives it up."""

    interval: float = 7200.0  # seconds of silence; 0: it never asks
    timeout: float = 20.0  # seconds without an answer; 0: as the system is set


async def serve(
    app: GrpcApp,
    *,
    urls: Sequence[str],
    on_ready: Callable[[Sequence[str]], None],
    stop: asyncio.Event,
    grace: float = 5.0,
    max_concurrent_streams: int = 2**31 - 1,
    descriptors: int = 2**31,
    tls: Credentials | None = None,
    keepalive: Keepalive | None = None,
) -> None:
    """Serve `app` on every URL until `stop` is set; then let calls end for `grace` seconds.

    `urls` are http://host:port, or https:// with `tls`; port 0 takes any free port. For the Unix
    socket of a path they are unix:// or unixs://. `on_ready` gets the bound addresses (host:port or
    path, in the order of `urls`) once connections are accepted. What runs after `grace` is
    cancelled. Connections get file descriptors below `descriptors`; those of clients that vanish
    without a word end by `keepalive`. Raises ValueError for a URL that cannot be served and
    OSError, naming the address, when one cannot be bound; nothing is served then.
    """
    if tls is None and (secure_url := next(filter(_is_secure, urls), None)):
        raise ValueError(f"cannot listen on {secure_url!r}: there is no certificate for it")
    addresses = [await _resolve(url) for url in urls]
    with ExitStack() as closing:
        # Bound here, not by the server: its errors do not name what is wrong as precisely.
        listeners = [closing.enter_context(_open(each, addresses, BACKLOG)) for each in addresses]
        server = Server(
            app,
            BurstCalls(app),
            window=app.limits.max_request_bytes + _WINDOW_MARGIN,
            streams_max=max_concurrent_streams,
            descriptors=descriptors,
            traffic=app.traffic,
            prelude=Preludes(app).begin,
        )
        secure = None if tls is None else partial(_secured, tls, RareLog(_log))
        for url, listener in zip(urls, listeners, strict=True):
            _set_options(listener, keepalive or Keepalive())
            await server.start([listener], secure if _is_secure(url) else None)
        on_ready([_name_of(listener) for listener in listeners])
        await stop.wait()
        await server.stop(grace)


def _set_options(listener: socket.socket, keepalive: Keepalive) -> None:
    """For all connections that it will accept: they inherit it."""
    if listener.family == socket.AF_UNIX:
        return
    listener.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    if not keepalive.interval:
        return
    listener.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    idle = min(max(round(keepalive.interval), 1), _KEEPALIVE_SECONDS_MAX)
    listener.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, idle)
    if keepalive.timeout:
        pause = min(max(round(keepalive.timeout / _PROBES), 1), _KEEPALIVE_SECONDS_MAX)
        listener.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPINTVL, pause)
        listener.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPCNT, _PROBES)


def _is_secure(url: str) -> bool:
    return url.startswith(("https:", "unixs:"))


def _name_of(listener: socket.socket) -> str:
    name = listener.getsockname()
    return str(name) if listener.family == socket.AF_UNIX else with_port(*name[:2])


def _secured(tls: Credentials, notices: RareLog, protocol: asyncio.Protocol) -> TlsStream:
    """A client's connection under TLS."""

    def refused(host: str, reason: str) -> None:
        subject = f"from={host} client {reason}"
        notices.tell(logging.WARNING, subject, f"client.refused {subject}")

    return TlsStream(
        tls.accepting(),
        protocol,
        verify=tls.verify,
        refused=refused,
        turnstile=tls.turnstile,
        names_client=tls.settings.client_cert_auth,
    )


async def check(urls: Sequence[str]) -> None:
    """Raises as `serve` would now, if one of these URLs cannot be served. Nothing listens
    meanwhile: a client that waits for the port would get in, and be thrown out."""
    addresses = [await _resolve(url) for url in urls]
    for address in addresses:
        with _open(address, addresses, None):
            pass


async def _resolve(url: str) -> _Address:
    """The one address that a URL names."""
    if path := socket_path(url):
        return path
    parts = urlsplit(url)
    if parts.scheme not in ("http", "https"):
        raise ValueError(f"cannot listen on {url!r}: only http:// and https:// URLs are served")
    try:
        port = parts.port
    except ValueError:  # not a number, or out of range
        port = None
    if parts.hostname is None or port is None or parts.path not in ("", "/"):
        raise ValueError(f"cannot listen on {url!r}: it must be http://host:port")
    try:
        return (await places_of(parts.hostname, port))[0]
    except socket.gaierror as error:
        raise OSError(error.errno, f"listen tcp {parts.netloc}: {error.strerror}") from error


def _open(
    address: _Address, addresses: Sequence[_Address], backlog: int | None
) -> AbstractContextManager[socket.socket]:
    """A socket at one of these addresses, which listens if it has a `backlog`. Raises OSError in
    words that name it."""
    if isinstance(address, str):
        return listening(address, backlog)
    places = [each for each in addresses if isinstance(each, Place)]
    try:
        return open_listener(address, places, backlog)
    except OSError as error:
        code = error.errno or errno.EIO
        name, reason = with_port(address.host, address.port), os.strerror(code).lower()
        raise OSError(code, f"listen tcp {name}: bind: {reason}") from error
