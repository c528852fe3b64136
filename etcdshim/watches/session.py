"""One Watch stream: its watchers, its outbox, and the reading of history for those behind.

Everything that leaves goes through the one outbox, in order. That gives the orderings clients rely
on: the created answer before the watcher's first event, no event after the canceled answer, and a
progress notice behind every event up to its revision.
"""

import asyncio
import random
from collections import deque
from collections.abc import Iterator
from contextlib import suppress
from functools import partial
from itertools import islice

from etcdshim.accounts.access import Access
from etcdshim.api import admission, values
from etcdshim.api.header import Headers
from etcdshim.api.long_work import others_first
from etcdshim.backend import Backend
from etcdshim.errors import (
    WATCH_DUPLICATE_ID,
    WATCH_EMPTY_RANGE,
    BackendFailure,
    Code,
    Refusal,
    translate,
)
from etcdshim.limits import Limits
from etcdshim.pb import rpc_pb2 as pb
from etcdshim.rpc.asgi import GrpcError, Stream
from etcdshim.rpc.duplex import Duplex
from etcdshim.watches.events import (
    Answer,
    encode_all,
    encode_in_steps,
    missing_of,
    of_one_step,
    watch_id_field,
)
from etcdshim.watches.history import Piece, Sweep
from etcdshim.watches.hub import Hub, Watcher, Watchers
from etcdshim.watches.reader import WATCHERS_MAX, Reader
from racos.errors import NotForLearner, RequestTimedOut, Unavailable
from racos.mvcc.auth.commands import Caller
from racos.mvcc.auth.guard import Guard
from racos.mvcc.command import Range
from racos.mvcc.errors import Compacted
from racos.read_ahead import Pipeline, Work

_CODES: dict[int, str] = {
    Code.INVALID_ARGUMENT: "InvalidArgument",
    Code.PERMISSION_DENIED: "PermissionDenied",
    Code.UNAUTHENTICATED: "Unauthenticated",
}
_FEW_ANSWERS = 16
_NOTICES_PER_STEP = 512  # a few milliseconds
QUEUED_SECONDS = 3.0  # then values are loaded before their turn: dead ones are served for 15 s only
_NO_WATCH_ID = -1  # answers that belong to no watcher: failed creates, manual progress
# Fields of answers: a message object for each costs more than joining them.
_CREATED = pb.WatchResponse(created=True).SerializeToString()
_CANCELED = pb.WatchResponse(canceled=True).SerializeToString()

_Entry = bytes | Answer | None  # the last: the next messages of the pipeline, if any


class WatchSession:
    """The state of one stream. `run` is the whole life of it."""

    def __init__(
        self,
        stream: Stream,
        backend: Backend,
        hub: Hub,
        limits: Limits,
        headers: Headers,
        access: Access,
        reader: Reader,
    ) -> None:
        self._reader = reader
        self._access = access
        self._stream = stream
        self._backend = backend
        self._hub = hub
        self._limits = limits
        self._headers = headers
        self._watchers: dict[int, Watcher] = {}
        self._behind: dict[Watcher, None] = {}  # in the order of their turns
        self._sweep = Sweep()
        self._ended: set[int] = set()  # watchers that a compaction ended; their ids are still taken
        self._next_id = 0
        self._latest_start = 0  # that any watcher has asked for
        self._outbox: deque[tuple[_Entry, int]] = deque()  # with its size in bytes
        self._outbox_bytes = 0
        self._pipeline: Pipeline[list[bytes]] = Pipeline(values.read_ahead(backend))
        self._fresh: list[Answer] | None = None  # of this turn, if the pipeline is to load them
        self._one_by_one = 0  # so many more answers are loaded each by itself
        self._loading_early: asyncio.Task[None] | None = None
        self._duplex = Duplex()  # woken for something to send, to read from history, or the end
        self._room = asyncio.Event()
        self._room.set()
        self._end: GrpcError | None = None
        # The timer until the next notices of progress, or the task that gives them.
        self._progress: asyncio.TimerHandle | asyncio.Task[None] | None = None

    async def run(self) -> None:
        """Serve until the call is cancelled, or end it with an error. A client that closes its side
        of the stream still gets its events."""
        self._hub.join(self)
        try:
            await self._duplex.run(self._read_requests, self._write_answers)
        finally:
            self._leave()

    # ------------------------------------------------------------ what the hub calls

    def has_room(self) -> bool:
        return (
            self._outbox_bytes < self._limits.watch_outbox_bytes
            and len(self._outbox) < self._limits.watch_outbox_entries
        )

    def put_answer(self, watcher: Watcher, answer: Answer | bytes) -> None:
        """Queue events for one of this stream's watchers."""
        watcher.quiet = False
        if isinstance(answer, bytes):
            if self._outbox or self._end is not None or not self._stream.send_now(answer):
                self._queue(answer, len(answer))
            return
        if self._outbox and self._loading_early is None:
            self._loading_early = asyncio.create_task(self._load_early())
        if self._fresh is not None:
            self._fresh.append(answer)
        elif self._pipeline.has_room:
            self._fresh = [answer]
            self._begin(partial(self._load_fresh, self._fresh), answer.size)
        self._queue(answer, answer.size)

    def fall_behind(self, watcher: Watcher) -> None:
        """A watcher the hub had no room for; it is out of the hub's index, its position is set."""
        self._behind[watcher] = None
        self._duplex.wake()

    def lose_synced(self, position: int) -> None:
        """The hub has let go of all watchers; they need what comes from `position` on."""
        synced = [watcher for watcher in self._watchers.values() if watcher not in self._behind]
        for watcher in synced:
            watcher.position = max(watcher.position, position)
        if synced:
            self._behind.update(dict.fromkeys(synced))
            self._duplex.wake()

    def end(self, error: GrpcError) -> None:
        self._end = error
        self._duplex.wake()

    def count(self) -> Watchers:
        return Watchers(len(self._watchers), len(self._behind))

    # ------------------------------------------------------------ requests

    async def _read_requests(self) -> None:
        self._stream.on_request = self._serve_now
        while (request := await self._stream.receive()) is not None:
            assert isinstance(request, pb.WatchRequest)
            # A client that asks without reading the answers must wait. No deadline of its own: the
            # layer below ends a stream whose reader has stopped.
            await self._room.wait()
            denied = None
            if self._access.gate.accounts.enabled and request.HasField("create_request"):
                denied = await self._why_denied(request.create_request)
            self._serve(request, denied)

    def _serve_now(self, request: pb.WatchRequest) -> bool:
        """Serve a request, unless it has to wait."""
        if not self._room.is_set():
            return False
        if self._access.gate.accounts.enabled and request.HasField("create_request"):
            check = partial(_may_watch, request.create_request)
            if not self._access.passes(self._stream, check):
                return False
        self._serve(request, None)
        return True

    def _serve(self, request: pb.WatchRequest, denied: str | None) -> None:
        match request.WhichOneof("request_union"):
            case "create_request":
                self._create(request.create_request, denied)
            case "cancel_request":
                self._cancel(request.cancel_request.watch_id)
            case "progress_request":
                if self._watchers and not (self._behind or self._has_later_start()):
                    self._report_progress(_NO_WATCH_ID)
            case _:
                pass  # etcd ignores an empty request

    async def _why_denied(self, request: pb.WatchCreateRequest) -> str | None:
        """The status that would refuse its caller a read of the same keys, as Go prints it. If that
        cannot be known now, the stream ends: clients come back then, but give up a refused watch.
        """
        try:
            await self._access.demand(self._stream, partial(_may_watch, request))
        except GrpcError as error:
            if error.code not in _CODES:
                raise
            return f"rpc error: code = {_CODES[error.code]} desc = {error.message}"
        return None

    def _create(self, request: pb.WatchCreateRequest, denied: str | None) -> None:
        watcher = Watcher(self, request.watch_id, request, self._limits)
        refused = self._why_not(watcher, denied)
        if refused is not None:
            self._answer(
                pb.WatchResponse(
                    watch_id=_NO_WATCH_ID, created=True, canceled=True, cancel_reason=refused
                )
            )
            return
        if not watcher.id:
            self._give_id(watcher)
        self._watchers[watcher.id] = watcher
        revision = self._backend.revision
        self._tell(self._headers.encoded(revision) + watcher.id_field + _CREATED)
        if not watcher.start_asked:
            watcher.position = revision + 1
        elif watcher.start_asked > self._latest_start:
            self._latest_start = watcher.start_asked
        if watcher.position > self._hub.dispatched:
            self._hub.add(watcher)
        else:
            self.fall_behind(watcher)
        if watcher.progress_notify and self._progress is None:
            self._arm_progress_timer()

    def _why_not(self, watcher: Watcher, denied: str | None) -> str | None:
        """The reason to refuse a watcher."""
        if watcher.start_asked < 0:
            _, text = Refusal.COMPACTED.value
            return str(text)
        if denied is not None:
            return denied
        key, end = watcher.span
        if end and key >= end:
            return WATCH_EMPTY_RANGE
        if watcher.id and (watcher.id in self._watchers or watcher.id in self._ended):
            return WATCH_DUPLICATE_ID
        return None

    def _give_id(self, watcher: Watcher) -> None:
        id_ = self._next_id
        while id_ in self._watchers or id_ in self._ended:
            id_ += 1
        watcher.id, watcher.id_field, self._next_id = id_, watch_id_field(id_), id_ + 1

    def _cancel(self, watch_id: int) -> None:
        if watch_id in self._watchers:
            watcher = self._watchers[watch_id]
            self._remove(watcher)
            id_field = watcher.id_field
        elif watch_id in self._ended:
            self._ended.remove(watch_id)
            id_field = watch_id_field(watch_id)
        else:
            return
        self._tell(self._headers.now() + id_field + _CANCELED)

    def _remove(self, watcher: Watcher) -> None:
        del self._watchers[watcher.id]
        if watcher in self._behind:
            del self._behind[watcher]
        else:
            self._hub.discard(watcher)

    def _answer(self, response: pb.WatchResponse, revision: int | None = None) -> None:
        header = self._hub.header_at(self._backend.revision if revision is None else revision)
        self._tell(header + response.SerializeToString())

    # ------------------------------------------------------------ progress

    def _report_progress(self, watch_id: int) -> None:
        """Say that all events up to the header's revision were sent: never for a watcher that is
        behind, or that begins later."""
        if not self._hub.is_busy:
            self._answer(pb.WatchResponse(watch_id=watch_id), self._hub.dispatched)

    def _has_later_start(self) -> bool:
        revision = self._hub.dispatched
        return revision < self._latest_start and any(
            revision < watcher.start_asked for watcher in self._watchers.values()
        )

    def _arm_progress_timer(self) -> None:
        jitter = self._limits.watch_progress_jitter
        delay = self._limits.watch_progress_notify_interval
        delay *= 1 + random.uniform(-jitter, jitter)
        self._progress = asyncio.get_running_loop().call_later(delay, self._tick)

    def _tick(self) -> None:
        self._progress = asyncio.create_task(self._notify_quiet())

    async def _notify_quiet(self) -> None:
        """It waits for room: else the same watchers would go without a notice each time."""
        for place, watcher in enumerate(tuple(self._watchers.values()), 1):
            if not place % _NOTICES_PER_STEP:
                await others_first()
            if not watcher.progress_notify:
                continue
            await self._room.wait()
            is_synced = self._watchers.get(watcher.id) is watcher and watcher not in self._behind
            if watcher.quiet and is_synced and watcher.start_asked <= self._hub.dispatched:
                self._report_progress(watcher.id)
            watcher.quiet = True
        self._arm_progress_timer()

    # ------------------------------------------------------------ answers

    def _tell(self, notice: bytes) -> None:
        """An answer without events."""
        if self._outbox or self._end is not None or not self._stream.send_now(notice):
            self._queue(notice, 0)

    def _queue(self, entry: _Entry, size: int) -> None:
        self._outbox.append((entry, size))
        self._outbox_bytes += size
        if not self.has_room():
            self._room.clear()
        self._duplex.wake()

    async def _write_answers(self) -> None:
        while True:
            if self._end is not None:
                raise self._end
            if self._outbox:
                if self._behind:
                    await self._catch_up_ahead()
                await self._send(*self._outbox[0])
            elif self._behind:
                await self._catch_up()
                if self._outbox:
                    await admission.wait()  # many streams may have been given much at once
            else:
                await self._duplex.rest()

    async def _send(self, entry: _Entry, size: int) -> None:
        """Send the outbox's first entry; it leaves the outbox only when it was sent."""
        try:
            messages = [entry] if isinstance(entry, bytes) else await self._messages(entry)
        except BackendFailure as failure:
            raise translate(failure) from failure
        for message in messages:
            await self._stream.send(message)
        self._outbox.popleft()
        self._outbox_bytes -= size
        if self.has_room():
            self._room.set()

    async def _messages(self, entry: Answer | None) -> list[bytes]:
        if entry is None:
            return await self._pipeline.take()
        if self._one_by_one:
            self._one_by_one -= 1
        elif len(self._outbox) > 1 and entry.missing():
            await self._load_ahead()
        return await entry.encode(self._backend)

    def _begin(self, work: Work[list[bytes]], size: int) -> None:
        self._pipeline.begin(work, size)
        self._queue(None, 0)  # the pipeline bounds its bytes

    async def _load_fresh(self, fresh: list[Answer]) -> list[bytes]:
        """Their values do not wait for those under way. The answers follow in the outbox."""
        self._fresh = None
        if len(fresh) > _FEW_ANSWERS:
            await others_first()
        answers = of_one_step(fresh, self._limits.watch_catch_up_bytes)
        with suppress(*BackendFailure):  # it comes again, when the events before it are sent
            await encode_all(missing_of(answers), self._backend)
        return []

    async def _encode(self, answer: Answer) -> list[bytes]:
        await others_first()  # many streams may have been given one at once
        return await answer.encode(self._backend)

    async def _catch_up_ahead(self) -> None:
        """Queue more pieces of history, as long as their values are asked for at once."""
        queued = 0
        while len(self._outbox) > queued and self._pipeline.has_room and self.has_room():
            queued = len(self._outbox)
            if self._outbox[-1][0] is None:
                with suppress(GrpcError):  # it comes again, when the events before it are sent
                    await self._catch_up(may_wait=False)

    async def _load_ahead(self) -> None:
        """Load the values of the first answers together. One after the other, a stream would get
        one event for each round trip to another member, however many come meanwhile."""
        # Many streams may be in the same state, and go on in the same turn.
        is_much = len(self._outbox) > _FEW_ANSWERS
        if is_much:
            await admission.wait()
        answers = of_one_step(self._queued(), self._limits.watch_catch_up_bytes)
        if len(answers) < 2:
            return
        try:
            await encode_all(missing_of(answers), self._backend)
        except BackendFailure:
            self._one_by_one = len(answers) - 1  # the events before that value are still sent
        if is_much:
            await admission.wait()

    async def _load_early(self) -> None:
        """What waits for a slow client may be compacted meanwhile. The outbox counts its bytes in
        any case; to have all members keep them would let that client fill their disks."""
        while self._outbox:
            await asyncio.sleep(QUEUED_SECONDS)
            await others_first()
            with suppress(*BackendFailure):  # it comes again, when the events before it are sent
                await encode_in_steps(missing_of(self._queued(first=1)), self._backend)
        self._loading_early = None

    def _queued(self, first: int = 0) -> Iterator[Answer]:
        return (each for each, _ in islice(self._outbox, first, None) if isinstance(each, Answer))

    async def _catch_up(self, *, may_wait: bool = True) -> None:
        """Queue the next piece of history for the first of those behind; who has all of it becomes
        synced."""
        due = self._drop_compacted(list(islice(self._behind, WATCHERS_MAX)))
        if not due:
            if self._behind:
                await others_first()
            return
        watchers = self._sweep.choose(due, self._hub.dispatched)
        try:
            await self._reader.read(watchers, partial(self._take, watchers))
        except Compacted:
            return  # meanwhile: next time they are told
        except BackendFailure as failure:
            if not (may_wait and isinstance(failure, Unavailable)):
                raise translate(failure) from failure
            await self._wait_for_state()
            await self._catch_up(may_wait=False)

    def _take(self, watchers: list[Watcher], piece: Piece) -> None:
        """Without a pause (see `hub`), and beside other streams: the answers are made later."""
        self._sweep.passed(piece.reached)
        # Not the newest revision: some clients resume behind the header's, not the last event's.
        header = self._hub.header_at(piece.reached)
        for watcher in watchers:
            if watcher not in self._behind:
                continue  # it was cancelled
            if watcher in piece.events:
                answer = watcher.answer(header, piece.events[watcher], piece.sizes[watcher])
                self._put_history(watcher, answer)
            watcher.position = max(watcher.position, piece.reached + 1)
            if watcher.position > self._hub.dispatched:
                del self._behind[watcher]
                self._hub.add(watcher)
            elif self._sweep.is_over:  # it may never catch up: those that wait come first now
                self._behind[watcher] = self._behind.pop(watcher)

    def _put_history(self, watcher: Watcher, answer: Answer) -> None:
        if self._pipeline.has_room and answer.size <= self._limits.watch_outbox_bytes:
            watcher.quiet = False
            self._begin(partial(self._encode, answer), answer.size)
        else:
            self.put_answer(watcher, answer)

    async def _wait_for_state(self) -> None:
        """It is not proven after a start, or was just replaced. Go's client would give its watchers
        up if it were told `no leader`; after a timeout it goes on, elsewhere if it can."""
        try:
            await self._backend.barrier()
        except NotForLearner:  # nor would it go on after that
            raise translate(RequestTimedOut()) from None
        except BackendFailure as failure:
            raise translate(failure) from failure

    def _drop_compacted(self, watchers: list[Watcher]) -> list[Watcher]:
        """End those whose events are gone; the others."""
        compacted = self._backend.compact_revision
        for watcher in watchers:
            if watcher.position < compacted:
                self._remove(watcher)
                self._ended.add(watcher.id)
                self._answer(
                    pb.WatchResponse(
                        watch_id=watcher.id, canceled=True, compact_revision=compacted
                    ),
                    revision=0,
                )
        return [watcher for watcher in watchers if watcher.position >= compacted]

    def _leave(self) -> None:
        self._hub.leave(self)
        if self._progress is not None:
            self._progress.cancel()
            self._progress = None
        self._hub.discard_all(self._watchers.values())
        self._watchers, self._behind = {}, {}
        if self._loading_early is not None:
            self._loading_early.cancel()
        self._outbox.clear()
        self._pipeline.close()


def _may_watch(request: pb.WatchCreateRequest, guard: Guard, caller: Caller) -> None:
    guard.check(Range(request.key or b"\0", request.range_end), caller)
