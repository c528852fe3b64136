"""Finds out that a client has read all that it was sent: it answers a PING that came behind it."""

import asyncio
from collections.abc import Callable
from typing import Final

from etcdshim.http2.frames import PING, frame
from etcdshim.http2.outgoing import Outgoing

SECONDS_MAX: Final = 0.5  # for the answer; a client that is gone gives none


class Receipt:
    """Of one connection; one is waited for at a time."""

    __slots__ = ("_asked", "_out", "_then", "_timer")

    def __init__(self, out: Outgoing) -> None:
        self._out = out
        self._asked = 0  # how many; the PING says it, so that a late answer is known as such
        self._then: Callable[[], None] | None = None
        self._timer: asyncio.TimerHandle | None = None

    def ask(self, then: Callable[[], None]) -> None:
        """Call `then` when the answer is there, or overdue. An earlier question is given up."""
        self.give_up()
        self._asked += 1
        self._then = then
        self._timer = asyncio.get_running_loop().call_later(SECONDS_MAX, self._go_on)
        self._out.send(frame(PING, 0, 0, self._asked.to_bytes(8)))

    def answered(self, payload: bytes) -> None:
        """The client has answered a PING."""
        if int.from_bytes(payload) == self._asked:
            self._go_on()

    def give_up(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
        self._then = self._timer = None

    def _go_on(self) -> None:
        then = self._then
        self.give_up()
        if then is not None:
            then()
