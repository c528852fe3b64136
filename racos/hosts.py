"""Names of hosts: those that people mistype, such as 10.0..5, and those of this machine."""

from __future__ import annotations

import ipaddress
import socket


def check_host(host: str) -> None:
    """Raises OSError, as for a name that nobody has: the resolver would raise UnicodeError."""
    try:
        host.encode("idna")
    except UnicodeError:
        why = "is no name of a host: a part of it is empty, too long or not allowed"
        raise socket.gaierror(socket.EAI_NONAME, why) from None


def is_loopback(place: str) -> bool:
    """Whether HOST:PORT is on this machine, where no proxy leads."""
    host = place.rpartition(":")[0].strip("[]").lower()
    try:
        address = ipaddress.ip_address(host)
    except ValueError:
        return host == "localhost"
    return address.is_loopback or address.is_unspecified


def proxy_options(place: str) -> list[tuple[str, int]]:
    """For gRPC, which unlike etcdctl sends even what is for this machine to `$http_proxy`."""
    return [("grpc.enable_http_proxy", 0)] if is_loopback(place) else []
