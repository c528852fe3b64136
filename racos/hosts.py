"""Names of hosts as people mistype them, such as 10.0..5."""

import socket


def check_host(host: str) -> None:
    """Raises OSError, as for a name that nobody has: the resolver would raise UnicodeError."""
    try:
        host.encode("idna")
    except UnicodeError:
        why = "is no name of a host: a part of it is empty, too long or not allowed"
        raise socket.gaierror(socket.EAI_NONAME, why) from None
