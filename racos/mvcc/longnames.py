"""The names of a revision with very many changes, written and read a part at a time."""

from collections.abc import Callable, Iterator, Sequence
from itertools import batched, chain, islice
from typing import Final

from racos.mvcc.bounds import Bounds
from racos.mvcc.changes import Change, Name, names_of, names_within
from racos.mvcc.encoding import count_of_changes, encode_count, encode_names, walk_changes
from racos.mvcc.lazy import Lazy
from racos.mvcc.steps import Steps

__all__ = ["LONG", "NameWriter", "each_name", "gather", "read_lazily", "select"]

LONG: Final = 4096  # changes
_PER_STEP: Final = 1024  # about a millisecond


class NameWriter:
    """Of changes to which more may be added."""

    __slots__ = ("_changes", "_done", "_parts")

    def __init__(self, changes: Sequence[Change]) -> None:
        self._changes = changes
        self._done = 0
        self._parts: list[bytes] = []

    @property
    def left(self) -> int:
        return len(self._changes) - self._done

    def step(self, changes_max: int) -> int:
        """Work out so many more; how many there were."""
        if some := self._changes[self._done : self._done + changes_max]:
            self._parts.append(encode_names(names_of(some)))
            self._done += len(some)
        return len(some)

    def finish(self) -> bytes:
        """As `encode_changes`."""
        self.step(self.left)
        return b"".join([encode_count(self._done), *self._parts])


def read_lazily(data: bytes) -> Lazy[Name]:
    """Of the first revision in an entry of the shelf. They are decoded as far as they are looked
    at; slices have no step."""
    count, walk, names = count_of_changes(data), walk_changes(data, 0, 0), list[Name]()

    def make(part: slice) -> list[Name]:
        start, stop, _ = part.indices(count)
        more = islice(walk, max(stop - len(names), 0))
        names.extend([(is_delete, key) for _, is_delete, key in more])
        return names[start:stop]

    return Lazy(count, make)


def each_name(changes: Sequence[Change]) -> Iterator[Name]:
    """As `names_of`, for who may stop at any of them."""
    return chain.from_iterable(map(names_of, batched(changes, _PER_STEP, strict=False)))


def gather[T](items: Sequence[T], choose: Callable[[Sequence[T]], Sequence[T]]) -> Steps[list[T]]:
    """What is chosen of each part."""
    found: list[T] = []
    for start in range(0, len(items), _PER_STEP):
        found += choose(items[start : start + _PER_STEP])
        yield
    return found


def select(names: Sequence[Name], keys: Bounds) -> Steps[tuple[list[Name], bool]]:
    """Those of these keys, and whether they `differ`."""
    seen: set[bytes] = set()

    def choose(part: Sequence[Name]) -> Sequence[Name]:
        chosen = names_within(part, keys)
        seen.update([key for _, key in chosen])
        return chosen

    found = yield from gather(names, choose)
    return found, len(seen) == len(found)
