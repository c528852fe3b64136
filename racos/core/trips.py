"""Round trips to the other replicas, as measured: waits for an answer are never shorter.

One question to all every few seconds is timed, a read's probe or one for this alone. Where all are
in one building the times that are configured are longer than any trip, and nothing changes. None of
it matters to safety.
"""

from collections import deque
from math import inf

AGAIN_SECONDS = 2.0  # between two questions that are timed; an answer that takes longer is not
SAMPLES = 3  # the shortest of so many counts: what makes a single one long has passed
WAY_SAMPLES = 150  # likewise for the way alone: load lasts longer
NEAR_SECONDS = 0.005  # a shorter way counts as none


class Trips:
    """Times in seconds."""

    __slots__ = (
        "_asked_at",
        "_awaited",
        "_interrupted",
        "_number",
        "_times",
        "_unsure",
        "_ways",
        "heard_at",
        "longest",
    )

    def __init__(self, total: int) -> None:
        self._times: list[deque[float]] = [deque(maxlen=SAMPLES) for _ in range(total)]
        self._ways: list[deque[float]] = [deque(maxlen=WAY_SAMPLES) for _ in range(total)]
        self._awaited = 0  # bit set of those that have not answered the last question
        self._unsure = 0  # and of those whose answer may be to the one before (Karn's rule)
        self._interrupted = 0  # and of those whose answer will tell nothing of a round trip
        # When the last frame came. A replica's clock only moves with its ticks.
        self.heard_at = -inf
        self._number = 0
        self._asked_at = -inf
        self.longest = 0.0  # to the furthest replica

    def due(self, now: float) -> bool:
        """Whether the next question should be timed."""
        return now - self._asked_at >= AGAIN_SECONDS

    def soon(self, new: int = 0) -> None:
        """There is somebody `new`, a bit set."""
        self._awaited &= ~new
        self._asked_at = -inf

    def asked(self, number: int, now: float) -> None:
        """All others were asked something that bears this number."""
        if self.due(now):
            self._unsure = self._awaited if number == self._number else 0
            self._awaited = (1 << len(self._times)) - 1
            self._number, self._asked_at, self._interrupted = number, now, 0

    def interrupted(self, peer: int) -> None:
        """Nothing gets through to it just now."""
        self._interrupted |= 1 << peer

    def answered(self, peer: int, number: int, now: float) -> None:
        if number != self._number or self._interrupted >> peer & 1:
            return
        seconds = max(now, self.heard_at) - self._asked_at
        if seconds < AGAIN_SECONDS:
            self._times[peer].append(seconds)
            if (self._awaited & ~self._unsure) >> peer & 1:
                self._ways[peer].append(seconds)
            self._awaited &= ~(1 << peer)
            self._settle()

    def forget(self, peer: int) -> None:
        """It is gone; it may come back by another way."""
        self._times[peer].clear()
        self._ways[peer].clear()
        self._settle()

    def _settle(self) -> None:
        self.longest = max(map(self.to, range(len(self._times))))

    def to(self, peer: int) -> float:
        """A round trip to that replica, 0 if nothing is known."""
        return min(self._times[peer], default=0.0)

    def way(self, peer: int) -> float:
        """What distance alone adds to a round trip; 0 if that is little, or not known yet."""
        times = self._ways[peer]
        if len(times) < SAMPLES or times[-1] < NEAR_SECONDS:
            return 0.0
        return least if (least := min(times)) >= NEAR_SECONDS else 0.0

    def at_least(self, seconds: float, trips: float) -> float:
        """So many seconds, or as long as so many round trips to the furthest replica take."""
        return max(seconds, trips * self.longest)
