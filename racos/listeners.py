"""Listening on TCP where etcd would, and the end of it with no connection left half accepted."""

import asyncio
import socket
from collections.abc import Iterable
from contextlib import ExitStack
from typing import NamedTuple

from racos.hosts import unmapped

__all__ = ["Place", "open_listener", "other_end", "places_of", "stop_listening"]

_WILDCARDS = ("0.0.0.0", "::")


class Place(NamedTuple):
    host: str  # an address
    port: int
    scope: int = 0  # the interface of a link-local address

    @property
    def is_ipv6(self) -> bool:
        return ":" in self.host


async def places_of(host: str, port: int) -> list[Place]:
    """Those of IPv4 first; etcd listens at the first one alone. Raises socket.gaierror."""
    # Not the loop's: uvloop drops the interface of a link-local address.
    found = await asyncio.to_thread(socket.getaddrinfo, host, port, type=socket.SOCK_STREAM)
    places = [Place(unmapped(str(at[0])), port, *at[3:]) for *_, at in found]
    return sorted(dict.fromkeys(places), key=lambda place: place.is_ipv6)


def open_listener(place: Place, beside: Iterable[Place], backlog: int | None) -> socket.socket:
    """A bound socket, which listens if it has a `backlog`. Raises OSError.

    A wildcard of either family means both, as with Go, unless the other family is served on the
    same port by one of the places `beside` it.
    """
    is_both = place.host in _WILDCARDS and socket.has_dualstack_ipv6()
    is_both &= all(other.is_ipv6 == place.is_ipv6 for other in beside if other.port == place.port)
    family = socket.AF_INET6 if is_both or place.is_ipv6 else socket.AF_INET
    with ExitStack() as closing:
        listener = closing.enter_context(socket.socket(family))
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        if family == socket.AF_INET6:
            listener.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, not is_both)
            listener.bind(("::" if is_both else place.host, place.port, 0, place.scope))
        else:
            listener.bind((place.host, place.port))
        if backlog is not None:
            listener.listen(backlog)
        closing.pop_all()
        return listener


def other_end(transport: asyncio.BaseTransport) -> str:
    """Its address, as certificates and people know it."""
    return unmapped(str((transport.get_extra_info("peername") or ("unknown",))[0]))


async def stop_listening(servers: Iterable[asyncio.Server]) -> None:
    """Afterwards every connection that was accepted has told its protocol so, and can be ended."""
    # asyncio accepts in one turn and makes the transport in the next; if the server closes between
    # the two, the socket stays open without an owner. Who is woken by a timer comes after the
    # transports of a turn and before its accepting.
    await asyncio.sleep(0.001)
    for server in servers:
        server.close()
    await asyncio.sleep(0)  # `connection_made` is a turn later still
