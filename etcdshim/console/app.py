"""Serves the console's files below /console/. What they show they ask for like any other client,
but for where values lie, which the API has no words for.
"""

from http import HTTPStatus
from importlib.resources import files
from typing import Final

from etcdshim.console.places import Places
from etcdshim.monitoring.answers import answer
from etcdshim.rpc.wire import AsgiApp, Receive, Scope, Send

_PATH: Final = "/console/"
_TYPES: Final = {
    "index.html": "text/html; charset=utf-8",
    "console.css": "text/css; charset=utf-8",
    "console.js": "text/javascript; charset=utf-8",
}
# Nothing runs or is loaded but these files; members are asked at their own addresses.
_HEADERS: Final = (
    (
        b"content-security-policy",
        b"default-src 'none'; script-src 'self'; style-src 'self'; connect-src *; "
        b"base-uri 'none'; form-action 'none'; frame-ancestors 'none'",
    ),
    (b"x-content-type-options", b"nosniff"),
    (b"referrer-policy", b"no-referrer"),
    (b"cache-control", b"no-cache"),
)


class Console:
    """An ASGI application in front of `app`, which has all other paths."""

    def __init__(self, app: AsgiApp, places: Places) -> None:
        self._app = app
        self._places = places
        here = files(__package__)
        self._pages = {_PATH + name: (here / name).read_bytes() for name in _TYPES}
        self._pages[_PATH] = self._pages[f"{_PATH}index.html"]

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        path = scope.get("path", "")
        if scope.get("method") not in ("GET", "HEAD") or not path.startswith(_PATH[:-1]):
            await self._app(scope, receive, send)
            return
        if path == _PATH[:-1]:
            moved = [(b"location", _PATH.encode())]
            await answer(send, HTTPStatus.PERMANENT_REDIRECT, b"", headers=moved)
            return
        if path == f"{_PATH}places":
            await self._places(scope, send)
            return
        page = self._pages.get(path)
        if page is None:
            await self._app(scope, receive, send)
            return
        kind = _TYPES[path.removeprefix(_PATH) or "index.html"]
        await answer(send, HTTPStatus.OK, page, kind, _HEADERS)
