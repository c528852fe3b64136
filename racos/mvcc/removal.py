"""The deletion of many keys by one revision: looked up in steps, then done at once.

The steps change nothing, so between them the store is as it was, for readers and for the disk. No
command may be applied meanwhile: every later write waits for them. So there is as little in them as
can be, and the rest is done afterwards (racos.mvcc.burial).
"""

from collections.abc import Callable, Collection, Iterator, Sequence
from functools import partial
from itertools import groupby, repeat
from operator import add, itemgetter
from typing import Final

from racos.mvcc.burial import Burial
from racos.mvcc.changes import Written
from racos.mvcc.encoding import LIVE, attached_key, record_fields
from racos.mvcc.keyindex import KeyIndex
from racos.mvcc.lease import LeaseTable
from racos.mvcc.sums import hash_all

__all__ = ["KEYS_PER_STEP", "Removal"]

KEYS_PER_STEP: Final = 1024  # about a millisecond
# Who reads the past before it is complete completes it at once: no more keys than this are to be
# worked out then.
OWED_MAX: Final = 16384
_SORTED_PER_STEP: Final = 4096


class Removal:
    """`step` until it `is_worked_out`, then `carry_out`. `number`: of the revision's changes
    before."""

    __slots__ = (
        "_burial",
        "_gone",
        "_held",
        "_index",
        "_leases",
        "_names",
        "_records",
        "_released",
        "_revision",
        "_steps",
        "changes",
        "is_worked_out",
    )

    def __init__(
        self,
        index: KeyIndex,
        leases: LeaseTable,
        revision: int,
        number: int,
        steps: Iterator[list[bytes] | None],
        fetch: Callable[[Sequence[bytes]], list[bytes]],
    ) -> None:
        """Use `of_range` or `of_keys`. `steps` end with the keys in order, `fetch` gives their
        records."""
        self._index = index
        self._leases = leases
        self._revision = revision
        self._names: list[bytes] = []  # of the keys that go, in order
        self._records: list[bytes] = []  # and the versions that they have
        self._burial = Burial(self._names, self._records, revision, number)
        self._gone: dict[bytes, bytes | None] = {}  # for the shelf: None each
        self._held: dict[int, list[bytes]] = {}  # the keys by the lease they are attached to
        self._released = 0  # hashes of that, added up
        self._steps = self._run(steps, fetch)
        self.changes: list[Written] = []
        self.is_worked_out = False

    @classmethod
    def of_range(
        cls,
        index: KeyIndex,
        leases: LeaseTable,
        key: bytes,
        range_end: bytes,
        revision: int,
        number: int = 0,
    ) -> Removal:
        """Of every live key of a range with an end."""
        names = _in_range(index, key, range_end)
        return cls(index, leases, revision, number, names, index.records)

    @classmethod
    def of_keys(
        cls, index: KeyIndex, leases: LeaseTable, keys: Collection[bytes], revision: int
    ) -> Removal:
        """Of these live keys, in any order."""
        fetch = partial(index.records, apart=True)
        return cls(index, leases, revision, 0, _in_order(keys), fetch)

    def step(self) -> int:
        """Work out a little more; as how many keys that counts, KEYS_PER_STEP at most."""
        return next(self._steps)

    def carry_out(self) -> list[Written]:
        """Delete the keys, whatever is not worked out yet included."""
        while not self.is_worked_out:
            self.step()
        if self.changes:
            self._index.remove(self._names, self._gone, self._burial, self._revision)
            self._index.sums.rest -= self._released
        for id_, keys in self._held.items():
            self._leases.release(id_, keys)
        return self.changes

    def _run(
        self,
        steps: Iterator[list[bytes] | None],
        fetch: Callable[[Sequence[bytes]], list[bytes]],
    ) -> Iterator[int]:
        names: list[bytes] = []
        for found in steps:
            if found is None:
                yield KEYS_PER_STEP
            else:
                names = found
        for start in range(0, len(names), KEYS_PER_STEP):
            some = names[start : start + KEYS_PER_STEP]
            self._take(some, fetch(some))
            yield len(some)
        while self._burial.left > max(OWED_MAX - self._index.unworked, 0):
            yield self._burial.step(KEYS_PER_STEP)
        self.is_worked_out = True
        yield 0

    def _take(self, names: list[bytes], records: list[bytes]) -> None:
        """What is done for each of these keys is done by one call for all of them."""
        self._names += names
        self._records += records
        self._gone.update(dict.fromkeys(map(add, repeat(LIVE), names)))
        self.changes += zip(names, repeat(None), records, strict=False)
        entries: list[bytes] = []
        leases = [fields[3] for fields in map(record_fields, records)]
        # Keys of one lease often follow each other; but each may as well have its own.
        for lease, run in groupby(zip(leases, names, strict=True), key=itemgetter(0)):
            # What came from elsewhere may name a lease that does not hold it.
            if (holder := self._leases.get(lease)) is not None:
                held = list(filter(holder.keys.__contains__, map(itemgetter(1), run)))
                self._held.setdefault(lease, []).extend(held)
                entries += map(add, repeat(attached_key(lease, b"")), held)
        self._gone.update(dict.fromkeys(entries))
        self._released += hash_all(entries, repeat(b""))


def _in_range(index: KeyIndex, key: bytes, range_end: bytes) -> Iterator[list[bytes] | None]:
    while not index.order.reaches(range_end):
        index.order.load(_SORTED_PER_STEP)
        yield None
    yield list(index.order.names(*index.order.span(key, range_end)))


def _in_order(keys: Collection[bytes]) -> Iterator[list[bytes] | None]:
    names, found = list(keys), list[bytes]()
    for start in range(0, len(names), _SORTED_PER_STEP):
        found += sorted(names[start : start + _SORTED_PER_STEP])
        yield None
    found.sort()  # quick: it consists of sorted parts
    yield found
