"""How large the steps are of work that goes through all versions while more are written.

With steps of a fixed size it would never end beside clients that write more between two of them.
"""

from collections.abc import Callable, Iterable
from typing import Final

from racos.mvcc.usage import Usage

STEP_MAX: Final = 8192  # however much was written, as by one large deletion
_OWED_MAX: Final = 16 * STEP_MAX  # that the next steps make up for

# Cuts a step of so many entries into pieces. Who has a clock may end them early.
type Pieces = Callable[[int], Iterable[int]]


def at_once(entries: int) -> Iterable[int]:
    return (entries,)


class Pace:
    __slots__ = ("_added", "_owed", "_usage", "quiet_steps")

    def __init__(self, usage: Usage) -> None:
        self._usage = usage
        self._added = usage.added
        self._owed = 0
        self.quiet_steps = 0  # so many in a row followed no write

    def step(self, least: int) -> int:
        """Versions for the next step: two for each one that was written, as far as the steps before
        have left that."""
        written, self._added = self._usage.added - self._added, self._usage.added
        self.quiet_steps = 0 if written else self.quiet_steps + 1
        owed = min(self._owed + 2 * written, _OWED_MAX)
        self._owed = max(0, owed - STEP_MAX)
        return max(least, owed - self._owed)
