"""Fragments that were found damaged, and that the index names until new ones are written.

They do not count as held. But they are not forgotten: an error of a disk may pass, on all members
at once, and the parts of the batch's other values are as good as ever. Kept in memory only; after a
start the scrubber, or a read, finds the damage again.
"""

from collections.abc import Iterable
from typing import Final

WITHHELD_SECONDS: Final = 3.0  # then a damaged part is read again: within the time of one read


class Dropped:
    """`batches`: by position, fragment index and value, until when that part is not served."""

    __slots__ = ("batches",)

    def __init__(self) -> None:
        self.batches: dict[int, dict[int, dict[int, float]]] = {}

    def add(self, position: int, index: int, value_index: int, now: float) -> bool:
        """Whether that fragment was held until now."""
        fragments = self.batches.setdefault(position, {})
        is_new = index not in fragments
        fragments.setdefault(index, {})[value_index] = now + WITHHELD_SECONDS
        return is_new

    def mask(self, position: int) -> int:
        """Bit set of those of a batch."""
        return sum([1 << index for index in self.batches.get(position, ())])

    def withheld(self, position: int, value_index: int, now: float) -> int:
        """Bit set of those whose part of this value is not to be read now."""
        fragments = self.batches.get(position, {}).items()
        return sum([1 << at for at, parts in fragments if parts.get(value_index, now) > now])

    def forget(self, position: int, indexes: Iterable[int]) -> None:
        """The log has these anew, or not at all."""
        fragments = self.batches.get(position)
        if fragments is not None:
            for index in indexes:
                fragments.pop(index, None)
            if not fragments:
                del self.batches[position]
