"""Writes past the kernel's page cache.

The way through the cache took a quarter of the CPU of a put of 1 MiB, and pushes out what others
read; the log is not read back soon. What goes past it must begin and end at a block's border, in
the file and in memory: so it is copied once into memory that is aligned, and the bytes that share
their first or last block with others go through the cache as usual. The kernel keeps the two views
of a file in step. But then the disk is waited for twice, so the log writes whole blocks.
"""

import ctypes
import errno
import mmap
import os
import threading
from collections import deque
from collections.abc import Sequence
from contextlib import suppress

from racos.buffers import Buffer
from racos.storage.buffers import write_all

__all__ = [
    "BLOCK_BYTES",
    "DIRECT_BYTES_MIN",
    "DirectWriter",
    "are_short",
    "in_huge_pages",
    "open_direct",
]

DIRECT_BYTES_MIN = 128 << 10  # below it gains nothing, and what is in the cache is read quicker
# Blobs are read back one by one. For such a one, asking the disk costs far more than its way
# through the page cache would have. With twice the size, that way took a tenth off the puts.
_SHORT_BYTES = 4 << 10
BLOCK_BYTES = 4096  # a multiple of what any usual device asks for
_PIECE_BYTES = 4 << 20
_HUGE_PAGE_BYTES = 2 << 20
_FLAG = getattr(os, "O_DIRECT", 0)  # not every system has it
_NOT_HERE = frozenset((errno.EINVAL, errno.ENOENT, errno.EACCES, errno.EOPNOTSUPP))


def are_short(buffers: Sequence[Buffer]) -> bool:
    """Whether most of their bytes are in ones that belong into the cache, however many they are."""
    sizes = list(map(len, buffers))
    return 2 * sum([size for size in sizes if size <= _SHORT_BYTES]) > sum(sizes)


class DirectWriter:
    """One per directory; one thread at a time gets to use it."""

    __slots__ = ("_lock", "_memory")

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._memory: memoryview | None = None

    def write(self, fd: int, buffers: Sequence[Buffer], offset: int) -> bool:
        """Write all buffers one after the other; they are not durable before a sync.

        False if this file cannot be written so; then write all of it in the usual way. OSError if
        the disk fails.
        """
        direct = open_direct(fd)
        if direct is None:
            return False
        try:
            with self._lock:
                return self._write(fd, direct, buffers, offset)
        finally:
            os.close(direct)

    def _write(self, fd: int, direct: int, buffers: Sequence[Buffer], offset: int) -> bool:
        if self._memory is None:
            self._memory = in_huge_pages(_PIECE_BYTES)
        memory = self._memory
        parts = deque(memoryview(buffer) for buffer in buffers)
        end = offset + sum(map(len, buffers))
        while offset < end:
            size = _next_piece(offset, end)
            piece = memory[:size]
            _fill(piece, parts)
            is_whole = not (offset | size) % BLOCK_BYTES
            try:
                write_all(direct if is_whole else fd, [piece], offset)
            except OSError as error:
                if is_whole and error.errno == errno.EINVAL:  # a device with larger blocks
                    return False
                raise
            offset += size
        return True


def open_direct(fd: int) -> int | None:
    """Another descriptor of that file, for such writes; None if it has none. Close it behind each
    write: a file that is read later should not keep two open."""
    if not _FLAG:
        return None
    try:
        return os.open(f"/proc/self/fd/{fd}", os.O_WRONLY | _FLAG | os.O_CLOEXEC)
    except OSError as error:
        if error.errno in _NOT_HERE:
            return None
        raise


def in_huge_pages(size: int) -> memoryview:
    """Memory that is in one piece for the device, too, if the kernel has such. Of small pages each
    is a part of the request, and a virtual disk took twice as long for them."""
    memory = mmap.mmap(-1, size + _HUGE_PAGE_BYTES, flags=mmap.MAP_PRIVATE)
    with suppress(OSError, AttributeError):
        memory.madvise(mmap.MADV_HUGEPAGE)
    start = -ctypes.addressof(ctypes.c_char.from_buffer(memory)) % _HUGE_PAGE_BYTES
    return memoryview(memory)[start : start + size]


def _next_piece(offset: int, end: int) -> int:
    """Bytes up to the next border, or of whole blocks, or what is left in the last one."""
    if offset % BLOCK_BYTES:
        return min(end - offset, -offset % BLOCK_BYTES)
    blocks = (end - offset) // BLOCK_BYTES * BLOCK_BYTES
    return min(blocks, _PIECE_BYTES) or end - offset


def _fill(piece: memoryview, parts: deque[memoryview]) -> None:
    """Move the next bytes of the parts into a piece that is not larger than they are."""
    at = 0
    while at < len(piece):
        part = parts.popleft()
        fits = part[: len(piece) - at]
        piece[at : at + len(fits)] = fits
        at += len(fits)
        if len(fits) < len(part):
            parts.appendleft(part[len(fits) :])
