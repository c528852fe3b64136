"""What a write is, in as few words as can be run: an atomic object with a log.

A client *proposes* a write; from then on it is open. An open write may be *committed*, once, or
*ruled out*; both are for good. What clients are told must be true then and stay true.
"""

from enum import Enum


class State(Enum):
    OPEN = "open"
    COMMITTED = "committed"
    RULED_OUT = "ruled out"


class Violation(AssertionError):
    """Something happened that the specification does not allow."""


class Specification:
    def __init__(self) -> None:
        self.states: dict[str, State] = {}
        self.revisions: dict[str, int] = {}

    def propose(self, write: str) -> None:
        self._demand(write not in self.states, write, "proposed twice")
        self.states[write] = State.OPEN

    def take_effect(self, write: str, revision: int) -> None:
        """The store has executed it."""
        self._demand(self.states[write] is State.OPEN, write, "took effect")
        self.states[write] = State.COMMITTED
        self.revisions[write] = revision

    def told_committed(self, write: str, revision: int) -> None:
        self._demand(self.revisions.get(write) == revision, write, f"told committed at {revision}")

    def told_not_executed(self, write: str) -> None:
        """From now on it may not take effect."""
        self._demand(self.states[write] is not State.COMMITTED, write, "told not executed")
        self.states[write] = State.RULED_OUT

    def told_over(self, write: str) -> None:
        """Nobody can tell what became of it, but from now on it may not take effect."""
        if self.states[write] is State.OPEN:
            self.states[write] = State.RULED_OUT

    def _demand(self, holds: bool, write: str, what: str) -> None:
        if not holds:
            state = self.states.get(write)
            raise Violation(f"{write}: {what}, but it is {state and state.value}")
