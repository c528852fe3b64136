"""A cluster that fails at every point of a call, over the real services and store."""

import asyncio
import random
from collections.abc import Callable
from typing import Any, NamedTuple

from google.protobuf.message import Message

from etcdshim.pb import kv_pb2
from etcdshim.pb import rpc_pb2 as pb
from etcdshim.rpc.asgi import GrpcError
from racos.client.calls import NoAnswer, Rejected, Unsent
from tests.etcdshim.fakes import make_server

_SERVICES = {"Put": "KV", "Range": "KV", "Txn": "KV", "LeaseGrant": "Lease", "LeaseRevoke": "Lease"}
_ANSWERS: dict[str, type[Message]] = {"Range": pb.RangeResponse, "Txn": pb.TxnResponse}


class Chances(NamedTuple):
    """Of each fault, for one call; the rest goes well."""

    unsent: float = 0.0
    busy: float = 0.0
    request_lost: float = 0.0
    answer_lost: float = 0.0
    late: float = 0.0  # no answer, and the request takes effect after up to `LATEST` seconds


LATEST = 60.0


class FaultyCluster:
    """`Calls`, as the client makes them. `heard` is told of each event in order."""

    def __init__(
        self, seed: int, chances: Chances, heard: Callable[[kv_pb2.Event], None] = lambda _: None
    ) -> None:
        self.random = random.Random(seed)
        self.chances = chances
        self.server = make_server()
        self.late: list[asyncio.Task[None]] = []
        self._heard = heard
        self.server.backend.subscribe(self._applied)

    def _applied(self, first: int, last: int) -> None:
        for _, events in self.server.backend.history(first, last):
            for event in events:
                kv = kv_pb2.KeyValue(
                    key=event.kv.key,
                    value=b"" if event.is_delete else event.kv.value,  # type: ignore[arg-type]
                    mod_revision=event.kv.mod_revision,
                    create_revision=event.kv.create_revision,
                )
                self._heard(kv_pb2.Event(type=int(event.is_delete), kv=kv))  # type: ignore[arg-type]

    async def call(self, method: str, request: Message, seconds: float) -> Any:
        await asyncio.sleep(self.random.uniform(0, 0.01))
        fault = self._fault()
        if fault == "unsent":
            raise Unsent("refused")
        if fault == "busy":
            raise Unsent("etcdserver: too many requests")
        if fault == "request_lost":
            await asyncio.sleep(seconds)
            raise NoAnswer("request lost")
        if fault == "late":
            copy = type(request).FromString(request.SerializeToString())
            task = asyncio.ensure_future(self._later(method, copy))
            self.late.append(task)
            await asyncio.sleep(seconds)
            raise NoAnswer("late")
        answer = await self._execute(method, request)
        if fault == "answer_lost":
            raise NoAnswer("answer lost")
        await asyncio.sleep(self.random.uniform(0, 0.01))
        return answer

    def _fault(self) -> str:
        names, weights = Chances._fields, list(self.chances)
        return self.random.choices([*names, ""], [*weights, 1 - sum(weights)])[0]

    async def _later(self, method: str, request: Message) -> None:
        await asyncio.sleep(self.random.uniform(0, LATEST))
        try:
            await self._execute(method, request)
        except Rejected:
            return  # nobody hears of it

    async def _execute(self, method: str, request: Message) -> Any:
        path = f"/etcdserverpb.{_SERVICES[method]}/{method}"
        try:
            answer = await self.server.call(path, request)
        except GrpcError as error:
            raise Rejected(error.message) from None
        if method in _ANSWERS:
            return _ANSWERS[method].FromString(answer.SerializeToString())
        return answer

    async def settle(self) -> None:
        """Until everything that was late has arrived. Raises what went wrong there."""
        await asyncio.gather(*self.late)
