"""Simulated clients that take backups and long lists, slowly, while all else goes on."""

import random
from collections.abc import Generator, Iterator, Sequence
from contextlib import closing
from functools import partial
from itertools import islice

from racos.backup.sorting import Named, Sorting
from racos.errors import Corrupt
from racos.mvcc.command import CodedValue, KeyValue
from racos.mvcc.encoding import decode_records
from racos.node.driver import Driver
from racos.sim.checks.archives import EVERYTHING, Archive
from racos.sim.events import Events
from racos.sim.machine import Machine
from racos.sim.options import Options
from racos.sim.violation import Violation

_STEP_SECONDS = 0.02
_STALL_SHARE = 0.2  # of the steps: then the client takes nothing for longer than the grace lasts
_STEPS = 6  # about so many for each pass through the keys

_Steps = Generator[None]
_Parts = Generator[Sequence[KeyValue]]


class _Barrier:
    """A node catches up before it begins, as in the services."""

    def __init__(self) -> None:
        self.is_passed: bool | None = None

    def done(self) -> bool:
        return self.is_passed is not None

    def set_result(self, _result: None, /) -> None:
        self.is_passed = True

    def set_exception(self, _error: Exception, /) -> None:
        self.is_passed = False


class Archivist:
    """One read at a time. A real one ends at the first value that does not come in time. These ask
    again, so a read that stays `open` after the heal has lost a value for good."""

    def __init__(
        self, number: int, options: Options, events: Events, machines: Sequence[Machine]
    ) -> None:
        self.stopped = False  # it begins no more, and does not stall
        self.archives: list[Archive] = []
        self.open: Archive | None = None
        self._options = options
        self._events = events
        self._machines = machines
        self._source = random.Random(f"archivist {number} {options.seed}")
        self._keepers: list[Driver] = []  # that have heard of the open read in time
        self._keepers_min = 0
        self._steps = self._run()
        events.after(self._source.random(), self._step)

    def end(self) -> None:
        self._steps.close()

    @property
    def may_fail(self) -> bool:
        """Whether the open read misses a value, and more than f nodes have an excuse: they heard of
        it too late, have restarted since, or have a bad disk. While values are coded anew one is
        enough: it may be all that is left of those that had a vote then."""
        keepers = [
            each for each in self._machines if each.driver in self._keepers and not each.rotten
        ]
        has_failed = self.open is not None and self.open.failures > 0
        return has_failed and len(keepers) < self._keepers_min

    def _note_keepers(self, archive: Archive, position: int) -> None:
        """Again and again: an old greeting may come after a newer one."""
        if archive is self.open:
            self._keepers = [
                each for each in self._keepers if each.keeper.long_reads.wanted <= position
            ]
            self._events.after(_STEP_SECONDS, self._note_keepers, archive, position)

    def _step(self) -> None:
        next(self._steps, None)
        self._events.after(_STEP_SECONDS, self._step)

    def _run(self) -> _Steps:
        while not self.stopped:
            machine = self._source.choice(self._machines)
            if machine.driver is not None:
                yield from _on(machine, self._read(machine, machine.driver))
            yield from self._rest(self._source.random() * self._options.grace_seconds)

    def _rest(self, seconds: float) -> Iterator[None]:
        until = self._events.now + seconds
        yield
        while self._events.now < until and not self.stopped:
            yield

    def _read(self, machine: Machine, driver: Driver) -> _Steps:
        barrier = _Barrier()
        machine.call(lambda _: driver.read(barrier))
        while not barrier.done():
            yield
        if not (barrier.is_passed and driver.proof.proven) or self.stopped:
            return
        archive = self._begin(machine, driver)
        parts = _backup(driver) if archive.is_backup else _list(driver)
        try:
            with driver.keeping_values(), closing(parts):
                for part in parts:
                    stalls = self._source.random() < _STALL_SHARE
                    yield from self._rest(1.5 * self._options.grace_seconds * stalls)
                    yield from _load(part, archive, machine)
            archive.is_whole = True
        except Corrupt as error:
            raise Violation("archives", f"{archive}: {error}") from error
        finally:
            self.open = None

    def _begin(self, machine: Machine, driver: Driver) -> Archive:
        store, is_backup = driver.store, self._source.random() < 0.5
        self.open = Archive(machine.lane, is_backup, store.revision, store.compact_revision)
        self.archives.append(self.open)
        self._keepers = [each.driver for each in self._machines if each.driver and not each.is_lost]
        self._keepers_min = self._options.nodes - self._options.faults_max
        if store.members.members.recoding:
            self._keepers_min = max(self._keepers_min, len(self._keepers))
        in_time = self._options.grace_seconds / 2  # clocks may run at double speed
        self._events.after(in_time, self._note_keepers, self.open, driver.frontier)
        return self.open


def _on(machine: Machine, steps: _Steps) -> _Steps:
    """They stand still with that node, and end with its driver."""
    driver = machine.driver
    with closing(steps):
        for _ in steps:
            yield
            while machine.paused:
                yield
            if machine.driver is not driver:
                return


def _list(driver: Driver) -> _Parts:
    kvs = driver.store.range(EVERYTHING).kvs
    count = 1 + len(kvs) // _STEPS
    for start in range(0, len(kvs), count):
        yield kvs[start : start + count]


def _backup(driver: Driver) -> _Parts:
    """As `racos.backup.snapshot` reads a view, in steps that fit a small store."""
    count, sorting = 1 + driver.store.usage.versions // _STEPS, Sorting()
    with closing(driver.store.view()) as view:
        for keys, numbers, records in view.steps(count):
            for kv, number in zip(decode_records(keys, records), numbers, strict=True):
                sorting.add(Named(kv.mod_revision, kv.key, 0, not kv.version, number))
            yield ()
        sorting.finish()
        names = sorting.in_order(view)
        while part := list(islice(names, count)):
            yield view.named([(name.revision, name.key, name.number) for _, name in part])


def _load(part: Sequence[KeyValue], archive: Archive, machine: Machine) -> Iterator[None]:
    wanted = list(dict.fromkeys(kv.value for kv in part if isinstance(kv.value, CodedValue)))
    loaded: dict[CodedValue, bytes] = {}
    while wanted and not loaded:
        outcomes: list[dict[CodedValue, bytes] | Exception] = []
        machine.call(
            partial(Driver.load, values=wanted, done=outcomes.append, background=archive.is_backup)
        )
        yield
        while not outcomes:
            yield
        if isinstance(outcomes[0], Corrupt):
            raise outcomes[0]
        if isinstance(outcomes[0], Exception):
            archive.failures += 1
        else:
            loaded = outcomes[0]
    archive.versions += [
        kv._replace(value=loaded[kv.value]) if isinstance(kv.value, CodedValue) else kv
        for kv in part
    ]
