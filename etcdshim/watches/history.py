"""Reads history, a bounded piece at a time, for watchers that are behind."""

from bisect import bisect_left
from collections import Counter
from collections.abc import Callable, Collection, Mapping, Sequence
from types import MappingProxyType
from typing import NamedTuple

from etcdshim.backend import Backend
from etcdshim.limits import Limits
from etcdshim.watches.events import SharedEvent
from etcdshim.watches.hub import Watcher
from etcdshim.watches.index import WatcherIndex
from racos.mvcc.bounds import Bounds, bounds_of
from racos.mvcc.command import Event
from racos.mvcc.lazy import worked_out
from racos.mvcc.steps import Steps, finish

_EVENTS_PER_STEP = 128  # a few milliseconds, if they are not in memory
# A piece of history with few events goes on so many times as far: an answer costs more than they.
_SPARSE = 16
_STREAMS_COUNTED = 8  # a piece for many streams has the bytes of so many at most


class Piece(NamedTuple):
    """The events of each watcher up to and including revision `reached`."""

    events: dict[Watcher, list[SharedEvent]]  # watchers may share a list
    reached: int
    sizes: Mapping[Watcher, int] = MappingProxyType({})  # of these events together


class Sweep:
    """Whose turn it is. The history is read in order, and watchers join where they are reached.

    For those who come later and begin further back it turns back a little: a client that connects
    again creates its watchers one after the other. Beyond that they wait for the next sweep, or
    those before them might never get to the end.
    """

    __slots__ = ("_left", "_spare")

    def __init__(self) -> None:
        self._left = range(0)  # revisions
        self._spare = 0  # so many it may read again

    def choose(self, behind: Collection[Watcher], target: int) -> list[Watcher]:
        """Those to read the next piece for; `target` is the newest revision."""
        left, first = self._left, min(watcher.position for watcher in behind)
        ahead = [watcher for watcher in behind if watcher.position >= left.start]
        if not (left and ahead):
            # It follows the writes that go on meanwhile, but a slow reader may never catch up.
            self._left = range(first, target + 1 + (target - first))
            self._spare = (target - first) // 4
        elif left.start - first > self._spare:
            return ahead
        elif first < left.start:
            self._spare -= left.start - first
            self._left = range(first, left.stop)
        return list(behind)

    def passed(self, revision: int) -> None:
        self._left = range(revision + 1, self._left.stop)

    @property
    def is_over(self) -> bool:
        return not self._left


class _Alike:
    """Watchers of the same keys with the same filters, and their events."""

    __slots__ = ("ends", "events", "first", "wants", "watchers", "weight")

    def __init__(self, watchers: Sequence[Watcher]) -> None:
        self.watchers = watchers
        self.wants = watchers[0].wants
        self.first = min([watcher.position for watcher in watchers])
        # So many times one stream may be sent each event.
        self.weight = (
            max(Counter([each.session for each in watchers]).values()) if watchers[1:] else 1
        )
        self.events: list[SharedEvent] = []
        self.ends = [0]  # their sizes added up: before the first, and behind each


class _Found:
    """The events so far. Each costs the same, however many alike watchers there are."""

    __slots__ = ("_groups", "_index", "_limits", "_room", "has_many", "is_full", "keys")

    def __init__(self, watchers: Sequence[Watcher], limits: Limits) -> None:
        kinds: dict[object, list[Watcher]] = {}
        for watcher in watchers:
            kinds.setdefault((watcher.span, watcher.no_put, watcher.no_delete), []).append(watcher)
        self._groups = list(map(_Alike, kinds.values()))
        self._index: WatcherIndex[_Alike] = WatcherIndex()
        spans = [group.watchers[0].span for group in self._groups]
        for span, group in zip(spans, self._groups, strict=True):
            self._index.add(span, group)
        # Nobody else's events are made: that costs far more than to pass them.
        self.keys: Bounds = bounds_of(
            (key, key + b"\0" if end is None else end) for key, end in spans
        )
        self._limits = limits
        streams = min(len({watcher.session for watcher in watchers}), _STREAMS_COUNTED)
        self._room = streams * limits.watch_catch_up_bytes
        self.is_full = False  # by its bytes
        self.has_many = False  # events for some watcher

    def add(self, revision: int, event: Event) -> None:
        shared, limits = SharedEvent(event), self._limits
        for group in self._index.matching(event.kv.key):
            if revision >= group.first and group.wants(event):
                group.events.append(shared)
                group.ends.append(group.ends[-1] + shared.size)
                self._room -= group.weight * shared.size
                if self._room <= 0 or group.weight * group.ends[-1] >= limits.watch_catch_up_bytes:
                    self.is_full = True
                if len(group.events) >= limits.watch_catch_up_revisions:
                    self.has_many = True

    def piece(self, reached: int) -> Piece:
        found: dict[Watcher, list[SharedEvent]] = {}
        sizes: dict[Watcher, int] = {}
        for group in self._groups:
            events, ends = group.events, group.ends
            for watcher in group.watchers if events else ():
                start = bisect_left(events, watcher.position, key=_revision_of)
                if start < len(events):
                    found[watcher] = events[start:] if start else events
                    sizes[watcher] = ends[-1] - ends[start]
        return Piece(found, reached, sizes)


def _revision_of(shared: SharedEvent) -> int:
    return shared.event.kv.mod_revision


def read_in_steps(
    backend: Backend, watchers: Sequence[Watcher], newest: Callable[[], int], limits: Limits
) -> Steps[Piece]:
    """One pass over the history from the least position on, for all `watchers` together.

    Ends at the revision that is the `newest` by then, or earlier: once a watcher has the events of
    watch_catch_up_revisions, or watch_catch_up_bytes. A revision is never split. No position may be
    compacted.
    """
    first = min([watcher.position for watcher in watchers])
    answer_end = first + limits.watch_catch_up_revisions - 1
    end = first + _SPARSE * limits.watch_catch_up_revisions - 1
    found = _Found([watcher for watcher in watchers if watcher.position <= end], limits)
    prev_kv = any(watcher.prev_kv for watcher in watchers)
    seen = 0
    while first <= (last := min(end, newest())):
        for revision, given in backend.history(first, last, found.keys, prev_kv):
            events = yield from worked_out(given)
            if not events:
                yield
            for event in events:
                if seen and not seen % _EVENTS_PER_STEP:
                    yield
                seen += 1
                found.add(revision, event)
            if found.is_full or (found.has_many and revision >= answer_end):
                return found.piece(revision)
        first = last + 1
    return found.piece(last)


def read_history(
    backend: Backend, watchers: Sequence[Watcher], target: int, limits: Limits
) -> Piece:
    """For programs that use this module: up to `target` at most, and at once."""
    return finish(read_in_steps(backend, watchers, lambda: target, limits))
