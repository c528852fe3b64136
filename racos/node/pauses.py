"""Whether a member is held up again and again, for moments: by a CPU limit, a busy machine, its
readers, or a disk on which some syncs take far longer than the rest. All times are in seconds.
"""

from collections import deque
from math import exp, inf
from statistics import median
from typing import Final, NamedTuple

PAUSE_SECONDS_MIN: Final = 0.015  # the others can wait out what is shorter
LATELY_SECONDS: Final = 2.0
_BEGIN: Final = 6  # pauses lately; fewer are over before anybody could act on them
_KEPT: Final = 32
_DELAY_SECONDS_MIN: Final = 0.004  # what is less counts for no share: any timer is a little late


class Pauses:
    """Those of one cause. Another thread may `note` them."""

    __slots__ = ("_held", "_last", "_recur")

    def __init__(self) -> None:
        self._last: deque[tuple[float, float]] = deque(maxlen=_KEPT)  # end and length
        self._recur = False
        self._held = -inf, 0.0  # a time, and the share then

    def note(self, now: float, seconds: float, explained: float) -> None:
        """Something took so long, of which a part is no pause."""
        held = seconds - explained
        if held >= _DELAY_SECONDS_MIN:
            self._held = now, self.share(now) + held / (LATELY_SECONDS / 2)
            if held >= PAUSE_SECONDS_MIN:
                self._last.append((now, seconds))

    def share(self, now: float) -> float:
        """Of the time lately, for which it was held up. Shorter delays count, too: members that
        fare alike differ far less in this than in the number of their pauses."""
        at, share = self._held
        return share * exp((at - now) / (LATELY_SECONDS / 2))

    def usual(self, now: float) -> float:
        """How long they are; 0 unless they come again and again."""
        lately = [seconds for end, seconds in list(self._last) if end >= now - LATELY_SECONDS]
        self._recur = len(lately) >= (1 if self._recur else _BEGIN)
        return median(lately) if self._recur else 0.0


class Work(NamedTuple):
    """What the loop's thread has done so far."""

    cpu: float = 0.0
    syncs: float = 0.0  # in place
    large_commits: int = 0


class LateTimer:
    """Finds the pauses of the process by one timer. To the others it is the same whether it stands
    still or is busy with its readers. But large values keep all members busy alike, and to go on
    without one would double their bytes."""

    __slots__ = ("_due", "_large_at", "_work", "pauses")

    def __init__(self) -> None:
        self._due = inf
        self._large_at = -inf
        self._work = Work()
        self.pauses = Pauses()

    def expect(self, due: float, work: Work) -> None:
        self._due, self._work = due, work

    def came(self, now: float, work: Work) -> None:
        explained = work.syncs - self._work.syncs
        if work.large_commits > self._work.large_commits:
            self._large_at = now
        if now - self._large_at < LATELY_SECONDS:
            explained += work.cpu - self._work.cpu
        self.pauses.note(now, now - self._due, explained)
