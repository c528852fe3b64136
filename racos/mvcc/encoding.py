"""How the state machine's state is laid out on a shelf.

One byte says what an entry is. Integers in keys are big-endian: the shelf's order is theirs.

    k key                        the present version of a live key
    v key 00 01 revision number  a superseded version, or a tombstone
    r revision                   which keys changed, from that revision up to the next such entry
    l lease                      a lease;  x lease key: that the key is attached to it
    m                            the store's counters
    s                            sums over all of that (racos.mvcc.sums)
    z member kind                an alarm
    u ..                         users and roles (racos.mvcc.auth.encoding)
    n                            the members (racos.mvcc.members.table)

In a `v` key every 00 of the key is written 00 ff: versions sort by key, then age, whatever bytes
the keys have. `number` orders several changes of one key within one revision.
"""

from collections.abc import Generator, Iterable, Iterator, Sequence
from itertools import repeat
from struct import Struct, unpack_from
from typing import Final, NamedTuple

from racos.mvcc.command import Alarm, CodedValue, KeyValue

LIVE: Final = b"k"
PAST: Final = b"v"
CHANGES: Final = b"r"
LEASES: Final = b"l"
ATTACHED: Final = b"x"
COUNTERS: Final = b"m"
SUMS: Final = b"s"
ALARMS: Final = b"z"
ACCOUNTS: Final = b"u"
MEMBERS: Final = b"n"

FINAL_NUMBER: Final = 0xFFFFFFFF  # of the version with which a key left its revision

_END = b"\x00\x01"  # of the key in a `v` key
_AGE = Struct(">QI")  # revision, number
AGE_BYTES: Final = _AGE.size
_KEY_OF_PAST: Final = slice(len(PAST), -len(_END) - AGE_BYTES)
version_age: Final = _AGE.pack  # (revision, number): what follows `past_of` in a version's key
_new: Final = tuple.__new__  # of a NamedTuple, without a Python function in between
_RECORD = Struct("<qqqqB")  # create, mod, version, lease, kind of value
RECORD_BYTES: Final = _RECORD.size
KIND_AT: Final = RECORD_BYTES - 1
INLINE: Final = 0  # the kind of a value that is in the record
CODED: Final = 1  # `encode_coded` follows the head
# (create, mod, version, lease, kind): what a record begins with. An inline value follows at once.
record_head: Final = _RECORD.pack
record_fields: Final = _RECORD.unpack_from
_CODED_HEAD = Struct("<Q32sQHIH")  # length, digest, round, lane, index, number of fragments
CODED_DIGEST: Final = slice(RECORD_BYTES + 8, RECORD_BYTES + 40)  # where a record has that digest
CODED_NAME: Final = slice(RECORD_BYTES + 40, RECORD_BYTES + 54)  # and round, lane and index
coded_name: Final = Struct("<QHI").pack  # (round, lane, index): as it stands there
_FRAGMENT_DIGEST = "16s"
_REVISION = Struct(">Q")
_COUNT = Struct("<I")
encode_count: Final = _COUNT.pack  # of a revision's changes
_CHANGE = Struct("<BI")  # is_delete, length of key
_ONE_PUT = Struct("<IBI")
_LEASE_KEY = Struct(">q")
_LEASE = Struct("<qQQ")
_ALARM_KEY = Struct(">QQ")  # member, kind
_COUNTERS = Struct("<qqqQQQQQ")

# Its revision, if that made no other change, else 0; whether it is a deletion; the key.
type NamedChange = tuple[int, bool, bytes]
_PASSED: Final[NamedChange] = (0, False, b"")  # no key is empty


class Counters(NamedTuple):
    """What a store counts. `compacted`: the compaction whose dropping of versions is done."""

    revision: int
    compact_revision: int
    compacted: int
    renewals: int
    granted: int
    versions: int  # see mvcc.usage, as are the next ones
    inline_bytes: int
    coded_bytes: int


class LeaseRecord(NamedTuple):
    ttl: int  # seconds
    renewal: int
    number: int  # of its grant, among all grants there were


def encode_record(kv: KeyValue) -> bytes:
    """A version without its key."""
    _, create, mod, version, value, lease = kv
    if isinstance(value, bytes):
        return _RECORD.pack(create, mod, version, lease, INLINE) + value
    return _RECORD.pack(create, mod, version, lease, CODED) + encode_coded(value)


def decode_record(key: bytes, data: bytes) -> KeyValue:
    create, mod, version, lease, kind = record_fields(data)
    value = decode_coded(data) if kind == CODED else data[RECORD_BYTES:]
    return _new(KeyValue, (key, create, mod, version, value, lease))


def is_tombstone(data: bytes) -> bool:
    return len(data) == RECORD_BYTES and not record_fields(data)[2]


def decode_records(keys: Sequence[bytes], records: Sequence[bytes]) -> list[KeyValue]:
    """As `decode_record`, of many."""
    return [
        decode_record(key, data)
        if kind == CODED
        else _new(KeyValue, (key, create, mod, version, data[RECORD_BYTES:], lease))
        for key, data, (create, mod, version, lease, kind) in zip(
            keys, records, map(record_fields, records), strict=True
        )
    ]


def encode_coded(value: CodedValue) -> bytes:
    length, digest, digests, round_, lane, index = value
    return _CODED_HEAD.pack(length, digest, round_, lane, index, len(digests)) + b"".join(digests)


def decode_coded(data: bytes) -> CodedValue:
    """The value of a record of that kind."""
    fields = _CODED_HEAD.unpack_from(data, RECORD_BYTES)
    length, digest, round_, lane, index, count = fields
    start = RECORD_BYTES + _CODED_HEAD.size
    digests = unpack_from(_FRAGMENT_DIGEST * count, data, start)
    return _new(CodedValue, (length, digest, digests, round_, lane, index))


def coded_length(data: bytes) -> int:
    """The length alone of what `decode_coded` gives."""
    length: int = _CODED_HEAD.unpack_from(data, RECORD_BYTES)[0]
    return length


def past_of(key: bytes) -> bytes:
    """What all `v` entries of the key begin with."""
    return PAST + key.replace(b"\x00", b"\x00\xff") + _END


def pasts_of(keys: Sequence[bytes]) -> list[bytes]:
    """As `past_of`, of many."""
    if b"\x00" in b"".join(keys):
        return [past_of(key) for key in keys]
    return [b"v%b\x00\x01" % key for key in keys]


def past_bound(key: bytes) -> bytes:
    """Where the `v` entries of this key and the following ones begin."""
    return PAST + key.replace(b"\x00", b"\x00\xff")


def past_key(key: bytes, revision: int, number: int) -> bytes:
    return past_of(key) + _AGE.pack(revision, number)


def behind_past(key: bytes) -> bytes:
    """What lies behind all `v` entries of the key, and before those of the next."""
    return past_key(key, 1 << 63, 0)


def split_past_key(entry: bytes) -> tuple[bytes, int]:
    """The `v` entry's key as in `past_of`, and its revision."""
    return entry[:-AGE_BYTES], _AGE.unpack_from(entry, len(entry) - AGE_BYTES)[0]


def names_of_pasts(entries: Sequence[bytes]) -> tuple[list[bytes], list[int]]:
    """Of `v` entries: their keys, and their numbers."""
    keys = [entry[_KEY_OF_PAST] for entry in entries]
    if b"\x00" in b"".join(keys):
        keys = [key.replace(b"\x00\xff", b"\x00") for key in keys]
    return keys, [number for _, number in map(_AGE.unpack_from, entries, repeat(-AGE_BYTES))]


def key_of_past(prefix: bytes) -> bytes:
    """The key that `past_of` wrote."""
    return prefix[1 : -len(_END)].replace(b"\x00\xff", b"\x00")


def changes_key(revision: int) -> bytes:
    return CHANGES + _REVISION.pack(revision)


def revision_of_changes(entry: bytes) -> int:
    number: int = _REVISION.unpack_from(entry, 1)[0]
    return number


def encode_changes(changes: Sequence[tuple[bool, bytes]]) -> bytes:
    """One revision: (is_delete, key) of its changes in order."""
    return _COUNT.pack(len(changes)) + encode_names(changes)


def encode_names(changes: Iterable[tuple[bool, bytes]]) -> bytes:
    """A part of what follows `encode_count` in `encode_changes`."""
    return b"".join([_CHANGE.pack(is_delete, len(key)) + key for is_delete, key in changes])


def count_of_changes(data: bytes) -> int:
    """Of the first revision."""
    count: int = _COUNT.unpack_from(data)[0]
    return count


def encode_put(key: bytes) -> bytes:
    """As `encode_changes`, of the commonest revision: one put."""
    return _ONE_PUT.pack(1, 0, len(key)) + key


def decode_changes(data: bytes) -> list[list[tuple[bool, bytes]]]:
    """The revisions whose encodings were joined."""
    revisions: list[list[tuple[bool, bytes]]] = []
    at = 0
    while at < len(data):
        (count,) = _COUNT.unpack_from(data, at)
        at += _COUNT.size
        changes = []
        for _ in range(count):
            is_delete, length = _CHANGE.unpack_from(data, at)
            at += _CHANGE.size
            changes.append((bool(is_delete), data[at : at + length]))
            at += length
        revisions.append(changes)
    return revisions


def walk_changes(data: bytes, first: int, wanted: int) -> Generator[NamedChange, None, int]:
    """As `decode_changes`, one by one, as a revision may have very many; returns the revision
    behind the last. They begin at `first`; those below `wanted` name no key."""
    at, revision = 0, first
    while at < len(data):
        (count,) = _COUNT.unpack_from(data, at)
        at += _COUNT.size
        alone = revision if count == 1 else 0
        for _ in range(count):
            is_delete, length = _CHANGE.unpack_from(data, at)
            start = at + _CHANGE.size
            at = start + length
            yield _PASSED if revision < wanted else (alone, is_delete == 1, data[start:at])
        revision += 1
    return revision


def lease_key(id_: int) -> bytes:
    return LEASES + _LEASE_KEY.pack(id_)


def lease_id(entry: bytes) -> int:
    """Of an `l` or `x` entry."""
    id_: int = _LEASE_KEY.unpack_from(entry, 1)[0]
    return id_


def attached_key(id_: int, key: bytes) -> bytes:
    return ATTACHED + _LEASE_KEY.pack(id_) + key


def key_of_attached(entry: bytes) -> bytes:
    return entry[1 + _LEASE_KEY.size :]


def alarm_key(alarm: Alarm) -> bytes:
    return ALARMS + _ALARM_KEY.pack(*alarm)


def alarm_of(entry: bytes) -> Alarm:
    """The alarm that `alarm_key` wrote."""
    return Alarm(*_ALARM_KEY.unpack_from(entry, 1))


def encode_lease(lease: LeaseRecord) -> bytes:
    return _LEASE.pack(*lease)


def decode_lease(data: bytes) -> LeaseRecord:
    return LeaseRecord(*_LEASE.unpack(data))


def encode_counters(counters: Counters) -> bytes:
    return _COUNTERS.pack(*counters)


def decode_counters(data: bytes) -> Counters:
    return Counters(*_COUNTERS.unpack(data))


def after(prefix: bytes) -> bytes:
    """The end of the range of entries that begin with a one-byte `prefix`."""
    return bytes([prefix[0] + 1])


def past_entries(
    entries: Iterable[tuple[bytes, bytes]],
) -> Iterator[tuple[bytes, list[KeyValue]]]:
    """`v` entries grouped: (key, its versions, oldest first)."""
    prefix, key, versions = b"", b"", list[KeyValue]()
    for entry, data in entries:
        own, _ = split_past_key(entry)
        if own != prefix:
            if versions:
                yield key, versions
            prefix, key, versions = own, key_of_past(own), []
        versions.append(decode_record(key, data))
    if versions:
        yield key, versions
