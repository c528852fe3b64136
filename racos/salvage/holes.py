"""Whether the records of a log that cannot be read may hide writes of which nothing else tells.

A lost batch of an applied slot is noticed when its turn comes. One above all applied slots is not,
though it may have been acknowledged: the record of what was applied comes later than the answer.
"""

from collections.abc import Container
from math import inf

from racos.core.messages import AppliedRecord

__all__ = ["Holes"]


class Holes:
    """Is told of a log's records in their order. A hole is named by its sequence; 0: none."""

    def __init__(self, durable: int, applied: int) -> None:
        """`applied`: an index has all slots below that position."""
        self.durable = durable  # records up to there were synced, and so promised
        self.first = 0
        self._applied = applied
        self._at_end = 0  # the first behind the last record of what was applied
        # Holes that may have been batches, each with the position that its remains name, or -1; and
        # the position of the next batch, for those that have one.
        self._batches: list[tuple[int, int]] = []
        self._following: list[int] = []
        self._missed: set[int] = set()  # positions applied behind a hole, without a batch

    def add(self, sequence: int, *, may_be_batch: bool = True, position: int = -1) -> None:
        self.first = self.first or sequence
        self._at_end = self._at_end or sequence
        if may_be_batch:
            self._batches.append((sequence, position))

    def note_removed(self, sequence: int) -> None:
        """Records from there on were left to an index, which is not read."""
        self._at_end = self._at_end or sequence

    def note_batch(self, position: int) -> None:
        self._following += [position] * (len(self._batches) - len(self._following))

    def note_applied(self, record: AppliedRecord, batches: Container[int]) -> None:
        """`batches`: the positions of those that were read so far."""
        self._at_end = 0
        self._applied = max(self._applied, record.end)
        if self._batches:
            self._missed.update(each for each in record.ones if each not in batches)

    @property
    def hide_writes(self) -> bool:
        """A batch counts as applied if its remains name a slot whose batch was missed. They may be
        wrong, so otherwise the batch that was logged next has to be applied, too."""
        following = iter(self._following)
        for sequence, position in self._batches:
            is_passed = max(position, next(following, inf)) < self._applied
            if sequence <= self.durable and not is_passed and position not in self._missed:
                return True
        return 0 < self._at_end <= self.durable
