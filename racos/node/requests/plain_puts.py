"""Plain puts in a batch's descriptor, written and read without protobuf's objects.

A key, a value (coded or not), maybe a lease: nearly all commands are that. The bytes are those that
protobuf writes. Batches are lists, and protobuf joins the lists of messages that follow each other,
so that a descriptor may be made, and read, partly here and partly there.
"""

from functools import lru_cache
from struct import Struct
from typing import Final

from racos.erasure.codec import FRAGMENTS_MAX
from racos.erasure.verify import FRAGMENT_DIGEST_BYTES
from racos.mvcc.command import CodedValue, Puts, Value
from racos.varint import varint

# Tags: Batch.commands and Command.put as well as Put.key; Put.value; Put.coded; Put.lease.
_FIRST, _LEASE = 0x0A, 0x20
VALUE: Final = 0x12
CODED: Final = 0x1A
# Of a coded value: its length; its digest, with the digest's length; the digests of its fragments.
_LENGTH, _DIGEST, _FRAGMENTS = 0x08, b"\x12\x20", 0x1A
_DIGEST_BYTES: Final = 32
# By their size together: what reads the digests of a value's fragments.
_DIGESTS: Final = {
    count * FRAGMENT_DIGEST_BYTES: Struct(f"{FRAGMENT_DIGEST_BYTES}s" * count).unpack_from
    for count in range(FRAGMENTS_MAX + 1)
}
_LEASE_TAG: Final = bytes((_LEASE,))
_LARGE: Final = 1 << 14  # lengths from here on have a third byte
_new: Final = tuple.__new__  # of a NamedTuple, without a Python function in between


def encode(key: bytes, value: bytes, lease: int) -> tuple[bytes, ...]:
    """The parts of a batch of this one put; neither key nor value is empty."""
    if not lease:
        before_key, before_value = heads(len(key), len(value), 0)
        return before_key, key, before_value, value
    end = _LEASE_TAG + varint(lease & (1 << 64) - 1)
    before_key, before_value = heads(len(key), len(value), len(end))
    return before_key, key, before_value, value, end


def encode_coded(key: bytes, value: CodedValue, lease: int) -> tuple[bytes, ...]:
    """Likewise, with what a coded value leaves in the descriptor."""
    end = _LEASE_TAG + varint(lease & (1 << 64) - 1) if lease else b""
    described = describe(value)
    before_key, before_value = heads(len(key), len(described), len(end), CODED)
    return before_key, key, before_value, described, end


def describe(value: CodedValue) -> bytes:
    """What a coded value leaves in the descriptor."""
    digests = b"".join(value.fragment_digests)
    before_digest, before_digests = _coded_heads(value.length, len(digests))
    return b"".join((before_digest, value.digest, before_digests, digests))


@lru_cache(4096)
def _coded_heads(length: int, digests: int) -> tuple[bytes, bytes]:
    """What comes before the digest of a value, and before so many bytes of its fragments'."""
    return bytes((_LENGTH,)) + varint(length) + _DIGEST, bytes((_FRAGMENTS,)) + varint(digests)


@lru_cache(4096)
def heads(
    key: int, value: int, rest: int, tag: int = VALUE, outer: int = _FIRST
) -> tuple[bytes, bytes]:
    """What comes before key and value of such lengths, if so many bytes follow. `outer` is the tag
    of both fields that the put lies in."""
    before_value = bytes((tag,)) + varint(value)
    before_key = bytes((_FIRST,)) + varint(key)
    put = len(before_key) + key + len(before_value) + value + rest
    command = bytes((outer,)) + varint(put)
    batch = bytes((outer,)) + varint(len(command) + put)
    return batch + command + before_key, before_value


def decode(
    batch: bytes,
    round_: int = 0,
    lane: int = 0,
    begin: int = 0,
    coded: int = 0,
    *,
    outer: int = _FIRST,
) -> tuple[Puts, int, int]:
    """What the descriptor of a slot has from `begin` on, with so many coded values before: puts
    without a lease, where something else begins, and how many values are coded up to there.
    `outer` is as for `heads`.

    Lengths are written out here, as a call for each would cost more than all the rest. They have
    one byte or two: the command's is checked, and what is inside ends where it does.
    """
    keys: list[bytes] = []
    values: list[Value] = []
    end = len(batch)
    try:
        while begin < end:
            size, at = batch[begin + 1], begin + 2
            if size >= 0x80:
                size += batch[at] - 1 << 7
                at += 1
            stop = at + size
            if size >= _LARGE or stop > end:
                break
            size, put = batch[at + 1], at + 2
            if size >= 0x80:
                size += batch[put] - 1 << 7
                put += 1
            if put + size != stop or not batch[begin] == batch[at] == outer or batch[put] != _FIRST:
                break
            size, key = batch[put + 1], put + 2
            if size >= 0x80:
                size += batch[key] - 1 << 7
                key += 1
            at = key + size
            size, value = batch[at + 1], at + 2
            if size >= 0x80:
                size += batch[value] - 1 << 7
                value += 1
            if value + size != stop:
                break
            if batch[at] == VALUE:
                values.append(batch[value:stop])
            elif found := described(batch, at, value, stop):
                values.append(_new(CodedValue, (*found, round_, lane, coded)))
                coded += 1
            else:
                break
            keys.append(batch[key:at])
            begin = stop
    except IndexError:
        pass  # protobuf shall say what is wrong
    return _new(Puts, (keys, values)), begin, coded


def described(
    batch: bytes, tag: int, at: int, stop: int
) -> tuple[int, bytes, tuple[bytes, ...]] | None:
    """Length and digests of the coded value that lies there; None if protobuf is to read it."""
    if batch[tag] != CODED or batch[at] != _LENGTH:
        return None
    length = shift = 0
    while True:
        at += 1
        length |= (batch[at] & 0x7F) << shift
        if batch[at] < 0x80:
            break
        shift += 7
        if shift > 28:
            return None  # there are no values of so many bytes
    start = at + 1 + len(_DIGEST)
    at = start + _DIGEST_BYTES
    if batch[start - len(_DIGEST) : start] != _DIGEST or batch[at] != _FRAGMENTS:
        return None
    size, first = batch[at + 1], at + 2
    if size >= 0x80:
        size += batch[first] - 1 << 7
        first += 1
    if first + size != stop or size not in _DIGESTS or stop > len(batch):
        return None
    return length, batch[start:at], _DIGESTS[size](batch, first)
