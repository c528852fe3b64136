"""Coded values that are loaded together, and who is told of them."""

from collections.abc import Callable, Mapping
from typing import NamedTuple

from racos.errors import RequestTimedOut
from racos.mvcc.command import CodedValue

Done = Callable[[bytes | Exception], None]
type Loaded = dict[CodedValue, bytes]  # verified


class ValueTimedOut(RequestTimedOut):
    """Tells who has asked for several which one has not come."""

    def __init__(self, value: CodedValue) -> None:
        super().__init__()
        self.value = value


class OneReader:
    """`done` is called once: with all `count` values, or with the first failure."""

    __slots__ = ("_count", "_done", "_found", "_has_failed")

    def __init__(self, count: int, done: Callable[[Loaded | Exception], None]) -> None:
        self._count = count
        self._done = done
        self._found: Loaded = {}
        self._has_failed = False

    def take(self, some: Loaded) -> None:
        self._found |= some
        if len(self._found) == self._count:
            self._done(self._found)

    def take_one(self, value: CodedValue, outcome: bytes | Exception) -> None:
        if not isinstance(outcome, Exception):
            self.take({value: outcome})
        elif not self._has_failed:
            self._has_failed = True
            self._done(outcome)


class ManyReaders(NamedTuple):
    """Each wants one value, and is told once: another one that is lost is nothing to it."""

    by_value: Mapping[CodedValue, list[Done]]

    def take(self, some: Loaded) -> None:
        for value, data in some.items():
            self.take_one(value, data)

    def take_one(self, value: CodedValue, outcome: bytes | Exception) -> None:
        readers = self.by_value[value]
        for done in readers:
            done(outcome)
        readers.clear()


class Order(NamedTuple):
    readers: OneReader | ManyReaders
    absent: int  # bit set of peers not worth asking first
    background: bool  # no client waits
    is_admitted: bool  # none is refused, however many are under way
