"""The end of listening, with no connection left half accepted."""

import asyncio
from collections.abc import Iterable

__all__ = ["stop_listening"]


async def stop_listening(servers: Iterable[asyncio.Server]) -> None:
    """Afterwards every connection that was accepted has told its protocol so, and can be ended."""
    # asyncio accepts in one turn and makes the transport in the next; if the server closes between
    # the two, the socket stays open without an owner. Who is woken by a timer comes after the
    # transports of a turn and before its accepting.
    await asyncio.sleep(0.001)
    for server in servers:
        server.close()
    await asyncio.sleep(0)  # `connection_made` is a turn later still
