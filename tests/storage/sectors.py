"""Real files of which the disk does not give a sector."""

import errno
import os
from pathlib import Path

from racos.storage.mark import MARK_NAME
from racos.storage.removed import REMOVED_NAME
from racos.storage.vow import VOW_NAME

SMALL_FILES = [MARK_NAME, REMOVED_NAME, VOW_NAME]  # beside the segments


def bad_sector(monkeypatch, path: Path, place: int = 0, code: int = errno.EIO) -> Path:
    """Reads over that place fail. A file that is not there is made."""
    if not path.exists():
        path.write_bytes(bytes(16))
    read, bad = os.pread, path.stat()

    def failing(fd, length, offset):
        if offset <= place < offset + length and os.path.samestat(os.fstat(fd), bad):
            raise OSError(code, os.strerror(code))
        return read(fd, length, offset)

    monkeypatch.setattr(os, "pread", failing)
    return path
