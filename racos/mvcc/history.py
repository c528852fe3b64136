"""The changes of every revision that a watcher may still ask for.

The newest ones are in memory as they were made, because that is what watchers follow; all are on
the shelf, as the names of the keys each revision changed. Their versions are the key index's.
A long revision has an entry of the shelf to itself, so nobody has to pass it to get to another.
"""

from bisect import bisect_right
from collections import deque
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from functools import cache, partial
from itertools import chain, islice
from operator import itemgetter

from racos.mvcc.bounds import EVERY_KEY, Bounds, is_within, searched
from racos.mvcc.changes import (
    Change,
    Written,
    event_of,
    names_of,
    names_within,
    renamed,
    rewritten,
    within,
)
from racos.mvcc.command import Event, KeyValue
from racos.mvcc.encoding import (
    CHANGES,
    NamedChange,
    after,
    changes_key,
    count_of_changes,
    decode_changes,
    encode_changes,
    encode_put,
    encode_record,
    revision_of_changes,
    walk_changes,
)
from racos.mvcc.errors import Compacted, Inconsistent
from racos.mvcc.keyindex import KeyIndex, Replaced
from racos.mvcc.lazy import Deferred, Lazy
from racos.mvcc.longnames import LONG, NameWriter, each_name, gather, read_lazily, select
from racos.mvcc.records import RECORD_OVERHEAD_BYTES
from racos.mvcc.replay import Names, differ, replay, replay_all
from racos.mvcc.shelf import Shelf
from racos.mvcc.steps import Steps
from racos.mvcc.sums import version_hash
from racos.mvcc.usage import Usage

type Entry = list[Change] | Written  # what one revision did; nearly all are one plain put

# Revisions that were wanted, where to go on, and how many changes were looked at.
type _Searched = tuple[list[int], int, int]

FIRST_WRITE = 2  # revision 1 is the empty store
RECENT_BYTES = 16 << 20
FEW_EVENTS = 512  # of a revision, are made at once
_ALL = slice(None)
_KEY = itemgetter(1)  # of a name
_CHUNK_REVISIONS_MAX = 1024  # in one entry on the shelf
_READ_AHEAD_BYTES = 8 << 10  # of such entries; a client that writes alone leaves one for each put
# Events of several revisions that are made at once; the fewest again if they had so many bytes.
_REPLAYED_MIN, _REPLAYED_MAX, _REPLAYED_BYTES = 4, 64, 1 << 20
_SEARCHED_MIN = 16  # revisions, at first: a reader of large values stops after a few
_PASSED_MAX = 4096  # changes to other keys than a reader wants, about a millisecond
# What a compaction spares of the versions that its own revision replaced: the small objects that go
# with a lease they share, or one as large as a request may be. Members compare what is left, so
# all need the same bounds.
_REPLACED_MAX = 1024
_REPLACED_BYTES_MAX = 2 << 20


class History:
    """Entries of consecutive revisions; `newest` is the last one."""

    __slots__ = (
        "_bytes",
        "_bytes_max",
        "_chunk",
        "_first_recent",
        "_index",
        "_long",
        "_recent",
        "_saved",
        "_shelf",
        "_sizes",
        "_spared",
        "_written",
        "owes",
    )

    def __init__(
        self, shelf: Shelf, index: KeyIndex, newest: int, recent_bytes: int = RECENT_BYTES
    ) -> None:
        self._shelf = shelf
        self._index = index
        self._first_recent = newest + 1  # revision of _recent[0]
        self._recent: list[Entry] = []
        self._saved = newest  # the shelf has everything up to this revision
        self._long: dict[int, NameWriter] = {}  # of the revisions above that
        self.owes = False  # whether `settle` has something to do
        # What was saved at a time, of that which is in memory: revisions, and about how many bytes.
        self._sizes: deque[tuple[int, int]] = deque()
        self._bytes = 0  # all of them
        self._written = index.written_bytes  # when something was saved last
        self._bytes_max = recent_bytes
        # The part of the shelf that was read last: its first revision, and the changes from there.
        self._chunk: tuple[int, list[Names]] = (0, [])
        self._spared: tuple[int, int | None] = (0, None)  # the last answer of `_find_spared`

    @property
    def newest(self) -> int:
        return self._first_recent + len(self._recent) - 1

    def append(self, changes: list[Change]) -> None:
        """Record the next revision."""
        self._recent.append(changes)
        if len(changes) >= LONG:
            self._begin_long(changes)

    def _begin_long(self, changes: list[Change]) -> None:
        self._long[self.newest] = NameWriter(changes)
        self.owes = True

    def extend(self, entries: Iterable[Entry]) -> None:
        """Record the next revisions; one that is no list is of a put."""
        self._recent.extend(entries)

    def skip_to(self, revision: int) -> None:
        """Go on at `revision`, if that is further than the next one; what was before is dropped."""
        if self.newest < revision - 1:
            self._recent = []
            self._long.clear()
            self._sizes.clear()
            self._bytes = 0
            self._first_recent = revision
            self._saved = revision - 1

    def join(self, revision: int, event: Event) -> None:
        """Add a change to the newest revision, if it is not saved yet, or to a later one."""
        self.extend_to(revision)
        assert self._saved < revision == self.newest
        last = self._recent[-1]
        if not isinstance(last, list):
            self._recent[-1] = [last, event]
        elif last:
            last.append(event)
            if len(last) == LONG:
                self._begin_long(last)
        else:  # that list may stand for several revisions
            self._recent[-1] = [event]

    def extend_to(self, revision: int) -> None:
        """Record that nothing happened up to `revision`, as far as it is not recorded."""
        self._recent += [[]] * (revision - self.newest)

    def settle(self, changes_max: int) -> None:
        """Work out so many names of long revisions; `save` does all that is left."""
        for writer in self._long.values():
            changes_max -= writer.step(changes_max)
        self.owes = any(writer.left for writer in self._long.values())

    def save(self) -> None:
        """Write what was appended since the last time to the shelf, and bound the memory."""
        newest, size = self.newest, 0
        unsaved = newest - self._saved
        while self._saved < newest:
            start = self._saved + 1
            first = start - self._first_recent
            if start in self._long:
                count, data = 1, self._long.pop(start).finish()
                changes = len(self._recent[first])
            else:
                count = min(_CHUNK_REVISIONS_MAX, next(iter(self._long), newest + 1) - start)
                data, changes = _encode(self._recent[first : first + count])
            self._shelf.put(changes_key(start), data)
            self._saved += count
            # A change has its own copy of its key, which is not in its record.
            size += len(data) + changes * 2 * RECORD_OVERHEAD_BYTES
        self.owes = False
        if unsaved:
            written, self._written = self._written, self._index.written_bytes
            size += self._written - written
            self._sizes.append((unsaved, size))
            self._bytes += size
        while self._bytes > self._bytes_max:
            self._shorten(self._bytes_max * 3 // 4)

    def events(
        self,
        revision: int,
        compact_revision: int,
        keys: Bounds = EVERY_KEY,
        compacted: Callable[[], int] | None = None,
    ) -> Sequence[Event]:
        """What one revision changed within `keys`, in order; nothing before the first write.

        As in etcd, the previous version is the one before the revision: what a transaction itself
        made and then replaced is nobody's past, and what it created had none. At `compact_revision`
        there may be none: see `keeps_replaced`.

        More than `FEW_EVENTS` are made when they are looked at. If a compaction may come before
        that, `compacted` tells its revision then, and looking may raise Compacted. Those that have
        to be searched for among very many are `Deferred`.
        """
        if revision < FIRST_WRITE:
            return ()
        is_bare = revision <= compact_revision and self._is_bare(revision, compact_revision)
        if revision < self._first_recent:
            return self._stored_events(revision, keys, compacted or (lambda: compact_revision))
        entry = self._recent[revision - self._first_recent]
        if not isinstance(entry, list):
            if (keys == EVERY_KEY or is_within(entry[0], keys)) and not is_bare:
                return (event_of(entry, revision),)
            entry = [entry]
        if keys == EVERY_KEY:
            return _made(revision, entry, is_bare)
        if len(entry) < LONG:
            return _made(revision, within(entry, keys), is_bare)

        def steps() -> Steps[Sequence[Event]]:
            return _made(revision, (yield from gather(entry, partial(within, keys=keys))), is_bare)

        return Deferred(steps)

    def between(
        self, first: int, last: int, keys: Bounds, compacted: Callable[[], int], prev_kv: bool
    ) -> Iterator[tuple[int, Sequence[Event]]]:
        """Those of [first, last] that changed a key within `keys`, with their `events`; and another
        one whenever many changes were passed, so that the reader can pause. Without `prev_kv`,
        events may lack the previous versions. Raises Inconsistent, and as `events` does.

        Those on the shelf are made for several revisions at a time: for few at first, and while
        values are large, as the reader may stop at any of them.
        """
        ahead: dict[int, list[Event]] = {}
        count = _REPLAYED_MIN
        for revisions in self._revisions(first, last, keys, compacted):
            for place, revision in enumerate(revisions):
                if revision >= self._first_recent:
                    yield revision, self.events(revision, compacted(), keys, compacted)
                    continue
                is_bare = self._is_bare(revision, compacted())
                if revision not in ahead:
                    changes = self._simple_changes(revisions[place : place + count], keys, count)
                    ahead = replay_all(self._index, changes, prev_kv) if changes else {}
                    is_large = _inline_bytes(chain(*ahead.values())) > _REPLAYED_BYTES
                    count = _REPLAYED_MIN if is_large else min(2 * count, _REPLAYED_MAX)
                if revision in ahead:
                    yield revision, _told(revision, ahead.pop(revision), is_bare)
                else:
                    yield revision, self._stored_events(revision, keys, compacted, prev_kv)

    def _simple_changes(
        self, revisions: Sequence[int], keys: Bounds, count: int
    ) -> dict[int, Names]:
        """About so many within `keys`, of the first revisions that `replay_all` can take."""
        first, chunk = self._chunk_of(revisions[0])
        found: dict[int, Names] = {}
        for revision in revisions:
            if count <= 0 or revision >= first + len(chunk):
                break
            names = chunk[revision - first]
            if len(names) > FEW_EVENTS or not differ(names := names_within(names, keys)):
                break
            found[revision] = names
            count -= len(names)
        return found

    def _stored_events(
        self, revision: int, keys: Bounds, compacted: Callable[[], int], prev_kv: bool = True
    ) -> Sequence[Event]:
        def made(names: Names, are_apart: bool) -> Sequence[Event]:
            def make(part: slice) -> Sequence[Event]:
                is_bare = self._is_bare(revision, compacted())
                return _told(revision, replay(self._index, revision, names[part], prev_kv), is_bare)

            return Lazy(len(names), make) if len(names) > FEW_EVENTS and are_apart else make(_ALL)

        def steps() -> Steps[Sequence[Event]]:
            return made(*(yield from select(names, keys)))

        names = self._names(revision)
        if len(names) >= LONG:
            return Deferred(steps)
        wanted = names_within(names, keys)
        return made(wanted, differ(wanted))

    def _is_bare(self, revision: int, compact_revision: int) -> bool:
        """Whether its events have no previous versions. Raises Compacted."""
        if revision < compact_revision:
            raise Compacted(f"revision {revision} has been compacted")
        return revision == compact_revision and not self.keeps_replaced(revision)

    def _revisions(
        self, first: int, last: int, keys: Bounds, compacted: Callable[[], int]
    ) -> Iterator[Sequence[int]]:
        """Those of `between`, some at a time.

        Much cheaper than to look at the events of each: most of what a watcher has missed concerns
        others. Those on the shelf come entry by entry, so that their events need not read it again.
        """
        if keys == EVERY_KEY:
            yield range(first, last + 1)
            return
        passed, count = 0, _SEARCHED_MIN
        while first <= last:
            if first < compacted():
                raise Compacted(f"revision {first} has been compacted")
            search = self._search_stored if first < self._first_recent else self._search_recent
            found, first, changes = search(first, min(last, first + count - 1), keys)
            count = min(2 * count, _PASSED_MAX) if found else _PASSED_MAX
            yield found
            passed += changes
            if passed >= _PASSED_MAX and first - 1 not in found:
                passed = 0
                yield (first - 1,)

    def _search_stored(self, first: int, last: int, keys: Bounds) -> _Searched:
        start, chunk = self._chunk_of(first)
        part, stop = chunk[first - start : last + 1 - start], searched(keys)
        if len(part[0]) >= LONG:  # a long one is searched once
            return [first], first + 1, len(part[0])
        found = {
            revision: None
            for revision, names in enumerate(part, first)
            for _, key in names
            if bisect_right(keys, key, 0, stop) & 1
        }
        return list(found), first + len(part), sum(map(len, part))

    def _search_recent(self, first: int, last: int, keys: Bounds) -> _Searched:
        found: list[int] = []
        start, stop, changes = first - self._first_recent, searched(keys), 0
        entries = self._recent[start : start + min(last + 1 - first, _PASSED_MAX)]
        for revision, entry in enumerate(entries, first):
            if not isinstance(entry, list):  # nearly always
                changes += 1
                if bisect_right(keys, entry[0], 0, stop) & 1:
                    found.append(revision)
                continue
            changes += len(entry)
            if len(entry) >= LONG or within(entry, keys):  # a long one is searched once
                found.append(revision)
            if changes >= _PASSED_MAX:
                break
        return found, revision + 1, changes

    def replace(self, changed: Collection[Replaced]) -> None:
        """Versions are kept in another way: so the events in memory have to name them, too."""
        if not changed:
            return
        self._spared = 0, None
        values = {(kv.key, kv.value): now.value for kv, now, _ in changed}
        keys = {key for key, _ in values}
        # The change that made a version names it, and the next one as what was before.
        revisions = {revision for kv, _, until in changed for revision in (kv.mod_revision, until)}
        for revision in revisions:
            self._leave_to_shelf_if_long(revision)
            if (place := revision - self._first_recent) < 0:
                continue
            entry = self._recent[place]
            if isinstance(entry, list):
                self._recent[place] = [
                    renamed(change, values) if key in keys else change
                    for change, (_, key) in zip(entry, names_of(entry), strict=True)
                ]
            else:
                self._recent[place] = rewritten(entry, values)

    def _leave_to_shelf_if_long(self, revision: int) -> None:
        """Else all that a range delete has replaced would be gone through for each of it."""
        is_in_both = self._first_recent <= revision <= self._saved
        if is_in_both and len(self._recent[revision - self._first_recent]) > FEW_EVENTS:
            self._shorten(0)

    def keeps_replaced(self, revision: int) -> bool:
        """Whether a compaction at `revision` spares the versions that this very revision replaced.

        A watcher that begins there needs them: etcd drops them, and Kubernetes then takes the watch
        for broken. They are no more than what one revision changed, and go with the next
        compaction. But a range delete may have changed everything, and who deletes and compacts
        wants the space; so if they are many or large, all of them go, as in etcd.

        All replicas decide alike, at any time: where versions are missing, a compaction has decided
        to drop them. No read and no hash can tell whether they are there.
        """
        return self._find_spared(revision) is not None

    def spared_sum(self, revision: int) -> int:
        """The hashes of those versions, added up: a replica that dropped them, as earlier versions
        of this program did, holds the same state."""
        return self._find_spared(revision) or 0

    def _find_spared(self, revision: int) -> int | None:
        if self._spared[0] != revision:
            replaced = self._replaced(revision) if revision >= FIRST_WRITE else None
            hashes = [version_hash(kv.key, encode_record(kv)) for kv in replaced or ()]
            self._spared = revision, None if replaced is None else sum(hashes)
        return self._spared[1]

    def _replaced(self, revision: int) -> Collection[KeyValue] | None:
        """The versions that this revision replaced; None if they are many, large, or not all there
        any more."""
        try:
            if any(islice(self.changed_keys(revision), _REPLACED_MAX, _REPLACED_MAX + 1)):
                return None
            events = list(self.events(revision, 0))
        except Inconsistent:
            return None
        usage, created, found = Usage(), set[bytes](), dict[bytes, KeyValue]()
        for _, kv, before in events:
            if kv.create_revision == revision:
                created.add(kv.key)
            elif before is not None:
                usage.add(before)
                found[kv.key] = before
            elif kv.key not in created:
                return None
        size = usage.inline_bytes + usage.coded_bytes
        return found.values() if size <= _REPLACED_BYTES_MAX else None

    def changed_keys(self, revision: int) -> Iterator[bytes]:
        """Those of its events, which are not made for that. Raises Inconsistent."""
        if revision < self._first_recent:
            return map(_KEY, self._names(revision))
        entry = self._recent[revision - self._first_recent]
        return map(_KEY, each_name(entry if isinstance(entry, list) else [entry]))

    def changes_since(self, revision: int) -> Iterator[NamedChange]:
        """Those above `revision` in order, up to the one that is the newest when they end. Some
        before them may come first, without their keys. Raises Inconsistent."""
        revision += 1
        while revision <= self.newest:
            if revision < self._first_recent:
                first, data = self._find_chunk(revision)
                end = yield from walk_changes(data, first, revision)
                if end <= revision:
                    raise _unknown(revision)
                revision = end
                continue
            entry = self._recent[revision - self._first_recent]
            if isinstance(entry, list):
                alone = revision if len(entry) == 1 else 0
                yield from ((alone, is_delete, key) for is_delete, key in each_name(entry))
            else:
                yield revision, False, entry[0]
            revision += 1

    def has_more_changes(self, revision: int, count: int) -> bool:
        """Whether `changes_since` has more than so many."""
        if self.newest - revision > count:
            return True
        start = revision + 1 - self._first_recent
        recent = self._recent[max(start, 0) :]
        if sum([len(each) if isinstance(each, list) else 1 for each in recent]) > count:
            return True
        return start < 0 and any(islice(self.changes_since(revision), count, count + 1))

    def _names(self, revision: int) -> Names:
        """The keys that a revision on the shelf changed, in order. Raises Inconsistent."""
        first, chunk = self._chunk_of(revision)
        return chunk[revision - first]

    def _chunk_of(self, revision: int) -> tuple[int, list[Names]]:
        """Consecutive revisions on the shelf, this one among them: the first, and their names."""
        first, chunk = self._chunk
        if not first <= revision < first + len(chunk):
            first, data = self._find_chunk(revision)
            is_long = revision == first and count_of_changes(data) >= LONG
            chunk = [read_lazily(data)] if is_long else [*decode_changes(data)]
            if revision >= first + len(chunk):
                raise _unknown(revision)
            if len(data) < _READ_AHEAD_BYTES:
                self._read_ahead(first, chunk, _READ_AHEAD_BYTES - len(data))
            self._chunk = (first, chunk)
        return self._chunk

    def _read_ahead(self, first: int, chunk: list[Names], room_bytes: int) -> None:
        """Add the entries that follow, as far as there is room."""
        start, end = changes_key(first + len(chunk)), changes_key(self._first_recent)
        for entry, data in self._shelf.scan(start, end):
            room_bytes -= len(data)
            if room_bytes < 0 or revision_of_changes(entry) != first + len(chunk):
                return
            chunk += decode_changes(data)

    def _find_chunk(self, revision: int) -> tuple[int, bytes]:
        """The shelf's entry that has this revision, if any has, and the first one in it."""
        found = self._shelf.scan(CHANGES, changes_key(revision + 1), reverse=True)
        entry, data = next(found, (changes_key(0), b""))
        return revision_of_changes(entry), data

    def _shorten(self, bytes_max: int) -> None:
        """Forget the oldest of what the shelf has as well, until no more than that is left."""
        gone, wanted = 0, self._bytes - bytes_max
        while wanted > 0:
            revisions, size = self._sizes.popleft()
            gone += revisions
            wanted -= size
            self._bytes -= size
        del self._recent[:gone]
        self._first_recent += gone


def drop_changes(shelf: Shelf, below: int, entries_max: int, start: bytes = CHANGES) -> bool:
    """Delete names of changes below this revision, as far as whole entries go; whether it is done.

    An entry goes when the one behind it begins at or below the revision: so it stands for nothing
    that may still be asked. None is left below `start`.
    """
    before: bytes | None = None
    found = shelf.keys(start, after(CHANGES))
    for entry in islice(found, entries_max + 1):
        if revision_of_changes(entry) > below:
            return True
        if before is not None:
            shelf.delete(before)
        before = entry
    return next(found, None) is None


def _unknown(revision: int) -> Inconsistent:
    return Inconsistent(f"history of revision {revision}: nothing says what changed")


def _made(revision: int, changes: Sequence[Change], is_bare: bool) -> Sequence[Event]:
    """The events of changes in memory: all that a revision made to their keys."""

    def make_all() -> Sequence[Event]:
        return _told(revision, [event_of(each, revision) for each in changes], is_bare)

    if len(changes) <= FEW_EVENTS:
        return make_all()
    whole = cache(make_all)

    def make(part: slice) -> Sequence[Event]:
        events = [event_of(each, revision) for each in changes[part]]
        return _told(revision, events, is_bare) if _are_first(revision, events) else whole()[part]

    return Lazy(len(changes), make)


def _inline_bytes(events: Iterable[Event]) -> int:
    versions = [kv for _, *both in events for kv in both if kv is not None]
    return sum([len(kv.value) for kv in versions if isinstance(kv.value, bytes)])


def _told(revision: int, events: Sequence[Event], is_bare: bool) -> Sequence[Event]:
    """As watchers get them."""
    if is_bare:
        return tuple(Event(event.is_delete, event.kv, None) for event in events)
    return events if len(events) < 2 else _since(revision, events)


def _are_first(revision: int, events: Sequence[Event]) -> bool:
    """Whether none has replaced what the revision itself has made."""
    return all(event.prev_kv is None or event.prev_kv.mod_revision < revision for event in events)


def _since(revision: int, events: Sequence[Event]) -> Sequence[Event]:
    """The events of one revision with what each key was before it."""
    if _are_first(revision, events):
        return events
    before: dict[bytes, KeyValue | None] = {}
    found = []
    for is_delete, kv, previous in events:
        earlier = before.setdefault(kv.key, previous)
        found.append(Event(is_delete, kv, None if kv.create_revision == revision else earlier))
    return tuple(found)


def _encode(entries: Sequence[Entry]) -> tuple[bytes, int]:
    """The names of what consecutive revisions changed, and how many changes there were."""
    parts: list[bytes] = []
    changes = len(entries)
    for entry in entries:
        if isinstance(entry, list):
            changes += len(entry) - 1
            parts.append(encode_changes(names_of(entry)))
        else:
            parts.append(encode_put(entry[0]))
    return b"".join(parts), changes
