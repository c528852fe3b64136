"""Unary calls that come by another way than gRPC, and are served as if they had come by that."""

import asyncio
from collections.abc import Sequence
from typing import TYPE_CHECKING, NamedTuple, cast

from etcdshim.rpc.call import Call, Unary
from etcdshim.rpc.unary import UnaryCall, UnaryCalls
from etcdshim.rpc.wire import PREFIX_BYTES, GrpcError, Receive, frame

if TYPE_CHECKING:
    from etcdshim.http2.head import Head


async def serve(
    calls: UnaryCalls,
    path: str,
    route: Unary,
    headers: Sequence[tuple[bytes, bytes]],
    message: bytes,
    departures: Receive,
) -> bytes:
    """The answer to a request, both serialized. Raises GrpcError, also if the client leaves."""
    fields = dict(reversed(headers))  # the first of repeated ones counts
    head = _Head(fields, fields.pop(b"grpc-timeout", None))
    outcome = _Outcome(calls.loop.create_future())
    call = _LocalCall(calls, path, cast("Head", head), outcome, 0)
    calls.counts.started[path] += 1
    if call.serve(route, [frame(message)]):
        calls.overseer.await_departure(call, departures)
    else:
        calls.overseer.tell_duration(call)
    try:
        answer = await outcome.future
    except asyncio.CancelledError:
        call.abandon()
        raise
    if isinstance(answer, GrpcError):
        # Not that one: this frame knows it, so only a collection would free the request.
        raise GrpcError(answer.code, answer.message)
    return answer


class _Head(NamedTuple):
    headers: dict[bytes, bytes]
    timeout: bytes | None
    since: float = 0.0


class _Outcome:
    """In the place of a connection."""

    __slots__ = ("future",)

    common_name = ""

    def __init__(self, future: asyncio.Future[bytes | GrpcError]) -> None:
        self.future = future

    def end(self, outcome: bytes | GrpcError) -> None:
        if not self.future.done():
            self.future.set_result(outcome)

    def answer(self, _stream: int, body: bytes) -> None:
        self.end(body[PREFIX_BYTES:])

    def answer_in_parts(self, _stream: int, parts: list[bytes]) -> None:
        self.end(b"".join([parts[0][PREFIX_BYTES:], *parts[1:]]))

    def cut(self, _stream: int, _code: int) -> None:
        self.future.cancel()


class _LocalCall(UnaryCall):
    def depart(self) -> None:
        """Whoever waits for the outcome is still there."""
        Call.depart(self)

    def _refuse(self, error: GrpcError) -> None:
        self._calls.counts.failed[self.path, error.code] += 1
        cast("_Outcome", self._connection).end(error)
