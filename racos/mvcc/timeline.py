"""Which revision was current when, by the wall clock of one member.

A moment says: by then everything up to its revision was there. Between two moments of the same
revision nothing changed; between others, it is not known when.

Wall clocks are set right now and then, by a step. Before, they were wrong, and nobody knows since
when. So what was noted for later than now is dropped, and all that is left counts as wrong by as
much as the clock was set.
"""

from array import array
from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Iterator
from typing import Final, NamedTuple

# Moments of an age may be this part of it apart, so that a year takes about as many as ten hours.
AGE_SHARE: Final = 1 / 5000
UNKNOWN: Final = -1.0  # error of a clock of which nobody knows how right it is


class Moment(NamedTuple):
    at: float  # seconds since 1970
    revision: int
    error: float  # by how many seconds the clock may have been wrong, or UNKNOWN


class Found(NamedTuple):
    """What was current at a time is `low` at least and `high` at most, also if the clock was as
    wrong as it may have been. `best` is the newest that was noted by then."""

    best: int
    low: Moment
    high: Moment

    @property
    def error(self) -> float:
        errors = self.low.error, self.high.error
        return UNKNOWN if UNKNOWN in errors else max(errors)


class TooEarly(Exception):
    """Nothing is known of that time."""


class TooLate(Exception):
    """That time is still to come, or this member has not heard of it yet."""


class Timeline:
    """Moments, in the order of both times and revisions."""

    def __init__(self) -> None:
        self._at = array("d")
        self._revisions = array("q")
        self._errors = array("d")
        self._until = 0.0  # when the last one's revision was seen to be current, last

    def __len__(self) -> int:
        return len(self._at)

    def __iter__(self) -> Iterator[Moment]:
        return map(Moment, self._at, self._revisions, self._errors, strict=True)

    @property
    def last(self) -> Moment | None:
        return self._moment(len(self._at) - 1) if self._at else None

    def add(self, moment: Moment) -> bool:
        """As it was noted before; False if it cannot follow those that are there."""
        last = self.last
        if last is not None and (moment.at < last.at or moment.revision < last.revision):
            return False
        self._at.append(moment.at)
        self._revisions.append(moment.revision)
        self._errors.append(moment.error)
        self._until = moment.at
        return True

    def stands(self, at: float) -> bool:
        """The last revision is still current; False if the clock was set back since."""
        if at < self._until:
            return False
        self._until = at
        return True

    def note(self, now: Moment, step: float = 0.0) -> list[Moment] | None:
        """What is current now; `step`: by how many seconds the clock was set since the last time.
        Returns the moments that are new; None if others have changed."""
        has_changed = self._correct(now, step)
        last, until, new = self.last, self._until, []
        if last is None or last.revision != now.revision:
            if last is not None and last.at < until:
                new.append(Moment(until, last.revision, now.error))
            new.append(now)
        for moment in new:
            self.add(moment)
        self._until = now.at
        return None if has_changed else new

    def find(self, at: float) -> Found:
        """What was current then. Raises TooEarly or TooLate."""
        if not self._at or at < self._at[0]:
            raise TooEarly
        if at > self._until:
            raise TooLate
        place = bisect_right(self._at, at) - 1
        low, high = place, bisect_left(self._at, at)
        while low >= 0 and self._at[low] + max(self._errors[low], 0.0) > at:
            low -= 1
        if low < 0:
            raise TooEarly
        while high < len(self._at) and self._at[high] - max(self._errors[high], 0.0) < at:
            high += 1
        if high < len(self._at):
            after = self._moment(high)
        else:
            after = self._moment(high - 1)._replace(at=self._until)
        return Found(self._revisions[place], self._moment(low), after)

    def first_from(self, revision: int) -> Moment | None:
        """The first moment with at least this revision."""
        place = bisect_left(self._revisions, revision)
        return self._moment(place) if place < len(self._at) else None

    def thin(self, now: float, compacted: int) -> None:
        """Forget moments whose revisions are compacted, and of the others those that stand closer
        together than their age asks for."""
        first = bisect_left(self._revisions, compacted)
        kept: list[int] = []
        newer = 0.0  # when the one was that is kept and follows
        for place in range(len(self._at) - 1, first - 1, -1):
            at = self._at[place]
            is_end = not kept or place == first
            if is_end or newer - self._at[place - 1] > (now - at) * AGE_SHARE:
                kept.append(place)
                newer = at
        until = self._until
        self._replace([self._moment(place) for place in reversed(kept)])
        self._until = until

    def _correct(self, now: Moment, step: float) -> bool:
        """Take back what cannot have been."""
        last = self.last
        if last is None:
            return False
        step = max(step, self._until - now.at)  # which tells of one while this member was down
        if step <= 0 and last.revision <= now.revision:
            return False
        self._replace(
            [
                each._replace(error=max(each.error, 0.0) + step) if step > 0 else each
                for each in self
                if each.at <= now.at and each.revision <= now.revision
            ]
        )
        return True

    def _replace(self, moments: Iterable[Moment]) -> None:
        for column in (self._at, self._revisions, self._errors):
            del column[:]
        self._until = 0.0
        for moment in moments:
            self.add(moment)

    def _moment(self, place: int) -> Moment:
        return Moment(self._at[place], self._revisions[place], self._errors[place])
