"""The simulated disk: the memory disk, with power that can fail in the middle of a write.

Added to `MemDisk` (which loses, tears and reorders what was not synced): death at any step of a
batch, and a killed process whose file cache survives it. A record of what was read back after a
failed sync stays in the cache and is lost at the next power cut, as on Linux. And rot: bits of
synced bytes that flip by themselves, and reads that fail.
"""

import errno
import os
import random
from functools import partial

from racos.storage.memdisk import MemDisk, MemFile, _Inode


class Died(Exception):
    """The process ended, or the power did, before this step was done."""


class FailedRead(OSError):
    """Told apart from a failed write or sync, which has to end the node."""


class SimDisk(MemDisk):
    """`steps_left`: changes and syncs that still happen before the node's death; None: no death."""

    def __init__(self, source: random.Random | None = None) -> None:
        super().__init__(source)
        self.steps_left: int | None = None
        self.read_error = 0  # with which every read fails for now
        self.unreadable: dict[str, list[range]] = {}  # offsets, by file

    def open(self, name: str) -> MemFile:
        return _File(self, super().open(name)._inode, name)

    def create(self, name: str) -> MemFile:
        return _File(self, super().create(name)._inode, name)

    def check_read(self, name: str, offset: int, length: int) -> None:
        if self.read_error:
            raise FailedRead(self.read_error, os.strerror(self.read_error))
        for bad in self.unreadable.get(name, ()):
            if offset < bad.stop and bad.start < offset + length:
                raise FailedRead(errno.EIO, os.strerror(errno.EIO))

    def check_failure(self) -> None:
        if self.steps_left is not None:
            if self.steps_left <= 0:
                raise Died
            self.steps_left -= 1
        super().check_failure()

    def flip(self, name: str, offset: int, bits: int) -> bool:
        """Rot: these bits of one synced byte change; False if no synced byte is there."""
        inode = self._visible.get(name)
        if inode is None or offset >= len(inode.durable):
            return False
        inode.durable[offset] ^= bits
        inode.visible[offset] ^= bits
        return True

    def power_off(self) -> None:
        """Everything not synced is lost, or kept, sector by sector."""
        self.steps_left = None
        self.crash()

    def process_died(self) -> None:
        """What was written stays readable; open handles are dead."""
        self.steps_left = None
        self.fail_after(None, None)
        self.generation += 1


class _File(MemFile):
    __slots__ = ("_check",)

    def __init__(self, disk: SimDisk, inode: _Inode, name: str) -> None:
        super().__init__(disk, inode)
        self._check = partial(disk.check_read, name)

    def read(self, offset: int, length: int) -> bytes:
        self._check(offset, length)
        return super().read(offset, length)
