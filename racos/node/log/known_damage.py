"""Damage that a running member has found is not to be met by its next start.

A start that meets damage gives up the whole log, and it reads the last segments. So a segment that
is known to be damaged is ended early. A start skips it once the index has applied, durably, a batch
behind all that the segment speaks about; in a cluster that nobody writes to, an empty one.
"""

from collections.abc import Callable
from typing import Final

from racos.mvcc.command import Command, LeaseRenew
from racos.node.common import Common
from racos.node.log.index_step import IndexStep
from racos.node.log.records import LogReader
from racos.node.log.retention import Retention
from racos.node.log.writer import LogWriter
from racos.node.requests.batcher import Reply, Unheard

END_SECONDS: Final = 60.0  # between two early ends: a disk that spoils all must not fill with them
_PAUSE_SECONDS: Final = 0.1  # before the first empty write; doubles, up to END_SECONDS
_NOTHING: Final = LeaseRenew(())  # changes nothing, needs no user, and every version knows it


class KnownDamage:
    """One per driver whose log forgets."""

    __slots__ = (
        "_common",
        "_left",
        "_may_end_at",
        "_pause",
        "_reading",
        "_retention",
        "_step",
        "_submit",
        "_write_at",
        "_writer",
    )

    def __init__(
        self,
        common: Common,
        reading: LogReader,
        retention: Retention,
        writer: LogWriter,
        submit: Callable[[Command, Reply], None],
    ) -> None:
        self._common = common
        self._reading = reading
        self._retention = retention
        self._writer = writer
        self._submit = submit
        self._left = 0  # the last damaged segment that a start is known to skip
        self._step: IndexStep | None = None  # which says so, on its way to the disk
        self._may_end_at = self._write_at = 0.0
        self._pause = _PAUSE_SECONDS

    def tick(self, now: float) -> None:
        """Call it when the index has no open step, and the disk has room."""
        if self._step is not None and self._step.is_durable():
            self._step = None
        bad, log = self._reading.bad_segment, self._common.log
        if bad <= self._left:
            return
        if bad == log.last_segment:
            self._end(now)
        elif bad >= self._retention.start:
            self._write(now)
        else:
            self._left, self._pause = bad, _PAUSE_SECONDS
            self._common.shelf.commit(log.last_sequence)
            self._step = IndexStep(self._common.shelf, log, log.last_sequence)

    def _end(self, now: float) -> None:
        if now < self._may_end_at:
            return
        self._may_end_at, self._write_at = now + END_SECONDS, now + self._pause
        log = self._common.log
        self._common.report(f"log.ended segment={log.last_segment}: no start is to need it")
        log.end_segment()
        self._writer.reserve_again()

    def _write(self, now: float) -> None:
        """Ever more rarely: there may be no quorum, or this member may not write."""
        if now >= self._write_at:
            self._pause = min(2 * self._pause, END_SECONDS)
            self._write_at = now + self._pause
            self._submit(_NOTHING, Unheard())
