"""Worlds in which members come and go, and with them the number of those with a vote.

There are `options.nodes` machines. One of them, or three, found the cluster; the others join it and
leave it again, while everything else may fail. Each machine numbers its peers by the table of
members that it knows, as processes do, and goes from one generation of the agreement to the next
when it has come as far (racos.core.generations). One that is called by a member of which it has not
heard takes that one for a guide (racos.node.growth.guides); all are of the same cluster here.

Where disks rot or are lost, that is on one member at a time. There are three votes at least then,
and nobody leaves unless the others can do without that disk as well.

Verified as in other worlds: what is said, voted and decided, in each generation by itself; that the
order of commands explains every answer; watches; equal states; progress after the heal, first of a
bare majority (racos.sim.majority).

Not verified here: which fragments lie where (racos.sim.checks.durability); instead all values are
read in the end, by every member.
"""

import random
from collections import Counter
from collections.abc import Callable, Container, Iterator, Sequence
from functools import partial
from itertools import permutations
from pathlib import Path
from struct import Struct
from typing import Any, cast

from racos.core.config import Config
from racos.core.messages import Buffer, Message, Payload, Record
from racos.core.quorum import Quorum
from racos.core.replica import Replica
from racos.mvcc.command import Command, Recode, Result, unsigned
from racos.mvcc.members.commands import (
    MemberAdd,
    MemberCommand,
    MemberJoin,
    MemberLeave,
    MembersFound,
)
from racos.mvcc.members.errors import MemberError, MemberExists, MemberNotFound
from racos.mvcc.members.table import Members
from racos.node.driver import Driver
from racos.node.growth.guests import PEERS_MAX
from racos.node.growth.succession import settle_vow, standing
from racos.node.growth.takeover import take_over
from racos.node.requests import batch_codec as batches
from racos.sim.administrator import by_root
from racos.sim.checks.agreement import Agreement
from racos.sim.disk import SimDisk
from racos.sim.machine import SECRET, Machine
from racos.sim.majority import BareMajority
from racos.sim.network import Frame
from racos.sim.options import Options
from racos.sim.violation import Violation
from racos.sim.world import World
from racos.storage.log import Log
from racos.storage.vow import VowFile, Written, write_vow

FOUNDERS = (1, 1, 3, 2, 4)  # drawn by each seed
STURDY_FOUNDERS = (3, 3, 4, 5)  # where disks are harmed
CHANGE_SECONDS = 0.5  # mean time between two wishes to change the members
ANSWER_SECONDS = 1.0  # after which somebody else is asked
STABLE_SECONDS = 40.0  # after the heal, until nothing is under way
_LOOK_SECONDS = 0.05
_GUIDE_CHANCE = 0.1  # at each look: sooner than in a process, so that it meets more of the rest
# The members between which a frame goes: a connection is between members, not between machines.
_IDS = Struct("<QQ")


class GrowingMachine(Machine):
    """`lane` is its number in this world; its lane in the agreement is the driver's."""

    world: GrowingWorld
    generation = 0  # as somebody told it
    guides: tuple[int, ...] = ()  # their ids; of this life
    _vow: VowFile | None = None  # of its present disk

    def begin(self, world: GrowingWorld, *, is_founder: bool) -> None:
        self.world = world
        self.is_away = not is_founder
        if is_founder:
            write_vow(self.disk, Written(self.lane + 1, fresh=False, kept=True, upto=-1))

    def start(self, steps_left: int | None = None) -> None:
        if self.is_away:
            return
        self.guides = ()
        super().start(steps_left)
        if self.has_refused:  # all members are needed in the end: as `racos recover` does
            self.has_refused = False
            self._lose_disk(aside=True)
            super().start(steps_left)

    def _lose_disk(self, *, aside: bool) -> None:
        super()._lose_disk(aside=aside)
        self.rotten.clear()
        self._vow = None

    @property
    def is_harmed(self) -> bool:
        return bool(self.rotten) or self.is_lost

    def remembers(self, named: Container[tuple[int, int]]) -> bool:
        """Whether it knows all that it has said. `named`: directories that were given a vote."""
        if self.harm or self._is_damaged or self._vow is None:
            return False
        vow = self._vow.written
        return vow.kept or (self.member_id, vow.nonce) in named

    def join(self, member_id: int, told: GrowingMachine) -> None:
        """It is a new member now, on an empty disk, and knows what another one does."""
        self.member_id, self.known, self.generation = member_id, told.known, told.generation
        self._lose_disk(aside=True)
        self._is_silent, self.harm = False, ""  # it had nothing to lose
        self.is_away = False

    def knows(self, member_id: int) -> bool:
        """As a member."""
        return any(each is not None and each.id == member_id for each in self.known.everyone)

    def _peers(self) -> list[int | None]:
        return [*[each and each.id for each in self.known.everyone], *self.guides]

    def peer(self, member_id: int) -> int | None:
        """That member's number among the peers here."""
        peers = self._peers()
        return peers.index(member_id) if member_id in peers else None

    def may_be_guided_by(self, other: GrowingMachine) -> bool:
        """Whether that one calls it in vain, and knows more."""
        return (
            other.known.changes > self.known.changes
            and other.knows(self.member_id)
            and self.peer(other.member_id) is None
            and other.member_id not in self.known.removed
            and len(self._peers()) < PEERS_MAX
        )

    def _dismiss_guides(self, driver: Driver) -> None:
        """Before the peers get other numbers."""
        for number in range(len(self.known.everyone), len(self._peers())):
            driver.on_down(number)
            driver.hellos.pop(number, None)
        self.guides = ()

    def talks_to(self, lane: int, member_id: int) -> bool:
        del lane
        return self.peer(member_id) is not None

    def send(self, lane: int, header: bytes, blobs: Sequence[Buffer] = ()) -> bool:
        peers = self._peers()
        member_id = peers[lane] if lane < len(peers) else None
        machine = None if member_id is None else self.world.machine_of(member_id)
        if machine is None or machine is self:
            return False
        ids = _IDS.pack(self.member_id, machine.member_id)
        return self.world.transmit(self.lane, machine.lane, ids + header, blobs)

    def _stands(self, vow: VowFile | None) -> tuple[Quorum, int]:
        told = Quorum.of(len(self.known.positions))
        if vow is not None:
            settle_vow(self.shelf, vow, told, self.member_id)
        number = self.peer(self.member_id)
        lane = told.total if number is None else number
        stands = standing(self.shelf, told, lane, self.member_id, self.generation)
        self.is_new = stands.is_new
        return stands.quorum, stands.lane

    def _make_driver(self, log: Log, vow: VowFile | None) -> Driver:
        self._vow = vow
        driver = super()._make_driver(log, vow)
        if not self.is_new:
            self.generation = driver.generation
        return driver

    def _on_frame(self, sender: int, frame: Frame) -> None:
        member_id = self.world.machines[sender].member_id
        driver, number = self.driver, self.peer(member_id)
        assert driver is not None
        header, blobs = cast("tuple[bytes, list[bytes]]", frame)
        if (
            number is not None
            and header.startswith(_IDS.pack(member_id, self.member_id))
            and driver.on_frame(number, header[_IDS.size :], blobs)
        ):
            self.wake()

    def _maybe_install(self) -> None:
        driver = self.driver
        if driver is not None and driver.succession.is_over:
            self._succeed(driver)
        else:
            super()._maybe_install()

    def _succeed(self, old: Driver) -> None:
        """As `racos.node.node` does: another driver on the same log and index."""
        self._dismiss_guides(old)
        before, self.known = self.known, old.store.members.members
        self.world.majority.note_end(self.known.recoding, old.quorum, before)
        peers = {
            number: now
            for number, occupant in enumerate(before.everyone)
            if occupant is not None and (now := self.peer(occupant.id)) is not None
        }
        new = self._make_driver(old.log, old.vow_file)
        self._transitions = self.transitions()
        take_over(new, old, peers)
        self.driver = new
        self.world.renumbered(self)

    def _follow_members(self, driver: Driver) -> None:
        members = driver.store.members.members
        if members.changes > self.known.changes and not driver.succession.is_closing:
            self._dismiss_guides(driver)
            self.known = members
            self.world.renumbered(self)
        if driver.is_removed or self.world.was_dismissed(self):
            self.is_away = True
            self.kill(power=False, why="was removed")


class GrowingWorld(World):
    """See above. What counts by lane there counts by machine here."""

    machines: list[GrowingMachine]  # type: ignore[assignment]

    def __init__(self, options: Options, *arguments: Any) -> None:
        self._wishes = random.Random(f"growing {options.seed}")
        self._calls = random.Random(f"guides {options.seed}")
        self._harms = any(map(options.on, ("rot", "wipe", "damage")))
        founders = self._wishes.choice(STURDY_FOUNDERS if self._harms else FOUNDERS)
        self._founders = min(founders, options.nodes)
        super().__init__(options, *arguments)
        self.agreement = cast("Agreement", Generational(self))
        self.durability = cast("Any", Unchecked())
        self.lanes = cast("Any", Unchecked())
        told = self.late.wrote
        self.late.wrote = lambda lane, records: told(  # type: ignore[method-assign]
            self.lane_of(lane), records
        )
        self.network._decode = lambda header, blobs: cast(  # type: ignore[method-assign]
            "Frame", (header, [bytes(blob) for blob in blobs])
        )
        self.changes: Counter[str] = Counter()
        self.majority = BareMajority(self)
        self._next_id = 100
        self._is_calm = False
        self._asked: tuple[GrowingMachine | None, Command] | None = None
        self.faults.may_harm = self._may_harm
        self.events.after(CHANGE_SECONDS, self._wish)
        if not self._harms:  # else no change would be made meanwhile
            self.majority.plan_absence()

    def _make_machine(self, lane: int, folder: Path | None) -> Machine:
        founding = Quorum.of(self._founders)
        machine = GrowingMachine(self.options, lane, founding, self.events, self, folder)
        machine.disk = SimDisk(random.Random(f"disk {lane} {self.options.seed}"))
        machine.begin(self, is_founder=lane < self._founders)
        return machine

    def machine_of(self, member_id: int) -> GrowingMachine | None:
        return next((each for each in self.machines if each.member_id == member_id), None)

    def lane_of(self, number: int) -> int:
        """Of that machine, in the agreement that it takes part in now."""
        driver = self.machines[number].driver
        return driver.me if driver is not None and driver.votes else -1

    # -- members -----------------------------------------------------------------------------------

    def newest(self) -> Members:
        return max([machine.known for machine in self.machines], key=lambda known: known.changes)

    def was_dismissed(self, machine: GrowingMachine) -> bool:
        """Whether somebody whom it reaches knows that it has left."""
        return any(
            machine.member_id in other.known.removed
            and other.driver is not None
            and (self._is_calm or self._wishes.random() < 0.2)
            for other in self.machines
        )

    def renumbered(self, machine: GrowingMachine) -> None:
        """It knows other members now: its connections are new ones."""
        self._say(f"n{machine.lane} knows {[each and each.id for each in machine.known.everyone]}")
        for other in self.machines:
            if other is not machine:
                self.network.reset(machine.lane, other.lane)

    def _find_guides(self) -> None:
        running = [each for each in self.machines if each.driver is not None and not each.paused]
        for machine, other in permutations(running, 2):
            if machine.may_be_guided_by(other) and self._calls.random() < _GUIDE_CHANCE:
                self._say(f"n{machine.lane} takes n{other.lane} for a guide")
                machine.guides += (other.member_id,)
                self.changes["guides"] += 1
                self.network.reset(machine.lane, other.lane)

    def _are_acquainted(self, one: int, other: int) -> bool:
        a, b = self.machines[one], self.machines[other]
        return a.peer(b.member_id) is not None and b.peer(a.member_id) is not None

    def _tell_up(self, whom: int, about: int) -> None:
        self._tell(whom, about, Driver.on_up)

    def _tell(self, whom: int, about: int, what: Callable[[Driver, int], None]) -> None:
        if self._are_acquainted(whom, about):
            number = self.machines[whom].peer(self.machines[about].member_id)
            assert number is not None
            self.machines[whom].call(lambda driver: what(driver, number))

    def _tell_down(self, whom: int, about: int) -> None:
        number = self.machines[whom].peer(self.machines[about].member_id)
        if number is not None:
            self.machines[whom].call(lambda driver: driver.on_down(number))

    def _wish(self) -> None:
        """Somebody wants one member more, or one less."""
        if self._is_calm:
            return
        self.events.after(self._wishes.expovariate(1 / CHANGE_SECONDS), self._wish)
        if self._asked is not None:
            return
        free = [each for each in self.machines if each.is_away and each.driver is None]
        members = self.newest()
        if self._harms and members.leaving:
            return  # a free place, a new member without memory and a lost disk would be three
        voters = [each.id for each in members.positions if each is not None]
        if free and self._wishes.random() < 0.6:
            machine = self._wishes.choice(free)
            self._next_id += 1
            id_, urls = self._next_id, (f"m{self._next_id}",)
            is_full = None not in members.positions
            self._ask(machine, MemberJoin(id_, urls, True) if is_full else MemberAdd(id_, urls))
        elif len(voters) > 1:
            leaving = self._wishes.choice(voters)
            if self._may_leave(leaving):
                self._ask(None, MemberLeave(leaving))
        elif len(members.positions) == 1 and any(each.wants_vote for each in members.followers):
            self._ask(None, MemberLeave(voters[0], hands_over=True))

    def _may_leave(self, id_: int) -> bool:
        """As the API asks: enough others answer."""
        if not self._can_spare(id_):
            return False
        for machine in self.machines:
            driver = machine.driver
            if driver is not None and _speaks(driver) and machine.member_id != id_:
                number = machine.peer(id_)
                there = driver.taking_part(machine.clock())
                live = there & ~(0 if number is None else 1 << number)
                is_pair = driver.quorum.total == there.bit_count() == 2
                if is_pair or live.bit_count() >= driver.quorum.answers:
                    return True
        return False

    def _ask(self, joining: GrowingMachine | None, command: Command) -> None:
        self._asked = joining, command
        ready = [each for each in self.machines if each.driver is not None and each.driver.votes]
        if not ready:
            self.events.after(_LOOK_SECONDS, self._ask_again, joining, command)
            return
        if isinstance(command, MemberLeave) and not (
            command.hands_over or self._may_leave(command.id)
        ):
            self._asked = None  # somebody else has gone since
            return
        machine = self._wishes.choice(ready)
        found = MembersFound(tuple([each for each in machine.known.positions if each is not None]))
        answer = _Answer(partial(self.answered, joining, command))

        def change(driver: Driver) -> None:
            driver.submit(by_root(command, driver), answer)

        def go_on(error: Exception | None) -> None:
            """As the API does: a table without its founders would have no votes."""
            if error is None:
                machine.after(0.0, machine.call, change)

        machine.call(lambda driver: driver.submit(found, _Answer(go_on)))
        self.events.after(ANSWER_SECONDS, self._ask_again, joining, command)

    def _ask_again(self, joining: GrowingMachine | None, command: Command) -> None:
        if self._asked == (joining, command):
            self._ask(joining, command)

    def answered(
        self, joining: GrowingMachine | None, command: Command, error: Exception | None
    ) -> None:
        """A change is made, or was made before, or cannot be made; else it is asked for again."""
        if self._asked != (joining, command):
            return
        is_made = error is None or isinstance(error, MemberNotFound | MemberExists)
        if is_made and joining is not None:
            self._asked = None
            assert isinstance(command, MemberAdd | MemberJoin)
            known = [
                machine
                for machine in self.machines
                if machine.driver is not None and machine.knows(command.id)
            ]
            if not known:  # nobody has applied it yet who could tell
                self.events.after(_LOOK_SECONDS, self.answered, joining, command, error)
                self._asked = joining, command
                return
            self.changes["members added"] += 1
            joining.join(command.id, self._wishes.choice(known))
            self._restart_in(joining.lane, 0.05)
        elif is_made or isinstance(error, MemberError):
            self._asked = None
            self.changes["members removed"] += is_made

    # -- disks that rot or are lost ----------------------------------------------------------------

    def _may_harm(self, machine: Machine) -> bool:
        """Whether it is a member, and no other one is harmed."""
        ids = [each.id for each in self.newest().everyone if each is not None]
        others = [each for each in self.machines if each.member_id in ids and each is not machine]
        return machine.member_id in ids and not any(each.is_harmed for each in others)

    def _are_whole(self) -> bool:
        """Whether all who have a vote hold what they should, but for one whose disk is harmed."""
        voters = [each and self.machine_of(each.id) for each in self.newest().positions]
        return all(each and (each.is_harmed or _is_whole(each.driver)) for each in voters)

    def _can_spare(self, id_: int) -> bool:
        """Whether the others can do without one more disk once that member has left."""
        if not self._harms:
            return True
        newest = self.newest()
        staying = [each for each in newest.positions if each and each.id not in newest.leaving]
        if len(newest.positions) < 5 or len([each for each in staying if each.id != id_]) < 3:
            return False
        # It stays until the others have what it holds, or they have all that they should.
        return None in newest.positions or bool(newest.recoding) or self._are_whole()

    # -- the heal ----------------------------------------------------------------------------------

    def _draw_core(self) -> tuple[int, ...]:
        """Everyone who is a member, once nothing is under way any more. Before that, a majority has
        to do without the others."""
        self.faults.stop()
        self.network.calm_down()
        self._is_calm = True
        for client in self.clients:
            client.stopped = True
        for machine in self.machines:
            machine.drain()
            machine.disk.read_error = 0
        self.majority.run(self._run_calmly)
        end = self.events.now + STABLE_SECONDS
        while not self._is_stable():
            if self.events.now > end:
                raise Violation("P-14", f"the members do not settle: {self.describe()}")
            for archivist in self.archivists:
                if archivist.may_fail:  # a real one would end, and not keep old values for ever
                    archivist.end()
            self._run_calmly(self.events.now + 0.1)
        voters = [each.id for each in self.newest().positions if each is not None]
        return tuple(each.lane for each in self.machines if each.member_id in voters)

    def _run_calmly(self, end: float) -> None:
        for machine in self.machines:
            machine.sync_fails, machine.sync_factor, machine.sync_hangs = False, 1.0, 0.0
            machine.clock.set_rate(1.0)
            if machine.paused:
                machine.resume()
        self._run_until(end)

    def restart_soon(self, machine: GrowingMachine) -> None:
        self._restart_in(machine.lane, 0.0)

    def _restart(self, lane: int) -> None:
        if self.machines[lane] not in self.majority.down:
            super()._restart(lane)

    def _is_stable(self) -> bool:
        if self._asked is not None:
            return False
        newest = self.newest()
        alive = [each for each in self.machines if each.driver is not None]
        for machine in self.machines:
            is_member = any(
                each is not None and each.id == machine.member_id for each in newest.everyone
            )
            if is_member != (machine.driver is not None):
                return False
        numbers = {machine.driver.generation for machine in alive if machine.driver is not None}
        # One whose addition was given up, and came about later, was never started.
        started = [each for each in newest.followers if self.machine_of(each.occupant.id)]
        return (
            len(numbers) == 1
            and not (newest.leaving or newest.recoding)
            and newest.positions.count(None) <= len(newest.positions) % 2
            and sum(each.wants_vote for each in started) < min(2, len(newest.positions))
            and all(machine.known.changes == newest.changes for machine in alive)
            and all(_is_done(machine.driver) for machine in alive)
        )

    def describe(self) -> str:
        return "; ".join(
            f"n{machine.lane}=m{machine.member_id} {machine.driver is not None} "
            f"away={machine.is_away} {machine.known} "
            + (
                f"gen={machine.driver.generation} end={machine.driver.succession.end} "
                f"proven={machine.driver.proof.proven} at={machine.driver.frontier} "
                f"due={machine.driver.planner.is_due} old={machine.driver.catalog.has_older_codes} "
                f"silent={machine.driver.silence and machine.driver.silence.progress} "
                f"connected={machine.driver.connected:b} waiting={len(machine.driver.batcher)} "
                f"in_flight={list(machine.driver._in_flight)}"
                if machine.driver
                else ""
            )
            for machine in self.machines
        )

    # -- checkers ----------------------------------------------------------------------------------

    def received(self, lane: int, sender: int, message: Message) -> None:
        driver = self.machines[lane].driver
        if driver is not None:
            self.outcomes.messages += sender != driver.me
            cast("Generational", self.agreement).heard(driver, sender, message)

    def _order(self) -> Iterator[tuple[int, Command]]:
        drivers = [each.driver for each in self.machines if each.driver is not None]
        newest = max(drivers, key=lambda driver: driver.generation)
        for position, descriptor in self.agreement.truth():
            slot = newest.catalog.slot(position)
            for command in batches.decode(descriptor, *slot):
                if not isinstance(unsigned(command), Recode | MemberCommand):
                    yield position, command

    def _judge(self, core: tuple[int, ...]) -> None:
        # Between two generations the table of members changes without a command: states are
        # compared with each other, and not with one that the commands alone would make.
        self.digests.check = _unchecked  # type: ignore[method-assign]
        super()._judge(core)
        self.transitions.counts.update(self.changes)
        generations = max(m.driver.generation for m in self.machines if m.driver is not None)
        self.transitions.counts["generations"] = generations

    def _see(self, lane: int) -> None:
        driver = self.machines[lane].driver
        if driver is not None and not driver.succession.is_closing:
            super()._see(lane)

    def _look(self) -> None:
        self.events.after(_LOOK_SECONDS, self._look)
        self._find_guides()


class Generational:
    """An `Agreement` for each generation."""

    def __init__(self, world: GrowingWorld) -> None:
        self._world = world
        self._of: dict[int, Agreement] = {}

    def at(self, driver: Driver) -> Agreement:
        known = self._of.get(driver.generation)
        if known is None:
            known = self._of[driver.generation] = Agreement(driver.quorum.total, SECRET)
        return known

    def heard(self, driver: Driver, sender: int, message: Message) -> None:
        if isinstance(driver.replica, Replica):
            self.at(driver).received(sender, message)

    def wrote(
        self, lane: int, records: Sequence[Record], applied: Sequence[tuple[int, Payload]]
    ) -> None:
        driver = self._world.machines[lane].driver
        if driver is not None:
            me = driver.me if driver.votes else 100 + lane
            self.at(driver).wrote(me, records, applied)

    def died(self, lane: int) -> None:
        for known in self._of.values():
            for number in (*range(known.total), 100 + lane):
                known.died(number)

    @property
    def applied(self) -> dict[int, bytes]:
        return {key: data for each in self._of.values() for key, data in each.applied.items()}

    @property
    def phases(self) -> dict[int, int]:
        return {key: count for each in self._of.values() for key, count in each.phases.items()}

    def contested(self) -> list[int]:
        return [phase for each in self._of.values() for phase in each.contested()]

    def place(self, position: int) -> int:
        return position

    def truth(self) -> list[tuple[int, bytes]]:
        return sorted(self.applied.items())


class Unchecked:
    """In the place of checkers that count on one number of lanes."""

    configs = (Config(),)
    replayed_records = 0

    def covered(self) -> tuple[int, ...]:
        return ()

    def __getattr__(self, _name: str) -> Any:
        return lambda *_arguments, **_named: None


class _Answer:
    """A driver's reply."""

    def __init__(self, tell: Callable[[Exception | None], None]) -> None:
        self._tell = tell
        self._is_done = False

    def done(self) -> bool:
        return self._is_done

    def set_result(self, _result: Result) -> None:
        self._is_done = True
        self._tell(None)

    def set_exception(self, error: Exception) -> None:
        self._is_done = True
        self._tell(error)


def _unchecked(order: object, values: object) -> None:
    """In the place of a comparison."""


def _speaks(driver: Driver) -> bool:
    return driver.votes and (driver.silence is None or driver.silence.progress is None)


def _is_whole(driver: Driver | None) -> bool:
    if driver is None or not _speaks(driver):
        return False
    return driver.catalog.loaded and not driver.healer.holdings.missing


def _is_done(driver: Driver | None) -> bool:
    assert driver is not None
    is_settled = driver.proof.proven and not driver.succession.end
    return is_settled and (not driver.votes or (_speaks(driver) and driver.recoder.is_done))
