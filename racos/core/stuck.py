"""Rule 2: a frontier that does not move. First the others are asked; after the suspicion time this
replica says 0 about the rounds that it waits for.

What others say again weighs as much as the batches in it, and a cluster that has more to do than it
can would do that instead of its work. So whoever gets what it has already asks later from then on,
and nobody asks again before an answer can be here, or while a long message is arriving.
"""

from racos.core.agreement import Agreement
from racos.core.lapses import Lapses
from racos.core.messages import Ask
from racos.core.nulls import Nulls
from racos.core.outbox import ALL, Outbox
from racos.core.peers import ARRIVING_SECONDS_MAX, Peers
from racos.core.settings import Settings
from racos.core.window import Window

ASK_TRIPS = 1.5  # round trips before somebody is asked, and until the next question
PAUSE_SECONDS_MAX = 1.0  # between two questions
# A question that turned out to be needless may get no answer. The next one's would seem that late.
FORGET_SECONDS = 5.0
_RELAX = 0.98  # of the pause, with each tick at which nobody need be asked


class Stuck:
    """One replica's patience with its frontier. Times in seconds."""

    __slots__ = (
        "_agreement",
        "_asked_at",
        "_asked_for",
        "_at",
        "_first_asked_at",
        "_lapses",
        "_nulls",
        "_outbox",
        "_pause",
        "_peers",
        "_settings",
        "_since",
        "_window",
    )

    def __init__(
        self,
        settings: Settings,
        window: Window,
        peers: Peers,
        agreement: Agreement,
        nulls: Nulls,
        outbox: Outbox,
        now: float,
    ) -> None:
        self._settings = settings
        self._window = window
        self._peers = peers
        self._agreement = agreement
        self._nulls = nulls
        self._outbox = outbox
        self._lapses = Lapses(settings, peers)
        self._at = -1  # the frontier that was looked at
        self._since = self._asked_at = now
        self._asked_for = -1  # the frontier then
        self._first_asked_at: float | None = None  # since something new came
        self._pause = settings.ask_every  # between two questions

    def follow_lapses(self, now: float, highest_round: int) -> None:
        """Time has passed. Before it is asked who is idle, lest that takes a tick more."""
        is_open = self._window.round <= highest_round
        stood = now - self._since if is_open and self._window.frontier == self._at else 0.0
        if self._lapses.tick(now, stood, is_open=is_open):
            # Answers were late by its lapses, not by load; and others may still hear it.
            self._pause, self._first_asked_at = self._settings.ask_every, None

    def tick(self, now: float, highest_round: int, *, blames: bool = True) -> None:
        """Time has passed; `highest_round` is the highest seen in use. `blames`: the owner of the
        frontier's lane is to answer for it."""
        window, settings = self._window, self._settings
        frontier = window.frontier
        if frontier != self._at or window.round > highest_round:
            self._at = frontier
            self._since = now
            self._pause = max(_RELAX * self._pause, settings.ask_every)
            if now - self._asked_at >= FORGET_SECONDS:
                self._first_asked_at = None
            return
        waited = now - self._since
        if waited < ARRIVING_SECONDS_MAX and self._is_arriving(now):
            return
        longer = self._pause / settings.ask_every
        ask_after = self._peers.trips.at_least(settings.ask_after * longer, ASK_TRIPS)
        # The round may have begun just before the tick that first saw it: promises are still held.
        is_due = min(waited, now - self._lapses.open_since) >= ask_after
        if is_due and self.ask(self._whom(now, waited), now):
            slot = window.slots.get(frontier)
            if slot is not None:
                self._agreement.cover_stuck(slot)
        round_, lane = divmod(frontier, window.total)
        if blames and waited >= self._peers.patience(lane):
            self._nulls.say(lane, round_, min(highest_round, round_ + self._nulls.ahead))
            if self._is_late(lane, now):
                self._peers.note_late(lane, is_late=True)

    def _is_late(self, lane: int, now: float) -> bool:
        """Whether a batch waits for an owner that is heard, has said nothing of the frontier's
        slot, and is no further itself. Each of its rounds would hold all up as long as this one."""
        peers, window = self._peers, self._window
        slot = window.slots.get(window.frontier)
        if slot is not None and (slot.payload or slot.phases[0].ones):
            return False
        is_heard = lane != peers.me and not peers.suspected(now) >> lane & 1
        return is_heard and peers.frontiers[lane] <= window.frontier < window.highest_one

    def _is_arriving(self, now: float) -> bool:
        """Whether what is missing may be on its way, in or behind a long message."""
        peers, total = self._peers, self._window.total
        if not peers.arriving(now):
            return False
        return not peers.suspected(now) >> self._window.frontier % total & 1

    def ask(self, whom: int, now: float) -> bool:
        """Ask for what is known from the frontier on, unless somebody was asked just now, or is
        answering."""
        frontier = self._window.frontier
        if now - self._asked_at < self._ask_every:
            return False
        if frontier == self._asked_for and self._peers.is_telling(frontier, self._asked_at, now):
            return False
        self.ask_at_once(whom, now)
        return True

    def ask_at_once(self, whom: int, now: float) -> None:
        self._asked_at, self._asked_for = now, self._window.frontier
        if self._first_asked_at is None:
            self._first_asked_at = now
        self._outbox.send(whom, Ask(self._window.frontier))

    def answered(self, now: float, *, is_new: bool) -> None:
        """Somebody said what was asked for; or what was known by then, or came twice."""
        if self._first_asked_at is None:
            return  # more answers to one question
        if is_new:
            self._pause = max(3 * (now - self._first_asked_at), self._pause / 2)
        else:
            self._pause *= 2
        self._pause = min(max(self._pause, self._settings.ask_every), PAUSE_SECONDS_MAX)
        self._first_asked_at = None

    def _whom(self, now: float, waited: float) -> int:
        """The peer that is furthest ahead; everyone if none is, or if it does not answer."""
        best = self._peers.most_advanced(now)
        if best is None or self._peers.frontiers[best] <= self._window.frontier:
            return ALL
        return best if waited < 3 * self._ask_every else ALL

    @property
    def _ask_every(self) -> float:
        """Whoever asks again before the answer can be here has the same work done twice."""
        return self._peers.trips.at_least(self._pause, ASK_TRIPS)
