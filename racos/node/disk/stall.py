"""A sync that does not end. The others go on without this member's promises, and all that they
write would gather in its memory. So it hears and says nothing until the disk moves again, as if it
were cut off, and catches up afterwards.
"""

from collections.abc import Callable
from typing import Final

QUEUE_BYTES_MAX: Final = 256 << 20  # far above what one member lets its own batches come to


class Stall:
    """One per driver. `seconds_max`: of one sync; no write would be answered in time anyway."""

    __slots__ = ("_began", "_report", "_seconds_max", "is_on")

    def __init__(self, report: Callable[[str], None], seconds_max: float) -> None:
        self._report = report
        self._seconds_max = seconds_max
        self.is_on = False
        self._began = 0.0  # the sync for which it is on

    def look(self, now: float, began: float, queued_bytes: int) -> None:
        """Now and then, while the sync is under way that `began` then."""
        seconds = now - began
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
