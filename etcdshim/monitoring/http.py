"""Plain HTTP beside gRPC on the client port: health, version, probes and metrics.

Paths, answers and texts are etcd's, down to what Go's HTTP library says of an unknown path.
"""

import asyncio
import json
from collections import Counter
from collections.abc import Awaitable, Callable, Mapping, Sequence
from http import HTTPStatus
from typing import NamedTuple, Protocol
from urllib.parse import parse_qs

from etcdshim.monitoring.answers import TEXT, answer
from etcdshim.rpc.internal_errors import UNHEALTHY, report
from etcdshim.rpc.wire import Receive, Scope, Send
from racos.errors import Unavailable

_JSON = "application/json"
_METRICS = "text/plain; version=0.0.4; charset=utf-8"


class HealthSource(Protocol):
    """What the HTTP surface asks of a member. The reads raise an Exception when they fail."""

    async def linearizable_read(self) -> None:
        """Return once this member has shown that it can read with a quorum."""

    def serializable_read(self) -> None:
        """Return if this member can read what it has."""

    def alarms(self) -> Sequence[str]:
        """Names of the alarms raised, such as NOSPACE or CORRUPT."""

    def versions(self) -> Mapping[str, str]:
        """Versions by `etcdserver`, `etcdcluster` and `storage`."""

    def metrics(self) -> bytes:
        """Everything measured, in Prometheus's text format."""


class _Failed(Exception):
    """A check found what it looks for; the text is for whoever asked."""


class _Answer(NamedTuple):
    status: HTTPStatus
    body: bytes
    content_type: str = TEXT
    allow: str = ""


_Query = Mapping[str, list[str]]
_Check = Callable[[], Awaitable[None]]


class HttpApp:
    """An ASGI application; every answer has a known length and closes nothing."""

    def __init__(self, source: HealthSource) -> None:
        self._source = source
        self.health_checks: Counter[bool] = Counter()  # answered with well, and with unwell
        self._rendered = b""  # the metrics
        self._renderings = 0
        live = {"serializable_read": self._serializable_read}
        ready = {
            "data_corruption": self._data_corruption,
            "serializable_read": self._serializable_read,
            "linearizable_read": source.linearizable_read,
            "non_learner": _nothing,  # a learner fails the read before
        }
        self._probes: Mapping[str, Mapping[str, _Check]] = {"livez": live, "readyz": ready}

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:  # noqa: ARG002
        if scope["type"] != "http":
            raise NotImplementedError(f"no {scope['type']} here")
        try:
            found = await self._route(scope["method"], scope["path"], _query_of(scope))
        except Exception as failure:  # the supervisor of plain HTTP
            report(f"path={scope['path']!r}", failure)
            found = _Answer(HTTPStatus.INTERNAL_SERVER_ERROR, b"Internal Server Error\n")
        status, body, content_type, allow = found
        headers = [(b"allow", allow.encode())] if allow else []
        await answer(send, status, body, content_type, headers)

    async def _route(self, method: str, path: str, query: _Query) -> _Answer:
        probe, _, name = path[1:].partition("/")
        checks = self._probes.get(probe, {})
        is_probe = path in ("/livez", "/readyz") or name in checks
        if path == "/metrics":
            return _Answer(HTTPStatus.OK, await self._metrics(), _METRICS)
        if path not in ("/health", "/version") and not is_probe:
            return _Answer(HTTPStatus.NOT_FOUND, b"404 page not found\n")
        if method != "GET":
            return _Answer(HTTPStatus.METHOD_NOT_ALLOWED, b"Method Not Allowed\n", allow="GET")
        if path == "/health":
            health = await self._health(query)
            self.health_checks[health.status == HTTPStatus.OK] += 1
            return health
        if path == "/version":
            return _Answer(HTTPStatus.OK, _dump(self._source.versions()), _JSON)
        return await _probe(name, checks, query)

    async def _metrics(self) -> bytes:
        """They take milliseconds: all who ask in one turn of the loop get the same."""
        before = self._renderings
        await asyncio.sleep(0)
        if self._renderings == before:
            self._rendered = self._source.metrics()
            self._renderings += 1
        return self._rendered

    async def _health(self, query: _Query) -> _Answer:
        excluded = query.get("exclude", [])
        reason = next((f"ALARM {a}" for a in self._source.alarms() if a not in excluded), "")
        if not reason:
            try:
                if query.get("serializable", [""])[0] == "true":
                    self._source.serializable_read()
                else:
                    await self._source.linearizable_read()
            except Exception as failure:  # a supervisor: whatever fails the read is the answer
                reason = f"RANGE ERROR:{_reason(failure)}"
        body = _dump({"health": "false" if reason else "true", "reason": reason})
        if reason:
            return _Answer(HTTPStatus.SERVICE_UNAVAILABLE, body + b"\n")
        return _Answer(HTTPStatus.OK, body)

    async def _serializable_read(self) -> None:
        self._source.serializable_read()

    async def _data_corruption(self) -> None:
        if "CORRUPT" in self._source.alarms():
            raise _Failed("alarm activated: CORRUPT")


async def _nothing() -> None:
    """A check that cannot fail here."""


async def _probe(name: str, checks: Mapping[str, _Check], query: _Query) -> _Answer:
    """Run one check or, without a name, all that the query does not exclude.

    A failure is always told in full, success only if the query says `verbose`.
    """
    excluded = query.get("exclude", [])
    found, status = "", HTTPStatus.OK
    for each in [name] if name else [known for known in checks if known not in excluded]:
        try:
            await checks[each]()
        except Exception as failure:  # a supervisor: whatever fails the check is the answer
            found += f"[-]{each} failed: {_reason(failure)}\n"
            status = HTTPStatus.SERVICE_UNAVAILABLE
        else:
            found += f"[+]{each} ok\n"
    if status != HTTPStatus.OK:
        return _Answer(status, f"{found}\n".encode())
    return _Answer(status, f"{found}ok\n".encode() if "verbose" in query else b"ok\n")


def _reason(failure: Exception) -> str:
    """Why a read or a check failed, in etcd's words."""
    if isinstance(failure, _Failed | Unavailable):
        return str(failure)
    if isinstance(failure, TimeoutError):
        return "etcdserver: request timed out"
    report("health", failure)
    return UNHEALTHY


def _query_of(scope: Scope) -> _Query:
    query: bytes = scope["query_string"]
    return parse_qs(query.decode("latin-1"), keep_blank_values=True)


def _dump(fields: Mapping[str, str]) -> bytes:
    return json.dumps(fields, separators=(",", ":")).encode()
