"""The gateway as an ASGI application in front of the gRPC one.

A JSON request becomes the gRPC request it stands for, and goes through the same layer as all
others: the same handlers, limits, deadlines and counts. Only the certificate of its client does not
count, as for etcd: whoever calls says so with a token.
"""

from collections.abc import Sequence
from functools import cached_property
from http import HTTPStatus
from typing import Final

from etcdshim.api import admission
from etcdshim.gateway.answer import LONG_BYTES, Answer, convert
from etcdshim.gateway.mapping import BadJson, read
from etcdshim.gateway.methods import METHODS, Method
from etcdshim.gateway.splitter import Splitter
from etcdshim.monitoring.answers import answer
from etcdshim.rpc.asgi import GrpcApp, Unary
from etcdshim.rpc.local import serve
from etcdshim.rpc.unary import UnaryCalls
from etcdshim.rpc.wire import (
    RESOURCE_EXHAUSTED,
    AsgiApp,
    Event,
    GrpcError,
    Receive,
    Scope,
    Send,
    frame,
    parse_timeout,
)

_UNKNOWN: Final = 2
_INVALID_ARGUMENT: Final = 3
_OLD_PREFIX: Final = "/v3beta/"
_PREFIX: Final = "/v3/"
_METADATA: Final = b"grpc-metadata-"  # begins headers that are for the service
# JSON may take this many times the bytes of the message it stands for: base64 takes a third more.
_JSON_RATIO: Final = 4
_FEW_OBJECTS: Final = 32  # of a request that is read at once
_NO_MORE: Final[Event] = {"type": "http.request", "body": b"", "more_body": False}


class _Left(Exception):
    """The client has gone before its request was whole."""


class Gateway:
    """Answers what is below /v3/; everything else is for `http`."""

    def __init__(self, grpc: GrpcApp, http: AsgiApp) -> None:
        self._grpc = grpc
        self._http = http
        self._limit = grpc.limits.max_request_bytes

    @cached_property
    def _calls(self) -> UnaryCalls:
        """Made where the event loop runs."""
        return UnaryCalls(self._grpc)

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        path = scope.get("path", "")
        if path.startswith(_OLD_PREFIX):
            path = _PREFIX + path.removeprefix(_OLD_PREFIX)
        if not path.startswith(_PREFIX):
            await self._http(scope, receive, send)
            return
        method = METHODS.get(path)
        if method is None:
            await answer(send, HTTPStatus.NOT_FOUND, b"Not Found\n")
        elif scope["method"] != "POST":
            await answer(send, HTTPStatus.METHOD_NOT_ALLOWED, b"Method Not Allowed\n")
        else:
            await self._call(method, scope, receive, Answer(method, send))

    async def _call(self, method: Method, scope: Scope, receive: Receive, answer: Answer) -> None:
        source: Receive
        try:
            headers = _metadata(scope["headers"])
            if method.takes_stream:
                requests = _Requests(method, receive, _JSON_RATIO * self._limit)
                await requests.begin()
                source = requests.receive
            else:
                message = await _message(await self._body(receive), method)
                route = self._grpc.routes.get(method.path)
                if isinstance(route, Unary):
                    result = await serve(self._calls, method.path, route, headers, message, receive)
                    await answer.give(result)
                    return
                source = _alone(message, receive)
        except _Left:
            return
        except BadJson as error:
            code = _UNKNOWN if method.takes_stream else _INVALID_ARGUMENT
            await answer.refuse(GrpcError(code, str(error)))
        except GrpcError as error:
            await answer.refuse(error)
        else:
            call = {
                "type": "http",
                "method": "POST",
                "path": method.path,
                "headers": headers,
                "extensions": {"http.response.trailers": {}},
            }
            await self._grpc(call, source, answer.take)

    async def _body(self, receive: Receive) -> bytes:
        """The whole text of a request. Raises GrpcError if it cannot be within the limit."""
        parts: list[bytes] = []
        size = 0
        while (event := await receive())["type"] == "http.request":
            parts.append(event.get("body", b""))
            size += len(parts[-1])
            if size > _JSON_RATIO * self._limit:
                text = f"grpc: received message larger than max ({size} vs. {self._limit})"
                raise GrpcError(RESOURCE_EXHAUSTED, text)
            if not event.get("more_body", False):
                return b"".join(parts)
        raise _Left


async def _message(text: bytes, method: Method) -> bytes:
    """A request, serialized. Raises BadJson."""
    if len(text) < LONG_BYTES and text.count(b"{") > _FEW_OBJECTS:
        await admission.wait()  # a few milliseconds, here
    return await convert(read, text, method.request)


def _alone(message: bytes, receive: Receive) -> Receive:
    """A gRPC request of one message. `receive` goes on to tell of the client's departure."""
    left: list[Event] = [{"type": "http.request", "body": frame(message), "more_body": False}]

    async def next_event() -> Event:
        return left.pop() if left else await receive()

    return next_event


class _Requests:
    """A gRPC request of as many messages as the JSON request has objects.

    One that cannot be read ends the request as if it had ended there, unless it is the first.
    """

    def __init__(self, method: Method, receive: Receive, limit: int) -> None:
        self._method = method
        self._receive = receive
        self._splitter = Splitter(limit)
        self._is_whole = False  # the JSON request has come
        self._has_ended = False  # the gRPC one
        self._first: Event | None = None

    async def begin(self) -> None:
        """Wait for the first object. Raises BadJson."""
        self._first = await self._next()

    async def receive(self) -> Event:
        first, self._first = self._first, None
        if first is not None:
            return first
        if self._has_ended:
            return await self._departure()
        try:
            return await self._next()
        except BadJson:
            return self._end()
        except _Left:
            return {"type": "http.disconnect"}

    async def _next(self) -> Event:
        while (text := self._splitter.next_object()) is None:
            if self._is_whole:
                if not self._splitter.is_empty:
                    raise BadJson("unexpected EOF")
                return self._end()
            event = await self._receive()
            if event["type"] != "http.request":
                raise _Left
            self._splitter.feed(event.get("body", b""))
            self._is_whole = not event.get("more_body", False)
        message = await _message(text, self._method)
        return {"type": "http.request", "body": frame(message), "more_body": True}

    def _end(self) -> Event:
        self._has_ended = True
        return _NO_MORE

    async def _departure(self) -> Event:
        while (event := await self._receive())["type"] == "http.request":
            pass  # after what could not be read
        return event


def _metadata(headers: Sequence[tuple[bytes, bytes]]) -> list[tuple[bytes, bytes]]:
    """The gRPC headers that a request's HTTP headers stand for. Raises GrpcError."""
    found = [(b"content-type", b"application/grpc")]
    for name, value in headers:
        if name == b"authorization":
            found.append((name, value))
        elif name == b"grpc-timeout":
            try:
                parse_timeout(value)
            except GrpcError:
                text = f"invalid grpc-timeout: {value.decode('latin-1')}"
                raise GrpcError(_INVALID_ARGUMENT, text) from None
            found.append((name, value))
        elif name.startswith(_METADATA) and not name.startswith(_METADATA + b"grpc-"):
            found.append((name.removeprefix(_METADATA), value))
    return found
