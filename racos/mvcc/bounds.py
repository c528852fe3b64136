"""Some ranges of keys as one ascending tuple: a first key, the end behind it, and so on.

The last end may be b"", which is none. One search tells whether a key lies in any of the ranges,
however many there are: it does if an odd number of bounds is not above it.
"""

from bisect import bisect_right
from collections.abc import Iterable
from typing import Final

type Bounds = tuple[bytes, ...]

EVERY_KEY: Final[Bounds] = (b"\0", b"")


def bounds_of(ranges: Iterable[tuple[bytes, bytes]]) -> Bounds:
    """Of ranges in any order; they may overlap. Those of no range cannot be searched."""
    bounds: list[bytes] = []
    for start, end in sorted(ranges):
        if not bounds or bounds[-1] < start:
            bounds += start, end
        elif not end or end > bounds[-1]:
            bounds[-1] = end
        if not end:
            break
    return tuple(bounds)


def searched(bounds: Bounds) -> int:
    """How many of them are keys. Who looks at many keys writes `is_within` out with that."""
    return len(bounds) - (not bounds[-1])


def is_within(key: bytes, bounds: Bounds) -> bool:
    return bisect_right(bounds, key, 0, searched(bounds)) % 2 == 1
