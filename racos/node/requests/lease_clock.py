"""When leases end: this replica's deadlines, and who proposes what passes them.

Each replica arms a lease's deadline on its own monotonic clock when it applies the grant or a
renewal; clocks of machines are never compared. When a deadline passes, the lease's steward proposes
LeaseExpire with the renewal that the deadline belongs to, and the state machine acts only if that
is still the last one. The steward is a function of lease and live lanes; views of who lives may
differ, so after a pause the turn goes to the next lane, and two proposals do no harm. They do cost
time: when many leases end at once, the pause is over before most of them had their turn. So nobody
takes over from a steward that is still ending leases which were due before.

Why nothing ends early. A renewal is applied on every replica after it was proposed. A keep-alive is
answered at once only if this replica proposed a renewal of the lease not longer than COVER_SECONDS
before the keep-alive came (racos.node.requests.leases); deadlines are armed with the TTL and
COVER_SECONDS more. So whichever renewal stands behind an answer, every replica's deadline for it
lies at least the whole TTL after the keep-alive came.

Without a quorum nothing can end, and nobody can renew. A replica that was cut off or paused for
OUTAGE_SECONDS or more asks the others when it is back. If one of them had a quorum all that time,
leases could be renewed there, and the deadlines hold: what was renewed meanwhile is renewed here,
too, once it is applied, and until then an expiry names a renewal that is not the last. If none says
so, every lease gets its full TTL again. A replica that was restarted always does that.
"""

from collections.abc import Callable, Iterator
from heapq import heappop, heappush
from math import inf
from typing import NamedTuple

from racos.core.quorum import bits
from racos.mvcc.command import LeaseExpire, Result
from racos.mvcc.lease import LeaseTable
from racos.node.requests.batcher import Reply

# A quarter of the smallest TTL; more would delay the end of each abandoned lease by as much.
COVER_SECONDS = 0.5
OUTAGE_SECONDS = 1.0
WORD_SECONDS = 0.5  # for the others' word that they had a quorum
RETRY_SECONDS = 0.3  # before the next steward's turn; doubled once all had theirs
RETRY_SECONDS_MAX = 5.0
EXPIRIES_PER_SECOND = 1000
EXPIRIES_AT_ONCE = 200
EXPIRIES_IN_FLIGHT_MAX = 1000
LOOKS_PER_TICK = 500  # deadlines looked at, so that no tick takes long
STALE_ENTRIES_MAX = 1000  # in the heap beyond as many as there are leases

_CLEARED_PER_PUSH = 4  # entries of the old heap: it is empty long before the new one is full
_DOUBLINGS_MAX = 16  # after some hours of attempts the power would be too large for a float
_MIX = 0x9E3779B97F4A7C15  # odd: an id's every bit reaches the high bits of the product
_MASK = (1 << 64) - 1


def steward(id_: int, live: int, attempt: int) -> int:
    """The lane that proposes a lease's expiry, of those in the bit set `live`."""
    lanes = list(bits(live))
    return lanes[(((id_ * _MIX & _MASK) >> 33) + attempt) % len(lanes)]


class _Deadline:
    __slots__ = ("at", "attempts", "queued", "span")

    def __init__(self, at: float, span: float) -> None:
        self.at = at
        self.span = span  # from a grant or renewal to the deadline
        self.queued = at  # time of its entry in the heap; any other entry of the lease is stale
        self.attempts = 0


class _Ended(NamedTuple):
    """The end of a lease, as seen here."""

    due_at: float
    at: float


class LeaseClock:
    """Deadlines of all leases of `table`. Times are those of the node's clock, in seconds.

    A renewal only moves the deadline; the heap's entry follows when its old time comes. So each
    lease has one entry, however often it is renewed. That of a revoked one stays behind. When such
    are many, a new heap begins, and each grant clears a few entries of the old one.
    """

    __slots__ = (
        "_absence",
        "_allowance",
        "_ask",
        "_away_since",
        "_bridged",
        "_deadlines",
        "_ended",
        "_has_quorum",
        "_heap",
        "_live",
        "_me",
        "_old_heap",
        "_steady_since",
        "_submit",
        "_table",
        "_ticked_at",
        "_word_until",
        "in_flight",
    )

    def __init__(
        self,
        table: LeaseTable,
        me: int,
        submit: Callable[[LeaseExpire, Reply], None],
        ask: Callable[[int, float], None],
        now: float,
    ) -> None:
        """`ask`, with the number of an absence and its seconds, is for the others: who had a quorum
        all that time has `bridged` called with the number."""
        self._table = table
        self._me = me
        self._submit = submit
        self._ask = ask
        self._deadlines: dict[int, _Deadline] = {}
        self._heap: list[tuple[float, int]] = []
        self._old_heap: list[tuple[float, int]] = []
        self._allowance = float(EXPIRIES_AT_ONCE)
        self._ticked_at = now
        self._away_since: float | None = -inf  # until the first contact with a quorum
        self._word_until: float | None = None  # back in touch, and waiting for the others' word
        self._absence = 0  # the number of the last one
        self._bridged = False  # another replica had a quorum all through it
        self._has_quorum = False
        self._live = 1 << me
        self._ended: dict[int, _Ended] = {}  # by each lane, the last one
        self._steady_since = inf  # no absence of OUTAGE_SECONDS since then
        self.in_flight = 0  # expiries proposed and not yet applied
        for lease in table:  # those that the index has at start
            self.changed(lease.id, now)

    def changed(self, id_: int, now: float) -> None:
        """The lease was granted, renewed or removed just now."""
        lease = self._table.get(id_)
        if lease is None:
            ended = self._deadlines.pop(id_, None)
            if ended is not None and self._has_quorum and ended.at - COVER_SECONDS <= now:
                # Its time had passed, so it was not a client that revoked it.
                lane = steward(id_, self._live, max(ended.attempts - 1, 0))
                self._ended[lane] = _Ended(ended.at, now)
            return
        span = lease.ttl + COVER_SECONDS
        at = now + span
        deadline = self._deadlines.get(id_)
        if deadline is None:
            self._deadlines[id_] = _Deadline(at, span)
            self._push(at, id_)
            return
        deadline.at = at
        deadline.attempts = 0
        if at < deadline.queued:  # the next of many attempts was further off
            deadline.queued = at
            self._push(at, id_)

    def remaining(self, id_: int, now: float) -> float:
        """Seconds that an existing lease has left, at most its TTL; 0 when it is over."""
        return max(0.0, self._deadlines[id_].at - COVER_SECONDS - now)

    def is_over(self, id_: int, now: float) -> bool:
        """Whether an existing lease waits for its end: too late to renew it."""
        return self._away_since is None and self._deadlines[id_].at <= now

    def is_due(self, now: float) -> bool:
        """Whether a tick may have something to do."""
        heap = self._first_heap() if self._old_heap else self._heap  # mostly no call
        return bool(heap) and heap[0][0] <= now

    @property
    def entries(self) -> int:
        """How many times are kept to look at a lease, those of leases that went too."""
        return len(self._heap) + len(self._old_heap)

    def deadlines(self) -> Iterator[tuple[float, int]]:
        """Deadline and id of each lease that there is now. One that is renewed before it is read
        has the later deadline."""
        return ((deadline.at, id_) for id_, deadline in self._deadlines.copy().items())

    def by_expiry(self) -> list[int]:
        """The ids of all leases, the one that ends first in front."""
        return [id_ for _, id_ in sorted(self.deadlines())]

    def had_quorum_for(self, seconds: float, now: float) -> bool:
        """Whether leases could be renewed here all that time."""
        is_awake = now - self._ticked_at < OUTAGE_SECONDS
        return self._has_quorum and is_awake and now - self._steady_since >= seconds

    def bridged(self, absence: int) -> None:
        """Another replica had a quorum all through this absence."""
        self._bridged |= absence == self._absence

    def tick(self, now: float, live: int, has_quorum: bool) -> bool:
        """Propose what is due. `live` is the bit set of lanes that answer, this one among them.

        Returns whether all leases were armed anew, because nobody could renew them.
        """
        waited = now - self._ticked_at
        self._ticked_at = now
        self._has_quorum = has_quorum
        self._live = live
        if not has_quorum or waited >= OUTAGE_SECONDS:
            self._word_until = None
            if self._away_since is None:
                self._away_since = now - waited
        if not has_quorum:
            return False
        rearmed = False
        if self._away_since is not None:
            if self._word_until is None:
                self._word_until = now + self._come_back(now - self._away_since, now, live)
            if not self._bridged and now < self._word_until:
                return False
            self._away_since = self._word_until = None
            rearmed = not self._bridged
            if rearmed:
                self._rearm(now)
        gained = waited * EXPIRIES_PER_SECOND
        self._allowance = min(EXPIRIES_AT_ONCE, self._allowance + gained)
        self._expire_due(now, live)
        return rearmed

    def _come_back(self, away: float, now: float, live: int) -> float:
        """In touch again, after so many seconds; for how many to wait for the others' word."""
        self._absence += 1
        self._bridged = away < OUTAGE_SECONDS  # too short to matter
        if self._bridged:
            return 0.0
        self._steady_since = now
        if away == inf or live == 1 << self._me:
            return 0.0
        self._ask(self._absence, away)
        return WORD_SECONDS

    def _expire_due(self, now: float, live: int) -> None:
        heap, looks = self._heap, LOOKS_PER_TICK
        while self.is_due(now) and looks and self._may_propose():
            looks -= 1
            queued, id_ = heappop(self._first_heap())
            deadline = self._deadlines.get(id_)
            if deadline is None or deadline.queued != queued:
                continue
            if deadline.at > now:
                deadline.queued = deadline.at
                heappush(heap, (deadline.at, id_))
            else:
                self._attempt(id_, deadline, now, live)

    def _may_propose(self) -> bool:
        return self._allowance >= 1 and self.in_flight < EXPIRIES_IN_FLIGHT_MAX

    def _attempt(self, id_: int, deadline: _Deadline, now: float, live: int) -> None:
        if deadline.attempts and self._is_coming(id_, deadline, now, live):
            deadline.queued = now + RETRY_SECONDS
            heappush(self._heap, (deadline.queued, id_))
            return
        turn = steward(id_, live, deadline.attempts)
        rounds = min(deadline.attempts // live.bit_count(), _DOUBLINGS_MAX)
        deadline.attempts += 1
        deadline.queued = now + min(RETRY_SECONDS * 2**rounds, RETRY_SECONDS_MAX)
        heappush(self._heap, (deadline.queued, id_))
        lease = self._table.get(id_)
        if turn == self._me and lease is not None:
            self._allowance -= 1
            self.in_flight += 1
            self._submit(LeaseExpire(id_, lease.renewal), _Expiry(self))

    def _is_coming(self, id_: int, deadline: _Deadline, now: float, live: int) -> bool:
        """Whether the steward whose turn it was is busy with leases that were due before."""
        last = self._ended.get(steward(id_, live, deadline.attempts - 1))
        return last is not None and last.due_at <= deadline.at and now - last.at < RETRY_SECONDS

    def _rearm(self, now: float) -> None:
        """Give every lease its full TTL from now on; only later deadlines, so the heap may stay."""
        for deadline in self._deadlines.values():
            deadline.at = now + deadline.span
            deadline.attempts = 0

    def _push(self, at: float, id_: int) -> None:
        old, deadlines = self._old_heap, self._deadlines
        for _ in range(min(len(old), _CLEARED_PER_PUSH)):
            entry = queued, other = old.pop()  # without its last entry a heap is still one
            if other in deadlines and deadlines[other].queued == queued:
                heappush(self._heap, entry)
        heappush(self._heap, (at, id_))
        # Before the bound is reached: while entries that stay are moved, new ones keep coming.
        if not old and len(self._heap) >= 3 * len(deadlines) // 2 + STALE_ENTRIES_MAX:
            self._heap, self._old_heap = [], self._heap

    def _first_heap(self) -> list[tuple[float, int]]:
        """The one with the earliest entry."""
        heap, old = self._heap, self._old_heap
        return old if old and (not heap or old[0] < heap[0]) else heap


class _Expiry:
    """The reply to an expiry: nobody waits for it, it only counts."""

    __slots__ = ("_clock", "_finished")

    def __init__(self, clock: LeaseClock) -> None:
        self._clock = clock
        self._finished = False

    def done(self) -> bool:
        return self._finished

    def set_result(self, _result: Result, /) -> None:
        self._finish()

    def set_exception(self, _error: Exception, /) -> None:
        self._finish()  # the lease is still there: its next attempt comes by itself

    def _finish(self) -> None:
        self._finished = True
        self._clock.in_flight -= 1
