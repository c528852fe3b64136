"""A member that begins in a cluster that is there asks one of the others who the members are."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence

from racos.hosts import check_host
from racos.tls.credentials import Credentials
from racos.tls.reasons import TlsError
from racos.tls.stream import TlsStream
from racos.transport.connection import HANDSHAKE_SECONDS, Asking
from racos.transport.handshake import parse_url

__all__ = ["ask"]


async def ask(url: str, own_urls: Sequence[str], tls: Credentials | None) -> bytes:
    """What the member at `url` tells one that is reached at `own_urls`. Raises Refused, TlsError,
    FrameError or OSError."""
    address = parse_url(url)
    check_host(address.host)
    asking = Asking(own_urls)
    protocol: asyncio.BaseProtocol = asking
    if address.is_secure:
        if tls is None:
            raise TlsError("is reached by TLS only, and this member has no certificate for it")
        protocol = TlsStream(tls.dialling(), asking, server_name=address.host, verify=tls.verify)
    async with asyncio.timeout(HANDSHAKE_SECONDS):
        transport, _ = await asyncio.get_running_loop().create_connection(
            lambda: protocol, *address[:2]
        )
        try:
            return await asking.answer
        finally:
            transport.abort()
