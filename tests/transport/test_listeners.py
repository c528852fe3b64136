"""A server stops listening while somebody calls."""

import asyncio
import socket
import time

import pytest

from racos.listeners import stop_listening


@pytest.mark.parametrize("moment", range(4))
async def test_who_was_accepted_is_known_afterwards(moment):
    loop, made, known = asyncio.get_running_loop(), [], []

    class Accepted(asyncio.Protocol):
        def __init__(self):
            made.append(self)

        def connection_made(self, transport):
            known.append(self)
            transport.abort()

    server = await loop.create_server(Accepted, "127.0.0.1", 0)
    address = server.sockets[0].getsockname()

    def call(turns):
        if turns:
            loop.call_soon(call, turns - 1)
            return
        caller.connect_ex(address)
        time.sleep(0.003)  # so the next turn has the call, and any short timer

    with socket.socket() as caller:
        loop.call_soon(call, moment)
        await stop_listening([server])
        assert known == made
        await asyncio.sleep(0.01)
        assert known == made
