"""Unary gRPC calls without ASGI: what the HTTP/2 server hands over whole, and wants answered.

The hot path of every service. A handler's coroutine is run here, not in a task: up to its first
wait at once, and on from there when the future it waits for is done. A handler must therefore
only await futures (no asyncio.timeout, no task groups); its deadline is the overseer's business.
Requests that are plain, which nearly all are, need no handler: see `UnaryCall`.
"""

import asyncio
from collections.abc import Callable, Coroutine, Mapping, Sequence
from time import perf_counter
from traceback import clear_frames
from typing import TYPE_CHECKING, Any

from etcdshim.http2.frames import INTERNAL_ERROR
from etcdshim.rpc.call import Call, InParts, Reply, Unary, parse
from etcdshim.rpc.internal_errors import UNHEALTHY, report
from etcdshim.rpc.wire import (
    INTERNAL,
    PREFIX_BYTES,
    UNAVAILABLE,
    FrameReader,
    GrpcError,
    frame,
    frame_head,
    parse_timeout,
    status_fields,
    unpack_prefix,
)

if TYPE_CHECKING:
    from etcdshim.http2.connection import Connection
    from etcdshim.http2.head import Head
    from etcdshim.http2.outgoing import Outgoing
    from etcdshim.rpc.asgi import GrpcApp

JOINED_BYTES_MAX = 64 * 1024  # of an answer; a longer one is sent in parts, without a copy
type Answer = bytes | list[bytes]  # framed; a long one in parts
# Or a coroutine that makes it; or None, if the call was given to the backend once more.
type Answering = Answer | Coroutine[Any, Any, Answer] | None
type Answerer = Callable[[UnaryCall, Any], Answering]
PARSE_ERROR = "grpc: error unmarshalling request"
NO_REQUEST = "cardinality violation: received no request message from non-client-streaming RPC"
TWO_REQUESTS = (
    "cardinality violation: received multiple request messages for non-client-streaming RPC"
)


async def respond(route: Unary, message: bytes, call: Call) -> Answer:
    """A call's answer. Raises as the handler does, and GrpcError."""
    request = parse(route.request, message, PARSE_ERROR)
    return framed(await route.handler(request, call))


def framed(reply: Reply) -> Answer:
    if isinstance(reply, InParts):
        size = sum(map(len, reply.parts))
        if size > JOINED_BYTES_MAX:
            return [frame_head(size), *reply.parts]
    return frame(reply.SerializeToString())


class UnaryCall(Call):
    """A call being served, and where its answer goes.

    Either a coroutine answers it, which is run here. Or its request is plain: then the service has
    set `answer` and given the call itself to the backend, which says what the request has come to
    as if the call were a future. There is no other object for it, and no turn of the event loop.
    """

    # Makes a framed answer of the call and what the backend says: a result, or an exception, which
    # is to be raised.
    answer: Answerer
    message = b""  # that was received, if it was sent as usual; a large one is in parts:
    rest: Sequence[bytes] = ()  # what follows

    _handler: Coroutine[Any, Any, Answer] | None = None
    _waits_for: Any = None
    _is_yielding = False  # it waits for nothing but the loop's next turn
    _is_over = False

    def __init__(
        self, calls: UnaryCalls, path: str, head: Head, connection: Any, stream: int
    ) -> None:
        self.path = path
        self.deadline = None
        self._head = head
        self.header = head.headers.get
        self.common_name = connection.common_name
        self._headers = head.headers
        self._calls = calls
        self._connection: Connection | _Gone = connection
        self._stream = stream
        if calls.durations is not None:
            self.timed_from = perf_counter()

    def serve(self, route: Unary, body: Sequence[bytes]) -> bool:
        """Answer, or begin to; whether the call goes on."""
        calls = self._calls
        try:
            if (timeout := self._head.timeout) is not None:
                begun = calls.loop.time()
                if since := self._head.since:
                    self.transit_seconds, begun = begun - since, since
                self.deadline = begun + parse_timeout(timeout)
            if not calls.is_one_message(body):
                message = calls.unusual_message(body, self._headers)
            else:
                self.message = body[0][PREFIX_BYTES:]
                if len(body) > 1:
                    self.rest = body[1:]
                plain = route.plain
                if plain is not None and (plain(self) or (self._join() and plain(self))):
                    if self._is_over and self._handler is None:
                        return False
                    calls.overseer.enter(self)
                    return True
                self._join()
                message = self.message
        except Exception as failure:  # a supervisor, as that of the handler
            self._is_over = True
            self._refuse(status_of(self, failure))
            return False
        self._handler = respond(route, message, self)
        if not self._step():
            return False
        calls.overseer.enter(self)
        return True

    def _join(self) -> bool:
        """Make one message of its parts; whether there were several."""
        if not self.rest:
            return False
        self.message, self.rest = b"".join((self.message, *self.rest)), ()
        return True

    @property
    def outgoing(self) -> Outgoing | None:
        return getattr(self._connection, "out", None)  # a gateway's call has no such connection

    @property
    def is_open(self) -> bool:
        """Whether a plain call is still to be answered."""
        return self.bucket is not None and self in self.bucket

    # What the backend calls.

    def done(self) -> bool:
        """Whether nobody waits for an answer any more."""
        return self._is_over

    def set_result(self, result: Any, /) -> None:
        """Answer a plain request."""
        self._is_over = True
        try:
            answer = self.answer(self, result)
        except Exception as failure:  # a supervisor, as that of the handler
            self._refuse(status_of(self, failure))
        else:
            if isinstance(answer, bytes):
                self._connection.answer(self._stream, answer)
            elif isinstance(answer, list):
                self._connection.answer_in_parts(self._stream, answer)
            elif answer is None:
                self._is_over = False
                return
            else:
                self._handler = answer
                self._calls.loop.call_soon(self._wake, None)  # not now: the backend is at work
                return
        self._calls.overseer.leave(self)

    set_exception = set_result

    # The handler.

    def _step(self) -> bool:
        """Run the handler to its next wait or its end; whether it waits."""
        handler = self._handler
        assert handler is not None
        try:
            if self._is_yielding and self.end is not None:
                future = handler.throw(asyncio.CancelledError())
            else:
                future = handler.send(None)
        except StopIteration as end:
            if isinstance(end.value, list):
                self._connection.answer_in_parts(self._stream, end.value)
            else:
                self._connection.answer(self._stream, end.value)
            return False
        except asyncio.CancelledError:
            self._cancelled()
            return False
        except Exception as failure:  # the supervisor of unary handlers
            self._refuse(status_of(self, failure))
            return False
        self._is_yielding = future is None
        if future is None:  # asyncio.sleep(0): let others go first
            self._calls.loop.call_soon(self._wake, None)
            return True
        future._asyncio_future_blocking = False  # how tasks say that they have taken it over
        future.add_done_callback(self._wake)
        self._waits_for = future
        if self.end is not None:  # stopped while the future before this one was already done
            future.cancel()
        return True

    def _wake(self, _future: Any) -> None:
        if not self._step():
            self._calls.overseer.leave(self)

    # Whoever ends it early.

    def stop(self, end: GrpcError) -> None:
        """Cancel the handler; the call will end with `end`. The first reason given stands."""
        if self.end is None:
            self.end = end
            self._cancel()

    def depart(self) -> None:
        """The client is gone: nobody will read the answer."""
        self._connection = _GONE
        super().depart()

    def abandon(self) -> None:
        """The server stops: the stream is reset."""
        self._cancel()

    def _cancel(self) -> None:
        if self._waits_for is not None:
            self._waits_for.cancel()
        elif not self._is_over and self._handler is None:  # the backend will find nobody waiting
            self._is_over = True
            self._calls.overseer.leave(self)
            self._cancelled()

    def _cancelled(self) -> None:
        if self.end is not None:
            self._refuse(self.end)
        else:  # not this layer's doing: the server or the node stops
            self._connection.cut(self._stream, INTERNAL_ERROR)

    def _refuse(self, error: GrpcError) -> None:
        self._calls.counts.failed[self.path, error.code] += 1
        self._connection.refuse(self._stream, status_fields(error.code, error.message))


class _Gone:
    """Where the answers of those go whose clients have left."""

    def answer(self, stream: int, body: bytes) -> None:
        pass

    def answer_in_parts(self, stream: int, parts: list[bytes]) -> None:
        pass

    def refuse(self, stream: int, fields: list[tuple[bytes, bytes]]) -> None:
        pass

    def cut(self, stream: int, code: int) -> None:
        pass


_GONE = _Gone()


class UnaryCalls:
    """Serves the unary routes of an application (`etcdshim.http2.connection.Calls`)."""

    def __init__(self, app: GrpcApp) -> None:
        self._limit = app.limits.max_request_bytes
        self._routes = {
            path.encode("latin-1"): (path, route)
            for path, route in app.routes.items()
            if isinstance(route, Unary)
        }
        self.loop = asyncio.get_running_loop()
        self.overseer = app.overseer
        self.counts = app.counts
        self.durations = app.overseer.durations

    def route(self, head: Head) -> Any:
        """Path and route of a call, if it is a unary one that can be served here."""
        path, route = self._routes.get(head.path, ("", None))
        if route is None or not is_call(head):
            return None
        return path, route

    def begin(
        self, head: Head, body: list[bytes], connection: Connection, stream: int
    ) -> UnaryCall | None:
        path, route = head.route
        call = UnaryCall(self, path, head, connection, stream)
        self.counts.started[path] += 1
        if call.serve(route, body):
            return call
        if call.timed_from:
            self.overseer.tell_duration(call)
        return None

    def is_too_large(self, head: Head, first: bytes) -> bool:  # noqa: ARG002
        """Whether the message announced by the body's first bytes is over the limit."""
        return len(first) >= PREFIX_BYTES and unpack_prefix(first)[1] > self._limit

    def is_one_message(self, body: Sequence[bytes]) -> bool:
        """Whether this is just a message, as it nearly always is; else see `unusual_message`."""
        if not body or len(body[0]) < PREFIX_BYTES:
            return False
        flags, size = unpack_prefix(body[0])
        received = len(body[0]) if len(body) == 1 else sum(map(len, body))
        return not flags and size <= self._limit and size == received - PREFIX_BYTES

    def unusual_message(self, body: Sequence[bytes], headers: Mapping[bytes, bytes]) -> bytes:
        """One that is compressed, too large, cut oddly, or not alone. Raises GrpcError."""
        reader = FrameReader(self._limit, headers.get(b"grpc-encoding", b"").decode("latin-1"))
        for part in body:
            reader.feed(part)
        return only_message(reader.next_message(), reader)


def only_message(message: bytes | None, reader: FrameReader) -> bytes:
    """The message that `reader` has given, if it is the only one of its request, and whole. Raises
    GrpcError."""
    if message is None:
        raise GrpcError(INTERNAL, NO_REQUEST if reader.empty else "unexpected EOF")
    if not reader.empty:
        raise GrpcError(INTERNAL, TWO_REQUESTS)
    return message


def is_call(head: Head) -> bool:
    """Whether a request comes as gRPC wants it."""
    return head.method == b"POST" and is_grpc(head.headers.get(b"content-type", b""))


def is_grpc(content_type: bytes) -> bool:
    """application/grpc, with or without a subtype or parameters; not application/grpc-web."""
    return content_type.startswith(b"application/grpc") and content_type[16:17] in (b"", b"+", b";")


def status_of(call: Call, failure: Exception) -> GrpcError:
    """The status a handler's exception means. One that the handler did not choose is a breakdown:
    its words are for the log only. The exception ends here, and has no traceback afterwards."""
    status = call.end  # what a handler raises while it is being stopped says nothing new
    if status is None:
        status = _first_status(failure)
        if status is None:
            report(f"path={call.path}", failure)
            status = GrpcError(UNAVAILABLE, UNHEALTHY)
        status = status.told_to(call.header)
    _let_go(failure)
    return status


def _let_go(failure: BaseException) -> None:
    """Its frames have the request and the answers, and mostly something that knows the exception.
    Only a collection would free them, which comes by the number of objects, not by their size."""
    if isinstance(failure, BaseExceptionGroup):
        for each in failure.exceptions:
            _let_go(each)
    cause = failure.__cause__ or failure.__context__
    failure.__traceback__ = failure.__cause__ = failure.__context__ = None
    seen: set[int] = set()  # one that was raised twice may be its own cause
    while cause is not None and id(cause) not in seen:
        seen.add(id(cause))
        clear_frames(cause.__traceback__)  # no more: it may be the node's, and still to be logged
        cause = cause.__cause__ or cause.__context__


def _first_status(failure: Exception) -> GrpcError | None:
    """The status that was raised, maybe in a handler's task group."""
    if isinstance(failure, ExceptionGroup):
        return next(filter(None, map(_first_status, failure.exceptions)), None)
    return failure if isinstance(failure, GrpcError) else None
