"""The store as it is at one revision, for whoever reads all of it while writes go on.

A view is open for as long as its reader takes. Meanwhile compactions take effect at once, as far as
anyone can ask, but nothing is dropped until the last view is closed; so a view need not copy
anything, and can be read in small steps.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import islice
from operator import add, itemgetter
from typing import cast

from racos.errors import Corrupt, ShelfClosed
from racos.mvcc.command import Event, KeyValue
from racos.mvcc.encoding import decode_records, encode_record, record_fields
from racos.mvcc.history import FIRST_WRITE, History
from racos.mvcc.keyindex import KeyIndex, Replaced, Stored
from racos.mvcc.sums import hash_all, same_sum, version_hash

__all__ = ["View", "kept"]


# The revision that made a version, and the first one at which reads do not show it. They never show
# a tombstone.
type _Span = tuple[int, int]
type _Head = tuple[int, int, int, *tuple[object, ...]]  # create, mod, version, and so on
_MADE = itemgetter(1)
_NEVER = 1 << 63


class View:
    """What a compaction at `compact_revision` keeps of the revisions up to `revision`."""

    __slots__ = (
        "_closed",
        "_history",
        "_index",
        "_originals",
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
        closed: Callable[[View], None],
    ) -> None:
        """Use `Store.view`."""
        self.revision = revision
        self.compact_revision = compact_revision
        self.first = max(FIRST_WRITE, compact_revision)  # from here on `changes` may be asked
        self._index = index
        self._history = history
        self._closed: Callable[[View], None] | None = closed
        self._sum = index.sums.live + index.sums.past  # of all versions, those to be dropped too
        self._read = 0  # of those that `versions` has read since the first key
        # By the hash of a version whose value was coded anew since: the one that is in that sum.
        self._originals: dict[int, int] = {}

    def steps(self, count: int) -> Iterator[Stored]:
        """All versions in key order, each key's oldest first; a step looks at about so many,
        however many one key has. Their numbers are for `named`: one revision may change a key more
        than once. Raises Corrupt at the end if what was read is not what was written."""
        compacted = self.compact_revision
        for part, spans in self._steps(count):
            yield part.at([at for at, span in enumerate(spans) if _is_kept(span, compacted)])

    def live_steps(self, count: int, revision: int) -> Iterator[Stored]:
        """As `steps`, of the versions that a read at a revision of this view shows."""
        for part, spans in self._steps(count):
            yield part.at([at for at, (made, end) in enumerate(spans) if made <= revision < end])

    def _steps(self, count: int) -> Iterator[tuple[Stored, list[_Span]]]:
        """Versions up to the view's revision, those to be dropped too, and their spans. The last
        one of a part has none: that depends on the next version, and so it comes again."""
        read, held = 0, Stored([], [], [])
        parts = self._index.stored(b"", count)
        while (part := next(self._while_open(parts), None)) is not None:
            part = Stored(*map(add, held, part, strict=True))
            heads = list(map(record_fields, part.records))
            if max(map(_MADE, heads), default=0) > self.revision:
                seen = [at for at, head in enumerate(heads) if _MADE(head) <= self.revision]
                part, heads = part.at(seen), [heads[at] for at in seen]
            read += self._hashes(part.keys[len(held.keys) :], part.records[len(held.keys) :])
            held = part.at(range(len(heads))[-1:])
            yield part, _spans(part.keys, heads)[:-1]
        self._check(read)
        yield held, _spans(held.keys, list(map(record_fields, held.records)))

    def named(self, names: Sequence[tuple[int, bytes, int]]) -> list[KeyValue]:
        """Versions that a step has shown, by revision, key and number. Raises Corrupt."""
        records = self._while_open(self._index).named(names)
        if not all(records):
            revision, key, _ = names[records.index(None)]
            raise Corrupt(f"the version of {key!r} at revision {revision} is gone")
        return decode_records([key for _, key, _ in names], cast(list[bytes], records))

    def versions(self, above: bytes, keys_max: int) -> tuple[list[KeyValue], bytes | None]:
        """As a step, but with all versions of the next keys above that one.

        Also the last of those keys, to go on from; None when there are no more.
        """
        by_key = list(islice(self._while_open(self._index).histories(above), keys_max))
        seen = [kv for each in by_key for kv in each if kv.mod_revision <= self.revision]
        hashes = self._hashes([kv.key for kv in seen], map(encode_record, seen))
        self._read = (self._read if above else 0) + hashes
        if len(by_key) == keys_max:
            return self._kept(by_key), by_key[-1][0].key
        self._check(self._read)
        return self._kept(by_key), None

    def version(self, key: bytes, revision: int) -> KeyValue:
        """The live version with which this revision has left the key."""
        kv = self._while_open(self._index).peek(key)
        if kv is None or kv.mod_revision != revision:
            kv = self._index.at(key, revision)
        assert kv is not None
        return kv

    def changes(self, revision: int) -> Sequence[Event]:
        """What a revision in [first, self.revision] did, in order."""
        assert self.first <= revision <= self.revision
        return self._while_open(self._history).events(revision, self.compact_revision)

    def changed_keys(self, revision: int) -> Iterator[bytes]:
        """The keys of `changes` alone, for far less."""
        assert self.first <= revision <= self.revision
        return self._while_open(self._history).changed_keys(revision)

    def recoded(self, changed: Iterable[Replaced]) -> None:
        """The store tells of versions that have the same bytes under another name."""
        for before, now, _ in changed:
            if before.mod_revision <= self.revision:
                old, new = (version_hash(kv.key, encode_record(kv)) for kv in (before, now))
                self._originals[new] = self._originals.get(old, old)

    def close(self) -> None:
        """Let compactions drop what only this view could see. May be called again."""
        if self._closed is not None:
            closed, self._closed = self._closed, None
            closed(self)

    def _while_open[T](self, source: T) -> T:
        if self._closed is None:
            raise ShelfClosed
        return source

    def _kept(self, by_key: Iterable[Sequence[KeyValue]]) -> list[KeyValue]:
        return [kv for each in by_key for kv in kept(each, self.revision, self.compact_revision)]

    def _hashes(self, keys: Sequence[bytes], records: Iterable[bytes]) -> int:
        if not self._originals:
            return hash_all(keys, records)
        hashes = list(map(version_hash, keys, records, strict=True))
        return sum(map(self._originals.get, hashes, hashes, strict=True))

    def _check(self, read: int) -> None:
        if not same_sum(read, self._sum):
            raise Corrupt(f"the state at revision {self.revision} is not what was written")


def kept(versions: Iterable[KeyValue], revision: int, compact_revision: int) -> Iterator[KeyValue]:
    """One key's versions, oldest first, up to `revision` that a compaction keeps."""
    seen = [kv for kv in versions if kv.mod_revision <= revision]
    spans = _spans([kv.key for kv in seen], [kv[1:] for kv in seen])
    return (kv for kv, span in zip(seen, spans, strict=True) if _is_kept(span, compact_revision))


def _spans(keys: Sequence[bytes], heads: Sequence[_Head]) -> list[_Span]:
    """Of versions in order."""
    following = zip([*keys[1:], None], [*map(_MADE, heads[1:]), 0], strict=True)
    return [
        (head[1], (replaced if key == other else _NEVER) if head[2] else head[1])
        for key, head, (other, replaced) in zip(keys, heads, following, strict=False)
    ]


def _is_kept(span: _Span, compact_revision: int) -> bool:
    """A compaction keeps each version above it, and the newest at or below it, unless that is an
    older tombstone: all at the very revision stay, so that a watch from there on sees them (etcd's
    rule)."""
    made, end = span
    return made >= compact_revision or end > compact_revision
