"""What a member does for another one's detour (`racos.transport.detour`): it dials the peer that is
meant, and passes frames on as they are. If either connection ends, so does the other."""

import asyncio
from collections.abc import Sequence
from contextlib import suppress

from racos.tls.credentials import Credentials
from racos.tls.reasons import TlsError
from racos.transport.connection import HANDSHAKE_SECONDS, Incoming, Onward, dial
from racos.transport.frame import Buffer, encode
from racos.transport.handshake import Address
from racos.transport.peer import Peer

__all__ = ["Passages"]


class Passages:
    """Of one mesh: at most one from each peer to each other one, in which at most
    `queue_bytes_max` wait."""

    def __init__(self, tls: Credentials | None, queue_bytes_max: int) -> None:
        self._tls = tls
        self._queue_bytes_max = queue_bytes_max
        self._open: dict[Incoming, tuple[Peer, Peer, asyncio.Task[None]]] = {}

    def open(self, incoming: Incoming, hello: bytes, source: Peer, target: Peer) -> bool:
        """Whether it is done: only between two that are connected with this member, and with TLS on
        both sides or on neither. The target sees this member's certificate, not the caller's."""
        is_secure = incoming.transport.get_extra_info("ssl_object") is not None
        reached = [target.reached_at[way] for way in target.outgoing]
        address = next((each for each in reached if each.is_secure == is_secure), None)
        if address is None or not source.incoming:
            return False
        for former, (*ends, _) in list(self._open.items()):
            if ends == [source, target]:
                former.transport.abort()
        onward = Onward(hello, incoming.transport)
        incoming.on_frame = lambda _lane, header, blobs: self._pass_on(onward, header, blobs)
        task = asyncio.create_task(self._keep(incoming, onward, address), name="passage")
        self._open[incoming] = source, target, task
        return True

    def ended(self, incoming: Incoming) -> None:
        """Any connection that was accepted."""
        if incoming in self._open:
            *_, task = self._open.pop(incoming)
            task.cancel()

    async def _keep(self, incoming: Incoming, onward: Onward, address: Address) -> None:
        try:
            with suppress(OSError, TlsError):  # the caller tries another member
                async with asyncio.timeout(HANDSHAKE_SECONDS):
                    await dial(onward, address, self._tls)
                await onward.lost.wait()
        finally:
            onward.abort()
            incoming.transport.abort()

    def _pass_on(self, onward: Onward, header: bytes, blobs: Sequence[Buffer]) -> None:
        """Or drop it, as its sender would if the queue were its own."""
        if onward.is_open:
            pieces, sink = encode(header, blobs), onward.transport
            if sink.get_write_buffer_size() + sum(map(len, pieces)) <= self._queue_bytes_max:
                sink.writelines(pieces)
