"""GET /racos/revision?at=TIME: which revision was current then, for those who may read."""

import asyncio
import re
from collections.abc import Awaitable, Callable
from datetime import UTC, datetime
from http import HTTPStatus
from typing import Final
from urllib.parse import parse_qs

from etcdshim.accounts.access import Access
from etcdshim.errors import Code
from etcdshim.gateway.answer import refusal
from etcdshim.gateway.mapping import dump
from etcdshim.monitoring.answers import answer
from etcdshim.rpc.call import Call
from etcdshim.rpc.wire import AsgiApp, GrpcError, Receive, Scope, Send
from etcdshim.timekeeper import text_of
from racos.mvcc.timeline import Found, Moment

PATH: Final = "/racos/revision"

_JSON: Final = "application/json"
_UP_SECONDS: Final = 0.000999  # times are cut off at milliseconds, and the later one must stay so
_PLUS: Final = re.compile(r"(?<=\d) (?=\d\d:?\d\d$)")  # of a zone, as queries decode it


class Revisions:
    """An ASGI application in front of `app`, which has all other paths."""

    def __init__(
        self, find: Callable[[float], Awaitable[Found]], access: Access, app: AsgiApp
    ) -> None:
        self._find = find
        self._access = access
        self._app = app

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if scope.get("path") != PATH:
            await self._app(scope, receive, send)
            return
        if scope["method"] not in ("GET", "HEAD"):
            allow = [(b"allow", b"GET")]
            status = HTTPStatus.METHOD_NOT_ALLOWED
            await answer(send, status, b"Method Not Allowed\n", headers=allow)
            return
        try:
            await self._admit(scope)
            at = time_of(scope["query_string"])
            status, body = HTTPStatus.OK, dump(_described(at, await self._find(at)))
        except GrpcError as error:
            status, body = refusal(error)
        await answer(send, status, body, _JSON)

    async def _admit(self, scope: Scope) -> None:
        """Any user, where users are asked for: revisions come with every answer."""
        headers: dict[bytes, bytes] = dict(reversed(scope["headers"]))
        call = Call(PATH, headers, None, asyncio.get_running_loop())
        call.common_name = scope.get("common_name", "")
        await self._access.demand(call, lambda guard, caller: guard.check_known(caller))


def time_of(query: bytes) -> float:
    """What the query asks for. Raises GrpcError."""
    text = parse_qs(query.decode("latin-1")).get("at", [""])[0]
    try:
        time = datetime.fromisoformat(_PLUS.sub("+", text))
        if time.tzinfo is not None:
            return time.astimezone(UTC).timestamp()  # or there is no such year there
    except ValueError, OverflowError:
        pass
    example = f"{PATH}?at=2026-12-18T01:00Z"
    raise GrpcError(int(Code.INVALID_ARGUMENT), f"racos: want a time and its zone: {example}")


def _described(at: float, found: Found) -> dict[str, object]:
    return {
        "at": text_of(at),
        "revision": found.best,
        "before": _moment(found.low),
        "after": _moment(found.high._replace(at=found.high.at + _UP_SECONDS)),
        "clock_error": None if found.error < 0 else round(found.error, 6),
    }


def _moment(moment: Moment) -> dict[str, object]:
    return {"time": text_of(moment.at), "revision": moment.revision}
