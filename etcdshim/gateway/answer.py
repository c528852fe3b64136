"""A gRPC answer on its way out as JSON: results, errors and their HTTP status."""

import asyncio
from collections.abc import Callable
from contextlib import suppress
from http import HTTPStatus
from typing import Final
from urllib.parse import unquote

from google.protobuf.message import Message

from etcdshim.gateway.mapping import dump, write
from etcdshim.gateway.methods import Method
from etcdshim.rpc.wire import OK, Event, FrameReader, GrpcError, Send

# From here on the conversion takes milliseconds, so that others must not wait for it.
LONG_BYTES: Final = 16 * 1024
_ANSWER_BYTES_MAX: Final = 2**32  # the services bound their answers, not the gateway
_STATUSES: Final = (  # by gRPC status code
    *(HTTPStatus.OK, HTTPStatus.REQUEST_TIMEOUT, HTTPStatus.INTERNAL_SERVER_ERROR),
    *(HTTPStatus.BAD_REQUEST, HTTPStatus.GATEWAY_TIMEOUT, HTTPStatus.NOT_FOUND),
    *(HTTPStatus.CONFLICT, HTTPStatus.FORBIDDEN, HTTPStatus.TOO_MANY_REQUESTS),
    *(HTTPStatus.BAD_REQUEST, HTTPStatus.CONFLICT, HTTPStatus.BAD_REQUEST),
    *(HTTPStatus.NOT_IMPLEMENTED, HTTPStatus.INTERNAL_SERVER_ERROR),
    *(HTTPStatus.SERVICE_UNAVAILABLE, HTTPStatus.INTERNAL_SERVER_ERROR, HTTPStatus.UNAUTHORIZED),
)
_JSON: Final = (b"content-type", b"application/json")
_FROM_GRPC: Final = (b"grpc-metadata-content-type", b"application/grpc")


async def convert(
    conversion: Callable[[bytes, type[Message]], bytes], data: bytes, kind: type[Message]
) -> bytes:
    """Do it here, or in a thread if it takes long."""
    if len(data) < LONG_BYTES:
        return conversion(data, kind)
    return await asyncio.to_thread(conversion, data, kind)


class Answer:
    """Takes one gRPC answer, a stream as its ASGI events, and sends those of the JSON answer."""

    def __init__(self, method: Method, send: Send) -> None:
        self._method = method
        self._send = send
        self._reader = FrameReader(_ANSWER_BYTES_MAX, "")
        self._has_begun = False

    async def take(self, event: Event) -> None:
        """An event of the gRPC answer. OSError if the client has left."""
        if event["type"] == "http.response.body" and event["body"]:
            self._reader.feed(event["body"])
            while (message := self._reader.next_message()) is not None:
                await self._result(await convert(write, message, self._method.response))
        elif event["type"] == "http.response.trailers":
            fields = dict(event["headers"])
            text = unquote(fields.get(b"grpc-message", b"").decode("ascii"), errors="replace")
            await self._end(GrpcError(int(fields[b"grpc-status"]), text))

    async def give(self, message: bytes) -> None:
        """The only answer of a unary call."""
        result = await convert(write, message, self._method.response)
        with suppress(OSError):  # the client has left
            await self._whole(HTTPStatus.OK, result, _FROM_GRPC)

    async def refuse(self, error: GrpcError) -> None:
        """Answer a unary call that has failed, or a request that has not become a call."""
        with suppress(OSError):  # the client has left
            await self._whole(*refusal(error))

    async def _result(self, result: bytes) -> None:
        await self._begin(HTTPStatus.OK, _FROM_GRPC)
        await self._body(b'{"result":%b}\n' % result, more=True)

    async def _end(self, end: GrpcError) -> None:
        if not self._method.gives_stream:
            if end.code != OK:
                await self.refuse(end)
            return
        last = b""
        status = _STATUSES[end.code]
        if end.code != OK:
            description = {
                "grpc_code": end.code,
                "http_code": status,
                "message": end.message,
                "http_status": status.phrase,
                "code": end.code,  # as later versions of etcd call it
            }
            last = dump({"error": description})
        await self._begin(status)
        await self._body(last, more=False)

    async def _begin(self, status: HTTPStatus, *headers: tuple[bytes, bytes]) -> None:
        """Send the head of a stream, unless that is done."""
        if not self._has_begun:
            self._has_begun = True
            await self._head(status, *headers)

    async def _whole(self, status: HTTPStatus, body: bytes, *headers: tuple[bytes, bytes]) -> None:
        await self._head(status, (b"content-length", b"%d" % len(body)), *headers)
        await self._body(body, more=False)

    async def _head(self, status: HTTPStatus, *headers: tuple[bytes, bytes]) -> None:
        start = {"type": "http.response.start", "status": status, "headers": [_JSON, *headers]}
        await self._send(start)

    async def _body(self, body: bytes, *, more: bool) -> None:
        await self._send({"type": "http.response.body", "body": body, "more_body": more})


def refusal(error: GrpcError) -> tuple[HTTPStatus, bytes]:
    """The status and the JSON that say so."""
    described = {"error": error.message, "code": error.code, "message": error.message}
    return _STATUSES[error.code], dump(described)
