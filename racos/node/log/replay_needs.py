"""Batches that are out of use, but which a start could need again.

A start applies again all that the index on disk does not have. A guard among that may order a large
value, though the value has since been compacted, or coded anew. So whoever lacks fragments of such
a batch counts as lacking them until its index is durable beyond the guard: else a majority could
start again with too few fragments, and none of it with a state to give.
"""

from collections.abc import Callable
from typing import Final

from racos.node.common import Common
from racos.node.log.checkpoint import read_applied
from racos.node.log.index_step import IndexStep

_NONE: Final = 1 << 62


class ReplayNeeds:
    """Without such guards it does nothing. `compared_at`: see `Applier.compared_at`."""

    __slots__ = ("_common", "_compared_at", "_durable", "_flushed", "_step", "_waiting")

    def __init__(self, common: Common, compared_at: Callable[[], int]) -> None:
        self._common = common
        self._compared_at = compared_at
        self._durable = 0  # the index on disk has at least all below
        self._step: tuple[IndexStep, int] | None = None  # on its way there, with its position
        self._flushed = _NONE  # the lowest batch that waits for this step
        self._waiting = _NONE  # for the next one

    @property
    def lowest(self) -> int:
        """The position of the first such batch; beyond all if there is none."""
        return min(self._flushed, self._waiting)

    def died(self, position: int) -> None:
        """By a step of the index that is committed."""
        if self._compared_at() >= self._durable:
            self._waiting = min(self._waiting, position)

    def tick(self) -> None:
        if self._step is not None and self._step[0].is_durable():
            self._durable, self._step, self._flushed = self._step[1], None, _NONE
        if self._step is None and self._waiting < _NONE:
            shelf, log = self._common.shelf, self._common.log
            self._step = IndexStep(shelf, log, log.last_sequence), read_applied(shelf).position
            self._flushed, self._waiting = self._waiting, _NONE
