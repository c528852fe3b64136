"""A replica that has lost its memory never speaks of a round in which it may have spoken before.

It is silent everywhere until it knows how far it may have spoken, and then for good about the
rounds up to there (docs/protocol.md, a replica without memory, argues why that is enough). To find
out it asks the others:

- f+1 others that have their memory say how high a round they know of. Whatever this replica said
  in an earlier life lies at most `SPAN_WINDOWS` windows above the highest of these rounds.
- Where f others are as fresh as this one, all at one moment, nobody has said anything yet: at most
  f are without memory, or were never there, once a cluster has begun. That moment is proven by two
  answers of each around it; or by the word of one who saw such a moment, this replica among them.

For two replicas f counts as 1 here: they begin together, and one without memory stays silent.

A directory is named by a number drawn when it was made. Questions carry it, so an answer to an
earlier life, or one about a directory that is gone, counts for nothing.
"""

from collections.abc import Callable
from typing import Final, NamedTuple

from racos.core.lanes import REACH_WINDOWS
from racos.core.messages import VowReply, VowRequest

FOREVER: Final = 1 << 62
NOTHING: Final = -1  # no round is withheld
ASK_SECONDS = 0.2
MEET_SECONDS = 0.5  # for the others of a new cluster, once there are enough to begin without them
# Rounds that anybody used, reserved or saw lie at most REACH_WINDOWS above the highest open round
# of all; that one is at most one above what an answer names.
SPAN_WINDOWS = REACH_WINDOWS + 1


class Memory(NamedTuple):
    """What a replica's disk says of its vow. The default: it has its memory, and always had."""

    nonce: int = 0  # names the directory
    fresh: bool = False  # not kept yet, and nothing was ever there that may have been lost
    kept: bool = True  # whatever may have been said before lies at or below `upto`
    upto: int = NOTHING  # the highest round about which nothing is said, if it is known
    met: tuple[int, ...] = ()  # fresh directories with which this one saw that the cluster is new


class Vow:
    """One replica's vow, and what it knows of the others on the way to it."""

    __slots__ = (
        "_asked_at",
        "_faults",
        "_first_fresh",
        "_known",
        "_last_fresh",
        "_met",
        "_new_since",
        "_nonces",
        "_now",
        "_number",
        "_others",
        "_rounds_max",
        "_unmet",
        "memory",
        "silent",
        "upto",
    )

    def __init__(
        self,
        faults: int,
        rounds_max: int,
        memory: Memory = Memory(),  # noqa: B008 (a constant)
        others: int = 0,
    ) -> None:
        """`others`: so many there are, for whom a new cluster waits a moment."""
        self._faults = faults
        self._others = others
        self._rounds_max = rounds_max
        self.memory = memory
        self.silent = not memory.kept  # whether this replica says nothing at all
        # The round of the vow: None as long as it is not known.
        is_known = memory.kept or memory.upto != NOTHING
        self.upto: int | None = memory.upto if is_known else None
        self._asked_at: float | None = None
        self._now = 0.0
        self._new_since: float | None = None  # when there were enough to begin
        self._number = 0  # of the last question
        self._known: dict[int, int] = {}  # peers with memory: their highest answer
        # Fresh peers: the first question sent after one answered so, the last answered so.
        self._first_fresh: dict[int, int] = {}
        self._last_fresh: dict[int, int] = {}
        self._nonces: dict[int, int] = {}  # of fresh peers
        self._unmet = NOTHING  # highest round of those who began without meeting this directory
        self._met: tuple[int, ...] = ()  # see Memory

    @property
    def silent_upto(self) -> int:
        """The highest round about which nothing is said."""
        return self.memory.upto if self.memory.kept else FOREVER

    def question(self, now: float) -> VowRequest | None:
        """What to ask all others now, if it is time: also to tell them that this one is silent."""
        if not self.silent:
            return None
        self._now = now
        if self._asked_at is not None and now - self._asked_at < ASK_SECONDS:
            return None
        self._asked_at = now
        self._number += 1
        upto = NOTHING if self.upto is None else self.upto
        return VowRequest(self.memory.nonce, self._number, upto)

    def answer(self, request: VowRequest, highest: Callable[[], int]) -> VowReply:
        """What this replica can say; `highest` gives the highest round it knows of."""
        memory = self.memory
        fresh = self.silent and memory.fresh
        met = request.nonce in memory.met
        round_ = NOTHING if self.silent else highest()
        return VowReply(request.nonce, request.number, memory.nonce, fresh, met, round_)

    def heard(self, sender: int, reply: VowReply) -> None:
        """An answer; it may settle the vow (`upto`)."""
        if reply.nonce != self.memory.nonce or self.upto is not None:
            return
        if reply.fresh:
            self._note_fresh(sender, reply)
        else:
            self._first_fresh.pop(sender, None)
        if reply.round >= 0:
            self._known[sender] = max(reply.round, self._known.get(sender, 0))
            if not reply.met:
                self._unmet = max(self._unmet, reply.round)
        if len(self._known) > self._faults:
            self.upto = max(self._known.values()) + SPAN_WINDOWS * self._rounds_max
        elif self.memory.fresh and self._has_said_nothing(reply):
            self.upto = NOTHING

    def _has_said_nothing(self, reply: VowReply) -> bool:
        """Whether this directory was there before anybody spoke: as the other saw, or this one.

        Others may have begun without having met this one. That is no reason to doubt the word of
        one who has, unless they are further than replicas get before a quorum speaks.
        """
        if self._unmet != NOTHING:
            return reply.met and self._unmet <= REACH_WINDOWS * self._rounds_max
        if not (reply.met or self._is_new()):
            return False
        around = self._around()
        if len(around) >= self._faults:  # seen here, too, whoever began first
            self._met = tuple(self._nonces[peer] for peer in around)
        return True

    def _note_fresh(self, sender: int, reply: VowReply) -> None:
        if self._nonces.get(sender) != reply.own:
            self._nonces[sender] = reply.own
            self._first_fresh.pop(sender, None)
            self._last_fresh.pop(sender, None)
        if sender not in self._first_fresh:
            self._first_fresh[sender] = self._number + 1
            self._asked_at = None  # again at once: two answers are needed
        self._last_fresh[sender] = max(reply.number, self._last_fresh.get(sender, 0))

    def _is_new(self) -> bool:
        """Whether f others and this one were fresh at one moment.

        Safety needs no more. But whoever comes a moment later, and was not met, has to be silent
        until the rounds of its vow are over: so all others are waited for, if they come soon.
        """
        met = len(self._around())
        if met < self._faults:
            return False
        if self._new_since is None:
            self._new_since = self._now
        return met >= self._others or self._now - self._new_since >= MEET_SECONDS

    def _around(self) -> list[int]:
        """Peers that were fresh when one question was sent: the one that saw most of them. It need
        not be the last, whose answers may take longer than the time until the next."""
        fresh = [(peer, first, self._last_fresh[peer]) for peer, first in self._first_fresh.items()]
        return max(
            (
                [peer for peer, first, last in fresh if first <= asked <= last]
                for *_, asked in fresh
            ),
            key=len,
            default=[],
        )

    def kept(self) -> Memory:
        """What the disk has to say before this replica speaks again: see `keep`."""
        assert self.upto is not None, "the vow is not known"
        return self.memory._replace(fresh=False, kept=True, upto=self.upto, met=self._met)

    def keep(self, memory: Memory) -> None:
        """The disk says so: from now on this replica speaks of the rounds above."""
        assert memory.kept
        self.memory = memory
        self.silent = False

    def awaited(self) -> str:
        """Why the vow is not known yet, for a person."""
        fresh, known = len(self._first_fresh), len(self._known)
        if known and self._others == 1:
            return "two members cannot rebuild each other: see docs/lost-quorum.md"
        text = f"{known} of {self._faults + 1} others with their memory have answered"
        if not self.memory.fresh or self._unmet != NOTHING:
            return text
        return f"{text}, and {fresh} of {self._faults} as new as this one"
