"""One replica without a process around it: the core, the log, the store and what joins them.

Synchronous; the world is behind ports (`racos.node.ports`): the log's disk, `Link` to the peers,
the clock and `Flusher`, which runs one log batch at a time and then calls `flushed`. The asyncio
node drives this in production; a simulator drives the same class.

What comes is only noted; `turn` does everything that follows from it. The methods stand in the
order of events: a start, a write from its arrival to its answer, a read, what watchers are told,
what the other replicas say, time, and the end. `racos.node.assembly` says what the parts are.
"""

from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager, nullcontext
from functools import partial
from math import inf
from operator import attrgetter
from typing import Any, cast

from racos.core.config import Change
from racos.core.effects import Chunk, Effects
from racos.core.engine import Engine, History
from racos.core.follower import Follower
from racos.core.generations import NOWHERE, Regroup
from racos.core.messages import (
    AppliedRecord,
    Beat,
    Buffer,
    Message,
    Pay,
    Payload,
    PayRecord,
    Probe,
    Vote,
)
from racos.core.quorum import bits
from racos.core.read_leases import ReadLeases
from racos.core.replica import Settings
from racos.erasure.codec import Codec
from racos.errors import NotForLearner, RequestTimedOut
from racos.mvcc.command import ByUser, CodedValue, Command, Put
from racos.mvcc.members.table import Members
from racos.mvcc.shelf import Shelf
from racos.mvcc.store import Store
from racos.node.assembly import Calls, assemble
from racos.node.disk.stall import Stall
from racos.node.engines import KITS, Kit
from racos.node.fragments.copies import Copies
from racos.node.fragments.order import ManyReaders
from racos.node.fragments.rebuild import rebuild_open
from racos.node.fragments.repacker import Repacker
from racos.node.fragments.values import Loaded
from racos.node.growth import frames
from racos.node.growth.deputy import Deputy
from racos.node.growth.guests import Guests
from racos.node.growth.kept import read_begun, read_kept
from racos.node.growth.planner import Planner
from racos.node.growth.recoder import Recoder
from racos.node.growth.relay import Relay
from racos.node.growth.succession import Succession
from racos.node.integrity.memory_loss import memory_of, silence_of
from racos.node.log import records
from racos.node.log.keeper import ForKeeper
from racos.node.peers import shorthand, wire
from racos.node.peers.relay_messages import Declined, ReadAnswer, Relaying
from racos.node.peers.versions import all_know
from racos.node.ports import Options, World
from racos.node.requests import batch_codec
from racos.node.requests.batcher import Proposal, Replies, Reply
from racos.node.requests.leases import BarrierReply
from racos.node.requests.read_barrier import WaitingReads
from racos.node.requests.throttle import BACKLOG_SECONDS
from racos.node.stragglers import Stragglers, Writes
from racos.node.turns import DONE_WITH
from racos.storage.log import GroupCommit

TICK_SECONDS = 0.005
TICK_SECONDS_MAX = 0.02  # between two ticks, however busy it is
LOOK_SECONDS = 0.1  # between two looks at what has no hurry, while inputs are no further apart
_RARE = 4  # the first of those fields of Effects that are empty but for reads and rare events
LAZY_FLUSH_SECONDS = 0.05  # for records that promise nothing
SWEEP_SECONDS = 0.1
# For so long after a frame, beats wait while all is calm: the next one comes before the node rests,
CALM_SECONDS = 0.05
CALM_SHARE = 1 / 5  # and well within the silence that makes it suspect
GREET_SECONDS = 1.0  # until a greeting is repeated: well within the grace of dead batches
LOG_QUEUE_BYTES_MAX = 64 << 20  # above it nothing new is proposed until the disk has caught up
HEALING_QUEUE_BYTES_MAX = 16 << 20  # above it no fragment is healed


class Driver:
    """Feed it frames, commands and time; call `turn` after each set of inputs."""

    # Python is slow to find an attribute in a `__dict__` of more than 30.
    __slots__ = (
        "__dict__",
        "__weakref__",
        "_applied",
        "_background",
        "_clock",
        "_contention",
        "_encoder",
        "_flusher",
        "_hello",
        "_hidden_reads",
        "_in_flight",
        "_lease_clock",
        "_looked_at",
        "_outbound",
        "_reads",
        "_report",
        "_stragglers",
        "_swept_at",
        "_sync_seconds",
        "_ticked_at",
        "_tokens",
        "applier",
        "batcher",
        "catalog",
        "checkpoint",
        "codec",
        "copies",
        "deputy",
        "generation",
        "guests",
        "healer",
        "hellos",
        "keeper",
        "leases",
        "log",
        "me",
        "member_id",
        "planner",
        "proof",
        "quorum",
        "recoder",
        "relay",
        "repacker",
        "replica",
        "report",
        "shelf",
        "silence",
        "stall",
        "succession",
        "tell",
        "untold",
        "values",
        "votes",
        "vow_file",
    )

    wake_at = inf  # call `turn` then, even if nothing comes
    connected = 0  # bit set of lanes
    _amid = 0  # bit set of those from which a part of a frame has come
    _frontier = 0  # all below is decided and was handed on; the replica may know more since
    flushing = False  # a log batch is on its way to the disk
    _flushing_since = 0.0
    _lazy_since: float | None = None  # when the log got what is not synced; -1: it is urgent
    _promised_since: float | None = None  # when it got a promise
    _has_more_to_propose = False  # this turn has left it to the next one
    _greeted_at = -inf
    _is_busy = False  # something came since the last tick
    _busy_at = -inf  # the last tick of which that was true
    is_removed = False  # this member has left the cluster: it says nothing any more
    _members: Members | None = None  # as last looked at; None during a start

    def __init__(
        self,
        settings: Settings,
        codec: Codec,
        world: World,
        options: Options | None = None,
        hello: wire.Hello | None = None,
    ) -> None:
        options = options or Options()
        self.quorum = settings.quorum
        self.me = settings.lane
        self.codec = codec
        self.log = world.log
        self.hellos: dict[int, wire.Hello] = {}  # what the others said of themselves
        self.shelf = world.shelf
        self.vow_file = world.vow
        if hello is not None and world.vow is not None:
            hello = hello._replace(directory=world.vow.written.nonce, member_id=options.member_id)
        self.member_id = options.member_id
        self._flusher, self._sync_seconds = world.flusher, world.sync_seconds
        self._contention = world.contention
        self._stragglers = Stragglers(settings, world)
        self.stall = Stall(world.report, options.limits.request_seconds)
        self._clock = world.clock
        self._lease_clock = world.lease_clock or world.clock
        self._report = world.report
        self._applied = world.applied
        self.votes = self.me < self.quorum.total
        if not self.votes:  # before the parts are given these calls
            self._guard_calls()
        parts = assemble(settings, codec, world, options, self._calls())
        self._outbound = parts.outbound
        self._encoder = parts.encoder
        self.batcher = parts.batcher
        self.applier = parts.applier
        self.leases = parts.leases
        self.values = parts.values
        self.healer = parts.healer
        self.keeper = parts.keeper
        self.catalog = parts.keeper.catalog
        self.checkpoint = parts.checkpoint
        self._background = parts.background
        self.proof = parts.proof
        self.untold = self.store.revision + 1  # of revisions from here on nobody was told yet
        self._in_flight: dict[int, Proposal] = {}  # by position
        self._reads = WaitingReads()
        self._hidden_reads: list[int] = []  # that could be answered, if the state were proven
        self._tokens: list[tuple[int, int]] = []  # (log sequence, token), ascending
        self._swept_at = self._looked_at = self._ticked_at = self.values.now = self._clock()
        self.succession = Succession(self, settings, world.shelf)
        generations = self.succession.kept.generations
        self.generation = NOWHERE if options.is_new else generations.newest.number
        self.guests = Guests(self, generations, self._clock)
        self.planner = Planner(self, settings)
        self.relay = None if self.votes else Relay(self, settings)
        self.deputy = Deputy(self, settings, self._encoder)
        self._hello = hello and hello._replace(life=self.deputy.life)
        self._is_watched = hello is not None and hello.listens
        self.tell = self._outbound.tell
        self.report = world.report
        memory = memory_of(world.vow, self.healer, self.quorum)
        kit = KITS[options.engine]
        past = self._recover(kit, kit.history(self.quorum.total, self.applier.position))
        self.replica: Engine = kit.replica(settings, self._clock(), past, memory)
        if self.succession.end:
            self.replica.end_before(self.succession.end)
        self.silence = silence_of(self.replica, world.vow, self.healer, self._report)
        self._begin(world, options)

    def _begin(self, world: World, options: Options) -> None:
        """Apply what the log had, and go on from the state that this leads to."""
        self.values.now = self._clock()
        self._apply()
        # A peer may speak of states before the first turn, and their deadlines count from now.
        self.keeper.tick(self._clock(), self.applier.position, is_closed=False)
        self.recoder = Recoder(self, options.healing.bytes_per_second, self._clock)
        self.repacker = Repacker(self, self._clock)
        self.copies = Copies(self, world.can_spare)
        self._members = self.store.members.members
        self.is_removed = self.member_id in self._members.removed

    def _guard_calls(self) -> None:
        """Here, and not in each of them, so that they cost a voter nothing."""
        for name in ("submit", "submit_all", "read", "read_all"):
            setattr(self, name, partial(self._if_served, getattr(self, name)))

    def _calls(self) -> Calls:
        return Calls(
            submit=self.submit,
            read=self.read,
            load=self._load_needed,
            tell=self._tell,
            hide=self._hide,
            show=self._show,
            applied_upto=self._applied_upto,
            ask_absence=self._ask_absence,
            logged=self._logged,
        )

    def _recover(self, kit: Kit, recovered: History) -> History:
        """Replay the log from where the index says: what was said, and what was applied since."""
        known, keeper, holdings = self.applier.position, self.keeper, self.healer.holdings
        recovered.configs = keeper.configs.known
        begun = read_begun(self.shelf)

        def check() -> None:
            self.checkpoint.replayed(recovered.frontier)

        for entry in () if self.log.is_replayed else self.log.replay(keeper.retention.start, check):
            if entry.sequence <= begun:
                continue  # of an earlier generation: the index has all of it
            record, values = records.decode(entry.kind, entry.header)
            keeper.replayed(record, entry, values, known)
            if isinstance(record, PayRecord) and self.catalog.knows(self.catalog.position(record)):
                holdings.found_durable(self.catalog.position(record))
            elif isinstance(record, AppliedRecord):
                self.checkpoint.continues(record.start, recovered.frontier)
                self.checkpoint.noted = record.end
                self.catalog.note_order(record)
            if entry.kind != records.Kind.KEPT:
                for position in recovered.add(record):
                    self._replay_batch(position, recovered)
        keeper.replay_ended(known)
        kit.recall(recovered, self.catalog.past)
        for position, said in recovered.slots.items():
            if said.payload is not None:
                said.payload = self.catalog.payload(position)
        holdings.replayed(recovered.frontier)
        return recovered

    def _replay_batch(self, position: int, recovered: History) -> None:
        self._note_applied(position)
        if self.catalog.place(position) < self.checkpoint.found.position:
            return  # the index has it
        descriptor = self.catalog.descriptor(position)
        batch = batch_codec.unpack(descriptor, *divmod(position, self.quorum.total))
        if isinstance(batch.change, Regroup):
            self.succession.decided(batch.change, position)
        elif batch.change is not None:
            recovered.changes.append((position, batch.change))
            self.keeper.changed(batch.change, position)
        self.applier.add(self.catalog.place(position), batch.commands, None)
        if not self.applier.waiting > 1:
            self._apply()
            self.checkpoint.durable()

    # -- a write, from its arrival to its answer ---------------------------------------------------

    def submit(self, command: Command, reply: Reply) -> None:
        """A write; its result, or why not, goes to `reply` once it is applied here."""
        self.batcher.add(command, reply, self._clock())

    def submit_all(self, puts: list[Put] | list[ByUser], replies: Replies) -> None:
        """As `submit`, of puts that came together: see `Replies`."""
        self.batcher.add_all(puts, replies, self._clock())

    def _if_served(self, call: Callable[..., None], *asked: Any) -> None:
        """A write or a linearizable read without a vote; its last argument is the reply."""
        if self.relay is not None and self.relay.serves:
            call(*asked)
        else:
            asked[-1].set_exception(NotForLearner())

    def turn(self, hurried: bool = False) -> bool:
        """Do everything that the inputs since the last turn make possible. True if it is worth
        calling again at once. `hurried`: leave what only time brings to the next turn, if possible.
        """
        now = self._clock()
        self._is_busy |= hurried
        if self.succession.is_closing:
            return self._end_generation(now)
        if now - self._ticked_at >= (TICK_SECONDS_MAX if self._is_busy else TICK_SECONDS):
            self._tick(now)
        if self.keeper.receiver.staged is not None:
            return False  # this driver is to be replaced
        if self._reads.new:
            self.batcher.pacing.read(len(self._reads.new))
            self._ask_barrier(now)
        if self.leases.wanted:
            self.leases.turn()
        if now >= self._outbound.due:
            self._outbound.hurry(now)
        self._has_more_to_propose = False
        self._work(now)
        synced = self._lazy_since is not None and self._flush(now)
        if synced:
            self._work(now)
        if self.healer.queue:
            self._heal(now)
        if self._background.due_at is not None:
            self._background.turn(now, self._frontier, self.guests.ahead_of)
        self.wake_at = min(self.wake_at, self._outbound.due)
        if self.checkpoint.durable():  # last, as nobody waits for it
            self.wake_at = now
        if self.succession.end:
            self.succession.turn()
        has_more_to_sync = synced and self._promised_since is not None
        return self.applier.is_under_way or has_more_to_sync or self._has_more_to_propose

    def _end_generation(self, now: float) -> bool:
        """The state is of the next one already: nothing of it is shown here."""
        if self._lazy_since is not None:
            self._lazy_since = -1.0  # everybody waits for the end of this
        self._flush(now)
        self.succession.turn()
        return False

    def _work(self, now: float) -> None:
        if self.applier.removing and self.member_id in self.applier.removing:
            self._apply(in_steps=True)  # silent until it is known whether this member has left
            return
        if self.is_removed:
            return
        batcher = self.batcher
        if self.relay is not None:
            self.relay.turn(cast(Follower, self.replica), now)
        elif batcher.commands or batcher.ready:
            self._propose(now)
        holds = batcher.pacing.held_until < inf and self._holds_slot(now)
        effects = self.replica.take_effects(holds=holds)
        self._frontier = self.replica.window.frontier
        if effects.sends and not self.stall.is_on:  # first, as others wait for it
            self._outbound.send(effects.sends, self.connected, self._frontier, now)
        if effects.records:
            self._append(effects, now)
        if effects.applied:
            self.batcher.pacing.answered(now)
            for position, payload in effects.applied:
                self._decided(position, payload)
        if any(effects[_RARE:]):
            self._carry_out(effects)
        applier = self.applier
        if effects.applied or effects.reads or applier.lags or applier.is_under_way:
            self._apply(in_steps=True)
            if (batcher.commands or batcher.ready) and batcher.has_work:
                self.wake_at = min(self.wake_at, self._due(now))  # it waited for this round's end

    def _heal(self, now: float) -> None:
        """Fetch values for the fragments that are missing here, if there is room for them."""
        if not self.keeper.is_cramped and self.log.queued_bytes < HEALING_QUEUE_BYTES_MAX:
            with self._outbound.bundling():
                self.healer.fill(self.replica.peers.absent(now))

    def _propose(self, now: float) -> None:
        limits = self.batcher.limits
        while (
            self.batcher.has_work  # asked first: it costs least, and mostly there is none
            and self.proof.proven
            and len(self._in_flight) < limits.in_flight
            and self.log.queued_bytes < LOG_QUEUE_BYTES_MAX
            and self.replica.can_propose()
        ):
            due = self._due(now)
            if due > now:
                self.wake_at = due
                return
            ahead = sum([each.size for each in self._in_flight.values()]) if self._in_flight else 0
            if ahead and self._has_enough_in_flight(ahead):
                return
            proposal = self.batcher.next(now)
            if proposal is None:
                return
            position = self.replica.propose(proposal.prepared.payload)
            assert position is not None, "can_propose said so"
            round_ = position // self.quorum.total
            self.batcher.pacing.proposed(round_, len(proposal.replies), now)
            for digest, data in self._encoder.coded(proposal.prepared):
                self.values.cache.put(digest, data)  # for readers here, and `Values.serve`
            self._in_flight[position] = proposal._replace(since=now, ahead=ahead)
            if proposal.size >= limits.patience.bytes_min:
                # Peers and disks get it first, and work on it while the next one is coded.
                self._has_more_to_propose = self.batcher.has_work
                return

    def _holds_slot(self, now: float) -> bool:
        """The own one in the newest round, for clients that are about to come back."""
        holds = self.batcher.pacing.holds(now)
        self.wake_at = min(self.wake_at, self.batcher.pacing.held_until)
        return holds

    def _due(self, now: float) -> float:
        """When to propose what waits."""
        if self.relay is not None:
            return now  # it has no part in rounds
        return self.batcher.due(now, self._frontier // self.quorum.total)

    def _has_enough_in_flight(self, size: int) -> bool:
        """For the processors, or for the network."""
        coded = sum([len(each.prepared.values) for each in self._in_flight.values()])
        return coded >= self.batcher.limits.coded_in_flight or self.batcher.throttle.is_full(size)

    def _append(self, effects: Effects, now: float) -> None:
        """Put records into the log's queue."""
        sequence, promises = 0, False
        for record in effects.records:
            appended = self.log.append(*records.encode(record))
            sequence = appended.sequence
            self.keeper.logged(record, appended)
            if isinstance(record, AppliedRecord):
                self.checkpoint.noted = record.end
                self.healer.holdings.appended_applied(sequence, record.end)
                self.catalog.note_order(record)
                if not effects.applied and self.applier.between_batches:  # else after applying
                    self.checkpoint.reached(self.applier.position)
            else:
                promises = self.votes  # else it is history, which the voters have synced
        self._tokens.append((sequence, effects.token))
        if promises:
            self._lazy_since = -1.0  # somebody waits for them: at once
            if self._promised_since is None:
                self._promised_since = now
        elif self._lazy_since is None:
            self._lazy_since = now

    def _flush(self, now: float) -> bool:
        """One sync for everything that waits; what promises nothing may wait a little longer.

        True if it is done already.
        """
        if self.flushing or self._lazy_since is None:
            return False
        if self._lazy_since >= 0 and now - self._lazy_since < LAZY_FLUSH_SECONDS:
            return False
        if self._promised_since is not None:
            size, open_round = self.log.queued_bytes, self._frontier // self.quorum.total
            due = self.batcher.pacing.sync_due(self._promised_since, now, size, open_round)
            if due > now:
                self.wake_at = min(self.wake_at, due)
                return False
            self._promised_since = None
        commit = self.log.take()
        if commit is None:
            return False
        self._lazy_since = None
        self.flushing, self._flushing_since = True, now
        if not self._flusher.start(commit):
            return False
        self.flushed(commit)
        return True

    def flushed(self, commit: GroupCommit) -> None:
        """A log commit is durable: the promises that rest on it may be said."""
        durable = self.log.done(commit)
        self.flushing = False
        if self.stall.is_on:
            self.stall.synced(self._clock(), self.log.queued_bytes)
        if self.keeper.retention.reserving:
            self.keeper.durable(durable)
        if self.healer.syncing or self.healer.holdings.records:
            self.healer.durable(durable)
        while self._tokens and self._tokens[0][0] <= durable:
            self.replica.persisted(self._tokens.pop(0)[1])

    def _carry_out(self, effects: Effects) -> None:
        """What a turn rarely wants, or only for reads."""
        # Only now does the catalog know every batch below the frontier: a chunk made before would
        # tell the peer that those of this turn are null.
        for peer, position in effects.serves:
            self.keeper.serve(peer, position, self._frontier)
        for position, _ in effects.rejected:
            proposal = self._in_flight.pop(position, None)
            if proposal is not None:
                self.batcher.put_back(proposal)
        if (wish := effects.wish) is not None:
            if not wish.on and self._all_know_vetoes():
                wish = wish._replace(vetoless=True)
            self.batcher.put_back(Proposal(batch_codec.prepare_change(wish), (), inf))
        for position, mask in effects.rebuilds:
            rebuild_open(self.replica, self._load_needed, self.codec, self._report, position, mask)
        if effects.reads:
            self.applier.after(lambda: self._finish(effects.reads))

    def _all_know_vetoes(self) -> bool:
        """Whether no member would stop at a change that takes one. Where the index has such an
        epoch, all had to read it, also those that were not heard since this start."""
        was_taken = any(config.vetoless for config in self.keeper.configs.known)
        return was_taken or all_know(self, attrgetter("vetoes"))

    def _decided(self, position: int, payload: Payload) -> None:
        """A batch's turn has come."""
        self.catalog.note_applied(position)
        if payload.coded:  # else there are no fragments that could be missing
            self.healer.applied(position)
        round_, lane = divmod(position, self.quorum.total)
        proposal = self._in_flight.pop(position, None)
        if proposal is not None:
            seconds = self._clock() - proposal.since
            self.batcher.pacing.decided(seconds)
            if seconds >= BACKLOG_SECONDS or self.batcher.throttle.allowance < inf:
                self._throttle(proposal, seconds)
            answered, waiting = len(proposal.replies), self.batcher.commands
            self.batcher.pacing.expect(answered, waiting, proposal.size, len(self._in_flight))
        if proposal is not None and proposal.prepared.commands:
            commands = self._encoder.bind(proposal.prepared, round_, lane)
            self.applier.add(self.catalog.place(position), commands, proposal.replies)
            return
        if payload.coded:
            self.values.keep(position, payload.fragments)
        batch = batch_codec.unpack(payload.descriptor, round_, lane)
        if batch.change is not None:
            self._change_configuration(position, batch.change)
        replies = self.relay.replies(payload.descriptor) if self.relay else None
        self.applier.add(self.catalog.place(position), batch.commands, replies)

    def _throttle(self, proposal: Proposal, seconds: float) -> None:
        """An own batch was decided so long after its proposal. Narrow ways count only if no
        quorum can be had without them."""
        throttle, live = self.batcher.throttle, self.live(self._clock())
        wide = live & ~throttle.narrow(proposal.since)
        if wide.bit_count() < self.quorum.answers <= live.bit_count():
            trip = self.replica.peers.trips.longest
            throttle.held_up(proposal.ahead + proposal.size, seconds, trip)
        elif self.batcher.commands:
            throttle.passed()

    def _change_configuration(self, position: int, change: Change | Regroup) -> None:
        if isinstance(change, Regroup):
            end = self.succession.decided(change, position)
            if end is not None:
                self._report(
                    f"members.regroup generation={self.generation} ends before round {end}"
                )
                self.replica.end_before(end)
            return
        config = self.replica.change(position, change)
        if config is not None:
            self.keeper.changed(change, position)
            name = "on" if change.on else "off"
            told = f"lane={change.lane} epoch={config.epoch} from_round={config.first}"
            veto = "" if change.on else " veto=lost" if change.vetoless else " veto=kept"
            self._report(f"lane.{name} {told}{veto}")

    def _note_applied(self, position: int) -> None:
        self.catalog.note_applied(position)
        self.healer.applied(position)

    def _apply(self, *, in_steps: bool = False) -> None:
        """Apply what can be applied; the index has it as a step once the log was told."""
        if self.guests.waiting:  # first: they apply it meanwhile
            self.guests.tell_waiting()
        self.applier.run(in_steps=in_steps)
        if self.applier.between_batches:
            self.checkpoint.reached(self.applier.position)
        if self._members is not None and self._members is not self.applier.store.members.members:
            self._members_changed(self._members, self.applier.store.members.members)

    def _members_changed(self, old: Members, new: Members) -> None:
        """Nothing that was known of a member holds for the next one at its position."""
        self._members = new
        self.is_removed = self.member_id in new.removed
        places = zip(old.positions or new.positions, new.positions, strict=False)
        for lane, (before, now) in enumerate(places):
            if old.positions:
                is_another = (before and before.id) != (now and now.id)
            else:  # the founders were written down, and may have been changed at once
                hello = self.hellos.get(lane)
                is_another = now is None or (hello is not None and hello.member_id in new.removed)
            if lane != self.me and is_another:
                self.hellos.pop(lane, None)
                self.replica.peers.became_silent(lane)
                self.proof.comparison.peer_left(lane)
                if self.replica.leases is not None:
                    self.replica.leases.left(lane)

    def _logged(self) -> None:
        """The log has a record that nobody waits for."""
        if self._lazy_since is None:
            self._lazy_since = self._clock()

    # -- a read ------------------------------------------------------------------------------------

    def read(self, read: BarrierReply) -> None:
        """A linearizable read; resolved when all that was acknowledged before is applied here."""
        self._reads.add(read)

    def read_all(self, count: int, read: BarrierReply) -> None:
        """As `read`, for so many that wait as one."""
        self._reads.new += [read] * count  # pacing counts them

    def _ask_barrier(self, now: float) -> None:
        if self.replica.leases is not None:
            self._look_at_leases(self.replica.leases)
        changes = self.applier.store.members.changes
        ticket = self._reads.ask(now + self.batcher.limits.request_seconds, changes)
        if ticket is not None:
            self.replica.read(ticket)

    def _look_at_leases(self, leases: ReadLeases) -> None:
        leases.look(self._lease_clock())
        self._outbound.reads(leases.holders)

    def _finish(self, reads: Sequence[int]) -> None:
        """What these reads must see is applied."""
        if self.proof.proven and not self.succession.end:
            self._reads.finish(reads, self.applier.store.members.changes)
        else:
            self._hidden_reads += reads

    def load(
        self,
        values: Sequence[CodedValue],
        done: Callable[[Loaded | Exception], None],
        background: bool = False,
        *,
        is_admitted: bool = False,
    ) -> None:
        """The bytes of coded values, from wherever they can be had; from here during a replay."""
        absent = self._absent()
        with self._outbound.bundling() if len(values) > 1 else nullcontext():
            self.values.load_all(
                values, done, absent, background=background, is_admitted=is_admitted
            )

    def keeping_values(self) -> AbstractContextManager[None]:
        """Meanwhile all members keep the values that can be read now, whatever is compacted."""
        return self.keeper.long_reads.reading(self._applied_upto())

    def load_each(self, readers: ManyReaders) -> None:
        """As `load`, for readers of one value each."""
        with self._outbound.bundling() if len(readers.by_value) > 1 else nullcontext():
            self.values.load_each(readers, self._absent())

    def _absent(self) -> int:
        return self.replica.peers.absent(self._clock()) if self.connected else 0

    def _load_needed(
        self, values: Sequence[CodedValue], done: Callable[[Loaded | Exception], None]
    ) -> None:
        """Values that all later writes wait for: readers do not crowd them out."""
        self.load(values, done, is_admitted=True)

    # -- what watchers are told, and whether anything is shown -------------------------------------

    def listen(self, on: bool) -> None:
        """Whether somebody here wants to hear of changes at once."""
        self._is_watched = on
        # Who gets no probe does not know that reads wait here for its promises.
        listens = on or self.replica.barrier.may_narrow
        if self._hello is not None and self._hello.listens != listens:
            self._greet(self._hello._replace(listens=listens))

    @property
    def listens(self) -> bool:
        return self._hello is not None and self._hello.listens

    def _greet(self, hello: wire.Hello) -> None:
        """Tell the others of this member: when that changes, and now and then. Nobody asks for a
        greeting that a full queue has dropped, or that a peer has forgotten with a connection of
        whose end only it knows."""
        self._hello, self._greeted_at = hello, self._clock()
        for peer in bits(self.connected | self.guests.linked):
            self._outbound.tell(peer, hello)

    def _tell(self, first: int, last: int) -> None:
        """New revisions: whoever listens hears of them when the state is proven."""
        if self.proof.proven:
            self.untold = last + 1
            self._applied(first, last)

    def _applied_upto(self) -> int:
        """Everything below is applied."""
        applier = self.applier
        return applier.position if applier.waiting else max(applier.position, self._frontier)

    def _hide(self) -> None:
        """The state is wrong: who waits for something from it gets nothing, and who was told of
        changes has to begin anew."""
        self._applied(0, 0)
        for proposal in self._in_flight.values():
            proposal.fail(RequestTimedOut())
        if self.relay:
            self.relay.fail_all(RequestTimedOut())
        self._reads.fail_all(RequestTimedOut())

    def _show(self) -> None:
        """The state is proven: answer who waited for that."""
        first, self.untold = self.untold, self.store.revision + 1
        self._applied(first, self.store.revision)
        reads, self._hidden_reads = self._hidden_reads, []
        self._finish(reads)

    # -- what the other replicas say ---------------------------------------------------------------

    def on_up(self, peer: int) -> None:
        if self._hello is not None:
            self._outbound.tell(peer, self._hello)
        if not self.guests.up(peer):
            self.join(peer)

    def join(self, peer: int) -> None:
        """It takes part in the agreement of this generation."""
        self.connected |= 1 << peer
        self.replica.peer_up(peer)
        self.healer.peer_up()

    def on_down(self, peer: int) -> None:
        self._outbound.reads_short(peer, False)  # a guest, too, may come back as another version
        self.values.parcels.serves(peer)
        if not self.guests.down(peer):
            self.part(peer)

    def part(self, peer: int) -> None:
        """It does not, or not any more."""
        self.connected &= ~(1 << peer)
        self._outbound.forget(peer)
        self.replica.peer_down(peer)
        self.proof.comparison.peer_down(peer)

    def greeted(self, peer: int, hello: wire.Hello) -> None:
        """What that peer has told another driver, or under another number."""
        self.hellos[peer] = hello
        if peer < self.quorum.total:
            self._on_remark(peer, hello)

    def take_reads(self) -> list[BarrierReply]:
        """All that wait here: for whoever goes on in this one's place."""
        return self._reads.take()

    def succeed(self, old: Driver) -> None:
        """Go on in the place of a driver whose state was replaced: with its connections, and with
        the greetings that came by them."""
        self.hellos.update(old.hellos)
        for peer in bits(old.guests.linked):
            self.on_up(peer)
            if peer in old.hellos:
                self._on_remark(peer, old.hellos[peer])
        self.untold = min(self.untold, old.untold)

    def on_frame(self, sender: int, header: bytes, blobs: Sequence[Buffer]) -> bool:
        """A frame from a peer; whether it is worth a turn. Raises WireError if it makes no sense;
        drop the connection then."""
        generation = 0
        if header[:2] == frames.MARK:
            try:
                generation, header = frames.split(header)
            except ValueError as error:
                raise wire.WireError(str(error)) from None
        if self.succession.is_closing:
            self.guests.note_hello(sender, header, blobs)
            return False  # who wants something asks the next driver
        known, total = self.guests.known, self.quorum.total
        is_usual = generation == self.generation and sender < total and sender not in known
        if not is_usual and self.guests.is_one(sender, generation):
            return self.guests.on_frame(sender, generation, header, blobs)
        messages = wire.decode(header, blobs, total)
        if len(messages) > 1 and isinstance(messages[0], wire.ABOUT_FRAGMENTS):
            with self._outbound.bundling():
                return self.on_messages(sender, messages)
        return self.on_messages(sender, messages)

    def on_part(self, sender: int) -> None:
        """A frame from a peer takes longer than a tick to arrive. If that were taken for silence,
        its batch would be given up, and sent again by the same narrow way."""
        if sender < self.quorum.total and sender not in self.guests.known:
            self._amid |= 1 << sender
            self.replica.peers.hears_part(sender, self._clock())
        self.values.hears(sender)
        self.keeper.receiver.hears(sender)
        self.guests.hears(sender)

    @property
    def is_held_up(self) -> bool:
        """Whether a batch of its own is under way for so long that `on_backlog` is of interest."""
        late = self._clock() - BACKLOG_SECONDS
        return any(proposal.since <= late for proposal in self._in_flight.values())

    def on_backlog(self, peer: int) -> None:
        """What was sent to that peer waits for the network."""
        self.batcher.throttle.backlog(peer, self._clock())

    def on_messages(self, sender: int, messages: Sequence[wire.NodeMessage]) -> bool:
        """What a frame from a peer says; whether it is worth a turn. Otherwise the next one, which
        time brings, is early enough: an idle node mostly hears signs of life."""
        self.replica.peers.trips.heard_at = self._clock()
        if self._amid >> sender & 1:
            self._on_long(sender, messages)
        if self.stall.is_on:  # but for greetings, which nobody asks for
            messages = [each for each in messages if isinstance(each, wire.Hello)]
        is_worth_it = False
        for message in messages:
            if isinstance(message, wire.OFTEN):
                self.replica.receive(sender, message)
                continue
            is_repeated = type(message) is wire.Hello and message == self.hellos.get(sender)
            is_worth_it = is_worth_it or not (is_repeated or type(message) in DONE_WITH)
            if isinstance(message, (Probe, Beat)):  # often, too; the last branch is far away
                self.replica.receive(sender, message)
            elif isinstance(message, Pay):
                self.batcher.pacing.heard(sender, message.round, self._clock())
                self._outbound.awaits(
                    message.lane, message.round * self.quorum.total + message.lane
                )
                self.replica.receive(sender, message)
                if message.payload.coded:
                    self.healer.keep_late(message)
            elif isinstance(message, Vote):
                self._outbound.hurry()  # somebody gave up waiting: all may need every promise now
                self.replica.receive(sender, message)
            elif isinstance(message, Chunk):
                self.replica.install(sender, message)
            elif isinstance(message, wire.FOR_FRAGMENTS):
                self.values.serve(sender, message)
            elif isinstance(message, wire.FragmentReply):
                self.values.reply(sender, message)
            else:
                self._on_rare(sender, message)
        return is_worth_it or self.replica.stirred

    def _on_long(self, sender: int, messages: Sequence[wire.NodeMessage]) -> None:
        """The frame of which parts have come is whole."""
        self._amid &= ~(1 << sender)
        is_batch = any(isinstance(message, Pay) for message in messages)
        self.replica.peers.heard_whole(sender, self._clock(), is_batch=is_batch)

    def _on_rare(self, sender: int, message: wire.Remark | ForKeeper | Relaying | Message) -> None:
        if isinstance(message, ForKeeper):
            self.keeper.on_message(sender, message, self._frontier)
        elif isinstance(message, wire.Remark):
            self._on_remark(sender, message)
        elif isinstance(message, Relaying):
            if self.relay is not None and isinstance(message, Declined | ReadAnswer):
                self.relay.on_message(sender, message, self._clock())
        else:
            self.replica.receive(sender, message)

    def _on_remark(self, sender: int, message: wire.Remark) -> None:
        if isinstance(message, wire.Hello):
            self.hellos[sender] = message
            self.keeper.long_reads.hear(sender, message.reads_from, self._clock())
            self._outbound.listens(sender, message.listens)
            self._outbound.gathers(sender, message.gathers)
            self._outbound.reads_short(sender, message.short_kinds >= shorthand.KINDS)
            self.values.parcels.serves(sender, runs=message.runs, parcels=message.parcels)
            self.proof.comparison.knows(sender, message.compares)
        elif isinstance(message, wire.Sample):
            self.proof.comparison.on_message(sender, message, self._clock())
        elif isinstance(message, wire.Absence):
            self.answer_absence(sender, message)
        elif isinstance(message, wire.Bridged):
            self.leases.clock.bridged(message.number)
        else:
            self._outbound.tell(sender, wire.HashReply(message.number))

    def _ask_absence(self, number: int, seconds: float) -> None:
        """Had the others a quorum while this replica had none?"""
        for peer in bits(self.connected):
            self._outbound.tell(peer, wire.Absence(number, round(seconds * 1000)))

    def answer_absence(self, peer: int, absence: wire.Absence) -> None:
        if self.leases.clock.had_quorum_for(absence.milliseconds / 1000, self._clock()):
            self._outbound.tell(peer, wire.Bridged(absence.number))

    # -- time --------------------------------------------------------------------------------------

    def _tick(self, now: float) -> None:
        self._ticked_at = now
        if self.flushing:
            self.stall.look(now, self._flushing_since, self.log.queued_bytes)
        if self.replica.leases is not None:
            self._look_at_leases(self.replica.leases)
        self.replica.tick(now)
        ahead = max(self.replica.peers.frontiers) - self._frontier
        self.batcher.follow(ahead // self.quorum.total)
        self.batcher.is_behind |= self.applier.stuck  # what it proposes would only pile up there
        with self._outbound.bundling() if self.values.active else nullcontext():
            self.values.tick(now)
        if self.silence is not None:
            self.silence.tick(now)
        self.guests.tick(now)
        self._mind_beats(now)
        if self._is_busy:
            self._busy_at, self._is_busy = now, False
        # Work on index and log does a part after each step of the index (`keeper.Background`).
        has_parts = self.replica.notes_often = self._has_parts(now)
        if has_parts or now - min(self._looked_at, self._busy_at) >= LOOK_SECONDS:
            self._look_around(now)

    def _mind_beats(self, now: float) -> None:
        """While anybody may be telling the silent from the others (`racos.core.lapses`), a beat
        that waits makes no silence longer than that between two beats."""
        replica, peers = self.replica, self.replica.peers
        if replica.window.round <= replica.highest_round or peers.unsteady or peers.absent(now):
            self._outbound.beats_wait = replica.settings.beat_every / 2
            self._outbound.hurry_beats(now)
        else:
            self._outbound.beats_wait = min(CALM_SECONDS, CALM_SHARE * peers.suspect_after)

    def _look_around(self, now: float) -> None:
        """All that time brings, and nobody waits for. Its code and data are many, and not in the
        processor's caches when a busy node comes to them."""
        self._looked_at = now
        self.replica.peers.note_own_whole(self.healer.holdings.whole)
        if self.values.demand.look(now) and self._hello is not None:
            self._greet(self._hello._replace(gathers=self.values.demand.is_high))
        # Whatever a member has said that was removed: what it held is gone with it.
        is_full = None not in self.store.members.members.positions
        self.healer.note_progress(max(self.replica.peers.frontiers), self._background.settled)
        self.healer.tick(now, self.replica.peers.whole_everywhere if is_full else 0)
        self.planner.tick(now)
        if self._hello is not None and self._hello.recoded != self.planner.recoded:
            self._greet(self._hello._replace(recoded=self.planner.recoded))
        self.recoder.tick(now)
        self.copies.tick()
        if self.repacker.is_asked:
            self.repacker.tick(now)
        live = self.live(now)
        self.proof.tick(now, self.connected)
        self.leases.tick(now, live, live.bit_count() >= self.quorum.answers)
        self._background.ask(now)
        if now - self._swept_at >= SWEEP_SECONDS:
            self._swept_at = now
            self._share_long_reads(now)
            self._sweep(now)
            if self._hello is not None and self.votes:
                self._compare_times(self._hello, live, now)
                self._tell_of_space(self._hello)
                self._follow_delays(live, now)
            if self._hello is not None and now - self._greeted_at >= GREET_SECONDS:
                self._greet(self._hello)

    def _share_long_reads(self, now: float) -> None:
        reads = self.keeper.long_reads
        reads.expire(now)
        if self._hello is not None and self._hello.reads_from != reads.own:
            self._greet(self._hello._replace(reads_from=reads.own))

    def _follow_delays(self, live: int, now: float) -> None:
        """A value needs the nearest members; a batch all that are waited for."""
        peers, needed = self.replica.peers, self.quorum.data
        ways = {lane: peers.trips.way(lane) for lane in bits(live)}
        self.values.trip = max(sorted(ways.values())[:needed], default=0.0)
        # The window has room for two batches of a far member only (`racos.node.stragglers`).
        awaited = 0 if peers.ahead else live & ~(peers.far | peers.slower)
        trip = max([ways[lane] for lane in bits(awaited)], default=0.0)
        self.batcher.pacing.note_times(trip, self._sync_seconds(), self._contention(now))
        self.replica.barrier.may_narrow = self.batcher.pacing.is_busy_reading
        self.listen(self._is_watched)

    def _tell_of_space(self, said: wire.Hello) -> None:
        """What the others have to know for a defragmentation."""
        repacks, lacks_room = self.repacker.is_asked, not self.keeper.may_hold
        if (repacks, lacks_room) != (said.repacks, said.lacks_room):
            self._greet(said._replace(repacks=repacks, lacks_room=lacks_room))

    def _compare_times(self, said: wire.Hello, live: int, now: float) -> None:
        """Tell the others how slow this member is, and know who is not to be waited for."""
        writes = Writes(self.batcher.pacing.proposed_commands, self.applier.commands)
        hellos = self.hellos | {self.me: said}
        own = hellos[self.me] = self._stragglers.own(hellos, live, writes, now)
        if own != said:
            self._greet(own)
        self._stragglers.judge(hellos, live, self.replica.peers)
        self._stragglers.report_unsteady(self.replica.peers.unsteady)
        # Rounds leap with each batch of a far one: who is told late would be a window behind.
        self._outbound.holds = not self.replica.peers.far

    @property
    def straggles(self) -> dict[str, bool]:
        """For which reasons this member is not waited for."""
        return self._stragglers.reasons(self._hello, self.replica.peers)

    def _has_parts(self, now: float) -> bool:
        """Whether there is work of which each look does a part."""
        store = self.store
        return (
            not self.proof.proven
            or bool(self.succession.end)
            or not self.recoder.is_done
            or self.repacker.active
            or self.copies.active
            or bool(self.healer.queue)
            or self.keeper.active
            or self.proof.rereading.is_hurried
            or store.dropped_revision < store.compact_revision
            or self.leases.clock.is_due(now)
        )

    def _sweep(self, now: float) -> None:
        """Answer whoever waited too long, and forget reads whose callers have gone."""
        passed = min(self.replica.peers.passed_everywhere, self.guests.passed_everywhere())
        floor = self.keeper.forget(passed)
        self.replica.window.forget_below(floor)
        self.batcher.expire(now)
        self.leases.sweep(now)
        for proposal in self._in_flight.values():
            if proposal.deadline <= now:
                proposal.expire(now)
        if self.relay:
            self.relay.sweep(now)
        self._reads.expire(now)
        self.replica.barrier.drop(self._reads.__contains__)
        if self.applier.stuck and (line := self.applier.give_up()):
            self._report(line)

    @property
    def rests(self) -> bool:
        """Whether nothing waits for ticks: nobody here for an answer, and no work in parts."""
        return not (
            self._in_flight
            or self.relay
            or self._reads
            or self._tokens
            or self._lazy_since is not None
            or self.batcher.has_work
            or self.applier.waiting
            or self.values.active
            or self.proof.rereading.active
            or self._has_parts(self._ticked_at)
            or self._is_in_a_round()
        )

    def _is_in_a_round(self) -> bool:
        """Others may wait until this member, too, gives up on a silent one."""
        is_open = self.votes and self.replica.window.round <= self.replica.highest_round
        return is_open and self.live(self._ticked_at).bit_count() >= self.quorum.answers

    @property
    def is_late(self) -> bool:
        """Whether the last tick is so long ago that the others want another sign of life."""
        return self._clock() - self._ticked_at >= self.replica.settings.beat_every

    # -- state, and the end ------------------------------------------------------------------------

    @property
    def frontier(self) -> int:
        """Everything below is decided, and known to all parts of this replica."""
        return self._frontier

    def leave(self) -> None:
        """The staged state is about to take this one's place."""
        assert self.staged is not None
        if read_kept(self.staged, self.quorum).generations.newest.number != self.generation:
            self.forget_vow()

    def forget_vow(self) -> None:
        """Of a replica without memory: how far it may have spoken has to be found out anew."""
        if self.vow_file is not None and not self.vow_file.written.kept:
            self.vow_file.write(self.vow_file.written._replace(upto=-1))

    @property
    def store(self) -> Store:
        return self.applier.store

    @property
    def staged(self) -> Shelf | None:
        """A newer state, taken from another replica: end this driver, and start one on it."""
        return self.keeper.receiver.staged

    def live(self, now: float) -> int:
        """Bit set of the lanes that answer, this one among them if it has one."""
        answers = (self.connected | 1 << self.me) & self.quorum.everyone
        return answers & ~self.replica.peers.suspected(now)

    def taking_part(self, now: float) -> int:
        """Those of them that are known to have their memory."""
        return self.live(now) & (self.replica.peers.beating | 1 << self.me)

    def stop(self, error: Exception) -> None:
        """Answer everyone who waits; the node ends."""
        if self.replica.leases is not None:
            farewell = self.replica.leases.give_back()
            for peer in bits(self.connected):
                self._outbound.tell(peer, farewell)
        self.store.end_views()
        self.proof.close()
        self.keeper.close()
        self.values.stop(error)
        self.leases.stop(error)
        self.batcher.fail_all(error)
        for proposal in self._in_flight.values():
            proposal.fail(error)
        if self.relay:
            self.relay.fail_all(error)
        self._reads.fail_all(error)
