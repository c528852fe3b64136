"""Long sequences whose items are made when they are looked at, so that their reader can let others
go on in between."""

from collections.abc import Callable, Iterator, Sequence
from operator import eq
from typing import Final, overload

from racos.mvcc.steps import Steps, finish

__all__ = ["Deferred", "Lazy", "worked_out"]

_MADE_AT_ONCE: Final = 64


class Lazy[T](Sequence[T]):
    """`make` gives the items of a slice. It equals the tuple that it stands for."""

    __slots__ = ("_count", "_make")

    def __init__(self, count: int, make: Callable[[slice], Sequence[T]]) -> None:
        self._count = count
        self._make = make

    def __len__(self) -> int:
        return self._count

    @overload
    def __getitem__(self, index: int) -> T: ...

    @overload
    def __getitem__(self, index: slice) -> Sequence[T]: ...

    def __getitem__(self, index: int | slice) -> T | Sequence[T]:
        if isinstance(index, slice):
            return self._make(index)
        place = range(self._count)[index]
        return self._make(slice(place, place + 1))[0]

    def __iter__(self) -> Iterator[T]:
        for start in range(0, self._count, _MADE_AT_ONCE):
            yield from self._make(slice(start, start + _MADE_AT_ONCE))

    def __eq__(self, other: object) -> bool:
        if not isinstance(other, tuple | Lazy):
            return NotImplemented
        return len(other) == self._count and all(map(eq, self, other, strict=True))

    def __hash__(self) -> int:
        return hash(tuple(self))


class Deferred[T](Sequence[T]):
    """The items that `steps` end with. Who can pause has them `worked_out`; for anybody else the
    first look does all steps."""

    __slots__ = ("_items", "steps")

    def __init__(self, steps: Callable[[], Steps[Sequence[T]]]) -> None:
        self.steps = steps
        self._items: Sequence[T] | None = None

    def _finished(self) -> Sequence[T]:
        if self._items is None:
            self._items = finish(self.steps())
        return self._items

    def __len__(self) -> int:
        return len(self._finished())

    @overload
    def __getitem__(self, index: int) -> T: ...

    @overload
    def __getitem__(self, index: slice) -> Sequence[T]: ...

    def __getitem__(self, index: int | slice) -> T | Sequence[T]:
        return self._finished()[index]

    def __iter__(self) -> Iterator[T]:
        return iter(self._finished())

    def __eq__(self, other: object) -> bool:
        return self._finished() == other

    def __hash__(self) -> int:
        return hash(tuple(self))


def worked_out[T](items: Sequence[T]) -> Steps[Sequence[T]]:
    """These items, behind the steps that they take if they are `Deferred`."""
    return (yield from items.steps()) if type(items) is Deferred else items
