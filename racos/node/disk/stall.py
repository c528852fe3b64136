"""A sync that does not end. The others go on without this member's promises, and all that they
write would gather in its memory. So it hears and says nothing until the disk moves again, as if it
were cut off, and catches up afterwards.
"""

from collections.abc import Callable
from math import inf
from typing import Final

QUEUE_BYTES_MAX: Final = 256 << 20  # far above what one member lets its own batches come to
# Of the time between two looks, no more counts: the process stood still, and its sync with it.
_GAP_SECONDS_MAX: Final = 1.0


class Stall:
    """One per driver. `seconds_max`: of one sync; no write would be answered in time anyway."""

    __slots__ = ("_began", "_looked_at", "_report", "_seconds", "_seconds_max", "is_on")

    def __init__(self, report: Callable[[str], None], seconds_max: float) -> None:
        self._report = report
        self._seconds_max = seconds_max
        self.is_on = False
        self._began = 0.0  # the sync for which it is on
        self._looked_at = -inf
        self._seconds = 0.0  # that count, of the sync that was under way then

    def look(self, now: float, began: float, queued_bytes: int) -> None:
        """Now and then, while the sync is under way that `began` then."""
        seconds = self._seconds if began < self._looked_at else 0.0
        seconds += min(now - max(began, self._looked_at), _GAP_SECONDS_MAX)
        self._looked_at, self._seconds = now, seconds
        if not self.is_on and (seconds >= self._seconds_max or queued_bytes >= QUEUE_BYTES_MAX):
            self.is_on, self._began = True, began
            self._report(
                f"disk.stalled seconds={seconds:.1f} queued_bytes={queued_bytes}: a sync does not "
                "end, and this member takes no part until it does"
            )

    def synced(self, now: float, queued_bytes: int) -> None:
        """A sync is done while it is on; what has gathered behind it may still be too much."""
        if queued_bytes < QUEUE_BYTES_MAX:
            self.is_on = False
            self._report(f"disk.moves seconds={now - self._began:.1f}")
