"""A request that an ASGI application serves: gRPC streams, and plain HTTP over HTTP/2.

An application that knows this server finds the stream itself in the scope's extensions, and can do
without ASGI's events, and the tasks that wait for them, whenever nothing has to wait.
"""

import asyncio
import logging
from collections import deque
from collections.abc import Callable, Iterable
from contextlib import suppress
from functools import lru_cache
from typing import TYPE_CHECKING, Any, Final, Protocol

from etcdshim.http2.flow import Flow
from etcdshim.http2.frames import (
    CANCEL,
    DATA,
    END_HEADERS,
    END_STREAM,
    FLOW_CONTROL_ERROR,
    HEADERS,
    INTERNAL_ERROR,
    NO_ERROR,
    frame,
    reset,
    window_update,
)
from etcdshim.http2.head import Head
from etcdshim.http2.hpack import Field, encode

if TYPE_CHECKING:
    from etcdshim.http2.connection import Connection

_log = logging.getLogger(__name__)

DIRECT: Final = "racos.direct"  # the extension's name
_STALL_SECONDS: Final = 30.0  # between looks at a plain answer; one that has not moved is reset


class Sink(Protocol):
    """Who takes a request as it comes."""

    def take(self, body: bytes, ends: bool, /) -> bool:
        """A part, and whether it is the last. False: it has the part, but has to go on with it in a
        task, which asks ASGI's `receive` from then on."""

    def depart(self) -> None:
        """The client has left."""


class HttpStream:
    """The two directions of one request, and the task that runs the application."""

    def __init__(self, connection: Connection, number: int, head: Head, window: int) -> None:
        self._connection = connection
        self._number = number
        self._head = head
        self.common_name = connection.common_name
        self._window = window  # bytes the client may still send
        self._refill = window // 2
        self._credit = 0  # bytes read by the application and not given back to the client yet
        self.unread: deque[tuple[bytes, bool, int]] = deque()  # body, ends, bytes of window
        self._waiter: asyncio.Future[None] | None = None
        self._task: asyncio.Task[None] | None = None
        self._received_end = False
        self._started = False  # the response's head was sent
        self._has_trailers = False
        self._over = False  # the response has ended
        self.has_departed = False
        self._sink: Sink | None = None
        self._is_diverted = False  # the sink has taken all so far, and nobody asks `receive`
        # For whoever serves it before the application starts: more is unread, or the client left.
        self.on_change: Callable[[], None] | None = None

    def start(self) -> None:
        """Have the application serve it, from what is unread on."""
        self._task = asyncio.get_running_loop().create_task(self._run())

    # The client's side.

    def feed(self, body: bytes, *, ends: bool, size: int = 0) -> None:
        """A part of the request's body, which took `size` bytes of the window."""
        self._window -= size
        if self._window < 0:
            self._connection.cut(self._number, FLOW_CONTROL_ERROR)
            return
        if self._received_end:
            return
        if not body and not ends:  # no window would bound how many of these are kept
            self._give_back(size)
            return
        self._received_end = ends
        self._hand_on(body, ends, size)

    def _hand_on(self, body: bytes, ends: bool, size: int) -> None:
        waiter = self._waiter
        is_awaited = self._is_diverted or (waiter is not None and not waiter.done())
        if self._sink is not None and is_awaited:
            if self._sink.take(body, ends):
                self._give_back(size)
                return
            body, self._is_diverted = b"", False
        self.unread.append((body, ends, size))
        self._wake()

    def depart(self) -> None:
        """The client has left, or reset the stream."""
        self.has_departed = True
        if self._sink is not None:
            self._sink.depart()
        self._wake()

    def abandon(self) -> None:
        """The server stops."""
        if self._task is not None:
            self._task.cancel()

    # Before the application starts.

    def begin(self, status: int, fields: Iterable[Field]) -> None:
        """Send the head of the answer, which has to be the application's too."""
        self._started = True
        block = _block(((b":status", b"%d" % status), *fields))
        self._connection.out.send(frame(HEADERS, END_HEADERS, self._number, block))

    def skip(self) -> None:
        """The first part of the request is done with; its end, if it has that, stays unread."""
        _, ends, size = self.unread.popleft()
        self._give_back(size)
        if ends:
            self.unread.append((b"", True, 0))

    def finish(self, trailers: tuple[Field, ...]) -> None:
        self._end(frame(HEADERS, END_HEADERS | END_STREAM, self._number, _block(trailers)))

    # The application's side.

    def divert(self, sink: Sink | None) -> None:
        """Hand the request to a sink, first what has come so far; with None, no longer."""
        self._sink, self._is_diverted = sink, sink is not None
        if sink is not None:
            early, self.unread = self.unread, deque()
            for event in early:
                self._hand_on(*event)

    def write_message(self, message: bytes) -> bool:
        """Send a message of gRPC, if it can leave at once and whole; whether it did."""
        if self.has_departed or self._over or not self._started:
            return False
        return self._connection.out.write_message(self._number, message)

    async def _run(self) -> None:
        connection = self._connection
        try:
            scope = self._head.scope(*connection.addresses(), connection.scheme)
            scope["common_name"] = self.common_name
            scope["extensions"][DIRECT] = self
            await connection.asgi(scope, self._receive, self._send)
        except asyncio.CancelledError:
            if not self._over:
                self._end(reset(self._number, INTERNAL_ERROR))
            raise
        except Exception as error:  # the supervisor of the application
            if not (self.has_departed and isinstance(error, ConnectionResetError)):
                _log.exception("http2.application_failed path=%r", self._head.path, exc_info=error)
        if not self._over:
            self._end(reset(self._number, INTERNAL_ERROR))

    async def _receive(self) -> dict[str, Any]:
        while not self.unread:
            if self.has_departed or self._over:
                return {"type": "http.disconnect"}
            self._waiter = asyncio.get_running_loop().create_future()
            await self._waiter
        body, ends, size = self.unread.popleft()
        self._give_back(size)
        return {"type": "http.request", "body": body, "more_body": not ends}

    def _give_back(self, size: int) -> None:
        """The application has taken so many bytes: in time the client may send as many more."""
        self._credit += size
        if self._credit >= self._refill and not self._received_end:
            self._connection.out.send(window_update(self._number, self._credit))
            self._window += self._credit
            self._credit = 0

    async def _send(self, event: Any) -> None:
        """Take one ASGI event. OSError if the client has left."""
        if self.has_departed or self._over:
            raise ConnectionResetError("the client has left")
        kind = event["type"]
        if kind == "http.response.start":
            self._start(event)
        elif kind == "http.response.body":
            await self._send_body(event.get("body", b""), bool(event.get("more_body", False)))
        elif kind == "http.response.trailers":
            self.finish(tuple([(bytes(n), bytes(v)) for n, v in event["headers"]]))
        else:
            raise ValueError(f"no {kind} here")

    def _start(self, event: Any) -> None:
        self._has_trailers = bool(event.get("trailers", False))
        if not self._started:
            self.begin(event["status"], [(bytes(n), bytes(v)) for n, v in event.get("headers", ())])

    async def _send_body(self, body: bytes, more: bool) -> None:
        if body and self._head.method != b"HEAD":
            flow = self._connection.out.flow(self._number)
            flow.add(body)
            self._connection.out.push(self._number, flow)
            if flow.parts:
                # Trailers mean gRPC, whose streams have their overseer.
                await (flow.drained() if self._has_trailers else self._drained_or_cut(flow))
        if not more and not self._has_trailers:
            self._end(frame(DATA, END_STREAM, self._number))

    async def _drained_or_cut(self, flow: Flow) -> None:
        """OSError if the client leaves, or takes nothing for too long."""
        while flow.parts:
            left = sum(map(len, flow.parts))
            with suppress(TimeoutError):
                async with asyncio.timeout(_STALL_SECONDS):
                    await flow.drained()
            if not self.has_departed and sum(map(len, flow.parts)) == left:
                self._connection.cut(self._number, CANCEL)
            if self.has_departed:
                raise ConnectionResetError("the stream was reset")

    def _end(self, last: bytes) -> None:
        """Send what ends the stream. A request that goes on is told that nobody reads it."""
        self._over = True
        if not self.has_departed:  # else the stream is closed: nothing may follow (RFC 9113, 5.1)
            self._connection.out.send(last)
            if not self._received_end and self._started:
                self._connection.out.send(reset(self._number, NO_ERROR))
        self._connection.ended(self._number)
        self._wake()

    def _wake(self) -> None:
        if self.on_change is not None:
            self.on_change()
        waiter, self._waiter = self._waiter, None
        if waiter is not None and not waiter.done():
            waiter.set_result(None)


@lru_cache(64)
def _block(fields: tuple[Field, ...]) -> bytes:
    """Nearly all streams begin and end with the same fields."""
    return encode(list(fields))
