"""The disk port: what the log asks of a directory, and the operating system's one.

The log speaks to these two protocols only, so that tests and the simulator can put a disk under it
that loses what was not synced. Nothing here retries: after a failed sync the kernel may have
dropped the pages and a second sync would lie, so every error goes up and ends the process.
"""

import errno
import os
from collections.abc import Sequence
from itertools import takewhile
from pathlib import Path
from typing import Final, NamedTuple, Protocol

from racos import syscalls
from racos.buffers import Buffer, unwritten
from racos.paths import exists, is_dir
from racos.storage.aio import WRITE_BYTES_MAX, Aio
from racos.storage.buffers import VECTOR_MAX, end_of, rest_of, write_all
from racos.storage.direct import BLOCK_BYTES, DIRECT_BYTES_MIN, DirectWriter, are_short
from racos.storage.release import Releaser
from racos.whole_file import naming

__all__ = ["Buffer", "Disk", "DiskSpace", "File", "OsDisk", "ReadOnlyDisk", "Readable", "Scannable"]

NO_SPACE: Final = frozenset((errno.ENOSPC, errno.EDQUOT))


class Readable(Protocol):
    """One open file. Offsets and lengths are bytes; OSError goes to the caller."""

    def read(self, offset: int, length: int) -> bytes:
        """Up to `length` bytes; fewer only at the end of the file."""

    def size(self) -> int: ...

    def close(self) -> None: ...


class Scannable(Readable, Protocol):
    """One whose reader need not wait for the disk."""

    def read_now(self, offset: int, length: int) -> Buffer | None:
        """As `read`; None if the kernel would have to ask the disk, as far as it tells."""


class File(Scannable, Protocol):
    """One that can be written as well."""

    def write(self, data: Buffer, offset: int) -> None:
        """Write all of `data`, in no order with other writes and not durable before a sync."""

    def write_sync(self, buffers: Sequence[Buffer], offset: int) -> None:
        """Write all buffers one after the other; what they cover is durable on return."""

    def truncate(self, size: int) -> None: ...

    def sync(self) -> None:
        """Make all data and the size durable."""


class DiskSpace(NamedTuple):
    """Of the file system that a directory is on, in bytes."""

    total: int
    free: int  # for this process


class Disk(Protocol):
    """One flat directory. Names are durable only after `sync_directory`."""

    def path(self, name: str) -> str:
        """How to name this file to a person."""

    def list(self) -> list[str]:
        """Names of all files, in no order."""

    def create(self, name: str) -> File:
        """A new empty file; FileExistsError if the name is taken."""

    def open(self, name: str) -> File: ...

    def rename(self, old: str, new: str) -> None: ...

    def remove(self, name: str) -> None:
        """Whoever has the file open may find its content gone, too."""

    def sync_directory(self) -> None: ...

    def space(self) -> DiskSpace: ...

    def reserve(self, name: str, size_bytes: int) -> None:
        """Have the file take exactly so much space, really allocated, of no known content; made if
        it is missing, removed with 0. Not durable. If that fails the file is as it was."""

    def random_bytes(self, count: int) -> bytes: ...


def is_shortage(error: Exception) -> bool:
    """Whether something has failed for want of file descriptors or memory, which says nothing about
    the disk."""
    return isinstance(error, OSError) and error.errno in (errno.EMFILE, errno.ENFILE, errno.ENOMEM)


def is_about_disk(error: OSError) -> bool:
    """Whether a disk is full or broken; a write or sync that fails so does not know its file."""
    return error.errno in NO_SPACE or error.errno == errno.EIO


def is_bad_file(error: OSError) -> bool:
    """Whether a read has failed for a reason that lies in the file, as a sector that is gone."""
    return not (isinstance(error, PermissionError) or is_shortage(error))


class OsDisk:
    """A real directory, made (mode 0700) if it is missing."""

    def __init__(self, directory: str | os.PathLike[str]) -> None:
        self._directory = Path(directory)
        self._direct = DirectWriter()
        self._releaser = Releaser()
        if not is_dir(self._directory):
            above = list(takewhile(lambda each: not exists(each), self._directory.parents))
            self._directory.mkdir(mode=0o700, parents=True)
            for made in (self._directory, *above):
                _sync_directory(made.parent)

    def path(self, name: str) -> str:
        return str(self._directory / name)

    def list(self) -> list[str]:
        return os.listdir(self._directory)

    def create(self, name: str) -> OsFile:
        path = self.path(name)
        fd = os.open(path, _OPEN_FLAGS | os.O_CREAT | os.O_EXCL, 0o600)
        return OsFile(fd, self._direct, path)

    def open(self, name: str) -> OsFile:
        path = self.path(name)
        return OsFile(os.open(path, _OPEN_FLAGS), self._direct, path)

    def rename(self, old: str, new: str) -> None:
        os.rename(self.path(old), self.path(new))

    def remove(self, name: str) -> None:
        self._releaser.remove(self.path(name))

    def sync_directory(self) -> None:
        _sync_directory(self._directory)

    def space(self) -> DiskSpace:
        found = os.statvfs(self._directory)
        return DiskSpace(found.f_blocks * found.f_frsize, found.f_bavail * found.f_frsize)

    def reserve(self, name: str, size_bytes: int) -> None:
        if not size_bytes:
            os.unlink(self.path(name))
            return
        fd = os.open(self.path(name), _OPEN_FLAGS | os.O_CREAT, 0o600)
        try:
            with naming(self.path(name)):
                _resize(fd, size_bytes)
        finally:
            os.close(fd)

    def random_bytes(self, count: int) -> bytes:
        return os.urandom(count)


class ReadOnlyDisk(OsDisk):
    """A real directory of which nothing can be changed through this. OSError if it is missing."""

    def __init__(self, directory: str | os.PathLike[str]) -> None:
        os.listdir(directory)
        super().__init__(directory)

    def create(self, name: str) -> OsFile:
        raise OSError(errno.EROFS, "opened for reading only", self.path(name))

    def open(self, name: str) -> OsFile:
        path = self.path(name)
        return OsFile(os.open(path, os.O_RDONLY | os.O_CLOEXEC), path=path)

    def rename(self, old: str, new: str) -> None:
        raise OSError(errno.EROFS, "opened for reading only", self.path(old), None, self.path(new))

    def remove(self, name: str) -> None:
        raise OSError(errno.EROFS, "opened for reading only", self.path(name))


class OsFile:
    """An open descriptor. All calls release the GIL while the kernel works.

    With a `direct` writer, writes of DIRECT_BYTES_MIN or more that are synced go past the page
    cache, unless their buffers `are_short`.
    """

    __slots__ = ("_direct", "_fd", "_last_block", "_path")

    def __init__(
        self, fd: int, direct: DirectWriter | None = None, path: str | None = None
    ) -> None:
        self._fd = fd
        self._path = path  # for errors, in which the kernel names none
        self._direct = direct
        # Place and bytes of the block with which the last write ended, if that went past the cache.
        # The next one is likely to begin in it, and would have to read it from the disk first.
        self._last_block = _NO_BLOCK

    def read(self, offset: int, length: int) -> bytes:
        try:
            data = os.pread(self._fd, length, offset)
            if len(data) == length or not data:
                return data
            parts = [data]  # short reads are rare: the end of the file, or a signal
            while data and sum(map(len, parts)) < length:
                done = sum(map(len, parts))
                data = os.pread(self._fd, length - done, offset + done)
                parts.append(data)
        except OSError as error:
            error.filename = self._path
            raise
        return b"".join(parts)

    def read_now(self, offset: int, length: int) -> Buffer | None:
        data = unwritten(length)
        try:
            count = syscalls.preadv(self._fd, [data], offset, syscalls.RWF_NOWAIT)
        except OSError as error:
            if error.errno == errno.EAGAIN:
                return None
            # A file system that does not tell, or a sandbox: only a plain read says it is damage.
            return self.read(offset, length)
        if count == length:
            return data
        # Short at the end of the file, or where the rest is not in memory.
        return data[:count] if offset + count >= self.size() else None

    def write(self, data: Buffer, offset: int) -> None:
        self._last_block = _NO_BLOCK
        write_all(self._fd, [data], offset)

    def write_sync(self, buffers: Sequence[Buffer], offset: int) -> None:
        # The usual case is one call that writes and syncs: each return from the kernel has to wait
        # for the GIL again, so a second call can cost more than the sync itself.
        wanted = sum(map(len, buffers))
        place, block = self._take_block(offset)
        if wanted >= DIRECT_BYTES_MIN and self._write_direct(buffers, offset, block):
            os.fdatasync(self._fd)
            return
        if block:
            write_all(self._fd, [block], place)  # now the cache has it
        if len(buffers) <= VECTOR_MAX:
            written = self._write_through(buffers, offset)
            if written == wanted:
                return
            buffers = rest_of(buffers, written)
            offset += written
        write_all(self._fd, buffers, offset)
        os.fdatasync(self._fd)

    def begin_write_sync(self, buffers: Sequence[Buffer], offset: int, aio: Aio) -> bool:
        """As `write_sync`, but what they cover is durable only when `aio` has finished. False, and
        nothing is done, if that is no way for these. Raises what `aio` does."""
        end = offset + sum(map(len, buffers))
        is_direct = end - offset >= DIRECT_BYTES_MIN and not are_short(buffers)
        if end - offset > WRITE_BYTES_MAX - BLOCK_BYTES or (is_direct and end % BLOCK_BYTES):
            return False
        place, block = self._take_block(offset)
        if is_direct:
            aio.write(self._fd, [self._head(offset, block), *buffers], place)
            self._last_block = end - BLOCK_BYTES, end_of(buffers, BLOCK_BYTES)
            return True
        if block:
            write_all(self._fd, [block], place)
        write_all(self._fd, buffers, offset)
        aio.sync(self._fd)
        return True

    def truncate(self, size: int) -> None:
        self._last_block = _NO_BLOCK
        os.ftruncate(self._fd, size)

    def sync(self) -> None:
        os.fsync(self._fd)

    def size(self) -> int:
        return os.fstat(self._fd).st_size

    def close(self) -> None:
        os.close(self._fd)

    def _take_block(self, offset: int) -> tuple[int, bytes]:
        """Where the block begins in which a write does, and its bytes if they are kept here."""
        (place, block), self._last_block = self._last_block, _NO_BLOCK
        begin = offset - offset % BLOCK_BYTES
        return begin, block if place == begin else b""

    def _head(self, offset: int, block: bytes) -> bytes:
        """What that block has before `offset`."""
        before = offset % BLOCK_BYTES
        return block[:before] or self.read(offset - before, before).ljust(before, b"\0")

    def _write_direct(self, buffers: Sequence[Buffer], offset: int, block: bytes) -> bool:
        """From the beginning of the block at `offset`, which holds `block` if that is not empty."""
        if self._direct is None or are_short(buffers):
            return False
        head = self._head(offset, block)
        if not self._direct.write(self._fd, [head, *buffers], offset - len(head)):
            return False
        end = offset + sum(map(len, buffers))
        if not end % BLOCK_BYTES:
            self._last_block = end - BLOCK_BYTES, end_of(buffers, BLOCK_BYTES)
        return True

    def _write_through(self, buffers: Sequence[Buffer], offset: int) -> int:
        try:
            return syscalls.pwritev(self._fd, buffers, offset, syscalls.RWF_DSYNC)
        except OSError as error:
            # A system without this flag wrote nothing and says so: use the two calls.
            if error.errno not in (errno.EOPNOTSUPP, errno.ENOSYS):
                raise
            return 0


_NO_BLOCK = -1, b""
_OPEN_FLAGS = os.O_RDWR | os.O_CLOEXEC


def _resize(fd: int, size_bytes: int) -> None:
    """Shrink the file, or have it grow by blocks that are its own."""
    size = os.fstat(fd).st_size
    if size_bytes <= size:
        os.ftruncate(fd, size_bytes)
        return
    try:
        _allocate(fd, size, size_bytes - size)
    except OSError:
        os.ftruncate(fd, size)
        raise


def _allocate(fd: int, offset: int, length: int) -> None:
    try:
        os.posix_fallocate(fd, offset, length)
    except OSError as error:
        if error.errno != errno.EOPNOTSUPP:
            raise
        write_all(fd, [bytes(length)], offset)  # glibc would have done so by itself, musl does not


def _sync_directory(path: Path) -> None:
    fd = os.open(path, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        os.fsync(fd)
    finally:
        os.close(fd)
