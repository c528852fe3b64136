"""Paths with needless slashes or dots, as from a base URL that ends in one: etcd redirects them."""

import posixpath
from http import HTTPStatus
from typing import Final
from urllib.parse import quote

from etcdshim.monitoring.answers import answer
from etcdshim.rpc.wire import AsgiApp, Receive, Scope, Send

__all__ = ["redirecting"]

# What a URL may hold as it is. Not the backslash: browsers take `/\name` for another host.
_PLAIN: Final = "/?%:@!$&'()*+,;="


def redirecting(app: AsgiApp) -> AsgiApp:
    """The application, for requests whose path is clean; others are told which one that is."""

    async def checked(scope: Scope, receive: Receive, send: Send) -> None:
        path, query = scope["raw_path"], scope["query_string"]
        clean = _clean(path) if b"//" in path or b"/." in path else path
        if clean == path:
            await app(scope, receive, send)
            return
        location = quote(b"%b?%b" % (clean, query) if query else clean, _PLAIN).encode()
        await answer(send, HTTPStatus.TEMPORARY_REDIRECT, b"", headers=[(b"location", location)])

    return checked


def _clean(path: bytes) -> bytes:
    clean = posixpath.normpath(b"/" + path.lstrip(b"/"))
    return clean + b"/" if path.endswith(b"/") and clean != b"/" else clean
