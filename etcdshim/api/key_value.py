"""A key with its version as protobuf writes the API's KeyValue, without an object for it."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from racos.mvcc.command import CodedValue, KeyValue
from racos.varint import SHORT, varint

_SHORT_BYTES_MAX = 4096  # of key and value: so many are sooner copied twice than kept apart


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


def fields(tag: bytes, kvs: Iterable[KeyValue], loaded: Mapping[CodedValue, bytes]) -> bytes:
    """As `field`, of each live key of a list, joined. Most are short, and need hardly a call."""
    parts: list[bytes] = []
    last_lease, after = 0, b""
    for kv in kvs:
        key, create_revision, mod_revision, version, value, lease = kv
        if not isinstance(value, bytes):
            value = loaded[value]
        key_size, size = len(key), len(value)
        if key_size + size > _SHORT_BYTES_MAX:
            parts += field(tag, kv, value)
            continue
        if lease != last_lease:
            last_lease, after = lease, _lease_field(lease) if lease else b""
        created = varint(create_revision)
        message = b"".join((
            b"\x0a", SHORT[key_size], key,
            b"\x10", created,
            b"\x18", created if mod_revision == create_revision else varint(mod_revision),
            b"\x20", SHORT[version] if version < 0x4000 else varint(version),
            b"\x2a" + SHORT[size] if size else b"", value,
            after,
        ))  # fmt: skip
        parts += (tag, SHORT[len(message)], message)
    return b"".join(parts)


def _lease_field(lease: int) -> bytes:
    return b"\x30" + varint(lease & (1 << 64) - 1)
