"""What a transaction's guards need to know of coded values: where each is among the literals.

A guard over a range may be about more values than fit into memory. So they are loaded in groups,
and for each a stand-in is kept that compares with every literal as the value does.
"""

from bisect import bisect_right
from collections import deque
from collections.abc import Iterable, Iterator, Mapping
from typing import Final

from racos.mvcc.command import CodedValue, Command, Txn, unsigned

__all__ = ["Compared", "groups"]

GROUP_VALUES_MAX: Final = 1024
GROUP_BYTES_MAX: Final = 16 << 20  # but a larger value is a group, too


class Compared:
    """`want` what the store names, `add` the bytes of each group that is `wanted`; then `loaded` is
    what the store asks for."""

    __slots__ = ("_above", "_command", "_literals", "loaded", "wanted")

    def __init__(self, command: Command) -> None:
        self._command = command
        self._literals: list[bytes] = []  # most commands need none
        self._above: list[bytes] = []
        self.wanted = deque[list[CodedValue]]()
        self.loaded = _ByDigest()

    def want(self, needed: Iterable[CodedValue]) -> bool:
        """Whether any of them is not loaded."""
        self.wanted += groups([value for value in needed if value not in self.loaded])
        return bool(self.wanted)

    def add(self, found: Iterable[tuple[CodedValue, bytes]]) -> None:
        """The values of the first group, which is not wanted any more."""
        self.wanted.popleft()
        if not self._literals:
            self._literals = sorted({b"", *_literals(unsigned(self._command))})
            # The least of all that is above a literal: below the next one, if anything between is.
            self._above = [literal + b"\x00" for literal in self._literals]
        for value, data in found:
            place = bisect_right(self._literals, data) - 1
            literal = self._literals[place]
            stand_in = literal if literal == data else self._above[place]
            self.loaded.found[value.digest] = value, stand_in


class _ByDigest(Mapping[CodedValue, bytes]):
    """A value that is coded anew while a read goes on has another name, and the same bytes."""

    __slots__ = ("found",)

    def __init__(self) -> None:
        self.found: dict[bytes, tuple[CodedValue, bytes]] = {}

    def __getitem__(self, value: CodedValue) -> bytes:
        return self.found[value.digest][1]

    def __iter__(self) -> Iterator[CodedValue]:
        return (value for value, _ in self.found.values())

    def __len__(self) -> int:
        return len(self.found)


def groups(values: Iterable[CodedValue]) -> Iterator[list[CodedValue]]:
    """So many at a time as are fetched well within a deadline."""
    group: list[CodedValue] = []
    size = 0
    for value in values:
        group.append(value)
        size += value.length
        if len(group) == GROUP_VALUES_MAX or size >= GROUP_BYTES_MAX:
            yield group
            group, size = [], 0
    if group:
        yield group


def _literals(command: object) -> Iterator[bytes]:
    if isinstance(command, Txn):
        yield from (each.operand for each in command.compare if isinstance(each.operand, bytes))
        for operation in command.success + command.failure:
            yield from _literals(operation)
