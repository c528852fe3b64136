"""Reads history, a bounded piece at a time, for the watchers of a stream that are behind."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from math import inf
from typing import NamedTuple

from etcdshim.backend import Backend
from etcdshim.limits import Limits
from etcdshim.watches.events import SharedEvent
from etcdshim.watches.hub import Watcher
from etcdshim.watches.index import WatcherIndex
from etcdshim.watches.recent import RecentEvents
from racos.mvcc.bounds import Bounds, bounds_of
from racos.mvcc.steps import Steps

_EVENTS_PER_STEP = 128  # a few milliseconds, if they are not in memory


class Piece(NamedTuple):
    """The events of each watcher up to and including revision `reached`."""

    events: dict[Watcher, list[SharedEvent]]
    reached: int


class _Wanted(NamedTuple):
    """Revisions to read; fewer, once they have come to so much."""

    first: int
    last: int
    bytes_max: int
    events_max: float = inf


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


def read_history(
    backend: Backend,
    watchers: Sequence[Watcher],
    target: int,
    limits: Limits,
    recent: RecentEvents | None = None,
) -> Steps[Piece]:
    """One pass over the history from the least position on, for all `watchers` together.

    Ends at `target`, or earlier: after watch_catch_up_revisions, or once the events found come to
    watch_catch_up_bytes. A revision is never split. No position may be compacted. A watcher that
    is read for alone shares its events with those of other streams, by `recent`.
    """
    first = min(watcher.position for watcher in watchers)
    last = min(first + limits.watch_catch_up_revisions - 1, target)
    reached = [watcher for watcher in watchers if watcher.position <= last]
    wanted = _Wanted(first, last, limits.watch_catch_up_bytes)
    if recent is not None and len(reached) == 1 and not reached[0].is_filtered:
        return (yield from _read_shared(backend, reached[0], wanted, recent))
    return (yield from _read(backend, reached, _keys_of(reached or watchers), wanted))


def _read_shared(
    backend: Backend, watcher: Watcher, wanted: _Wanted, recent: RecentEvents
) -> Steps[Piece]:
    """What is not known is read one step at a time: meanwhile others may read on."""
    first, last, room, _ = wanted
    events: list[SharedEvent] = []
    while True:
        known = recent.since(watcher.span, first, last, room, backend.compact_revision)
        events += known.events
        first, room = known.reached + 1, room - known.size
        if first <= last and room > 0:
            epoch, rest = recent.epoch, _Wanted(first, last, room, _EVENTS_PER_STEP)
            piece = yield from _read(backend, (watcher,), _keys_of((watcher,)), rest)
            more = piece.events.get(watcher, [])
            recent.add(watcher.span, first, piece.reached, more, epoch)
            events += more
            first, room = piece.reached + 1, room - sum([each.size for each in more])
        if first > last or room <= 0:
            return Piece({watcher: events} if events else {}, first - 1)
        yield


def _read(
    backend: Backend, watchers: Sequence[Watcher], keys: Bounds, wanted: _Wanted
) -> Steps[Piece]:
    index: WatcherIndex[Watcher] = WatcherIndex()
    for watcher in watchers:
        index.add(watcher.span, watcher)
    found: dict[Watcher, list[SharedEvent]] = {}
    size = seen = 0
    for revision, events in backend.history(wanted.first, wanted.last, keys):
        if not events:
            yield
        for event in events:
            if seen and not seen % _EVENTS_PER_STEP:
                yield
            seen += 1
            shared: SharedEvent | None = None
            for watcher in index.matching(event.kv.key):
                if revision >= watcher.position and watcher.wants(event):
                    shared = shared or SharedEvent(event)
                    found.setdefault(watcher, []).append(shared)
                    size += shared.size
        if size >= wanted.bytes_max or seen >= wanted.events_max:
            return Piece(found, revision)
    return Piece(found, wanted.last)


def _keys_of(watchers: Sequence[Watcher]) -> Bounds:
    """Nobody else's events are made: that costs far more than to pass them."""
    spans = (watcher.span for watcher in watchers)
    return bounds_of((start, start + b"\0" if end is None else end) for start, end in spans)
