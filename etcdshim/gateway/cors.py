"""Lets pages of other origins use plain HTTP and JSON, as `--cors` says."""

from collections.abc import Collection
from typing import Final

from etcdshim.rpc.wire import AsgiApp, Event, Receive, Scope, Send

_ALLOWED: Final = (
    (b"access-control-allow-headers", b"accept, content-type, authorization"),
    (b"access-control-allow-methods", b"POST, GET, OPTIONS, PUT, DELETE"),
)


class Cors:
    """An ASGI application around `app`; it answers OPTIONS itself, whatever the path."""

    def __init__(self, app: AsgiApp, origins: Collection[str]) -> None:
        """`origins`: as browsers send them; `*` is any."""
        self._app = app
        self._origins = frozenset(origin.encode() for origin in origins)

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        headers = self._headers(dict(reversed(scope.get("headers", ()))).get(b"origin"))

        async def send_on(event: Event) -> None:
            if event["type"] == "http.response.start":
                event = {**event, "headers": [*event.get("headers", ()), *headers]}
            await send(event)

        if scope.get("method") != "OPTIONS":
            await self._app(scope, receive, send_on)
            return
        start = {"type": "http.response.start", "status": 200}
        await send_on({**start, "headers": [(b"content-length", b"0")]})
        await send_on({"type": "http.response.body", "body": b"", "more_body": False})

    def _headers(self, origin: bytes | None) -> tuple[tuple[bytes, bytes], ...]:
        allowed = b"*" if b"*" in self._origins else origin
        if allowed is None or (allowed != b"*" and allowed not in self._origins):
            return ()
        return (*_ALLOWED, (b"access-control-allow-origin", allowed))
