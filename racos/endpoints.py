"""Endpoints as etcdctl takes them, and how gRPC is to reach them."""

import ipaddress
from typing import Final, NamedTuple
from urllib.parse import quote

from racos.unix_socket import socket_path

__all__ = ["Target", "is_loopback", "listed", "target_of"]


# A member that answers no ping is gone, or paused. etcd allows one in 5 s. A ping may wait behind
# a large value on a slow link; gRPC by itself would give it a minute.
PINGS: Final = (
    ("grpc.keepalive_time_ms", 6000),
    ("grpc.http2.ping_timeout_ms", 20_000),
    ("grpc.http2.max_pings_without_data", 0),
)


class Target(NamedTuple):
    name: str
    is_secure: bool
    options: tuple[tuple[str, int], ...]  # of its channel


def listed(text: str) -> list[str]:
    """The endpoints, or other words, that stand between commas."""
    return [part.strip() for part in text.split(",") if part.strip()]


def target_of(url: str) -> Target:
    """Of what `ClientTls.url` gives. Raises ValueError."""
    scheme, _, place = url.partition("://")
    if (path := socket_path(url)) is not None:
        return Target(f"unix:{quote(path)}", scheme == "unixs", PINGS)
    if scheme not in ("http", "https") or not place or "," in place:
        raise ValueError(
            f"an endpoint is HOST:PORT, http://.., https://.. or unix://.., not {url!r}"
        )
    # Unlike etcdctl, gRPC would send even what is for this machine to $http_proxy.
    options = (("grpc.enable_http_proxy", 0),) if is_loopback(place) else ()
    return Target(place, scheme == "https", (*PINGS, *options))


def is_loopback(place: str) -> bool:
    """Whether HOST:PORT is on this machine, where no proxy leads."""
    host = place.rpartition(":")[0].strip("[]").lower()
    try:
        address = ipaddress.ip_address(host)
    except ValueError:
        return host == "localhost"
    return address.is_loopback or address.is_unspecified
