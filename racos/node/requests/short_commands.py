"""Commands about single keys in a batch's descriptor, written and read without protobuf's objects.

As `plain_puts` and `plain_swaps`, for what `racos.mvcc.txn_bytes` reads and they do not:
transactions of other shapes, deletions, and puts with a lease. None has a coded value.
"""

from typing import Final

from racos.mvcc import txn_bytes
from racos.mvcc.command import (
    Command,
    Compare,
    CompareTarget,
    DeleteRange,
    Operation,
    Range,
    Txn,
)
from racos.mvcc.txn_bytes import (
    BYTES_MAX,
    DELETE,
    FAILURE,
    GET,
    GUARD,
    NO_OPTIONS,
    ONLY_KEY,
    PUT,
    SUCCESS,
)
from racos.node.requests import bulk_puts
from racos.varint import number_at, varint

_FIRST: Final = 0x0A  # the tag of Batch.commands
_PUT, _DELETE, _TXN = 0x0A, 0x12, 0x1A  # of a Command's fields
_KINDS: Final = {_PUT: PUT, _DELETE: DELETE}
_NUMBER, _LITERAL, _LEASE = 0x28, 0x32, 0x20  # of Compare.number and .literal, and of Put.lease
_BATCH: Final = txn_bytes.Dialect(
    tuple(_LITERAL if target == CompareTarget.VALUE else _NUMBER for target in CompareTarget),
    _LEASE,
)
_BITS: Final = (1 << 64) - 1


def encode(command: Command, inline_limit: int) -> bytes | None:
    """A batch of this one transaction or deletion; None of anything else."""
    if type(command) is DeleteRange:
        kind, message = _operation(command, inline_limit)
        return _heads(_FIRST, _DELETE, len(message)) + message if kind else None
    if type(command) is not Txn:
        return None
    is_long = len(command.success) >= bulk_puts.PUTS_MIN
    if is_long and (bulk := bulk_puts.encode(command, inline_limit)):
        return _heads(_FIRST, _TXN, len(bulk)) + bulk
    parts: list[bytes] = []
    for compare in command.compare:
        if (guard := _guard(compare)) is None:
            return None
        parts += (b"%c%b" % (GUARD, varint(len(guard))), guard)
    for field, operations in ((SUCCESS, command.success), (FAILURE, command.failure)):
        for operation in operations:
            kind, message = _operation(operation, inline_limit)
            if not kind:
                return None
            parts += (_heads(field, kind, len(message)), message)
    joined = b"".join(parts)
    return _heads(_FIRST, _TXN, len(joined)) + joined


def decode(batch: bytes, begin: int) -> tuple[list[Command], int]:
    """Those that the descriptor has from `begin` on, and where something else begins."""
    commands: list[Command] = []
    command: Operation | None
    try:
        while begin < len(batch) and batch[begin] == _FIRST:
            size, field = number_at(batch, begin + 1)
            stop, tag = field + size, batch[field]
            if size > BYTES_MAX or stop > len(batch):
                break
            if tag == _TXN:
                size, at = number_at(batch, field + 1)
                command = txn_bytes.read(batch, at, stop, _BATCH) if at + size == stop else None
            else:
                command = txn_bytes.operation(_KINDS.get(tag, 0), batch, field, stop, _LEASE)
            if command is None or isinstance(command, Range) or (tag == _PUT and not command[2]):
                break
            commands.append(command)
            begin = stop
    except IndexError:
        pass  # protobuf shall say what is wrong
    return commands, begin


def _guard(compare: Compare) -> bytes | None:
    result, target, key, operand, range_end = compare
    if range_end or not key or not 0 <= result | target < 0x80:
        return None
    if not operand:
        end = b""
    elif isinstance(operand, bytes):
        end = b"%c%b%b" % (_LITERAL, varint(len(operand)), operand)
    else:
        end = b"%c%b" % (_NUMBER, varint(operand & _BITS))
    return b"%b%b\x1a%b%b%b" % (
        b"\x08%c" % result if result else b"",
        b"\x10%c" % target if target else b"",
        varint(len(key)),
        key,
        end,
    )


def _operation(operation: Operation, inline_limit: int) -> tuple[int, bytes]:
    """Its kind and its message; 0 if protobuf is to write it."""
    if isinstance(operation, Txn) or not (key := operation[0]):
        return 0, b""
    message = b"\x0a%b%b" % (varint(len(key)), key)
    if isinstance(operation, Range):
        return GET if operation[1:] == ONLY_KEY else 0, message
    if isinstance(operation, DeleteRange):
        return 0 if operation.range_end or operation.prev_kv else DELETE, message
    value, lease = operation[1:3]
    if not isinstance(value, bytes) or len(value) > inline_limit or operation[3:] != NO_OPTIONS:
        return 0, b""
    if value:
        message = b"%b\x12%b%b" % (message, varint(len(value)), value)
    if lease:
        message = b"%b%c%b" % (message, _LEASE, varint(lease & _BITS))
    return PUT, message


def _heads(outer: int, inner: int, size: int) -> bytes:
    """What comes before a message of that size, which is the only field of another."""
    written = varint(size)
    return b"%c%b%c%b" % (outer, varint(1 + len(written) + size), inner, written)
