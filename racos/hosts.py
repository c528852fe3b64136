"""How hosts are written: by people, who mistype them (10.0..5), by sockets, and in messages."""

import ipaddress
import socket

_MAPPED = "::ffff:"


def check_host(host: str) -> None:
    """Raises OSError, as for a name that nobody has: the resolver would raise UnicodeError."""
    try:
        host.encode("idna")
    except UnicodeError:
        why = "is no name of a host: a part of it is empty, too long or not allowed"
        raise socket.gaierror(socket.EAI_NONAME, why) from None


def is_ip(host: str) -> bool:
    try:
        ipaddress.ip_address(host)
    except ValueError:
        return False
    return True


def unmapped(address: str) -> str:
    """10.0.0.5 for ::ffff:10.0.0.5, as a socket that serves both families calls it."""
    return address.removeprefix(_MAPPED) if "." in address else address


def with_port(host: str, port: int) -> str:
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"
