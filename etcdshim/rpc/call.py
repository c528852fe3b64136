"""What a service sees of a call: its metadata and deadline, and for streams both directions."""

import asyncio
from collections import deque
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass
from math import inf
from typing import Any, Protocol

from google.protobuf.message import DecodeError, Message

from etcdshim.http2.outgoing import Outgoing
from etcdshim.http2.stream import Sink
from etcdshim.rpc.wire import (
    CANCELLED,
    DEADLINE_EXCEEDED,
    INTERNAL,
    FrameReader,
    GrpcError,
    Receive,
    Send,
    frame,
    frame_head,
)

# A message is handed to the server in parts of this many bytes, so that a slow but moving reader is
# seen to move: the stall clock restarts with each part.
PART_BYTES = 256 * 1024
# Requests parsed ahead of the handler; beyond, HTTP/2 flow control holds the client back.
_REQUESTS_AHEAD_MAX = 8
# Requests of a stream that are served as they come before others have their turn: a millisecond or
# two.
_AT_ONCE_MAX = 64


@dataclass(frozen=True, slots=True)
class GrpcLimits:
    """Bounds of one server. Sizes in bytes, times in seconds."""

    max_request_bytes: int = 1572864 + 512 * 1024  # etcd's request limit and its allowance for gRPC
    stall_timeout: float = 30.0  # a stream whose reader takes nothing for this long is cut
    # How a stalled stream is cut. True: it is abandoned half-way, so that the server resets it (the
    # client sees INTERNAL, which etcd clients resume from, and the unread bytes are dropped at
    # once). False: status UNAVAILABLE, which the client sees once it has read what is before it.
    reset_stalled: bool = True
    slow_after: float = 0.1  # a unary call this old is also watched for its client's departure


class Call:
    """One RPC as its handler sees it."""

    # One request header, its name in lower case: what `metadata` has, without decoding all.
    header: Callable[[bytes], bytes | None]

    # Of the client's certificate, as --client-cert-auth has checked it; empty without.
    common_name = ""

    transit_seconds = 0.0  # from its head to the end of its request, if it has a deadline

    @property
    def outgoing(self) -> Outgoing | None:
        """Where its answer will wait until the client takes it, if that is known."""
        return None

    # The rest belongs to the layer, not to handlers.
    count = 1  # of the calls that it stands for
    timed_from = 0.0  # by `perf_counter`, until its duration is told; 0: it is not timed
    task: asyncio.Task[Any]  # runs the handler
    end: GrpcError | None = None  # why the layer stopped the handler
    bucket: set[Call] | None = None  # this call's place in the overseer
    departures: Receive | None = None  # tells of the client's departure, if that has to be asked
    watcher: asyncio.Task[None] | None = None  # waits for it
    _metadata: Mapping[str, str] | None = None

    def __init__(
        self,
        path: str,
        headers: Mapping[bytes, bytes],
        deadline: float | None,
        loop: asyncio.AbstractEventLoop,
    ) -> None:
        self.path = path
        self.deadline = deadline  # loop.time() at which the client gives up
        self.header = headers.get
        self._headers = headers
        task = asyncio.current_task(loop)
        assert task is not None, "calls run in tasks"
        self.task = task

    @property
    def metadata(self) -> Mapping[str, str]:
        """Request headers, names in lower case; the first value where a name is repeated.

        Values are UTF-8; bytes that are not appear as surrogate escapes (U+DC80 to U+DCFF).
        """
        if self._metadata is None:
            self._metadata = {
                name.decode("latin-1"): value.decode("utf-8", "surrogateescape")
                for name, value in self._headers.items()
            }
        return self._metadata

    def seconds_left(self) -> float:
        """Until the client gives up."""
        return inf if self.deadline is None else self.deadline - asyncio.get_running_loop().time()

    def stop(self, end: GrpcError) -> None:
        """Cancel the handler; the call will end with `end`. The first reason given stands."""
        if self.end is None:
            self.end = end
            self.task.cancel()

    def expire(self) -> None:
        self.stop(GrpcError(DEADLINE_EXCEEDED, "context deadline exceeded"))

    def depart(self) -> None:
        """The client is gone: nobody will read the status."""
        self.stop(GrpcError(CANCELLED, "context canceled"))


class Direct(Protocol):
    """What our own server offers a stream besides ASGI (`etcdshim.http2.stream.HttpStream`)."""

    def divert(self, sink: Sink | None) -> None: ...

    def write_message(self, message: bytes) -> bool: ...


class Stream(Call):
    """A streaming RPC. `receive` is for one task at a time, `send` for any number of them.

    A handler that has set `on_request` is given requests there as they come, while one of its tasks
    waits in `receive` for the next: no task is woken for them. It answers False for one that it
    cannot serve without waiting; that and later ones come from `receive`.
    """

    def __init__(
        self,
        path: str,
        headers: Mapping[bytes, bytes],
        deadline: float | None,
        loop: asyncio.AbstractEventLoop,
        *,
        request: type[Message],
        reader: FrameReader,
        send: Send,
        direct: Direct | None = None,
    ) -> None:
        super().__init__(path, headers, deadline, loop)
        self.end = None  # is read for each message: quicker here than from the class
        self._request = request
        self._reader = reader
        self._send = send
        self._direct = direct
        self._source: tuple[Receive, asyncio.TaskGroup] | None = None  # until it is pumped
        self._pumping: asyncio.Task[None] | None = None
        self.on_request: Callable[[Any], bool] | None = None
        self._lock = asyncio.Lock()
        self._requests: deque[Message] = deque()  # at most _REQUESTS_AHEAD_MAX
        # True: half-closed; an error: a request was bad, or `on_request` failed.
        self._ended: Exception | bool = False
        self._waiter: asyncio.Future[None] | None = None  # receive() waiting for a request
        self._room: asyncio.Future[None] | None = None  # pump() waiting for receive()
        self._at_once = 0  # requests given to `on_request` since others had their turn
        self.received = self.sent = 0  # messages
        self.begun = 0  # parts handed to the server, but for those of `send_now`
        self.done = 0  # parts it took, <= begun
        self.stalled = False  # whether the overseer stopped it
        self.seen = 0  # done when the overseer last looked
        self.still = 0  # looks in a row that found the same part waiting

    async def receive(self) -> Message | None:
        """The next request, or None once the client half-closed. Raises GrpcError on a bad one."""
        while not self._requests:
            if isinstance(self._ended, Exception):
                raise self._ended
            if self._ended:
                return None
            self._waiter = asyncio.get_running_loop().create_future()
            await self._waiter
        _wake(self._room)
        return self._requests.popleft()

    async def send(self, message: Message | InParts | bytes) -> None:
        """Send one response; bytes are a message already serialized.

        Waits while the client's window is full. Raises GrpcError when the call is over.
        """
        self.sent += 1
        if isinstance(message, InParts):
            body = b"".join([frame_head(sum(map(len, message.parts))), *message.parts])
        else:
            body = frame(message if isinstance(message, bytes) else message.SerializeToString())
        if len(body) <= PART_BYTES and not self._lock.locked():
            await self._put(body)
            return
        whole = body if self._direct is None else memoryview(body)  # ASGI knows bytes only
        async with self._lock:  # parts of two messages must not mix
            for start in range(0, len(body), PART_BYTES):
                await self._put(whole[start : start + PART_BYTES])

    def send_now(self, message: bytes) -> bool:
        """Send one response, serialized, if nothing has to wait for that; whether it was sent."""
        if self._direct is None or self.end is not None or self.begun != self.done:
            return False  # not past what is being sent
        if not self._direct.write_message(message):
            return False
        self.sent += 1
        return True

    def listen(self, receive: Receive, tasks: asyncio.TaskGroup) -> None:
        """Take requests, and notice the client's departure. On our own server that needs a task
        only once requests come faster than they are served."""
        self._source = receive, tasks
        if self._direct is None:
            self._start_pump()
        else:
            self._direct.divert(self)

    def let_go(self) -> None:
        """The handler has ended: server, stream and handler know each other no longer, so that no
        collection is needed to free them."""
        self.on_request = self._source = None
        if self._pumping is not None:
            self._pumping.cancel()
            self._pumping = None
        if self._direct is not None:
            self._direct.divert(None)
            self._direct = None

    async def _put(self, body: bytes | memoryview) -> None:
        if self.end is not None:
            raise self.end
        self.begun += 1
        try:
            await self._send({"type": "http.response.body", "body": body, "more_body": True})
        except OSError:  # how ASGI servers say that the client has left
            self.depart()
            raise GrpcError(CANCELLED, "context canceled") from None
        finally:
            self.done += 1

    def _start_pump(self) -> None:
        if self._source is not None:
            (receive, tasks), self._source = self._source, None
            self._pumping = tasks.create_task(self.pump(receive))

    async def pump(self, receive: Receive) -> None:
        """Parse requests as they come and stop the handler when the client leaves."""
        while (event := await receive())["type"] == "http.request":
            if self._ended:
                continue  # only the departure is of interest now
            try:
                await self._accept(event.get("body", b""))
                if not event.get("more_body", False):
                    self._half_close()
            except GrpcError as error:
                self._fail(error)
        self.depart()

    def take(self, body: bytes, ends: bool) -> bool:
        """As `pump`, for a part that comes while that is idle; False if it has to go on."""
        if self._ended:
            return True  # only the departure is of interest now
        try:
            whole = payload = self._reader.whole(body)
            if payload is None:
                self._reader.feed(body)
                payload = self._reader.next_message()
            while payload is not None:
                self._add(payload)
                if len(self._requests) >= _REQUESTS_AHEAD_MAX or self._at_once >= _AT_ONCE_MAX:
                    self._start_pump()
                    return False
                payload = self._reader.next_message() if whole is None else None
            if ends:
                self._half_close()
        except GrpcError as error:
            self._fail(error)
        return True

    async def _accept(self, body: bytes) -> None:
        self._reader.feed(body)
        await self._let_others_go_on()
        while (payload := self._reader.next_message()) is not None:
            while len(self._requests) >= _REQUESTS_AHEAD_MAX:
                self._room = asyncio.get_running_loop().create_future()
                await self._room
            self._add(payload)
            await self._let_others_go_on()

    async def _let_others_go_on(self) -> None:
        if self._at_once >= _AT_ONCE_MAX:
            self._at_once = 0
            await asyncio.sleep(0)

    def _add(self, payload: bytes) -> None:
        self.received += 1
        request = parse(self._request, payload, _STREAM_PARSE_ERROR)
        waits = self._waiter is not None and not self._waiter.done()
        if waits and self.on_request is not None:
            try:
                if self.on_request(request):
                    self._at_once += 1
                    return
            except Exception as failure:  # a supervisor: the handler finds it in `receive`
                self._fail(failure)
                return
        self._requests.append(request)
        _wake(self._waiter)

    def _fail(self, error: Exception) -> None:
        self._ended = error
        _wake(self._waiter)

    def _half_close(self) -> None:
        if not self._reader.empty:
            raise GrpcError(INTERNAL, "unexpected EOF")
        self._ended = True
        _wake(self._waiter)


_STREAM_PARSE_ERROR = "grpc: failed to unmarshal the received message"


class Request(Protocol):
    """What makes a request of a message's bytes: a protobuf class, or something like one."""

    def FromString(self, payload: bytes, /) -> Any: ...  # noqa: N802 (protobuf's name)


def parse(request: Request, payload: bytes, complaint: str) -> Any:
    """Decode one request; `complaint` begins the status text if that fails. Raises GrpcError."""
    try:
        return request.FromString(payload)
    except DecodeError as error:
        raise GrpcError(INTERNAL, f"{complaint}: {error}") from error


def _wake(waiter: asyncio.Future[None] | None) -> None:
    if waiter is not None and not waiter.done():
        waiter.set_result(None)


class InParts:
    """An answer that may be long. Its parts are sent as they are: to join hundreds of MiB would
    hold up everybody else."""

    __slots__ = ("parts",)

    def __init__(self, first: bytes) -> None:
        self.parts = [first]

    def SerializeToString(self) -> bytes:  # noqa: N802 (as messages have it)
        return b"".join(self.parts)


class Reply(Protocol):
    """What a unary handler returns: mostly a message."""

    def SerializeToString(self) -> bytes: ...  # noqa: N802 (as messages have it)


@dataclass(frozen=True, slots=True)
class Unary:
    """A method with one request and one response."""

    request: Request
    handler: Callable[[Any, Call], Awaitable[Reply]]
    # Takes calls whose request is plain, without the handler: see `etcdshim.rpc.unary.UnaryCall`.
    plain: Callable[[Any], bool] | None = None
    burst: Callable[[Any], bool] | None = None  # takes many of them: see `etcdshim.rpc.burst`


@dataclass(frozen=True, slots=True)
class Streaming:
    """A method that streams in either direction or both."""

    request: type[Message]
    handler: Callable[[Stream], Awaitable[None]]
    # Serves a stream's first request without the handler (`etcdshim.rpc.prelude`): gives its
    # answer, at once or later, or None. The handler may get that request as well.
    first: Callable[[Any, Call, Callable[[bytes | None], None]], None] | None = None


Routes = Mapping[str, Unary | Streaming]  # by path: "/etcdserverpb.KV/Put"
