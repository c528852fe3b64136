"""The facade of the agreement core: one replica, synchronous, without I/O, clock or randomness.

Use: feed inputs (`tick`, `receive`, `propose`, `read`, `persisted`, `rebuilt`), then `take_effects`
and carry them out in the order of its fields. Records are to be appended to the log and made
durable; when they are, say so with `persisted(token)`, which releases the promises that rest on
them. A batch among `applied` that holds a change of the configuration goes to `change`, before any
other input.
"""

from collections.abc import Callable
from typing import Any, ClassVar

from racos.core.agreement import Agreement
from racos.core.config import Change, Config, Configs
from racos.core.effects import Chunk, Effects
from racos.core.lanes import REACH_WINDOWS, OwnLane
from racos.core.messages import (
    Ask,
    Beat,
    Decide,
    Hold,
    LeaseAsk,
    LeaseGrant,
    Message,
    Noted,
    Notice,
    Pay,
    Payload,
    PayRecord,
    Probe,
    ProbeReply,
    ReserveRecord,
    Skip,
    State,
    Vote,
    VowReply,
    VowRequest,
)
from racos.core.noting import Noting
from racos.core.nulls import Nulls
from racos.core.outbox import ALL, Outbox
from racos.core.peers import Peers
from racos.core.quorum import bits
from racos.core.read_leases import ReadLeases, leases_of
from racos.core.reads import NO_READ, Barrier
from racos.core.recovery import Recovered, take_up
from racos.core.repeat import Repeater
from racos.core.settings import Settings
from racos.core.slot import Slot
from racos.core.stuck import Stuck
from racos.core.switch import Switch
from racos.core.vow import NOTHING, Memory, Vow
from racos.core.window import FORGOTTEN, Window

__all__ = ["PHASES_AHEAD_MAX", "Replica", "Settings"]

PROBE_TRIPS = 1.5  # round trips until a probe is sent again
PHASES_AHEAD_MAX = 1000  # a message further ahead in phases than this is not believed


class Replica:
    # Python is slow to find an attribute in a `__dict__` of more than 30.
    __slots__ = (
        "__dict__",
        "__weakref__",
        "_applied",
        "_beat_at",
        "_early",
        "_goal",
        "_handed_out",
        "_heard",
        "_looks",
        "_noting",
        "_nulls",
        "_rejected",
        "_repeater",
        "_reservations",
        "_serves",
        "_stuck",
        "agreement",
        "barrier",
        "configs",
        "highest_round",
        "leases",
        "me",
        "notes_often",
        "now",
        "outbox",
        "own",
        "peers",
        "quorum",
        "settings",
        "stirred",
        "switch",
        "vow",
        "window",
    )

    def __init__(
        self,
        settings: Settings,
        now: float,
        recovered: Recovered | None = None,
        memory: Memory = Memory(),  # noqa: B008 (a constant)
    ) -> None:
        past = recovered or Recovered(settings.quorum.total)
        self.settings = settings
        self.quorum = settings.quorum
        self.me = settings.lane
        self.now = now
        self.outbox = Outbox()
        self.peers = Peers(past.total, self.me, settings.suspect_after, now, settings.rounds_max)
        self.configs = Configs(self.quorum.faults, settings.rounds_max, past.configs)
        self.window = Window(self.quorum.total, settings.rounds_max, past.frontier, self.configs)
        self.own = OwnLane(self.me, settings.rounds_max // 2, past.reserved)
        self.barrier = Barrier(self.quorum.answers, settings.incarnation << 32)
        # None as long as there is nothing to keep to; else call `look` on it with every tick, and
        # before `read`.
        self.leases: ReadLeases | None = leases_of(settings, self.outbox, self.barrier)
        self.agreement = Agreement(
            self.me,
            self.quorum,
            settings.secret,
            self.outbox,
            self.peers,
            self.window,
            settings.patience,
            self._became_decided,
        )
        self.switch = Switch(
            self.me,
            self.quorum,
            self.configs,
            settings.lane_off_after,
            settings.rounds_max,
            settings.lane_off_after_break,
        )
        self._repeater = Repeater(self.me, self.quorum, self.window, self.outbox)
        self.vow = Vow(
            self.quorum.losses, settings.rounds_max, memory, others=self.quorum.total - 1
        )
        self._goal = NOTHING  # a silent replica waits for the rounds up to there to be over
        self._nulls = Nulls(self.window, self.own, self.agreement)
        self._stuck = Stuck(
            settings, self.window, self.peers, self.agreement, self._nulls, self.outbox, now
        )
        self.highest_round = -1  # highest round seen in use
        # Something may follow from the promises, links and answers since the last `take_effects`.
        self.stirred = False
        # Time has passed, or something rare has happened: `take_effects` looks at everything.
        self._looks = True
        self._applied: list[tuple[int, Payload]] = []
        self._rejected: list[tuple[int, Payload]] = []
        self._serves: list[tuple[int, int]] = []
        self._early: dict[int, tuple[int, Pay]] = {}
        self._noting = Noting(past.frontier, now, settings.quorum.total, settings.late_notes)
        self.notes_often = True  # the driver says whether it needs that: see `Noting.due`
        self._handed_out = -1  # the frontier when the driver had all batches below it
        self._reservations: list[tuple[int, int]] = []  # (token, upto)
        self._beat_at = now - settings.beat_every
        self._set_clock(now)
        self._resume(past)

    def _resume(self, past: Recovered) -> None:
        """Stand where the log says this replica stood."""
        self.agreement.silent_upto = self.vow.silent_upto
        self.own.begin_above(max(past.reserved, self.vow.memory.upto))
        for position, change in past.changes:
            self.configs.apply(change, position // self.quorum.total)
        self.configs.forget_below(self.window.round)
        self.window.recall(past.ones, past.highest_one, past.floor)
        for position, said in sorted(past.slots.items()):
            if not (said.promises or self.window.within(position // self.quorum.total)):
                continue  # of a chunk of history whose end did not come to be durable: asked again
            slot = self.window.open(position)
            take_up(slot, said, self.me)
            if said.payload is not None:
                self._saw(slot.round)
        self._saw(self.window.round - 1)
        self._saw(past.reserved)
        self._nulls.void_own()
        for slot in list(self.window.slots.values()):
            self.agreement.advance(slot)

    # -- inputs ----------------------------------------------------------------------------------

    def _set_clock(self, now: float) -> None:
        self._heard = 1 << self.me  # bit set of those whose sign of life is noted for this moment
        self.now = self.agreement.now = self.outbox.now = now

    def tick(self, now: float) -> None:
        """Time has passed. Call every few milliseconds, and before other inputs of a turn."""
        if now - self.now > self.settings.suspect_after / 2:
            self.peers.forgive(now)  # it was this replica that was away
        self._set_clock(now)
        self._looks = True
        if self.leases is not None and self.leases.is_over:
            self.leases = None
        self.peers.note_own_frontier(self.window.frontier)
        self._stuck.follow_lapses(now, self.highest_round)
        self.peers.follow_returns(now)
        self.outbox.overdue()
        self.agreement.tick()
        if self.vow.silent:
            question = self.vow.question(now)
            if question is not None:
                self.peers.trips.asked(-question.number, now)
                self.outbox.send(ALL, question)
        else:
            if self.peers.trips.due(now):
                self._send_probe(NO_READ)
            self.switch.tick(now, self.peers.suspected(now), self.window.round)
            self._nulls.settle(self.peers.idle(now), self.highest_round)
            # In steps, as nobody may have seen what lies too far above (lanes.REACH_WINDOWS).
            self._saw(min(self._goal, self.window.round + self.settings.rounds_max // 2))
        is_kept_back = self.leases is not None and self.leases.waits
        self._stuck.tick(now, self.highest_round, blames=not is_kept_back)
        probe_again = self.peers.trips.at_least(self.settings.probe_again, PROBE_TRIPS)
        for number in self.barrier.overdue(now, probe_again):
            self.outbox.send(ALL, Probe(number))
        if now - self._beat_at >= self.settings.beat_every:
            self._beat_at = now
            self._say_beat(ALL)

    def _say_beat(self, whom: int) -> None:
        if self.vow.silent:
            return
        newest = self.configs.newest
        back = bool(newest.off >> self.me & 1)
        whole = self.peers.wholes[self.me]
        beat = Beat(self.highest_round, self.window.frontier, whole, newest.epoch, back)
        self.outbox.send(whom, beat)

    def speak(self, memory: Memory) -> None:
        """The vow is kept: every round up to it is applied here, and what this replica should hold
        of them it durably holds. `memory`, durable, says so.
        """
        assert self.window.round > memory.upto, "rounds of the vow are open"
        self.vow.keep(memory)
        self.own.begin_above(max(self.own.reserved, memory.upto))
        self._saw(memory.upto)
        self.agreement.break_silence(memory.upto, list(self.window.slots.values()))
        self._say_beat(ALL)
        self._looks = True

    def peer_up(self, peer: int) -> None:
        """A connection to the peer stands: say again what it may have missed."""
        self.peers.heard(peer, self.now)
        self.switch.connected(peer)
        self.peers.trips.soon(1 << peer)
        self._say_beat(peer)
        self._repeater.say_all(peer)

    def peer_down(self, peer: int) -> None:
        self._heard &= ~(1 << peer)
        self.peers.became_down(peer)
        self.switch.disconnected(peer, self.window.round, self.now)

    def receive(self, sender: int, message: Message) -> None:
        """A message from another replica (or, from `persisted`, this replica's own promise)."""
        # What nearly all messages are is handled here, and the rest by `_handlers`.
        if not self._heard >> sender & 1:
            self._heard |= 1 << sender
            self.peers.heard(sender, self.now)
        if type(message) is State:
            lane, first, last, phase, value, held = message
            if value and not phase and first == last:
                slot = self.window.slots.get(first * self.quorum.total + lane)
                if slot is not None and slot.decided is None:
                    if self.agreement.take_one(slot, sender, held):
                        self.stirred = True
                    return
            self.stirred = True
        elif type(message) is Skip:
            lane, previous, upto = message
            if upto > self.highest_round and not self.peers.far >> lane & 1:  # see `_keep_up`
                self.highest_round = upto
                self.stirred = True
            window = self.window
            if self.peers.late:
                self._spoke_of(lane, upto)
            window.link(lane, previous, upto)
            first_open = window.slots.get(window.frontier)
            if first_open is None or first_open.decided is not None:
                self.stirred = True
            return
        self._handlers[type(message)](self, sender, message)

    def propose(self, payload: Payload) -> int | None:
        """Put a batch, with all its fragments, into this replica's lane.

        Returns its position, or None when no round is free yet (see `can_propose`).
        """
        round_ = self._free_round()
        if round_ is None:
            return None
        width = self.agreement.width(round_) if payload.coded else 1
        previous = self.own.use(round_)
        self.window.link(self.me, previous, round_ - 1)
        self._saw(round_)
        slot = self.window.open(round_ * self.quorum.total + self.me)
        slot.cover_width = width
        shares = self.quorum.shares(width)
        for peer, share in enumerate(shares):
            if peer != self.me:
                self.outbox.send(peer, Pay(self.me, round_, previous, payload, share))
        self.agreement.accept(slot, payload, shares[self.me])
        # The others jump to this round: they need the next ones, too, before this replica's sync.
        if self.peers.ahead and (skip := self.own.skip_to(round_ + self.peers.ahead)):
            self.window.link(self.me, skip.previous, skip.upto)
            self.outbox.send(ALL, skip)
        return slot.position

    def change(self, position: int, change: Change) -> Config | None:
        """The batch applied at `position` changes the configuration; the epoch that begins, if one
        does. To be called in the order of the slots, before any other input.
        """
        round_, owner = divmod(position, self.quorum.total)
        config = self.configs.apply(change, round_)
        self.switch.applied(owner, change, config, self.now)
        if config is not None and config.off >> self.me & 1:
            self._say_beat(ALL)  # this replica is here: it asks for its lane
        return config

    def end_before(self, round_: int) -> None:
        """The batch applied last ends the generation: it has no slots from this round on. What is
        below is settled as ever. To be called before any other input."""
        self.window.end_before(round_)
        self._saw(round_ - 1)
        self._looks = True

    def can_propose(self) -> bool:
        """Whether `propose` would find a round now."""
        return self._free_round() is not None

    def _free_round(self) -> int | None:
        lowest = max(self.own.next, self.highest_round)
        round_ = self.window.open_round(self.me, lowest)
        if round_ is None or round_ > self.window.reach:
            return None
        return round_ if round_ <= self.own.reserved_durable else None

    def read(self, ticket: int) -> None:
        """A linearizable read arrived; its ticket comes back in Effects.reads when it may go."""
        if self.leases is None or self.vow.silent or not self._knows_all(self.leases):
            self.barrier.add(ticket)
            return
        self.leases.local_reads += 1
        target = self.window.highest_one
        self.barrier.add_asked(ticket, target)
        if target >= self.window.frontier:
            self._saw(target // self.quorum.total)

    def _knows_all(self, leases: ReadLeases) -> bool:
        """Whether a read that came needs no question, thanks to leases; asks for them in time."""
        if leases.is_due() and not self.peers.suspected(self.now):
            leases.ask()  # for nothing, if anybody were away
        return leases.all_run

    def persisted(self, token: int) -> None:
        """What was sealed up to this token is durable: its promises are said, and count here."""
        for message in self.outbox.durable(token):
            if type(message) is State and message.value:
                self.window.note_one(message.last * self.quorum.total + message.lane)
            self.outbox.send(ALL, message)
            self.receive(self.me, message)
        while self._reservations and self._reservations[0][0] <= token:
            self.own.reserved_durable = self._reservations.pop(0)[1]

    def rebuilt(self, position: int, payload: Payload, held: int) -> None:
        """The node rebuilt fragments that `Effects.rebuilds` asked for."""
        slot = self.window.slots.get(position)
        if slot is not None and slot.decided is None:
            self.agreement.accept(slot, payload, held)

    def install(self, sender: int, chunk: Chunk) -> None:
        """Decided history from a peer that is ahead; asks it for more while it still is."""
        is_new = chunk.start <= self.window.frontier < chunk.end
        self._stuck.answered(self.now, is_new=is_new)
        if not is_new:
            return
        self.peers.heard(sender, self.now)
        batches = dict(chunk.batches)
        if self.leases is not None:
            self.leases.shown(chunk.end)
        for position in range(self.window.frontier, chunk.end):
            if position < self.window.frontier:
                continue  # decided here already, and passed by the frontier meanwhile
            slot = self.window.open(position)
            payload = batches.get(position)
            if payload is not None and slot.payload is None:
                slot.payload = payload
            if slot.decided is None:
                slot.decided = 0 if payload is None else 1
                self._became_decided(slot)
            self._advance_frontier()
        self._saw((chunk.end - 1) // self.quorum.total)
        self.peers.frontiers[sender] = chunk.frontier
        if self.window.frontier < chunk.frontier:
            self._stuck.ask_at_once(sender, self.now)

    # -- effects ---------------------------------------------------------------------------------

    def take_effects(self, *, holds: bool = False) -> Effects:
        """What this turn wants done. An idle lane is skipped here: the caller proposes first, or
        `holds` its slot in the newest round for a batch that is about to come."""
        window, looks, self._looks = self.window, self._looks, False
        self.stirred = False
        first = window.slots.get(window.frontier)
        is_open = first is not None and first.decided is None and self.configs.plain
        if self._early or not is_open:
            self._advance_frontier()
        if window.reach >= self._nulls.looked:
            self._nulls.look_further()
        own = self.own
        is_due = own.next <= self.highest_round or own.next > own.ample
        if looks or is_due or self.barrier.waiting or self.peers.ahead:
            self._keep_up(looks, holds)
        if looks or window.frontier != self._handed_out:
            self._handed_out = window.frontier
            note = self._noting.due(window.frontier, self.now, self.notes_often)
            if note is not None:
                self.outbox.record(note)
            window.handed_out()
        records, token, sends = self.outbox.seal()
        rebuilds, self.agreement.rebuilds = self.agreement.rebuilds, []
        applied, rejected, serves = self._applied, self._rejected, self._serves
        self._applied, self._rejected, self._serves = [], [], []
        reads = self.barrier.take_ready(window.frontier) if self.barrier.targets else []
        wish = self.switch.take_wish() if looks else None
        every = records, token, sends, applied, rejected, rebuilds, serves, reads, wish
        return tuple.__new__(Effects, every)  # without a call of Python

    def _keep_up(self, looks: bool, holds: bool) -> None:
        """With the others: rounds ahead are reserved, and passed over if nothing is proposed."""
        if self.vow.silent:
            return
        own, highest = self.own, self.highest_round
        if self.peers.ahead:
            # Near ones would wait a round trip in each round. Counted from a batch, so that two who
            # take each other's skips for rounds in use do not drive each other on.
            highest = max(highest, self.window.highest_one // self.quorum.total + self.peers.ahead)
        if looks or own.ample < highest or own.ample < own.next:
            self._reserve()
        if own.next < highest or (own.next == highest and not holds):
            skip = own.skip_to(highest)
            if skip is not None:
                window = self.window
                window.link(self.me, skip.previous, skip.upto)
                self.outbox.beside(skip)
                first = window.slots.get(window.frontier)
                if first is None or first.decided is not None:
                    self._advance_frontier()
        if self.barrier.waiting:
            self._probe()

    def _advance_frontier(self) -> None:
        """Hand out every batch whose turn it is."""
        window = self.window
        leases = self.leases
        while (slot := window.next_one()) is not None:
            if slot.payload is None:
                break  # decided, but what? asked for by `Stuck`
            if leases is not None and not leases.lets_go(slot, window.highest_one):
                break
            if not slot.recorded:
                record = PayRecord(slot.lane, slot.round, slot.payload, slot.stored, False)
                self.outbox.record(record)
            self._applied.append((slot.position, slot.payload))
            self._noting.add(slot.position, len(slot.payload.descriptor))
            window.advance(1)
        if window.round > self.highest_round + 1:
            self._saw(window.round - 1)
        if self._early:
            self._retry_early()

    def _retry_early(self) -> None:
        """Batches that came before their round was within the window."""
        if not self.window.within(min(self._early) // self.quorum.total):
            return  # who catches up comes here for every slot
        for position, (sender, pay) in list(self._early.items()):
            if self.window.within(pay.round):
                del self._early[position]
                self._handle_pay(sender, pay)

    def _reserve(self) -> None:
        wanted = max(self.own.next, self.highest_round)
        wanted = max(self.highest_round, self.window.open_round(self.me, wanted) or 0)
        limit = self.window.round + REACH_WINDOWS * self.settings.rounds_max
        upto = self.own.wanted_reservation(wanted, limit)
        if upto is not None:
            self.outbox.record(ReserveRecord(upto))
            self._reservations.append((self.outbox.token + 1, upto))

    def _probe(self) -> None:
        number = self.barrier.next_probe(self.now)
        while number is not None:
            if self.barrier.may_narrow and (
                few := self.barrier.narrow(number, self.peers.absent(self.now))
            ):
                for peer in bits(few & ~(1 << self.me)):
                    self.outbox.send(peer, Probe(number))
            else:
                self._send_probe(number)
            self._answer(self.me, number, self.window.highest_one)
            number = self.barrier.next_probe(self.now)

    def _send_probe(self, number: int) -> None:
        self.peers.trips.asked(number, self.now)
        self.outbox.send(ALL, Probe(number))

    def _answer(self, sender: int, number: int, position: int) -> None:
        highest = self.barrier.answer(sender, number, position)
        if highest is None:
            return  # more answers are needed, or there were enough
        self.stirred = True
        if self.leases is not None:
            self.window.note_one(highest)
            self.leases.answered(number)
        target = self.barrier.highest_target()
        if target >= self.window.frontier:
            self._saw(target // self.quorum.total)

    def _saw(self, round_: int) -> None:
        if round_ > self.highest_round:
            self.highest_round = round_

    # -- messages --------------------------------------------------------------------------------

    def _became_decided(self, slot: Slot) -> None:
        if slot.decided:
            if slot.position > self.window.highest_one:
                self.window.note_one(slot.position)
        elif slot.lane == self.me and slot.payload is not None:
            self._rejected.append((slot.position, slot.payload))

    def _undecided(self, sender: int, message: State | Vote, slots: list[Slot]) -> list[Slot]:
        """The message's undecided slots; for decided ones the sender is told the decision."""
        window = self.window
        # Far beyond what this replica can follow: it will catch up by asking. But nobody repeats
        # its own promises, which may be there after a crash has taken many decisions.
        if message.last > window.round + 8 * self.settings.rounds_max and sender != self.me:
            return slots
        for round_ in range(message.first, message.last + 1):
            position = window.position(round_, message.lane)
            value = window.value_at(position)
            if value is None:
                slots.append(window.open(position))
            elif value != FORGOTTEN and sender != self.me:
                self.outbox.send(sender, Decide(message.lane, round_, round_, value))
        return slots

    def _spoke_of(self, lane: int, round_: int) -> None:
        """Its owner has used that round, or passed over it."""
        if round_ >= self.window.round - 1:
            self.peers.note_late(lane, is_late=False)

    def _handle_pay(self, sender: int, pay: Pay) -> None:
        window, round_ = self.window, pay.round
        if round_ > self.highest_round:
            self.highest_round = round_
        if self.peers.late:
            self._spoke_of(pay.lane, round_)
        if pay.previous < round_ - 1:
            window.link(pay.lane, pay.previous, round_ - 1)
        position = round_ * self.quorum.total + pay.lane
        if position < window.frontier:
            return
        if round_ > window.reach:
            if len(self._early) < self.quorum.total * self.settings.rounds_max:
                self._early[position] = (sender, pay)
            return
        slot = window.open(position)
        # Others say it only if they are asked. Its owner repeats it to one that cannot promise.
        if sender != pay.lane or (slot.payload is not None and self._is_missed()):
            self._stuck.answered(self.now, is_new=slot.payload is None)
        if slot.decided is None:
            self.agreement.accept(slot, pay.payload, pay.held)
            if slot.held:  # somebody has spoken of it already
                self.agreement.advance(slot)
        elif slot.decided and not slot.recorded:
            slot.payload, slot.stored = pay.payload, pay.held
        elif not slot.decided and sender == pay.lane:
            self._repeater.say_nulls(slot)

    def _is_missed(self) -> bool:
        """Whether this replica is silent, and the others are too few to decide without it."""
        return self.vow.silent and self.peers.suspected(self.now).bit_count() >= self.quorum.faults

    def _handle_state(self, sender: int, state: State) -> None:
        for slot in self._undecided(sender, state, []):
            if state.value and not state.phase:
                self.agreement.take_one(slot, sender, state.held)
                continue
            self._looks = True
            if state.phase > slot.phase + PHASES_AHEAD_MAX:
                continue
            slot.at(state.phase).add_state(sender, state.value)
            if state.held:
                slot.add_holder(sender, state.held)
            if not state.value and state.phase == 0 and self._follows(sender, slot):
                self.agreement.say_zero(slot)
            self.agreement.advance(slot)

    def _follows(self, sender: int, slot: Slot) -> bool:
        """Whether another's 0 is reason enough: its owner's own, or one about an idle owner."""
        if slot.payload is not None or not self.window.within(slot.round):
            return False
        return sender == slot.lane or bool(self.peers.idle(self.now) >> slot.lane & 1)

    def _handle_vote(self, sender: int, vote: Vote) -> None:
        for slot in self._undecided(sender, vote, []):
            if vote.phase > slot.phase + PHASES_AHEAD_MAX:
                continue
            slot.at(vote.phase).add_vote(sender, vote.value)
            self.agreement.advance(slot)

    def _handle_hold(self, _sender: int, hold: Hold) -> None:
        slot = self.window.slots.get(self.window.position(hold.round, hold.lane))
        if slot is not None:
            slot.add_holder(hold.holder, hold.held)
            self.agreement.advance(slot)

    def _handle_decide(self, _sender: int, decide: Decide) -> None:
        self._looks = True
        last = min(decide.last, self.window.round + 8 * self.settings.rounds_max)
        for round_ in range(max(decide.first, self.window.round), last + 1):
            position = self.window.position(round_, decide.lane)
            if self.window.value_at(position) is None:
                slot = self.window.open(position)
                slot.decided = decide.value
                self._became_decided(slot)

    def _handle_ask(self, sender: int, ask: Ask) -> None:
        if ask.position < self.window.frontier:
            self._serves.append((sender, ask.position))
        else:
            self._repeater.say_all(sender, span=8 * self.quorum.total)

    def _handle_probe(self, sender: int, probe: Probe) -> None:
        if self.vow.silent:
            return  # it does not know what it said
        self.outbox.send(sender, ProbeReply(probe.number, self.window.highest_one))

    def _handle_probe_reply(self, sender: int, reply: ProbeReply) -> None:
        self.peers.trips.answered(sender, reply.number, self.now)
        self._answer(sender, reply.number, reply.position)

    def _handle_lease_ask(self, sender: int, ask: LeaseAsk) -> None:
        if self.peers.unsteady >> sender & 1:
            return  # writes would wait for the end of its lease in each lapse
        if self.leases is not None and not self.vow.silent:
            self.leases.asked(sender, ask)

    def _handle_lease_grant(self, sender: int, grant: LeaseGrant) -> None:
        if self.leases is not None:
            self.leases.granted(sender, grant)

    def _handle_notice(self, sender: int, notice: Notice) -> None:
        if not self.vow.silent:
            self.window.note_one(notice.position)
            self.outbox.send(sender, Noted(notice.number))

    def _handle_noted(self, sender: int, noted: Noted) -> None:
        if self.leases is not None:
            self.leases.noted(sender, noted.number)

    def _handle_beat(self, sender: int, beat: Beat) -> None:
        self.peers.beat(sender, beat, self.now)
        self.switch.heard(sender, beat, self.window.round, self.now)
        self._saw(beat.round)
        if beat.epoch > self.configs.newest.epoch and beat.frontier > self.window.frontier:
            self._stuck.ask(sender, self.now)

    def _handle_vow_request(self, sender: int, request: VowRequest) -> None:
        self.peers.became_silent(sender)
        self._goal = max(self._goal, request.upto)
        self.outbox.send(sender, self.vow.answer(request, self._highest_known))

    def _highest_known(self) -> int:
        """The highest round of which this replica, or its log, knows anything."""
        return max(self.highest_round, self.window.highest_spoken(), self.own.reserved)

    def _handle_vow_reply(self, sender: int, reply: VowReply) -> None:
        self.peers.trips.answered(sender, -reply.number, self.now)
        self.vow.heard(sender, reply)

    _handlers: ClassVar[dict[type, Callable[[Replica, int, Any], None]]] = {
        Pay: _handle_pay,
        State: _handle_state,
        Vote: _handle_vote,
        Hold: _handle_hold,
        Decide: _handle_decide,
        Ask: _handle_ask,
        Probe: _handle_probe,
        ProbeReply: _handle_probe_reply,
        LeaseAsk: _handle_lease_ask,
        LeaseGrant: _handle_lease_grant,
        Notice: _handle_notice,
        Noted: _handle_noted,
        Beat: _handle_beat,
        VowRequest: _handle_vow_request,
        VowReply: _handle_vow_reply,
    }
