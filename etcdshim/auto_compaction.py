"""Compacts the store by itself, as `--auto-compaction-mode` and `-retention` say.

Every member keeps count; the one that tools take for the leader compacts, so that it is done once.
The others do if it is overdue: that one may answer and yet be far behind. Where two compact at
once, the second compaction has nothing left to do.
"""

import asyncio
import logging
from collections import deque
from contextlib import suppress
from math import ceil
from typing import Protocol

from etcdshim.backend import Backend
from etcdshim.errors import BackendFailure
from racos.mvcc.command import Compact
from racos.mvcc.errors import Compacted

log = logging.getLogger("racos.compaction")

HOUR = 3600.0
SAMPLES = 10  # of the revision between two compactions by time
LOOK_SECONDS_MIN = 0.1
REVISIONS_SECONDS = 300.0  # between two compactions by revision
# For which the others leave it to the one taken for the leader: two looks, and this.
PATIENCE_SECONDS = 2.0


class Schedule(Protocol):
    """When to compact, and what. `every`: seconds between two looks."""

    every: float

    def due(self, now: float, revision: int) -> int:
        """The revision to compact, or 0. Called at every look with the store's revision."""

    def done(self, now: float, revision: int) -> None:
        """It was compacted."""


class ByTime:
    """Keeps the changes of the last `period` seconds; compacts once an hour, or once a period if
    that is less. Unlike etcdshim.timekeeper it must not heed a clock that is set."""

    def __init__(self, period: float, now: float, revision: int) -> None:
        self._pace = min(period, HOUR)
        self.every = max(self._pace / SAMPLES, LOOK_SECONDS_MIN)
        looks = max(ceil(round(period / self.every, 6)), 1)  # they cover the period, or a bit more
        self._revisions = deque([revision], maxlen=looks)
        self._wait = looks * self.every  # the first time, until there is something old enough
        self._done_at = now
        self._compacted = 0

    def due(self, now: float, revision: int) -> int:
        oldest = self._revisions[0]
        self._revisions.append(revision)
        # A timer may be early by as much as the clock's resolution.
        if now - self._done_at < self._wait - self.every / 2 or oldest == self._compacted:
            return 0
        return oldest

    def done(self, now: float, revision: int) -> None:
        self._done_at = now
        self._compacted = revision
        self._wait = self._pace


class ByRevision:
    """Keeps the last `count` revisions."""

    every = REVISIONS_SECONDS

    def __init__(self, count: int) -> None:
        self._count = count
        self._compacted = 0

    def due(self, _now: float, revision: int) -> int:
        oldest = revision - self._count
        return oldest if oldest > max(self._compacted, 0) else 0

    def done(self, _now: float, revision: int) -> None:
        self._compacted = revision


def schedule_of(seconds: float, revisions: int, now: float, revision: int) -> Schedule | None:
    """For the history that is to be kept, by either measure; None if all of it is."""
    if seconds:
        return ByTime(seconds, now, revision)
    return ByRevision(revisions) if revisions else None


async def compact_by(schedule: Schedule, backend: Backend, stop: asyncio.Event) -> None:
    """Until `stop` is set."""
    loop = asyncio.get_running_loop()
    seen = backend.compact_revision  # when the last one was due
    waited = 0.0  # seconds, for somebody else to compact
    while True:
        with suppress(TimeoutError):
            async with asyncio.timeout(schedule.every):
                await stop.wait()
                return
        revision = schedule.due(loop.time(), backend.revision)
        if not revision or not backend.leader():
            continue
        is_leader = backend.leader() == backend.member_id
        if is_leader or backend.compact_revision == seen:
            if not is_leader and waited < 2 * schedule.every + PATIENCE_SECONDS:
                waited += schedule.every
                continue
            try:
                await backend.propose(backend.gate.own(Compact(revision)))
                log.info("compaction.automatic revision=%d", revision)
            except Compacted:  # somebody did it by hand
                pass
            except BackendFailure as failure:
                log.warning("compaction.failed revision=%d: %s; tried again", revision, failure)
                continue
        schedule.done(loop.time(), revision)
        seen, waited = backend.compact_revision, 0.0
