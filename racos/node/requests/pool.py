"""Whether the clients of all lanes together are a pool of workers that one round could serve.

etcd's Go client sends each call to the next member. So a worker comes back to another lane, and no
lane has `regulars`. With few workers, each batch has one command, as if its client were alone. With
more, those who are a little late miss the round, and the pool falls into groups that take turns.

Waiting longer gathers a pool, but only delays clients that come at random. What tells them apart is
who comes while a round is under way: of a pool that was gathered, hardly anybody.
"""

from collections import deque
from typing import Final

_SMOOTHING: Final = 0.1  # weight of the newest round
_CROWD: Final = 3  # batches under way at a time; two are quicker if they overlap
# Shares of the own batches that were in a crowd: from which a lane expects one, and down to which.
_CROWDED: Final = 0.8
_STILL_CROWDED: Final = 0.5
# Shares of the commands that came during a round: below 0.1 of a gathered pool, 0.25 by chance.
_MISSED_MAX: Final = 0.17
_MISSED_AT_FIRST: Final = 0.08
_MISSED_IN_VAIN: Final = 0.5  # what a wait that ran out counts for
# Rounds from one try to the next. A lane alone gathers nobody, so all go by the round's number.
TRY_ROUNDS: Final = 64


class Pool:
    __slots__ = ("_crowded", "_missed", "_try", "is_awaited", "is_crowded", "rounds")

    def __init__(self) -> None:
        self.is_crowded = False  # batches overlap that could share a round
        self.is_awaited = False
        self.rounds = deque([-1] * _CROWD, _CROWD)  # of the newest batches; add those of all lanes
        self._crowded = 0.0
        self._missed = 1.0
        self._try = -1  # the number of the last one

    def counted(self, round_: int, answered: int, waiting: int) -> None:
        """The own batch of that round was decided, and so many commands came too late for it."""
        self._crowded += _SMOOTHING * ((self.rounds[0] >= round_) - self._crowded)
        self.is_crowded = self._crowded >= (_STILL_CROWDED if self.is_crowded else _CROWDED)
        if round_ // TRY_ROUNDS > self._try:
            self._try = round_ // TRY_ROUNDS
            self._missed = _MISSED_AT_FIRST
        else:
            self._missed += _SMOOTHING * (waiting / (answered + waiting or 1) - self._missed)
        self.is_awaited = self._missed < _MISSED_MAX

    def stayed_away(self) -> None:
        """The wait was in vain: those who come in bursts are missed by no round either."""
        self._missed += _SMOOTHING * _MISSED_IN_VAIN

    def ignore(self) -> None:
        """Until the next count."""
        self.is_crowded = self.is_awaited = False
