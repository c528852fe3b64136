"""A member that begins in a cluster that is there asks one of the others who the members are."""

import asyncio
from collections.abc import Sequence

from racos.tls.credentials import Credentials
from racos.transport.connection import HANDSHAKE_SECONDS, Asking, dial
from racos.transport.handshake import parse_url

__all__ = ["ask"]


async def ask(url: str, own_urls: Sequence[str], tls: Credentials | None) -> bytes:
    """What the member at `url` tells one that is reached at `own_urls`. Raises Refused, TlsError,
    FrameError or OSError."""
    asking = Asking(own_urls)
    try:
        async with asyncio.timeout(HANDSHAKE_SECONDS):
            await dial(asking, parse_url(url), tls)
            return await asking.answer()
    finally:
        asking.abort()
