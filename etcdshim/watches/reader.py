"""Reads the history for all streams that are behind, many of them in one pass.

When a member goes, its watchers come to the others together, and all are a little behind. If each
stream made and encoded its events anew, that would take longer than new ones take to come: none of
them would ever catch up. So streams that wait with positions near each other are read for at once.
The more there are, the more wait, and the less each costs.
"""

import asyncio
from collections import deque
from collections.abc import Callable, Sequence
from typing import Final, NamedTuple

from etcdshim.api.long_work import finish, others_first
from etcdshim.backend import Backend
from etcdshim.limits import Limits
from etcdshim.watches.history import Piece, read_in_steps
from etcdshim.watches.hub import Hub, Watcher

__all__ = ["WATCHERS_MAX", "Reader"]

PASSES_MAX: Final = 2  # at a time: one may take seconds, for a revision of very many events
# Of a pass, which is handed out without a pause.
STREAMS_MAX: Final = 256
WATCHERS_MAX: Final = 2048  # no further stream joins so many, and none asks for more


class _Request(NamedTuple):
    first: int  # the least position
    watchers: Sequence[Watcher]
    take: Callable[[Piece], None]
    taken: asyncio.Future[None]


class Reader:
    __slots__ = ("_backend", "_hub", "_limits", "_tasks", "_waiting")

    def __init__(self, backend: Backend, hub: Hub, limits: Limits) -> None:
        self._backend = backend
        self._hub = hub
        self._limits = limits
        # By the part of the history where they begin; one for each stream at most.
        self._waiting: dict[int, deque[_Request]] = {}
        self._tasks: set[asyncio.Task[None]] = set()

    async def read(self, watchers: Sequence[Watcher], take: Callable[[Piece], None]) -> None:
        """Have the next piece read for these watchers of one stream. It is given to `take` before
        the hub dispatches anything more. Raises what `Backend.history` raises."""
        loop = asyncio.get_running_loop()
        first = min([watcher.position for watcher in watchers])
        request = _Request(first, watchers, take, loop.create_future())
        part = first // self._limits.watch_catch_up_revisions
        self._waiting.setdefault(part, deque()).append(request)
        self._tasks = {task for task in self._tasks if not task.done()}
        if len(self._tasks) < PASSES_MAX:
            self._tasks.add(loop.create_task(self._serve()))
        await request.taken

    async def _serve(self) -> None:
        while self._waiting:
            await self._read_for(self._next())
            if self._waiting:
                await others_first()

    def _next(self) -> list[_Request]:
        """Some of the part whose turn it is."""
        part = next(iter(self._waiting))
        waiting = self._waiting.pop(part)
        chosen: list[_Request] = []
        watchers = 0
        while waiting and len(chosen) < STREAMS_MAX and watchers < WATCHERS_MAX:
            chosen.append(waiting.popleft())
            watchers += len(chosen[-1].watchers)
        if waiting:
            self._waiting[part] = waiting
        return chosen

    async def _read_for(self, requests: list[_Request]) -> None:
        while requests := [each for each in requests if not each.taken.done()]:
            try:
                await self._pass(requests)
            except Exception as failure:  # a supervisor: it is the stream's to say what failed
                if len(requests) > 1:  # it may be about the keys, or the position, of just one
                    for request in requests:
                        await others_first()
                        await self._read_for([request])
                elif not requests[0].taken.done():
                    requests[0].taken.set_exception(failure)
            if not all(each.taken.done() for each in requests):
                await others_first()

    async def _pass(self, requests: Sequence[_Request]) -> None:
        """A piece may end by its bytes before it reaches some of them."""
        hub = self._hub
        watchers = [watcher for request in requests for watcher in request.watchers]
        piece = await finish(
            read_in_steps(self._backend, watchers, lambda: hub.dispatched, self._limits)
        )
        for first, _, take, taken in requests:
            if not taken.done() and (first <= piece.reached or piece.reached >= hub.dispatched):
                take(piece)
                taken.set_result(None)
