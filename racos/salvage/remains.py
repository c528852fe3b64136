"""The present state that a damaged index still has, as an index that can be used.

An entry is either what was written last, or lost: RocksDB never answers with an older one for one
that it cannot read. The state's own sums tell whether anything is missing. The past is left behind,
as with holes in it it would show what never was.
"""

from collections.abc import Collection, Iterator
from typing import Final, NamedTuple

from racos.errors import ShelfError
from racos.mvcc.auth.encoding import SWITCH
from racos.mvcc.encoding import (
    ACCOUNTS,
    ALARMS,
    COUNTERS,
    LEASES,
    LIVE,
    MEMBERS,
    SUMS,
    after,
    attached_key,
    changes_key,
    decode_counters,
    encode_changes,
    lease_key,
    record_fields,
)
from racos.mvcc.sums import Reading, Sums, same_sum
from racos.salvage.survivor import Progress
from racos.storage.frozen import DamagedIndex
from racos.storage.index import Index

__all__ = ["Remains", "copy_remains"]

_ENTRIES_PER_STEP: Final = 4096


class Remains(NamedTuple):
    """What the copy may lack, beside the past."""

    lacks_keys: bool
    unreadable: Collection[bytes]  # of those keys, the ones whose names are known
    lacks_rest: bool  # leases, alarms, users or roles


def copy_remains(source: DamagedIndex, target: Index, progress: Progress) -> Remains:
    """Into an empty index. ShelfError if the rest cannot be trusted, or makes no state."""
    counters = source.get(COUNTERS)
    if counters is None:
        raise ShelfError("it has no revision")
    said = Sums.decode(source.get(SUMS), counters)
    copy = _Copy(source, target)
    # Asked for by name: without it, a backup would let everybody in.
    if (switch := source.get(SWITCH)) is not None:
        copy.put(SWITCH, switch)
    copy.take_rest()
    copy.take_keys(decode_counters(counters).revision, progress)
    sums = copy.reading.sums
    target.put_many({COUNTERS: counters, SUMS: sums.encode(counters)})
    copy.step()

    are_keys_readable = source.is_readable(LIVE, after(LIVE))
    lacks_keys = not (are_keys_readable if said is None else same_sum(said.live, sums.live))
    if lacks_keys and are_keys_readable:
        raise ShelfError("its keys are not what was written, and nothing tells which")
    lacks_rest = said is None or not same_sum(said.rest, sums.rest)
    if lacks_rest and (said is None or lacks_keys):  # that sum has the keys of leases, too
        kinds = LEASES, ALARMS, ACCOUNTS
        lacks_rest = not all(source.is_readable(kind, after(kind)) for kind in kinds)
    unreadable = [name[len(LIVE) :] for name in copy.unreadable if name.startswith(LIVE)]
    return Remains(lacks_keys, sorted(unreadable) if lacks_keys else (), lacks_rest)


class _Copy:
    def __init__(self, source: DamagedIndex, target: Index) -> None:
        self._source = source
        self._target = target
        self._count = 0
        self.reading = Reading()  # of what was put
        self.unreadable: set[bytes] = set()

    def take_rest(self) -> None:
        for name, data in self._entries(LEASES, ALARMS, ACCOUNTS, MEMBERS):
            self.put(name, data)

    def take_keys(self, revision: int, progress: Progress) -> None:
        """After the leases: each key is attached to its own anew."""
        last: list[tuple[bool, bytes]] = []  # a backup asks what its own revision has changed
        for name, record in self._entries(LIVE):
            key = name[len(LIVE) :]
            _, changed, _, lease, _ = record_fields(record)
            self.put(name, record)
            if lease and self._target.get(lease_key(lease)) is not None:
                self.put(attached_key(lease, key), b"")
            if changed == revision:
                last.append((False, key))
            progress(f"has copied {self.reading.versions} keys of a damaged index")
        self.put(changes_key(revision), encode_changes(last))

    def put(self, name: bytes, data: bytes) -> None:
        self._target.put(name, data)
        self.reading.add([(name, data)])
        self._count += 1
        if not self._count % _ENTRIES_PER_STEP:
            self.step()

    def step(self) -> None:
        self._target.commit()
        self._target.durable(0)

    def _entries(self, *kinds: bytes) -> Iterator[tuple[bytes, bytes]]:
        """Those that were not put yet."""
        for name in self._source.names():
            if not name.startswith(kinds) or self._target.get(name) is not None:
                continue
            try:
                data = self._source.get(name)
            except ShelfError:
                self.unreadable.add(name)
                continue
            if data is not None:
                yield name, data
