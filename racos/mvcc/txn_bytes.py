"""A transaction about single keys as protobuf writes it: the same in a client's request and in a
batch, but for the tags of `Dialect`.

    0a size  08 result  10 target  1a size key  operand      a guard
    12 size  kind size  0a size key ..                       an operation if all guards hold
    1a size  kind size  0a size key ..                       one if not

Only a put has more than its key: a value, and a lease. Whatever is 0 or empty may be missing.
Sizes are read without a call, which would cost more than the rest. They have one byte or two; a
longer one comes out too large for what it is in.
"""

from typing import Final, NamedTuple

from racos.mvcc.command import (
    Compare,
    CompareResult,
    CompareTarget,
    DeleteRange,
    Operation,
    Put,
    Range,
    Txn,
)
from racos.varint import last_number, number_at

BYTES_MAX: Final = (1 << 14) - 1
GUARD, SUCCESS, FAILURE = 0x0A, 0x12, 0x1A  # the fields of a transaction
GET, PUT, DELETE = 0x0A, 0x12, 0x1A  # the kinds of an operation
RESULT, TARGET, COMPARED = 0x08, 0x10, 0x1A  # the first fields of a guard
KEY, VALUE = 0x0A, 0x12  # and of an operation
ONLY_KEY: Final = Range(b"")[1:]  # what follows the key of a plain get
NO_OPTIONS: Final = Put(b"")[3:]  # and the lease of a plain put
_BRANCHES: Final = (SUCCESS, FAILURE)
_RESULTS: Final = len(CompareResult)
_TARGETS: Final = len(CompareTarget)
_BY_VALUE: Final = int(CompareTarget.VALUE)
_new: Final = tuple.__new__  # of a NamedTuple, without a Python function in between


class Dialect(NamedTuple):
    operands: tuple[int, ...]  # the tag of a guard's operand, by its target
    lease: int  # the tag of a put's


def read(
    data: bytes, at: int, end: int, dialect: Dialect, parts_max: int = BYTES_MAX
) -> Txn | None:
    """The transaction between these places. None if it is of another kind, or has more guards and
    operations than so many, or more than `BYTES_MAX`; protobuf shall read it then."""
    if end - at > BYTES_MAX or end > len(data):
        return None
    guards: list[Compare] = []
    success: list[Operation] = []
    failure: list[Operation] = []
    try:
        while at < end:
            field, size = data[at], data[at + 1]
            at += 2
            if size >= 0x80:
                size += data[at] - 1 << 7
                at += 1
            stop = at + size
            parts_max -= 1
            if stop > end or parts_max < 0:
                return None
            if field == GUARD and (guard := _guard(data, at, stop, dialect.operands)):
                guards.append(guard)
            elif field in _BRANCHES and (
                found := operation(data[at], data, at, stop, dialect.lease)
            ):
                (success if field == SUCCESS else failure).append(found)
            else:
                return None
            at = stop
    except IndexError:
        return None
    return _new(Txn, (tuple(guards), tuple(success), tuple(failure)))


def _guard(data: bytes, at: int, stop: int, operands: tuple[int, ...]) -> Compare | None:
    result = target = 0
    if data[at] == RESULT:
        result = data[at + 1]
        at += 2
    if data[at] == TARGET:
        target = data[at + 1]
        at += 2
    if data[at] != COMPARED or result >= _RESULTS or target >= _TARGETS:
        return None
    size, begin = data[at + 1], at + 2
    if size >= 0x80:
        size += data[begin] - 1 << 7
        begin += 1
    at = begin + size
    if not size or at > stop:
        return None
    operand: int | bytes
    if at == stop:
        operand = b"" if target == _BY_VALUE else 0
    elif target == _BY_VALUE:
        size, literal = number_at(data, at + 1)
        if data[at] != operands[target] or literal + size != stop or literal - at > 3:
            return None
        operand = data[literal:stop]
    elif (operand := last_number(data, operands[target], at, stop)) < 0:
        return None
    return _new(Compare, (result, target, data[begin:at], operand, b""))


def operation(
    kind: int, data: bytes, at: int, stop: int, lease_tag: int
) -> Put | DeleteRange | Range | None:
    """As `read`, of the field between these places, which are at most `BYTES_MAX` apart; its tag
    has told the kind. IndexError if the data end before."""
    size = data[at + 1]
    at += 2
    if size >= 0x80:
        size += data[at] - 1 << 7
        at += 1
    if at + size != stop or data[at] != KEY:
        return None
    size, begin = data[at + 1], at + 2
    if size >= 0x80:
        size += data[begin] - 1 << 7
        begin += 1
    at = begin + size
    if not size or at > stop:
        return None
    key, value = data[begin:at], b""
    if kind == GET and at == stop:
        return _new(Range, (key, *ONLY_KEY))
    if kind != PUT:
        return _new(DeleteRange, (key, b"", False)) if kind == DELETE and at == stop else None
    if at < stop and data[at] == VALUE:
        size, begin = data[at + 1], at + 2
        if size >= 0x80:
            size += data[begin] - 1 << 7
            begin += 1
        at = begin + size
        value = data[begin:at]
    lease = 0 if at == stop else last_number(data, lease_tag, at, stop)
    return None if lease < 0 else _new(Put, (key, value, lease, False, False, False))
