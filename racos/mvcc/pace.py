"""How large the steps are of work that goes through all versions while more are written.

With steps of a fixed size it would never end beside clients that write more between two of them.
"""

from __future__ import annotations

from typing import Final

from racos.mvcc.usage import Usage

STEP_MAX: Final = 8192  # however much was written, as by one large deletion


class Pace:
    __slots__ = ("_added", "_usage")

    def __init__(self, usage: Usage) -> None:
        self._usage = usage
        self._added = usage.added

    def step(self, least: int) -> int:
        """Versions for the next step: two more for each one that was written since the last."""
        before, self._added = self._added, self._usage.added
        return max(least, min(least + 2 * (self._added - before), STEP_MAX))
