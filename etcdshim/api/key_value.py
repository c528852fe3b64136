"""A key with its version as protobuf writes the API's KeyValue, without an object for it."""

from __future__ import annotations

from collections.abc import Mapping

from racos.mvcc.command import CodedValue, KeyValue
from racos.varint import varint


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
    return before, b"\x30" + varint(lease & (1 << 64) - 1) if lease else b""


def field(tag: bytes, kv: KeyValue, value: bytes) -> tuple[bytes, ...]:
    """The parts of a message's field that holds it."""
    before, after = around_value(kv, len(value))
    return tag + varint(len(before) + len(value) + len(after)), before, value, after
