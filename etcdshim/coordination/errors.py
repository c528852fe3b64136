"""The errors of the services that etcd runs on a client of its own."""

from collections.abc import Awaitable, Callable, Coroutine
from functools import wraps
from typing import Any, Protocol

from google.protobuf.message import Message

from etcdshim.api.header import check_call
from etcdshim.backend import Backend
from etcdshim.errors import BackendFailure, Code, translate
from etcdshim.rpc.call import Call
from etcdshim.rpc.wire import GrpcError


class _Service(Protocol):
    _backend: Backend


def unknown(text: str) -> GrpcError:
    return GrpcError(int(Code.UNKNOWN), text)


def with_unknown_code[S: _Service, Request: Message, Answer: Message](
    method: Callable[[S, Request, Call], Awaitable[Answer]],
) -> Callable[[S, Request, Call], Coroutine[Any, Any, Answer]]:
    """A handler whose errors keep their text and lose their code, as those that etcd's own client
    brings back do. Programs tell them by the text."""

    @wraps(method)
    async def handler(service: S, request: Request, call: Call) -> Answer:
        check_call(call, service._backend)
        try:
            return await method(service, request, call)
        except BackendFailure as failure:
            raise unknown(translate(failure).message) from failure
        except GrpcError as error:
            raise unknown(error.message) from error

    return handler
