"""Sorting for those who share an event loop: everything else goes on in between."""

from collections.abc import AsyncGenerator, Awaitable, Callable, Iterable
from heapq import merge
from itertools import batched
from typing import Any, Final

__all__ = ["sorted_parts"]

_PER_STEP: Final = 1024  # to make and sort so many, or to merge and use them, takes a few ms


async def sorted_parts[T: (int, bytes, tuple[Any, ...])](
    items: Iterable[T], pause: Callable[[], Awaitable[None]]
) -> AsyncGenerator[tuple[T, ...]]:
    """The items in order, part by part. They are read between pauses, so they must be of one
    moment. A few take no pause."""
    runs: list[list[T]] = []
    for run in batched(items, _PER_STEP, strict=False):
        if runs:
            await pause()
        runs.append(sorted(run))
    for part in batched(merge(*runs), _PER_STEP, strict=False):
        if len(runs) > 1:
            await pause()
        yield part
