"""Whether a lane's clients are regulars: always as many, who write again when they are answered.

A pool of workers with a backlog is like that. Its lane knows when its next batch is complete, and
needs no timer for it (`pacing`). Clients that come at random are seldom as many twice in a row.

Now and then somebody else writes, too, or a lease is renewed. Such strangers do not come back. So a
few more than usual are not counted, until that happens in most rounds.

Lanes with regulars go at the pace of the slowest. That pays only among equals, so a lane keeps an
account of the delays that it causes, and gives up for a while when they are too long.
"""

from typing import Final

_SMOOTHING: Final = 0.1  # weight of the newest round
_STEADY: Final = 0.8  # share of rounds that had as many clients as the one before, and soon
# Rests and delays are shares of the time from a proposal to its decision.
_REST_MAX: Final = 2.0
_REST_OF_ONE: Final = 0.4  # on average; two that go round three members look like one who rests 0.5
_DELAY_FREE: Final = 0.3  # in each round: about what a timer would cost
_DELAY_MAX: Final = 8.0  # beyond that, added up
IN_VAIN: Final = 4.0  # a wait for what did not come; no single delay counts for more
_MANY: Final = 8  # so many are seldom nearly as many again by chance; one in so many may be more
_UNUSUAL_MAX: Final = 0.6  # share of rounds with another number than usual
# A lane tries again in a round whose number is a multiple of its period, so that all try together.
_PERIOD_MIN: Final = 128
_PERIOD_MAX: Final = 4096


class Regulars:
    __slots__ = (
        "_count",
        "_delay",
        "_period",
        "_rest",
        "_retry_round",
        "_steady",
        "_unusual",
        "are_awaited",
    )

    def __init__(self) -> None:
        self.are_awaited = False
        self._count = 0
        self._unusual = 1.0
        self._rest = 0.0  # smoothed: a single one may be shorter than a step of the clock
        self._steady = 0.0
        self._delay = 0.0
        self._period = _PERIOD_MIN
        self._retry_round = 0

    def counted(self, round_: int, count: int, rest: float) -> int:
        """So many had a write under way, or waiting, at the end of a round. The first of them had
        come after that rest. Returns how many are to be expected back."""
        self._unusual += _SMOOTHING * ((count != self._count) - self._unusual)
        if count > self._count and rest < _REST_MAX and self._are_strangers(count - self._count):
            count = self._count
        self._rest += _SMOOTHING * (min(rest, _REST_MAX) - self._rest)
        stays = count > 1 or self.are_awaited or self._rest < _REST_OF_ONE
        are_back = count == self._count and rest < _REST_MAX and stays
        self._steady += _SMOOTHING * (are_back - self._steady)
        if count > 2 * self._count + 1 and self._steady >= _STEADY:  # others than who have failed
            self._retry_round = 0
        self._count = count
        self._delay = max(self._delay - _DELAY_FREE, 0.0)
        if self._delay > _DELAY_MAX:
            self._give_up(round_)
        # A lane that stops waiting puts all out of step: not for a few bad rounds.
        needed = _STEADY / 2 if self.are_awaited else _STEADY
        self.are_awaited = self._steady >= needed and round_ >= self._retry_round
        return count

    def _are_strangers(self, more: int) -> bool:
        is_known = self._unusual < _UNUSUAL_MAX and (self.are_awaited or self._count >= _MANY)
        return is_known and more <= 2 + self._count // _MANY

    def delayed(self, share: float) -> None:
        """A round took longer, as this lane waited."""
        self._delay += min(share, IN_VAIN)

    def _give_up(self, round_: int) -> None:
        """For twice as long as the last time, if that has only just ended."""
        fails_again = self._retry_round and round_ - self._retry_round < _PERIOD_MIN
        self._period = min(2 * self._period, _PERIOD_MAX) if fails_again else _PERIOD_MIN
        self._retry_round = round_ + self._period - round_ % self._period
        self._delay = 0.0
