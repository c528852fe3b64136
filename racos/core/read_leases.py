"""Read leases: linearizable reads without a question to the others (docs/protocol.md).

A replica that has granted a lease hands out no batch of whose slot, or of a later one, the holder
does not know a 1. So whoever holds a lease of every other replica, and has asked once since they
all began (racos.core.reads), knows of everything that anybody may have seen.

Both sides go by their own clock, and allow for its drift. Readings of it come by `look`, and what
is heard is taken up there: a moment that was read after a message came is no earlier than that.
"""

from math import inf
from typing import Final

from racos.core.messages import LeaseAsk, LeaseGrant, Notice
from racos.core.outbox import ALL, Outbox
from racos.core.quorum import bits
from racos.core.reads import Barrier
from racos.core.settings import Settings
from racos.core.slot import Slot

LEASE_SECONDS: Final = 0.4  # so long at most writes wait for a holder that does not answer
RENEW_SECONDS: Final = 0.1  # from one question for leases to the next, while reads come
OFTEN_SECONDS: Final = 0.2  # between two reads: those that come less often are not worth a lease
DRIFT_MAX: Final = 0.5  # of any clock, in seconds per second
_NOTICE_AGAIN_SECONDS = 0.05
_COUNT = 0xFFFFFFFF  # of a number: which it is in its life; 0 gives all leases back


def leases_of(settings: Settings, outbox: Outbox, barrier: Barrier) -> ReadLeases | None:
    """None where there is nothing to grant, and nothing to keep to."""
    is_concerned = settings.clock_drift > 0 or settings.owes_leases
    return ReadLeases(settings, outbox, barrier) if is_concerned else None


class ReadLeases:
    """The leases that one replica has granted, and those that it holds, by lane."""

    __slots__ = (
        "_after",
        "_asked_at",
        "_asks",
        "_barrier",
        "_drift",
        "_grants",
        "_has_asked",
        "_held_until",
        "_lives",
        "_noted",
        "_notice",
        "_notice_at",
        "_notice_upto",
        "_number",
        "_outbox",
        "_owed_until",
        "_questions",
        "_read_at",
        "_shown",
        "_until",
        "holders",
        "local_reads",
        "now",
        "waits",
    )

    def __init__(self, settings: Settings, outbox: Outbox, barrier: Barrier) -> None:
        total, me = settings.quorum.total, settings.lane
        self._drift = settings.clock_drift  # 0: grants none, and asks for none
        self._outbox = outbox
        self._barrier = barrier
        self.now = -inf
        self._asks: dict[int, int] = {}  # by lane, what came since the last look
        self._grants: dict[int, int] = {}
        # What this replica owes. An earlier life of it may have granted leases to anybody.
        self.holders = settings.quorum.everyone & ~(1 << me)  # bit set of lanes
        self._owed_until = [inf] * total
        self._lives = [-1] * total  # of the holders
        self._noted = [-1] * total  # up to where that life has noted that there may be batches
        self._shown = 0  # another replica has handed out everything below
        # The numbers of the last notice and the last question: unlike those of other lives.
        self._notice = self._number = settings.incarnation << 32
        self._notice_upto = -1
        self._notice_at = -inf
        self.waits = False  # a decided batch is kept back
        # What it holds.
        self._questions: dict[int, float] = {}  # for leases, by number: when they were asked
        self._asked_at = self._read_at = -inf
        self._held_until = [-inf] * total
        self._held_until[me] = inf
        self._until = min(self._held_until)
        self._after = 0  # the last probe that was sent before all leases had begun
        self._has_asked = False  # a later one was answered
        self.local_reads = 0

    def look(self, now: float) -> None:
        """Time has passed. `now` is a reading of a clock that goes on while the machine sleeps,
        taken after all that this replica has heard by now."""
        if self.now == -inf:
            until = now + LEASE_SECONDS * (1 + DRIFT_MAX)
            self._owed_until = [until] * len(self._owed_until)
        self.now = now
        for lane, number in self._asks.items():
            self._grant(lane, number)
        self._asks.clear()
        for lane, number in self._grants.items():
            self._take(lane, number)
        self._grants.clear()
        for lane in bits(self.holders):
            if self._owed_until[lane] <= now:
                self.holders &= ~(1 << lane)

    @property
    def is_over(self) -> bool:
        """Whether this replica grants no leases, and owes nothing any more."""
        return not self._drift and not self.holders

    def left(self, lane: int) -> None:
        """There is another member in that place, or none. The one that left applies its removal
        before it answers another read, so nothing is owed to it."""
        self.holders &= ~(1 << lane)
        self._noted[lane] = self._lives[lane] = -1
        self._asks.pop(lane, None)
        self._held_until[lane] = self._until = -inf
        self._questions.clear()  # so that no late grant of the former one counts

    # -- what this replica has granted -------------------------------------------------------------

    def asked(self, lane: int, ask: LeaseAsk) -> None:
        if self._drift:
            self._asks[lane] = ask.number

    def _grant(self, lane: int, number: int) -> None:
        life = number >> 32
        if not number & _COUNT:
            if life == self._lives[lane]:
                self.holders &= ~(1 << lane)
            return
        if life != self._lives[lane]:  # what an earlier one has noted is forgotten there
            self._lives[lane], self._noted[lane] = life, -1
            self._notice_upto = -1
        self.holders |= 1 << lane
        until = self.now + LEASE_SECONDS * (1 + self._drift)
        self._owed_until[lane] = max(self._owed_until[lane], until)
        self._outbox.send(lane, LeaseGrant(number))

    def noted(self, lane: int, number: int) -> None:
        """The answer to a notice."""
        if number == self._notice:
            self._noted[lane] = max(self._noted[lane], self._notice_upto)

    def shown(self, position: int) -> None:
        """Another replica has handed out everything below: that was its to decide."""
        self._shown = max(self._shown, position)

    def lets_go(self, slot: Slot, highest_one: int) -> bool:
        """Whether the batch of a slot that is decided may be handed out. If not, the holders are
        told that there may be batches up to `highest_one`."""
        unsure = self.holders & ~slot.phases[0].ones
        self.waits = False
        if not unsure or slot.position < self._shown:
            return True
        late = [lane for lane in bits(unsure) if self._noted[lane] < slot.position]
        if late:
            self.waits = True
            self._tell(late, slot.position, highest_one)
        return not late

    def _tell(self, lanes: list[int], position: int, highest_one: int) -> None:
        if self._notice_upto < position:
            self._notice += 1
            self._notice_upto = max(position, highest_one)
            self._notice_at = -inf
        if not self.now - self._notice_at < _NOTICE_AGAIN_SECONDS:  # nor before the first look
            self._notice_at = self.now
            for lane in lanes:
                self._outbox.send(lane, Notice(self._notice, self._notice_upto))

    # -- what it holds -----------------------------------------------------------------------------

    def is_due(self) -> bool:
        """A read has come, and `look` was called since: whether it is time to ask for leases."""
        comes_often = self.now - self._read_at < OFTEN_SECONDS
        self._read_at = self.now
        return comes_often and self._drift > 0 and self.now - self._asked_at >= RENEW_SECONDS

    def ask(self) -> None:
        self._asked_at = self.now
        self._number += 1
        oldest = self.now - LEASE_SECONDS
        self._questions = {n: at for n, at in self._questions.items() if at > oldest}
        self._questions[self._number] = self.now
        self._outbox.send(ALL, LeaseAsk(self._number))

    def give_back(self) -> LeaseAsk:
        """This replica ends, and reads no more; say so to the others, lest writes wait for it."""
        self._drift = 0.0
        self._questions.clear()
        self._until = -inf
        return LeaseAsk(self._number & ~_COUNT)

    def granted(self, lane: int, grant: LeaseGrant) -> None:
        self._grants[lane] = grant.number

    def _take(self, lane: int, number: int) -> None:
        asked_at = self._questions.get(number)
        if asked_at is None:
            return
        if self.now >= self._held_until[lane]:  # it begins: nothing is known of the time before
            self._has_asked, self._after = False, self._barrier.number
        until = asked_at + LEASE_SECONDS * (1 - self._drift)
        self._held_until[lane] = max(self._held_until[lane], until)
        self._until = min(self._held_until)

    def answered(self, number: int) -> None:
        """A probe of the read barrier was answered, and its outcome noted."""
        if number > self._after:
            self._has_asked = True

    @property
    def all_run(self) -> bool:
        """Whether this replica knows of all that anybody had seen when `look` was called."""
        return self._has_asked and self.now < self._until
