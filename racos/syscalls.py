"""Calls of Linux that the module `os` may lack.

What it has depends on the C library that Python was built with, not on the one it runs with. Builds
that are to run anywhere, such as conda-forge's, are made with one of 2012.

All raise OSError as those of `os` do, with ENOSYS if the system at hand lacks them too.
"""

import ctypes
import errno
import os
from collections.abc import Buffer, Callable, Sequence
from ctypes import c_char, c_char_p, c_int, c_int64, c_long, c_ssize_t, c_uint
from struct import Struct
from typing import Final

__all__ = [
    "RWF_DSYNC",
    "RWF_NOWAIT",
    "memfd_create",
    "pidfd_open",
    "pidfd_send_signal",
    "preadv",
    "pwritev",
    "syscall",
]

RWF_DSYNC: Final = 2
RWF_NOWAIT: Final = 8
_MFD_CLOEXEC: Final = 1
# By number, as glibc names them only from 2.36 on. All but Alpha and MIPS have the same.
_PIDFD_SEND_SIGNAL: Final = 424
_PIDFD_OPEN: Final = 434

_LIBC: Final = ctypes.CDLL(None, use_errno=True)
_IOVEC: Final = Struct("PN")
_VECTOR_CALL: Final = (c_ssize_t, c_int, c_char_p, c_int, c_int64, c_int)


def _of_libc(names: str, result: type, *parameters: type) -> Callable[..., int]:
    """The first of these functions that the C library has. It releases the GIL."""
    name = next((each for each in names.split() if hasattr(_LIBC, each)), None)
    function = name and ctypes.CFUNCTYPE(result, *parameters, use_errno=True)((name, _LIBC))

    def call(*arguments: object) -> int:
        number = errno.ENOSYS
        while function:
            answer: int = function(*arguments)
            if answer >= 0:
                return answer
            if (number := ctypes.get_errno()) != errno.EINTR:
                break
        raise OSError(number, os.strerror(number))

    return call


# Offsets have 64 bits in glibc under the first name, and in musl always.
_preadv2 = _of_libc("preadv64v2 preadv2", *_VECTOR_CALL)
_pwritev2 = _of_libc("pwritev64v2 pwritev2", *_VECTOR_CALL)
_memfd_create = _of_libc("memfd_create", c_int, c_char_p, c_uint)
syscall = _of_libc("syscall", c_long, *[c_long] * 6)  # its number, and five arguments


def _preadv(fd: int, buffers: Sequence[bytearray], offset: int, flags: int, /) -> int:
    """Into one buffer."""
    (buffer,) = buffers
    if not buffer:
        return 0
    first = c_char.from_buffer(buffer)  # while it lives, the buffer stays where it is
    return _preadv2(fd, _IOVEC.pack(ctypes.addressof(first), len(buffer)), 1, offset, flags)


def _pwritev(fd: int, buffers: Sequence[Buffer], offset: int, flags: int, /) -> int:
    """Of a copy: for short buffers that is quicker than to ask each for its address."""
    whole = bytearray().join(buffers)
    if not whole:
        return 0
    first = c_char.from_buffer(whole)
    return _pwritev2(fd, _IOVEC.pack(ctypes.addressof(first), len(whole)), 1, offset, flags)


preadv = os.preadv if hasattr(os, "RWF_NOWAIT") else _preadv
pwritev = os.pwritev if hasattr(os, "RWF_DSYNC") else _pwritev


def memfd_create(name: str) -> int:
    """The descriptor of a new file in memory, which programs that are started do not inherit."""
    return _memfd_create(os.fsencode(name), _MFD_CLOEXEC)


def pidfd_open(pid: int) -> int:
    """A descriptor that stays with this very process, and is readable once that has ended."""
    return syscall(_PIDFD_OPEN, pid, 0, 0, 0, 0)


def pidfd_send_signal(descriptor: int, number: int) -> None:
    syscall(_PIDFD_SEND_SIGNAL, descriptor, number, 0, 0, 0)
