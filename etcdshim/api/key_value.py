"""A key with its version as protobuf writes the API's KeyValue, without an object for it."""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence

from racos.mvcc.command import CodedValue, KeyValue
from racos.mvcc.encoding import CODED, RECORD_BYTES, decode_coded, record_fields
from racos.mvcc.listing import Listing
from racos.varint import SHORT, varint

_SHORT_BYTES_MAX = 4096  # of key and value: so many are sooner copied twice than kept apart

type _Load = Callable[[CodedValue], bytes | None]


def bytes_of(kv: KeyValue, loaded: Mapping[CodedValue, bytes]) -> bytes:
    """Its value; `loaded` has those that are coded."""
    return loaded[kv.value] if isinstance(kv.value, CodedValue) else kv.value


def around_value(kv: KeyValue, size: int) -> tuple[bytes, bytes]:
    """What comes before and after the value, of that size. A tombstone has no more than a key and
    the revision of the deletion."""
    key, create_revision, mod_revision, version, _, lease = kv
    if not version:
        return b"\x0a%b%b\x18%b" % (varint(len(key)), key, varint(mod_revision)), b""
    before = b"".join((
        b"\x0a", varint(len(key)), key,
        b"\x10", varint(create_revision),
        b"\x18", varint(mod_revision),
        b"\x20", varint(version),
        b"\x2a" + varint(size) if size else b"",
    ))  # fmt: skip
    return before, _lease_field(lease) if lease else b""


def field(tag: bytes, kv: KeyValue, value: bytes) -> tuple[bytes, ...]:
    """The parts of a message's field that holds it."""
    before, after = around_value(kv, len(value))
    return tag + varint(len(before) + len(value) + len(after)), before, value, after


def fields(tag: bytes, kvs: Sequence[KeyValue], loaded: Mapping[CodedValue, bytes]) -> bytes:
    """As `field`, of each live key of a list, joined."""
    parts: list[bytes] = []
    found = messages([kv.key for kv in kvs], kvs, loaded.__getitem__)
    for kv, message in zip(kvs, found, strict=True):
        if message is None:
            parts += field(tag, kv, bytes_of(kv, loaded))
        else:
            parts += (tag, SHORT[len(message)], message)
    return b"".join(parts)


def first_fields(tag: bytes, listing: Listing, load: _Load) -> tuple[bytes, int]:
    """As `fields`, up to the first key of which `messages` makes none; and of how many keys."""
    found = list(iter(messages(listing.keys, listing.records, load).__next__, None))
    parts = [tag] * (3 * len(found))
    parts[1::3] = [SHORT[len(message)] for message in found]
    parts[2::3] = found
    return b"".join(parts), len(found)


def messages(
    keys: Iterable[bytes], versions: Iterable[bytes | KeyValue | None], load: _Load
) -> Iterator[bytes | None]:
    """Live keys, with their records or versions, as messages. Most are short, and need hardly a
    call; None for the others, and for those of whose value `load` gives none."""
    last_lease, after = 0, b""
    for key, each in zip(keys, versions, strict=True):
        if isinstance(each, bytes):
            create_revision, mod_revision, version, lease, kind = record_fields(each)
            stored = decode_coded(each) if kind == CODED else each[RECORD_BYTES:]
        elif each is None:
            yield None
            continue
        else:
            _, create_revision, mod_revision, version, stored, lease = each
        if isinstance(stored, bytes):
            value: bytes | None = stored
        else:
            value = load(stored) if stored.length < _SHORT_BYTES_MAX else None
        if value is None or (size := len(value)) + (key_size := len(key)) > _SHORT_BYTES_MAX:
            yield None
            continue
        if lease != last_lease:
            last_lease, after = lease, _lease_field(lease) if lease else b""
        created = varint(create_revision)
        yield b"".join((
            b"\x0a", SHORT[key_size], key,
            b"\x10", created,
            b"\x18", created if mod_revision == create_revision else varint(mod_revision),
            b"\x20", SHORT[version] if version < 0x4000 else varint(version),
            b"\x2a" + SHORT[size] if size else b"", value,
            after,
        ))  # fmt: skip


def _lease_field(lease: int) -> bytes:
    return b"\x30" + varint(lease & (1 << 64) - 1)
