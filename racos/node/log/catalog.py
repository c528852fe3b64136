"""Where the log keeps what: descriptors and fragments of batches, by slot position.

The log is the value store. Batches that are not applied yet are known from the log alone, and kept
in memory; of coded ones that are applied the replica's index says where their parts are and how
many versions of keys still refer to them (racos.node.log.entries), written in the same step as what
applying them did. What the index does not name any more is dead: a segment of dead bytes goes.

A batch that nothing refers to any more is served for a while, in memory, to whoever began to read
it before; see `Catalog.free`.
"""

from collections import Counter, OrderedDict, deque
from collections.abc import Callable, Generator, Iterable, Sequence
from itertools import islice
from typing import NamedTuple

from racos.core.effects import Chunk
from racos.core.messages import AppliedRecord, Pay, Payload, PayRecord
from racos.core.quorum import Quorum
from racos.mvcc.shelf import Shelf
from racos.node.growth.kept import read_kept
from racos.node.log import entries
from racos.node.log.dropped import Dropped
from racos.node.log.entries import Entry, Places
from racos.node.log.entry_cache import EntryCache
from racos.node.log.history import Past
from racos.node.log.prefetch import NotYet, Prefetch
from racos.node.log.records import LogReader, NotNow, Unreadable
from racos.storage.log import Log, Place

__all__ = ["Catalog", "Unreadable"]

GRACE_SECONDS = 15.0  # above the time a get may take; see `long_reads` for others
NAMED_AT_ONCE = 200  # entries of the index, for the scrubber
LOADED_AT_ONCE = 2000  # entries of the index looked at in one go, after a start
FREED_AT_ONCE = 2000  # batches: after a backup very many may be due


class _Dying(NamedTuple):
    entry: Entry
    until: float
    killed_by: int  # position of the batch that ended its last reference


class Catalog:
    """`shelf` is the replica's index; `report` is told in one line, once each, of what the log does
    not give back any more. `live` is exact once `loaded`.
    """

    __slots__ = (
        "_cursor",
        "_decided",
        "_dropped",
        "_dying",
        "_first",
        "_grace_seconds",
        "_open",
        "_seen",
        "_shelf",
        "_total",
        "_wanted",
        "damaged",
        "dead",
        "dirty",
        "dropped",
        "fresh_bytes",
        "generations",
        "live",
        "live_bytes",
        "now",
        "past",
        "pruned",
        "reading",
        "serving",
    )

    def __init__(
        self,
        log: Log,
        total: int,
        shelf: Shelf,
        report: Callable[[str], None] = lambda _text: None,
        grace_seconds: float = GRACE_SECONDS,
    ) -> None:
        self.reading = LogReader(log, report)
        self.generations = read_kept(shelf, Quorum(total, 0, 1)).generations
        self._first, self._total = self.generations.newest.first, self.generations.newest.total
        self._grace_seconds = grace_seconds
        self._shelf = shelf
        self._wanted = EntryCache(shelf)
        self._open: dict[int, Entry] = {}  # not applied yet, or not known to be
        # Decided, but not applied by the index's last step: (place in the order, position).
        self._decided: deque[tuple[int, int]] = deque()
        self._dying: OrderedDict[int, _Dying] = OrderedDict()  # in the order in which they die
        self._dropped = Dropped()
        self._cursor: bytes | None = entries.PREFIX  # entries from here on are not counted yet
        # Descriptors read back at start, of batches that the index calls applied.
        self._seen: dict[int, tuple[Place, bool]] = {}
        self.past = Past(self.reading)
        self.now = 0.0
        self.dirty = False  # written to the index since this was last set to False
        self.live: Counter[int] = Counter()  # segment -> bytes that the index names
        self.live_bytes = 0  # the sum
        self.fresh_bytes = 0  # likewise of what was applied since the index's last step
        self.serving: Counter[int] = Counter()  # segment -> places in it of batches that die
        self.damaged: list[int] = []  # positions that lost a fragment since somebody took the list
        self.dead: list[int] = []  # positions to which nothing refers any more, likewise
        self.pruned: Callable[[int, int], None] | None = None  # told of `prune`'s arguments
        self.dropped: Callable[[int], None] | None = None  # told of damaged batches' positions

    # -- what the log has --------------------------------------------------------------------------

    def add(self, record: PayRecord, blobs: Sequence[Place], values: int) -> int:
        """Note a batch, or more fragments of it, that the log has; returns its position.

        `values` is the number of blobs per fragment, behind the descriptor's. Of what the log has
        twice the newest counts.
        """
        position = record.round * self._total + record.lane
        if record.round < self._first:
            position = self.position(record)  # of an earlier generation, which is rare
        fragments = entries.joined(record.held, blobs, values) if values else {}
        entry = self._open.get(position)
        if entry is None and not self.knows(position):  # a new one, as nearly always
            entry = self._open[position] = Entry(blobs[0], coded=record.payload.coded)
            entry.fragments = fragments
            return position
        self.past.moved(position, blobs[0])
        self._dropped.forget(position, fragments)
        if entry is None:
            self._add_settled(position, blobs[0], fragments)
            return position
        entry.descriptor = blobs[0]
        entry.fragments.update(fragments)
        return position

    def _add_settled(self, position: int, descriptor: Place, fragments: dict[int, Places]) -> None:
        """More of a batch that is applied: healed, late or rewritten. Nobody needs a dead one's."""
        entry = self._settled(position)
        if entry is not None:
            self._count(position, entry, -1)
            entry.descriptor = descriptor
            entry.fragments.update(fragments)
            self._count(position, entry, 1)
            self._write(position, entry)

    def note_applied(self, position: int) -> None:
        """A batch is decided, and everything below it."""
        entry = self._open[position]
        self.past.add(position, entry.descriptor, entry.coded)
        self._decided.append((position, position))
        if entry.coded:
            self.fresh_bytes += entry.size_bytes

    def note_order(self, record: AppliedRecord) -> None:
        """What `note_applied` will be told next; positions of lanes tell their order themselves."""

    def place(self, position: int) -> int:
        """Where the batch that `note_applied` was told last stands in the order."""
        return position

    def settle(self, end: int, changes: dict[int, int]) -> None:
        """All batches below `end` are applied. `changes`: position -> by how many versions more, or
        fewer, refer to that batch now. Call it before the step of the index that holds the rest.
        """
        while self._decided and self._decided[0][0] < end:
            position = self._decided.popleft()[1]
            entry = self._open.pop(position)
            if entry.coded:
                entry.references = changes.pop(position, 0)
                self._begin(position, entry, end - 1)
        left = [self._open[position] for _, position in self._decided]
        self.fresh_bytes = sum([entry.size_bytes for entry in left if entry.coded])
        for position, change in changes.items():
            self.refer(position, change, end - 1)

    def refer(self, position: int, change: int, cause: int) -> None:
        """That many versions more, or fewer, refer to a batch, by what was applied at `cause`."""
        key = entries.key_of(position)
        data = self._shelf.get(key)
        if data is None or not change:
            return
        references = entries.references_of(data) + change
        assert references >= 0, f"slot {position} is referred to {references} times"
        data = entries.with_references(data, references)
        if references:
            self._shelf.put(key, data)
            self.dirty = True
        else:
            entry = entries.decode(data)
            self._count(position, entry, -1)
            self._die(position, entry, cause)

    def _begin(self, position: int, entry: Entry, cause: int) -> None:
        if entry.references:
            self._count(position, entry, 1)
            self._write(position, entry)
        else:
            self._die(position, entry, cause)

    def _die(self, position: int, entry: Entry, cause: int) -> None:
        self._shelf.delete(entries.key_of(position))
        self._wanted.forget(position)
        self.dirty = True
        self._dying[position] = _Dying(entry, self.now + self._grace_seconds, cause)
        for place in entry.spans():
            self.serving[place.segment] += 1
        self.dead.append(position)

    @property
    def dying(self) -> int:
        """So many dead batches are still served."""
        return len(self._dying)

    def free(self, passed: int) -> int:
        """Forget dead batches after their time, if what killed them lies below `passed`: every
        replica that is behind it will take the state and not apply what needed the value.
        Returns the position that killed the last of them, or -1.
        """
        killed_by = -1
        for _ in range(min(len(self._dying), FREED_AT_ONCE)):
            position, dying = next(iter(self._dying.items()))
            if dying.until > self.now or dying.killed_by >= passed:
                break
            killed_by = dying.killed_by
            del self._dying[position]
            self._dropped.batches.pop(position, None)
            for place in dying.entry.spans():
                self.serving[place.segment] -= 1
        return killed_by

    # -- reading -----------------------------------------------------------------------------------

    def descriptor(self, position: int) -> bytes:
        """A batch's descriptor, read from the log and checked. Raises Unreadable."""
        place = self._readable_at(position)
        if place is None:
            raise Unreadable(f"nothing refers to the batch of slot {position} any more")
        return self.reading.descriptor(position, place)

    def prefetched(self, position: int, prefetch: Prefetch, following: Iterable[int] = ()) -> bytes:
        """As `descriptor`, but see `Prefetch.descriptor`; `following` are positions."""
        place = self._readable_at(position)
        if place is None:
            return self.descriptor(position)  # raises, unless the queue engine knows more
        return prefetch.descriptor(position, place, filter(None, map(self._readable_at, following)))

    def awaited(
        self, position: int, prefetch: Prefetch, following: Iterable[int]
    ) -> Generator[int, None, bytes]:
        """Likewise, for work in steps. Yields 0, and is to go on when `prefetch` is not busy."""
        while True:
            try:
                return self.prefetched(position, prefetch, following)
            except NotYet:
                pass
            yield 0

    def _readable_at(self, position: int) -> Place | None:
        """Where a descriptor is: history has those of batches that nothing refers to, too."""
        return self.past.descriptor(position) or self.descriptor_place(position)

    def payload(self, position: int) -> Payload:
        """A batch as a replica that restarts knows it: its fragments stay in the log. Raises
        Unreadable."""
        entry = self._open[position]
        return Payload(self.reading.descriptor(position, entry.descriptor), entry.coded)

    def fragments(self, position: int, value_index: int, want: int) -> dict[int, bytes]:
        """The wanted fragments, of one coded value, that this log holds. Not verified.

        One that cannot be read counts as damaged: it is dropped, and healed like any other.
        """
        found: dict[int, bytes] = {}
        for index, place in self.places(position, value_index, want).items():
            try:
                data = self.reading.fragment(position, index, place)
            except NotNow:
                continue
            if data is None:
                self.drop_fragment(position, index, value_index)
            else:
                found[index] = data
        return found

    def places(self, position: int, value_index: int, want: int) -> dict[int, Place]:
        """Where the log has the wanted fragments of one coded value."""
        if position in self._dropped.batches:
            want &= ~self._dropped.withheld(position, value_index, self.now)
        entry = self._in_memory(position)
        if entry is None:
            data = self._wanted.get(position)
            return {} if data is None else entries.places_of_value(data, value_index, want)
        return {
            index: places[value_index]
            for index, places in entry.fragments.items()
            if want >> index & 1 and value_index < len(places)
        }

    def place_of_run(self, position: int, run: range, index: int) -> Place | None:
        """Likewise of one fragment of values that follow each other, unless it has known damage."""
        if index in self._dropped.batches.get(position, ()):
            return None
        entry = self._in_memory(position)
        if entry is None:
            data = self._wanted.get(position)
            return None if data is None else entries.place_of_run(data, run, index)
        places = entry.fragments.get(index)
        return places.of_run(run) if places and run.stop <= len(places) else None

    def descriptor_place(self, position: int) -> Place | None:
        entry = self._entry(position)
        return None if entry is None else entry.descriptor

    def held_places(self) -> list[tuple[int, int, Place]]:
        """Where each fragment of each coded value is: (position, fragment, place). O(fragments)."""
        stored = self._shelf.scan(entries.PREFIX, entries.END)
        named = [(entries.position_of(key), entries.decode(data)) for key, data in stored]
        return [
            (position, index, place)
            for position, entry in (*named, *self._open.items())
            for index, places in entry.fragments.items()
            for place in places
        ]

    def named(self, start: bytes) -> tuple[list[tuple[int, Entry]], bytes | None]:
        """What the index names from the entry `start` on, some at a time, and where to go on."""
        found: list[tuple[int, Entry]] = []
        for key, data in self._shelf.scan(start, entries.END):
            if len(found) == NAMED_AT_ONCE:
                return found, key
            found.append((entries.position_of(key), entries.decode(data)))
        return found, None

    def held(self, position: int) -> int:
        """Bit set of the fragments that the log has of a coded batch, but for those dropped."""
        entry = self._entry(position)
        if entry is not None and position in self._dropped.batches:
            return entry.held & ~self._dropped.mask(position)
        return 0 if entry is None else entry.held

    def is_coded(self, position: int) -> bool:
        """Whether a batch is coded and needed, as far as is known here."""
        entry = self._entry(position)
        return entry is not None and entry.coded

    def knows(self, position: int) -> bool:
        """Whether the batch is decided: until then the agreement looks after its fragments."""
        return position < self.past.end

    def is_dead(self, position: int) -> bool:
        """Whether a batch was applied here and nothing refers to it any more."""
        is_open = position in self._open
        return self.knows(position) and not is_open and self._settled(position) is None

    def is_lost_history(self, position: int) -> bool:
        """Whether a batch was just found damaged, and the state is whole without it."""
        return position in self.reading.damaged and self._settled(position) is None

    def is_null(self, position: int) -> bool:
        """Whether a slot was decided without the batch that the log has of it."""
        if position not in self._open or not self.knows(position):
            return False
        return all(position != decided for _, decided in self._decided)

    def known(self, position: int) -> Entry | None:
        """What is known of a batch, applied or not."""
        return self._entry(position)

    def settled(self, position: int) -> Entry | None:
        """What the index says of an applied batch; None if nothing refers to it."""
        return self._settled(position)

    def chunk(self, start: int, frontier: int, prefetch: Prefetch | None = None) -> Chunk:
        """Decided history from `start` on, for a replica that is behind but not below the floor."""
        return self.past.chunk(start, frontier, prefetch)

    def position(self, batch: PayRecord | Pay) -> int:
        return self.generations.position(batch.round, batch.lane)

    def slot(self, position: int) -> tuple[int, int]:
        """Round and lane."""
        return self.generations.slot(position)

    @property
    def has_older_codes(self) -> bool:
        """Whether a value that is still needed is coded for another number of members."""
        return bool(self.older_codes(-1, 1))

    def older_codes(self, above: int, count: int) -> list[int]:
        """Positions of the first such batches above that one."""
        end = entries.key_of(self.generations.newest.start_position)
        found = self._shelf.scan(entries.key_of(above + 1), end)
        return [entries.position_of(key) for key, _ in islice(found, count)]

    # -- giving up ---------------------------------------------------------------------------------

    def drop_fragment(self, position: int, index: int, value_index: int = 0) -> None:
        """Its part of that value is damaged or cannot be read: the fragment is not held any more,
        and is to be healed. See racos.node.log.dropped."""
        entry = self._entry(position)
        if entry is None or not entry.fragments.get(index):
            return
        self.reading.found_damage(entry.fragments[index][0].segment)
        if self._dropped.add(position, index, value_index, self.now):
            self.damaged.append(position)
            if self.dropped is not None:
                self.dropped(position)

    def prune(self, position: int, keep: int) -> int:
        """Forget every fragment of a batch but one; returns how many bytes became dead."""
        if self.pruned is not None:
            self.pruned(position, keep)
        entry = self._entry(position)
        surplus = [] if entry is None else [index for index in entry.fragments if index != keep]
        self._dropped.forget(position, surplus)
        return self._remove(position, surplus)

    def _remove(self, position: int, indexes: Sequence[int]) -> int:
        entry = self._entry(position)
        if entry is None:
            return 0
        settled = position not in self._open and position not in self._dying
        if settled:
            self._count(position, entry, -1)
        found = [entry.fragments.pop(index) for index in indexes if index in entry.fragments]
        if settled:
            self._count(position, entry, 1)
            self._write(position, entry)
        elif position in self._dying:
            for places in found:
                self.serving[places.span.segment] -= 1
        return sum(places.span.length for places in found)

    def raise_floor(self, position: int) -> None:
        """Forget history below; batches there that became null are forgotten, too."""
        self.past.raise_floor(min(position, self.past.end))
        settled = min(self.past.floor, self._decided[0][0]) if self._decided else self.past.floor
        for old in [each for each in self._open if each < settled]:
            del self._open[old]
            self._dropped.batches.pop(old, None)

    # -- start -------------------------------------------------------------------------------------

    def replayed(
        self, record: PayRecord, blobs: Sequence[Place], values: int, frontier: int
    ) -> int:
        """As `add`, for a record read back at start. The index knows what is below `frontier`, but
        maybe not yet this record.
        """
        position = self.position(record)
        if position >= frontier:
            return self.add(record, blobs, values)
        self._seen[position] = blobs[0], record.payload.coded
        self.past.moved(position, blobs[0])
        if record.payload.coded:
            fragments = entries.joined(record.held, blobs, values) if values else {}
            self._add_settled(position, blobs[0], fragments)
        return position

    def replayed_applied(self, record: AppliedRecord, frontier: int) -> None:
        """A record of the log calls slots applied. Those below `frontier`, which the index has, are
        history, as far as the replay saw their batches.
        """
        if record.start >= frontier:
            self.replay_ended(frontier)
            return
        if record.start > self.past.end or not self.past.end:
            self.past.begin(record.start)
        for position in record.ones:
            if not self.past.end <= position < frontier:
                continue
            seen = self._seen.pop(position, None)
            if seen is None:
                self.past.begin(position + 1)
            else:
                self.past.add(position, *seen)
        self.past.end = max(self.past.end, min(record.end, frontier))

    def replay_ended(self, frontier: int) -> None:
        """Everything below `frontier` is applied, by the index, whether the log shows it or not."""
        self._seen.clear()
        if self.past.end < frontier:
            self.past.begin(frontier)

    @property
    def all_applied(self) -> bool:
        """Whether the index has applied every batch that is decided."""
        return not self._decided

    def unsettled(self) -> list[int]:
        """Positions of decided batches that the index does not name yet."""
        return [position for _, position in self._decided]

    @property
    def loaded(self) -> bool:
        return self._cursor is None

    def load(self) -> list[tuple[int, int]]:
        """After a start: look at the next entries of the index; (position, held) of each."""
        if self._cursor is None:
            return []
        found: list[tuple[int, int]] = []
        for key, data in self._shelf.scan(self._cursor, entries.END):
            if len(found) == LOADED_AT_ONCE:
                self._cursor = key
                return found
            entry = entries.decode(data)
            for place in entry.spans():
                self.live[place.segment] += place.length
                self.live_bytes += place.length
            found.append((entries.position_of(key), entry.held))
        self._cursor = None
        return found

    # -- the index ---------------------------------------------------------------------------------

    def _entry(self, position: int) -> Entry | None:
        return self._in_memory(position) or self._settled(position)

    def _in_memory(self, position: int) -> Entry | None:
        entry = self._open.get(position)
        if entry is not None:
            return entry
        dying = self._dying.get(position)
        return None if dying is None else dying.entry

    def _settled(self, position: int) -> Entry | None:
        data = self._shelf.get(entries.key_of(position))
        return None if data is None else entries.decode(data)

    def _write(self, position: int, entry: Entry) -> None:
        self._shelf.put(entries.key_of(position), entries.encode(entry))
        self._wanted.forget(position)
        self.dirty = True

    def _count(self, position: int, entry: Entry, sign: int) -> None:
        """Keep `live` right, but for what `load` has still to count."""
        if self._cursor is not None and entries.key_of(position) >= self._cursor:
            return
        for segment, _, size in entry.spans():
            self.live[segment] += sign * size
            self.live_bytes += sign * size
