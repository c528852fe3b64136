"""Standard output of a command, which may be a pipe without a reader, or on a full disk."""

import io
import os
import sys


def write_by_line() -> None:
    """So a pipe gets each line in time, and a failure comes where it can be told."""
    if isinstance(sys.stdout, io.TextIOWrapper):
        sys.stdout.reconfigure(line_buffering=True)


def ended(code: int) -> int:
    """The exit code, once all is written. What cannot be is dropped: Python would try again at its
    end, and complain."""
    try:
        if sys.stdout is not None:
            sys.stdout.flush()
    except OSError:
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
        return code or 1
    return code


def answer(text: str) -> int:
    """Print that, or tell why it cannot be; the exit code."""
    try:
        print(text, flush=True)
    except OSError as error:
        if not isinstance(error, BrokenPipeError):  # there, whoever reads has enough
            print(f"racos: {error.strerror}", file=sys.stderr)
        return ended(1)
    return 0
