"""Streams that are opened for one request, served without a task and without their handler.

Many clients keep a lease alive like that. The request stays unread until its answer is written. So
whatever else happens (a second request, a failure, no room for the answer, or just a moment going
by), the handler can begin as if there had been no prelude.
"""

import asyncio
from collections import OrderedDict
from time import perf_counter
from typing import Final

from etcdshim.http2.head import Head
from etcdshim.http2.stream import HttpStream
from etcdshim.rpc.asgi import STREAM_HEADERS, GrpcApp
from etcdshim.rpc.call import Call, Streaming, parse
from etcdshim.rpc.unary import is_call, status_of
from etcdshim.rpc.wire import (
    CANCELLED,
    OK,
    FrameReader,
    GrpcError,
    parse_timeout,
    status_fields,
)

LOOK_SECONDS: Final = 0.05  # a prelude ends at the second look
# But of a crowd only so many at a look, until its last: handlers cost three times as much, and a
# member that had once been slow for a moment would stay so.
_ENDED_AT_ONCE: Final = 16
_LAST_LOOK: Final = 40
# The handler's deadline counts from its beginning: one that is near would be too far off. The usual
# second arrives as a little less.
_TIMEOUT_SECONDS_MIN: Final = 0.5


class Preludes:
    """Those of one server."""

    def __init__(self, app: GrpcApp) -> None:
        self.counts = app.counts
        self.overseer = app.overseer
        self.reader = FrameReader(app.limits.max_request_bytes, "")  # it is never fed
        self._routes = {
            path.encode("latin-1"): (path, route)
            for path, route in app.routes.items()
            if isinstance(route, Streaming) and route.first is not None
        }
        self._loop = asyncio.get_running_loop()
        self._open: OrderedDict[_Prelude, int] = OrderedDict()  # with the looks before each
        self._looks = 0
        self._is_timed = False

    def begin(self, head: Head, stream: HttpStream) -> bool:
        """Whether a new stream has a prelude, which will start it if need be."""
        found = self._routes.get(head.path)
        if found is None or not _is_usual(head):
            return False
        self._open[_Prelude(self, *found, head, stream)] = self._looks
        if not self._is_timed:
            self._is_timed = True
            self._loop.call_later(LOOK_SECONDS, self._look)
        return True

    def forget(self, prelude: _Prelude) -> None:
        self._open.pop(prelude, None)

    def _look(self) -> None:
        self._looks += 1
        due: list[_Prelude] = []
        for prelude, before in self._open.items():
            if self._looks - before < (2 if len(due) < _ENDED_AT_ONCE else _LAST_LOOK):
                break
            due.append(prelude)
        self._is_timed = len(due) < len(self._open)
        if self._is_timed:
            self._loop.call_later(LOOK_SECONDS, self._look)
        for prelude in due:
            prelude.hand_over()


def _is_usual(head: Head) -> bool:
    if not is_call(head):
        return False
    try:
        return head.timeout is None or parse_timeout(head.timeout) >= _TIMEOUT_SECONDS_MIN
    except GrpcError:
        return False


class _Prelude(Call):
    _is_asked = False
    _is_answered = False
    _is_over = False

    def __init__(
        self, preludes: Preludes, path: str, route: Streaming, head: Head, stream: HttpStream
    ) -> None:
        self.path = path
        self.deadline = None
        self.header = head.headers.get
        self.common_name = stream.common_name
        self._headers = head.headers
        self._preludes = preludes
        self._route = route
        self._stream = stream
        if preludes.overseer.durations is not None:
            self.timed_from = perf_counter()
        stream.begin(200, STREAM_HEADERS)
        stream.on_change = self._go_on

    def hand_over(self) -> None:
        self._preludes.counts.received[self.path] += self._is_answered  # else it is read again
        self._end()
        self._stream.start()

    def _go_on(self) -> None:
        """Something has come from the client, or the answer has left."""
        unread = self._stream.unread
        if self._stream.has_departed:
            self._finish(CANCELLED)
        elif unread and not self._is_asked:
            self._ask(unread[0][0])
        elif unread:
            body, ends, _ = unread[-1]
            if body or not ends:
                self.hand_over()
            elif self._is_answered:
                self._finish(OK)

    def _ask(self, body: bytes) -> None:
        self._is_asked = True
        message, first = self._preludes.reader.whole(body), self._route.first
        assert first is not None
        try:
            if message is not None:
                first(parse(self._route.request, message, ""), self, self._answer)
                return
        except GrpcError:
            pass  # the handler will say so
        except Exception as failure:  # a supervisor: the connection has other streams
            error = status_of(self, failure)
            self._finish(error.code, error.message)
            return
        self.hand_over()

    def _answer(self, message: bytes | None) -> None:
        if self._is_over:
            return
        if message is None or not self._stream.write_message(message):
            self.hand_over()
            return
        self._is_answered = True
        self._preludes.counts.sent[self.path] += 1
        self._stream.skip()
        self._go_on()

    def _finish(self, code: int, text: str = "") -> None:
        counts = self._preludes.counts
        counts.started[self.path] += 1
        counts.received[self.path] += self._is_asked
        if code != OK:
            counts.failed[self.path, code] += 1
        if self.timed_from:
            self._preludes.overseer.tell_duration(self)
        self._end()
        self._stream.finish(tuple(status_fields(code, text)))

    def _end(self) -> None:
        self._is_over = True
        self._stream.on_change = None
        self._preludes.forget(self)
