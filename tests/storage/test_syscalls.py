"""The calls that some builds of Python lack reach the kernel, with all their arguments."""

import errno
import os
import runpy
import select
import signal
import subprocess
import sys
import threading
from types import SimpleNamespace

import pytest

from racos import syscalls

APPEND = 16  # RWF_APPEND: a flag whose effect can be seen
FAR = 5 << 30


@pytest.fixture(params=["as Python is", "without the flags"])
def calls(request, monkeypatch):
    if request.param == "as Python is":
        return syscalls
    for name in ("RWF_DSYNC", "RWF_NOWAIT"):
        monkeypatch.delattr(os, name, raising=False)
    return SimpleNamespace(**runpy.run_path(syscalls.__file__))


@pytest.fixture
def fd():
    descriptor = syscalls.memfd_create("test")
    yield descriptor
    os.close(descriptor)


@pytest.mark.parametrize("offset", [0, 3, FAR])
def test_buffers_of_every_kind_are_written_and_read(calls, fd, offset):
    buffers = [b"a\0b", b"", bytearray(b"cd"), memoryview(b"-ef-")[1:3]]
    assert calls.pwritev(fd, buffers, offset, calls.RWF_DSYNC) == 7
    assert os.pread(fd, 100, offset) == b"a\0bcdef"
    found = bytearray(b"." * 8)
    assert calls.preadv(fd, [found], offset + 1, 0) == 6
    assert found == b"\0bcdef.."
    found.clear()  # nothing holds on to it
    assert calls.preadv(fd, [found], offset, 0) == calls.pwritev(fd, [b""], offset, 0) == 0


def test_flags_reach_the_kernel(calls, fd):
    os.write(fd, b"first ")
    calls.pwritev(fd, [b"second"], 0, APPEND)
    assert os.pread(fd, 100, 0) == b"first second"
    with pytest.raises(OSError, check=lambda error: error.errno == errno.EOPNOTSUPP):
        calls.preadv(fd, [bytearray(1)], 0, 1 << 30)


def test_the_flags_are_those_of_linux():
    assert (syscalls.RWF_DSYNC, syscalls.RWF_NOWAIT) == (2, 8)  # include/uapi/linux/fs.h


def test_an_error_is_raised_with_its_number(calls):
    with pytest.raises(OSError, check=lambda error: error.errno == errno.EBADF):
        calls.pwritev(-1, [b"a"], 0, calls.RWF_DSYNC)


def test_other_threads_run_meanwhile_and_a_signal_does_not_end_the_call(calls):
    reader, writer = os.pipe()
    handled = threading.Semaphore(0)
    waiting = threading.get_ident()

    def interrupt():
        for _ in range(3):  # the first may come before the call
            signal.pthread_kill(waiting, signal.SIGUSR1)
            handled.acquire(timeout=0.3)  # one right before the call is handled with the next
        os.write(writer, b"late")

    usual = signal.signal(signal.SIGUSR1, lambda *_: handled.release())
    other = threading.Timer(0.01, interrupt)
    other.start()
    try:
        assert calls.preadv(reader, [bytearray(9)], -1, 0) == 4
    finally:
        other.join()
        signal.signal(signal.SIGUSR1, usual)
        os.close(reader)
        os.close(writer)


def test_what_the_c_library_lacks_is_an_error_of_the_call(monkeypatch):
    monkeypatch.setattr("ctypes.CDLL", lambda *_, **__: object())
    calls = runpy.run_path(syscalls.__file__)
    with pytest.raises(OSError, check=lambda error: error.errno == errno.ENOSYS):
        calls["memfd_create"]("test")


def test_a_file_in_memory_is_not_inherited(fd):
    assert os.readlink(f"/proc/self/fd/{fd}").startswith("/memfd:test")
    assert not os.get_inheritable(fd)


@pytest.mark.process
def test_a_process_is_signalled_and_awaited_by_its_descriptor():
    with subprocess.Popen([sys.executable, "-Sc", "input()"], stdin=subprocess.PIPE) as child:
        descriptor = syscalls.pidfd_open(child.pid)
        assert not select.select([descriptor], [], [], 0)[0]
        syscalls.pidfd_send_signal(descriptor, signal.SIGTERM)
        assert select.select([descriptor], [], [], 10)[0]
    assert child.returncode == -signal.SIGTERM
    with pytest.raises(ProcessLookupError):
        syscalls.pidfd_send_signal(descriptor, signal.SIGTERM)
    os.close(descriptor)
