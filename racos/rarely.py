"""Log lines about what others do wrong: however often they try, one a minute for each matter."""

import logging
from time import monotonic

__all__ = ["RareLog"]

_SECONDS = 60.0
_SUBJECTS_MAX = 256  # that are remembered; more than that are not told


class RareLog:
    def __init__(self, log: logging.Logger) -> None:
        self._log = log
        self._due: dict[str, float] = {}  # by subject, when to log again

    def tell(self, level: int, subject: str, line: str) -> None:
        now = monotonic()
        if len(self._due) >= _SUBJECTS_MAX:
            self._due = {key: due for key, due in self._due.items() if due > now}
        known = subject in self._due
        if known and self._due[subject] > now:
            return
        if known or len(self._due) < _SUBJECTS_MAX:
            self._due[subject] = now + _SECONDS
            self._log.log(level, line)
