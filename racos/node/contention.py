"""How much of its time the loop's thread is ready to run, and waits for a processor."""

from math import inf
from pathlib import Path
from typing import Final

# Linux: nanoseconds on a processor, nanoseconds in the queue for one, and how often it ran.
SCHEDULER_FIGURES: Final = Path("/proc/thread-self/schedstat")


class Contention:
    """To be asked by that thread. Where the system does not tell, it never waits."""

    __slots__ = ("_figures", "_looked_at", "_share", "_waited")

    def __init__(self, figures: Path = SCHEDULER_FIGURES) -> None:
        self._figures = figures
        self._looked_at = -inf
        self._waited = 0.0  # seconds, until then
        self._share = 0.0

    def share(self, now: float) -> float:
        """Of the time since the last calls; the newest counts for half."""
        try:
            waited = int(self._figures.read_bytes().split()[1]) / 1e9
        except OSError, ValueError, IndexError:
            return 0.0
        if now > self._looked_at:
            self._share = (self._share + (waited - self._waited) / (now - self._looked_at)) / 2
            self._looked_at, self._waited = now, waited
        return self._share
