"""Reads that may take a millisecond or two each, and may come by the thousand.

One barrier lets all of them go on at once, as when many clients list a prefix after an outage. A
member that answered them in a row would be silent for seconds, to other members as well. So they
get a share of each turn of the loop, and the others wait in line (`etcdshim.waiting`).
"""

import asyncio
from time import perf_counter
from typing import Final
from weakref import WeakKeyDictionary

from etcdshim.waiting import Waiter, WaitingLine

__all__ = ["is_free", "wait", "waiting"]

SHARE_SECONDS: Final = 0.01  # of a turn, from the first such read on
_WOKEN_MAX: Final = 64  # in a turn: the shortest reads use up the share, and to be woken costs too


class _Queue:
    """Of one loop. Nobody knows how long a read takes, so some are woken in vain."""

    __slots__ = ("_ends_at", "_is_timed", "_passed_over", "_waiting", "length")

    def __init__(self) -> None:
        self.length = 0  # those that were woken and have not run yet count too
        self._waiting = WaitingLine()
        self._passed_over: list[Waiter] = []  # in this turn
        self._ends_at: float | None = None  # of this turn's share, once it has begun
        self._is_timed = False  # `_next_turn` is going to be called

    def has_time(self, loop: asyncio.AbstractEventLoop) -> bool:
        if self._ends_at is not None:
            return perf_counter() < self._ends_at
        self._ends_at = perf_counter() + SHARE_SECONDS
        self._time(loop)
        return True

    async def join(self, loop: asyncio.AbstractEventLoop, own: Waiter) -> None:
        self.length += 1
        try:
            self._waiting.add(own)
            self._time(loop)
            await own.woken
            while not self.has_time(loop):
                own.woken = loop.create_future()
                self._passed_over.append(own)
                self._time(loop)
                await own.woken
        finally:
            self._waiting.discard(own)
            self.length -= 1

    def _time(self, loop: asyncio.AbstractEventLoop) -> None:
        if not self._is_timed:
            self._is_timed = True
            loop.call_soon(self._next_turn, loop)

    def _next_turn(self, loop: asyncio.AbstractEventLoop) -> None:
        self._ends_at, self._is_timed = None, False
        while self._passed_over:
            self._waiting.put_back(self._passed_over.pop())
        if not self._waiting:
            return
        now = loop.time()
        for _ in range(min(len(self._waiting), _WOKEN_MAX)):
            self._waiting.wake(now)
        self._time(loop)  # behind them


_queues: WeakKeyDictionary[asyncio.AbstractEventLoop, _Queue] = WeakKeyDictionary()


def is_free() -> bool:
    """Whether this turn has time for another such read. Who is told so need not `wait`."""
    loop = asyncio.get_running_loop()
    queue = _queues.get(loop) or _queues.setdefault(loop, _Queue())
    return not queue.length and queue.has_time(loop)


async def wait(deadline: float | None = None) -> None:
    """Until this turn has time for another such read; mostly not at all. `deadline` is that of the
    call."""
    if not is_free():
        loop = asyncio.get_running_loop()
        await _queues[loop].join(loop, Waiter(loop, deadline))


def waiting() -> int:
    """How many such reads wait on the running loop."""
    queue = _queues.get(asyncio.get_running_loop())
    return 0 if queue is None else queue.length
