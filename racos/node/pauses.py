"""Whether this process stands still again and again: it has used up its CPU limit, or its machine
has too much to do. That shows as timers which are late by more than its own work explains.
"""

from __future__ import annotations

from collections import deque
from statistics import median
from typing import Final

PAUSE_SECONDS_MIN: Final = 0.015  # the others can wait out what is shorter
LATELY_SECONDS: Final = 2.0
_BEGIN: Final = 6  # pauses lately; a few are hiccups, over before anybody could act on them
_GO_ON: Final = 2


class Pauses:
    """Fed by one timer: `expect` when it is set, `came` when it fires. `cpu` is the time that the
    loop's thread has worked; all in seconds."""

    __slots__ = ("_cpu", "_due", "_lately", "seconds")

    def __init__(self) -> None:
        self._due = float("inf")
        self._cpu = 0.0
        self._lately: deque[tuple[float, float]] = deque()  # when each ended, and how long it was
        self.seconds = 0.0  # how long they usually are; 0 unless they come again and again

    def expect(self, due: float, cpu: float) -> None:
        self._due, self._cpu = due, cpu

    def came(self, now: float, cpu: float) -> None:
        lately, late = self._lately, now - self._due
        if late - (cpu - self._cpu) >= PAUSE_SECONDS_MIN:
            lately.append((now, late))
        if not lately:
            return
        while lately and lately[0][0] < now - LATELY_SECONDS:
            lately.popleft()
        is_often = len(lately) >= (_GO_ON if self.seconds else _BEGIN)
        self.seconds = median([seconds for _, seconds in lately]) if is_often else 0.0
