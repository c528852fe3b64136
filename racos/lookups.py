"""Questions to the name service, which may take half a minute, and cannot be called off.

Those of the event loop share two threads. Callers that give up and ask again would fill their
queue: one name that gets no answer would hold up all others, and the end of the process. Here each
question has a thread that nobody has to wait for, and is not asked twice at a time.
"""

import asyncio
import errno
import socket
import time
from collections.abc import Callable
from concurrent.futures import Future
from math import inf
from threading import Thread
from typing import Final

from racos.hosts import check_host, is_ip

__all__ = ["addresses_of", "is_looked_up", "name_of"]

_LOOKUPS_MAX: Final = 64
# Who asked may have given up by then, so the answer is kept for its next attempt.
_SLOW_SECONDS: Final = 0.25
_KEPT_SECONDS: Final = 5.0

type _Question = Callable[[str], tuple[str, ...]]


class _Lookup:
    def __init__(self, question: _Question, host: str) -> None:
        """Raises OSError."""
        self.good_until = inf
        self.outcome: Future[tuple[str, ...] | OSError] = Future()
        self.outcome.set_running_or_notify_cancel()  # no caller can cancel it for the others
        try:
            Thread(target=self._run, args=(question, host), name="lookup", daemon=True).start()
        except RuntimeError as error:
            raise OSError(errno.EAGAIN, f"cannot be looked up: {error}") from None

    def _run(self, question: _Question, host: str) -> None:
        begun = time.monotonic()
        outcome: tuple[str, ...] | OSError
        try:
            outcome = question(host)
        except OSError as error:
            outcome = OSError(*error.args)  # without the traceback, which knows this object
        except ValueError as error:  # a name that is no text
            outcome = OSError(str(error))
        now = time.monotonic()
        is_kept = now - begun >= _SLOW_SECONDS and not isinstance(outcome, OSError)
        self.good_until = now + _KEPT_SECONDS if is_kept else -inf
        self.outcome.set_result(outcome)


_lookups: dict[tuple[_Question, str], _Lookup] = {}


async def addresses_of(host: str) -> tuple[str, ...]:
    """At least one, in the order in which the system prefers them. Raises OSError."""
    check_host(host)
    return (host,) if is_ip(host) else await _ask(_addresses, host)


async def name_of(address: str) -> str:
    """Raises OSError, also if it has none."""
    return (await _ask(_names, address))[0]


def is_looked_up(host: str) -> bool:
    """Whether the name service still owes its addresses."""
    lookup = _lookups.get((_addresses, host))
    return lookup is not None and not lookup.outcome.done()


async def _ask(question: _Question, host: str) -> tuple[str, ...]:
    now = time.monotonic()
    for key, lookup in list(_lookups.items()):
        if lookup.good_until < now:
            del _lookups[key]
    if (question, host) not in _lookups:
        if len(_lookups) >= _LOOKUPS_MAX:
            raise OSError(errno.EAGAIN, f"cannot be looked up: {_LOOKUPS_MAX} other names are")
        _lookups[question, host] = _Lookup(question, host)
    outcome = await asyncio.wrap_future(_lookups[question, host].outcome)
    if isinstance(outcome, OSError):
        raise OSError(*outcome.args)  # each caller's own, for its traceback
    return outcome


def _addresses(host: str) -> tuple[str, ...]:
    found = [entry[4] for entry in socket.getaddrinfo(host, None, type=socket.SOCK_STREAM)]
    # A link-local address needs its interface.
    written = [f"{at[0]}%{at[3]}" if len(at) == 4 and at[3] else str(at[0]) for at in found]
    return tuple(dict.fromkeys(written))


def _names(address: str) -> tuple[str, ...]:
    return socket.getnameinfo((address, 0), socket.NI_NAMEREQD)[:1]
