"""When to take a state again that the disk had no room for.

Its size is not known before it has come. Each attempt costs the sender a pass over its index, and
fills this disk for a moment. So the next one waits until clearly more is free; or, as the state may
have shrunk, for ever longer times.
"""

PAUSE_SECONDS = 30.0
PAUSE_SECONDS_MAX = 900.0
WANTED_SECONDS = 10.0  # a replica that needs a state is told so more often
_MORE_FREE = 1.125
_SETTLED_SECONDS = 3.0  # after an attempt: `free_bytes` does not show what that has taken any more


class StateRoom:
    __slots__ = ("_failed_at", "_free_least", "_pause", "_wanted_at", "free_bytes")

    def __init__(self) -> None:
        self.free_bytes = 0  # of the disk; whoever knows sets it
        self._free_least = 0  # at the start of the last attempt, or since its end
        self._pause = 0.0  # behind the last one; 0: none has failed
        self._failed_at = self._wanted_at = 0.0

    def may_begin(self, now: float) -> bool:
        """A state is needed; whether to try."""
        if now - self._wanted_at >= WANTED_SECONDS:
            self._pause = 0.0  # the need that failed has passed; this is another
        self._wanted_at = now
        since = now - self._failed_at
        if since >= _SETTLED_SECONDS:
            self._free_least = min(self._free_least, self.free_bytes)
        if since < self._pause and self.free_bytes <= _MORE_FREE * self._free_least:
            return False
        self._free_least = self.free_bytes
        return True

    def failed(self, now: float) -> None:
        self._pause = min(2 * self._pause or PAUSE_SECONDS, PAUSE_SECONDS_MAX)
        self._failed_at = self._wanted_at = now

    def is_lacking(self, now: float, *, is_taking: bool) -> bool:
        """Whether a state did not fit, and one is still needed."""
        return self._pause > 0 and (is_taking or now - self._wanted_at < WANTED_SECONDS)
