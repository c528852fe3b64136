"""Worlds in which the state of a node goes wrong behind its back, while all else may fail.

A flaw is an entry that no command made, and that changes no answer: so all that is verified in
other worlds is verified here, too, while nodes compare their states, stop writes with the alarm
CORRUPT, and replace what is wrong. There is one flaw at a time; copies of it may spread.

After the heal, in half of the worlds, only a bare majority runs for a while, of which one differs.
Then all come back, and have to end with one state and without an alarm.
"""

import random
from collections.abc import Callable, Container, Iterator, Sequence
from pathlib import Path

from racos.core.messages import Buffer
from racos.mvcc.command import Alarm, AlarmSwitch, PutResult
from racos.mvcc.encoding import ALARMS, SUMS, after, alarm_key, alarm_of
from racos.mvcc.shelf import Shelf
from racos.node.driver import Driver
from racos.node.integrity.comparison import PATIENCE_SECONDS
from racos.node.monitoring.alarms import CHECK_SECONDS, AlarmKeeper, AutoDisarm
from racos.node.requests.applier import Applier
from racos.sim.administrator import Unheard
from racos.sim.checks.alarms import Alarms, Flaws
from racos.sim.checks.state import Digests
from racos.sim.clients import Client
from racos.sim.machine import Machine
from racos.sim.options import Options
from racos.sim.violation import Violation
from racos.sim.world import World

_POLL_SECONDS = 0.1
# Flaws are alarms of kinds that forbid nothing. The sums of the state count one kind; of the other
# only the index knows.
_COUNTED, _UNCOUNTED = 100, 101
_UNCOUNTED_SHARE = 0.25
_ABSENCE_SECONDS = (0.0, 1.0, 4.0)  # in which those are away that could say who is right
_STANDOFF_SHARE = 0.5
_STANDOFF_SECONDS = 2.0  # for which writes are tried in vain


def flaws_of(shelf: Shelf, kinds: Container[int] = (_COUNTED, _UNCOUNTED)) -> Flaws:
    alarms = [alarm_of(entry) for entry in shelf.keys(ALARMS, after(ALARMS))]
    return frozenset([alarm.member for alarm in alarms if alarm.kind in kinds])


class DifferingMachine(Machine):
    """Keeps the alarm as `racos.node.node` does."""

    alarms: Alarms
    _flaws: Flaws = frozenset()  # that its sums count
    _had_flaws = False  # of any kind, in this life
    _keeper: AlarmKeeper

    def _tap(self, driver: Driver) -> None:
        super()._tap(driver)
        self._flaws = flaws_of(self.shelf, (_COUNTED,))
        self._had_flaws = bool(flaws_of(self.shelf))
        self._keeper = AlarmKeeper(
            self.member_id,
            lambda: driver.store.alarms.raised,
            self._switch,
            driver.proof.wants_alarm,
            lambda: False,
            lambda _bytes: True,
            AutoDisarm(wanted=False, quota_bytes=0),
        )

    def _on_timer(self) -> None:
        self._keeper.tick(self.clock())
        super()._on_timer()

    def _switch(self, switch: AlarmSwitch) -> None:
        assert self.driver is not None
        self._note_state()
        self.alarms.proposed(self.lane, switch, self.driver.applier.position)
        self.driver.submit(switch, Unheard())

    def send(self, lane: int, header: bytes, blobs: Sequence[Buffer] = ()) -> bool:
        self._note_state()
        return super().send(lane, header, blobs)

    def _note_state(self) -> None:
        if self.driver is not None:
            self.alarms.had(self.lane, self._flaws, self.driver.applier.position)

    def _check_state(self, report: str) -> None:
        if report.startswith("state.wrong") and not self._had_flaws:
            self.alarms.condemned(self.lane, report)

    def spoil(self, number: int, *, is_counted: bool) -> bool:
        """Whether its state has that flaw now: not if it is in the middle of something."""
        driver = self.driver
        if driver is None or self.paused or driver.applier.waiting:
            return False
        flaw = Alarm(number, _COUNTED if is_counted else _UNCOUNTED)
        if is_counted:
            driver.store.apply(AlarmSwitch(flaw, True))
            driver.applier.note_again()
            if driver.checkpoint.position == driver.applier.position:  # else the open step has it
                driver.store.commit(driver.log.last_sequence)
            self._flaws |= {number}
            self._note_state()
        elif self.shelf.get(SUMS) is None:
            return False  # nothing was written yet that it could contradict
        else:
            self.shelf.put(alarm_key(flaw), b"")
            driver.catalog.dirty = True  # so that it becomes a step
        self._had_flaws = True
        return True


class _SoundDigests(Digests):
    def look(self, lane: int, applier: Applier) -> bool:
        return bool(flaws_of(applier.store.shelf)) or super().look(lane, applier)


class _Probe(Client):
    """Writes through one machine, not often."""

    machine: Machine

    def step(self) -> None:
        if self.stopped or self.open is not None:
            return
        if self.machine.driver is None:
            self._plan(_POLL_SECONDS)
        else:
            self.write(self.machine, self.draw_put(len(self._record.calls)))

    def _pause(self) -> float:
        return _POLL_SECONDS


class DifferingWorld(World):
    """See above."""

    machines: list[DifferingMachine]  # type: ignore[assignment]

    def __init__(self, options: Options, write: Callable[[str], None] | None = None) -> None:
        self.alarms = Alarms(options.nodes // 2 + 1)
        super().__init__(options, write)
        self.digests = _SoundDigests()
        self._chance = random.Random(f"flaws {options.seed}")
        self._flaws = 0  # so far
        self._plan_flaw()

    def _make_machine(self, lane: int, folder: Path | None) -> Machine:
        machine = DifferingMachine(self.options, lane, self.quorum, self.events, self, folder)
        machine.alarms = self.alarms
        return machine

    # -- while anything may fail -----------------------------------------------------------------

    def _plan_flaw(self) -> None:
        self.events.after(self._chance.expovariate(1 / self.options.fault_every), self._strike)

    def _strike(self) -> None:
        if self._core is not None:
            return
        self._plan_flaw()
        odd = self._chance.choice(self.machines)
        if self._spoil(odd, is_counted=self._chance.random() >= _UNCOUNTED_SHARE):
            seconds = self._chance.choice(_ABSENCE_SECONDS)
            for machine in self._send_away(odd) if seconds else ():
                self.events.after(self._chance.uniform(0.5, 1.5) * seconds, self._recall, machine)

    def _spoil(self, machine: DifferingMachine, *, is_counted: bool) -> bool:
        """Unless there is a flaw, or one may be on its way: three kinds of state might stay."""
        receivers = [each.driver.keeper.receiver for each in self.machines if each.driver]
        if any(flaws_of(each.shelf) for each in self.machines) or any(r.active for r in receivers):
            return False
        if not machine.spoil(self._flaws + 1, is_counted=is_counted):
            return False
        self._flaws += 1
        self._say(f"the {'state' if is_counted else 'index'} of n{machine.lane} has a flaw")
        return True

    def _send_away(self, odd: Machine) -> list[DifferingMachine]:
        """So many others that the rest is a bare majority."""
        others = [machine for machine in self.machines if machine is not odd]
        away = self._chance.sample(others, self.options.nodes - self.quorum.majority)
        for machine in away:
            machine.is_away = True
            machine.kill(power=self._chance.random() < 0.5, why="away")
        return away

    def _recall(self, machine: Machine) -> None:
        if self._core is None:
            self._bring_back(machine)

    def _bring_back(self, machine: Machine) -> None:
        machine.is_away = False
        self._restart(machine.lane)

    # -- afterwards ------------------------------------------------------------------------------

    def _draw_core(self) -> tuple[int, ...]:
        return tuple(range(self.options.nodes))

    def _heal(self) -> tuple[int, ...]:
        core = super()._heal()
        self._await_one_state()
        if self._chance.random() < _STANDOFF_SHARE:
            self._stand_off()
            self._await_one_state()
        return core

    def _stand_off(self) -> None:
        """Writes must stop, and not go on again while states differ. They need not differ for
        long: one may have been behind and taken a copy, or a last word has made a majority."""
        odd = self._chance.choice(self.machines)
        if any(each.is_lost for each in self.machines) or not self._spoil(odd, is_counted=True):
            return
        away = self._send_away(odd)
        # An inquiry that was under way may come to nothing, and the next one waits for a word.
        found_within = 2 * (self.options.compare_every + PATIENCE_SECONDS) + CHECK_SECONDS
        self._run_until(self.events.now + found_within)
        first = len(self.record.calls)
        running = [machine for machine in self.machines if machine not in away]
        probes = [self._probe(machine) for machine in running]
        self._run_until(self.events.now + _STANDOFF_SECONDS)
        for probe in probes:
            probe.stopped = True
        if len({flaws_of(machine.shelf) for machine in running}) > 1:
            self.transitions.counts["standoffs"] += 1
            for call in self.record.calls[first:]:
                if isinstance(call.answer, PutResult):
                    raise Violation("alarm", f"no majority agrees, and a write is done: {call}")
        for machine in away:
            self._bring_back(machine)

    def _probe(self, machine: Machine) -> _Probe:
        options = self.options
        number = options.clients + options.holders + options.nodes + machine.lane
        probe = _Probe(number, options, self.events, self.machines, self.record)
        probe.machine = machine
        self.clients.append(probe)
        return probe

    def _await_one_state(self) -> None:
        """If those who could decide need a copy first, the operator does, as the manual says."""
        if not self._do_agree() and self._needs_operator():
            self._decide_by_hand()
        if not self._do_agree():
            raise Violation("P-14", f"after the heal: {'; '.join(self._disputes())}")

    def _needs_operator(self) -> bool:
        """Whether those that need no copy have no majority of equal states."""
        drivers = [machine.driver for machine in self.machines if machine.driver is not None]
        newest = max([driver.applier.position for driver in drivers], default=0)
        floor = min([each.catalog.past.floor for each in drivers if each.frontier >= newest])
        able = [each for each in drivers if each.frontier >= floor and not each.applier.stuck]
        states = [flaws_of(each.shelf) for each in able]
        return max(map(states.count, states), default=0) < self.quorum.majority

    def _decide_by_hand(self) -> None:
        wrong = [machine for machine in self.machines if flaws_of(machine.shelf)]
        self.transitions.counts["disputes decided by hand"] += 1
        for machine in wrong:
            machine.is_away = True
            machine.kill(power=False, why="stopped by the operator")
        self._do_agree()
        for machine in wrong:
            self._bring_back(machine)

    def _do_agree(self) -> bool:
        """Whether all that run do, after some time at most."""
        end = self.events.now + self.options.live_within
        while any(self._disputes()) and self.events.now < end:
            self._run_until(self.events.now + _POLL_SECONDS)
        return not any(self._disputes())

    def _disputes(self) -> Iterator[str]:
        running = [machine for machine in self.machines if not machine.is_away]
        flaws = [flaws_of(machine.shelf) for machine in running]
        if len(set(flaws)) > 1:
            yield f"states have the flaws {list(map(sorted, flaws))}"
        for machine in running:
            driver = machine.driver
            if driver is None or driver.proof.wants_alarm() is not False:
                yield f"n{machine.lane} is in doubt"
            elif driver.store.alarms.corrupt or driver.keeper.receiver.active:
                yield f"n{machine.lane} has the alarm, or takes a state"
            elif driver._in_flight or driver.batcher.commands or driver.batcher.ready:
                yield f"n{machine.lane} has proposals, of which one may raise the alarm late"

    def _judge(self, core: tuple[int, ...]) -> None:
        super()._judge(core)
        if disputes := "; ".join(self._disputes()):
            raise Violation("alarm", f"all had agreed, and in the end {disputes}")
        counts = self.transitions.counts
        counts["alarms raised"] = self.alarms.check(self._order())
        counts["flaws"] = self._flaws
        counts["flaws that won"] = bool(flaws_of(self.machines[0].shelf))
        reports = [text for machine in self.machines for text in machine.reports]
        counts["states found wrong"] = sum([text.startswith("state.wrong") for text in reports])
