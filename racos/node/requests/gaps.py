"""Whether a lane that is mostly read from leaves a gap after each round.

Reads wait for the round under way. Where members also wait for processors, rounds of a write or two
that follow each other closely take these from the reads, and a gap makes them fewer and fuller. But
that holds only for writes that come at random. Of clients that write again when they are answered,
a gap gathers no more: it would just slow them down. These are known by coming in the gap, and never
during a round. Without gaps they do come then, so a lane that has met them stops for a while.
"""

from typing import Final

_SMOOTHING: Final = 0.05  # weight of the newest batch
# Shares of the batches that began during a round: from which gaps are left, and down to which.
_RANDOM: Final = 0.24
_STILL_RANDOM: Final = 0.12
# Rounds from one try to the next. Any lane ends a gap for all, so all go by the round's number.
TRY_ROUNDS: Final = 512


class Gaps:
    __slots__ = ("_amid", "_retry_round", "are_left")

    def __init__(self) -> None:
        self.are_left = False
        self._amid = 0.0
        self._retry_round = 0

    def began(self, round_: int, *, is_amid: bool) -> None:
        """The first command of a batch came during that round, or after it."""
        self._amid += _SMOOTHING * (is_amid - self._amid)
        if not self.are_left:
            self.are_left = self._amid >= _RANDOM and round_ >= self._retry_round
        elif self._amid < _STILL_RANDOM:
            self.are_left = False
            self._retry_round = round_ + TRY_ROUNDS - round_ % TRY_ROUNDS
