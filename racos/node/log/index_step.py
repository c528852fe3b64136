"""A step of an index that has to be durable before anything may follow from it."""

from racos.mvcc.shelf import Shelf
from racos.storage.log import Log


class IndexStep:
    """The last one that was committed. It rests on a record of the log, so that has to be durable
    first, and then the index."""

    __slots__ = ("_log", "_number", "_sequence", "_shelf")

    def __init__(self, shelf: Shelf, log: Log, sequence: int) -> None:
        self._shelf = shelf
        self._log = log
        self._sequence = sequence  # of the record; 0 for an empty log
        # Earlier steps may rest on the same record, and a flush may fail for lack of space.
        self._number = shelf.committed_steps

    def is_durable(self) -> bool:
        """Ask now and then: this also begins what is missing."""
        shelf = self._shelf
        shelf.durable(self._log.durable_sequence)
        if self._log.durable_sequence < self._sequence or shelf.flushing:
            return False
        if shelf.flushed_steps < self._number:
            shelf.flush()
            return False
        return True
