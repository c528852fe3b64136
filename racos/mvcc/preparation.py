"""What the next command has to look up among many keys, in steps before it is applied.

The steps change nothing, so between them the store is as it was, for readers and for the disk. No
command may be applied meanwhile.
"""

from collections.abc import Iterator, Mapping, Sequence

from racos.mvcc.command import CodedValue, DeleteRange, Put, Range, RangeResult, Txn
from racos.mvcc.errors import StoreError
from racos.mvcc.history import History
from racos.mvcc.keyindex import KeyIndex
from racos.mvcc.lease import LeaseTable
from racos.mvcc.longtxn import Reading
from racos.mvcc.ranges import KEYS_PER_STEP, fetch_window
from racos.mvcc.txn import Leaf, Path, Removals, check_ranges, leaves_of, removals_in, span_of

__all__ = ["Preparation"]

type _Written = tuple[bytes, bytes, Put | DeleteRange]  # its span, and the operation


class Preparation:
    """Go through `steps`: each says as how many keys it counts. The command may be applied before
    their end, and then does the rest at once."""

    __slots__ = ("path", "reads", "removals", "steps")

    def __init__(self, removals: Removals) -> None:
        """Of a command that only deletes; see `of_txn` for transactions."""
        self.removals = removals
        self.path: Path | None = None
        # For the first ranges of the path, in order: the answer, or None if it has to wait.
        self.reads: list[RangeResult | None] = []
        self.steps = self._remove()

    @classmethod
    def of_few(cls, keys: int) -> Preparation:
        """There is nothing to work out, but the keys count: many such commands take long."""
        own = cls({})
        own.steps = iter((keys,))
        return own

    @classmethod
    def of_txn(
        cls,
        txn: Txn,
        loaded: Mapping[CodedValue, bytes],
        index: KeyIndex,
        history: History,
        leases: LeaseTable,
        readable_from: int | None,
    ) -> Preparation:
        """`readable_from` is the compaction's revision; None if nobody wants the answers."""
        own = cls({})

        def steps() -> Iterator[int | None]:
            reading, revision = Reading(index, history, loaded), history.newest
            own.path = yield from reading.path(txn)
            leaves = leaves_of(own.path)
            if readable_from is not None:
                try:
                    check_ranges(leaves, revision, readable_from)
                except StoreError:
                    return  # it will be refused
                yield from own._read(reading, index, leaves, revision)
            own.removals = removals_in(leaves, index, leases, revision + 1)
            yield from own._remove()

        # A step of reading does not say how many keys it had.
        own.steps = (KEYS_PER_STEP if keys is None else keys for keys in steps())
        return own

    def _read(
        self, reading: Reading, index: KeyIndex, leaves: Sequence[Leaf], revision: int
    ) -> Iterator[int | None]:
        """A range sees the transaction's writes before it, unless it names a revision."""
        written: list[_Written] = []
        for leaf in leaves:
            if not isinstance(leaf, Range):
                written.append((*span_of(leaf), leaf))
            elif not leaf.range_end:
                self.reads.append(None)
            elif 0 < leaf.revision <= revision or not (writes := _within(leaf, written)):
                self.reads.append((yield from reading.range(leaf)))
            else:
                self.reads.append((yield from reading.range_behind(leaf, writes)))
                if self.reads[-1] is None:
                    # It is read when the command is applied; others go on before the next such.
                    start, stop = fetch_window(leaf, *index.order.span(leaf.key, leaf.range_end))
                    yield stop - start

    def _remove(self) -> Iterator[int]:
        for removal in self.removals.values():
            while not removal.is_worked_out:
                yield removal.step()


def _within(request: Range, written: Sequence[_Written]) -> list[Put | DeleteRange]:
    start, end = span_of(request)
    return [
        write
        for first, last, write in written
        if (not end or first < end) and (not last or start < last)
    ]
