"""Answers of plain HTTP that are there as a whole."""

from collections.abc import Sequence
from http import HTTPStatus
from typing import Final

from etcdshim.rpc.wire import Send

TEXT: Final = "text/plain; charset=utf-8"


async def answer(
    send: Send,
    status: HTTPStatus,
    body: bytes,
    content_type: str = TEXT,
    headers: Sequence[tuple[bytes, bytes]] = (),
) -> None:
    """If the method is HEAD, the server leaves out the body."""
    known = [(b"content-type", content_type.encode()), (b"content-length", b"%d" % len(body))]
    if status != HTTPStatus.OK:
        known.append((b"x-content-type-options", b"nosniff"))
    await send({"type": "http.response.start", "status": status, "headers": [*known, *headers]})
    await send({"type": "http.response.body", "body": body, "more_body": False})
