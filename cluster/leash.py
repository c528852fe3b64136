"""Runs a program that the kernel kills when its parent dies: `leash.py PARENT_PID PROGRAM ARGS..`.

A separate little program, because the setting must be made in the child before exec, and running
Python code between fork and exec of a threaded process is not safe. Imports nothing of ours.
"""

import ctypes
import os
import signal
import sys

_PR_SET_PDEATHSIG = 1


def end_with(parent: int) -> None:
    """Have this process killed when its parent dies."""
    libc = ctypes.CDLL(None, use_errno=True)
    if libc.prctl(_PR_SET_PDEATHSIG, int(signal.SIGKILL), 0, 0, 0) != 0:
        raise SystemExit(f"prctl: {os.strerror(ctypes.get_errno())}")
    if os.getppid() != parent:  # it died before the setting was made
        raise SystemExit("the parent is gone")


def main() -> None:
    end_with(int(sys.argv[1]))
    program = sys.argv[2:]
    os.execv(program[0], program)


if __name__ == "__main__":
    main()
