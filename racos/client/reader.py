"""Reads, which may be repeated freely."""

from typing import Any, NamedTuple

from google.protobuf.message import Message

from etcdshim.pb import kv_pb2
from etcdshim.pb import rpc_pb2 as pb
from racos.client.calls import Calls, NoAnswer, Rejected, Tries, Unsent
from racos.client.outcomes import Compacted, Refused, Unavailable

_COMPACTED = "etcdserver: mvcc: required revision has been compacted"


class KeyValue(NamedTuple):
    key: bytes
    value: bytes
    revision: int  # at which it was written last
    created: int  # at which the key was made
    lease: int


class Found(NamedTuple):
    revision: int  # of the store, for which this holds
    items: tuple[KeyValue, ...]


class Reader:
    __slots__ = ("_attempt", "_calls")

    def __init__(self, calls: Calls, attempt: float) -> None:
        self._calls = calls
        self._attempt = attempt

    async def range(self, request: pb.RangeRequest, seconds: float) -> Found:
        """Raises Unavailable, Refused or Compacted."""
        answer = await self.ask("Range", request, seconds)
        revision = request.revision if request.revision > 0 else answer.header.revision
        return Found(revision, tuple(map(_found, answer.kvs)))

    async def one(
        self, key: bytes, seconds: float, revision: int = 0
    ) -> tuple[int, KeyValue | None]:
        """A key, and the revision of the store for which this holds."""
        at, items = await self.range(pb.RangeRequest(key=key, revision=revision), seconds)
        return at, items[0] if items else None

    async def ask(self, method: str, request: Message, seconds: float) -> Any:
        tries = Tries(seconds, self._attempt)
        while True:
            try:
                return await self._calls.call(method, request, tries.seconds)
            except Rejected as refused:
                if str(refused) == _COMPACTED:
                    raise Compacted from None
                raise Refused(str(refused)) from None
            except (Unsent, NoAnswer) as failure:
                if not await tries.again():
                    raise Unavailable(f"no answer in time: {failure}") from None


def _found(kv: kv_pb2.KeyValue) -> KeyValue:
    return KeyValue(kv.key, kv.value, kv.mod_revision, kv.create_revision, kv.lease)
