"""The store as it is at one revision, for whoever reads all of it while writes go on.

A view is open for as long as its reader takes. Meanwhile compactions take effect at once, as far as
anyone can ask, but nothing is dropped until the last view is closed; so a view need not copy
anything, and can be read in small steps.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence

from racos.errors import Corrupt
from racos.mvcc.command import Event, KeyValue
from racos.mvcc.encoding import encode_record
from racos.mvcc.history import FIRST_WRITE, History
from racos.mvcc.keyindex import KeyIndex
from racos.mvcc.sums import same_sum, version_hash

__all__ = ["View", "kept"]


class View:
    """What a compaction at `compact_revision` keeps of the revisions up to `revision`."""

    __slots__ = (
        "_closed",
        "_history",
        "_index",
        "_read",
        "_sum",
        "compact_revision",
        "first",
        "revision",
    )

    def __init__(
        self,
        index: KeyIndex,
        history: History,
        revision: int,
        compact_revision: int,
        closed: Callable[[], None],
    ) -> None:
        """Use `Store.view`."""
        self.revision = revision
        self.compact_revision = compact_revision
        self.first = max(FIRST_WRITE, compact_revision)  # from here on `changes` may be asked
        self._index = index
        self._history = history
        self._closed: Callable[[], None] | None = closed
        self._sum = index.sums.live + index.sums.past  # of all versions, those to be dropped too
        self._read = 0  # of the versions read since the first key

    def versions(self, above: bytes, keys_max: int) -> tuple[list[KeyValue], bytes | None]:
        """The versions of the next keys above that one, in key order, each key's oldest first.

        Also the last of those keys, to go on from; None when there are no more. Raises Corrupt then
        if all that was read on the way is not what was written.
        """
        if not above:
            self._read = 0
        found: list[KeyValue] = []
        keys = 0
        for versions in self._index.histories(above, keys_max):
            keys += 1
            above = versions[0].key
            for kv in versions:
                if kv.mod_revision <= self.revision:
                    self._read += version_hash(kv.key, encode_record(kv))
            found += kept(versions, self.revision, self.compact_revision)
        if keys == keys_max:
            return found, above
        if not same_sum(self._read, self._sum):
            raise Corrupt(f"the state at revision {self.revision} is not what was written")
        return found, None

    def version(self, key: bytes, revision: int) -> KeyValue:
        """The version of the key that this revision wrote, which `versions` has named."""
        kv = self._index.peek(key)
        if kv is None or kv.mod_revision != revision:
            kv = self._index.at(key, revision)
        assert kv is not None
        return kv

    def changes(self, revision: int) -> Sequence[Event]:
        """What a revision in [first, self.revision] did, in order."""
        assert self.first <= revision <= self.revision
        return self._history.events(revision, self.compact_revision)

    def changed_keys(self, revision: int) -> list[bytes]:
        """The keys of `changes` alone, for far less."""
        assert self.first <= revision <= self.revision
        return self._history.changed_keys(revision)

    def close(self) -> None:
        """Let compactions drop what only this view could see. May be called again."""
        if self._closed is not None:
            closed, self._closed = self._closed, None
            closed()


def kept(versions: Iterable[KeyValue], revision: int, compact_revision: int) -> Iterator[KeyValue]:
    """One key's versions, oldest first, up to `revision` that a compaction keeps.

    That is each above it, and the newest at or below it, unless that is an older tombstone: all at
    the very revision stay, so that a watch from there on sees them (etcd's rule).
    """
    newest: KeyValue | None = None
    for kv in versions:
        if kv.mod_revision > revision:
            break
        if kv.mod_revision < compact_revision:
            newest = kv
            continue
        if newest is not None:
            if newest.version and kv.mod_revision > compact_revision:
                yield newest
            newest = None
        yield kv
    if newest is not None and newest.version:
        yield newest
