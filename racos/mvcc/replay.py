"""Events that are no longer in memory, made anew from the versions on the shelf.

Versions are looked up by their names, many in one call. The one before takes a search through its
key's past: only if it is wanted, and not among the events. A deletion always takes one.
"""

from collections import Counter
from collections.abc import Mapping, Sequence

from racos.mvcc.changes import Name, event_of
from racos.mvcc.command import Event, KeyValue
from racos.mvcc.encoding import record_fields
from racos.mvcc.errors import Inconsistent
from racos.mvcc.keyindex import PRESENT, KeyIndex

__all__ = ["Names", "differ", "replay", "replay_all"]

type Names = Sequence[Name]


def differ(names: Names) -> bool:
    """Whether no key was changed twice: then each event can be made by itself."""
    return len(names) < 2 or len({key for _, key in names}) == len(names)


def replay(index: KeyIndex, revision: int, names: Names, prev_kv: bool) -> list[Event]:
    """The events of one revision: all that it has of these keys. Without `prev_kv` they may lack
    the versions before. Raises Inconsistent."""
    found = replay_all(index, {revision: names}, prev_kv) if differ(names) else {}
    return found.get(revision) or _searched(index, revision, names)


def replay_all(
    index: KeyIndex, changes: Mapping[int, Names], prev_kv: bool
) -> dict[int, list[Event]]:
    """As `replay`, of ascending revisions of which none changed a key twice, and between which no
    other one changed their keys. It stops before one that lacks a version: `replay` says why."""
    listed = [(at, is_delete, key) for at, names in changes.items() for is_delete, key in names]
    names = [(at, key, PRESENT) for at, is_delete, key in listed if not is_delete]
    records = index.named(names)
    last = index.past_records_at(_needing_a_search(names, records)) if prev_kv else {}
    events: dict[int, list[Event]] = {at: [] for at in changes}
    puts = iter(records)
    for at, is_delete, key in listed:
        before, found = last.get(key) if prev_kv else None, []
        last[key] = record = None if is_delete else next(puts)
        if is_delete:  # the name of a tombstone is not known
            found = [Event(True, *pair) for pair in index.changes(key, at, 1)]
        elif record:
            found = [event_of((key, record, before), at)]
        if len(found) != 1:
            return {revision: each for revision, each in events.items() if revision < at}
        events[at] += found
    return events


def _needing_a_search(
    names: Sequence[tuple[int, bytes, int]], records: Sequence[bytes | None]
) -> dict[bytes, int]:
    """The keys that were live before the first of their puts, and the revision before that."""
    firsts: dict[bytes, tuple[int, bytes | None]] = {}
    for (at, key, _), record in zip(names, records, strict=True):
        firsts.setdefault(key, (at - 1, record))
    return {key: at for key, (at, put) in firsts.items() if put and record_fields(put)[2] > 1}


def _searched(index: KeyIndex, revision: int, names: Names) -> list[Event]:
    """With a search for each key, which finds all of its changes, and tombstones."""
    pairs: dict[bytes, list[tuple[KeyValue, KeyValue | None]]] = {}
    for key, number in Counter(key for _, key in names).items():
        pairs[key] = index.changes(key, revision, number)
        if len(pairs[key]) != number:
            found = f"{len(pairs[key])} of its {number} versions"
            raise Inconsistent(f"history of revision {revision}: {key!r} has {found}")
        pairs[key].reverse()
    return [Event(is_delete, *pairs[key].pop()) for is_delete, key in names]
