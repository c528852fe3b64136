"""Which version of which key is visible at which revision.

Present versions (`records`) and superseded ones (the shelf's `v` entries) are apart, because most
keys have one version. A tombstone is a superseded version with `version == 0`: a dead key is one
with `v` entries, of which a tombstone is the last, and no record.

Entries that no read at or above the compaction revision can see may still be there, since
compaction takes its time (`compaction`); what is returned here never depends on that.
"""

from bisect import bisect_left
from collections import deque
from collections.abc import Callable, Container, Iterable, Iterator, Mapping, Sequence
from itertools import chain, compress, filterfalse, groupby, islice, repeat
from operator import add, itemgetter
from typing import NamedTuple, cast

from xxhash import xxh3_64_intdigest

from racos.mvcc.bookmarks import Bookmarks
from racos.mvcc.burial import Burial, Part
from racos.mvcc.changes import Written
from racos.mvcc.coded_pasts import CodedPasts
from racos.mvcc.command import CodedValue, KeyValue, Puts, Value
from racos.mvcc.deaths import Deaths
from racos.mvcc.encoding import (
    AGE_BYTES,
    CODED,
    CODED_DIGEST,
    FINAL_NUMBER,
    INLINE,
    KIND_AT,
    LIVE,
    PAST,
    RECORD_BYTES,
    after,
    coded_name,
    decode_coded,
    decode_record,
    decode_records,
    encode_coded,
    encode_record,
    is_tombstone,
    key_of_past,
    names_of_pasts,
    past_bound,
    past_key,
    past_of,
    pasts_of,
    record_fields,
    record_head,
    version_age,
)
from racos.mvcc.listing import Listing
from racos.mvcc.order import FROM_KEY, Order
from racos.mvcc.pace import Pace
from racos.mvcc.records import CACHE_BYTES, Records
from racos.mvcc.shelf import Shelf
from racos.mvcc.sums import Sums, hash_all, version_hash
from racos.mvcc.usage import Usage

EVERYTHING = 1 << 62  # more than there are
PRESENT = FINAL_NUMBER + 1  # in place of the number of a past version
_VERSIONS_AT_ONCE = 256
_FORGOTTEN_MAX = 32768  # to look for more keys in the cache takes longer than to empty it
_KEY = itemgetter(0)

type Moved = tuple[bytes, int, int]  # a key, the lease that it had, and the one it has now
Referred = Callable[[CodedValue, int], None]
Outdated = Callable[[Sequence[bytes]], None]  # told the digests of coded values that keys lose


class Replaced(NamedTuple):
    """One version whose value is kept in another way now."""

    before: KeyValue
    now: KeyValue
    until: int  # the revision that made it a past one; 0 if it is the present one


class Stored(NamedTuple):
    """Versions as they are on the shelf."""

    keys: list[bytes]
    numbers: list[int]  # see `KeyIndex.named`
    records: list[bytes]

    def at(self, places: Sequence[int]) -> Stored:
        keys, numbers, records = self
        return Stored(
            [keys[place] for place in places],
            [numbers[place] for place in places],
            [records[place] for place in places],
        )


class KeysAt(NamedTuple):
    """A part of a range at an old revision."""

    names: list[bytes]  # of the keys that were live then, in order
    rest: bytes | None  # where the next part begins; None if this is the last
    suspects: int  # so many keys of the part might have died since
    born: int  # and so many were created


class KeyIndex:
    """All versions of all keys that are still readable. Writes must come in revision order."""

    __slots__ = (
        "_burials",
        "_changing",
        "_deaths",
        "_number",
        "_records",
        "_shelf",
        "bookmarks",
        "coded_pasts",
        "get",
        "get_all",
        "order",
        "outdated",
        "owed",
        "peek",
        "peek_all",
        "referred",
        "sums",
        "usage",
    )

    def __init__(
        self,
        shelf: Shelf,
        referred: Referred,
        cache_bytes: int = CACHE_BYTES,
        usage: Usage | None = None,
        sums: Sums | None = None,
        *,
        outdated: Outdated = lambda _digests: None,
        revision: int = EVERYTHING,
    ) -> None:
        """The shelf has nothing above `revision`."""
        self.usage = usage or Usage()
        self.sums = sums or Sums()
        self._shelf = shelf
        self._records = Records(shelf, cache_bytes)
        self.order = Order(shelf)
        self.coded_pasts = CodedPasts(shelf)
        self.bookmarks = Bookmarks()
        self._deaths = Deaths(revision)
        # The key's present version, None if it is not live; `peek` is for those who pass by once.
        self.get = self._records.get
        self.get_all = self._records.get_all
        self.peek = self._records.peek
        self.peek_all = self._records.peek_all
        self.referred = referred  # told of every version with a coded value that comes or goes
        self.outdated = outdated
        self._changing = 0  # the revision that changed something last
        self._number = 0  # of its last change
        # Deleted keys of which the past, and the sums, do not have everything yet: see `settle`.
        self.owed = 0
        self._burials: deque[Burial] = deque()

    @property
    def written_bytes(self) -> int:
        """Of versions put, since the start."""
        return self._records.written_bytes

    def put(self, kv: KeyValue, previous: KeyValue | None) -> None:
        """Make `kv` its key's present version; `previous` is the one before, None if not live."""
        self._count(kv.mod_revision)
        if isinstance(kv.value, CodedValue):
            self.referred(kv.value, 1)
        self.usage.add(kv)
        if previous is None:
            self.order.add((kv.key,))
        else:
            self._supersede(previous)
        self.sums.live += version_hash(kv.key, self._records.put(kv))

    def put_all(
        self,
        puts: Puts,
        revisions: Sequence[int],
        leases: Sequence[int],
        new: Container[bytes] = (),
    ) -> tuple[list[Written], list[Moved]]:
        """Carry out puts, each by a revision of its own, and these ascend; or of keys that differ,
        as all that one revision does. The shelf is not asked for keys that are known to be `new`,
        that is, not live.

        Also returns which keys have another lease than before. This is the hot path: for
        each put hardly anything is called, and nothing made but what is kept. So what `past_key`
        and `version_hash` do is written out.
        """
        keys, values = puts
        present = self._records.to_write(list(filterfalse(new.__contains__, keys)) if new else keys)
        entries: dict[bytes, bytes | None] = {}
        done: list[Written] = []
        born: list[bytes] = []
        outdated: list[bytes] = []
        moved: list[Moved] = []
        live = past = names_bytes = live_bytes = past_bytes = 0
        for key, value, revision, lease in zip(keys, values, revisions, leases, strict=True):
            before, kind = present.get(key), INLINE
            if not isinstance(value, bytes):
                self.referred(value, 1)
                self.usage.coded_bytes += value.length
                value, kind = encode_coded(value), CODED
                self.usage.inline_bytes -= len(value)  # which are added below
            if before is None:
                record = record_head(revision, revision, 1, lease, kind) + value
                held = 0
                born.append(key)
            else:
                created, replaced, version, held, was = record_fields(before)
                if was == CODED:
                    outdated.append(before[CODED_DIGEST])
                record = record_head(created, revision, version + 1, lease, kind) + value
                hashed = xxh3_64_intdigest(before + key, len(key))
                live -= hashed
                past += hashed
                past_bytes += len(before)
                name = key.replace(b"\x00", b"\x00\xff")
                entries[b"v%b\x00\x01%b" % (name, version_age(replaced, FINAL_NUMBER))] = before
            if held != lease:
                moved.append((key, held, lease))
            present[key] = entries[LIVE + key] = record
            live += xxh3_64_intdigest(record + key, len(key))
            names_bytes += len(key)
            live_bytes += len(record)
            done.append((key, record, before))
        self._shelf.put_many(entries)
        self._changing, self._number = max(self._changing, revisions[-1]), 0
        self._records.wrote(len(born), live_bytes, past_bytes)
        if born:
            self.order.add(born)
        if outdated:
            self.outdated(outdated)
        self.sums.live += live
        self.sums.past += past
        self.usage.versions += len(done)
        self.usage.inline_bytes += names_bytes + live_bytes - len(done) * RECORD_BYTES
        return done, moved

    def delete_all(
        self, keys: Sequence[bytes], revisions: Sequence[int]
    ) -> tuple[list[Written], list[Moved]]:
        """Delete live keys that differ, at revisions that do not descend; returns what `put_all`
        does. For many keys that die together there is `mvcc.removal`."""
        present = self._records.to_write(keys)
        entries: dict[bytes, bytes | None] = {}
        done: list[Written] = []
        moved: list[Moved] = []
        changing, number = self._changing, self._number
        live = graves = past_bytes = 0
        for key, revision in zip(keys, revisions, strict=True):
            changing, number = revision, number + 1 if revision == changing else 0
            before = present[key]
            _, replaced, _, held, was = record_fields(before)
            if was == CODED:
                self.outdated((before[CODED_DIGEST],))
            past, tombstone = past_of(key), record_head(0, revision, 0, 0, INLINE)
            own = FINAL_NUMBER if replaced < revision else 2 * number
            entries[past + version_age(replaced, own)] = before
            entries[past + version_age(revision, 2 * number + 1)] = tombstone
            entries[LIVE + key] = None
            live += version_hash(key, before)
            graves += version_hash(key, tombstone)
            past_bytes += len(before)
            if held:
                moved.append((key, held, 0))
            done.append((key, None, before))
        self._shelf.put_many(entries)
        self._changing, self._number = max(self._changing, changing), number
        self._records.forget(keys)
        self._records.wrote(-len(keys), 0, past_bytes)
        if len(keys) == 1:
            self.order.remove(keys[0])
        else:
            self.order.remove_many(sorted(keys))
        self.sums.live -= live
        self.sums.past += live + graves
        self.usage.versions += len(keys)  # tombstones
        self.usage.inline_bytes += (names_bytes := sum(map(len, keys)))
        self._deaths.note(keys, names_bytes, changing)
        return done, moved

    def dropped(self, keys: Sequence[bytes], records: Sequence[bytes]) -> None:
        """The shelf has ceased to have these past versions."""
        self.sums.past -= hash_all(keys, records)
        inline_bytes = sum(map(len, keys)) + sum(map(len, records)) - len(records) * RECORD_BYTES
        coded_bytes = 0
        for record in [each for each in records if each[KIND_AT] == CODED]:
            value = decode_coded(record)
            self.referred(value, -1)
            coded_bytes += value.length
            inline_bytes -= len(record) - RECORD_BYTES
        self.usage.drop_all(len(records), inline_bytes, coded_bytes)

    def revisions(self, keys: Sequence[bytes]) -> list[int]:
        """The revisions of the present versions; 0 of keys that are not live."""
        present = self._records.to_write(keys).get
        return [record_fields(record)[1] if record else 0 for record in map(present, keys)]

    def replace(self, key: bytes, name: bytes, value: Value) -> list[Replaced]:
        """The versions of a key whose value has that name (`coded_name`) get this one: the same
        bytes, kept in another way."""
        self.settle()
        found: list[Replaced] = []
        present = self.get(key)
        if present is not None and _name_of(present.value) == name:
            now = present._replace(value=value)
            self._exchange(present, now)
            self.sums.live += version_hash(key, self._records.put(now))
            self.sums.live -= version_hash(key, encode_record(present))
            found.append(Replaced(present, now, 0))
        for entry, data in self.coded_pasts.find(key, name):
            kv = decode_record(key, data)
            now = kv._replace(value=value)
            new = encode_record(now)
            self._exchange(kv, now)
            self._shelf.put(entry, new)
            self.sums.past += version_hash(key, new) - version_hash(key, data)
            following = self.coded_pasts.following(key, entry)
            # With neither, a compaction has taken its tombstone, and nobody sees it.
            successor = decode_record(key, following) if following else present or kv
            found.append(Replaced(kv, now, successor.mod_revision))
        self.coded_pasts.rename(key, name, _name_of(value))
        return found

    def refers(self, key: bytes, value: CodedValue) -> bool:
        """Whether any version of the key has exactly that value."""
        present = self.peek(key)
        if present is not None and present.value == value:
            return True
        self.settle()
        past = self.coded_pasts.find(key, _name_of(value))
        return any(decode_record(key, data).value == value for _, data in past)

    def _exchange(self, before: KeyValue, now: KeyValue) -> None:
        self.usage.drop(before)
        self.usage.add(now)
        for kv, change in ((now, 1), (before, -1)):
            if isinstance(kv.value, CodedValue):
                self.referred(kv.value, change)

    def delete(self, key: bytes, revision: int) -> list[Written]:
        """As `delete_all`, of one key that may not be live."""
        return self.delete_all((key,), (revision,))[0] if self.get(key) else []

    def remove(
        self,
        names: Sequence[bytes],
        gone: Mapping[bytes, bytes | None],
        burial: Burial,
        revision: int,
    ) -> None:
        """Many live keys, named in order, die, and with them the shelf's entries in `gone`. What is
        left of the burial is owed."""
        self._number = self.number_at(revision) + len(names) - 1
        self._changing = revision
        self._shelf.put_many(gone, in_pieces=True)
        if len(names) > _FORGOTTEN_MAX:
            self._records.forget_all()
        else:
            self._records.forget(names)
        self.usage.versions += len(names)  # tombstones
        self.usage.inline_bytes += (names_bytes := sum(map(len, names)))
        self._deaths.note(names, names_bytes, revision)
        self.order.remove_many(names)
        self._burials.append(burial)
        self.owed += len(names)

    @property
    def unworked(self) -> int:
        """Of the keys that are owed, those whose entries are not even made."""
        return sum(burial.left for burial in self._burials)

    def settle(self, keys_max: int = EVERYTHING) -> None:
        """Work off what is owed, for about so many keys; everything before the past is read."""
        while self.owed and keys_max > 0:
            burial = self._burials[0]
            if not burial.parts:
                burial.step(keys_max)
            part = burial.parts.popleft()
            self._write(part)
            self.owed -= part.keys
            keys_max -= part.keys
            if not (burial.left or burial.parts):
                self._burials.popleft()

    def _write(self, part: Part) -> None:
        self._shelf.put_many(part.entries, in_pieces=True)
        self._records.written_bytes += part.size_bytes
        self.sums.live -= part.live
        self.sums.past += part.past
        if part.digests:
            self.outdated(part.digests)

    def number_at(self, revision: int) -> int:
        """Of the next change, if it belongs to `revision`."""
        return self._number + 1 if revision == self._changing else 0

    def bury(self, tombstone: KeyValue) -> None:
        """Note a tombstone of a key that has no live version here."""
        assert not tombstone.version
        self._count(tombstone.mod_revision)
        entry = past_key(tombstone.key, tombstone.mod_revision, 2 * self._number + 1)
        data = encode_record(tombstone)
        self.sums.past += version_hash(tombstone.key, data)
        self._shelf.put(entry, data)
        self.usage.add(tombstone)

    def at(self, key: bytes, revision: int) -> KeyValue | None:
        """The version visible at `revision` (not compacted); None if the key did not exist then."""
        kv = self.get(key)
        if kv is not None and kv.mod_revision <= revision:
            return kv
        (record,) = self.past_records((key,), revision)
        return None if record is None else decode_record(key, record)

    def past_records(self, names: Sequence[bytes], revision: int) -> list[bytes | None]:
        """Of keys in order that had no version at `revision` that is still the present one: the
        record that they had then, None if they were not live."""
        return self._last_records(names, repeat(version_age(revision + 1, 0)))

    def past_records_at(self, revisions: Mapping[bytes, int]) -> dict[bytes, bytes | None]:
        """As `past_records`, of keys in any order, each at a revision of its own."""
        names = sorted(revisions)
        ages = [version_age(revisions[name] + 1, 0) for name in names]
        return dict(zip(names, self._last_records(names, ages), strict=True))

    def _last_records(self, names: Sequence[bytes], below: Iterable[bytes]) -> list[bytes | None]:
        if not names:
            return []
        self.settle()
        starts = pasts_of(names)
        found = self._shelf.lasts(starts, list(map(add, starts, below, strict=False)))
        return [record if record and not is_tombstone(record) else None for record in found]

    def changes(
        self, key: bytes, revision: int, count: int
    ) -> list[tuple[KeyValue, KeyValue | None]]:
        """The `count` changes of the key at `revision`: each version, and the live one before."""
        present = self.get(key)
        found: list[KeyValue] = []
        if present is not None and present.mod_revision == revision:
            found.append(present)
        if not (found and count == 1 and found[0].version == 1):  # else nothing was before
            self.settle()
            stop = past_key(key, revision + 1, 0)
            for _, data in self._shelf.scan(past_of(key), stop, reverse=True):
                found.append(decode_record(key, data))
                if found[-1].mod_revision < revision:
                    break
        found.reverse()
        if found and found[0].mod_revision == revision:
            found.insert(0, KeyValue(key, 0, 0, 0, b"", 0))  # nothing before
        pairs = zip(found[1:], found, strict=False)
        return [(kv, before if before.version else None) for kv, before in pairs]

    def slice(self, start: int, stop: int) -> Listing:
        """Present versions of the live keys at positions [start, stop)."""
        return self.fetch(list(self.order.names(start, stop)))

    def fetch(self, names: Sequence[bytes]) -> Listing:
        """Present versions of live keys, named in order, with few other live keys between them."""
        return Listing(names, self.records(names))

    def fetch_at(
        self, names: Sequence[bytes], revision: int, gone: Container[bytes] = ()
    ) -> Listing:
        """The versions that keys had at `revision`, when they were live; they are named in order,
        with few other live keys between them. Those known to be `gone` are looked for in the past
        alone."""
        live = list(filterfalse(gone.__contains__, names)) if gone else names
        present = self._records.peek_all(live)
        if len(live) < len(names):
            present = list(map(dict(zip(live, present, strict=True)).get, names))
        older = [
            place
            for place, record in enumerate(present)
            if not record or record_fields(record)[1] > revision
        ]
        past = self.past_records([names[place] for place in older], revision)
        assert all(past), "these keys were live then, and nothing since was dropped"
        for place, record in zip(older, past, strict=True):
            present[place] = record
        return Listing(names, cast(list[bytes], present))

    def records(self, names: Sequence[bytes], *, apart: bool = False) -> list[bytes]:
        """What the shelf has of live keys, named in order. If they are `apart`, many others may be
        between them."""
        records = self._records.peek_all(names, apart=apart)
        assert all(records), "these keys are live"
        return cast(list[bytes], records)

    def select(self, key: bytes, range_end: bytes) -> Sequence[KeyValue]:
        """Present versions of all live keys of the range, in key order."""
        if not range_end:
            kv = self.get(key)
            return [] if kv is None else [kv]
        return self.slice(*self.order.span(key, range_end))[:]

    def is_short(self, key: bytes, range_end: bytes, revision: int, keys_max: int) -> bool:
        """Whether `scan_short` answers with that limit for both."""
        if self.order.few(key, range_end, keys_max) is None:
            return False
        return len(self._suspects(key, range_end, revision, keys_max + 1)) <= keys_max

    def scan_short(
        self, key: bytes, range_end: bytes, revision: int, keys_max: int, suspects_max: int
    ) -> Listing | None:
        """As `scan`, of a range with an end; None if it has more live keys, or more that may have
        died, than so many."""
        live = self.order.few(key, range_end, keys_max)
        if live is None:
            return None
        suspects = self._suspects(key, range_end, revision, suspects_max + 1)
        if len(suspects) > suspects_max:
            return None
        present = zip(live, self.records(live), strict=True)
        found = {name: each for name, each in present if record_fields(each)[1] <= revision}
        older = sorted({*live, *self._died_since(suspects, revision)} - found.keys())
        past = zip(older, self.past_records(older, revision), strict=True)
        found |= {name: each for name, each in past if each}
        names = sorted(found)
        return Listing(names, [found[name] for name in names])

    def scan(self, key: bytes, range_end: bytes, revision: int) -> list[KeyValue]:
        """For programs that use this class: the range as it was at an old `revision`, in key
        order. The store reads it in parts (`mvcc.pastrange`)."""
        if not range_end:
            kv = self.at(key, revision)
            return [] if kv is None else [kv]
        names = self.keys_at(key, range_end, revision, EVERYTHING).names
        return list(self.fetch_at(names, revision)[:])

    def keys_at(self, key: bytes, range_end: bytes, revision: int, count: int) -> KeysAt:
        """Of the first part of a range with an end: at most `count` live keys, and as many that may
        have died. Each is looked at whole, so that anything may be written between two parts."""
        end = range_end
        first, last = self.order.span(key, end)
        live = list(self.order.names(first, min(last, first + count)))
        if len(live) < last - first:
            end = live[-1] + b"\x00"
        suspects = self._suspects(key, end, revision, count + 1)
        if len(suspects) > count:
            end = suspects.pop()
            del live[bisect_left(live, end) :]
        present = zip(live, self.records(live), strict=True)
        names = [name for name, each in present if record_fields(each)[0] <= revision]
        born = len(live) - len(names)
        if died := self._died_since(suspects, revision):
            others = list(filterfalse(set(names).__contains__, died))
            names += compress(others, self.past_records(others, revision))
            names.sort()
        return KeysAt(names, None if end == range_end else end, len(suspects), born)

    def _suspects(self, key: bytes, range_end: bytes, revision: int, count: int) -> list[bytes]:
        """The first so many keys of a range that may have died above `revision`. If that is long
        ago, any with a past may have."""
        if revision >= self._deaths.since:
            return self._deaths.between(key, range_end, count)
        self.settle()
        stems = self._shelf.stems(past_bound(key), _past_end(range_end), AGE_BYTES, count)
        return list(map(key_of_past, stems))

    def _died_since(self, suspects: list[bytes], revision: int) -> list[bytes]:
        """Without those that are known not to have."""
        if suspects and revision >= self._deaths.since:
            return self._deaths.after(suspects, revision)
        return suspects

    def versions(self, compact_revision: int) -> Iterator[KeyValue]:
        """Every version that is readable at or above `compact_revision`: keys in order, each key's
        versions oldest first, tombstones among them."""
        for versions in self.histories(b""):
            yield from _readable(versions, compact_revision)

    def histories(self, above: bytes) -> Iterator[list[KeyValue]]:
        """For each key above that one, in order, all versions that are there, oldest first."""
        parts = self.stored(above, _VERSIONS_AT_ONCE)
        versions = chain.from_iterable(decode_records(keys, records) for keys, _, records in parts)
        return (list(group) for _, group in groupby(versions, key=_KEY))

    def stored(self, above: bytes, least: int) -> Iterator[Stored]:
        """The versions of `histories`, about so many at a time, and at most twice as many. Writes
        may go on in between: then the parts are larger, and of what was there at the beginning
        nothing is missed or doubled.

        Neither kind of entry is looked for beyond the keys of a part. There may be none for a long
        way, and the shelf would pass what was deleted there anew for each part.
        """
        start = above + b"\x00"
        cursor, pace = past_bound(start), Pace(self.usage)
        while True:
            self.settle()
            count = pace.step(least)
            end = self.order.end_after(start, count)
            past = list(islice(self._shelf.scan(cursor, _past_end(end)), count))
            keys, numbers = names_of_pasts([entry for entry, _ in past])
            if is_cut := len(past) == count:  # the last key may have more, and then its record
                end = keys[-1]
            live = list(self._shelf.scan(LIVE + start, LIVE + end if is_cut else _live_end(end)))
            keys += [entry[1:] for entry, _ in live]
            part = Stored(keys, numbers + [PRESENT] * len(live), [data for _, data in past + live])
            # Of a key, the past stays first.
            yield part.at(sorted(range(len(keys)), key=keys.__getitem__)) if past and live else part
            if end == FROM_KEY and not is_cut:
                return
            start, cursor = end, past[-1][0] + b"\x00" if is_cut else past_bound(end)

    def named(self, names: Sequence[tuple[int, bytes, int]]) -> list[bytes | None]:
        """The records of versions by revision, key and number, as `stored` had them: those that
        were present then may be past ones by now. The cache stays as it is."""
        keys = [key for _, key, number in names if number == PRESENT]
        present = iter(self._records.peek_all(keys, apart=True))
        records = [next(present) if number == PRESENT else None for _, _, number in names]
        entries = {
            place: past_key(key, revision, min(number, FINAL_NUMBER))
            for place, (revision, key, number) in enumerate(names)
            if not (record := records[place]) or record_fields(record)[1] != revision
        }
        if entries:
            self.settle()
            for place, data in zip(entries, self._shelf.many([*entries.values()]), strict=True):
                records[place] = data
        return records

    def _count(self, revision: int) -> None:
        """Number the changes of a revision."""
        if revision == self._changing:
            self._number += 1
        else:
            self._changing, self._number = revision, 0

    def _supersede(self, kv: KeyValue) -> None:
        """A present version becomes a past one, by the change that was just counted."""
        number = FINAL_NUMBER if kv.mod_revision < self._changing else 2 * self._number
        data = encode_record(kv)
        hashed = version_hash(kv.key, data)
        self.sums.live -= hashed
        self.sums.past += hashed
        self._shelf.put(past_key(kv.key, kv.mod_revision, number), data)
        self._records.written_bytes += len(data)
        if isinstance(kv.value, CodedValue):
            self.outdated((kv.value.digest,))


def _name_of(value: Value) -> bytes:
    """Empty for one that is not coded."""
    return b"" if isinstance(value, bytes) else coded_name(value.round, value.lane, value.index)


def _live_end(range_end: bytes) -> bytes:
    return after(LIVE) if range_end == FROM_KEY else LIVE + range_end


def _past_end(range_end: bytes) -> bytes:
    return after(PAST) if range_end == FROM_KEY else past_bound(range_end)


def _readable(versions: list[KeyValue], compact_revision: int) -> list[KeyValue]:
    """Without what compaction drops: the newest version at or below the compaction revision stays,
    unless it is a tombstone older than that."""
    first = 0
    for index, kv in enumerate(versions):
        if kv.mod_revision <= compact_revision:
            first = index
    if versions[first].version == 0 and versions[first].mod_revision < compact_revision:
        first += 1
    return versions[first:]
