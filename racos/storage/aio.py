"""A write or a sync that the kernel does while its caller goes on: Linux's asynchronous I/O.

A thread that does the same has to be woken, and waits for the GIL before and behind each call. Not
io_uring, which container runtimes refuse by default. A process that is killed does not let go of
its files, or its locks, until what it has begun here has ended.
"""

import ctypes
import errno
import os
import select
import sys
from collections.abc import Sequence
from struct import Struct
from typing import Final, NamedTuple

from racos.buffers import Buffer
from racos.storage.direct import in_huge_pages, open_direct
from racos.syscalls import RWF_DSYNC, syscall

__all__ = ["WRITE_BYTES_MAX", "Aio", "Refused"]

WRITE_BYTES_MAX: Final = 4 << 20


class _Calls(NamedTuple):
    """Their numbers; the C library has no names for them."""

    setup: int
    destroy: int
    getevents: int
    submit: int


# Of processes with 64 bits, little-endian, as are the layouts below.
_CALLS: Final = {"x86_64": _Calls(206, 207, 208, 209), "aarch64": _Calls(0, 1, 4, 2)}
# Of `struct iocb`: flags of the write, operation, file, address, length, offset, flags, eventfd.
_REQUEST: Final = Struct("<12xIH2xIQQq8xII")
_RESULT: Final = Struct("<16xq8x")  # of `struct io_event`
_WRITE, _SYNC_DATA = 1, 3
_TELLS_EVENTFD: Final = 1


class Refused(Exception):
    """This system, or this file, has no such I/O, or none to spare. The disk has not failed."""


class Aio:
    """One request at a time, from one thread. `descriptor` becomes readable when it has ended."""

    __slots__ = (
        "_address",
        "_calls",
        "_context",
        "_memory",
        "_request",
        "_requests",
        "_result",
        "_size",
        "descriptor",
    )

    def __init__(self) -> None:
        """Raises Refused."""
        machine = os.uname().machine
        if sys.platform != "linux" or sys.maxsize < 1 << 32 or machine not in _CALLS:
            raise Refused(f"not known on {sys.platform} {machine}")
        self._calls = _CALLS[machine]
        self._request = ctypes.create_string_buffer(_REQUEST.size)
        self._requests = ctypes.c_void_p(ctypes.addressof(self._request))
        self._result = ctypes.create_string_buffer(_RESULT.size)
        self._size = 0  # that the request under way shall write
        context = ctypes.c_long()
        try:
            self._memory = in_huge_pages(WRITE_BYTES_MAX)
            self.descriptor = os.eventfd(0, os.EFD_NONBLOCK | os.EFD_CLOEXEC)
        except OSError as error:
            raise Refused(error.strerror) from None
        try:
            syscall(self._calls.setup, 1, ctypes.addressof(context), 0, 0, 0)
        except OSError as error:
            os.close(self.descriptor)
            raise Refused(error.strerror) from None
        self._context = context.value
        self._address = ctypes.addressof(ctypes.c_char.from_buffer(self._memory))

    def write(self, fd: int, buffers: Sequence[Buffer], offset: int) -> None:
        """Begin to write a copy of these whole blocks past the page cache; they are durable when
        that ends. At most WRITE_BYTES_MAX. Raises Refused, or OSError."""
        size = 0
        for buffer in buffers:
            begin, size = size, size + len(buffer)
            self._memory[begin:size] = buffer
        direct = open_direct(fd)
        if direct is None:
            raise Refused("no writes past the page cache")
        try:
            if os.fstat(fd).st_size < offset + size:
                os.ftruncate(fd, offset + size)  # file systems wait for a write that makes it grow
            self._submit(RWF_DSYNC, _WRITE, direct, self._address, size, offset)
        finally:
            os.close(direct)  # the kernel keeps it open meanwhile
        self._size = size

    def sync(self, fd: int) -> None:
        """Begin what `os.fdatasync` does. Raises Refused."""
        self._submit(0, _SYNC_DATA, fd, 0, 0, 0)
        self._size = 0

    def wait(self, seconds: float) -> bool:
        """Whether the request has ended by then."""
        poll = select.poll()
        poll.register(self.descriptor, select.POLLIN)
        return bool(poll.poll(seconds * 1000))

    def finish(self) -> None:
        """Of a request that has ended. OSError if it has failed; Refused if it has to be done
        again, whole, in another way."""
        os.eventfd_read(self.descriptor)
        syscall(self._calls.getevents, self._context, 1, 1, ctypes.addressof(self._result), 0)
        (result,) = _RESULT.unpack(self._result.raw)
        if self._size and result == -errno.EINVAL:
            raise Refused("a device with larger blocks")
        if result < 0:
            raise OSError(-result, os.strerror(-result))
        if result != self._size:
            raise OSError(errno.ENOSPC, f"the disk took {result} of {self._size} bytes")

    def close(self) -> None:
        """Waits for a request that is under way."""
        syscall(self._calls.destroy, self._context, 0, 0, 0, 0)
        os.close(self.descriptor)

    def _submit(self, *fields: int) -> None:
        _REQUEST.pack_into(self._request, 0, *fields, _TELLS_EVENTFD, self.descriptor)
        try:
            syscall(self._calls.submit, self._context, 1, ctypes.addressof(self._requests), 0, 0)
        except OSError as error:
            raise Refused(error.strerror) from None
