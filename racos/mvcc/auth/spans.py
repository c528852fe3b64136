"""A set of keys as ranges that do not touch each other: what permissions come to together."""

from bisect import bisect_right
from collections.abc import Iterable

_OPEN = b"\x00"  # as the end of a range: there is none


class Spans:
    """The union of ranges, each (key, range_end) as requests have them."""

    __slots__ = ("_ends", "_starts")

    def __init__(self, ranges: Iterable[tuple[bytes, bytes]]) -> None:
        self._starts: list[bytes] = []
        self._ends: list[bytes | None] = []  # None: no end
        for start, range_end in sorted(ranges):
            end = _end_of(start, range_end)
            if end is not None and end <= start:
                continue  # holds no key
            if self._starts:
                last = self._ends[-1]
                if last is None:
                    return
                if start <= last:
                    self._ends[-1] = None if end is None else max(last, end)
                    continue
            self._starts.append(start)
            self._ends.append(end)

    def covers(self, key: bytes, range_end: bytes = b"") -> bool:
        """Whether the whole range is in the set. One that holds no key counts as its first one."""
        place = bisect_right(self._starts, key) - 1
        if place < 0:
            return False
        last = self._ends[place]
        if last is None:
            return True
        end = _end_of(key, range_end)
        return key < last and end is not None and end <= last


def _end_of(key: bytes, range_end: bytes) -> bytes | None:
    if not range_end:
        return key + b"\x00"
    return None if range_end == _OPEN else range_end
