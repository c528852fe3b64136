"""Tells the console where a version of a key lies: whole on every member, or in which fragments.

GET /console/places?key=HEX&revision=N, by whoever may read the key; JSON comes back. It is what
this member knows, and asks nobody.
"""

import asyncio
import json
from collections.abc import Callable
from http import HTTPStatus
from typing import Any, Final
from urllib.parse import parse_qs

from etcdshim.accounts.access import Access
from etcdshim.backend import Backend
from etcdshim.errors import BackendFailure, Refusal, translate
from etcdshim.gateway.answer import refusal
from etcdshim.monitoring.answers import answer
from etcdshim.rpc.call import Call
from etcdshim.rpc.wire import GrpcError, Scope, Send
from racos.mvcc.command import CodedValue, Range

__all__ = ["Find", "Places"]

_JSON: Final = "application/json"
_REVISION_MAX: Final = 2**63 - 1

type Find = Callable[[CodedValue], dict[str, Any]]  # what is known of a coded value


class Places:
    def __init__(self, backend: Backend, access: Access, find: Find) -> None:
        self._backend = backend
        self._access = access
        self._find = find

    async def __call__(self, scope: Scope, send: Send) -> None:
        try:
            found = await self._look(scope)
        except GrpcError as error:
            status, body = refusal(error)
            await answer(send, status, body, _JSON)
        else:
            await answer(send, HTTPStatus.OK, json.dumps(found).encode(), _JSON)

    async def _look(self, scope: Scope) -> dict[str, Any]:
        """Raises GrpcError."""
        asked = _read(scope.get("query_string", b""))
        call = Call(scope["path"], dict(scope["headers"]), None, asyncio.get_running_loop())
        try:
            await self._access.admit(asked, call)
            kvs = self._backend.range(asked).kvs
        except BackendFailure as failure:
            raise translate(failure) from failure
        if not kvs:
            raise Refusal.KEY_NOT_FOUND.error()
        (kv,) = kvs
        told: dict[str, Any] = {"revision": str(kv.mod_revision), "coded": False}
        if isinstance(kv.value, CodedValue):
            told |= {"coded": True, **self._find(kv.value)}
        return told


def _read(query: bytes) -> Range:
    """Raises GrpcError."""
    fields = parse_qs(query.decode("latin-1"))
    try:
        key = bytes.fromhex(fields.get("key", [""])[-1])
        revision = int(fields.get("revision", ["0"])[-1])
    except ValueError:
        raise _bad("key wants hexadecimal digits, and revision a number") from None
    if not key:
        raise Refusal.KEY_NOT_PROVIDED.error()
    if not 0 <= revision <= _REVISION_MAX:
        raise _bad(f"revision is {revision}")
    return Range(key, revision=revision, serializable=True)


def _bad(text: str) -> GrpcError:
    return GrpcError(3, f"racos: {text}")
