"""Prints what `--version` and a node's `--help` say, for which no other command is loaded."""

from __future__ import annotations

import os
import sys


def answer(text: str) -> int:
    """The exit code."""
    try:
        print(text, flush=True)
    except OSError as error:
        if not isinstance(error, BrokenPipeError):  # there, whoever reads has enough
            print(f"racos: {error.strerror}", file=sys.stderr)
        # Python would try once more at its end, and complain.
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
        return 1
    return 0
