"""Asks a server by gRPC, or its JSON gateway for the same, as a share of the random calls does."""

import json
from collections.abc import Iterator
from contextlib import closing, contextmanager
from http.client import HTTPConnection
from typing import Any

import grpc
from google.protobuf import json_format
from google.protobuf.message import Message

from etcdshim.gateway.methods import METHODS, Method
from tests.compat.endpoints import channel
from tests.compat.pair import PATIENCE_S, Failure, ask

_URLS: dict[str, tuple[str, Method]] = {
    method.path: (url, method)
    for url, method in METHODS.items()
    if not method.takes_stream and not method.gives_stream
}
_CODES = {code.value[0]: code.name for code in grpc.StatusCode}


class BothWays:
    """One server."""

    def __init__(self, server: grpc.Channel, gateway: _JsonCalls) -> None:
        self._server = server
        self._gateway = gateway

    def ask(self, path: str, request: Message, token: str = "", *, by_json: bool = False) -> Any:
        """The answer to whom the server gave this token: a message or a Failure. Streams have no
        JSON here."""
        if by_json and path in _URLS:
            return self._gateway.ask(path, request, token)
        return ask(self._server, path, request, token)


@contextmanager
def both_ways(address: str) -> Iterator[BothWays]:
    with channel(address) as server, closing(_JsonCalls(address)) as gateway:
        yield BothWays(server, gateway)


class _JsonCalls:
    """One server's gateway."""

    def __init__(self, address: str) -> None:
        self._connection = HTTPConnection(address, timeout=PATIENCE_S)

    def close(self) -> None:
        self._connection.close()

    def ask(self, path: str, request: Message, token: str) -> Message | Failure:
        url, method = _URLS[path]
        body = json_format.MessageToJson(request, preserving_proto_field_name=True)
        headers = {"Authorization": token} if token else {}
        self._connection.request("POST", url, body, headers)
        told = self._connection.getresponse()
        answer = json.loads(told.read())
        if told.status != 200:
            return Failure(_CODES[answer["code"]], answer["message"])
        return json_format.ParseDict(answer, method.response())
