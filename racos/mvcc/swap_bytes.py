"""A swap as protobuf writes it: the same in a client's request and in a batch, but for one tag.

    0a size  10 02  1a size key  revision      what must hold: the key has that revision
    12 size  kind size  0a size key ..         then it is put, or deleted
    1a size  0a size  0a size key              else, if wanted, it is read

Whoever looks for one takes the parts from where they would be, and then checks all that should be
between them.
"""

from functools import lru_cache
from typing import Final, NamedTuple

from racos.mvcc.txn_bytes import DELETE, FAILURE, GET, GUARD, KEY, PUT, SUCCESS
from racos.varint import last_number, number_at, varint

_KINDS: Final = (PUT, DELETE)
_MOD_OF: Final = b"\x10\x02\x1a"  # the target, and the key's tag
_new: Final = tuple.__new__  # of a NamedTuple, without a Python function in between


class Found(NamedTuple):
    key: bytes
    revision: int
    kind: int
    start: int  # of the change's message, which begins with the key,
    behind_key: int  # what follows that,
    stop: int  # and its end
    end: int  # of the swap
    reads: bool


def find(data: bytes, begin: int, revision_tag: int) -> Found | None:
    """The swap that begins there, if there is one. IndexError if the data end before."""
    size = data[begin + 1]
    if size < 0x80:  # so is the size of the key in it
        stop, first, key_size = begin + 2 + size, begin + 6, data[begin + 5]
    else:
        size, at = number_at(data, begin + 1)
        stop = at + size
        key_size, first = number_at(data, at + len(_MOD_OF))
    compared = first + key_size
    revision = last_number(data, revision_tag, compared, stop) if compared != stop else 0
    if revision < 0 or not key_size or data[stop] != SUCCESS:
        return None
    size, at = number_at(data, stop + 1)
    end, kind = at + size, data[at]
    size, start = number_at(data, at + 1)
    before_compared, named, read = before_keys(key_size, stop - compared)
    key = data[first:compared]
    behind_key = start + len(named) + key_size
    if (
        data[begin:first] != before_compared
        or data[start:behind_key] != named + key
        or kind not in _KINDS
        or not behind_key <= start + size == end <= len(data)
        or not (data[at - 1] and data[start - 1])  # a size with more bytes than it needs
    ):
        return None
    if end == len(data) or data[end] != FAILURE:
        return _new(Found, (key, revision, kind, start, behind_key, end, end, False))
    behind = end + len(read) + key_size
    if data[end:behind] != read + key:
        return None
    return _new(Found, (key, revision, kind, start, behind_key, end, behind, True))


@lru_cache(4096)
def before_keys(key: int, number: int) -> tuple[bytes, bytes, bytes]:
    """What comes right before the key where it is compared, changed and read, if it and the
    revision have so many bytes. Nothing depends on the value, whose sizes are too many to cache."""
    compare = _MOD_OF + varint(key)
    compare = bytes((GUARD,)) + varint(len(compare) + key + number) + compare
    read = named = bytes((KEY,)) + varint(key)
    for outer in (GET, FAILURE):
        read = bytes((outer,)) + varint(len(read) + key) + read
    return compare, named, read


def before_change(kind: int, size: int) -> bytes:
    """What comes between the comparison and a change of so many bytes."""
    written = varint(size)
    return b"%c%b%c%b" % (SUCCESS, varint(1 + len(written) + size), kind, written)
