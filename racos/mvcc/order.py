"""The live keys in order, in memory: exact counts of ranges in O(log n), pages by position.

After a start the keys come from the shelf piece by piece (`load`), while commands are applied.
Below `_loaded_to` the list is complete; a key above is on the shelf alone until the loading gets
there. A question about a range that is not loaded loads it first: answers are exact at any time.
"""

from bisect import bisect_left, bisect_right, insort
from collections.abc import Iterable, Iterator, Sequence
from itertools import islice

from sortedcontainers import SortedList  # type: ignore[import-untyped]

from racos.mvcc.encoding import LIVE, after
from racos.mvcc.shelf import Shelf

FROM_KEY = b"\x00"  # the range_end that means "no upper bound"

_LOAD_PER_STEP = 4096
_BORN_MAX = 1024  # to take in so many takes about a millisecond
_FEW_BORN = 32  # are added one by one
_FEW_PER_PART = 10  # to remove so many keys one by one costs as much as to go through a part


class Order:
    __slots__ = ("_born", "_keys", "_loaded_to", "_shelf")

    def __init__(self, shelf: Shelf) -> None:
        self._shelf = shelf
        self._keys = SortedList()
        self._loaded_to: bytes | None = b""  # None: everything
        # Not in the list yet: many in order cost less than each by itself, as neighbours go to
        # places in memory that were just looked at.
        self._born: list[bytes] = []
        self.load(1)

    @property
    def complete(self) -> bool:
        """Whether all live keys are loaded."""
        return self._loaded_to is None

    def load(self, keys_max: int) -> bool:
        """Load up to so many more keys; whether all are loaded now."""
        if self._loaded_to is None:
            return True
        self._take_in()
        found = self._shelf.keys(LIVE + self._loaded_to, after(LIVE))
        keys = [entry[1:] for entry in islice(found, keys_max)]
        self._keys.update(keys)
        self._loaded_to = keys[-1] + b"\x00" if len(keys) == keys_max else None
        return self._loaded_to is None

    def add(self, keys: Iterable[bytes]) -> None:
        """These keys came to life."""
        self._born += keys
        if len(self._born) >= _BORN_MAX:
            self._take_in()

    def remove(self, key: bytes) -> None:
        """A live key died."""
        self._take_in()
        if self._loaded_to is None or key < self._loaded_to:
            self._keys.remove(key)

    def remove_many(self, names: Sequence[bytes]) -> None:
        """These live keys died, named in order."""
        self._take_in()
        keys = self._keys
        # Theirs is a list of short lists, with the greatest of each in another one.
        parts, greatest = keys._lists, keys._maxes
        if not greatest or names[-1] > greatest[-1]:  # those above are not loaded yet
            names = names[: bisect_right(names, greatest[-1])] if greatest else ()
            if not names:
                return
        first, last = bisect_left(greatest, names[0]), bisect_left(greatest, names[-1])
        if len(names) < _FEW_PER_PART * (last - first + 1):
            for name in names:
                keys.discard(name)
            return
        start, stop = bisect_left(parts[first], names[0]), bisect_right(parts[last], names[-1])
        rest = parts[first][:start] + parts[last][stop:]
        if sum(map(len, parts[first : last + 1])) - len(rest) > len(names):  # others lie between
            dead = set(names)
            rest = [name for part in parts[first : last + 1] for name in part if name not in dead]
        fresh = [rest[start : start + keys._load] for start in range(0, len(rest), keys._load)]
        parts[first : last + 1] = fresh
        greatest[first : last + 1] = [part[-1] for part in fresh]
        keys._len = sum(map(len, parts))
        keys._index.clear()

    def reaches(self, range_end: bytes) -> bool:
        """Whether all keys below this end of a range are loaded."""
        loaded_to = self._loaded_to
        return loaded_to is None or (range_end != FROM_KEY and range_end <= loaded_to)

    def span(self, key: bytes, range_end: bytes) -> tuple[int, int]:
        """Positions [start, stop) of a range with an end.

        An end below the key makes an empty range: start == stop.
        """
        self._take_in()
        if self._loaded_to is not None:
            self._load_to(range_end)
        start: int = self._keys.bisect_left(key)
        if range_end == FROM_KEY:
            return start, len(self._keys)
        return start, max(start, self._keys.bisect_left(range_end))

    def few(self, key: bytes, range_end: bytes, count_max: int) -> list[bytes] | None:
        """The live keys of a range with an end; None if they are more than so many, or not loaded.

        It needs no positions: to work these out is the dearest of what is done for a short range.
        """
        if self._born:
            self._take_in()
        if self._loaded_to is not None and not self.reaches(range_end):
            return None
        parts = self._keys._lists
        names: list[bytes] = []
        for place in range(bisect_left(self._keys._maxes, key), len(parts)):
            part: list[bytes] = parts[place]
            start = bisect_left(part, key)
            stop = len(part) if range_end == FROM_KEY else bisect_left(part, range_end, start)
            if len(names) + stop - start > count_max:
                return None
            names += part[start:stop]
            if stop < len(part):
                break
        return names

    def end_after(self, key: bytes, count: int) -> bytes:
        """The end of the range from this key on that has so many; FROM_KEY if there are fewer."""
        self._take_in()
        while (place := self._keys.bisect_left(key) + count - 1) >= len(self._keys):
            if self.complete:
                return FROM_KEY
            self.load(_LOAD_PER_STEP)
        last: bytes = self._keys[place]
        return last + b"\x00"

    def names(self, start: int, stop: int, backwards: bool = False) -> Iterator[bytes]:
        """Live keys at positions [start, stop), in order or from the end."""
        self._take_in()
        names: Iterator[bytes] = self._keys.islice(start, stop, backwards)
        return names

    def __len__(self) -> int:
        """How many keys are loaded."""
        self._take_in()
        return len(self._keys)

    def _take_in(self) -> None:
        """Put the keys born lately in order: before anybody looks, and before more are loaded."""
        if not self._born:
            return
        born, self._born = self._born, []
        if self._loaded_to is not None:  # the shelf has the others, and they will be loaded
            born = [key for key in born if key < self._loaded_to]
        keys = self._keys
        if len(born) < _FEW_BORN or not keys:
            keys.update(born)
            return
        # What its `add` does, but for positions: who asks for these has them worked out anew.
        parts, greatest = keys._lists, keys._maxes
        for key in sorted(born):
            place = bisect_right(greatest, key)
            if place == len(greatest):
                place -= 1
                greatest[place] = key
            insort(parts[place], key)
            if len(parts[place]) > 2 * keys._load:
                keys._expand(place)
        keys._len += len(born)
        keys._index.clear()

    def _load_to(self, range_end: bytes) -> None:
        while not self.reaches(range_end):
            # As many as there are: the list takes so many at once, instead of one by one.
            self.load(max(_LOAD_PER_STEP, len(self._keys)))
