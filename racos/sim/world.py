"""One seed's world: machines, network, clients and faults on one queue of virtual time, and the
checkers that watch them.

Two phases. In the first anything that the options allow may fail. Then the faults end for a random
quorum of n-f or more (the rest stays dead), and everything still open must be settled, on every
node of the quorum alike, within bounded virtual time.
"""

import random
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack
from dataclasses import dataclass, field
from pathlib import Path
from tempfile import TemporaryDirectory

from racos.core.ballots import Ballot, Settled
from racos.core.effects import Effects
from racos.core.engine import QUEUE
from racos.core.messages import Buffer, Decide, Hold, Message, Pay, State, Vote
from racos.core.quorum import Quorum, bits
from racos.mvcc.command import Command, Recode, unsigned
from racos.mvcc.members.commands import MemberCommand
from racos.node.driver import Driver
from racos.node.requests import batch_codec as batches
from racos.paths import is_dir
from racos.sim.administrator import Administrator
from racos.sim.archivists import Archivist
from racos.sim.checks.agreement import Agreement
from racos.sim.checks.archives import Archives
from racos.sim.checks.ballots import QueueAgreement, QueueDurability
from racos.sim.checks.bounds import Bounds
from racos.sim.checks.counters import Counters
from racos.sim.checks.durability import Durability
from racos.sim.checks.final import Final
from racos.sim.checks.lanes import Lanes
from racos.sim.checks.late import Late
from racos.sim.checks.leases import Leases, Rates
from racos.sim.checks.linear import Linear
from racos.sim.checks.state import Digests
from racos.sim.checks.watch import Watches
from racos.sim.clients import Client, Record, Watcher
from racos.sim.controllers import Controller
from racos.sim.events import Events
from racos.sim.faults import Faults
from racos.sim.history import Outcome
from racos.sim.holders import Holder
from racos.sim.lease_model import LeaseModel
from racos.sim.machine import SECRET, Machine
from racos.sim.model import Model
from racos.sim.network import Frame, Network
from racos.sim.no_space import NoSpace
from racos.sim.options import Options
from racos.sim.settling import Settling
from racos.sim.telling import tell
from racos.sim.trace import Trace
from racos.sim.transitions import Transitions
from racos.sim.violation import Violation
from racos.storage.log import Replayed

_LOOK_SECONDS = 0.05  # between two looks at the bounds
_DIGEST_SHARE = 0.05  # of the turns that applied something
_AGAIN_SECONDS = 0.01  # until a node that was in the middle of a batch is looked at again
_MEMORY = Path("/dev/shm")  # a file system without a disk, where the system has one
# The messages that checkers listen to.
_JUDGED = frozenset((Pay, State, Vote, Decide, Hold, Ballot, Settled))


@dataclass(slots=True)
class Outcomes:
    """What one run was; printed and summed up over many."""

    options: Options
    cpu_seconds: float = field(default=0.0, compare=False)
    virtual_seconds: float = 0.0
    events: int = 0
    frames: int = 0
    messages: int = 0
    calls: int = 0
    acknowledged: int = 0
    unknown: int = 0
    batches: int = 0
    deaths: int = 0
    settled_after: float = 0.0
    trace: str = ""
    phases: Counter[int] = field(default_factory=Counter)  # slots by phases
    contested: Counter[int] = field(default_factory=Counter)  # likewise, if someone said 0, one 1
    counts: Counter[str] = field(default_factory=Counter)  # transitions taken, faults struck
    highest: dict[str, int] = field(default_factory=dict)  # lengths of queues at most


class World:
    def __init__(self, options: Options, write: Callable[[str], None] | None = None) -> None:
        self.options = options
        self.quorum = Quorum(options.nodes, options.faults_max, options.data)
        self.events = Events()
        self.trace = Trace(write)
        self.record = Record()
        queue = options.engine == QUEUE
        self.agreement = (QueueAgreement if queue else Agreement)(options.nodes, SECRET)
        self.durability = (QueueDurability if queue else Durability)(self.quorum)
        self.lanes = Lanes(options.nodes, options.faults_max, options.rounds_max)
        self.digests = Digests()
        self.bounds = Bounds()
        self.late = Late(self.record.calls, self.record.heads)
        self.outcomes = Outcomes(options)
        self._source = random.Random(f"world {options.seed}")
        self._core: tuple[int, ...] | None = None  # the nodes that are well, once healed
        self._settling: Settling | None = None  # likewise
        self._dead: set[int] = set()  # positions that nodes which died knew to be dead
        self._applied_at: dict[int, float] = {}  # by slot position: when first, anywhere
        self.transitions = Transitions()
        self._files = ExitStack()
        folder = self._open_folder() if options.indexes else None
        self.machines = [self._make_machine(lane, folder) for lane in range(options.nodes)]
        self.network = Network(
            options,
            self.events,
            self._deliver,
            self._tell_up,
            self._tell_down,
            self._is_ready,
            self._tell_part,
        )
        self.clients: list[Client] = [
            Client(number, options, self.events, self.machines, self.record)
            for number in range(options.clients)
        ]
        if options.bursts:
            for client in self.clients:
                client.fellows = self.clients[:]
        self.clients += [
            Holder(options.clients + number, options, self.events, self.machines, self.record)
            for number in range(options.holders)
        ]
        self.clients += [
            Controller(number, options, self.events, self.machines, self.record)
            for number in range(options.controllers)
        ]
        self._operators = list(self._make_operators())
        self.watchers = [
            Watcher(number, options, self.events, self.machines)
            for number in range(options.watchers)
        ]
        self.archivists = [
            Archivist(number, options, self.events, self.machines)
            for number in range(options.archivists)
        ]
        self.faults = Faults(
            options, self.events, self.machines, self.network, self._restart_in, self._say
        )

    def _make_machine(self, lane: int, folder: Path | None) -> Machine:
        return Machine(self.options, lane, self.quorum, self.events, self, folder)

    def _make_operators(self) -> Iterator[Administrator | NoSpace]:
        if self.options.users:
            yield Administrator(self.options, self.events, self.machines)
        if self.options.no_space_every:
            yield NoSpace(self.options, self.events, self.machines)

    # -- the run ---------------------------------------------------------------------------------

    def _open_folder(self) -> Path:
        """For the real indexes, until the run ends."""
        where = _MEMORY if is_dir(_MEMORY) else None
        return Path(self._files.enter_context(TemporaryDirectory(prefix="racos-sim-", dir=where)))

    def run(self) -> Outcomes:
        """Both phases and the final checks. Raises Violation."""
        with self._files:
            for machine in self.machines:
                if self.options.indexes:
                    self._files.callback(machine.close)
            for archivist in self.archivists:
                self._files.callback(archivist.end)
            return self._run()

    def begin(self) -> None:
        """Start the machines; all else happens as `events` are run."""
        self._say(f"seed {self.options.seed} {self.options.text()}")
        for machine in self.machines:
            machine.start()
        self.events.after(_LOOK_SECONDS, self._look)
        if self.options.defrag_every:
            self._defragment()

    def _defragment(self) -> None:
        if self._core is not None:
            return
        if (driver := self._source.choice(self.machines).driver) is not None:
            driver.repacker.ask()
        self.events.after(self._source.expovariate(1 / self.options.defrag_every), self._defragment)

    def _run(self) -> Outcomes:
        self.begin()
        while self.events.now < self.options.seconds and not self._is_enough():
            self._run_until(self.events.now + 0.1)
        core = self._heal()
        self._settling = Settling(
            self.options, self.events, self.machines, core, self.record, self._run_until
        )
        self.outcomes.settled_after = self._settling.run(self.archivists)
        self._judge(core)
        return self._sum_up()

    def _is_enough(self) -> bool:
        options = self.options
        calls, messages = len(self.record.calls), self.outcomes.messages
        return calls >= options.calls or messages >= options.messages

    def _run_until(self, end: float) -> None:
        self.outcomes.events += self.events.run(end)

    def _draw_core(self) -> tuple[int, ...]:
        """n-f nodes or more. A rotten disk counts as one of the f lost ones; its node may stay if
        it is up: one that is not might find the damage when it starts, and refuse. A node whose
        disk was lost is one of the f, too, and may stay: there are others enough to rebuild it.
        """
        lost = [machine.lane for machine in self.machines if machine.is_lost]
        if lost:
            gone = self._source.randint(0, self.quorum.faults - len(lost))
            there = [machine.lane for machine in self.machines if not machine.is_lost]
            stay = [lane for lane in lost if self._source.random() < 0.7]
            stay = [lane for lane in stay if not self.machines[lane].is_leaving]
            return tuple(sorted(self._source.sample(there, len(there) - gone) + stay))
        rotten = [machine for machine in self.machines if machine.rotten]
        sound = [machine.lane for machine in self.machines if not machine.rotten]
        size = self._source.randint(self.quorum.answers, self.options.nodes) - len(rotten)
        core = self._source.sample(sound, max(size, self.quorum.answers))
        core += [machine.lane for machine in rotten if machine.driver is not None]
        return tuple(sorted(core))

    def _heal(self) -> tuple[int, ...]:
        """End all faults for a quorum; the others are switched off for good."""
        core = self._draw_core()
        self._say(f"healed: {core}")
        self.faults.stop()
        self.network.calm_down()
        for client in self.clients:
            client.stopped = True
        for archivist in self.archivists:
            archivist.stopped = True
        for operator in self._operators:
            operator.stopped = True
        for machine in self.machines:
            if machine.lane not in core:
                machine.kill(power=True, why="never to come back")
            elif self.options.cold and not machine.rotten:  # a start might refuse that disk
                machine.kill(power=True, why="power of all")
        self._core = core
        for lane in core:
            machine = self.machines[lane]
            machine.sync_fails, machine.sync_factor, machine.sync_hangs = False, 1.0, 0.0
            machine.drain()
            machine.disk.read_error = 0
            machine.clock.set_rate(1.0)
            machine.is_away = False
            if machine.paused:
                machine.resume()
            if machine.driver is None:
                machine.start()
        for watcher in self.watchers:
            watcher.settle(next(lane for lane in core if not self.machines[lane].rotten))
        return core

    def _judge(self, core: tuple[int, ...]) -> None:
        order = list(self._order())
        linear = Linear(self.record.calls, self.record.heads)
        own = MemberCommand | Recode
        called = [pair for pair in order if not isinstance(unsigned(pair[1]), own)]
        if repacked := sum([isinstance(command, Recode) for _, command in order]):
            self.transitions.counts["batches repacked"] = repacked
        model = linear.run(command for _, command in called)
        times = [self._applied_at[place] for place, _ in called]
        rates = Rates(*self.faults.rates)
        leases = Leases(self.record.calls, model.leases.lives, times, rates)
        # Where logs keep next to nothing, a node that lags takes a state and starts again on it.
        restarted = any(machine.installed for machine in self.machines)
        calm = not (self.options.faults or self.options.cold or restarted)
        leases.check(calm=calm)
        self._judge_archives(model, calm=calm)
        self._count_leases(model.leases)
        self.transitions.note_order((command for _, command in called), model.users.verdicts)
        self.transitions.counts["refused for want of space"] = model.refused_for_space
        final = Final(model, self.record.heads)
        counters = Counters(self.record.calls)
        for lane in core:
            driver = self.machines[lane].driver
            if driver is None:
                assert self.machines[lane].has_refused
                continue
            self.digests.look(lane, driver.applier)
            final.check(lane, driver.store)
            counters.check(lane, driver.store)
            for watcher in self.watchers:
                if watcher.lane == lane:
                    watcher.pull(lane, driver)
        places = ((self.agreement.place(position), command) for position, command in order)
        self.digests.check(places, self.record.values)
        watches = Watches(model, self.record.heads)
        for watcher in self.watchers:
            for stream in watcher.streams:
                watches.check(stream)
            last = watcher.stream.seen[-1][1] if watcher.stream.seen else watcher.next - 1
            if last < model.revision and watcher.next <= model.revision:
                raise Violation("watch", f"watcher {watcher.stream.watcher} ends at {last}")

    def _judge_archives(self, model: Model, *, calm: bool) -> None:
        for archivist in self.archivists:
            for archive in archivist.archives:
                Archives(model).check(archive, calm=calm)
                kind = "backups" if archive.is_backup else "long lists"
                self.transitions.counts[kind if archive.is_whole else f"{kind} broken off"] += 1

    def _count_leases(self, model: LeaseModel) -> None:
        lives = model.lives
        counts = self.transitions.counts
        counts["leases granted"] = len(lives)
        counts["leases renewed"] = model.renewals - len(lives)
        counts["leases expired"] = sum(life.by_time for life in lives)
        counts["leases revoked"] = sum(
            life.ended is not None and not life.by_time for life in lives
        )
        counts["leases ended with keys"] = sum(life.revision > 0 for life in lives)
        counts["expiries that came too late"] = model.idle_expiries

    def _order(self) -> Iterator[tuple[int, Command]]:
        """All decided commands in order, each with its batch's position."""
        for position, descriptor in self.agreement.truth():
            for command in batches.decode(descriptor, *divmod(position, self.options.nodes)):
                yield position, command

    def _sum_up(self) -> Outcomes:
        outcomes = self.outcomes
        outcomes.virtual_seconds = self.events.now
        outcomes.frames = self.network.frames
        outcomes.calls = len(self.record.calls)
        outcomes.acknowledged = sum(c.outcome is Outcome.OK for c in self.record.calls)
        outcomes.unknown = sum(c.outcome is Outcome.UNKNOWN for c in self.record.calls)
        outcomes.batches = len(self.agreement.applied)
        outcomes.phases = Counter(self.agreement.phases.values())
        outcomes.contested = Counter(self.agreement.contested())
        outcomes.counts = self.transitions.counts
        for machine in self.machines:
            outcomes.counts.update(machine.transitions())
            outcomes.counts["states taken"] += machine.installed
        outcomes.highest = self.bounds.highest
        outcomes.counts["starts refused"] = sum(m.has_refused for m in self.machines)
        outcomes.counts["bad fragments found"] = sum(
            "value.bad_fragment" in report for m in self.machines for report in m.reports
        )
        outcomes.counts["contested"] = sum(outcomes.contested.values())
        outcomes.counts.update({f"fault {name}": n for name, n in self.faults.counts.items()})
        outcomes.counts["members replaced"] = self.faults.replacing.done
        outcomes.counts["epochs"] = len(self.lanes.configs) - 1
        outcomes.counts["runs with epochs"] = len(self.lanes.configs) > 1
        outcomes.counts["vetoes lost"] = sum([each.vetoless > 0 for each in self.lanes.configs])
        outcomes.counts["frames lost"] = self.network.lost
        outcomes.counts["parts of frames"] = self.network.parts
        outcomes.counts["digests compared"] = self.digests.compared
        outcomes.counts["records replayed"] = self.durability.replayed_records
        streams = [stream for watcher in self.watchers for stream in watcher.streams]
        outcomes.counts["revisions watched"] = sum(len(s.seen) for s in streams)
        outcomes.counts["watches compacted"] = sum(len(s.gaps) for s in streams)
        outcomes.trace = self.trace.digest()
        return outcomes

    # -- what machines and network do with each other --------------------------------------------

    def _say(self, text: str) -> None:
        self.trace.line(self.events.now, text)

    def _is_ready(self, lane: int) -> bool:
        machine = self.machines[lane]
        return machine.driver is not None and not machine.paused

    def _deliver(self, sender: int, receiver: int, frame: Frame) -> None:
        self.trace.mix(self.events.now, b"%d>%d" % (sender, receiver))
        if not self._are_acquainted(sender, receiver):
            return
        self.machines[receiver].deliver(sender, frame)

    def _are_acquainted(self, one: int, other: int) -> bool:
        """Whether each is the member that the other one knows in its place."""
        a, b = self.machines[one], self.machines[other]
        return a.talks_to(other, b.member_id) and b.talks_to(one, a.member_id)

    def acquainted(self, lane: int, other: int) -> None:
        """A node has heard of another member in that place: the connection is a new one."""
        self._say(f"n{lane} talks to another n{other}")
        self.network.reset(lane, other)

    def _tell_up(self, whom: int, about: int) -> None:
        self.machines[whom].call(lambda driver: driver.on_up(about))

    def _tell_down(self, whom: int, about: int) -> None:
        self.machines[whom].call(lambda driver: driver.on_down(about))

    def _tell_part(self, whom: int, about: int) -> None:
        self._tell(whom, about, Driver.on_part)

    def _tell(self, whom: int, about: int, what: Callable[[Driver, int], None]) -> None:
        """What the mesh would know of a connection."""
        if self._are_acquainted(whom, about):
            self.machines[whom].call(lambda driver: what(driver, about))

    def _restart_in(self, lane: int, delay: float) -> None:
        self.events.after(delay, self._restart, lane)

    def _restart(self, lane: int) -> None:
        machine = self.machines[lane]
        lost = self._core is not None and lane not in self._core
        if machine.driver is not None or machine.has_refused or machine.is_away or lost:
            return
        again = self._core is None and self.options.on("power") and self._source.random() < 0.15
        self._say(f"n{lane} starts")
        machine.start(self._source.randrange(12) if again else None)

    def _look(self) -> None:
        for machine in self.machines:
            if machine.driver is not None:
                self.bounds.look(machine.lane, machine.driver)
                self.lanes.look(machine.lane, machine.driver.replica.configs.known)
        for sender, receiver in self.network.backed_up():
            self._tell(sender, receiver, Driver.on_backlog)
        self.events.after(_LOOK_SECONDS, self._look)

    # -- what the machines show (machine.Observer) -----------------------------------------------

    def received(self, lane: int, sender: int, message: Message) -> None:
        if self.trace.lines:
            self._say(f"n{lane} < n{sender} {tell(message)}")
        self.outcomes.messages += sender != lane
        if type(message) in _JUDGED:
            self.agreement.received(sender, message)
            self.lanes.received(sender, message)
            self.durability.received(sender, message)

    def effects(self, lane: int, effects: Effects, next_sequence: int) -> None:
        if effects.records or effects.applied:
            self.durability.wrote(lane, next_sequence, effects.records)
            self.agreement.wrote(lane, effects.records, effects.applied)
            self.late.wrote(lane, effects.records)
            self.lanes.wrote(lane, effects.records)
        self.lanes.applied(effects.applied)
        for position, payload in effects.applied:
            self._applied_at.setdefault(position, self.events.now)
            self.durability.applied(lane, position, payload)
        self.transitions.note(effects)
        if self.trace.lines:
            self._show(lane, effects)

    def _show(self, lane: int, effects: Effects) -> None:
        for record in effects.records:
            self._say(f"n{lane} writes {tell(record)}")
        for position, _ in effects.applied:
            self._say(f"n{lane} applies {self._slot(position)}")
        for position, _ in effects.rejected:
            self._say(f"n{lane} proposes again what it had in {self._slot(position)}")
        for position, mask in effects.rebuilds:
            self._say(f"n{lane} rebuilds {list(bits(mask))} of {self._slot(position)}")
        for peer, position in effects.serves:
            self._say(f"n{lane} sends n{peer} what was decided from {self._slot(position)} on")
        for ticket in effects.reads:
            self._say(f"n{lane} does the reads of ticket {ticket}")

    def _slot(self, position: int) -> str:
        round_, lane = divmod(position, self.options.nodes)
        return f"r{round_}.l{lane} (slot {position})"

    def appended(
        self, lane: int, sequence: int, kind: int, header: bytes, blobs: Sequence[Buffer]
    ) -> None:
        self.durability.appended(lane, sequence, kind, header, blobs)

    def pruned(self, lane: int, position: int, keep: int) -> None:
        if self.trace.lines:
            self._say(f"n{lane} prunes slot {position} to fragment {keep}")
        if not self._is_dead(position):
            self.durability.pruned(lane, position, keep)

    def synced(self, lane: int, sequence: int) -> None:
        self.trace.mix(self.events.now, b"s%d" % lane)
        if self.trace.lines:
            self._say(f"n{lane} synced {sequence}")
        self.durability.synced(lane, sequence)

    def replayed(self, lane: int, entry: Replayed) -> None:
        self.durability.replayed(lane, entry)

    def replay_ended(self, lane: int, sequence: int) -> None:
        self.durability.replay_ended(lane, sequence)

    def dying(self, lane: int) -> None:
        """What its node knows to be dead stays so, though nobody may be left to say it."""
        driver = self.machines[lane].driver
        if driver is not None:
            self._dead.update(filter(driver.catalog.is_dead, self.durability.covered()))

    def died(self, lane: int, *, power: bool, why: str) -> None:
        self._say(f"n{lane} dies: {why}")
        self.outcomes.deaths += 1
        self.durability.died(lane)
        self.agreement.died(lane)
        self.network.died(lane, power=power)
        finals = self._settling.finals if self._settling is not None else ()
        for client in (*self.clients, *finals):
            client.lost(lane)
        for watcher in self.watchers:
            watcher.lost(lane)
        self._restart_in(
            lane, self._source.choice((0.01, 0.1, 1.0)) * (0.5 + self._source.random())
        )

    def lost(self, lane: int) -> None:
        self._say(f"n{lane} has lost its disk")
        self.durability.lost(lane, self._is_dead)
        self.transitions.counts["disks lost"] += 1

    def recovered(self, lane: int, upto: int) -> None:
        self._say(f"n{lane} speaks again, of rounds above {upto}")
        self.durability.recovered(lane, self._is_dead)
        self.transitions.counts["disks rebuilt"] += 1

    def _is_dead(self, position: int) -> bool:
        """Whether some node knew that nothing refers to the batch: then nobody heals it."""
        if position in self._dead:
            return True
        drivers = [machine.driver for machine in self.machines if machine.driver is not None]
        return any(driver.catalog.is_dead(position) for driver in drivers)

    def started(self, lane: int) -> None:
        """On what its disk had, or on a state that it took from another."""
        if (driver := self.machines[lane].driver) is not None:
            self.bounds.started(lane, driver)
        self._see_soon(lane)

    def _see_soon(self, lane: int) -> None:
        """Compare its state, once it is not in the middle of anything."""
        self.machines[lane].after(0.0, self._see, lane)

    def _see(self, lane: int) -> None:
        driver = self.machines[lane].driver
        assert driver is not None
        if not self.digests.look(lane, driver.applier):
            self.machines[lane].after(_AGAIN_SECONDS, self._see, lane)

    def applied(self, lane: int, first: int, last: int) -> None:
        del first
        self.trace.mix(self.events.now, b"a%d.%d" % (lane, last))
        for watcher in self.watchers:
            watcher.notice(lane)
        driver = self.machines[lane].driver
        if driver is not None and self._source.random() < _DIGEST_SHARE:
            self._see_soon(lane)

    def transmit(self, sender: int, receiver: int, header: bytes, blobs: Sequence[Buffer]) -> bool:
        self.trace.mix(self.events.now, b"%d:%d" % (sender, receiver), header)
        return self.network.send(sender, receiver, header, blobs)
