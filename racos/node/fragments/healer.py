"""Brings every applied coded batch to one durable fragment per replica: its own, and no other.

Healing. A replica that decided a batch without its own fragment (it was down, or late) fetches the
values from the others, encodes its fragment again and logs it. Newest first: what was written last
is what the fewest replicas may hold. In the background: bounded in bytes per second and in batches
at once, and pausing while clients wait for values. Between distant members that would be a few
batches for each round trip, and some client always waits: there a few bytes are always under way.

Pruning. With replicas away, batches are widened: the others hold more than their own fragment. Once
all n replicas say that they hold their own (Beat.whole), the surplus is dropped. That keeps
recoverability (any k fragments survive any f losses): a replica says so only of fragments that are
durable in its log, durable fragments do not go away, and each replica keeps its own. So at the
moment of pruning n distinct fragments exist on n replicas, and any f losses leave n-f >= k of them.
Nobody votes about those slots any more (see `Holdings.whole`), so no coverage rests on the surplus.
What others said is kept in memory only: after a restart nothing is pruned before all have said it
again. A fragment found damaged later counts as one of the f losses until it is healed; the replica
says less then, and nothing above that point is pruned.

Two members keep more than their own: see `racos.node.fragments.copies`.

Nothing is kept on disk for this: the log tells after a restart what is missing.
"""

from collections import deque
from collections.abc import Container
from functools import partial
from heapq import heappop, heappush
from typing import NamedTuple

from sortedcontainers import SortedSet  # type: ignore[import-untyped]

from racos.core.messages import Pay, Payload, PayRecord
from racos.errors import Corrupt
from racos.node.common import Common, shown_key
from racos.node.fragments.placement import FETCHED, HERE, LOST, MISSING
from racos.node.fragments.rebuild import Fragments, rebuild
from racos.node.fragments.values import TooFewFragments, Values
from racos.node.log.catalog import Catalog, Unreadable
from racos.node.log.prefetch import NotYet, Prefetch
from racos.node.log.replay_needs import ReplayNeeds
from racos.node.log.writer import LogWriter
from racos.node.requests import batch_codec as batches

PRUNED_AT_ONCE_MAX = 256  # batches per tick


class Healing(NamedTuple):
    """Bounds of the background work."""

    bytes_per_second: int = 32 << 20  # of values fetched
    batches: int = 4  # being fetched at once
    batch_bytes_min: int = 16 << 10  # a small batch counts as this much: it costs time, not bytes
    burst_seconds: float = 0.05  # unused allowance that is kept
    yield_seconds: float = 1.0  # pausing for clients never lasts longer than this per batch
    again_seconds: float = 0.5  # after a failure; doubles
    again_seconds_max: float = 16.0
    # Between distant members, whoever waits: another batch begins below both of these.
    distant_batches: int = 64
    distant_bytes: int = 256 << 10


class HealerStatistics(NamedTuple):
    """Batches, where nothing else is said; counts are since the start."""

    missing: int  # applied here without this replica's own fragment
    surplus: int  # with more than the own fragment
    healed: int
    healed_bytes: int  # of own fragments written
    pruned: int  # fragments
    pruned_bytes: int
    failed: int  # attempts
    corrupt: tuple[int, ...]  # positions whose values cannot be rebuilt, or not as agreed on


class Healer:
    """One per node.

    Call `tick` every few milliseconds and `fill` whenever fetches may have ended.
    """

    __slots__ = (
        "_allowance",
        "_append",
        "_attempts",
        "_busy",
        "_catalog",
        "_codec",
        "_corrupt",
        "_decided",
        "_doubted",
        "_failed",
        "_healed",
        "_healed_bytes",
        "_later",
        "_lost",
        "_new_prefetch",
        "_now",
        "_pruned",
        "_pruned_bytes",
        "_report",
        "_settled",
        "_started_at",
        "_values",
        "holdings",
        "limits",
        "me",
        "queue",
        "replay_needs",
        "syncing",
    )

    def __init__(
        self,
        common: Common,
        catalog: Catalog,
        values: Values,
        writer: LogWriter,
        limits: Healing,
        replay_needs: ReplayNeeds,
    ) -> None:
        self.me = common.me
        self.limits = limits
        self.replay_needs = replay_needs
        self.holdings = Holdings(common.me, catalog)
        self._codec = common.codec
        self._catalog = catalog
        self._new_prefetch = partial(Prefetch, common, catalog.reading)
        self._values = values
        self._append = writer.append
        self._report = common.report
        self._now = 0.0
        self._started_at = 0.0
        self._allowance = 0.0  # bytes that may be asked for now; below 0 while one debt is paid
        # Heap of negative positions, the newest first: what `fill` might start.
        self.queue: list[int] = []
        self._later: list[tuple[float, int]] = []  # heap of (when, position) after failures
        self._attempts: dict[int, int] = {}  # failures in a row
        self._busy: dict[int, int] = {}  # being fetched: their bytes
        self.syncing: deque[tuple[int, int]] = deque()  # (log sequence, position) of healed ones
        self._corrupt: dict[int, str] = {}
        # Too few fragments were found: so much was decided when that happened first.
        self._doubted: dict[int, int] = {}
        self._lost: set[int] = set()  # and again once that was settled; they are still tried for
        self._decided = self._settled = 0
        self._failed = self._healed = self._healed_bytes = 0
        self._pruned = self._pruned_bytes = 0

    # -- what happens elsewhere --------------------------------------------------------------------

    def applied(self, position: int) -> None:
        """A batch was applied (or, at start, the log calls it so)."""
        if self.holdings.applied(position):
            heappush(self.queue, -position)

    def found(self, position: int, held: int) -> None:
        """The index names these fragments of a batch."""
        if self.holdings.loaded(position, held):
            heappush(self.queue, -position)

    def durable(self, sequence: int) -> None:
        """The log is durable up to this record."""
        self.holdings.durable(sequence)
        while self.syncing and self.syncing[0][0] <= sequence:
            position = self.syncing.popleft()[1]
            if self.holdings.found_durable(position) and position not in self._busy:
                heappush(self.queue, -position)

    def note_progress(self, decided: int, settled: int) -> None:
        """Below `decided` others may have applied everything. What lies below `settled` will take
        no more batches out of use here (`Background.settled`)."""
        self._decided, self._settled = decided, settled

    def peer_up(self) -> None:
        """Another replica is there: what failed before may succeed now."""
        for _, position in self._later:
            heappush(self.queue, -position)
        self._later.clear()

    # -- time --------------------------------------------------------------------------------------

    def tick(self, now: float, whole_everywhere: int) -> None:
        """`whole_everywhere`: below it all replicas said that they hold their own fragments."""
        rate = self.limits.bytes_per_second
        earned = rate * (now - self._now)
        self._now = now
        self._allowance = min(self._allowance + earned, rate * self.limits.burst_seconds)
        self._load()
        self._see_damage()
        self._see_deaths()
        # What has failed waits for all else: a few batches that nobody has would take all turns.
        if not self.queue:
            while self._later and self._later[0][0] <= now:
                heappush(self.queue, -heappop(self._later)[1])
        if self.holdings.surplus:
            self._prune(min(whole_everywhere, self.holdings.whole))

    def _see_damage(self) -> None:
        damaged = self._catalog.damaged
        if damaged:
            self._catalog.damaged = []
            for position in damaged:
                if self.holdings.damaged(position):
                    heappush(self.queue, -position)

    def _see_deaths(self) -> None:
        for position in self._catalog.dead:
            if position < self._newest_codes or self.holdings.lacked(position):
                self.replay_needs.died(position)
            self.holdings.dead(position)
            self._forget_failures(position)
        self._catalog.dead.clear()
        self.replay_needs.tick()
        self.holdings.needed_again = self.replay_needs.lowest

    def _forget_failures(self, position: int) -> None:
        self._attempts.pop(position, None)
        self._doubted.pop(position, None)
        self._lost.discard(position)

    def _load(self) -> None:
        """After a start: what the index names, some at a time."""
        for position, held in self._catalog.load():
            self.found(position, held)

    def keep_late(self, pay: Pay) -> None:
        """A batch came, maybe after it was applied here without its own fragment."""
        position = self._catalog.position(pay)
        if pay.held >> self.me & 1 and self.holdings.wants(position):
            own = PayRecord(pay.lane, pay.round, pay.payload, 1 << self.me, says_one=False)
            self.syncing.append((self._append(own), position))

    def _prune(self, below: int) -> None:
        surplus = self.holdings.surplus
        for _ in range(PRUNED_AT_ONCE_MAX):
            if not surplus or surplus[0] >= below:
                return
            position = surplus.pop(0)
            before = self._catalog.held(position)
            assert before >> self.me & 1, "whole, yet without its own fragment"
            self._pruned_bytes += self._catalog.prune(position, self.me)
            self._pruned += before.bit_count() - 1

    def narrow(self) -> None:
        """Own fragments are enough again (`Holdings.widen`)."""
        self.holdings.narrow(self._not_durable)

    @property
    def _not_durable(self) -> set[int]:
        return {position for _, position in self.syncing}

    # -- healing -----------------------------------------------------------------------------------

    def fill(self, absent: int) -> None:
        """Start what may be started. `absent`: peers not worth asking first."""
        while self.queue and self._may_start():
            position = -heappop(self.queue)
            if position not in self._busy:
                self._start(position, absent, self._new_prefetch())

    def _may_start(self) -> bool:
        if self._allowance <= 0:
            return False
        if self._values.trip and self._has_little_under_way():
            return True
        if len(self._busy) >= self.limits.batches:
            return False
        yielding = bool(self._values.foreground or self._values.parcels.awaited)
        # Clients who always read must not keep a replica from ever becoming whole again.
        return not yielding or self._now - self._started_at >= self.limits.yield_seconds

    def _has_little_under_way(self) -> bool:
        limits, sizes = self.limits, self._busy.values()
        return len(sizes) < limits.distant_batches and sum(sizes) < limits.distant_bytes

    def _start(self, position: int, absent: int, prefetch: Prefetch) -> None:
        self._busy.pop(position, None)  # it may have waited for its descriptor
        if position not in self.holdings.missing or position in self._corrupt:
            return
        round_, lane = self._catalog.slot(position)
        mask = self.holdings.needed(position) & ~self._catalog.held(position)
        if not mask:
            if position not in self._not_durable:
                self.holdings.found_durable(position)
            return
        try:
            descriptor = self._catalog.prefetched(position, prefetch)
        except NotYet:
            self._busy[position], self._started_at = self.limits.batch_bytes_min, self._now
            prefetch.then = partial(self._start, position, absent, prefetch)
            return
        except Unreadable as error:
            self._not_now(position, error)
            return
        values = batches.coded_values(descriptor, round_, lane)
        size = sum(value.length for value in values)
        self._allowance -= max(size, self.limits.batch_bytes_min)
        self._started_at = self._now
        self._busy[position] = size

        def done(outcome: Fragments | Exception) -> None:
            self._busy.pop(position, None)
            if isinstance(outcome, Exception):
                self._not_now(position, outcome)
                return
            payload = Payload(descriptor, True, outcome)
            self._keep(position, PayRecord(lane, round_, payload, mask, says_one=False))

        load = partial(self._values.load_all, absent=absent, background=True)
        rebuild(load, self._codec, values, mask, done)

    def _keep(self, position: int, record: PayRecord) -> None:
        self._forget_failures(position)
        self.syncing.append((self._append(record), position))
        self._healed += 1
        fragments = record.payload.fragments.values()
        self._healed_bytes += sum(len(each) for parts in fragments for each in parts)

    def _not_now(self, position: int, error: Exception) -> None:
        self._failed += 1
        if position not in self.holdings.missing:  # any more
            return
        if isinstance(error, Corrupt):
            # No replica has anything better: named once, and never healed. This replica's word
            # (`Holdings.whole`) stays below it, so no surplus above it is pruned anywhere.
            self._corrupt[position] = str(error)
            self._name("heal.corrupt", position, str(error))
            return
        attempts = self._attempts[position] = self._attempts.get(position, 0) + 1
        if isinstance(error, TooFewFragments):
            is_first = not self._doubted
            self._doubt(position, error)
            if is_first:  # its second attempt waits for no other, so that a loss is told soon
                heappush(self.queue, -position)
                return
        wait = self.limits.again_seconds * 2 ** min(attempts - 1, 16)
        heappush(self._later, (self._now + min(wait, self.limits.again_seconds_max), position))

    def _doubt(self, position: int, error: TooFewFragments) -> None:
        """Once may be chance. And while this replica is behind, the others may have dropped the
        batch for a compaction that it has yet to do."""
        if position not in self._doubted:
            self._doubted[position] = self._decided
        elif self._settled >= self._doubted[position] and position not in self._lost:
            self._lost.add(position)
            why = f"of a value of this batch all members have {error.found} of the {error.needed}"
            self._name("heal.lost", position, f"{why} fragments that it takes")

    def _name(self, event: str, position: int, why: str) -> None:
        """All keys of a batch: it is missed until none of them refers to it any more."""
        try:
            descriptor = self._catalog.descriptor(position)
        except Unreadable:
            self._report(f"{event} position={position}: {why}")
            return
        commands = batches.decode(descriptor, *self._catalog.slot(position))
        for key in dict.fromkeys(key for key, _ in batches.keyed_values(commands)):
            self._report(f"{event} position={position} key={shown_key(key)}: {why}")

    def standing(self, position: int) -> str:
        """How it is with this replica's own fragment of a batch; see
        `racos.node.fragments.placement`."""
        if position not in self.holdings.missing:
            return HERE if self._catalog.held(position) >> self.me & 1 else MISSING
        if position in self._corrupt or position in self._lost:
            return LOST
        return FETCHED if position in self._busy or position in self._not_durable else MISSING

    @property
    def whole(self) -> int:
        """Position below which all is durably here that can be had (`Holdings.whole`)."""
        return self.holdings.whole_but_for(self._corrupt)

    @property
    def has_older_codes(self) -> bool:
        """Whether values wait for being coded anew, which is not done here; or a start could still
        need them as they were."""
        lowest = min([self.replay_needs.lowest, *self._catalog.dead])
        return lowest < self._newest_codes or self._catalog.has_older_codes

    @property
    def _newest_codes(self) -> int:
        return self._catalog.generations.newest.start_position

    def statistics(self) -> HealerStatistics:
        beyond_help = self._lost.union(self._corrupt)
        return HealerStatistics(
            missing=len(self.holdings.missing),
            surplus=len(self.holdings.surplus),
            healed=self._healed,
            healed_bytes=self._healed_bytes,
            pruned=self._pruned,
            pruned_bytes=self._pruned_bytes,
            failed=self._failed,
            corrupt=tuple(sorted(each for each in beyond_help if each in self.holdings.missing)),
        )


class Holdings:
    """Which applied coded batches lack what this replica should hold, and which have more.

    That is its own fragment. A replica without memory (`wide`) may have held, and said so, a share
    of more: as long as not all others have theirs, it has to hold whatever that may have been.

    Kept up to date batch by batch; a start finds it out again from the index, in slices
    (`Catalog.load`). A batch is named by its slot's position. Invariant: below `whole` the own
    fragment of every coded batch that something still refers to is durable.

    `missing`: not all that is needed is known to be durable. `surplus`: more fragments than the own
    one.
    """

    __slots__ = (
        "_applied_end",
        "_catalog",
        "_first",
        "_kept",
        "_others_whole",
        "_own",
        "_wide",
        "copy",
        "missing",
        "needed_again",
        "records",
        "surplus",
    )

    def __init__(self, lane: int, catalog: Catalog) -> None:
        # What is of earlier generations is coded anew instead: whoever has some of it keeps that.
        # A member without a vote holds nothing.
        newest = catalog.generations.newest
        self._first = newest.start_position if lane < newest.total else 1 << 62
        self._own = self._wide = 1 << lane
        self._kept = 0b11 if newest.total == 2 else self._own  # what is no surplus
        self.copy = 0  # further fragments that are needed of every batch, as one of two members
        self._others_whole = 0  # below it all others held their own fragments at some time
        self._catalog = catalog
        self._applied_end = 0  # the durable log says that all below is decided and applied
        self.records: deque[tuple[int, int]] = deque()  # (log sequence, that end), ascending
        self.missing: SortedSet[int] = SortedSet()
        self.surplus: SortedSet[int] = SortedSet()
        self.needed_again = 1 << 62  # `ReplayNeeds.lowest`

    def needed(self, position: int) -> int:
        """Bit set of the fragments that this replica should hold of a batch, and must not lose."""
        if position < self._first:
            return 0
        return self.copy | (self._own if position < self._others_whole else self._wide)

    def _has_surplus(self, position: int, held: int) -> bool:
        return position >= self._first and bool(held & ~self._kept)

    def note_others(self, whole: int) -> None:
        """All others hold their own fragments below this position."""
        self._others_whole = max(self._others_whole, whole)

    def widen(self, share: int) -> None:
        """From now on these fragments are needed of batches that not all others have whole."""
        self._wide = share

    def narrow(self, not_durable: Container[int]) -> None:
        """The own fragment is enough again; it is not durable yet of these batches."""
        self._wide = self._own
        held = [each for each in self.missing if not self._lacks(each, self._catalog.held(each))]
        self.missing -= {position for position in held if position not in not_durable}

    def _lacks(self, position: int, held: int) -> bool:
        return bool(self.needed(position) & ~held)

    def applied(self, position: int) -> bool:
        """A batch was applied; whether something of it is missing.

        Whatever the log has of it stands before the record that calls it applied.
        """
        if not self._catalog.is_coded(position):
            return False
        held = self._catalog.held(position)
        if self._has_surplus(position, held):
            self.surplus.add(position)
        if not self._lacks(position, held):
            return False
        self.missing.add(position)
        return True

    def found_durable(self, position: int) -> bool:
        """Fragments that came late are durable now; whether more of the batch are missing."""
        if self._is_over(position):
            self.dead(position)
            return False
        held = self._catalog.held(position)
        if self._has_surplus(position, held):
            self.surplus.add(position)
        if self._lacks(position, held):  # or it was damaged meanwhile
            return position in self.missing
        self.missing.discard(position)
        return False

    def damaged(self, position: int) -> bool:
        """A fragment turned out to be damaged and was dropped; whether that leaves one missing."""
        held = self._catalog.held(position)
        if self._is_over(position):
            self.dead(position)
            return False
        if not self._lacks(position, held):
            return False
        self.missing.add(position)
        return True

    def _is_over(self, position: int) -> bool:
        """Whether nobody needs it whole, though it may be served for a while."""
        catalog = self._catalog
        return not catalog.knows(position) or catalog.is_dead(position) or catalog.is_null(position)

    def loaded(self, position: int, held: int) -> bool:
        """The index was found to name this of a batch; whether something is missing."""
        if self._has_surplus(position, held):
            self.surplus.add(position)
        lacks = self._lacks(position, held)
        if lacks:
            self.missing.add(position)
        return lacks

    def wants(self, position: int) -> bool:
        """Whether a batch's own fragment, should it still come, is to be kept."""
        return position in self.missing and not self._catalog.held(position) & self._own

    def lacked(self, position: int) -> bool:
        """Whether something is missing of a batch that has just died, known here or not."""
        return position in self.missing or self._lacks(position, self._catalog.held(position))

    def dead(self, position: int) -> None:
        """Nothing refers to the batch any more: nobody needs it whole."""
        self.missing.discard(position)
        self.surplus.discard(position)

    def appended_applied(self, sequence: int, end: int) -> None:
        """The log's record `sequence`, once durable, says that all below `end` is applied."""
        self.records.append((sequence, end))

    def durable(self, sequence: int) -> None:
        """The log is durable up to this record."""
        while self.records and self.records[0][0] <= sequence:
            self._applied_end = self.records.popleft()[1]

    def replayed(self, end: int) -> None:
        """The log was replayed: it calls everything below `end` applied."""
        self._applied_end = end

    @property
    def whole(self) -> int:
        """Position below which this replica durably holds its fragment of every coded batch.

        Only as far as the log durably calls batches applied: a replica that restarts does not
        vote about such a slot again, so nobody will need surplus fragments there for coverage.
        """
        return self.whole_but_for(())

    def whole_but_for(self, given_up: Container[int]) -> int:
        """As `whole`, if the batches at these positions, which nobody can heal, do not count."""
        if not self._catalog.loaded:
            return 0
        lacking = (position for position in self.missing if position not in given_up)
        return min(next(lacking, self._applied_end), self._applied_end, self.needed_again)
