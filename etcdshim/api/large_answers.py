"""Places for calls whose answers take much memory: none is made faster than its client reads."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, nullcontext
from math import inf
from weakref import WeakKeyDictionary

from etcdshim.http2.outgoing import Outgoing
from etcdshim.rpc.call import Call
from etcdshim.waiting import Bounds, Places

__all__ = ["LargeAnswers"]


class LargeAnswers:
    """A call waits among those of its connection first. So a client that reads slowly holds none of
    the common places, and one that asks for much is not before all others."""

    __slots__ = ("_common", "_own", "_room", "waiting")

    def __init__(
        self, room: int, bounds: Bounds | None = None, counted_seconds: float = inf
    ) -> None:
        """As for `Places`; the last two hold for the common ones alone."""
        self.waiting = 0  # calls: for a place, or for their clients to read
        self._room = room
        self._common = Places(room, bounds, counted_seconds)
        self._own: WeakKeyDictionary[Outgoing, Places] = WeakKeyDictionary()

    def is_free(self, call: Call) -> bool:
        """Whether it would begin at once."""
        out = call.outgoing
        return self._common.is_free and (out is None or (self._of(out).is_free and out.has_room))

    @asynccontextmanager
    async def take(self, call: Call, weight: int = 1) -> AsyncIterator[None]:
        """As `Places.take`."""
        out = call.outgoing
        self.waiting, waits = self.waiting + 1, 1
        try:
            async with nullcontext() if out is None else self._of(out).take(call.deadline, weight):
                if out is not None:
                    await out.room()
                async with self._common.take(call.deadline, weight):
                    self.waiting, waits = self.waiting - 1, 0
                    yield
        finally:
            self.waiting -= waits

    def _of(self, out: Outgoing) -> Places:
        return self._own.get(out) or self._own.setdefault(out, Places(self._room))
