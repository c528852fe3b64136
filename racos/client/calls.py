"""One call to the cluster, as the rest of the client sees it, and how often it is tried."""

import asyncio
import random
from typing import Any, Protocol

from google.protobuf.message import Message

FIRST_PAUSE = 0.02  # seconds
LONGEST_PAUSE = 0.5


class Unsent(Exception):
    """No member has taken the request: none could be reached, or it was too busy."""


class Rejected(Exception):
    """A member refused the request before it changed anything; the text is etcd's."""


class NoAnswer(Exception):
    """The request was sent, and no answer came that says what became of it."""


class Calls(Protocol):
    """Sends each request once, to one member; after a failure the next call takes another one."""

    async def call(self, method: str, request: Message, seconds: float) -> Any:
        """The answer. Raises Unsent, Rejected or NoAnswer."""


class Tries:
    """The time that all tries of one operation have together."""

    __slots__ = ("_attempt", "_deadline", "_loop", "_pause")

    def __init__(self, seconds: float, attempt: float) -> None:
        self._loop = asyncio.get_running_loop()
        self._deadline = self._loop.time() + seconds
        self._attempt = attempt
        self._pause = FIRST_PAUSE

    @property
    def left(self) -> float:
        return max(0.0, self._deadline - self._loop.time())

    @property
    def seconds(self) -> float:
        """How long the next try may take."""
        return min(self._attempt, self.left)

    async def again(self) -> bool:
        """Pause, each time longer and never the same as others do; whether there is time left."""
        pause = self._pause * random.uniform(0.5, 1.0)
        if pause >= self.left:
            return False
        self._pause = min(2 * self._pause, LONGEST_PAUSE)
        await asyncio.sleep(pause)
        return True
