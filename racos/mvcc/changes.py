"""What a revision did to one key: as it was written, until somebody wants the event."""

from bisect import bisect_right
from collections.abc import Iterable, Mapping, Sequence
from typing import Final

from racos.mvcc.bounds import EVERY_KEY, Bounds, searched
from racos.mvcc.command import Event, KeyValue, Value
from racos.mvcc.encoding import INLINE, KIND_AT, decode_record, encode_record

__all__ = [
    "Change",
    "Name",
    "Written",
    "event_of",
    "names_of",
    "names_within",
    "renamed",
    "rewritten",
    "within",
]

# The key; its new record, None if it was deleted; and the record before, None if it was not live.
type Written = tuple[bytes, bytes | None, bytes | None]
type Change = Event | Written
type Name = tuple[bool, bytes]  # of a change: whether it deletes, and the key
# Values that were coded anew, by the key and the value as it was.
type _Recoded = Mapping[tuple[bytes, Value], Value]

_new: Final = tuple.__new__  # of a NamedTuple, without a Python function in between


def event_of(change: Change, revision: int) -> Event:
    """The event of a change by this revision."""
    if isinstance(change, Event):
        return change
    key, record, replaced = change
    if record is None:
        kv = KeyValue(key, 0, revision, 0, b"", 0)
    else:
        kv = decode_record(key, record)
    before = None if replaced is None else decode_record(key, replaced)
    return _new(Event, (record is None, kv, before))


def names_of(changes: Iterable[Change]) -> list[Name]:
    return [
        (each[0], each[1].key) if isinstance(each, Event) else (each[1] is None, each[0])
        for each in changes
    ]


def within(changes: Iterable[Change], keys: Bounds) -> list[Change]:
    """Those of these keys."""
    stop = searched(keys)
    return [
        each
        for each in changes
        if bisect_right(keys, each[1].key if type(each) is Event else each[0], 0, stop) & 1
    ]


def names_within(names: Sequence[Name], keys: Bounds) -> Sequence[Name]:
    """As `within`."""
    if keys == EVERY_KEY:
        return names
    stop = searched(keys)
    return [name for name in names if bisect_right(keys, name[1], 0, stop) & 1]


def renamed(change: Change, values: _Recoded) -> Change:
    """With these values in the versions that had them under another name."""
    if not isinstance(change, Event):
        return rewritten(change, values)
    is_delete, kv, before = change
    return Event(is_delete, _renamed(kv, values), before and _renamed(before, values))


def rewritten(change: Written, values: _Recoded) -> Written:
    """As `renamed`."""
    key, record, replaced = change
    return (
        key,
        record and _rewritten(key, record, values),
        replaced and _rewritten(key, replaced, values),
    )


def _renamed(kv: KeyValue, values: _Recoded) -> KeyValue:
    if isinstance(kv.value, bytes) or (kv.key, kv.value) not in values:
        return kv
    return kv._replace(value=values[kv.key, kv.value])


def _rewritten(key: bytes, record: bytes, values: _Recoded) -> bytes:
    if record[KIND_AT] == INLINE:
        return record
    return encode_record(_renamed(decode_record(key, record), values))
