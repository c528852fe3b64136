"""Queues of calls that go on working when more is asked than can be done.

In a plain queue that grows, whoever is first has waited until his deadline. He gives up while he is
served, and so does the next: the member is busy, and answers nobody. Here, who is too near his
deadline lets the others go first, and is served if time is left over. And calls under way slow each
other down: where together they would take too long, fewer begin.
"""

import asyncio
from collections import OrderedDict
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from math import inf
from typing import Final, NamedTuple

from etcdshim.errors import Refusal, translate
from racos.errors import RequestTimedOut

__all__ = ["Bounds", "Places", "Waiter", "WaitingLine"]

_SPARE: Final = 0.25  # of a call's time is to be left: the client's clock began before ours
_LONGER: Final = 1.5  # than the one before it a call may take
_UNDER_WAY: Final = 0.5  # of its time a call is to take once it has begun
_ROOM_MIN: Final = 0.25  # of the room stays: calls that wait for a peer gain nothing by being few


class Waiter:
    """`deadline` is the loop's time at which its client gives up, if that is known."""

    __slots__ = ("_deadline", "_spare", "weight", "woken")

    def __init__(
        self, loop: asyncio.AbstractEventLoop, deadline: float | None, weight: int = 1
    ) -> None:
        self._deadline = inf if deadline is None else deadline
        self._spare = 0.0 if deadline is None else _SPARE * (deadline - loop.time())
        self.weight = weight
        self.woken: asyncio.Future[None] = loop.create_future()

    def is_late(self, now: float, needed: float) -> bool:
        return self._deadline - now < max(self._spare, needed)


class WaitingLine:
    """In the order of their coming; then those who are late, the last of them first."""

    __slots__ = ("_late", "_on_time")

    def __init__(self) -> None:
        self._on_time: OrderedDict[Waiter, None] = OrderedDict()
        self._late: dict[Waiter, None] = {}

    def __len__(self) -> int:
        return len(self._on_time) + len(self._late)

    def add(self, waiter: Waiter) -> None:
        self._on_time[waiter] = None

    def put_back(self, waiter: Waiter) -> None:
        """Before all others."""
        self.add(waiter)
        self._on_time.move_to_end(waiter, last=False)

    def discard(self, waiter: Waiter) -> None:
        self._on_time.pop(waiter, None)
        self._late.pop(waiter, None)

    def wake(self, now: float, needed: float = 0.0) -> Waiter | None:
        """The next one, if anybody waits. To serve a call takes `needed` seconds."""
        while self._on_time or self._late:
            if not self._on_time:
                waiter, _ = self._late.popitem()
            elif (waiter := self._on_time.popitem(last=False)[0]).is_late(now, needed):
                self._late[waiter] = None
                continue
            if not waiter.woken.done():  # else its call has just ended
                waiter.woken.set_result(None)
                return waiter
        return None


class Bounds(NamedTuple):
    """Of those who wait."""

    calls: int = 20_000
    size_bytes: float = inf
    seconds: float | None = None  # None: as long as their clients like


class Places:
    """Lets calls begin while those under way weigh less than `room` together. One that takes
    longer than `counted_seconds` goes on, but weighs nothing any more."""

    __slots__ = (
        "_bounds",
        "_counted_seconds",
        "_held_seconds",
        "_line",
        "_room",
        "_room_max",
        "_taken",
        "_waiting_bytes",
    )

    def __init__(
        self, room: int, bounds: Bounds | None = None, counted_seconds: float = inf
    ) -> None:
        self._counted_seconds = counted_seconds
        self._room_max = room
        self._room: float = room  # less only while calls wait
        self._taken = 0
        self._bounds = bounds or Bounds()
        self._line = WaitingLine()
        self._waiting_bytes = 0
        self._held_seconds = 0.0  # by the last call

    @property
    def is_free(self) -> bool:
        """Whether a call would begin at once."""
        return self._taken < self._room

    @property
    def waiting(self) -> int:
        return len(self._line)

    @asynccontextmanager
    async def take(
        self, deadline: float | None, weight: int = 1, size_bytes: int = 0
    ) -> AsyncIterator[None]:
        """`size_bytes` is what the call keeps in memory while it waits. Raises GrpcError if too
        many wait, or if it has waited too long."""
        loop = asyncio.get_running_loop()
        patience = inf if deadline is None else deadline - loop.time()
        if self.is_free:
            self._taken += weight
        else:
            await self._wait(loop, Waiter(loop, deadline, weight), size_bytes)
        begun, taken, timer = loop.time(), self._taken, None

        def leave() -> None:
            nonlocal weight
            left, weight = weight, 0
            self._leave(loop, left)

        if self._counted_seconds < inf:
            timer = loop.call_later(self._counted_seconds, leave)
        try:
            yield
        except BaseException:  # it might have taken longer
            self._held_seconds = max(self._held_seconds, loop.time() - begun)
            raise
        else:
            self._held_seconds = loop.time() - begun
        finally:
            self._room = self._fitting(taken, patience)
            if timer is not None:
                timer.cancel()
            leave()

    def _fitting(self, taken: int, patience: float) -> float:
        """The room for calls like the last one, which began with so much of it taken."""
        fitting = taken * _UNDER_WAY * patience / self._held_seconds if self._held_seconds else inf
        return max(int(min(fitting, self._room_max)), _ROOM_MIN * self._room_max)

    async def _wait(self, loop: asyncio.AbstractEventLoop, own: Waiter, size_bytes: int) -> None:
        calls, bytes_max, seconds = self._bounds
        if len(self._line) >= calls or self._waiting_bytes >= bytes_max:
            raise Refusal.TOO_MANY_REQUESTS.error()
        woken = own.woken
        timer = None if seconds is None else loop.call_later(seconds, _time_out, woken)
        self._line.add(own)
        self._waiting_bytes += size_bytes
        try:
            await woken
        except BaseException:
            self._line.discard(own)
            if woken.done() and not woken.cancelled() and woken.exception() is None:
                self._leave(loop, own.weight)  # it had just been given its place
            raise
        finally:
            self._waiting_bytes -= size_bytes
            if timer is not None:
                timer.cancel()

    def _leave(self, loop: asyncio.AbstractEventLoop, weight: int) -> None:
        self._taken -= weight
        now, needed = loop.time(), _LONGER * self._held_seconds
        while self.is_free and (waiter := self._line.wake(now, needed)):
            self._taken += waiter.weight
        if not self._line:
            self._room = self._room_max


def _time_out(woken: asyncio.Future[None]) -> None:
    if not woken.done():
        woken.set_exception(translate(RequestTimedOut()))
