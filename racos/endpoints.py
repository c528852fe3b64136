"""Endpoints as etcdctl takes them, and how gRPC is to reach them."""

from __future__ import annotations

import ipaddress
from typing import NamedTuple
from urllib.parse import quote

from racos.unix_socket import socket_path

__all__ = ["Target", "is_loopback", "listed", "target_of"]


class Target(NamedTuple):
    name: str
    is_secure: bool
    options: tuple[tuple[str, int], ...]  # of its channel


def listed(text: str) -> list[str]:
    """The endpoints that stand between commas."""
    return [part.strip() for part in text.split(",") if part.strip()]


def target_of(url: str) -> Target:
    """Of what `ClientTls.url` gives. Raises ValueError."""
    scheme, _, place = url.partition("://")
    if (path := socket_path(url)) is not None:
        return Target(f"unix:{quote(path)}", scheme == "unixs", ())
    if scheme not in ("http", "https") or not place or "," in place:
        raise ValueError(
            f"an endpoint is HOST:PORT, http://.., https://.. or unix://.., not {url!r}"
        )
    # Unlike etcdctl, gRPC would send even what is for this machine to $http_proxy.
    options = (("grpc.enable_http_proxy", 0),) if is_loopback(place) else ()
    return Target(place, scheme == "https", options)


def is_loopback(place: str) -> bool:
    """Whether HOST:PORT is on this machine, where no proxy leads."""
    host = place.rpartition(":")[0].strip("[]").lower()
    try:
        address = ipaddress.ip_address(host)
    except ValueError:
        return host == "localhost"
    return address.is_loopback or address.is_unspecified
