"""Tells while a member runs that its next start would find files gone or damaged.

Else such members add up unseen, and one power cut takes the quorum. The member does not end for it:
what has removed its files may have removed the others' too, and then the last copies are those that
it has open.
"""

import logging
import threading
from contextlib import suppress
from math import inf
from pathlib import Path
from typing import Final

from racos.node.log.records import LogReader
from racos.storage.ballast import Ballast
from racos.storage.index import Index
from racos.storage.inventory import IndexFiles, faults_of_log, gone_segments
from racos.storage.log import Log

LOOK_SECONDS = 5.0
_SHARE: Final = 1 / 8  # of the scrubber's rate, at which the files of the index are read
_NAMED_MAX: Final = 10  # faults in the log, of one look

_logger = logging.getLogger(__name__)


class Inspection:
    """Of one open log and index. Each look has a thread: the disk may hang."""

    def __init__(self, log: Log, index: Index, ballast: Ballast, scrub_rate: int) -> None:
        self._ballast = ballast
        self._log = log
        self._index = index
        self._rate = _SHARE * scrub_rate
        self._allowance = 0.0  # bytes that this look may still read
        self._files = IndexFiles(index.directory)
        self._closed = threading.Event()
        self._thread: threading.Thread | None = None
        self._due_at = -inf
        self._found: tuple[list[str], list[int]] | None = None  # by a look: faults, gone segments
        self._suspected: set[str] = set()  # by the last one
        self._faults: set[str] = set()  # by the last two

    def is_damaged(self, reading: LogReader) -> bool:
        return bool(self._faults) or any(map(self._log.has, reading.bad_headers))

    def tick(self, now: float, reading: LogReader) -> None:
        if self._found is not None:
            (faults, gone), self._found = self._found, None
            self._confirm(set(faults))
            for number in filter(self._log.has, gone):  # else it was removed meanwhile
                reading.found_gone(number)
        elif now >= self._due_at and not (self._thread and self._thread.is_alive()):
            self._due_at, log = now + LOOK_SECONDS, self._log
            segments = [number for number in log.segments if number < log.durable_segment]
            needed = now, self._index.file_names(), segments, log.is_whole
            self._thread = threading.Thread(None, self._look, "inspection", needed, daemon=True)
            with suppress(RuntimeError):  # no thread is to be had just now
                self._thread.start()

    def _confirm(self, found: set[str]) -> None:
        faults, self._suspected = found & self._suspected, found
        for fault in sorted(faults - self._faults)[:_NAMED_MAX]:
            _logger.error("files.damaged %s; take a backup before this member ends", fault)
        if self._faults and not found:
            _logger.warning("files.sound again")
        if faults or not found:
            self._faults = faults

    def _look(self, now: float, names: list[str], segments: list[int], is_whole: bool) -> None:
        folder = Path(self._log.name(1)).parent
        faults = faults_of_log(folder, is_whole=is_whole) + self._files.faults(names)
        self._found = faults, gone_segments(folder, segments)
        with suppress(OSError):  # the next look may do better
            self._ballast.recount()
        self._allowance = min(self._allowance, 0) + self._rate * LOOK_SECONDS
        while self._allowance > 0 and (size := self._files.read(now)):
            self._allowance -= size
            if self._allowance > 0 and self._closed.wait(size / self._rate):
                return

    def close(self) -> None:
        self._closed.set()
