"""Who answers: suspicion and slowness of the other replicas.

Both only save time. A wrong suspicion costs a null slot and a proposal again in a later round; it
never harms agreement (docs/protocol.md, rule 2).
"""

from math import inf
from typing import NamedTuple

from racos.core.messages import Beat
from racos.core.pace import Smoothed
from racos.core.quorum import bits
from racos.core.trips import Trips

SUSPICION_TIMES_MAX = 4  # no peer is given more than this much of the configured silence
SUSPICION_TRIPS = 2  # nor less than these round trips, up to there
PENALTY_SECONDS_MIN = 0.25
PENALTY_SECONDS_MAX = 8.0
BEHIND_WINDOWS = 2  # more than one, as beats tell of a frontier that has moved on since
LAPS_MAX = 4  # one that always lags must get its lane back all the same
ARRIVING_SECONDS_MAX = 5.0  # of waiting for what comes by a narrow way; it may be something else
ANSWER_SECONDS_MAX = 60.0  # likewise for an answer, where nothing else waits: 2 MiB at 0.3 Mbit/s
LOGGED_SECONDS = 0.25  # by then a replica's log has what it applied (racos.core.noting)


class _Lap(NamedTuple):
    """A stretch of history that a peer which was away has to apply."""

    goal: int  # this replica's frontier when it began
    since: float
    number: int


class Peers:
    __slots__ = (
        "_absent",
        "_absent_at",
        "_answering",
        "_batch_at",
        "_beat_at",
        "_behind",
        "_down",
        "_gaps",
        "_heard",
        "_laps",
        "_logged",
        "_logging",
        "_part_at",
        "_penalty",
        "_reach",
        "_returning",
        "_silent",
        "_slow_until",
        "ahead",
        "blames",
        "excused_at",
        "far",
        "frontiers",
        "lapsed",
        "late",
        "me",
        "slower",
        "suspect_after",
        "total",
        "trips",
        "unsteady",
        "wholes",
    )

    def __init__(
        self, total: int, me: int, suspect_after: float, now: float, rounds_max: int = 1 << 40
    ) -> None:
        """`rounds_max`: the window, beyond which a replica says nothing."""
        self.total = total
        self.me = me
        self.suspect_after = suspect_after  # seconds of silence
        self.trips = Trips(total)
        self._heard = [now] * total
        self._part_at = [-inf] * total
        self._batch_at = [-inf] * total  # when a long message was a batch
        self._answering = 0  # bit set of those whose long messages lately were none
        self._down = [False] * total
        self._beat_at: list[float | None] = [None] * total  # when its last beat came
        self._gaps = [Smoothed() for _ in range(total)]  # between beats
        self._slow_until = [0.0] * total
        self._penalty = [PENALTY_SECONDS_MIN] * total
        self.blames = False  # some penalty is above the least
        # The last answer of `absent`, asked for each slot; nothing has changed since that moment.
        self._absent = 0
        self._absent_at: float | None = None
        self.frontiers = [0] * total  # by their own word; 0: nothing is known
        self._logged = [0] * total  # of that, what it has had time to log
        self._logging = [(0, now)] * total  # what comes next there, and when it was said
        self._reach = BEHIND_WINDOWS * rounds_max * total  # positions
        self._behind = 0  # bit set of those further below this replica's frontier than that
        self._returning = 0  # bit set of those that were away, and have not caught up since
        self._laps: dict[int, _Lap] = {}  # of each of them
        self.late = 0  # bit set of those that are heard, but say nothing of their open rounds
        self.unsteady = 0  # bit set of those that fall silent again and again (racos.core.lapses)
        self.lapsed = 0  # those of them that are silent now
        self.excused_at = now  # a silence that had begun by then may be this replica's own fault
        # The node says these three; they count from the next tick on.
        self.slower = 0  # bit set of those with much slower disks
        self.far = 0  # likewise of those far from a quorum, or often paused, while others are not
        self.ahead = 0  # rounds that this replica passes over in advance, as it is far
        self._silent = 0  # bit set of those that say themselves that they have no memory
        self.wholes = [0] * total  # likewise (Beat.whole), as last said since this one started

    def heard(self, peer: int, now: float) -> None:
        self._heard[peer] = now
        if self._absent >> peer & 1:
            self._absent_at = None
        self._down[peer] = False

    def heard_at(self, peer: int) -> float:
        return self._heard[peer]

    def is_to_blame(self, peer: int) -> bool:
        """For its silence: not if it is known to be away, or if this replica was."""
        is_away = self._down[peer] or self._silent >> peer & 1
        return not is_away and self._heard[peer] > self.excused_at

    def hears_part(self, peer: int, now: float) -> None:
        """A long message of it is coming by a narrow way; all else that it says is behind that."""
        if now - self._part_at[peer] >= ARRIVING_SECONDS_MAX:
            self._answering &= ~(1 << peer)
        self._heard[peer] = self._part_at[peer] = now
        self._absent_at = None

    def heard_whole(self, peer: int, now: float, *, is_batch: bool) -> None:
        """That message is here. Only batches are waited for: where a peer sends nothing but answers
        to this replica's questions, writes go on without it."""
        if is_batch:
            self._batch_at[peer] = now
            self._answering &= ~(1 << peer)
        elif now - self._batch_at[peer] >= ARRIVING_SECONDS_MAX:
            self._answering |= 1 << peer

    def arriving(self, now: float) -> int:
        """Bit set of those of which a batch may be arriving: to ask them for anything would only
        make the queue longer."""
        since = now - self.suspect_after
        amid = sum([1 << peer for peer, at in enumerate(self._part_at) if at > since])
        return amid & ~self._answering

    def is_telling(self, frontier: int, asked_at: float, now: float) -> bool:
        """Whether the history from `frontier` on, asked for at that time, may be arriving. Each
        further question would put a copy of it on the same narrow way."""
        if now - asked_at >= ANSWER_SECONDS_MAX:
            return False
        since = now - self.suspect_after
        pairs = zip(self._part_at, self.frontiers, strict=True)
        return any(at > since and theirs > frontier for at, theirs in pairs)

    def beat(self, peer: int, beat: Beat, now: float) -> None:
        """Its regular sign of life came: what it says, and how regular these are."""
        self.frontiers[peer] = beat.frontier
        self.wholes[peer] = beat.whole
        frontier, said_at = self._logging[peer]
        if now - said_at >= LOGGED_SECONDS:
            self._logged[peer], self._logging[peer] = frontier, (beat.frontier, now)
        self._silent &= ~(1 << peer)
        self._absent_at = None
        last = self._beat_at[peer]
        if last is not None and now - last <= SUSPICION_TIMES_MAX * self.suspect_after:
            self._gaps[peer].add(now - last)
        self._beat_at[peer] = now

    @property
    def beating(self) -> int:
        """Bit set of those that are known to have their memory: who has none does not beat."""
        return sum([1 << peer for peer, at in enumerate(self._beat_at) if at is not None])

    def became_silent(self, peer: int) -> None:
        """It has lost its memory: until its next beat it takes no part, whatever else it sends."""
        self._silent |= 1 << peer
        self._absent_at = None
        self.frontiers[peer] = self.wholes[peer] = 0
        self._beat_at[peer] = None

    def note_own_frontier(self, frontier: int) -> None:
        """How far this replica has applied: it tells who is too far behind to take part."""
        self.frontiers[self.me] = frontier
        self._behind = 0
        self._absent_at = None
        for peer, other in enumerate(self.frontiers):
            if 0 < other < frontier - self._reach:
                self._behind |= 1 << peer

    def follow_returns(self, now: float) -> None:
        """Who was away is heard again long before it can take part. It has caught up when it gets
        to where this replica was a moment ago: to where it is, it never gets under load."""
        away = self.suspected(now) | self._behind | self.lapsed
        own = self.frontiers[self.me]
        for peer in bits(away | self._returning):
            if away >> peer & 1:
                self._laps[peer] = _Lap(own, now, 1)
                self._returning |= 1 << peer
            elif self.frontiers[peer] >= (lap := self._laps[peer]).goal:
                if now - lap.since > self.patience(peer) and lap.number < LAPS_MAX:
                    self._laps[peer] = _Lap(own, now, lap.number + 1)
                else:
                    self._returning &= ~(1 << peer)
        self._absent_at = None

    def silence(self, peer: int) -> float:
        """Seconds of silence that make it suspect: as configured, more if its beats come unevenly,
        or from far away, where what was lost comes a round trip later.

        The network between, or its own load, then explains a longer silence.
        """
        return self._bounded(max(self._gaps[peer].expected, self.patience(peer)))

    def patience(self, peer: int) -> float:
        """Seconds within which it should have said what others wait for."""
        return self._bounded(SUSPICION_TRIPS * self.trips.to(peer))

    def _bounded(self, seconds: float) -> float:
        longest = SUSPICION_TIMES_MAX * self.suspect_after
        return min(max(self.suspect_after, seconds), longest)

    def became_down(self, peer: int) -> None:
        """Its connection broke: no need to wait for silence."""
        self._down[peer] = True
        self._part_at[peer] = -inf
        self._absent_at = None
        self._beat_at[peer] = None
        self.trips.forget(peer)

    def forgive(self, now: float) -> None:
        """This replica itself was paused: the silence was its own."""
        self._heard, self.excused_at = [now] * self.total, now
        self._beat_at = [None] * self.total
        self._absent_at = None

    def mark_slow(self, peer: int, now: float) -> None:
        """Its promise did not come in time: don't wait for it for a while, longer each time."""
        self._slow_until[peer] = now + self._penalty[peer]
        self.blames, self._absent_at = True, None
        self._penalty[peer] = min(2 * self._penalty[peer], PENALTY_SECONDS_MAX)

    def mark_slow_until(self, peer: int, until: float) -> None:
        self._slow_until[peer] = max(self._slow_until[peer], until)
        self._absent_at = None

    def note_late(self, peer: int, *, is_late: bool) -> None:
        """It has neither used nor passed over a round that all waited for, as when its disk does
        not take its reservation; or it has spoken of the open rounds again."""
        self.late = self.late & ~(1 << peer) | is_late << peer
        self._absent_at = None

    def all_in_time(self) -> None:
        """Everyone's promise came in time."""
        self._penalty = [max(each / 2, PENALTY_SECONDS_MIN) for each in self._penalty]
        self.blames = max(self._penalty) > PENALTY_SECONDS_MIN

    def suspected(self, now: float) -> int:
        """Bit set of replicas that are silent for too long, by vow, or disconnected."""
        mask = self._silent
        limit = now - self.suspect_after
        for peer in range(self.total):
            if peer == self.me:
                continue
            silent = self._heard[peer] < limit and self._heard[peer] < now - self.silence(peer)
            if self._down[peer] or silent:
                mask |= 1 << peer
        return mask

    def idle(self, now: float) -> int:
        """Bit set of replicas that propose nothing for now: suspected, late, or too far behind to
        say anything about the present rounds. Their lanes need not hold anybody up."""
        return self.suspected(now) | self._behind | self._returning | self.late

    def absent(self, now: float) -> int:
        """Bit set of replicas not worth waiting for: suspected, behind, or slow lately."""
        if now != self._absent_at:
            mask = self.idle(now) | self.slower | self.far
            for peer in range(self.total):
                if self._slow_until[peer] > now:
                    mask |= 1 << peer
            self._absent, self._absent_at = mask, now
        return self._absent

    def note_own_whole(self, position: int) -> None:
        """This replica durably holds its own fragment of every coded batch below `position`."""
        self.wholes[self.me] = position

    @property
    def whole_everywhere(self) -> int:
        """Below it all replicas say that they hold their own fragments (Beat.whole)."""
        return min(self.wholes)

    @property
    def whole_elsewhere(self) -> int:
        """The same of all others."""
        return min(whole for peer, whole in enumerate(self.wholes) if peer != self.me)

    @property
    def passed_everywhere(self) -> int:
        """Below it all others have applied everything, and are likely to know so after a crash:
        who had forgotten would need the whole state. High if there is nobody."""
        told = map(min, self.frontiers, self._logged, strict=True)
        others = [position for peer, position in enumerate(told) if peer != self.me]
        return min(others, default=1 << 62)

    def most_advanced(self, now: float) -> int | None:
        """Of the peers that are heard, the one that has applied most. One that has stopped, or lost
        power, may keep its connection for long, and its last word would stand."""
        heard = ((1 << self.total) - 1) & ~(self.suspected(now) | 1 << self.me)
        return max(bits(heard), key=self.frontiers.__getitem__, default=None)
