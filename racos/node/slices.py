"""How much of its time a node gives to work that goes through the whole index, or log.

An entry takes microseconds if the kernel has it in memory, and up to a millisecond if it comes from
the disk, as after a reboot or under a memory limit. The loop waits for that. With a fixed number of
entries in each tick, no time would be left for clients, here or on members that wait for this one.
Bytes are no better a measure: a megabyte of the log may be one record, or thousands.
"""

from collections.abc import Callable, Iterator
from math import inf
from typing import Final

from racos.storage.index import SNAPSHOT_BLOCK

_PIECE: Final = SNAPSHOT_BLOCK  # entries between two looks at the time; fewer would cost as much
_PERIOD_SECONDS: Final = 0.02  # a slice ends when it has had its share of that
REST_SECONDS_MAX: Final = 1.0  # the whole process may have stood still in a slice


def stopped() -> float:
    """A clock by which work takes no time."""
    return 0.0


class Slices:
    """Of one kind of work."""

    __slots__ = ("_clock", "_rests_until")

    def __init__(self, clock: Callable[[], float]) -> None:
        self._clock = clock
        self._rests_until = -inf

    def pieces(self, entries: int, *, share: float, owed: int = 0) -> Iterator[int]:
        """Sizes to work on one after the other: the `owed` ones of so many entries, and of the
        others as many as that share of the time allows, maybe none."""
        begun = self._clock()
        if owed:
            yield owed
        if begun < self._rests_until:
            return
        for done in range(owed, entries, _PIECE):
            if done and self._clock() - begun >= share * _PERIOD_SECONDS:
                break
            yield min(_PIECE, entries - done)
        self._rest(begun, share)

    def repeat(self, step: Callable[[], bool], *, share: float) -> None:
        """Call `step` until it says that there was nothing to do, as far as that share of the time
        allows, maybe not at all."""
        begun = self._clock()
        if begun < self._rests_until or not step():
            return
        while self._clock() - begun < share * _PERIOD_SECONDS and step():
            pass
        self._rest(begun, share)

    def _rest(self, begun: float, share: float) -> None:
        self._rests_until = begun + min((self._clock() - begun) / share, REST_SECONDS_MAX)
