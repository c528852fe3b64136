"""Members compare their states all the time; one whose state is not proven answers nobody.

After each batch a replica notes what its state adds up to (racos.mvcc.sums). Members tell each
other the newest of these notes every few seconds; who has one for the same position sees at once
whether both have the same state. A replica that has just started, or has taken its state from
another one, asks until a majority, itself included, agrees: only then is its state proven.

Where two differ, all are asked about one position. Who is outside a majority that agrees is wrong
and must take the state of one inside it; where no majority agrees, nobody can say who is right.
Then an alarm stops writes, and the question is put again and again, about the newest state. A
member switches that alarm only on answers that are newer than its last switch: else one that knows
less, or knows it later, would undo what another has done.
Members of an earlier version have no notes. They count as agreeing, as long as nobody objects.

A member without a vote is told nothing unless it asks, so it always asks. It proves nothing by
itself, and is no part of the majority that says who is wrong.
"""

from collections.abc import Callable, Sequence
from typing import Final, NamedTuple

from racos.core.quorum import bits
from racos.mvcc.sums import Mark, StateSum
from racos.node.common import Common
from racos.node.peers.wire import Sample

ASK_SECONDS: Final = 0.05  # between questions, while something is open
PATIENCE_SECONDS: Final = 2.0  # for the answers of all who are connected


class Comparing(NamedTuple):
    """`every`: seconds between two words to the others while nothing is open; 0: none."""

    every: float = 2.0


class ComparisonStatistics(NamedTuple):
    """Counts since the start."""

    compared: int  # words of others about a state that is known here
    differed: int  # and those that said something else
    revision: int  # of the last one


class _Inquiry:
    """All are asked what their state below one position adds up to."""

    __slots__ = ("begun", "position", "said")

    def __init__(self, position: int, me: int, own: StateSum, now: float) -> None:
        self.position = position
        self.said = {me: own}
        self.begun = now


class Comparison:
    """One per driver. `notes` are the applier's; `upto()` is where all below is applied. `send`
    reaches a peer if it is connected; `report` gets a line for the operator.
    """

    __slots__ = (
        "_agree",
        "_asked_at",
        "_begun_at",
        "_compared",
        "_comparing",
        "_differ",
        "_differed",
        "_inquiry",
        "_is_alarmed",
        "_is_news",
        "_is_outdated",
        "_me",
        "_notes",
        "_open",
        "_quorum",
        "_report",
        "_revision",
        "_send",
        "_upto",
        "_votes",
        "mute",
        "proven",
        "right",
        "undecided",
        "wrong",
    )

    def __init__(
        self,
        common: Common,
        notes: Sequence[tuple[int, Mark | None]],
        upto: Callable[[], int],
        comparing: Comparing,
        is_news: bool,
    ) -> None:
        """`is_news`: say so when the state is proven, as it never was here."""
        self._me = common.me
        self._quorum = common.quorum
        self._votes = common.me < common.quorum.total
        self._notes = notes
        self._upto = upto
        self._send = common.tell
        self._report = common.report
        self._comparing = comparing
        self._is_news = is_news
        self._agree = 0  # bit sets of lanes: the last answer of each
        self._differ = 0
        self._open: dict[int, Sample] = {}  # by peers that are ahead: to be looked at there
        self._inquiry: _Inquiry | None = None
        self._asked_at = -1.0
        self._begun_at: float | None = None  # to wait for others beside those that cannot speak
        self._compared = self._differed = self._revision = 0
        self.mute = 0  # lanes of an earlier version
        self.proven = common.quorum.total == 1 and self._votes  # the state may be shown
        self.right = 0  # lanes that agree with each other and not with this one: it is wrong
        self.wrong = 0  # lanes outside a majority that agrees
        self.undecided = False  # members differ, and no majority agrees
        self._is_alarmed = False
        self._is_outdated = False  # the alarm has since been switched against what is known here

    def statistics(self) -> ComparisonStatistics:
        return ComparisonStatistics(self._compared, self._differed, self._revision)

    @property
    def wrong_lanes(self) -> int:
        """As far as is known here, this one among them."""
        return self.wrong | (1 << self._me if self.right else 0)

    @property
    def is_disputed(self) -> bool:
        """Whether anything speaks against this state."""
        return bool(self._differ or self.right)

    @property
    def withheld(self) -> int:
        """Peers that get no copy of this state: it would agree, and could outvote a right one.

        Where two differ and no majority has spoken, the other one may still have it: if that asks,
        it has heard from a majority that it is wrong.
        """
        if self.right:
            return -1
        return ~self._differ if self._differ and (self.undecided or self._inquiry) else 0

    def wants_alarm(self, is_raised: bool) -> bool | None:
        """Whether writes have to stop; None until the others have been asked again."""
        if is_raised != self._is_alarmed:
            self._is_alarmed, self._is_outdated = is_raised, is_raised != self.undecided
            if self._keeps_asking:
                self._inquiry = None
        return None if self._is_outdated else self.undecided

    # -- what comes --------------------------------------------------------------------------------

    def on_message(self, peer: int, sample: Sample, now: float) -> None:
        if sample.position > self._upto():
            waiting = self._open.get(peer)
            if waiting is None or waiting.position <= self._upto():
                self._open[peer] = sample
            if sample.asks:
                self._tell(peer)  # it is ahead, and may have the note for that
            return
        mark = self._at(sample.position)
        if mark is None:
            if sample.asks:
                self._tell(peer)
            return
        own, self._revision = StateSum.of(mark), mark[0]
        if sample.asks:
            self._send(peer, Sample(sample.position, *own))
        self._compare(peer, sample, own, now)

    def answer(self, peer: int, sample: Sample) -> None:
        """One that has no say in what is right wants to know what this state adds up to."""
        if sample.position <= self._upto() and (mark := self._at(sample.position)) is not None:
            self._send(peer, Sample(sample.position, *StateSum.of(mark)))
        else:
            self._tell(peer)

    def knows(self, peer: int, compares: bool) -> None:
        """Whether that peer can answer at all."""
        self.mute = self.mute & ~(1 << peer) | (not compares) << peer

    def peer_down(self, peer: int) -> None:
        """What it said counts no more: it may come back with another state."""
        self._open.pop(peer, None)
        self._agree &= ~(1 << peer)
        self._differ &= ~(1 << peer)
        self.mute &= ~(1 << peer)

    def peer_left(self, peer: int) -> None:
        """Another member takes its place: whether this one was wrong does not matter any more."""
        self.peer_down(peer)
        self.wrong &= ~(1 << peer)

    def tick(self, now: float, connected: int) -> None:
        for peer, sample in list(self._open.items()):
            if sample.position <= self._upto():
                del self._open[peer]
                self.on_message(peer, sample, now)
        # A last word may come after the news that its member has gone.
        self._agree &= connected
        self._differ &= connected
        if self._inquiry is not None:
            self._conclude(self._inquiry, now, connected)
        if not self.proven and not self.right:
            self._maybe_prove(now, connected)
        if self._inquiry is None and self._keeps_asking and not self.right:
            self._inquire(now)
        is_open = not self.proven or self._inquiry is not None
        every = ASK_SECONDS if is_open else self._comparing.every
        if every and now - self._asked_at >= every:
            self._asked_at = now
            for peer in bits(connected & ~self.mute):
                self._tell(peer, asks=is_open or not self._votes)

    # -- inside ------------------------------------------------------------------------------------

    @property
    def _keeps_asking(self) -> bool:
        return self.undecided or self._is_outdated

    def _inquire(self, now: float) -> None:
        """About the newest state: who has come back may have no note of an earlier one."""
        position = self._upto()
        if (mark := self._at(position)) is not None:
            self._inquiry = _Inquiry(position, self._me, StateSum.of(mark), now)

    def _at(self, position: int) -> Mark | None:
        """The state as it was when everything below, and nothing else, was applied."""
        for noted, mark in reversed(self._notes):
            if noted <= position:
                return mark
        return None

    def _tell(self, peer: int, *, asks: bool = False) -> None:
        inquiry = self._inquiry
        if asks and inquiry is not None:
            sample = Sample(inquiry.position, *inquiry.said[self._me], asks=True)
        else:
            position, mark = self._notes[-1]
            if mark is None:
                return  # there will be another one soon
            sample = Sample(position, *StateSum.of(mark), asks=asks)
        self._send(peer, sample)

    def _compare(self, peer: int, sample: Sample, own: StateSum, now: float) -> None:
        said = StateSum(sample.state, sample.past)
        self._compared += 1
        inquiry = self._inquiry
        if inquiry is not None and inquiry.position == sample.position:
            inquiry.said[peer] = said
        if said.agrees(own):
            if inquiry is not None and inquiry.position < sample.position:
                # It may have started since, or been replaced, and cannot speak of that position.
                inquiry.said[peer] = inquiry.said[self._me]
            self._agree |= 1 << peer
            self._differ &= ~(1 << peer)
            self.wrong &= ~(1 << peer)
            return
        self._differed += 1
        self._agree &= ~(1 << peer)
        self._differ |= 1 << peer
        is_news = not (self.wrong >> peer & 1 or self.right or self._keeps_asking)
        if is_news and self._inquiry is None:
            self._inquiry = _Inquiry(sample.position, self._me, own, now)
            self._inquiry.said[peer] = said
            self._asked_at = -1.0  # the others at once

    def _maybe_prove(self, now: float, connected: int) -> None:
        agree, needed = self._agree, max(self._quorum.majority - 1, not self._votes)
        if self._inquiry is not None or (agree | self.mute & connected).bit_count() < needed:
            return
        if agree.bit_count() < needed and connected & ~(agree | self.mute):
            # Some cannot speak: who can is waited for.
            self._begun_at = now if self._begun_at is None else self._begun_at
            if now - self._begun_at < PATIENCE_SECONDS:
                return
        self.proven = True
        self.undecided = False
        lanes = ", ".join(map(str, bits(agree)))
        if not lanes:
            self._report("state.unproven: the others are of an earlier version, and cannot compare")
        elif self._is_news:
            self._report(f"state.proven revision={self._revision} agrees_with_lanes={lanes}")

    def _conclude(self, inquiry: _Inquiry, now: float, connected: int) -> None:
        """Who is right, if that can be said: as soon as nobody's answer can change it."""
        said = inquiry.said
        camps = {
            lane: sum([1 << other for other, its in said.items() if its.agrees(own)])
            for lane, own in said.items()
        }
        voters, needed = self._quorum.everyone, self._quorum.majority
        majorities = {camp for camp in camps.values() if (camp & voters).bit_count() >= needed}
        waits = any(lane not in said for lane in bits(connected & ~self.mute))
        if len(majorities) != 1 and waits and now - inquiry.begun < PATIENCE_SECONDS:
            return
        self._inquiry = None
        if len(majorities) > 1:
            return  # some cannot tell old versions apart just now: the next word begins anew
        if not majorities and not self.undecided and len(set(camps.values())) == 1:
            return  # nobody differs, but too few have answered
        self._is_outdated = False
        told = ", ".join([f"lane {lane}: {its}" for lane, its in sorted(said.items())])
        text = f"states differ below position {inquiry.position}: {told}"
        if not majorities:
            if not self.undecided:
                self._report(f"state.differs {text}; no majority agrees")
            self.undecided = True
            return
        self.undecided = False
        majority = majorities.pop()
        outside = sum([1 << lane for lane in said if not majority >> lane & 1])
        if outside >> self._me & 1:
            self.condemn(majority, text)
        elif outside:
            self.wrong = outside
            self._report(f"state.differs {text}; wrong_lanes={', '.join(map(str, bits(outside)))}")

    def condemn(self, right: int, why: str) -> None:
        """This replica's state is wrong: from now on it shows nothing of it. `right` are lanes from
        which it may take another one."""
        self.proven = False
        self.right = right
        self._inquiry = None
        self._report(f"state.wrong {why}; it is replaced")
