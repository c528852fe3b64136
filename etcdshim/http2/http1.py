"""HTTP/1.1 on the port of HTTP/2: health, metrics and what else is not gRPC, one request at a time.

Requests are read and answers written elsewhere; this adds the event loop, ASGI and the bounds.
"""

import asyncio
import logging
from typing import Any, Final, cast

from etcdshim.http2.head import scheme_of
from etcdshim.http2.http1_answer import CONTINUE, Answer
from etcdshim.http2.http1_requests import BadRequest, Mark, Request, Requests

_log = logging.getLogger(__name__)

IDLE_SECONDS: Final = 120.0  # a connection without a request under way is closed after this
_STALL_SECONDS: Final = 30.0  # one whose reader takes nothing for this long is cut
_AHEAD_BYTES_MAX: Final = 256 * 1024  # of a request's body, before the application reads them
_REST_BYTES_MAX: Final = 256 * 1024  # of one that the application has not read, once it is answered
# A body is sent in parts of this many bytes, so that a slow but moving reader is seen to move.
_PART_BYTES: Final = 256 * 1024


class Http1Connection(asyncio.Protocol):
    """A client's connection; requests that follow each other are answered in order."""

    def __init__(self, asgi: Any, closed: Any) -> None:
        self._asgi = asgi
        self._closed = closed
        self._loop = asyncio.get_running_loop()
        self._transport: asyncio.Transport | None = None
        self._scope: dict[str, Any] = {}  # what is the same for all requests
        self._requests = Requests()
        self._request: Request | None = None  # the one under way
        self._answer: Answer | None = None  # to it, once that has begun
        self._awaits_continue = False  # its client sends the body only when it is told to
        self._is_paused = False  # nothing is read from the socket
        self._task: asyncio.Task[None] | None = None
        self._body: list[bytes] = []  # come, and not read by the application
        self._size = 0  # its bytes
        self._is_whole = False  # the request under way has come
        self._is_told = False  # the application knows that
        self._has_left = False  # the client sends nothing any more
        self._news = asyncio.Event()  # one of these has changed
        self._has_room = asyncio.Event()  # the socket takes more
        self._has_room.set()
        self._out = b""  # written, but not to the transport
        self._draining = False
        self._idle: asyncio.TimerHandle | None = None
        self._idle_since = self._loop.time()
        self._stall: asyncio.TimerHandle | None = None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast("asyncio.Transport", transport)
        self._scope = {
            "type": "http",
            "asgi": {"version": "3.0", "spec_version": "2.4"},
            "scheme": scheme_of(self._transport),
            "root_path": "",
            "client": transport.get_extra_info("peername"),
            "server": transport.get_extra_info("sockname"),
            "common_name": transport.get_extra_info("common_name") or "",
        }
        self._look_at_idleness()

    def connection_lost(self, error: Exception | None) -> None:  # noqa: ARG002
        for timer in (self._idle, self._stall):
            if timer is not None:
                timer.cancel()
        self._transport = None
        self._leave()
        self._has_room.set()
        self._closed(self)

    def data_received(self, data: bytes) -> None:
        self._feed(data)

    def eof_received(self) -> bool:
        self._feed(b"")
        self._leave()
        return self._task is not None  # half-closed: the answer under way still goes out

    def pause_writing(self) -> None:
        self._has_room.clear()
        if self._transport is not None:
            self._stall = self._loop.call_later(_STALL_SECONDS, self._transport.abort)

    def resume_writing(self) -> None:
        self._has_room.set()
        if self._stall is not None:
            self._stall.cancel()

    def drain(self) -> None:
        """Close when the request under way is answered; at once if there is none."""
        self._draining = True
        if self._task is None:
            self._close()

    def abandon(self) -> None:
        """End at once; a reader that takes nothing must not hold up the end."""
        if self._task is not None:
            self._task.cancel()
        if self._transport is not None:
            self._transport.abort()

    def _feed(self, data: bytes) -> None:
        """Take what the client has sent; nothing means that this was all."""
        self._requests.feed(data)
        self._next_events()

    def _next_events(self) -> None:
        """Up to the end of the request under way: the next one waits until that is answered."""
        try:
            while not self._is_whole and (event := self._requests.next_event()) is not None:
                if type(event) is bytes:
                    self._take(event)
                elif type(event) is Request:
                    self._begin(event)
                elif event is Mark.END:
                    self._is_whole, self._awaits_continue = True, False
                    self._news.set()
                    if self._task is None and not self._make_way():  # it was answered before
                        return
                else:
                    self._close()
                    return
        except BadRequest as error:
            self._refuse(error.status, str(error))
        if self._requests.waiting_bytes > _AHEAD_BYTES_MAX:
            self._pause_reading()

    def _take(self, data: bytes) -> None:
        """A part of a request's body, for the application; without one, only its size matters."""
        self._size += len(data)
        self._awaits_continue = False
        if self._task is None:
            if self._size > _REST_BYTES_MAX:
                self._close()
            return
        self._body.append(data)
        self._news.set()
        if self._size > _AHEAD_BYTES_MAX:
            self._pause_reading()

    def _pause_reading(self) -> None:
        if self._transport is not None:
            self._is_paused = True
            self._transport.pause_reading()

    def _resume_reading(self) -> None:
        if self._transport is not None and self._is_paused:
            self._is_paused = False
            self._transport.resume_reading()

    def _begin(self, request: Request) -> None:
        self._request, self._awaits_continue = request, request.expects_continue
        scope = {
            **self._scope,
            "http_version": request.version,
            "method": request.method,
            "path": request.path,
            "raw_path": request.raw_path,
            "query_string": request.query,
            "headers": request.headers,
            "extensions": {},
        }
        self._task = self._loop.create_task(self._run(scope))

    async def _run(self, scope: dict[str, Any]) -> None:
        try:
            await self._asgi(scope, self._receive, self._send)
        except Exception as error:  # the supervisor of the application
            if self._transport is not None:  # else it has noticed that the client is gone
                _log.exception("http1.application_failed path=%r", scope["path"], exc_info=error)
        self._task = None
        if self._answer is None:
            self._refuse(500, "Internal Server Error")
        elif self._make_way():
            self._next_events()

    def _make_way(self) -> bool:
        """The answer has ended: on to the next request, once all of this one has come. Whether the
        connection stays."""
        assert self._answer is not None
        if self._transport is None:
            return False
        if not self._answer.is_done:  # it was cut short, which its reader must see
            self._transport.abort()
            return False
        # To close before all of the request has come could cost the client its answer.
        is_last = self._answer.is_last and self._is_whole
        if is_last or self._draining or self._awaits_continue:
            self._close()
            return False
        if self._is_whole:
            self._request = self._answer = None
            self._is_whole = self._is_told = False
        self._body, self._size = [], 0
        self._idle_since = self._loop.time()
        self._resume_reading()
        return True

    async def _receive(self) -> dict[str, Any]:
        if self._awaits_continue and self._answer is None:
            self._awaits_continue = False
            self._write(CONTINUE)
        while True:
            if self._body or (self._is_whole and not self._is_told):
                return self._next_part()
            if self._has_left:
                return {"type": "http.disconnect"}
            self._news.clear()
            await self._news.wait()

    def _next_part(self) -> dict[str, Any]:
        body, self._body = b"".join(self._body), []
        if self._size > _AHEAD_BYTES_MAX:
            self._resume_reading()
        self._size = 0
        self._is_told = self._is_whole
        return {"type": "http.request", "body": body, "more_body": not self._is_whole}

    async def _send(self, event: Any) -> None:
        """Take one ASGI event. OSError if the client has left."""
        request, answer = self._request, self._answer
        assert request is not None
        if self._transport is None:
            raise ConnectionResetError("the client has left")
        if answer is None:
            answer = self._answer = Answer(
                event["status"],
                event.get("headers", ()),
                to_head=request.method == "HEAD",
                may_chunk=request.version >= "1.1",
                is_last=request.is_last,
            )
            self._out = answer.head  # leaves with the body: the kernel may hold back small writes
            return
        if event["type"] != "http.response.body":
            raise ValueError(f"{event['type']} amid an answer")
        body, more = event.get("body", b""), event.get("more_body", False)
        for start in range(0, len(body) or 1, _PART_BYTES):
            is_all = not more and start + _PART_BYTES >= len(body)
            self._write(answer.body(body[start : start + _PART_BYTES], is_all=is_all))
            if not self._has_room.is_set():
                await self._has_room.wait()

    def _write(self, data: bytes) -> None:
        if self._transport is None:
            raise ConnectionResetError("the client has left")
        data, self._out = self._out + data, b""
        self._transport.write(data)

    def _refuse(self, status: int, text: str) -> None:
        if self._transport is not None and self._answer is None:
            body = f"{text}\n".encode()
            headers = [
                (b"content-type", b"text/plain; charset=utf-8"),
                (b"content-length", b"%d" % len(body)),
            ]
            to_head = self._request is not None and self._request.method == "HEAD"
            answer = self._answer = Answer(status, headers, to_head=to_head, is_last=True)
            self._write(answer.head + answer.body(body, is_all=True))
        self._close()

    def _leave(self) -> None:
        self._has_left = True
        self._news.set()

    def _look_at_idleness(self) -> None:
        """One timer for many requests, which a busy connection hardly ever sees."""
        now = self._loop.time()
        due = (self._idle_since if self._task is None else now) + IDLE_SECONDS
        if due <= now:
            self._close()
        else:
            self._idle = self._loop.call_at(due, self._look_at_idleness)

    def _close(self) -> None:
        if self._transport is not None:
            self._transport.close()
