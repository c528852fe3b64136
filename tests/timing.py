"""Limits of time.

A busy machine adds to every time and takes away from none. So a test that finds one too long is run
again, twice at most (`--reruns` in setup.cfg), with no other test beside it; for any other failure
it is not. Assert first what may never be wrong, then the time.
"""

import fcntl
import time
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path

_STILL_SECONDS = 2.0  # without any operation: no busy machine explains that


class TooLong(AssertionError):
    """Something took longer than it may."""


def assert_time(took: float, limit: float, what: str) -> None:
    """Both in the same unit. Not inside of a task group, which would wrap the error."""
    if took >= limit:
        raise TooLong(f"{what}: {took:.4g}, the limit is {limit:.4g}")


def assert_answered(counts: Iterable[int]) -> None:
    """Operations of short windows: the machine may have stood still for all of one."""
    if 0 in (found := list(counts)):
        raise TooLong(f"no answer within a window: {found}")
    assert found


def assert_count(ends: Mapping[str, Sequence[float]], wanted: int, what: str) -> None:
    """At the end of a wait for so many operations at each place; `ends` are their monotonic times.
    Too few are a matter of time only while they still come."""
    now = time.monotonic()
    short = {place: len(times) for place, times in ends.items() if len(times) < wanted}
    told = f"{what}: {short} of {wanted}"
    for place in short:
        assert any(now - end < _STILL_SECONDS for end in ends[place]), (
            f"{told}; {place} stands still"
        )
    if short:
        raise TooLong(told)


@contextmanager
def machine(directory: Path, *, alone: bool) -> Iterator[None]:
    """Shared by all who name this directory. Who wants it alone waits until the others have left,
    in the door, so that nobody new comes in meanwhile."""
    with (directory / "machine.lock").open("a") as room:
        with (directory / "door.lock").open("a") as door:
            fcntl.flock(door, fcntl.LOCK_EX)
            fcntl.flock(room, fcntl.LOCK_EX if alone else fcntl.LOCK_SH)
            fcntl.flock(door, fcntl.LOCK_UN)
        try:
            yield
        finally:
            fcntl.flock(room, fcntl.LOCK_UN)  # to close is not enough if a test has forked
