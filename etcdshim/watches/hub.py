"""Carries the changes of one backend to all watchers of all streams.

Theory of operation. A watcher is in one of two places. *Synced*: it has been given every event up
to `Hub.dispatched`, sits in the hub's index, and new events are put into its stream's outbox as
they are applied. *Behind*: its stream knows the next revision it needs, and has the history read
when it has room (`reader`). A watcher starts behind when it asks for old revisions, and falls
behind when its stream's outbox is full: then the stream keeps a position instead of events, so a
slow reader costs no memory.

A revision counts as dispatched as soon as it is begun. Where there are many events, or many
watchers, others go on in between: whoever becomes synced meanwhile has read it from the history.
The step from behind to synced never awaits, so no event can fall between the two.

No events are made of keys that nobody watches, as long as all is dispatched at once. What has to
wait is there whole: watchers of other keys may come meanwhile.

Each revision has an answer of its own, unless that would be many hundred answers at once. Then
revisions are joined, as for a watcher that is behind: the work is the sum of events and watchers,
not their product.
"""

import asyncio
from collections import deque
from collections.abc import Callable, Collection, Iterator, Sequence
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
from racos.mvcc.bounds import EVERY_KEY
from racos.mvcc.command import Event
from racos.mvcc.errors import Compacted
from racos.mvcc.history import FEW_EVENTS
from racos.mvcc.lazy import Deferred, worked_out
from racos.mvcc.steps import Steps

_JUMP_REVISIONS_MAX = 10_000
_EVENTS_PER_STEP = FEW_EVENTS  # about a millisecond; no more are surely at hand
_WORK_PER_STEP = 2048  # short answers, or what costs as much: some milliseconds
_BYTES_PER_WORK = 4096  # of an answer that is sent
_EVENTS_PER_WORK = 4  # of one that is made
_UNJOINED_WORK_MAX = 512  # for the revisions at hand
_JOINED_EVENTS_MAX = 256  # the streams share an answer of so many (`Answer.encode_if_short`)
_JOINED_BYTES = 256 << 10
# With more events still to be dispatched there is no pause: then writes are held up.
_BACKLOG_MAX = 20_000
# Once so many more revisions were watched than not, as in Kubernetes, it does not pay to choose
# among them: so many are taken whole then.
_SURPLUS_MAX, _WHOLE_REVISIONS = 64, 4096
_FEW_WATCHERS = 16  # of a stream that has ended: so many leave the index at once
_DISCARDED_PER_STEP = 512
_NEVER = 1 << 63  # no revision comes so far

# By a group of the index: the group, and the events within its span.
type _Gathered = dict[int, tuple[dict[Watcher, None], list[SharedEvent]]]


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

    def answer(self, header: bytes, events: Sequence[SharedEvent], size: int = 0) -> Answer:
        return Answer(
            header,
            self.id_field,
            events,
            prev_kv=self.prev_kv,
            fragment_bytes=self.fragment_bytes,
            size=size,
        )


def span_of(request: pb.WatchCreateRequest) -> Span:
    """The keys of a create request: an empty key is the least one, a zero byte as end is no end."""
    key, end = request.key or b"\0", request.range_end
    if not end:
        return key, None
    return key, b"" if end == b"\0" else end


class Hub:
    """The one subscriber of a backend, as long as there are streams, and the index of its synced
    watchers."""

    __slots__ = (
        "_backend",
        "_backlog",
        "_gone",
        "_headers",
        "_index",
        "_pause_at",
        "_pending",
        "_sessions",
        "_steps",
        "_stopped",
        "_surplus",
        "_target",
        "_unsubscribe",
        "_whole_until",
        "_work",
        "dispatched",
    )

    def __init__(self, backend: Backend, headers: Headers) -> None:
        self._backend = backend
        self._headers = headers
        self._index: WatcherIndex[Watcher] = WatcherIndex()
        self._gone: list[Watcher] = []  # of streams that have ended, but still in the index
        self._sessions: dict[Session, None] = {}
        self._stopped = False
        self.dispatched = backend.revision  # newest revision handed to the synced watchers
        self._target = self.dispatched  # newest one that we were told of
        # Revisions that are still to be dispatched: few, unless one before them takes long.
        self._pending: deque[tuple[int, Sequence[Event]]] = deque()
        self._backlog = 0  # their events, as far as these are in memory
        self._steps: Iterator[None] | None = None  # of dispatching, while that takes long
        self._work = self._pause_at = 0  # done so far; with so much this step is over
        self._surplus = self._whole_until = 0  # see `_SURPLUS_MAX`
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

    def discard_all(self, watchers: Collection[Watcher]) -> None:
        """Those of a stream that has ended. Many leave the index later, and get nothing more."""
        if len(watchers) <= _FEW_WATCHERS:
            for watcher in watchers:
                self.discard(watcher)
            return
        for watcher in watchers:
            watcher.position = _NEVER
        if not self._gone:
            asyncio.get_running_loop().call_soon(self._discard_gone)
        self._gone += watchers

    def _discard_gone(self) -> None:
        for watcher in self._gone[-_DISCARDED_PER_STEP:]:
            self.discard(watcher)
        del self._gone[-_DISCARDED_PER_STEP:]
        if self._gone:
            asyncio.get_running_loop().call_soon(self._discard_gone)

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
            self._take_in(last)

    def _take_in(self, last: int) -> None:
        """New revisions. They are read at once, even if they have to wait: the next command may be
        a compaction."""
        is_idle = self._steps is None
        chooses = is_idle and last > self._whole_until
        keys = self._index.bounds(last - self._target) if chooses else EVERY_KEY
        try:
            found = list(self._backend.history(self._target + 1, last, keys)) if keys else []
        except Compacted:
            # Compacted before we were told: those who needed it will learn so by themselves.
            self._lose_synced(last)
            return
        except Exception as failure:  # a supervisor: the node, which calls this, goes on
            self._fail(failure)
            found = []
        if keys != EVERY_KEY:
            self._surplus = max(self._surplus + 2 * len(found) - (last - self._target), 0)
            if self._surplus > _SURPLUS_MAX:
                self._surplus, self._whole_until = 0, last + _WHOLE_REVISIONS
        self._target = last
        if is_idle and not found:
            self.dispatched = last
            return
        self._pending += found
        self._backlog += _at_hand(found)
        if is_idle:
            self._go_on(self._dispatch_all())
            if self._steps is not None and keys != EVERY_KEY:
                self._make_pending_whole()

    def _make_pending_whole(self) -> None:
        try:
            found = list(self._backend.history(self.dispatched + 1, self._target))
        except Exception as failure:  # as above
            self._fail(failure)
            found = []
        self._pending.clear()
        self._pending += found
        self._backlog = _at_hand(found)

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
        self._backlog = self._whole_until = 0
        self.dispatched = self._target = revision

    def _lose_synced(self, last: int) -> None:
        """All watchers read on from the history, which goes up to `last`."""
        for _ in self._steps or ():  # who was given a part of something gets all of it first
            pass
        self._leave_all_behind(self._target + 1)
        self._forget(last)

    def _leave_all_behind(self, position: int) -> None:
        self._index = WatcherIndex()  # far quicker than to take each one out
        for session in tuple(self._sessions):
            session.lose_synced(position)

    def _go_on(self, steps: Iterator[None]) -> None:
        """Dispatch until all is done, or others are to go on first."""
        self._steps = steps
        self._pause_at = self._work + _WORK_PER_STEP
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
        pending, joins = self._pending, False
        while pending:
            first, events = pending[0]
            before = self._work
            is_one = type(events) is not Deferred and len(events) == 1
            if is_one and not joins and self._dispatch_one(first, events[0]):
                pending.popleft()
                self._backlog -= 1
                self.dispatched = first
            else:
                try:
                    gathered = yield from self._gather(joins=joins)
                except Compacted:  # before anybody got it: they will learn so by themselves
                    self._leave_all_behind(first)
                    continue
                yield from self._hand_out(first, gathered)
            joins = joins or (self._work - before) * len(pending) > _UNJOINED_WORK_MAX
        self.dispatched = self._target

    def _dispatch_one(self, revision: int, event: Event) -> bool:
        """Nearly all revisions have just that: there is nothing to gather, nor to split. False if
        it has too many watchers for one step."""
        watchers = self._index.matching(event.kv.key)
        if len(watchers) > _WORK_PER_STEP:
            return False
        shared = SharedEvent(event)
        # As in `_hand_out`; by id, without the previous value and with it.
        made: tuple[dict[int, Answer | bytes], ...] = ({}, {})
        for watcher in watchers:
            if revision < watcher.position or (watcher.is_filtered and not watcher.wants(event)):
                continue
            session, alike = watcher.session, made[watcher.prev_kv]
            if not session.has_room():
                self._leave_behind(watcher, revision)
                continue
            answer = alike.get(watcher.id)
            if answer is None:
                header = self.header_at(revision)
                field = shared.try_encode(watcher.prev_kv, self._backend.cached)
                answer = alike[watcher.id] = (
                    header + watcher.id_field + field if field else watcher.answer(header, [shared])
                )
            session.put_answer(watcher, answer)
            self._work += 1
        return True

    def _gather(self, *, joins: bool) -> Steps[_Gathered]:
        """The events of the next revision, and of some short ones behind it if it `joins` them."""
        gathered: _Gathered = {}
        count = size = 0
        while True:
            self._backlog -= _at_hand([self._pending[0]])
            self.dispatched, given = self._pending.popleft()
            events = yield from worked_out(given)
            for start in range(0, len(events), _EVENTS_PER_STEP):
                if start:
                    yield
                for event in events[start : start + _EVENTS_PER_STEP]:
                    if groups := self._index.groups(event.kv.key):
                        shared = SharedEvent(event)
                        size += shared.size
                        for group in groups:
                            gathered.setdefault(id(group), (group, []))[1].append(shared)
            count += len(events)
            if not (joins and self._pending) or size >= _JOINED_BYTES:
                return gathered
            if count + _at_hand([self._pending[0]]) > _JOINED_EVENTS_MAX:
                return gathered

    def _hand_out(self, first: int, gathered: _Gathered) -> Iterator[None]:
        """Give each synced watcher, in one answer, what it wants of the revisions from `first` to
        `dispatched`."""
        header = self.header_at(self.dispatched)
        for group, events in gathered.values():
            # Many streams have a watcher of the same id on the same keys: one message serves all.
            made: dict[object, tuple[Answer | bytes, int] | None] = {}
            for watcher in tuple(group):
                if watcher not in group:
                    continue  # since the last pause
                alike = (
                    *(max(watcher.position, first), watcher.no_put, watcher.no_delete),
                    *(watcher.id_field, watcher.prev_kv, watcher.fragment_bytes),
                )
                if alike not in made:
                    made[alike] = self._answer(watcher, header, first, events)
                if (found := made[alike]) is not None:
                    self._give(watcher, *found, len(events))
                is_due = self._work >= self._pause_at and self._backlog <= _BACKLOG_MAX
                if is_due or len(events) > _EVENTS_PER_STEP:
                    yield

    def _answer(
        self, watcher: Watcher, header: bytes, first: int, events: Sequence[SharedEvent]
    ) -> tuple[Answer | bytes, int] | None:
        """With the revision of its first event; None if the watcher wants none of them."""
        self._work += len(events) // _EVENTS_PER_WORK
        if watcher.is_filtered or watcher.position > first:
            events = [
                each
                for each in events
                if each.event.kv.mod_revision >= watcher.position and watcher.wants(each.event)
            ]
        if not events:
            return None
        answer = watcher.answer(header, events).encode_if_short(self._backend)
        return answer, events[0].event.kv.mod_revision

    def _give(self, watcher: Watcher, answer: Answer | bytes, revision: int, events: int) -> None:
        if not watcher.session.has_room():
            self._leave_behind(watcher, revision)
            return
        watcher.session.put_answer(watcher, answer)
        if isinstance(answer, bytes):
            self._work += 1 + len(answer) // _BYTES_PER_WORK
        else:  # its stream makes it, in the next turn
            self._work += 1 + events // _EVENTS_PER_WORK + answer.size // _BYTES_PER_WORK

    def _leave_behind(self, watcher: Watcher, revision: int) -> None:
        self._work += 1
        self._index.discard(watcher.span, watcher)
        watcher.position = revision
        watcher.session.fall_behind(watcher)


def _at_hand(revisions: Sequence[tuple[int, Sequence[Event]]]) -> int:
    """Their events, as far as these are in memory."""
    return sum(
        [
            FEW_EVENTS if type(events) is Deferred else min(len(events), FEW_EVENTS)
            for _, events in revisions
        ]
    )
