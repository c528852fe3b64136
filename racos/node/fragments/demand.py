"""Whether the large values that others write are read here while they are new.

Each member keeps a part of them. Where somebody watches them, or most of the work is reading, every
member wants all parts of nearly every one, and would ask for them. Then it says so, and whoever
writes sends them at once, in the same frame.
"""

from typing import Final

_LOOK_SECONDS: Final = 0.25
_VALUES_MIN: Final = 8  # fewer say nothing


class Demand:
    """Of the values that came, each is read once at most, as far as this counts."""

    __slots__ = ("_came", "_looked_at", "_read", "is_high")

    def __init__(self) -> None:
        self.is_high = False
        self._came = self._read = 0
        self._looked_at = 0.0

    def came(self, values: int) -> None:
        """So many, with a part of each."""
        self._came += values

    def read(self) -> None:
        """One of the newest was put together."""
        self._read += 1

    def look(self, now: float) -> bool:
        """Call this now and then; whether `is_high` has changed."""
        if self._came < _VALUES_MIN or now - self._looked_at < _LOOK_SECONDS:
            return False
        before = self.is_high
        # Values that are sent for nothing cost more than one question less saves. Between half and
        # three quarters it stays as it is.
        self.is_high = self._read * 4 >= self._came * (2 if before else 3)
        self._came = self._read = 0
        self._looked_at = now
        return self.is_high != before
