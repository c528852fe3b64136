"""Wakes whoever waits for a key to change."""

import asyncio
from collections.abc import Callable

from etcdshim.backend import Backend
from etcdshim.errors import BackendFailure
from etcdshim.watches.index import Span, WatcherIndex
from racos.mvcc.bounds import EVERY_KEY
from racos.mvcc.lazy import Deferred

# A member that took the state of another is ahead by many revisions at once: nobody looks through
# them, all who wait look at the store.
_JUMP_REVISIONS_MAX = 1000
# Nor through a revision with more events, if it is less work that all look.
_EVENTS_MAX = 2048
_EVENTS_PER_WAITER = 8


class Changes:
    """The one subscriber of the backend for all who wait, as long as there are some."""

    __slots__ = ("_backend", "_seen", "_unsubscribe", "_waiting", "_waits")

    def __init__(self, backend: Backend) -> None:
        self._backend = backend
        self._waits: WatcherIndex[asyncio.Future[int]] = WatcherIndex()
        self._waiting: dict[asyncio.Future[int], None] = {}
        self._seen = 0  # all up to this revision was looked through
        self._unsubscribe: Callable[[], None] | None = None

    async def next(self, *spans: Span) -> int:
        """Wait until a key of these spans is put or deleted, or may have been; the revision up to
        which none was, or 0 if all that was seen may have been wrong. What is applied already does
        not count: look at the store first, and wait in the same turn."""
        changed: asyncio.Future[int] = asyncio.get_running_loop().create_future()
        if self._unsubscribe is None:
            self._seen = self._backend.revision
            self._unsubscribe = self._backend.subscribe(self._handle_applied)
        self._waiting[changed] = None
        for span in spans:
            self._waits.add(span, changed)
        try:
            return await changed
        finally:
            del self._waiting[changed]
            for span in spans:
                self._waits.discard(span, changed)
            if not self._waiting:
                self._unsubscribe()
                self._unsubscribe = None

    def _handle_applied(self, _first: int, last: int) -> None:
        if last == self._seen:
            return  # a compaction
        keys = self._changed_keys(last)
        if last < self._seen:
            self._seen = 0
        if keys is None:
            self._wake(self._waiting)
        else:
            self._wake({wait: None for key in keys for wait in self._waits.matching(key)})
        self._seen = self._backend.revision

    def _changed_keys(self, last: int) -> set[bytes] | None:
        """Since the revision that was seen; None if any may be among them."""
        if not self._seen < last <= self._seen + _JUMP_REVISIONS_MAX:
            return None  # the state is another one
        keys: set[bytes] = set()
        events_max = max(_EVENTS_MAX, _EVENTS_PER_WAITER * len(self._waiting))
        # For a crowd it matters how many events a long revision has, and only all are counted.
        bounds = self._waits.bounds(last - self._seen) if events_max == _EVENTS_MAX else EVERY_KEY
        try:
            for _, events in self._backend.history(self._seen + 1, last, bounds):
                if type(events) is Deferred or len(events) > events_max:
                    return None
                keys.update([event.kv.key for event in events])
        except BackendFailure:  # it is gone already
            return None
        return keys

    def _wake(self, waits: dict[asyncio.Future[int], None]) -> None:
        for changed in waits:
            if not changed.done():
                changed.set_result(self._seen)
