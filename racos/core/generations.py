"""Generations: how many replicas agree, from which round on.

The number of replicas, with all quorums and the code of large values, is that of a generation. A
change ends it: decided in a slot of round r, it ends the generation with round r + W. Nobody speaks
about a round more than W above the lowest one whose batches it has not all handed out; so whoever
could speak about the next round knows of the change, and never does. The next generation begins
with nothing open, some rounds further up, on the state that the last one led to. An agreement
(`racos.core.replica`) belongs to one generation and knows of no other.

Rounds and positions go on growing, so either says of which generation it is, and a batch's name
(round and lane) means the same for ever.
"""

from collections.abc import Sequence
from typing import Final, NamedTuple

from racos.core.lanes import REACH_WINDOWS
from racos.core.quorum import Quorum

# Rounds that lie between two generations. A replica may have stepped over rounds behind the end
# before it knew of that: empty ones, no further than its own lane was reserved.
GAP_WINDOWS = 2 * REACH_WINDOWS
NOWHERE: Final = 0xFFFFFFFF  # in the place of a generation's number: it does not know one yet


class Regroup(NamedTuple):
    """End a generation; acts only where `generation` is the newest one, and the first time.

    `ready`: members that get a vote by it, each with the number of its directory. What such a
    member has in another directory is no proof that it has said nothing (racos.core.vow).
    `informed`: members that have their memory. Unless most of those that would vote are among them,
    the votes stay as they are. `pairs`: two members may have two votes. Earlier versions give them
    one or three, and their logs have to come to the same when they are replayed.
    """

    generation: int
    ready: tuple[tuple[int, int], ...] = ()
    informed: tuple[int, ...] = ()
    pairs: bool = False


class Generation(NamedTuple):
    """n, f and k of the rounds from `first` on, and before `end`."""

    number: int
    first: int
    total: int
    faults: int
    data: int
    end: int = 0  # round with which the next one begins at the earliest; 0: it goes on

    @property
    def start_position(self) -> int:
        return self.first * self.total

    @property
    def end_position(self) -> int:
        """Its slots are below; only for one that ends."""
        assert self.end, "it goes on"
        return self.end * self.total

    @property
    def quorum(self) -> Quorum:
        return Quorum(self.total, self.faults, self.data)


class Generations:
    """All there were, the newest last: what tells a slot's position from its round and lane."""

    __slots__ = ("_first", "_start", "_total", "known", "newest")

    def __init__(self, known: Sequence[Generation]) -> None:
        assert known, "there is always one"
        self.known = tuple(known)
        self.newest = newest = self.known[-1]
        self._first, self._total, self._start = newest.first, newest.total, newest.start_position

    @classmethod
    def founded(cls, quorum: Quorum) -> Generations:
        """Of a cluster that never had another number of members."""
        return cls([Generation(0, 0, quorum.total, quorum.faults, quorum.data)])

    def position(self, round_: int, lane: int) -> int:
        """Of a slot of any generation."""
        if round_ >= self._first:
            return round_ * self._total + lane
        return round_ * self.of_round(round_).total + lane

    def slot(self, position: int) -> tuple[int, int]:
        """Round and lane."""
        if position >= self._start:
            return divmod(position, self._total)
        return divmod(position, self.of_position(position).total)

    def of_round(self, round_: int) -> Generation:
        for each in reversed(self.known):
            if each.first <= round_:
                return each
        raise ValueError(f"round {round_} is below the first generation")

    def of_position(self, position: int) -> Generation:
        for each in reversed(self.known):
            if each.start_position <= position:
                return each
        raise ValueError(f"position {position} is below the first generation")

    def ended(self, round_: int) -> Generations:
        """The newest one ends before this round."""
        assert not self.newest.end, "it ends already"
        return Generations([*self.known[:-1], self.newest._replace(end=round_)])

    def succeeded(self, quorum: Quorum, rounds_max: int) -> Generations:
        """With the one that follows on the newest, which has ended. `rounds_max`: the window."""
        last = self.newest
        over = last.end + GAP_WINDOWS * rounds_max
        # Above every round and every position there was, also with fewer lanes.
        first = max(over, over * last.total // quorum.total) + 1
        following = Generation(last.number + 1, first, quorum.total, quorum.faults, quorum.data)
        return Generations([*self.known, following])
