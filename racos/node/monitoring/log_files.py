"""Files of the log: one that others may move away, or one that is replaced when it is full.

The latter is etcd's `--enable-log-rotation`:
`racos.log` becomes `racos-2026-01-31T12-00-00.000.log`. What is too old or too much is removed, and
the rest compressed, in a thread of its own: nobody waits for that.
"""

import gzip
import logging
import os
import re
import shutil
import sys
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from logging.handlers import BaseRotatingHandler, WatchedFileHandler
from pathlib import Path
from threading import Thread

from racos.node.settings.logs import Rotation
from racos.paths import exists

__all__ = ["PlainFile", "RotatingFile"]

_MIB = 1024 * 1024
_DAYS_MAX = 365_000  # further back than dates go with ease
_TIME = "%Y-%m-%dT%H-%M-%S."  # and milliseconds
_MOMENT = r"-(\d{4}-\d\d-\d\dT\d\d-\d\d-\d\d)\.\d{3}"


class _Troubled(logging.FileHandler):
    """Tells on stderr, once, that lines are lost."""

    _has_told = False

    def handleError(self, record: logging.LogRecord) -> None:  # noqa: ARG002, N802
        if not self._has_told:
            self._has_told = True
            error = sys.exc_info()[1]
            reason = error.strerror if isinstance(error, OSError) else error
            told = f"racos: the log cannot be written: {self.baseFilename}: {reason}"
            print(told, file=sys.stderr)


class PlainFile(_Troubled, WatchedFileHandler):
    """Goes on in a new file when another program has moved this one away."""

    def __init__(self, path: str) -> None:
        super().__init__(path, encoding="utf-8")

    def emit(self, record: logging.LogRecord) -> None:
        try:
            super().emit(record)
        except OSError:  # there can be no new file: whoever logs must not suffer
            self.handleError(record)


class RotatingFile(_Troubled, BaseRotatingHandler):
    def __init__(self, path: str, rotation: Rotation) -> None:
        super().__init__(path, "a", encoding="utf-8")
        self._path = Path(self.baseFilename)
        self._rotation = rotation
        self._tidying: Thread | None = None

    def shouldRollover(self, record: logging.LogRecord) -> bool:  # noqa: N802 (logging's name)
        if self.stream is None:
            self.stream = self._open()
        size = os.fstat(self.stream.fileno()).st_size
        more = len(self.format(record).encode()) + 1
        return size > 0 and size + more > self._rotation.maxsize * _MIB

    def doRollover(self) -> None:  # noqa: N802 (logging's name)
        try:
            with suppress(FileNotFoundError):  # somebody has removed it, or moved it away
                os.rename(self._path, self._free_name())
        except OSError:  # the old file goes on
            self.handleError(logging.makeLogRecord({}))
            return
        if self.stream is not None:
            self.stream.close()
            self.stream = None
        self.stream = self._open()
        if self._tidying is None or not self._tidying.is_alive():
            self._tidying = Thread(target=self._tidy, daemon=True)
            self._tidying.start()

    def _free_name(self) -> Path:
        moment = self._now()
        while True:
            time = f"{moment.strftime(_TIME)}{moment.microsecond // 1000:03}"
            path = self._path.with_name(f"{self._path.stem}-{time}{self._path.suffix}")
            if not exists(path):
                return path
            moment += timedelta(milliseconds=1)

    def _now(self) -> datetime:
        return datetime.now(None if self._rotation.localtime else UTC).replace(tzinfo=None)

    def _tidy(self) -> None:
        name = f"{re.escape(self._path.stem)}{_MOMENT}{re.escape(self._path.suffix)}"
        pattern, oldest = re.compile(rf"{name}(\.gz)?"), datetime.min
        if self._rotation.maxage:
            oldest = self._now() - timedelta(days=min(self._rotation.maxage, _DAYS_MAX))
        kept = 0
        with suppress(OSError):  # the next rotation tries again
            for path in sorted(self._path.parent.iterdir(), reverse=True):
                found = pattern.fullmatch(path.name)
                if found is None:
                    continue
                time = datetime.strptime(f"{found[1]}.", _TIME)
                kept += 1
                if time < oldest or 0 < self._rotation.maxbackups < kept:
                    path.unlink()
                elif self._rotation.compress and found[2] is None:
                    _compress(path)


def _compress(path: Path) -> None:
    part = path.with_name(f"{path.name}.part")
    with open(path, "rb") as plain, gzip.open(part, "wb") as packed:
        shutil.copyfileobj(plain, packed, _MIB)
    part.rename(f"{path}.gz")
    path.unlink()
