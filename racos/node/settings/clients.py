"""The flags about clients' connections, and about plain HTTP on them."""

from typing import NamedTuple

from racos.node.settings.flags import Given

__all__ = ["ClientAccess", "access_of"]

_STREAMS_MAX = 2**31 - 1  # of HTTP/2


class ClientAccess(NamedTuple):
    http_urls: tuple[str, ...] = ()  # plain HTTP, which the client URLs lack then
    hosts: tuple[str, ...] = ("*",)  # in requests of plain HTTP without TLS
    streams_max: int = _STREAMS_MAX  # of a connection, at once
    keepalive_interval: float = 7200.0  # seconds of silence until a client is asked; 0: never
    keepalive_timeout: float = 20.0  # seconds that it has to answer; 0: as the system is set


def access_of(given: Given) -> ClientAccess:
    return ClientAccess(
        http_urls=given.words("listen-client-http-urls"),
        hosts=tuple(host.lower() for host in given.words("host-whitelist")) or ("*",),
        streams_max=min(given.number("max-concurrent-streams") or _STREAMS_MAX, _STREAMS_MAX),
        keepalive_interval=given.seconds("grpc-keepalive-interval"),
        keepalive_timeout=given.seconds("grpc-keepalive-timeout"),
    )
