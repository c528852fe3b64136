"""Where a member keeps its timeline (racos.mvcc.timeline): lines of text in its data directory.

It is not synced: after a power cut the last seconds may be missing, which makes answers about them
less exact, never wrong. For the same reason a damaged line is named, and left out.
"""

import logging
import os
import re
from collections.abc import Iterable
from pathlib import Path
from typing import Final

from crc32c import crc32c

from racos.mvcc.timeline import Moment, Timeline

TIMELINE_NAME: Final = "revisions"

log = logging.getLogger(__name__)

# Milliseconds since 1970, revision, milliseconds of error or -1, checksum of what is before it.
_LINE: Final = re.compile(rb"((\d{1,15}) (\d{1,18}) (-1|\d{1,15})) ([0-9a-f]{8})\n")


class TimelineFile:
    def __init__(self, directory: Path) -> None:
        self._path = directory / TIMELINE_NAME
        self._is_whole = True  # false: it is not what the member knows, and is to be written anew

    def load(self) -> Timeline:
        """What is there; nothing if there is no file, or it cannot be read."""
        timeline = Timeline()
        bad = []
        try:
            lines = self._path.read_bytes().splitlines(keepends=True)
        except FileNotFoundError:
            return timeline
        except OSError as error:
            log.warning("revisions.unreadable file=%s: %s", self._path, error.strerror)
            self._is_whole = False
            return timeline
        for number, line in enumerate(lines, 1):
            moment = _read(line)
            if moment is None or not timeline.add(moment):
                bad.append(number)
        if bad:
            self._is_whole = False
            log.warning(
                "revisions.damaged file=%s lines=%d first=%d: left out",
                self._path,
                len(bad),
                bad[0],
            )
        return timeline

    def store(self, timeline: Timeline, new: Iterable[Moment] | None) -> None:
        """Append what is new; if that is None, or the last time failed, write all. What fails is
        told once, and tried again with the next change."""
        was_whole = self._is_whole
        self._is_whole = False
        try:
            if new is None or not was_whole:
                draft = self._path.with_suffix(".new")
                draft.write_bytes(b"".join(map(_line, timeline)))
                os.replace(draft, self._path)
            else:
                with self._path.open("ab") as file:
                    file.write(b"".join(map(_line, new)))
        except OSError as error:
            if was_whole:
                log.warning("revisions.not_kept file=%s: %s", self._path, error.strerror)
            return
        self._is_whole = True


def _line(moment: Moment) -> bytes:
    at, revision, error = moment
    error_ms = -1 if error < 0 else round(error * 1000)
    text = b"%d %d %d" % (round(at * 1000), revision, error_ms)
    return b"%b %08x\n" % (text, crc32c(text))


def _read(line: bytes) -> Moment | None:
    match = _LINE.fullmatch(line)
    if match is None or crc32c(match[1]) != int(match[5], 16):
        return None
    error_ms = int(match[4])
    return Moment(int(match[2]) / 1000, int(match[3]), -1.0 if error_ms < 0 else error_ms / 1000)
