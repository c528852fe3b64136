"""One simulated machine: a disk, a clock, and in each life a production driver between them."""

import random
from collections import Counter, deque
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from math import inf
from pathlib import Path
from typing import Any, Protocol

from racos.core.effects import Effects
from racos.core.messages import Buffer, Message
from racos.core.quorum import Quorum
from racos.core.replica import Replica, Settings
from racos.erasure.codec import Codec
from racos.errors import RequestTimedOut
from racos.mvcc.members.commands import Occupant
from racos.mvcc.members.table import Members
from racos.mvcc.shelf import MemoryShelf
from racos.node.driver import Driver
from racos.node.log.retention import read_start
from racos.node.peers.wire import Hello
from racos.node.ports import WAKE_SECONDS_MIN, World
from racos.sim.clock import Clock
from racos.sim.disk import Died, FailedRead, SimDisk
from racos.sim.events import Action, Events
from racos.sim.index import SimIndex
from racos.sim.network import Frame
from racos.sim.options import FAR_NODE, Options
from racos.sim.violation import Violation
from racos.storage.ballast import NO_SPACE, Ballast
from racos.storage.lease_mark import mark_leases
from racos.storage.log import Appended, Damaged, GroupCommit, Log, LogError, Replayed
from racos.storage.record import SEGMENT_HEADER_BYTES
from racos.storage.segment import Place, segment_name
from racos.storage.vow import VowFile, Written, open_vow, write_vow

SECRET = b"simulated"
_WRONG = ("state.differs", "state.wrong")  # such reports are about states that are not equal
_HIDING = ("shortage", "io_error")  # faults under which more than f nodes find no fragment
_UNREADABLE = 0.1  # share of the decay
_SECTOR_BYTES = 512
_BALLAST_BYTES = 16 << 10  # where disks become full
_SYNCS_UNTIL_PROVEN = 4  # after which a record that the log has for good says so of an earlier one


class Observer(Protocol):
    """Who looks over the machines' shoulders: the world, for its checkers."""

    def received(self, lane: int, sender: int, message: Message) -> None: ...

    def effects(self, lane: int, effects: Effects, next_sequence: int) -> None: ...

    def appended(
        self, lane: int, sequence: int, kind: int, header: bytes, blobs: Sequence[Buffer]
    ) -> None: ...

    def pruned(self, lane: int, position: int, keep: int) -> None: ...

    def synced(self, lane: int, sequence: int) -> None: ...
    def replayed(self, lane: int, entry: Replayed) -> None: ...
    def replay_ended(self, lane: int, sequence: int) -> None: ...

    def dying(self, lane: int) -> None: ...

    def died(self, lane: int, *, power: bool, why: str) -> None: ...

    def lost(self, lane: int) -> None: ...

    def recovered(self, lane: int, upto: int) -> None: ...

    def started(self, lane: int) -> None: ...

    def applied(self, lane: int, first: int, last: int) -> None: ...

    def acquainted(self, lane: int, other: int) -> None: ...

    def transmit(
        self, sender: int, receiver: int, header: bytes, blobs: Sequence[Buffer]
    ) -> bool: ...


class TappedLog(Log):
    """The production log, its records noted as they come and go."""

    lane: int
    observer: Observer

    def replay(
        self, start: int = 1, check: Callable[[], None] = lambda: None
    ) -> Iterator[Replayed]:
        for entry in super().replay(start, check):
            self.observer.replayed(self.lane, entry)
            yield entry
        self.observer.replay_ended(self.lane, self.durable_sequence)

    def append(self, kind: int, header: bytes, blobs: Sequence[Buffer] = ()) -> Appended:
        appended = super().append(kind, header, blobs)
        self.observer.appended(self.lane, appended.sequence, kind, header, blobs)
        return appended


class Flusher:
    """The driver's flusher port."""

    __slots__ = ("start",)

    def __init__(self, start: Callable[[GroupCommit], bool]) -> None:
        self.start = start


class Machine:
    """Also the driver's `Link`. What reaches a paused machine waits in its backlog."""

    def __init__(
        self,
        options: Options,
        lane: int,
        quorum: Quorum,
        events: Events,
        observer: Observer,
        folder: Path | None = None,
    ) -> None:
        """`folder`: of the real indexes, if the world has any."""
        self.options = options
        self.lane = lane
        self.quorum = quorum
        self.life = 0
        self.driver: Driver | None = None
        self.paused = False
        self.is_away = False  # and does not start
        self.is_leaving = False  # it is to be replaced by another member
        self._owes_leases = False  # an earlier life may have granted some
        self.is_new = False  # it joined, and has nothing yet (racos.sim.growing)
        self.member_id = lane + 1
        # As its directory has them: whom it talks to.
        self.known = Members(
            positions=tuple(
                Occupant(each + 1, f"n{each}", (f"m{each + 1}",)) for each in range(quorum.total)
            )
        )
        self.sync_factor = 1.0  # of the usual time of a sync
        self.sync_fails = False  # the next one does
        self.sync_hangs = 0.0  # the next one takes so many seconds more
        self.reports: list[str] = []
        # Positions of batches in which synced bits have flipped; None for the rest of the log.
        self.rotten: set[int | None] = set()
        self.has_refused = False  # to start, because of that
        self.had_io_errors = False  # that have passed: it may have taken anything for damaged
        self.disk = SimDisk(random.Random(f"disk {lane} {options.seed}"))
        if options.loses_disks:  # the cluster is not new: nobody wonders at the first start
            write_vow(self.disk, Written(lane + 1, fresh=False, kept=True, upto=-1))
        self._ballast: Ballast | None = None
        self.harm = ""  # what becomes of the disk before the next start
        self._is_damaged = False  # and the next start will find it
        self._has_aside = False
        self._is_silent = False  # its disk is lost, and it has not got over that yet
        self._proven = (0, 0)  # (segment, offset): before it all is proven durable
        self.installed = 0  # states taken from others
        self._folder = folder
        self.shelf = self._empty_shelf()  # the index: what a crash leaves of it is some prefix
        self.clock = Clock(events, 1000.0 * lane)
        self._events = events
        self._observer = observer
        self._source = random.Random(f"machine {lane} {options.seed}")
        self._losses = random.Random(f"shelf {lane} {options.seed}")
        self._codec = Codec(quorum.data, quorum.total)
        self._transitions: Counter[str] = Counter()  # of lives that have ended
        self._batch: GroupCommit | None = None
        # Where the log ended at the latest syncs of this life: (segment, offset).
        self._ends: deque[tuple[int, int]] = deque(maxlen=_SYNCS_UNTIL_PROVEN)
        self._scheduled = False
        self._backlog: list[tuple[Action, tuple[Any, ...]]] = []

    def _empty_shelf(self) -> MemoryShelf:
        if self._folder is None or self.lane >= self.options.indexes:
            return MemoryShelf()
        return SimIndex(self._folder, random.Random(f"index {self.lane} {self.options.seed}"))

    def close(self) -> None:
        """Let go of the files that a real index has open; the node's state is gone then."""
        if self.driver is not None:
            self.driver.keeper.close()
        self.shelf.close()

    # -- life and death --------------------------------------------------------------------------

    def start(self, steps_left: int | None = None) -> None:
        """Boot on what the disk holds. `steps_left`: the power fails again after so many steps."""
        assert self.driver is None
        self.life += 1
        self._harm_disk()
        self.disk.steps_left = steps_left
        try:
            self.driver = self._boot_undamaged()
        except Died:
            self._die(power=True, why="lost power while starting")
            return
        except OSError as error:
            if isinstance(error, FailedRead) and not self.disk.read_error:
                self.has_refused = True
            elif error.errno in NO_SPACE or isinstance(error, FailedRead):
                self._die(power=False, why=f"cannot start yet: {error}")
            else:
                raise
            return
        except LogError as error:
            if not self.rotten:
                raise Violation("boot", f"n{self.lane} cannot start: {error}") from error
            self.has_refused = True  # damage is named, and nothing is cut off
            return
        self.disk.steps_left = None
        self._observer.started(self.lane)
        self._on_timer()

    @property
    def is_lost(self) -> bool:
        """Whether its disk is lost, or will be at the next start; until it takes part again."""
        return bool(self.harm) or self._is_damaged or self._is_silent or self.is_leaving

    def succeed(self, member_id: int, known: Members) -> None:
        """Another member has this place now, with an empty disk; `known`: what the others say."""
        self.member_id, self.known = member_id, known
        self.harm = "replace"
        self._is_damaged = False

    def talks_to(self, lane: int, member_id: int) -> bool:
        occupant = self.known.positions[lane]
        return occupant is not None and occupant.id == member_id

    def _harm_disk(self) -> None:
        harm, self.harm = self.harm, ""
        segment, end = self._proven
        is_read = segment >= read_start(self.shelf)  # else it would be rot, to be healed
        if harm == "damage" and end > SEGMENT_HEADER_BYTES and is_read:
            at = self._source.randrange(SEGMENT_HEADER_BYTES, end)
            flipped = self.disk.flip(segment_name(segment), at, 1 << self._source.randrange(8))
            assert flipped, "what is proven durable is on the disk"
            self._is_damaged = True
        elif harm:
            self._lose_disk(aside=harm == "replace")

    def _lose_disk(self, *, aside: bool) -> None:
        """An empty one in its place; `aside`: what it had is put aside, and the node knows it."""
        steps_left = self.disk.steps_left
        self.disk = SimDisk(random.Random(f"disk {self.lane} {self.options.seed} {self.life}"))
        self.disk.steps_left = steps_left
        self.shelf.close()
        self.shelf = self._empty_shelf()
        self._is_damaged, self._is_silent, self._has_aside = False, True, aside
        self._proven = (0, 0)
        self._observer.lost(self.lane)

    def _boot_undamaged(self) -> Driver:
        """As `racos.node.disk.datadir` does: what is damaged is put aside."""
        try:
            driver = self._boot()
        except Damaged:
            if not self._is_damaged:
                raise
            self._lose_disk(aside=True)
            return self._boot()
        if self._is_damaged:
            raise Violation("boot", f"n{self.lane} starts on a damaged log")
        return driver

    def _boot(self) -> Driver:
        if self.options.on("full"):
            self._open_ballast()
        vow = None
        if self.options.loses_disks:
            vow = open_vow(self.disk, may_ask=True, lost=self._has_aside)
        self._owes_leases = mark_leases(self.disk, grants=self.options.drift > 0)
        self._owes_leases |= vow is not None and not vow.written.kept
        log = TappedLog.open(
            self.disk,
            member_id=self.member_id,
            cluster_id=9,
            segment_bytes=self.options.segment_bytes,
            ballast=self._ballast,
        )
        assert isinstance(log, TappedLog)
        log.lane, log.observer = self.lane, self._observer
        return self._make_driver(log, vow)

    def _stands(self, vow: VowFile | None) -> tuple[Quorum, int]:
        """Among how many it is, and its lane."""
        del vow
        return self.quorum, self.lane

    def _make_driver(self, log: Log, vow: VowFile | None) -> Driver:
        options = self.options
        quorum, lane = self._stands(vow)
        driver = Driver(
            Settings(
                quorum,
                lane,
                SECRET,
                self.life,
                rounds_max=options.rounds_max,
                suspect_after=options.suspect_after,
                lane_off_after=options.lane_off_after,
                lane_off_after_break=options.lane_off_after_break,
                clock_drift=options.drift,
                owes_leases=self._owes_leases,
                late_notes=options.late_notes,
            ),
            self._codec if quorum is self.quorum else Codec(quorum.data, quorum.total),
            World(
                log,
                self.shelf,
                self,
                Flusher(self._start_batch),
                self.clock,
                vow=vow,
                stage=self._empty_shelf,
                applied=lambda first, last: self._observer.applied(self.lane, first, last),
                report=self._report,
                sync_seconds=lambda: self.options.sync * self.sync_factor / 2,
                round_trips=self._round_trips,
            ),
            options.of_node()._replace(member_id=self.member_id, is_new=self.is_new),
            Hello(f"n{self.lane}", (), vetoes=self.lane >= options.earlier),
        )
        self._tap(driver)
        return driver

    def _round_trips(self) -> dict[int, float]:
        """Only that to its nearest quorum matters to a node, and only where one is far."""
        far = self.options.far if self.lane == FAR_NODE else 0.0
        lanes = range(self.options.nodes) if self.options.far else ()
        return dict.fromkeys(lanes, self.options.delay + 2 * far)

    def _report(self, text: str) -> None:
        """What the node says to its operator. A value that it calls lost is a bug: the operator
        would put it again from a backup."""
        self.reports.append(text)
        self._check_state(text)
        if text.startswith("heal.lost") and not any(map(self.options.on, _HIDING)):
            raise Violation("P-7", f"n{self.lane} reports {text}")

    def _check_state(self, report: str) -> None:
        """Nothing here harms a state behind the node's back, so one that it finds wrong is a bug,
        though it would be replaced."""
        if report.startswith(_WRONG) or "does not add up" in report:
            raise Violation("P-8", f"n{self.lane} reports {report}")

    def _open_ballast(self) -> None:
        """As `racos.node.disk.datadir` does: a start on a full disk has to write a little, too."""
        self._ballast = Ballast(self.disk, _BALLAST_BYTES)
        if self.disk.space().free < _BALLAST_BYTES:
            self._ballast.give(_BALLAST_BYTES)
        self._grow_ballast()

    def _grow_ballast(self) -> None:
        """As `racos.node.disk.free_space` does while there is space."""
        ballast = self._ballast
        while ballast is not None and not ballast.is_whole:
            if self.disk.capacity_bytes is not None or not ballast.grow():
                return

    def fill(self, left_bytes: int) -> None:
        """Others take the disk's space, but for so much."""
        self.disk.capacity_bytes = self.disk.used_bytes() + left_bytes

    def drain(self) -> None:
        """There is space again."""
        self.disk.capacity_bytes = None
        if self.driver is not None:
            self._grow_ballast()

    def _tap(self, driver: Driver) -> None:
        """Let the observer see what the core gets and wants; nothing is changed."""
        replica, log, observer, lane = driver.replica, driver.log, self._observer, self.lane
        receive, take_effects = replica.receive, replica.take_effects

        def tapped_receive(sender: int, message: Message) -> None:
            observer.received(lane, sender, message)
            receive(sender, message)

        def tapped_effects(*, holds: bool = False) -> Effects:
            effects = take_effects(holds=holds)
            observer.effects(lane, effects, log.last_sequence + 1)
            return effects

        replica.receive = tapped_receive  # type: ignore[method-assign]  # the point of a tap
        replica.take_effects = tapped_effects  # type: ignore[method-assign]
        driver.catalog.pruned = partial(observer.pruned, lane)
        driver.catalog.dropped = self._check_drop

    def _check_drop(self, position: int) -> None:
        if position not in self.rotten and not self.had_io_errors:
            raise Violation("drops", f"n{self.lane} drops a sound fragment of slot {position}")

    def kill(self, *, power: bool, why: str) -> None:
        """The end of this life, at whatever moment: a batch may be half on its way to the disk."""
        if self.driver is None:
            return
        batch = self._batch
        if batch is not None and not batch.ran:
            self.disk.steps_left = self._source.randrange(6)
            try:
                batch.run()
            except Died, OSError:  # an error of the disk would end it as well
                pass
            else:
                self._observer.synced(self.lane, batch.sequence)
        self._die(power=power, why=why)

    def rot(self, source: random.Random) -> str:
        """Flip a bit of a fragment that the running node's log holds; says of which, if there is
        one that is synced.

        Not in what was written last: until a later record says that it was durable, rot of it and
        a torn tail are the same thing to a start (racos.storage.replay tells the limit).
        """
        if self.driver is None or len(self._ends) < _SYNCS_UNTIL_PROVEN:
            return ""
        proven = [
            each
            for each in self.driver.catalog.held_places()
            if (each[2].segment, each[2].offset) < self._ends[0]
        ]
        if not proven:
            return ""
        position, index, place = proven[source.randrange(len(proven))]
        at = place.offset + source.randrange(place.length)
        if not self.disk.flip(segment_name(place.segment), at, 1 << source.randrange(8)):
            return ""
        self.rotten.add(position)
        return f"a bit flips in fragment {index} of slot {position} on n{self.lane}"

    def decay(self, source: random.Random) -> str:
        """As `rot`, but of any byte of the log, half of the time one of a descriptor; or a sector
        that begins there cannot be read any more."""
        if self.driver is None or len(self._ends) < _SYNCS_UNTIL_PROVEN:
            return ""
        catalog, log = self.driver.catalog, self.driver.log
        fragments = [(position, place) for position, _, place in catalog.held_places()]
        positions = sorted({position for position, _ in fragments})
        descriptors = [(at, place) for at in positions if (place := catalog.descriptor_place(at))]
        if descriptors and source.random() < 0.5:
            place = source.choice(descriptors)[1]
        else:
            number = source.choice(log.segments)
            place = Place(number, 0, log.segment_size(number))
        segment, at = place.segment, place.offset + source.randrange(place.length)
        is_unreadable = source.random() < _UNREADABLE
        bad = range(at, at + (_SECTOR_BYTES if is_unreadable else 1))
        name = segment_name(segment)
        if (segment, bad[-1]) >= self._ends[0]:
            return ""
        if is_unreadable:
            self.disk.unreadable.setdefault(name, []).append(bad)
        elif not self.disk.flip(name, at, 1 << source.randrange(8)):
            return ""
        self.rotten.add(None)
        dying = [
            (key, each) for key, dead in catalog._dying.items() for each in dead.entry.places()
        ]
        for position, (number, offset, length) in (*fragments, *descriptors, *dying):
            if number == segment and offset < bad.stop and at < offset + length:
                self.rotten.add(position)
        what = "a sector cannot be read" if is_unreadable else "a bit flips"
        return f"{what} at offset {at} of segment {segment} on n{self.lane}"

    def transitions(self) -> Counter[str]:
        """What the core, the healer and the keeper counted, over all lives."""
        if self.driver is None:
            return self._transitions
        replica, healer = self.driver.replica, self.driver.healer.statistics()
        now = Counter(replica.agreement.statistics)
        if isinstance(replica, Replica):
            now.update(replica.switch.statistics)
            if replica.leases is not None:
                now["reads without a question"] = replica.leases.local_reads
        now["fragments healed"], now["fragments pruned"] = healer.healed, healer.pruned
        space, scrub = self.driver.keeper.statistics(), self.driver.keeper.scrubber.statistics()
        now["segments rewritten"] = space.rewritten_segments
        now["segments removed"] = space.removed_segments
        now["scrubs"], now["fragments dropped by a scrub"] = scrub.passes, scrub.dropped_fragments
        now["ballast bytes given"] = self._ballast.given_bytes if self._ballast is not None else 0
        return self._transitions + now

    def _die(self, *, power: bool, why: str) -> None:
        self._transitions = self.transitions()
        if self.driver is not None:
            self._observer.dying(self.lane)
            self.driver.keeper.close()
        self.driver = None
        self.life += 1
        self.paused = False
        self._backlog.clear()
        self._batch = None
        self._proven = self._ends[0] if len(self._ends) == _SYNCS_UNTIL_PROVEN else (0, 0)
        self._ends.clear()
        self._scheduled = False
        self.sync_fails = False
        self.shelf.crash(lambda most: self._losses.randint(0, most))
        if power:
            self.disk.power_off()
            self.clock.jump(self._source.uniform(0.0, 5000.0))
        else:
            self.disk.process_died()
        self._observer.died(self.lane, power=power, why=why)

    def pause(self) -> None:
        self.paused = self.driver is not None

    def resume(self) -> None:
        """What came meanwhile is handled now, in order."""
        self.paused = False
        backlog, self._backlog = self._backlog, []
        for action, arguments in backlog:
            self._guarded(self.life, action, arguments)

    # -- inputs ----------------------------------------------------------------------------------

    def after(self, delay: float, action: Action, *arguments: Any) -> None:
        """Something happens to this life of the machine, if it lasts so long."""
        self._events.after(delay, self._guarded, self.life, action, arguments)

    def do(self, action: Action, *arguments: Any) -> None:
        """As `after`, at once."""
        self._guarded(self.life, action, arguments)

    def _guarded(self, life: int, action: Action, arguments: tuple[Any, ...]) -> None:
        if life != self.life or self.driver is None:
            return
        if self.paused:
            self._backlog.append((action, arguments))
            return
        try:
            action(*arguments)
        except FailedRead as error:
            raise Violation("reads", f"n{self.lane} ends for a failed read: {error}") from error
        except OSError as error:  # production ends the process, too
            self.kill(power=False, why=str(error))

    def deliver(self, sender: int, frame: Frame) -> None:
        self.do(self._on_frame, sender, frame)

    def _on_frame(self, sender: int, frame: Frame) -> None:
        assert self.driver is not None
        if self.driver.on_messages(sender, frame):
            self.wake()

    def call(self, action: Callable[[Driver], None]) -> None:
        """A caller reaches the driver; a turn follows."""
        self.do(self._call, action)

    def _call(self, action: Callable[[Driver], None]) -> None:
        assert self.driver is not None
        action(self.driver)
        self.wake()

    def wake(self) -> None:
        if not self._scheduled:
            self._scheduled = True
            self.after(self.options.turn, self._turn)

    def _turn(self) -> None:
        self._scheduled = False
        self._take_turn()

    def _on_timer(self) -> None:
        self.after(self.options.timer / self.clock.rate, self._on_timer)
        self._take_turn(hurried=False)

    def _take_turn(self, *, hurried: bool = True) -> None:
        driver = self.driver
        assert driver is not None
        driver.turn(hurried)
        if driver.wake_at < inf:
            delay = max(driver.wake_at - self.clock(), WAKE_SECONDS_MIN)
            self.after(delay / self.clock.rate, self.wake)
            driver.wake_at = inf
        self._maybe_install()

    # -- the driver's link and flusher -----------------------------------------------------------

    def send(self, lane: int, header: bytes, blobs: Sequence[Buffer] = ()) -> bool:
        return self._observer.transmit(self.lane, lane, header, blobs)

    def _start_batch(self, batch: GroupCommit) -> bool:
        assert self._batch is None, "one batch at a time"
        self._batch = batch
        usual = self.options.sync * (0.5 + 0.5 * self._source.expovariate(1.0))
        # Not `after`: a sync under way ends even if the process is stopped meanwhile.
        hangs, self.sync_hangs = self.sync_hangs, 0.0
        self._events.after(usual * self.sync_factor + hangs, self._sync, self.life, batch)
        return False

    def _sync(self, life: int, batch: GroupCommit) -> None:
        if life != self.life or self.driver is None:
            return
        if self.sync_fails:
            self.sync_fails = False
            self.disk.fail_after(self._source.randrange(3), OSError(5, "simulated sync error"))
        try:
            batch.run()
        except OSError as error:
            self._batch = None
            self._die(power=False, why=str(error))
            return
        self._observer.synced(self.lane, batch.sequence)
        # Between the sync and its announcement lies a moment at which the node may die.
        self.after(self.options.turn, self._flushed, batch)

    def _flushed(self, batch: GroupCommit) -> None:
        assert self.driver is not None
        self._batch = None
        self.driver.flushed(batch)
        log = self.driver.log
        self._ends.append((log.last_segment, log.segment_size(log.last_segment)))
        self._take_turn()

    def _follow_members(self, driver: Driver) -> None:
        """As `racos.node.node` does: it talks to those that are members now, and ends if it is none
        any more."""
        members = driver.store.members.members
        if members.changes > self.known.changes:
            old, self.known = self.known, members
            for lane, before in enumerate(old.positions):
                if lane != self.lane and before != members.positions[lane]:
                    self._observer.acquainted(self.lane, lane)
        if driver.is_removed:
            self.is_away = True
            self.kill(power=False, why="was removed")

    def _maybe_install(self) -> None:
        """Begin a new life on the state that the node took from another one, if it did."""
        if self.driver is not None:
            self._follow_members(self.driver)
        driver = self.driver
        if self._is_silent and driver is not None and isinstance(driver.replica, Replica):
            memory = driver.replica.vow.memory
            if memory.kept:
                self._is_silent = False
                self._observer.recovered(self.lane, memory.upto)
        if driver is not None and driver.staged is not None:
            assert isinstance(driver.staged, MemoryShelf)
            old, self.shelf = self.shelf, driver.staged
            self.installed += 1
            driver.leave()
            driver.stop(RequestTimedOut())
            self.kill(power=False, why="took a state")
            old.close()
