"""A bare majority in a world whose members change: while as many are down as may be, and before
any change under way has come to its end, the others serve.

In some worlds one member has been down for long by then, and those go first whom it knows.

Who is a member changes meanwhile, so nothing is asked in advance: whoever is not served in time is
held against the newest table that a running machine knows then.
"""

import random
from collections.abc import Callable, Iterator, Sequence
from typing import TYPE_CHECKING

from racos.core.quorum import Quorum
from racos.mvcc.command import Range
from racos.mvcc.members.table import Members
from racos.sim.clients import Client
from racos.sim.disk import SimDisk
from racos.sim.history import Answer, Call, Outcome
from racos.sim.violation import Violation

if TYPE_CHECKING:
    from racos.node.driver import Driver
    from racos.sim.growing import GrowingMachine, GrowingWorld

_POLL_SECONDS = 0.05
_ABSENCE_SHARE = 0.5
_ABSENCE_SECONDS = 1.0  # until it begins, at most
_NOTHING = Range(b"l")  # needs no value
_VALUES = Range(b"k", b"l")


def _cannot_help(driver: Driver, position: int) -> bool:
    """Whether it has no history to tell from there on, and a state with a damaged descriptor."""
    catalog = driver.catalog
    is_known = position >= catalog.past.told_from
    if is_known and catalog.chunk(position, driver.frontier).end > position:
        return False
    return any(map(catalog.settled, catalog.reading.damaged))


def is_held_back(drivers: Sequence[Driver]) -> bool:
    """Whether one is behind, and damage keeps all that are ahead from bringing it further."""
    last = min([each.frontier for each in drivers], default=0)
    ahead = [each for each in drivers if each.frontier > last]
    return bool(ahead) and all(_cannot_help(each, last) for each in ahead)


class Probe(Client):
    """Through one machine, each until it is done: a write, a read, and a read of all values."""

    machine: GrowingMachine
    steps = 0  # that are done

    def step(self) -> None:
        if self.stopped or self.open is not None or self.steps == 3:
            return
        if self.machine.driver is None:
            self._plan(_POLL_SECONDS)
        elif self.steps:
            self.read(self.machine, _NOTHING if self.steps == 1 else _VALUES, linearizable=True)
        else:
            self.write(self.machine, self.draw_put(len(self._record.calls)))

    def finish(self, call: Call, outcome: Outcome, answer: Answer) -> None:
        was_open = call.outcome is Outcome.OPEN
        super().finish(call, outcome, answer)
        if was_open:
            self.steps += outcome is Outcome.OK
            self._plan(_POLL_SECONDS)  # a refusal comes at once


class BareMajority:
    """Verifies progress (P-14), and that no value needs more members than are promised (P-7)."""

    def __init__(self, world: GrowingWorld) -> None:
        self._world = world
        self._source = random.Random(f"majority {world.options.seed}")
        self.down: list[GrowingMachine] = []  # and not to be started
        self._has_begun = False
        # Of each generation, by the change that ended it: its votes, and the disks of those that
        # had their memory.
        self._ended: dict[int, tuple[Quorum, list[SimDisk]]] = {}

    def plan_absence(self) -> None:
        if self._source.random() < _ABSENCE_SHARE:
            self._world.events.after(self._source.uniform(0.0, _ABSENCE_SECONDS), self._send_away)

    def _send_away(self) -> None:
        """One with a vote, as soon as the others can do without it."""
        if self._has_begun:
            return
        if voters := self._voters(self._newest()):
            self._stop_if_spare(self._source.choice(voters))
        if not self.down:
            self._world.events.after(_POLL_SECONDS, self._send_away)

    def note_end(self, change: int, quorum: Quorum, members: Members) -> None:
        if change not in self._ended:
            self._ended[change] = quorum, [each.disk for each in self._voters(members)]

    def run(self, run_until: Callable[[float], None]) -> None:
        world, events = self._world, self._world.events
        self._stop_some()
        probes = [self._probe(machine) for machine in world.machines if machine not in self.down]
        world.clients += probes
        end = events.now + world.options.live_within
        while (unserved := list(self._unserved(probes))) and events.now < end:
            run_until(events.now + _POLL_SECONDS)
        if unserved and self._has_majority() and not self._waits_for_values():
            down = [machine.lane for machine in self.down]
            raise Violation("P-14", f"without {down}: {'; '.join(unserved)}: {world.describe()}")
        world.changes["bare majorities"] += bool(self.down) and not unserved
        for probe in probes:
            probe.stopped = True
        self._bring_back()

    def _stop_some(self) -> None:
        """Until one more would be too many."""
        self._has_begun = True
        machines = self._running()
        self._source.shuffle(machines)
        for absent in self._bring_back():
            machines.sort(key=lambda each: not absent.knows(each.member_id))
        for machine in machines:
            self._stop_if_spare(machine)
        if self._world.options.cold:
            for machine in self._running():
                machine.kill(power=True, why="power of all")

    def _stop_if_spare(self, machine: GrowingMachine) -> None:
        self.down.append(machine)
        if self._has_majority():
            machine.kill(power=True, why="the others are a majority")
        else:
            self.down.pop()

    def _bring_back(self) -> list[GrowingMachine]:
        back, self.down = self.down, []
        for machine in back:
            self._world.restart_soon(machine)
        return back

    def _probe(self, machine: GrowingMachine) -> Probe:
        world, options = self._world, self._world.options
        number = options.clients + options.holders + options.nodes + machine.lane
        probe = Probe(number, options, world.events, world.machines, world.record)
        probe.machine = machine
        return probe

    def _unserved(self, probes: Sequence[Probe]) -> Iterator[str]:
        members = self._newest()
        if self._has_values(members):
            steps, serving = 3, {each.id for each in members.positions if each is not None}
        else:  # and nobody is rebuilt without them
            steps, serving = 2, {each.member_id for each in self._voters(members)}
        serving.update(each.occupant.id for each in members.followers if each.wants_vote)
        for probe in probes:
            machine = probe.machine
            if machine.member_id in serving and not machine.is_away and probe.steps < steps:
                what = ("no write", "no read", "not all values")[probe.steps]
                yield f"{what} through n{machine.lane}"

    def _running(self) -> list[GrowingMachine]:
        return [each for each in self._world.machines if not (each.is_away or each in self.down)]

    def _newest(self) -> Members:
        """Not of one that was only told it: without the state it can help nobody to get there."""
        tables = [machine.known for machine in self._running() if not machine.is_new]
        return max(tables, key=lambda known: known.changes, default=Members())

    def _voters(self, members: Members) -> list[GrowingMachine]:
        """Those that run and have their memory, or will know that they have."""
        ids = {each.id for each in members.positions if each is not None}
        running = self._running()
        named = {
            directory
            for machine in running
            if machine.driver is not None
            for directory in machine.driver.succession.kept.directories
        }
        return [each for each in running if each.member_id in ids and each.remembers(named)]

    def _has_majority(self) -> bool:
        members = self._newest()
        return len(self._voters(members)) > len(members.positions) // 2

    def _waits_for_values(self) -> bool:
        """For a guard, and so for all later writes, or for a state of which a descriptor is
        damaged; with more disks missing than is promised."""
        drivers = [each.driver for each in self._running() if each.driver is not None]
        waits = any(each.applier.stuck for each in drivers) or is_held_back(drivers)
        return waits and not self._has_values(self._newest())

    def _has_values(self, members: Members) -> bool:
        """Whether of each generation that values may be of, all disks but f are there and sound."""
        sound = [each.disk for each in self._running() if not each.is_harmed]
        votes = Quorum.of(len(members.positions))
        generations = [(votes, [each.disk for each in self._voters(members)])]
        if members.recoding:  # none is noted if all who ended it have died just then
            generations.append(self._ended.get(members.recoding, (votes, [])))
        return all(
            sum(disk in sound for disk in disks) >= quorum.answers for quorum, disks in generations
        )
