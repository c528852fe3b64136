"""Hashes of values and fragments, and the checks made with them.

Every value that leaves this system has passed one of these checks: a record's CRC finds accidents
of one disk, only a hash the replicas agreed on finds a whole fragment that is not the right one.
"""

from collections.abc import Sequence

from blake3 import blake3

from racos.buffers import Buffer

__all__ = [
    "FRAGMENT_DIGEST_BYTES",
    "VALUE_DIGEST_BYTES",
    "BadFragment",
    "Buffer",
    "check_fragment",
    "check_value",
    "digest",
    "digests_of",
    "fragment_digest",
]

VALUE_DIGEST_BYTES = 32
FRAGMENT_DIGEST_BYTES = 16
# Of a fragment. BLAKE3 takes many blocks side by side: to stop amid few costs more than it saves.
_SHARED_BYTES_MIN = 16 << 10


class BadFragment(Exception):
    """Bytes that are not what was encoded: wrong size or wrong hash. Never serve them."""


def digest(value: Buffer) -> bytes:
    """BLAKE3-256 of a whole value."""
    return blake3(value).digest()


def fragment_digest(fragment: Buffer) -> bytes:
    """BLAKE3 of one fragment, cut to 128 bits."""
    return blake3(fragment).digest(FRAGMENT_DIGEST_BYTES)


def digests_of(value: bytes, fragments: Sequence[Buffer]) -> tuple[bytes, tuple[bytes, ...]]:
    """The `digest` of a value, and the `fragment_digest` of each that `Codec.encode` made of it.

    The first fragment is the value's beginning, so those bytes are hashed once for both.
    """
    first = fragments[0]
    if len(first) == len(value) > 1:  # all are copies; of one byte, parity is as long
        whole = digest(value)
        return whole, (whole[:FRAGMENT_DIGEST_BYTES],) * len(fragments)
    if len(first) < _SHARED_BYTES_MIN:
        return digest(value), tuple(map(fragment_digest, fragments))
    hasher = blake3(first)
    of_first = hasher.digest(FRAGMENT_DIGEST_BYTES)
    hasher.update(memoryview(value)[len(first) :])
    return hasher.digest(), (of_first, *map(fragment_digest, fragments[1:]))


def check_fragment(fragment: Buffer, expected: bytes) -> None:
    """Raise BadFragment unless `fragment` has the digest `expected`."""
    if fragment_digest(fragment) != expected:
        raise BadFragment(f"fragment of {len(fragment)} bytes does not match its digest")


def check_value(value: Buffer, length: int, expected: bytes) -> None:
    """Raise BadFragment unless `value` has this length (bytes) and the digest `expected`."""
    if len(value) != length:
        raise BadFragment(f"value has {len(value)} bytes, not {length}")
    if digest(value) != expected:
        raise BadFragment(f"value of {length} bytes does not match its digest")
