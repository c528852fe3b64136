"""History that is kept beyond its usual bound, for replicas that were given the state from here.

A state is old when it has arrived. Were the batches since then forgotten, its taker would need the
next one, and so on for as long as clients write.
"""

from typing import NamedTuple

HOLD_SECONDS = 30.0  # without a sign that it is needed: time to install a large state and start


class _Hold(NamedTuple):
    position: int
    needed_at: float


class Holds:
    """By peer, the position from which it needs history."""

    __slots__ = ("_holds", "_usual")

    def __init__(self) -> None:
        self._holds: dict[int, _Hold] = {}
        self._usual = 0  # the floor that there would be without them

    def given(self, peer: int, frontier: int, now: float) -> None:
        """The peer was sent a part of the state in which all below `frontier` is applied."""
        self._holds[peer] = _Hold(frontier, now)

    def asked(self, peer: int, position: int, now: float) -> None:
        """It has applied all below, and wants what follows."""
        hold = self._holds.get(peer)
        if hold is not None and position >= hold.position:
            self._holds[peer] = _Hold(position, now if position < self._usual else hold.needed_at)

    def floor(self, usual: int, now: float) -> int:
        """Below which position history may go, if it were `usual` without them."""
        self._usual = usual
        for peer, hold in list(self._holds.items()):
            if now - hold.needed_at >= HOLD_SECONDS:
                del self._holds[peer]
        return min([usual, *self.positions()])

    def positions(self, first_peer: int = 0) -> list[int]:
        return [hold.position for peer, hold in self._holds.items() if peer >= first_peer]
