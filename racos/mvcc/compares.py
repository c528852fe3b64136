"""Guards of a transaction, evaluated against the state before it.

Three-valued: a coded value's order against a literal may be unknown until its bytes are loaded. A
guard list is false as soon as any guard is known to be false, whichever others are unknown, so
values are loaded only when the outcome hangs on them.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from operator import attrgetter, eq, gt, lt, ne

from racos.mvcc.command import CodedValue, Compare, CompareResult, CompareTarget, KeyValue, Value
from racos.mvcc.digest import digest
from racos.mvcc.keyindex import KeyIndex
from racos.mvcc.ranges import KEYS_PER_STEP

_ABSENT = KeyValue(b"", 0, 0, 0, b"", 0)

_VALUE = int(CompareTarget.VALUE)
_ORDERING = (CompareResult.GREATER, CompareResult.LESS)

_NUMBERS: dict[int, Callable[[KeyValue], int]] = {
    CompareTarget.VERSION: attrgetter("version"),
    CompareTarget.CREATE: attrgetter("create_revision"),
    CompareTarget.MOD: attrgetter("mod_revision"),
    CompareTarget.LEASE: attrgetter("lease"),
}

# etcd lets a result that it does not know pass.
_RELATIONS: dict[int, Callable[[int, int], bool]] = {
    CompareResult.EQUAL: eq,
    CompareResult.GREATER: gt,
    CompareResult.LESS: lt,
    CompareResult.NOT_EQUAL: ne,
}


def holds_all(
    index: KeyIndex,
    compares: Sequence[Compare],
    loaded: Mapping[CodedValue, bytes],
    missing: list[CodedValue],
) -> bool | None:
    """Whether every guard holds; None if that hangs on values not loaded: they join `missing`."""
    unknown: list[CodedValue] = []
    for compare in compares:
        if compare.range_end or compare.target == _VALUE:
            for kvs in _parts(index, compare):
                if not holds_of(compare, kvs, loaded, unknown):
                    return False
        elif not _number_holds(compare, index.get(compare.key) or _ABSENT):  # nearly all
            return False
    missing += unknown
    return None if unknown else True


def holds_of(
    compare: Compare,
    kvs: Sequence[KeyValue],
    loaded: Mapping[CodedValue, bytes],
    unknown: list[CodedValue],
) -> bool:
    """Whether one guard holds of some of its keys, or where it has none; unknown outcomes (added to
    `unknown`) are taken as true."""
    if compare.target == _VALUE:
        # A missing key has no value, so even NOT_EQUAL fails on it.
        return bool(kvs) and all(_value_holds(compare, kv.value, loaded, unknown) for kv in kvs)
    return all(_number_holds(compare, kv) for kv in kvs or (_ABSENT,))


def needs_bytes(compare: Compare) -> bool:
    """Whether it orders values: of coded ones, that alone cannot be told by length and digest."""
    return compare.result in _ORDERING and compare.target == _VALUE


def key_with(index: KeyIndex, compares: Iterable[Compare], value: CodedValue) -> bytes | None:
    """The first key that the guards are about and that has this value, however it is coded."""
    for compare in compares:
        for kvs in _parts(index, compare):
            for kv in kvs:
                if isinstance(kv.value, CodedValue) and kv.value.digest == value.digest:
                    return kv.key
    return None


def _parts(index: KeyIndex, compare: Compare) -> Iterable[Sequence[KeyValue]]:
    """The versions that a guard is about; one empty part if there is none. The first part may
    decide, as it does when the guard says that there is no key at all."""
    if not compare.range_end:
        return (index.select(compare.key, b""),)
    first, last = index.order.span(compare.key, compare.range_end)
    starts = range(first, last, KEYS_PER_STEP)
    parts = (index.slice(start, min(start + KEYS_PER_STEP, last)) for start in starts)
    return parts if starts else ((),)


def _number_holds(compare: Compare, kv: KeyValue) -> bool:
    result, target, _, given, _ = compare
    operand = given if isinstance(given, int) else 0  # unset counts as 0
    number, holds = _NUMBERS.get(target), _RELATIONS.get(result)
    return holds is None or holds(operand if number is None else number(kv), operand)


def _value_holds(
    compare: Compare,
    stored: Value,
    loaded: Mapping[CodedValue, bytes],
    unknown: list[CodedValue],
) -> bool:
    literal = compare.operand if isinstance(compare.operand, bytes) else b""
    if isinstance(stored, CodedValue):
        known = loaded.get(stored)
        if known is None:
            return _coded_holds(compare.result, stored, literal, unknown)
        stored = known
    return _verdict(compare.result, (stored > literal) - (stored < literal))


def _coded_holds(
    result: int, stored: CodedValue, literal: bytes, unknown: list[CodedValue]
) -> bool:
    """Compare without the bytes: equality by length and digest, order only where it follows."""
    if stored.length == len(literal) and stored.digest == digest(literal):
        return _verdict(result, 0)
    if not literal or result not in _ORDERING:
        return _verdict(
            result, 1
        )  # unequal is all that counts; and every value is above the empty one
    unknown.append(stored)
    return True


def _verdict(result: int, order: int) -> bool:
    """Whether `order` (-1, 0 or 1: actual against operand) satisfies the wanted result."""
    holds = _RELATIONS.get(result)
    return holds is None or holds(order, 0)
