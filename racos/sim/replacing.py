"""A member is removed and another one put in its place, while everything else may fail.

Somebody asks one node after the other, as one does with etcdctl, until both changes are made: an
answer may be lost, and then the question is asked again. The member may be dead, or removed while
it runs. The new one has an empty disk, and an id that nobody had.
"""

import random
from collections.abc import Callable, Sequence

from racos.mvcc.command import Command, Result
from racos.mvcc.members.commands import MemberAdd, MemberRemove, MembersFound
from racos.mvcc.members.errors import MemberExists, MemberNotFound
from racos.sim.administrator import by_root
from racos.sim.events import Events
from racos.sim.machine import Machine

_PAUSE_SECONDS = 0.05  # between two questions
_ANSWER_SECONDS = 1.0  # after which somebody else is asked


class Replacing:
    """The one replacement that is under way, if one is."""

    def __init__(
        self,
        events: Events,
        machines: Sequence[Machine],
        restart: Callable[[int, float], None],
        trace: Callable[[str], None],
    ) -> None:
        self.done = 0
        self._events = events
        self._machines = machines
        self._restart = restart
        self._trace = trace
        self._leaving: Machine | None = None
        self._next_id = 100
        self._steps: list[Command] = []
        self._source = random.Random(0)
        self._question = 0  # number of the last one: late answers to others count as well

    @property
    def active(self) -> bool:
        return self._leaving is not None

    def begin(self, machine: Machine, source: random.Random) -> None:
        self._next_id += 1
        self._trace(f"n{machine.lane} is to be replaced by member {self._next_id}")
        self._leaving, self._source = machine, source
        machine.is_leaving = True
        if source.random() < 0.5:
            machine.is_away = True
            machine.kill(power=source.random() < 0.5, why="gone for good")
        founders = tuple(filter(None, machine.known.positions))
        urls = (f"m{self._next_id}",)
        self._steps = [
            MembersFound(founders),
            MemberRemove(machine.member_id),
            MemberAdd(self._next_id, urls),
        ]
        self._ask()

    def _ask(self) -> None:
        leaving = self._leaving
        if leaving is None:
            return
        if not self._steps:
            self._end(leaving)
            return
        others = [each for each in self._machines if each is not leaving and each.driver]
        if others:
            self._question += 1
            answer = _Answer(self, self._steps[0])
            machine, command = self._source.choice(others), self._steps[0]
            machine.call(lambda driver: driver.submit(by_root(command, driver), answer))
            self._events.after(_ANSWER_SECONDS, self._repeat, self._question)
        else:
            self._events.after(_PAUSE_SECONDS, self._ask)

    def _repeat(self, question: int) -> None:
        if question == self._question:
            self._ask()

    def answered(self, command: Command, error: Exception | None) -> None:
        """A change is made, or was made before; or it has to be asked for again."""
        is_made = error is None or isinstance(error, MemberNotFound | MemberExists)
        if is_made and self._steps and command is self._steps[0]:
            del self._steps[0]
            self._question += 1
            self._events.after(_PAUSE_SECONDS, self._ask)

    def _end(self, machine: Machine) -> None:
        """Both changes are made: the new member starts, and knows what those know that it asks."""
        machine.is_away = True
        machine.kill(power=True, why="replaced")
        newest = max((each.known for each in self._machines), key=lambda known: known.changes)
        machine.succeed(self._next_id, newest)
        machine.is_away = machine.is_leaving = False
        self._leaving = None
        self.done += 1
        self._restart(machine.lane, 0.0)


class _Answer:
    """A driver's reply."""

    def __init__(self, replacing: Replacing, command: Command) -> None:
        self._replacing = replacing
        self._command = command
        self._is_done = False

    def done(self) -> bool:
        return self._is_done

    def set_result(self, _result: Result) -> None:
        self._is_done = True
        self._replacing.answered(self._command, None)

    def set_exception(self, error: Exception) -> None:
        self._is_done = True
        self._replacing.answered(self._command, error)
