"""How large the steps are of work that goes through all versions while more are written.

With steps of a fixed size it would never end beside clients that write more between two of them.
"""

from __future__ import annotations

from typing import Final

from racos.mvcc.usage import Usage

STEP_MAX: Final = 8192  # however much was written, as by one large deletion


class Pace:
    __slots__ = ("_added", "_usage", "quiet_steps")

    def __init__(self, usage: Usage) -> None:
        self._usage = usage
        self._added = usage.added
        self.quiet_steps = 0  # so many in a row followed no write

    def step(self, least: int) -> int:
        """Versions for the next step: two for each one that was written since the last."""
        written, self._added = self._usage.added - self._added, self._usage.added
        self.quiet_steps = 0 if written else self.quiet_steps + 1
        return max(least, min(2 * written, STEP_MAX))
