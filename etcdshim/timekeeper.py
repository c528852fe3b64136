"""Notes which revision is current when, and finds it again (racos.mvcc.timeline).

Once a second this member looks whether something has changed. Only then it asks the others, so that
what it notes was current in the whole cluster; a member at rest stays at rest.

Automatic compaction (etcdshim.auto_compaction) has samples of its own: they go by a clock that
nobody sets, and begin anew with each start, as etcd's rules want it.
"""

import asyncio
import time
from collections.abc import Callable, Iterable
from contextlib import suppress
from datetime import UTC, datetime
from typing import Final, NamedTuple, Protocol

from etcdshim.backend import Backend
from etcdshim.errors import BackendFailure, Code, translate
from etcdshim.rpc.wire import GrpcError
from racos.mvcc.timeline import UNKNOWN, Found, Moment, Timeline, TooEarly, TooLate

LOOK_SECONDS: Final = 1.0
# A member in touch with the others hears of their writes much sooner.
LAG_SECONDS: Final = 0.25
PAUSE_SECONDS: Final = 3 * LOOK_SECONDS  # between two looks: this member may have missed something
STEP_SECONDS: Final = 0.05  # less is how clocks are kept right without being set
THIN_LENGTH: Final = 20_000  # below that, a timeline is not worth thinning

_READS_MAX: Final = 10
_READ_SECONDS: Final = 0.001


class Store(Protocol):
    """Keeps a timeline through restarts (`racos.node.disk.timeline_file.TimelineFile`)."""

    def store(self, timeline: Timeline, new: Iterable[Moment] | None) -> None: ...


class Clock(NamedTuple):
    """Both were read at the same time, in seconds."""

    wall: float
    steady: float  # is never set


def read_clock() -> Clock:
    for _ in range(_READS_MAX):
        before = time.clock_gettime(time.CLOCK_BOOTTIME)
        wall = time.time()
        steady = time.clock_gettime(time.CLOCK_BOOTTIME)
        if steady - before < _READ_SECONDS:  # else this process was held up in between
            break
    return Clock(wall, steady)


class Timekeeper:
    def __init__(
        self,
        backend: Backend,
        timeline: Timeline,
        store: Store,
        clock: Callable[[], Clock] = read_clock,
        error: Callable[[], float] = lambda: UNKNOWN,
    ) -> None:
        self._backend = backend
        self._timeline = timeline
        self._store = store
        self._clock = clock
        self._error = error  # of the wall clock
        self._last = clock()
        self._step = 0.0  # by which the wall clock was set, and the timeline does not know it yet
        self._thin_at = max(THIN_LENGTH, 2 * len(timeline))
        self._is_in_touch = False  # since the others were asked last
        self._lock = asyncio.Lock()

    async def run(self, stop: asyncio.Event) -> None:
        """Until `stop` is set."""
        while not stop.is_set():
            with suppress(*BackendFailure):  # what was missed meanwhile shows as a gap
                await self.look()
            with suppress(TimeoutError):
                async with asyncio.timeout(LOOK_SECONDS):
                    await stop.wait()

    async def look(self, *, closely: bool = False) -> None:
        """Note what is current, if it has changed; `closely`: ask the others in any case. Raises
        what the backend raises."""
        async with self._lock:
            if not closely and (not self._has_leader() or self._stands()):
                return
            self._is_in_touch = False
            asked = self._read().steady
            await self._backend.barrier()
            self._is_in_touch = True
            clock, error = self._read(), self._error()
            if error >= 0:  # what was written since it asked may be missing here
                error += clock.steady - asked
            now = Moment(clock.wall, self._backend.revision, error)
            new = self._timeline.note(now, self._step)
            self._step = 0.0
            if new is None or new:
                await asyncio.to_thread(self._keep, new, now.at, self._backend.compact_revision)

    async def find(self, at: float) -> Found:
        """What was current at a time. Raises GrpcError with what there is instead."""
        try:
            await self.look(closely=True)
        except BackendFailure as failure:
            raise translate(failure) from None
        async with self._lock:
            try:
                found = self._timeline.find(at)
            except TooLate:
                now = text_of(self._clock().wall)
                raise _refusal(f"{text_of(at)} is still to come: here it is {now}") from None
            except TooEarly:
                raise _refusal(f"{text_of(at)} is not known here{self._known()}") from None
            if found.best < self._backend.compact_revision:
                text = f"revision {found.best}, current at {text_of(at)}, is compacted"
                raise _refusal(text + self._known())
            return found

    def _has_leader(self) -> bool:
        if self._backend.leader():
            return True
        self._is_in_touch = False
        return False

    def _stands(self) -> bool:
        now, last = self._read().wall, self._timeline.last
        if not self._is_in_touch or last is None or last.revision != self._backend.revision:
            return False
        return not self._step and self._timeline.stands(now - LAG_SECONDS)

    def _read(self) -> Clock:
        now, last = self._clock(), self._last
        self._last = now
        if now.steady - last.steady > PAUSE_SECONDS:
            self._is_in_touch = False
        step = abs((now.wall - last.wall) - (now.steady - last.steady))
        if step > STEP_SECONDS:
            self._step += step
        return now

    def _keep(self, new: list[Moment] | None, now: float, compacted: int) -> None:
        """In a thread: it may take long, and the disk longer."""
        if len(self._timeline) > self._thin_at:
            self._timeline.thin(now, compacted)
            self._thin_at = max(THIN_LENGTH, 2 * len(self._timeline))
            new = None
        self._store.store(self._timeline, new)

    def _known(self) -> str:
        first = self._timeline.first_from(max(self._backend.compact_revision, 0))
        if first is None:
            return ""
        return f": the first that is known here is revision {first.revision}, {text_of(first.at)}"


def text_of(at: float) -> str:
    """In UTC, to the millisecond."""
    return datetime.fromtimestamp(at, UTC).isoformat(timespec="milliseconds").replace("+00:00", "Z")


def _refusal(text: str) -> GrpcError:
    return GrpcError(int(Code.OUT_OF_RANGE), f"racos: {text}")
