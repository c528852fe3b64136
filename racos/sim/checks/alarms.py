"""What members conclude from comparing their states, against the states that they really had."""

from collections import defaultdict
from collections.abc import Iterable
from typing import NamedTuple

from racos.mvcc.command import AlarmKind, AlarmSwitch, Command
from racos.sim.violation import Violation

type Flaws = frozenset[int]  # by which a state differs from the one that the order makes
type Reached = dict[Flaws, dict[int, int]]  # how far each node has come with such a state


class _Ending(NamedTuple):
    """A node has proposed to end the alarm."""

    lane: int
    position: int  # all below it was applied there
    reached: Reached


class Alarms:
    """Verifies:

    - a node whose state has no flaw is called wrong only if a majority had one and the same flaw,
      as it has after copies were made of it;
    - the alarm CORRUPT is raised only if states have differed;
    - a node proposes to end it only after a majority has had equal states that include it.

    Not verified: that it is raised only where no majority agrees (the others may just be slow),
    and how soon anything is found out while faults go on.
    """

    def __init__(self, majority: int) -> None:
        self._majority = majority
        self._reached: Reached = defaultdict(dict)
        self._endings: list[_Ending] = []

    def had(self, lane: int, flaws: Flaws, position: int) -> None:
        """That node's state, with all below `position` applied, when it may have told of it."""
        positions = self._reached[flaws]
        positions[lane] = max(position, positions.get(lane, 0))

    def condemned(self, lane: int, report: str) -> None:
        """A node that has had no flaw in this life has found itself wrong."""
        if not any(flaws and len(had) >= self._majority for flaws, had in self._reached.items()):
            raise Violation("alarm", f"n{lane}, which is right, reports {report}")

    def proposed(self, lane: int, switch: AlarmSwitch, position: int) -> None:
        if not switch.on:
            reached = {flaws: dict(positions) for flaws, positions in self._reached.items()}
            self._endings.append(_Ending(lane, position, reached))
        elif not any(self._reached):
            raise Violation("alarm", f"n{lane} raises it, and no state has ever differed")

    def check(self, order: Iterable[tuple[int, Command]]) -> int:
        """`order`: all commands, each with its batch's place. Returns how often it was raised."""
        raised: list[int] = []
        is_raised = False
        for place, command in order:
            if not isinstance(command, AlarmSwitch) or command.alarm.kind != AlarmKind.CORRUPT:
                continue
            if command.on != is_raised:
                is_raised = command.on
                raised += [place] * is_raised
        for lane, position, reached in self._endings:
            since = max([place for place in raised if place < position], default=position)
            agreeing = [sum([at > since for at in had.values()]) for had in reached.values()]
            if max(agreeing, default=0) < self._majority:
                text = f"n{lane} ends that of slot {since}, and no majority has agreed since"
                raise Violation("alarm", text)
        return len(raised)
