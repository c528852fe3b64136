"""The events that streams have lately read from the history, for others that watch the same keys.

When a member goes, its watchers come to the others together, and all are a little behind. If each
stream made and encoded its events anew, that would take longer than new ones take to come: none of
them would ever catch up.
"""

from __future__ import annotations

import asyncio
from bisect import bisect_left, bisect_right
from collections.abc import Sequence
from typing import Final, NamedTuple

from etcdshim.watches.events import SharedEvent
from etcdshim.watches.index import Span

__all__ = ["Known", "RecentEvents"]

SPANS_MAX: Final = 8
SPAN_BYTES_MAX: Final = 4 << 20
KEPT_SECONDS: Final = 10.0
# Events at a time: a revision may have millions, which are not gone through.
_ADDED_MAX: Final = 4096


class Known(NamedTuple):
    """All events of a span from some revision up to the one that is `reached`."""

    events: list[SharedEvent]
    reached: int
    size: int  # bytes, about


class _Run:
    """Of one span: all events of the revisions from `first` to `reached`."""

    __slots__ = ("ends", "events", "first", "reached", "revisions")

    def __init__(self, first: int) -> None:
        self.first, self.reached = first, first - 1
        self.events: list[SharedEvent] = []
        self.revisions: list[int] = []  # of each
        self.ends = [0]  # sizes added up: before the first event, and behind each

    def since(self, first: int, last: int, bytes_max: int) -> Known:
        ends, revisions, last = self.ends, self.revisions, min(last, self.reached)
        start = bisect_left(revisions, first)
        full = bisect_left(ends, ends[start] + bytes_max, start + 1)
        if full < len(ends):
            last = min(last, revisions[full - 1])
        stop = bisect_right(revisions, last, start)
        return Known(self.events[start:stop], last, ends[stop] - ends[start])

    def extend(self, events: Sequence[SharedEvent], reached: int) -> None:
        for each in events:
            if (revision := each.event.kv.mod_revision) > self.reached:
                self.events.append(each)
                self.revisions.append(revision)
                self.ends.append(self.ends[-1] + each.size)
        self.reached = max(self.reached, reached)
        if over := bisect_left(self.ends, self.ends[-1] - SPAN_BYTES_MAX):
            self.first = self.revisions[over - 1] + 1
            gone = bisect_left(self.revisions, self.first)
            del self.events[:gone], self.revisions[:gone], self.ends[:gone]


class RecentEvents:
    """Nothing is kept beyond a compaction: the large values that events name may go with it."""

    __slots__ = ("_compacted", "_runs", "_timer", "epoch")

    def __init__(self) -> None:
        self._runs: dict[Span, _Run] = {}  # the one that was added to last, last
        self._compacted = 0
        self.epoch = 0  # grows whenever all is forgotten
        self._timer: asyncio.TimerHandle | None = None

    def since(self, span: Span, first: int, last: int, bytes_max: int, compacted: int) -> Known:
        """What is known from `first` on: up to `last`, or the revision with which it has so many
        bytes."""
        if compacted != self._compacted:
            self._compacted = compacted
            self.forget()
        run = self._runs.get(span)
        if run is None or not run.first <= first <= run.reached:
            return Known([], first - 1, 0)
        return run.since(first, last, bytes_max)

    def add(
        self, span: Span, first: int, reached: int, events: Sequence[SharedEvent], epoch: int
    ) -> None:
        """All events of these revisions, which were read from that epoch on."""
        if epoch != self.epoch or len(events) > _ADDED_MAX or not (events or span in self._runs):
            return
        run = self._runs.pop(span, None)
        if run is None or not run.first <= first <= run.reached + 1:
            run = _Run(first)
        run.extend(events, reached)
        self._runs[span] = run
        if len(self._runs) > SPANS_MAX:
            del self._runs[next(iter(self._runs))]
        if self._timer is None:
            self._timer = asyncio.get_running_loop().call_later(KEPT_SECONDS, self.forget)

    def forget(self) -> None:
        self._runs.clear()
        self.epoch += 1
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
