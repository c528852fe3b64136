"""Swaps in a batch's descriptor, written and read without protobuf's objects.

As `plain_puts`, for the transactions that an API server sends (`racos.mvcc.swaps`). The bytes are
those that protobuf writes.
"""

from functools import lru_cache
from typing import Final

from racos.mvcc.command import CodedValue, Swaps, Value
from racos.mvcc.swap_bytes import before_change, before_keys, find
from racos.mvcc.swaps import Swap
from racos.mvcc.txn_bytes import DELETE, PUT
from racos.node.requests.plain_puts import CODED, VALUE, describe, described
from racos.varint import last_number, number_at, varint

_FIRST, _TXN = 0x0A, 0x1A  # tags of Batch.commands and of Command.txn
_REVISION: Final = 0x28  # the tag of Compare.number
_REVISION_TAG: Final = bytes((_REVISION,))
_LEASE: Final = 0x20  # the tag of Put.lease
_LEASE_TAG: Final = bytes((_LEASE,))
_new: Final = tuple.__new__  # of a NamedTuple, without a Python function in between


def encode(
    key: bytes, revision: int, value: Value | None, lease: int, reads: bool
) -> tuple[bytes, ...]:
    """The parts of a batch of this one swap; neither key nor value is empty."""
    number = _REVISION_TAG + varint(revision) if revision else b""
    if value is None:
        tag, value = 0, b""
    elif isinstance(value, CodedValue):
        tag, value = CODED, describe(value)
    else:
        tag = VALUE
    end = _LEASE_TAG + varint(lease & (1 << 64) - 1) if lease else b""
    before_compared, before_changed, before_value, read = _heads(
        len(key), len(number), tag, len(value), len(end), reads
    )
    return (
        *(before_compared, key, number, before_changed, key, before_value, value, end),
        *((read, key) if reads else ()),
    )


@lru_cache(4096)
def _heads(
    key: int, number: int, tag: int, value: int, end: int, reads: bool
) -> tuple[bytes, bytes, bytes, bytes]:
    """What comes before the key each time, and before the value, for such lengths."""
    compared, named, read = before_keys(key, number)
    before_value = b"%c%b" % (tag, varint(value)) if tag else b""
    change = len(named) + key + len(before_value) + value + end
    changed = before_change(PUT if tag else DELETE, change)
    size = len(compared) + key + number + len(changed) + change + (len(read) + key) * reads
    written = varint(size)
    head = b"%c%b%c%b" % (_FIRST, varint(1 + len(written) + size), _TXN, written)
    return head + compared, changed + named, before_value, read


def decode(
    batch: bytes, round_: int, lane: int, begin: int, coded: int
) -> tuple[Swaps | None, int, int]:
    """As `plain_puts.decode`; None if there is no swap at `begin`."""
    swaps: list[Swap] = []
    try:
        while begin < len(batch) and batch[begin] == _FIRST:
            size, command = number_at(batch, begin + 1)
            stop = command + size
            size, at = number_at(batch, command + 1)
            if batch[command] != _TXN or at + size != stop:
                break
            found = find(batch, at, _REVISION)
            if found is None:
                break
            key, revision, kind, _, tag, change_end, swap_end, reads = found
            if swap_end != stop:
                break
            value: Value | None = None
            lease = 0
            if kind == PUT:
                size, at = number_at(batch, tag + 1)
                end = at + size
                if end != change_end:
                    lease = last_number(batch, _LEASE, end, change_end)
                if not size or lease < 0:
                    break
                if batch[tag] == VALUE:
                    value = batch[at:end]
                elif digests := described(batch, tag, at, end):
                    value = _new(CodedValue, (*digests, round_, lane, coded))
                    coded += 1
                else:
                    break
            elif tag != change_end:
                break
            swaps.append((key, revision, value, lease, reads))
            begin = stop
    except IndexError:
        pass  # protobuf shall say what is wrong
    return _new(Swaps, zip(*swaps, strict=True)) if swaps else None, begin, coded
