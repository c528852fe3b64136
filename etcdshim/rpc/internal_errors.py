"""Failures that nobody foresaw: the log names the cause in one line, clients get etcd's words."""

import logging
from traceback import extract_tb
from typing import Final

log = logging.getLogger(__name__)

# etcd's status UNAVAILABLE with this text: its clients try again, and resume their watches, also
# with another member, which may well be sound.
UNHEALTHY: Final = "etcdserver: unhealthy cluster"


def report(where: str, failure: BaseException) -> None:
    """Log what broke `where`, and the place in the code; the whole trace is for those who debug."""
    causes: list[str] = []
    cause: BaseException | None = failure
    while cause is not None:
        while isinstance(cause, BaseExceptionGroup):
            cause = cause.exceptions[0]
        causes.append(f"{type(cause).__name__}: {' '.join(str(cause).split())}")
        frames = extract_tb(cause.__traceback__)
        cause = cause.__cause__
    place = f"{frames[-1].filename.rpartition('/')[2]}:{frames[-1].lineno}" if frames else "?"
    log.error("internal_error %s at=%s %s", where, place, "; from ".join(causes))
    log.debug("internal_error %s", where, exc_info=failure)
