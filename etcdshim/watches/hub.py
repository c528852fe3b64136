"""Carries the changes of one backend to all watchers of all streams.

Theory of operation. A watcher is in one of two places. *Synced*: it has been given every event up
to `Hub.dispatched`, sits in the hub's index, and new events are put into its stream's outbox as
they are applied. *Behind*: its stream knows the next revision it needs, and reads the history when
it has room (`history`). A watcher starts behind when it asks for old revisions, and falls
behind when its stream's outbox is full: then the stream keeps a position instead of events, so a
slow reader costs no memory. Dispatching and the step from behind to synced never await, so that no
event can fall between the two. A revision with very many events is the exception: it counts as
dispatched as soon as it is begun, and whoever becomes synced before it is done has read it from the
history.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from typing import NamedTuple, Protocol

from etcdshim.api.header import Headers
from etcdshim.backend import Backend
from etcdshim.errors import BackendFailure, Refusal, translate
from etcdshim.limits import Limits
from etcdshim.pb import rpc_pb2 as pb
from etcdshim.rpc.asgi import GrpcError
from etcdshim.rpc.internal_errors import report
from etcdshim.watches.events import Answer, SharedEvent, header_field, watch_id_field
from etcdshim.watches.index import Span, WatcherIndex
from racos.mvcc.command import Event
from racos.mvcc.errors import Compacted
from racos.mvcc.history import FEW_EVENTS

_JUMP_REVISIONS_MAX = 10_000
_EVENTS_PER_STEP = FEW_EVENTS  # about a millisecond; no more are surely at hand


class Watchers(NamedTuple):
    """How many there are."""

    total: int
    behind: int


class Session(Protocol):
    """One Watch stream, as the hub sees it."""

    def has_room(self) -> bool: ...

    def put_answer(self, watcher: Watcher, answer: Answer | bytes) -> None: ...

    def fall_behind(self, watcher: Watcher) -> None: ...

    def lose_synced(self, position: int) -> None: ...

    def end(self, error: GrpcError) -> None: ...

    def count(self) -> Watchers: ...


class Watcher:
    """One watcher. `position` is the next revision whose events it must get."""

    __slots__ = (
        "fragment_bytes",
        "id",
        "id_field",
        "is_filtered",
        "no_delete",
        "no_put",
        "position",
        "prev_kv",
        "progress_notify",
        "quiet",
        "session",
        "span",
        "start_asked",
    )

    def __init__(
        self, session: Session, watch_id: int, request: pb.WatchCreateRequest, limits: Limits
    ) -> None:
        self.session = session
        self.id = watch_id
        self.id_field = watch_id_field(watch_id)
        self.span: Span = span_of(request)
        self.start_asked = request.start_revision  # 0: from the next revision on
        self.position = self.start_asked
        self.prev_kv = request.prev_kv
        self.progress_notify = request.progress_notify
        self.quiet = True  # no event since the last tick of the progress timer
        self.fragment_bytes = limits.watch_fragment_bytes if request.fragment else 0
        filters = request.filters
        self.is_filtered = bool(filters)
        self.no_put = self.is_filtered and pb.WatchCreateRequest.NOPUT in filters
        self.no_delete = self.is_filtered and pb.WatchCreateRequest.NODELETE in filters

    def wants(self, event: Event) -> bool:
        return not (self.no_delete if event.is_delete else self.no_put)

    def answer(self, header: bytes, events: Sequence[SharedEvent]) -> Answer:
        return Answer(
            header,
            self.id_field,
            events,
            prev_kv=self.prev_kv,
            fragment_bytes=self.fragment_bytes,
        )


def span_of(request: pb.WatchCreateRequest) -> Span:
    """The keys of a create request: an empty key is the least one, a zero byte as end is no end."""
    key = request.key or b"\0"
    if not request.range_end:
        return key, None
    return key, b"" if request.range_end == b"\0" else request.range_end


class Hub:
    """The one subscriber of a backend, as long as there are streams, and the index of its synced
    watchers."""

    __slots__ = (
        "_backend",
        "_concerned",
        "_headers",
        "_index",
        "_pending",
        "_sessions",
        "_steps",
        "_stopped",
        "_target",
        "_unsubscribe",
        "dispatched",
    )

    def __init__(self, backend: Backend, headers: Headers) -> None:
        self._backend = backend
        self._headers = headers
        self._index: WatcherIndex[Watcher] = WatcherIndex()
        self._sessions: dict[Session, None] = {}
        self._stopped = False
        self.dispatched = backend.revision  # newest revision handed to the synced watchers
        self._target = self.dispatched  # newest one that we were told of
        # Revisions that are still to be dispatched: few, unless one before them takes long.
        self._pending: deque[tuple[int, Sequence[Event]]] = deque()
        self._steps: Iterator[None] | None = None  # of dispatching, while that takes long
        # Who is still to be given the revision that is being dispatched in steps, and what of it.
        self._concerned: dict[Watcher, list[SharedEvent]] = {}
        self._unsubscribe: Callable[[], None] | None = None  # while there are streams

    def join(self, session: Session) -> None:
        """Take in a stream. Raises when the server is stopping."""
        if self._stopped:
            raise Refusal.STOPPED.error()
        if self._unsubscribe is None:
            self._forget(self._backend.revision)
            self._unsubscribe = self._backend.subscribe(self._handle_applied)
        self._sessions[session] = None

    def leave(self, session: Session) -> None:
        self._sessions.pop(session, None)
        if not self._sessions:
            self._hear_no_more()

    def _hear_no_more(self) -> None:
        if self._unsubscribe is not None:
            self._unsubscribe()
            self._unsubscribe = None

    def add(self, watcher: Watcher) -> None:
        """Make a watcher synced. It must have been given every event up to `dispatched`."""
        assert watcher.position > self.dispatched
        self._index.add(watcher.span, watcher)

    def discard(self, watcher: Watcher) -> None:
        self._index.discard(watcher.span, watcher)
        self._concerned.pop(watcher, None)

    @property
    def is_listening(self) -> bool:
        """Whether there are streams: then this member hears of changes at once."""
        return self._unsubscribe is not None

    @property
    def is_busy(self) -> bool:
        """Whether some synced watchers have not been given all up to `dispatched` yet."""
        return self._steps is not None

    def count(self) -> Watchers:
        """Of all streams."""
        counts = [session.count() for session in self._sessions]
        return Watchers(sum(each.total for each in counts), sum(each.behind for each in counts))

    def close(self) -> None:
        """End every stream; refuse new ones."""
        self._stopped = True
        self._hear_no_more()
        for session in tuple(self._sessions):
            session.end(Refusal.STOPPED.error())

    def header_at(self, revision: int) -> bytes:
        """The header field of an answer given at `revision`; 0: at none."""
        if revision:
            return self._headers.encoded(revision)
        header = pb.ResponseHeader()
        self._headers.stamp(header, revision)
        return header_field(header)

    def _handle_applied(self, first: int, last: int) -> None:
        # Counted from `_target`, not from what the notice says: no revision can be skipped.
        del first
        if last < self._target:
            for session in tuple(self._sessions):  # clients begin anew where they were, here or not
                session.end(Refusal.NO_LEADER.error())
            self._forget(last)
        elif last > self._target + _JUMP_REVISIONS_MAX:
            # The member took the state of another: each stream reads on at its own pace.
            self._lose_synced(last)
        elif last > self._target:
            try:
                # At once, even if they have to wait: the next command may be a compaction.
                found = list(self._backend.history(self._target + 1, last))
            except Compacted:
                # Compacted before we were told: those who needed it will learn so by themselves.
                self._lose_synced(last)
                return
            except Exception as failure:  # a supervisor: the node, which calls this, goes on
                self._fail(failure)
                found = []
            self._pending += found
            self._target = last
            if self._steps is None:
                self._go_on(self._dispatch_all())

    def _fail(self, failure: Exception) -> None:
        is_known = isinstance(failure, BackendFailure)
        if not is_known:
            report("watch.dispatch", failure)
        for session in tuple(self._sessions):
            session.end(translate(failure) if is_known else Refusal.UNHEALTHY.error())

    def _forget(self, revision: int) -> None:
        """Begin anew behind this revision."""
        self._steps = None
        self._pending.clear()
        self._concerned.clear()
        self.dispatched = self._target = revision

    def _lose_synced(self, last: int) -> None:
        """All watchers read on from the history, which goes up to `last`."""
        for _ in self._steps or ():  # who was given a part of something gets all of it first
            pass
        for session in tuple(self._sessions):
            session.lose_synced(self._target + 1)
        self._forget(last)

    def _go_on(self, steps: Iterator[None]) -> None:
        """Dispatch until all is done, or others are to go on first."""
        self._steps = steps
        try:
            next(steps)
        except StopIteration:
            self._steps = None
        except Exception as failure:  # as above
            self._fail(failure)
            self._forget(self._target)
        else:
            asyncio.get_running_loop().call_soon(self._go_on_if, steps)

    def _go_on_if(self, steps: Iterator[None]) -> None:
        if self._steps is steps:  # else there was a new beginning
            self._go_on(steps)

    def _dispatch_all(self) -> Iterator[None]:
        while self._pending:
            revision, events = self._pending.popleft()
            if len(events) > _EVENTS_PER_STEP:
                self.dispatched = revision
                try:
                    yield from self._dispatch_long(revision, events)
                except Compacted:  # before anybody got it: they will learn so by themselves
                    self._concerned.clear()
                    for session in tuple(self._sessions):
                        session.lose_synced(revision)
            elif len(events) == 1:
                self._dispatch_one(revision, events[0])
                self.dispatched = revision
            else:
                self._dispatch(revision, events)
                self.dispatched = revision
        self.dispatched = self._target

    def _dispatch_one(self, revision: int, event: Event) -> None:
        """As `_dispatch`, of nearly all revisions: there is nothing to gather, nor to split."""
        shared = SharedEvent(event)
        made: dict[tuple[bytes, bool], Answer | bytes] = {}  # as in `_hand_out`
        for watcher in self._index.matching(event.kv.key):
            if revision < watcher.position or (watcher.is_filtered and not watcher.wants(event)):
                continue
            if not watcher.session.has_room():
                self._leave_behind(watcher, revision)
                continue
            alike = watcher.id_field, watcher.prev_kv
            answer = made.get(alike)
            if answer is None:
                header = self.header_at(revision)
                field = shared.try_encode(watcher.prev_kv, self._backend.cached)
                answer = made[alike] = (
                    header + watcher.id_field + field if field else watcher.answer(header, [shared])
                )
            watcher.session.put_answer(watcher, answer)

    def _dispatch(self, revision: int, events: Sequence[Event]) -> None:
        """Give one revision's events to the synced watchers, all of them in one answer each."""
        concerned: dict[Watcher, list[SharedEvent]] = {}
        for event in events:
            shared: SharedEvent | None = None
            for watcher in self._index.matching(event.kv.key):
                if revision < watcher.position:
                    continue
                if watcher.is_filtered and not watcher.wants(event):
                    continue
                shared = shared or SharedEvent(event)
                concerned.setdefault(watcher, []).append(shared)
        if concerned:
            self._hand_out(revision, concerned)

    def _dispatch_long(self, revision: int, events: Sequence[Event]) -> Iterator[None]:
        """As `_dispatch`, in steps. Each stream encodes its answer when it sends it."""
        concerned = self._concerned
        for start in range(0, len(events), _EVENTS_PER_STEP):
            for event in events[start : start + _EVENTS_PER_STEP]:
                shared: SharedEvent | None = None
                for watcher in self._index.matching(event.kv.key):
                    if revision >= watcher.position and watcher.wants(event):
                        shared = shared or SharedEvent(event)
                        concerned.setdefault(watcher, []).append(shared)
            yield
        header = self.header_at(revision)
        while concerned:
            watcher = next(iter(concerned))
            found = concerned.pop(watcher)
            if watcher.session.has_room():
                watcher.session.put_answer(watcher, watcher.answer(header, found))
            else:
                self._leave_behind(watcher, revision)
            if len(found) > _EVENTS_PER_STEP:
                yield

    def _leave_behind(self, watcher: Watcher, revision: int) -> None:
        self._index.discard(watcher.span, watcher)
        watcher.position = revision
        watcher.session.fall_behind(watcher)

    def _hand_out(self, revision: int, concerned: dict[Watcher, list[SharedEvent]]) -> None:
        header = self.header_at(revision)
        # Many streams have a watcher of the same id on the same keys: one message serves them all.
        made: dict[tuple[bytes, bool, int, tuple[int, ...]], Answer | bytes] = {}
        for watcher, events in concerned.items():
            if not watcher.session.has_room():
                self._leave_behind(watcher, revision)
                continue
            alike = (
                watcher.id_field,
                watcher.prev_kv,
                watcher.fragment_bytes,
                tuple(map(id, events)),
            )
            if alike not in made:
                made[alike] = watcher.answer(header, events).encode_if_short(self._backend)
            watcher.session.put_answer(watcher, made[alike])
