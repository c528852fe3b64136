"""When to propose while other lanes propose, too: together, in one round, and one after the other.

What a replica pays for a round hardly depends on how many lanes have a batch in it, nor on how many
commands are in a batch: the frames and syncs are the same. Left alone, lanes drift apart, each
proposing when its own clients come back, in a round of its own. So under load

- what waits while a round is under way, with anybody's batch, waits for its end, unless it is much:
  Nagle's rule for small packets (RFC 896);
- after that a lane waits a little for the clients that were answered to come back, its own and
  those of the others: each that has a connection of its own comes by itself. It waits longer if
  clients also read, as they do so in between, and less once its own are all there;
- the first to propose begins the next round for all, and the others join with what they have;
- a lane that is the only one with batches, as where all clients use one member, waits for its own
  clients alone. Where a round is shorter than the shortest timer, it does not wait for them either.

For the same reason a replica syncs once for all batches of a round: lanes that had one in the round
before are likely to have one in this, and until theirs are here, or a short while is over, nobody
could be answered anyway. Many bytes are written at once, though: the disk can work on them while
the others still code theirs.

A lane with `regulars` does not guess how long to wait. It proposes when they are all back. If
another lane is quicker, it holds its slot in that round until then, and the round's sync waits too.

Where members wait for processors, rounds that overlap slow each other down. There a `pool` of
workers is gathered into one round, even if no lane has more than one of them. Elsewhere a further
round costs less than that wait. There, too, a lane that is mostly read from may leave `gaps`.

Where syncs are slow, as on disks behind a network, few clients are a case of their own. If they
write again as soon as they are answered, even one in each lane is waited for: out of step, each put
would wait for the rest of another's sync before its own. If they come at random, nobody is waited
for, as nobody comes back. Any member syncs once for the lanes that keep in step.

Between distant members a round is mostly time on the way, and nobody has work meanwhile. There
rounds overlap: a lane spreads the batches that it may have in flight evenly over that time. A read
waits for the newest round, though, so that pays only with more than two writes for each read.

Safety never depends on when a batch is proposed.
"""

from math import inf
from typing import Final, NamedTuple

from racos.node.requests.gaps import Gaps
from racos.node.requests.pool import Pool
from racos.node.requests.regulars import IN_VAIN, Regulars

_SMOOTHING: Final = 0.1  # weight of the newest measurement
_MOSTLY: Final = 4  # reads for each write, or the other way round
_LATELY: Final = 16  # rounds
_FEW: Final = 3.0  # commands in a batch, on average
_FEW_A_SECOND: Final = 300  # of a lane: in a long round even few clients make larger batches
_PROMPT: Final = 0.7  # share of batches that began right after an answer; at random it is less
_ALIKE: Final = 4  # rounds with the same lanes, after which a sync counts on these
SLOW_SYNC_SECONDS: Final = 0.0015  # from here on, a timer or a thread costs less than a sync
CONTENDED: Final = 0.12  # share of its time in which a member waits for a processor
IN_FLIGHT: Final = 4  # batches of a lane


class Patience(NamedTuple):
    """How long a lane waits for others. Shares are of the time from a proposal to its decision, as
    measured."""

    share: float = 0.5  # for answered clients to come back; 0: proposes at once, always
    share_mixed: float = 0.8  # likewise, if they read as often as they write, or more
    seconds_max: float = 0.01  # likewise
    commands_min: float = 1.2  # in a batch, on average; with fewer one client is alone: at once
    round_share: float = 2.0  # for the end of the round under way
    bytes_min: int = 512 << 10  # as much is worth a round, and a turn, of its own
    sync_share: float = 0.25  # for the batches that a round's sync is for
    sync_bytes_min: int = 256 << 10  # as much is worth a sync of its own
    share_back: float = 0.15  # in the place of `share`, once the clients of the own lane are back
    timer_seconds: float = 0.001  # no wait is shorter (`racos.node.ports.WAKE_SECONDS_MIN`)
    share_regulars: float = 2.0  # for regulars, and a timer more; it ends when they are back
    share_pool: float = 1.5  # in the place of `share`, for a pool
    share_rest: float = 0.15  # for the rest of it, once the own lane has its part
    sync_share_pool: float = 0.75  # in the place of `sync_share`, while it keeps to the same lanes
    share_gap: float = 2.0  # from the end of a round to the next one, where gaps are left
    gap_seconds_max: float = 0.03


ALONE = Patience(share=0.0, sync_share=0.0)


class Pacing:
    __slots__ = (
        "_answered_at",
        "_back_at",
        "_commands",
        "_ended_at",
        "_expected",
        "_gaps",
        "_heard_round",
        "_is_contended",
        "_is_paced",
        "_lanes",
        "_lanes_before",
        "_lanes_in_step",
        "_own_round",
        "_passed_round",
        "_patience",
        "_pool",
        "_prompt",
        "_proposed_at",
        "_read_round",
        "_reads",
        "_regulars",
        "_regulars_seconds",
        "_rest",
        "_round",
        "_round_since",
        "_rounds_alike",
        "_seconds",
        "_since",
        "_slow_sync",
        "held_until",
        "proposed_commands",
        "trip",
    )

    def __init__(self, patience: Patience) -> None:
        self._patience = patience
        self.proposed_commands = 0
        self.trip = 0.0  # of a round, the seconds that distance takes
        self.held_until = inf  # the own slot of a round that others have begun; inf: none is
        self._regulars = Regulars()
        self._regulars_seconds = 0.0  # how long they are waited for
        self._pool = Pool()
        self._gaps = Gaps()
        self._ended_at = -inf  # when batches were last decided
        self._is_contended = False  # it waits for processors, and not for a slow disk
        self._back_at = inf  # when the own lane had its part of the pool
        self._own_round = -1  # of the last proposal
        self._rest = inf  # seconds from an answer to the first command of the last batch
        self._slow_sync = 0.0  # its seconds, where a round is mostly that
        self._is_paced = False  # whether the own lane waits for anybody
        self._answered_at = -inf  # clients of the own lane
        self._prompt = 0.0  # share of its batches that began right after that
        self._proposed_at = 0.0
        self._commands = 0.0  # in a batch
        self._expected = 0  # so many commands wait when all answered clients are back
        self._reads = 0.0  # of this member's clients, for each batch
        self._read_round = -1  # the newest one when the last of them came
        self._seconds = 0.0  # from a proposal to its decision
        self._since = 0.0  # when the work came that waits now, or clients were answered
        self._heard_round = -1
        self._passed_round = -1  # up to here the own lane has proposed, or had nothing
        self._round = -1  # the newest with a batch
        self._round_since = 0.0  # when the first one came
        self._lanes = 0  # bit set of the other lanes that have one there
        self._lanes_before = 0  # likewise of the one before
        self._lanes_in_step = 0  # those of these that had one before that, too
        self._rounds_alike = 0  # so many in a row had the same lanes as the one before

    def note_times(self, trip: float, sync: float, contention: float = 0.0) -> None:
        """What distance, and a sync here, take at least; and for which share of its time this
        member waits for a processor."""
        self.trip = trip
        self._slow_sync = sync if sync >= SLOW_SYNC_SECONDS and not trip else 0.0
        self._is_contended = contention >= CONTENDED and not self._slow_sync

    def heard(self, lane: int, round_: int, now: float) -> None:
        """A batch of another lane came."""
        self._heard_round = max(self._heard_round, round_)
        self._pool.rounds.append(round_)
        self._note_round(round_, now)
        if round_ == self._round:
            self._lanes |= 1 << lane

    def _note_round(self, round_: int, now: float) -> None:
        if round_ > self._round:
            if self._lanes == self._lanes_before:
                self._rounds_alike += 1
            else:
                if self._lanes_before & ~self._lanes and self._counts_on_lanes():
                    self._regulars.delayed(IN_VAIN)
                self._rounds_alike = 0
            self._round = round_
            self._round_since = now
            self._lanes_in_step = self._lanes_before & self._lanes
            self._lanes_before, self._lanes = self._lanes, 0
            holds = (
                self._regulars.are_awaited
                and round_ == self._own_round + 1
                and now - max(self._proposed_at, self._answered_at) < 2 * self._regulars_seconds
            )
            self.held_until = now + self._regulars_seconds if holds else inf

    def _counts_on_lanes(self) -> bool:
        """Whether the other lanes of the last round seem to have regulars, as the own one has."""
        return self._regulars.are_awaited and self._rounds_alike >= _ALIKE

    def holds(self, now: float) -> bool:
        """Whether the own lane still keeps its slot. To be asked after it could propose."""
        if now >= self.held_until:
            self.held_until = inf
            self._regulars.delayed(IN_VAIN)
        return self.held_until < inf

    def began(self, now: float) -> None:
        """Work came while none was waiting."""
        self._since = now
        if self._is_contended and self.is_busy_reading:  # the first spares most batches a call
            self._gaps.began(self._round, is_amid=self._round_since > self._ended_at)
        self._passed_round = max(self._passed_round, self._heard_round)
        wait = min(self._patience.share * self._seconds, self._patience.seconds_max)
        self._rest = now - self._answered_at
        self._prompt += _SMOOTHING * ((self._rest < wait) - self._prompt)

    def proposed(self, round_: int, commands: int, now: float) -> None:
        self._note_round(round_, now)
        if self._regulars.are_awaited and self._lanes | self._lanes_before:
            late = (now - self._round_since) / max(self._seconds, self._patience.timer_seconds)
            self._regulars.delayed(IN_VAIN if commands < self._expected else late)
        self._pool.rounds.append(round_)
        if self._pool.is_awaited and commands < self._expected and now >= self._pool_deadline():
            self._pool.stayed_away()
        self.held_until = self._back_at = inf
        self.proposed_commands += commands
        self._commands += _SMOOTHING * (commands - self._commands)
        if self._slow_sync:
            are_many = self._commands >= max(_FEW, _FEW_A_SECOND * self._seconds)
            self._is_paced = are_many or self._prompt >= _PROMPT
        else:
            self._is_paced = self._commands >= self._patience.commands_min or self._pool.is_crowded
        self._reads *= 1 - _SMOOTHING
        self._passed_round = self._own_round = round_
        self._proposed_at = now
        self._expected = 0
        self._since = now  # what waits already is the next batch's

    def read(self, count: int) -> None:
        """Clients want to read."""
        self._reads += _SMOOTHING * count
        self._read_round = self._round

    @property
    def is_mostly_read(self) -> bool:
        """Lately: where nobody writes, nothing else would make up for one read long ago."""
        return self._reads > _MOSTLY * self._commands and self._round - self._read_round < _LATELY

    @property
    def is_busy_reading(self) -> bool:
        """Whether its reads wait for processors, and not for a slow disk or a long way."""
        return self._is_contended and not self.trip and self.is_mostly_read

    def decided(self, seconds: float) -> None:
        """So long after its proposal a batch of the own lane was decided."""
        self._seconds += _SMOOTHING * (seconds - self._seconds)

    @property
    def seconds(self) -> float:
        """From a proposal to its decision, lately."""
        return self._seconds

    def expect(self, answered: int, waiting: int, size: int = 0, in_flight: int = 0) -> None:
        """So many clients of the own lane get their answers, for a batch of `size` bytes, while so
        many commands wait, and so many more batches are in flight."""
        self._expected = max(self._expected, waiting) + answered
        self._answered_at = self._since  # which `answered` has just set
        # Not where rounds overlap, or batches have syncs of their own.
        patience = self._patience
        may_wait = patience.share > 0 and not self.trip and size < patience.sync_bytes_min
        self._count_regulars(in_flight, may_wait=may_wait)
        if may_wait and self._is_contended:
            self._pool.counted(self._own_round - in_flight, answered, waiting)
        else:
            self._pool.ignore()

    def _count_regulars(self, in_flight: int, *, may_wait: bool) -> None:
        """Those who also read are not waited for: the last of them comes long after the others."""
        if in_flight:  # the newest batch did not wait for an answer: somebody writes by the clock
            self._rest = inf
        patience = self._patience
        wait = patience.share_regulars * min(self._seconds, patience.seconds_max)
        self._regulars_seconds = wait + patience.timer_seconds
        only_write = _MOSTLY * self._reads < self._commands
        rest = self._rest / self._seconds if may_wait and only_write and self._seconds else inf
        self._expected = self._regulars.counted(self._own_round, self._expected, rest)

    def answered(self, now: float) -> None:
        """Batches of any lanes were decided: clients are answered, here or elsewhere."""
        self._since = self._ended_at = now

    def due(self, now: float, open_round: int, size: int, commands: int = 0) -> float:
        """When to propose the commands that wait, of `size` bytes; not later than `now`: at once.
        `open_round` is the lowest that is not decided."""
        patience = self._patience
        is_much = size >= patience.bytes_min
        are_regulars = self._regulars.are_awaited
        has_gaps = self._gaps.are_left and self.is_busy_reading
        if is_much or not patience.share or not (self._is_paced or are_regulars or has_gaps):
            return now
        are_back = commands and commands >= self._expected
        if self.held_until < inf:
            return now if are_back else self.held_until
        if self.trip and self._overlaps():
            return self._proposed_at + self._seconds / IN_FLIGHT
        if self._heard_round > self._passed_round:
            return now  # others have begun a round that is still open here
        if self._round >= open_round:
            return self._round_since + patience.round_share * self._seconds
        if has_gaps:  # a write that comes after a quiet while does not wait
            gap = min(patience.share_gap * self._seconds, patience.gap_seconds_max)
            return self._ended_at + gap
        is_alone = not self._lanes | self._lanes_before
        # Who came during a sync in the loop is read after it, and passes for one who is back. If
        # fewer than usual were enough, two groups of clients would take turns for ever.
        are_all = are_back and commands >= round(self._commands)
        if is_alone and (are_all or self._seconds < patience.timer_seconds):
            return now
        if are_regulars and not is_alone:
            return now if are_back else self._since + self._regulars_seconds
        if self._pool.is_awaited and not are_back:
            return self._pool_deadline()
        rest = patience.share_rest * self._seconds
        if self._pool.is_awaited and not is_alone and 2 * rest >= patience.timer_seconds:
            # The first lane that has its part is ahead of the others by a few calls.
            self._back_at = min(self._back_at, now)
            return min(self._back_at + rest, self._pool_deadline())
        mixed = min(self._reads / max(self._commands, 1.0), 1.0)
        share = patience.share_back if are_back else patience.share
        # Beside a slow sync a read or two are short: if these clients are back, so are the others.
        if not (self._slow_sync and are_back) or self.is_mostly_read:
            share += mixed * (patience.share_mixed - share)
        return self._since + min(share * self._seconds, patience.seconds_max)

    def _pool_deadline(self) -> float:
        patience = self._patience
        return self._since + patience.share_pool * min(self._seconds, patience.seconds_max)

    def _overlaps(self) -> bool:
        """Not where a round is mostly work: more rounds would be more work."""
        return self._seconds < 2 * self.trip and 2 * self._reads < self._commands

    def sync_due(self, since: float, now: float, size: int = 0, open_round: int = 0) -> float:
        """When to sync promises of `size` bytes that wait since then; not later than `now`: at
        once. `open_round` is the lowest that is not decided."""
        patience, missing = self._patience, self._lanes_before & ~self._lanes
        if size >= patience.sync_bytes_min:
            return now
        if open_round >= self._round:  # else regulars may need this very sync for their answers
            if self.held_until < inf:
                return self.held_until
            if missing and self._counts_on_lanes():
                return since + self._regulars_seconds
        if not missing:
            return now
        if not self._is_paced:
            in_step = self._lanes_in_step
            if not (self._slow_sync and in_step & self._lanes and in_step & missing):
                return now
            return since + min(patience.sync_share * self._slow_sync, patience.seconds_max)
        if self.trip and self._overlaps():
            return now
        are_sure = self._pool.is_awaited and self._rounds_alike >= _ALIKE
        share = patience.sync_share_pool if are_sure else patience.sync_share
        return since + min(share * self._seconds, patience.seconds_max)
