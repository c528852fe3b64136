"""Everything about what the log has to keep: one object between the driver and those who know.

Which parts of batches are needed (`catalog`), where a start begins to read (`retention`), what goes
(`cleaner`), and the state for those who are behind what is left (`state_transfer`).
"""

from collections import Counter, defaultdict
from collections.abc import Callable
from functools import partial
from typing import Protocol

from racos.core.config import Change, Configs
from racos.core.effects import Chunk
from racos.core.messages import AppliedRecord, Ask, PayRecord, Record
from racos.mvcc.command import CodedValue
from racos.node.common import Common
from racos.node.engines import Kit
from racos.node.integrity.scrubber import Scrubber
from racos.node.log.catalog import Catalog
from racos.node.log.checkpoint import Checkpoint, read_applied, write_configs
from racos.node.log.cleaner import Cleaner, SpaceStatistics
from racos.node.log.descriptors import Descriptors
from racos.node.log.holds import Holds
from racos.node.log.known_damage import KnownDamage
from racos.node.log.long_reads import LongReads
from racos.node.log.prefetch import Prefetch
from racos.node.log.records import values_per_fragment
from racos.node.log.retention import Retention
from racos.node.log.writer import LogWriter
from racos.node.peers.fragment_messages import AboutDescriptors, DescriptorReply, DescriptorRequest
from racos.node.peers.state_transfer import Receiver, Sender
from racos.node.peers.wire import Behind, StateChunk, StateRequest
from racos.node.requests.applier import Applier
from racos.storage.log import Appended, Replayed

PATIENCE_SECONDS = 0.1  # of background work for its moment; then what needs none is done
CLEANING_QUEUE_BYTES_MAX = 8 << 20  # above it nothing is rewritten until the disk has caught up

ForKeeper = Behind | StateRequest | StateChunk | AboutDescriptors


class Send(Protocol):
    def __call__(self, peer: int, message: Chunk | Behind | StateRequest | StateChunk) -> None: ...


class Keeper:
    """One per driver. The driver tells it of every record, decision and step of the index."""

    __slots__ = (
        "_applied",
        "_asked",
        "_changes",
        "_holds",
        "_log",
        "_me",
        "_prefetches",
        "_replayed",
        "_send",
        "_shelf",
        "_total",
        "catalog",
        "cleaner",
        "configs",
        "descriptors",
        "forgets",
        "is_cramped",
        "long_reads",
        "may_hold",
        "new_prefetch",
        "receiver",
        "retention",
        "scrubber",
        "sender",
        "writer",
    )

    def __init__(
        self,
        common: Common,
        kit: Kit,
        configs: Configs,
        catalog: Catalog,
        retention: Retention,
        writer: LogWriter,
        cleaner: Cleaner,
        scrubber: Scrubber,
        sender: Sender,
        receiver: Receiver,
    ) -> None:
        self._me = common.me
        self._total = common.quorum.total
        self._log = common.log
        self._shelf = common.shelf
        self._send = common.tell
        self._changes: Counter[int] = Counter()  # references, since the last step
        self._asked: dict[int, StateRequest] = {}  # by peers that wait for an answer
        self.new_prefetch = partial(Prefetch, common, catalog.reading)
        self._prefetches: dict[int, Prefetch] = defaultdict(self.new_prefetch)  # by peer
        self._replayed = False  # all of the log that a start reads
        self._applied = read_applied(common.shelf).position  # below it the index has all applied
        self.is_cramped = False  # hardly any disk is left: write nothing that nobody waits for
        self.may_hold = True  # there is disk to spare for `_holds` and `long_reads`
        self._holds = Holds()
        self.long_reads = LongReads(common.report)
        self.forgets = kit.forgets
        self.descriptors = Descriptors(common, catalog, writer)
        self.configs = configs
        self.catalog = catalog
        self.retention = retention
        self.writer = writer
        self.cleaner = cleaner
        self.scrubber = scrubber
        self.sender = sender
        self.receiver = receiver

    # -- what happens ------------------------------------------------------------------------------

    def referred(self, value: CodedValue, change: int) -> None:
        """One version more (1) or less (-1) has this value."""
        # Its batch was cut into as many fragments as there were lanes.
        self._changes[value.round * len(value.fragment_digests) + value.lane] += change

    def logged(self, record: Record, appended: Appended) -> None:
        """The log took a record of the core's."""
        if isinstance(record, PayRecord):
            values = values_per_fragment(record) if record.payload.coded else 0
            self.catalog.add(record, appended.blobs, values)
        if self.forgets:
            self.retention.note(record, appended.header.segment, appended.sequence)

    def replayed(self, record: Record, entry: Replayed, values: int, frontier: int) -> None:
        """A record read back at start, when the index has applied everything below `frontier`."""
        if self.forgets:
            self.retention.note(record, entry.header_place.segment, entry.sequence)
        if isinstance(record, PayRecord):
            self.catalog.replayed(record, entry.blob_places, values, frontier)
        elif isinstance(record, AppliedRecord):
            self.catalog.replayed_applied(record, frontier)

    def replay_ended(self, frontier: int) -> None:
        """All of the log was read."""
        self.catalog.replay_ended(frontier)
        self.retention.durable(self._log.durable_sequence)
        self._replayed = True

    def applied(self, end: int) -> None:
        """All below `end` is applied: before the index's step that holds what that did."""
        changes, self._changes = self._changes, Counter()
        self._applied = end
        self.catalog.settle(end, changes)
        if self._replayed and self.forgets:  # until then it is not known which segments are needed
            self.retention.advance(self._shelf, end, self._log.last_segment)

    def dropped(self) -> None:
        """Old versions were dropped: likewise."""
        changes, self._changes = self._changes, Counter()
        for other, change in changes.items():
            self.catalog.refer(other, change, self._applied - 1)

    def changed(self, change: Change, position: int) -> None:
        """A change of the configuration was decided in this slot: in the step that applies it, and
        at the latest in the next one. What is in force now is kept as well."""
        self.configs.forget_below(self._applied // self._total)
        self.configs.apply(change, position // self._total)
        write_configs(self._shelf, self.configs.known)
        self.catalog.dirty = True

    def durable(self, sequence: int) -> None:
        """The log is durable up to this record."""
        self.retention.durable(sequence)

    # -- others ------------------------------------------------------------------------------------

    def serve(self, peer: int, position: int, frontier: int) -> None:
        """A peer is stuck at a slot that is decided here: history, if it is remembered."""
        if not self.remembers(peer, position):
            return

        def again() -> None:  # more may be decided by then
            self.serve(peer, position, max(frontier, self.catalog.past.end))

        chunk = self.history(peer, position, frontier, again)
        if chunk.end > position:
            self._send(peer, chunk)

    def history(self, peer: int, position: int, frontier: int, again: Callable[[], None]) -> Chunk:
        """As far as it is in memory. If nothing is, `again` is called when the disk has given some,
        unless that peer asks anew: however often it does meanwhile, it gets one answer.

        If the first batch is damaged, the peer hears that the state is to be had instead: those
        that have the batch may be down."""
        prefetch = self._prefetches[peer]
        chunk = self.catalog.chunk(position, frontier, prefetch)
        prefetch.then = again if prefetch.busy and chunk.end == position else None
        if chunk.end == position and self.catalog.is_lost_history(position):
            self._send(peer, Behind(position + 1))
        return chunk

    def remembers(self, peer: int, position: int) -> bool:
        """Whether the history that a peer asks for can be told; if not, the peer hears that."""
        self._holds.asked(peer, position, self.catalog.now)
        is_known = position >= self.catalog.past.told_from
        if not is_known:
            self._send(peer, Behind(self.catalog.past.told_from))
        return is_known

    def on_message(self, sender: int, message: ForKeeper, frontier: int) -> None:
        if isinstance(message, StateRequest):
            self._answer(sender, message, frontier)
        elif isinstance(message, StateChunk):
            self.receiver.take(sender, message)
        elif isinstance(message, DescriptorRequest):
            self.descriptors.serve(sender, message)
        elif isinstance(message, DescriptorReply):
            self.descriptors.take(sender, message)
        elif self.receiver.behind(sender, message, frontier) and self.forgets:
            # Another may remember more: above all the one whose state this replica has taken.
            for lane in range(self._total):
                if lane not in (sender, self._me):
                    self._send(lane, Ask(frontier))

    def _answer(self, peer: int, request: StateRequest, frontier: int) -> None:
        """Part of the state; later, if it cannot be had now (see `Sender.answer`)."""
        self._asked.pop(peer, None)
        chunk = self.sender.answer(peer, request, frontier)
        if chunk is None:
            self._asked[peer] = request
            return
        if chunk.frontier:
            self._holds.given(peer, chunk.frontier, self.catalog.now)
        self._send(peer, chunk)

    # -- time --------------------------------------------------------------------------------------

    def stuck(self, peer: int | None, applied: int) -> None:
        """What is to be applied next needs values that cannot be had: others may have forgotten
        them long ago. One that is ahead has the state behind that."""
        if peer is not None:
            self.receiver.behind(peer, Behind(1 << 62), applied)

    @property
    def active(self) -> bool:
        """Whether there is work of which each tick does a part."""
        parts = (self.sender, self.receiver, self.scrubber, self.cleaner)
        return not self.catalog.loaded or any(part.active for part in parts)

    def tick(self, now: float, applied: int, *, is_closed: bool) -> None:
        """Time has passed. If no step of the index is open (`is_closed`), what was written to it
        beside batches becomes a step of its own."""
        self.catalog.now = now
        self.sender.tick(now)
        self.receiver.tick(now, applied)
        if not is_closed:
            return
        for peer, request in list(self._asked.items()):
            self._answer(peer, request, applied)
        if self.catalog.dirty:
            self.catalog.dirty = False
            self._shelf.commit(self._log.last_sequence)
        self.scrubber.tick(now)
        if not self.is_cramped:
            self.descriptors.tick(now)
        idle = self.forgets and not (self.sender.active or self.receiver.active)
        if idle and self._log.queued_bytes < CLEANING_QUEUE_BYTES_MAX:
            self.cleaner.tick(now, may_copy=not self.is_cramped)
            if self._log.is_removing:
                self.writer.logged()  # there may be nothing else to write

    def forget(self, everywhere: int) -> int:
        """Now and then: give up history that nobody needs, where all replicas are said to have
        applied what lies below `everywhere`. Returns the floor.
        """
        catalog, retention, last = self.catalog, self.retention, self._log.last_segment
        if not self.forgets:
            self.long_reads.free(catalog, everywhere, has_room=self.may_hold)
            return 0
        # A member without a vote counts only while it is heard, and it is not while it installs.
        everywhere = min([everywhere, *self._holds.positions(first_peer=self._total)])
        floor = min(self._applied, self._floor())
        self.sender.end_below(floor)
        catalog.raise_floor(max(floor, min(self._applied, everywhere)))
        self.long_reads.free(catalog, max(catalog.past.floor, everywhere), has_room=self.may_hold)
        if retention.reserve_again(self._applied, last):
            self.writer.reserve_again()
        if retention.advance(self._shelf, self._applied, last):
            catalog.dirty = True
        return catalog.past.floor

    def _floor(self) -> int:
        """Position below which history takes too much space, even if somebody needs it."""
        cleaner, limits = self.cleaner, self.cleaner.limits
        usual = cleaner.floor(limits.history_bytes)
        held = self._holds.floor(usual, self.catalog.now)
        if held == usual or not self.may_hold:
            return usual
        return max(held, cleaner.floor(limits.history_bytes + limits.held_bytes))

    def inherit(self, other: Keeper) -> None:
        """Remember the history that the keeper before this one did, on the same log."""
        self.catalog.past = other.catalog.past
        self.catalog.past.end = self._applied
        self.retention.inherit(other.retention)

    def statistics(self) -> SpaceStatistics:
        return self.cleaner.statistics()

    def close(self) -> None:
        self.catalog.reading.is_closed = True
        self.scrubber.close()
        self.sender.close()
        self.receiver.close()


class Background:
    """Background work on index and log: compaction, scrubbing, cleaning, states given and taken.

    It writes to the index beside what batches do, as steps of their own. So it waits for a moment
    at which all that was applied is in a step already; under load there is one whenever the log was
    told what was applied (racos.core.noting).
    """

    __slots__ = ("_applier", "_checkpoint", "_damage", "_dropped", "_keeper", "due_at", "settled")

    def __init__(
        self, applier: Applier, checkpoint: Checkpoint, keeper: Keeper, damage: KnownDamage | None
    ) -> None:
        self._damage = damage
        self._applier = applier
        self._checkpoint = checkpoint
        self._keeper = keeper
        self.due_at: float | None = None  # since when `turn` is to be called
        self._dropped = 0  # all below is applied, and what it has compacted is dropped
        # Likewise; but beyond every position while this replica is stuck and nobody has a state to
        # give: no other one has dropped more then.
        self.settled = 0

    def ask(self, now: float) -> None:
        """It is time for some."""
        if self.due_at is None:
            self.due_at = now

    def turn(self, now: float, frontier: int, ahead_of: Callable[[int], list[int]]) -> None:
        """Do some, if it is the moment. All slots below `frontier` are with the applier.
        `ahead_of(position)`: the peers that have decided more, the furthest first."""
        applier, checkpoint = self._applier, self._checkpoint
        is_closed = applier.between_batches and applier.position == checkpoint.position
        if not is_closed and self.due_at is not None and now - self.due_at < PATIENCE_SECONDS:
            return
        self.due_at = None
        checkpoint.tick(now, is_closed=is_closed)
        applied = applier.position if applier.waiting else frontier
        self._keeper.sender.is_stuck = applier.stuck
        if not checkpoint.has_to_drop:
            self._dropped = applied
        self.settled = self._dropped
        if applier.stuck:
            peer = self._keeper.receiver.next_of(ahead_of(applied))
            if peer is None or self._keeper.receiver.avoids(peer):
                self.settled = 1 << 62
            self._keeper.stuck(peer, applied)
        self._keeper.tick(now, applied, is_closed=is_closed)
        if self._damage is not None and is_closed and not self._keeper.is_cramped:
            self._damage.tick(now)
