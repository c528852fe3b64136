"""The alarm NOSPACE, raised and cleared while clients work.

Replicas apply most commands many at a time; each of these ways has to refuse the same ones, from
the same place in the order on. Who would raise the alarm, and why, is no matter here.
"""

import random
from collections.abc import Sequence

from racos.mvcc.command import Alarm, AlarmKind, AlarmSwitch
from racos.node.driver import Driver
from racos.sim.administrator import Unheard
from racos.sim.events import Events
from racos.sim.machine import Machine
from racos.sim.options import Options

# Of no member: the removal of one ends its alarm, and the model knows nothing of members.
_ALARMS = (Alarm(1 << 40, AlarmKind.NOSPACE), Alarm(1 << 41, AlarmKind.NOSPACE))
_RAISED_SHARE = 0.25  # of the switches; writes then go through about half of the time
_CLEAR_SECONDS = 0.1


class NoSpace:
    """Once `stopped` it only clears what it sees, as a dead node's proposal may be decided late."""

    def __init__(self, options: Options, events: Events, machines: Sequence[Machine]) -> None:
        self.stopped = False
        self._every = options.no_space_every
        self._events = events
        self._machines = machines
        self._source = random.Random(f"no space {options.seed}")
        events.after(0.0, self._step)

    def _step(self) -> None:
        self._source.choice(self._machines).call(self._clear if self.stopped else self._switch)
        pause = _CLEAR_SECONDS if self.stopped else self._source.expovariate(1 / self._every)
        self._events.after(pause, self._step)

    def _switch(self, driver: Driver) -> None:
        is_raised = self._source.random() < _RAISED_SHARE
        driver.submit(AlarmSwitch(self._source.choice(_ALARMS), is_raised), Unheard())

    def _clear(self, driver: Driver) -> None:
        for alarm in _ALARMS:
            if alarm in driver.store.alarms.raised:
                driver.submit(AlarmSwitch(alarm, False), Unheard())
