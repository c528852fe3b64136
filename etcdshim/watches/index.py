"""Which watchers does a key concern? The answer costs the matches, and little for the others.

Watchers of one key sit in a dict. Watchers of a range are grouped by equal span. Spans without an
end are ordered by start, and all up to the key match. Those that end are in order too, in short
blocks, and only the blocks that reach beyond the key are looked into. A span that comes or goes
changes its own block alone.
"""

from bisect import bisect_left, bisect_right, insort
from itertools import accumulate
from operator import itemgetter

from racos.mvcc.bounds import EVERY_KEY, Bounds, bounds_of

# (first key, end): end None is the first key alone, b"" is no end at all.
type Span = tuple[bytes, bytes | None]

_BLOCK_MAX = 256  # a key costs a comparison for each span of a few blocks, at most
_REACHING_MAX = 16  # blocks that are remembered for one; more take longer to read than to find
_BOUNDED_MAX = 4096  # spans; to join so many takes a few milliseconds
_END = itemgetter(1)


class WatcherIndex[W]:
    """Watchers by the span of keys they watch. A watcher is hashable and added once."""

    __slots__ = ("_bounds", "_keys", "_open", "_open_starts", "_passed", "_spans")

    def __init__(self) -> None:
        self._keys: dict[bytes, dict[W, None]] = {}
        self._open: dict[bytes, dict[W, None]] = {}
        self._open_starts: list[bytes] = []
        self._spans: _SpanBlocks[W] = _SpanBlocks()
        self._bounds: Bounds | None = None  # of all spans; None since a watcher came or went
        self._passed = 0  # revisions, since then

    def add(self, span: Span, watcher: W) -> None:
        start, end = span
        self._bounds, self._passed = None, 0
        if end is None:
            self._keys.setdefault(start, {})[watcher] = None
        elif end:
            self._spans.add(start, end, watcher)
        else:
            if start not in self._open:
                self._open[start] = {}
                insort(self._open_starts, start)
            self._open[start][watcher] = None

    def discard(self, span: Span, watcher: W) -> None:
        """Remove a watcher; one that is not there is left alone."""
        start, end = span
        self._bounds, self._passed = None, 0
        if end is None:
            _discard(self._keys, start, watcher)
        elif end:
            self._spans.discard(start, end, watcher)
        elif _discard(self._open, start, watcher):
            del self._open_starts[bisect_right(self._open_starts, start) - 1]

    def bounds(self, revisions: int) -> Bounds:
        """For so many new revisions: keys outside of these concern nobody. They are worked out only
        when the watchers have stayed the same for long enough that it pays."""
        if self._bounds is None:
            self._passed += revisions
            count = len(self._keys) + len(self._open) + len(self._spans.groups)
            if count > min(self._passed, _BOUNDED_MAX):
                return EVERY_KEY
            single = [(key, key + b"\0") for key in self._keys]
            open_ = [(start, b"") for start in self._open]
            self._bounds = bounds_of([*single, *open_, *self._spans.groups])
        return self._bounds

    def matching(self, key: bytes) -> list[W]:
        """Watchers whose span holds `key` now; the index may change while they are gone through."""
        found: list[W] = []
        for group in self.groups(key):
            found += group
        return found

    def groups(self, key: bytes) -> list[dict[W, None]]:
        """The same, in a group for each span. A watcher that is discarded leaves its group."""
        found = [self._keys[key]] if key in self._keys else []
        if self._open_starts:
            starts = self._open_starts[: bisect_right(self._open_starts, key)]
            found += map(self._open.__getitem__, starts)
        self._spans.collect(key, found)
        return found


def _discard[N, W](groups: dict[N, dict[W, None]], name: N, watcher: W) -> bool:
    """Remove a watcher from a group; True when that was its last and the group is gone."""
    group = groups.get(name)
    if group is None or watcher not in group:
        return False
    del group[watcher]
    if group:
        return False
    del groups[name]
    return True


class _SpanBlocks[W]:
    """Spans with an end, in order. No block is empty."""

    __slots__ = ("_blocks", "_bounds", "_reaches", "_reaching", "_tops", "groups")

    def __init__(self) -> None:
        self.groups: dict[tuple[bytes, bytes], dict[W, None]] = {}
        self._blocks: list[list[tuple[bytes, bytes, dict[W, None]]]] = []
        self._bounds: list[tuple[bytes, bytes]] = []  # where each block but the first begins
        self._reaches: list[bytes] = []  # the greatest end in each block
        # By a block: it, and those before that reach into it; as far as they were asked for.
        self._reaching: dict[int, list[int]] = {}
        self._tops: dict[int, list[bytes]] = {}  # likewise: the greatest end up to each span

    def add(self, start: bytes, end: bytes, watcher: W) -> None:
        group = self.groups.get((start, end))
        if group is None:
            group = self.groups[start, end] = {}
            self._insert(start, end, group)
        group[watcher] = None

    def discard(self, start: bytes, end: bytes, watcher: W) -> None:
        if _discard(self.groups, (start, end), watcher):
            self._remove(start, end)

    def collect(self, key: bytes, found: list[dict[W, None]]) -> None:
        if not self._blocks:
            return
        above = (key + b"\0",)  # the spans from here on begin too late
        last = bisect_left(self._bounds, above)
        for place in self._reaching.get(last) or self._find_reaching(last):
            if key < self._reaches[place]:
                block = self._blocks[place]
                tops = self._tops.get(place)
                if tops is None:
                    tops = self._tops[place] = list(accumulate(map(_END, block), max))
                near = block[bisect_right(tops, key) : bisect_left(block, above)]
                found += [group for _, end, group in near if key < end]

    def _find_reaching(self, last: int) -> list[int]:
        start = self._bounds[last - 1][0] if last else b""
        places = [*(at for at, reach in enumerate(self._reaches[:last]) if start < reach), last]
        if len(places) <= _REACHING_MAX:
            self._reaching[last] = places
        return places

    def _insert(self, start: bytes, end: bytes, group: dict[W, None]) -> None:
        if not self._blocks:
            self._blocks, self._reaches = [[]], [end]
        place = bisect_right(self._bounds, (start, end))
        block = self._blocks[place]
        insort(block, (start, end, group))  # spans differ, so no groups are compared
        self._tops.pop(place, None)
        if end > self._reaches[place]:
            self._reaches[place] = end
            self._reaching.clear()
        if len(block) > _BLOCK_MAX:
            self._renumber()
            halves = [block[: _BLOCK_MAX // 2], block[_BLOCK_MAX // 2 :]]
            self._blocks[place : place + 1] = halves
            self._reaches[place : place + 1] = [max(map(_END, half)) for half in halves]
            self._bounds.insert(place, halves[1][0][:2])

    def _remove(self, start: bytes, end: bytes) -> None:
        place = bisect_right(self._bounds, (start, end))
        block = self._blocks[place]
        del block[bisect_left(block, (start, end))]
        self._tops.pop(place, None)
        if not block:
            self._renumber()
            del self._blocks[place], self._reaches[place]
            if self._bounds:
                del self._bounds[max(place - 1, 0)]
        elif end == self._reaches[place]:
            self._reaches[place] = max(map(_END, block))

    def _renumber(self) -> None:
        """A block comes or goes."""
        self._reaching.clear()
        self._tops.clear()
