"""Gives the space of removed files back in slices.

A file system that tells the device what it freed (`discard`, usual in clouds) has every sync wait
for that: 45 ms for a file of 64 MiB, and with it all puts. So a large file loses its name at once
and its space little by little, and syncs get through in between.
"""

import errno
import os
import threading
import time
from collections import deque
from contextlib import suppress
from typing import Final

__all__ = ["SLICE_BYTES", "Releaser"]

SLICE_BYTES: Final = 4 << 20
_PAUSE_S: Final = 0.01  # after each slice
_WAITING_MAX: Final = 128  # files, each with a descriptor


class Releaser:
    """One per directory; any thread may use it. Whatever waits when the process ends is freed by
    the kernel."""

    __slots__ = ("_lock", "_runs", "_waiting")

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._waiting: deque[int] = deque()  # descriptors of files without a name
        self._runs = False  # whether a thread works on them

    def remove(self, path: str) -> None:
        """Remove a file. Its space is free a little later if there is much, and at once if too many
        wait already."""
        try:
            fd = os.open(path, os.O_RDWR | os.O_CLOEXEC)
        except OSError as error:
            if error.errno not in (errno.EMFILE, errno.ENFILE):
                raise
            os.unlink(path)  # with no descriptor left: all at once
            return
        try:
            os.unlink(path)
            found = os.fstat(fd)
            # One that has another name is somebody's copy.
            wait = found.st_size > SLICE_BYTES and not found.st_nlink and self._enter(fd)
        except OSError:
            os.close(fd)
            raise
        if not wait:
            os.close(fd)

    def _enter(self, fd: int) -> bool:
        """Whether the file is to wait for its turn."""
        with self._lock:
            if len(self._waiting) >= _WAITING_MAX:
                return False
            self._waiting.append(fd)
            if not self._runs:
                self._runs = True
                threading.Thread(target=self._run, name="release", daemon=True).start()
            return True

    def _run(self) -> None:
        """End when there is nothing to do: removals are rare."""
        while True:
            with self._lock:
                if not self._waiting:
                    self._runs = False
                    return
                fd = self._waiting.popleft()
            with suppress(OSError):  # a disk that fails tells whoever syncs next
                _empty(fd)
            os.close(fd)  # which frees the rest


def _empty(fd: int) -> None:
    for size in range(os.fstat(fd).st_size - SLICE_BYTES, 0, -SLICE_BYTES):
        os.ftruncate(fd, size)
        time.sleep(_PAUSE_S)
