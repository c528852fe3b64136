"""Reads the whole index again and again: it must add up to what its own sums say.

So a record that is not what was written is found although its checksum is right. A pass reads a
snapshot, some entries per tick. The first one after a start is quick, because that is when somebody
else may have had the files; later ones take about a hundredth of a core.
"""

from collections.abc import Callable
from functools import partial

from racos.mvcc.shelf import Shelf, Snapshot
from racos.mvcc.sums import Reading
from racos.node.slices import Slices, stopped

FIRST_ENTRIES = 1024  # per tick, in the first pass
LATER_ENTRIES = 64  # for each `LATER_SECONDS` since the last tick, and at least
LATER_SECONDS = 0.02
_LATER_ENTRIES_MAX = 6 * LATER_ENTRIES  # a busy node comes here five times less often
_FIRST_SHARE, _LATER_SHARE = 0.25, 0.1  # of the time at most, where entries come from the disk
PAUSE = 20.0  # times as long as a pass took is the pause behind it, at least


class Rereading:
    """One per driver. `every`: seconds between two passes at least; 0: only the first one."""

    __slots__ = (
        "_begun_at",
        "_due_at",
        "_every",
        "_read_at",
        "_reading",
        "_shelf",
        "_slices",
        "_snapshot",
        "passes",
    )

    def __init__(
        self, shelf: Shelf, every: float, now: float, clock: Callable[[], float] = stopped
    ) -> None:
        self._slices = Slices(clock)
        self._shelf = shelf
        self._every = every
        self._due_at: float | None = now  # None: never again
        self._begun_at = self._read_at = now
        self._reading = Reading()
        self._snapshot: Snapshot | None = None
        self.passes = 0  # ended since the start

    @property
    def active(self) -> bool:
        """Whether a pass is under way."""
        return self._snapshot is not None

    @property
    def is_hurried(self) -> bool:
        """Whether that is the first one. Others go as fast if `tick` is called less often."""
        return self.active and not self.passes

    def tick(self, now: float) -> bool:
        """Read some more; False if that has shown that the index is not what it was."""
        if self._snapshot is None:
            if self._due_at is None or now < self._due_at:
                return True
            self._begun_at = self._read_at = now
            self._reading = Reading()
            self._snapshot = self._shelf.snapshot()
        owed = round((now - self._read_at) / LATER_SECONDS * LATER_ENTRIES)
        later = min(max(owed, LATER_ENTRIES), _LATER_ENTRIES_MAX)
        self._read_at = now
        count, share = (later, _LATER_SHARE) if self.passes else (FIRST_ENTRIES, _FIRST_SHARE)
        if not self._reading.step(self._snapshot, count, partial(self._slices.pieces, share=share)):
            return True
        self.close()
        self.passes += 1
        pause = max(self._every, PAUSE * (now - self._begun_at))
        self._due_at = now + pause if self._every else None
        return self._reading.holds is not False

    def close(self) -> None:
        if self._snapshot is not None:
            self._snapshot.close()
            self._snapshot = None
