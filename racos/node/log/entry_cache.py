"""The entries of the catalog that readers of values have wanted lately.

Each of k members looks one up for every value that is read. That of a full batch is long enough to
lie in a file of its own, of which the index keeps nothing in memory.
"""

from collections import OrderedDict

from racos.mvcc.shelf import Shelf
from racos.node.log import entries

BYTES_MAX = 4 << 20  # a value takes 20
_OVERHEAD_BYTES = 200  # of Python, for each entry


class EntryCache:
    """For their places only: the counts of references may be old."""

    __slots__ = ("_entries", "_shelf", "_size")

    def __init__(self, shelf: Shelf) -> None:
        self._shelf = shelf
        self._entries: OrderedDict[int, bytes] = OrderedDict()  # by position, oldest first
        self._size = 0

    def get(self, position: int) -> bytes | None:
        """Encoded."""
        data = self._entries.get(position)
        if data is None and (data := self._shelf.get(entries.key_of(position))) is not None:
            self._entries[position] = data
            self._size += len(data) + _OVERHEAD_BYTES
            while self._size > BYTES_MAX:
                self.forget(next(iter(self._entries)))
        return data

    def forget(self, position: int) -> None:
        """Call this whenever the index has other places for a batch, or none."""
        if position in self._entries:
            self._size -= len(self._entries.pop(position)) + _OVERHEAD_BYTES
