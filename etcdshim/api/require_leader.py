"""Ends the streams whose clients insist on a quorum once there has been none for a while.

Such a client would rather hear from another member than wait here for what cannot come.
"""

import asyncio
from collections.abc import Awaitable, Callable

from etcdshim.api.header import wants_leader
from etcdshim.backend import Backend
from etcdshim.errors import Refusal
from etcdshim.rpc.asgi import Stream

CHECK_SECONDS = 1.0

StreamHandler = Callable[[Stream], Awaitable[None]]


class RequireLeader:
    """Looks for all streams together, and only while there are some."""

    __slots__ = ("_backend", "_missing_s", "_patience_s", "_streams", "_timer")

    def __init__(self, backend: Backend, patience_s: float) -> None:
        self._backend = backend
        self._patience_s = patience_s
        self._streams: dict[Stream, None] = {}
        self._timer: asyncio.TimerHandle | None = None
        self._missing_s = 0.0  # how long there has been no quorum

    def guard(self, handler: StreamHandler) -> StreamHandler:
        """The handler, for clients that may insist on a quorum (metadata `hasleader`)."""

        async def guarded(stream: Stream) -> None:
            if not wants_leader(stream):
                await handler(stream)
                return
            self._streams[stream] = None
            if self._timer is None:
                self._arm()
            try:
                await handler(stream)
            finally:
                del self._streams[stream]

        return guarded

    def _arm(self) -> None:
        self._timer = asyncio.get_running_loop().call_later(CHECK_SECONDS, self._check)

    def _check(self) -> None:
        self._timer = None
        if not self._streams:
            self._missing_s = 0.0
            return
        self._arm()
        self._missing_s = 0.0 if self._backend.leader() else self._missing_s + CHECK_SECONDS
        if self._missing_s >= self._patience_s:
            for stream in self._streams:
                stream.stop(Refusal.NO_LEADER.error())
