"""Sums of hashes over a store's state: kept up to date by each change, found again by reading it.

Every entry counts with a hash of its own, and the hashes are added up. So a change costs a hash or
two, the order in which entries are read does not matter, and two replicas have the same sums at the
same position exactly if they have the same state. What a replica reads back from its shelf must
have the sums that its changes have led to; `Reading` finds out whether it does.

64-bit hashes find what goes wrong by accident; they do not resist somebody who looks for a
collision.
"""

from collections.abc import Iterable, Sequence
from itertools import islice
from operator import add
from struct import Struct
from typing import Final, NamedTuple

from xxhash import xxh3_64_intdigest

from racos.errors import ShelfTorn
from racos.mvcc.encoding import (
    ACCOUNTS,
    ALARMS,
    ATTACHED,
    COUNTERS,
    LEASES,
    LIVE,
    MEMBERS,
    PAST,
    SUMS,
    decode_counters,
    key_of_past,
    split_past_key,
)
from racos.mvcc.pace import Pieces, at_once
from racos.mvcc.shelf import KEYS_END, Shelf, Snapshot

__all__ = [
    "Mark",
    "Reading",
    "StateSum",
    "Sums",
    "entry_hash",
    "hash_all",
    "read_sums",
    "same_sum",
    "version_hash",
]

_MASK: Final = (1 << 64) - 1
_SUMS = Struct("<QQQ")
_ENTRIES_AT_ONCE = 4096
_STATE = Struct("<qqQQQQ")
_REST = (ACCOUNTS[0], ALARMS[0], ATTACHED[0], LEASES[0], MEMBERS[0])


# Revision, compaction revision, renewals and grants of leases; sums of present versions and of the
# rest; the sum of past versions, None while compaction drops some, each replica at its own pace.
type Mark = tuple[int, int, int, int, int, int, int | None]


class StateSum(NamedTuple):
    """What two replicas compare: the state after the same commands."""

    state: int  # all but superseded versions
    past: int | None  # see Mark

    @classmethod
    def of(cls, mark: Mark) -> StateSum:
        *numbers, live, rest, past = mark
        state = _STATE.pack(*numbers, live & _MASK, rest & _MASK)
        return cls(xxh3_64_intdigest(state), None if past is None else past & _MASK)

    def __str__(self) -> str:
        return f"{self.state:016x}" + ("" if self.past is None else f" past {self.past:016x}")

    def agrees(self, other: StateSum) -> bool:
        """Whether nothing speaks against both being of the same state."""
        if self.state != other.state:
            return False
        return self.past is None or other.past is None or self.past == other.past


class Sums:
    """Of the versions held, and of the rest: leases, the keys attached to them, alarms, users,
    roles and members."""

    __slots__ = ("live", "past", "rest")

    def __init__(self, live: int = 0, past: int = 0, rest: int = 0) -> None:
        self.live = live  # present versions of live keys
        self.past = past  # superseded ones, and tombstones
        self.rest = rest

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Sums) and self.encode() == other.encode()

    __hash__ = None  # type: ignore[assignment]

    def encode(self, counters: bytes = b"") -> bytes:
        """With the counters that they belong to: who changes only those leaves sums behind that
        `decode` does not take."""
        return _SUMS.pack(self.live & _MASK, self.past & _MASK, self.rest & _MASK) + counters

    @classmethod
    def decode(cls, data: bytes | None, counters: bytes) -> Sums | None:
        """None if there are none, or if they do not belong to these counters."""
        if data is None or data[_SUMS.size :] != counters:
            return None
        return cls(*_SUMS.unpack_from(data))


def version_hash(key: bytes, record: bytes) -> int:
    """Of a version as it is written, wherever that is."""
    return xxh3_64_intdigest(record + key, len(key))


def same_sum(one: int, other: int) -> bool:
    """Sums that are kept up to date may have grown beyond 64 bits."""
    return not (one - other) & _MASK


def entry_hash(entry: bytes, data: bytes) -> int:
    """Of what is not a version."""
    return xxh3_64_intdigest(data + entry, len(entry))


def hash_all(names: Sequence[bytes], data: Iterable[bytes]) -> int:
    """The hashes of many versions, or of many entries that are none, added up."""
    texts = map(add, data, names, strict=False)  # `data` may be endless
    return sum(map(xxh3_64_intdigest, texts, map(len, names), strict=True))


class Reading:
    """Adds up what a snapshot of a shelf holds, in steps. Or feed it the entries themselves."""

    __slots__ = ("_after", "_counters", "_said", "sums", "versions")

    def __init__(self) -> None:
        self.sums = Sums()
        self.versions = 0
        self._after: bytes | None = b""
        self._said: bytes | None = None
        self._counters = b""

    def step(self, snapshot: Snapshot, entries_max: int, pieces: Pieces = at_once) -> bool:
        """Take in some more entries; whether those were all."""
        for count in pieces(entries_max):
            if self._after is None:
                break
            found = list(islice(snapshot.scan(self._after, KEYS_END), count))
            self.add(found)
            self._after = found[-1][0] + b"\x00" if len(found) == count else None
        return self._after is None

    def add(self, entries: Iterable[tuple[bytes, bytes]]) -> None:
        """Entries of the shelf, each once, in any order."""
        sums = self.sums
        for entry, data in entries:
            kind = entry[0]
            if kind == LIVE[0]:
                self.versions += 1
                sums.live += version_hash(entry[1:], data)
            elif kind == PAST[0]:
                self.versions += 1
                sums.past += version_hash(key_of_past(split_past_key(entry)[0]), data)
            elif kind in _REST:
                sums.rest += entry_hash(entry, data)
            elif entry == SUMS:
                self._said = data
            elif entry == COUNTERS:
                self._counters = data

    @property
    def holds(self) -> bool | None:
        """Whether the state, read to its end, is what it says of itself. None: it has no sums, as
        an earlier version wrote it, and nothing else speaks against it."""
        said = Sums.decode(self._said, self._counters)
        if said is not None:
            return said == self.sums
        counted = decode_counters(self._counters).versions if self._counters else 0
        return None if counted == self.versions else False


def read_sums(shelf: Shelf) -> Sums:
    """The sums of a state that has none, read whole. ShelfTorn if it contradicts itself."""
    reading, snapshot = Reading(), shelf.snapshot()
    while not reading.step(snapshot, _ENTRIES_AT_ONCE):
        pass
    snapshot.close()
    if reading.holds is False:
        raise ShelfTorn(f"the state has {reading.versions} versions of keys, and says otherwise")
    return reading.sums
