"""Where a plain call meets the ordinary code: its messages, its handlers, and its errors."""

from collections.abc import Awaitable, Callable
from typing import Any, Final

from google.protobuf.message import DecodeError, Message

from etcdshim.errors import BackendFailure, translate
from etcdshim.rpc.call import Reply
from etcdshim.rpc.unary import Answer, framed

_PARSED_BYTES_MAX: Final = 16 << 10  # the handler parses again what is not taken


def parsed[M: Message](kind: type[M], message: bytes) -> M | None:
    """None of one that is long, or damaged: the ordinary code has the words for that."""
    try:
        return kind.FromString(message) if len(message) < _PARSED_BYTES_MAX else None
    except DecodeError:
        return None


async def ordinary(handler: Callable[..., Awaitable[Reply]], *arguments: object) -> Answer:
    """What is left of a call goes the way of all others."""
    try:
        return framed(await handler(*arguments))
    except BackendFailure as failure:
        raise translate(failure) from failure


def failure_of(outcome: Any) -> Exception:
    """What to raise for what the backend could not do."""
    if isinstance(outcome, BackendFailure):
        return translate(outcome)
    assert isinstance(outcome, Exception), f"no such outcome: {outcome!r}"
    return outcome
