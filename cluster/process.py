"""One local process, named by pid and start time, so that a recycled pid is never taken for it."""

import os
import select
import signal
import subprocess
import sys
from collections.abc import Mapping, Sequence
from enum import Enum
from pathlib import Path
from typing import NamedTuple

from racos.paths import exists
from racos.syscalls import pidfd_open, pidfd_send_signal

_LEASH = Path(__file__).with_name("leash.py")


class State(Enum):
    RUNNING = "running"
    PAUSED = "paused"
    GONE = "gone"


class _Stat(NamedTuple):
    letter: str  # the state of the first thread
    threads: int
    start_ticks: int


class Process:
    """A process that we started or were told of; not necessarily a child of this one."""

    __slots__ = ("exit_code", "log_start", "pid", "start_ticks")

    def __init__(self, pid: int, start_ticks: int, log_start: int = 0) -> None:
        self.pid = pid
        self.start_ticks = start_ticks  # clock ticks after boot, from /proc/PID/stat
        self.log_start = log_start  # size of its log when it was started
        self.exit_code: int | None = None  # known after the end of a child; -N for signal N

    @classmethod
    def start(
        cls, command: Sequence[str], *, log: Path, environ: Mapping[str, str], leashed: bool
    ) -> Process:
        """Starts a program in its own session, output appended to `log`.

        Leashed: the kernel kills it when the thread that started it ends. Raises OSError.
        """
        words = list(command)
        if leashed:
            words = [sys.executable, "-I", "-S", str(_LEASH), str(os.getpid()), *command]
        log_start = log.stat().st_size if exists(log) else 0
        pid = _spawn(words, log, environ)
        stat = _stat(pid)
        assert stat is not None, "a child stays in /proc until it is waited for"
        return cls(pid, stat.start_ticks, log_start)

    def state(self) -> State:
        stat = _stat(self.pid)
        if self.exit_code is not None or stat is None or stat.start_ticks != self.start_ticks:
            return State.GONE
        # While another thread is left, say in a sync, there is no exit code, and locks are held.
        if stat.letter in "ZX" and stat.threads <= 1:
            self._reap()
            return State.GONE
        return State.PAUSED if stat.letter in "Tt" else State.RUNNING

    def signal(self, number: signal.Signals) -> bool:
        """Sends a signal; False if the process is gone."""
        descriptor = self._open()
        if descriptor is None:
            return False
        try:
            pidfd_send_signal(descriptor, number)
        except ProcessLookupError:
            return False
        finally:
            os.close(descriptor)
        return True

    def wait(self, timeout: float) -> bool:
        """Waits at most `timeout` seconds until the process is gone; False if it is still there."""
        descriptor = self._open()
        if descriptor is None:
            return True
        try:
            poller = select.poll()
            poller.register(descriptor, select.POLLIN)
            ended = bool(poller.poll(max(0.0, timeout) * 1000))
        finally:
            os.close(descriptor)
        if ended:
            self._reap()
        return ended

    def _open(self) -> int | None:
        """A descriptor that stays with this very process; None if it is gone."""
        try:
            descriptor = pidfd_open(self.pid)
        except ProcessLookupError:
            return None
        if (
            self.state() is State.GONE
        ):  # checked after opening: the pid cannot change hands any more
            os.close(descriptor)
            return None
        return descriptor

    def _reap(self) -> None:
        try:
            pid, status = os.waitpid(self.pid, os.WNOHANG)
        except ChildProcessError:
            return  # somebody else's child, or reaped before
        if pid:
            self.exit_code = os.waitstatus_to_exitcode(status)


def _spawn(words: list[str], log: Path, environ: Mapping[str, str]) -> int:
    """Not by `os.posix_spawn`: in some builds of Python that cannot begin a session."""
    output = os.open(log, os.O_WRONLY | os.O_CREAT | os.O_APPEND, 0o600)
    try:
        child = subprocess.Popen(
            words,
            env=environ,
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=output,
            start_new_session=True,  # Ctrl-C reaches the supervisor alone, which stops its nodes
        )
    finally:
        os.close(output)
    child.returncode = 0  # so that it neither warns that the child runs on, nor takes its exit code
    return child.pid


def _stat(pid: int) -> _Stat | None:
    """None if there is no such process."""
    try:
        text = Path(f"/proc/{pid}/stat").read_text(errors="replace")
    except FileNotFoundError, ProcessLookupError:
        return None
    # The program's name stands in brackets and may hold anything; the fields come after the last.
    letter, *rest = text.rpartition(")")[2].split()
    return _Stat(letter, int(rest[16]), int(rest[18]))
