"""When a node's driver has its next turn."""

import asyncio
from collections.abc import Callable, Iterable
from math import inf
from typing import Final

from racos.core.messages import Beat
from racos.node.peers.wire import FragmentRequest, NodeMessage, ParcelRequest
from racos.node.ports import WAKE_SECONDS_MIN

# Nothing follows from these at once.
DONE_WITH: Final = frozenset((Beat, FragmentRequest, ParcelRequest))


def are_worth_a_turn(messages: Iterable[NodeMessage]) -> bool:
    """Whether something may follow from what a peer said, as far as that can be seen without
    knowing the replica (`Driver.on_messages` does). Otherwise the next turn, which time brings, is
    early enough: an idle node mostly hears signs of life."""
    return not DONE_WITH.issuperset(map(type, messages))


class Turns:
    """Calls `turn(hurried)` once for all that came since the last time, and when it was asked for.

    `hurried` is false once per `tick`: then nobody waits, and what only time brings may be done.
    """

    __slots__ = ("_hurried", "_loop", "_scheduled", "_turn", "_wakes_at")

    def __init__(self, loop: asyncio.AbstractEventLoop, turn: Callable[[bool], None]) -> None:
        self._loop = loop
        self._turn = turn
        self._scheduled = False
        self._hurried = False
        self._wakes_at = inf

    def soon(self) -> None:
        """Something came."""
        if not self._scheduled:
            self._scheduled = True
            self._loop.call_soon(self._run)

    def tick(self) -> None:
        """Time has passed."""
        self._hurried = False
        self.soon()

    def at(self, when: float) -> None:
        """There will be something to do then, if nothing comes before."""
        if when < self._wakes_at:
            self._wakes_at = when
            # Less than a millisecond is nothing to uvloop: it would call again and again.
            delay = max(when - self._loop.time(), WAKE_SECONDS_MIN)
            self._loop.call_later(delay, self._wake)

    def _wake(self) -> None:
        self._wakes_at = inf
        self.soon()

    def _run(self) -> None:
        self._scheduled = False
        hurried, self._hurried = self._hurried, True
        self._turn(hurried)
