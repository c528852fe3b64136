"""The members, for who can wait: a call goes on until it is answered, however long that takes."""

import asyncio
import logging
from collections.abc import AsyncGenerator, AsyncIterator, Sequence
from typing import Any, Final

from google.protobuf.message import Message

from etcdshim.pb import rpc_pb2
from racos.client import Refused, Unavailable
from racos.client.calls import NoAnswer, Rejected, Tries, Unsent
from racos.client.changes import end_of
from racos.client.connection import Connection
from racos.client.reader import Reader
from racos.client.watch import Seen, follow
from racos.tls.client import ClientTls
from racos.tls.pem import TlsFileError

from ..spec import ClusterError

__all__ = ["Store"]

OPERATIONS_MAX: Final = 128  # of one transaction, as members allow without further flags
_LOG: Final = logging.getLogger("racos.mqtt")
_CONNECT_SECONDS: Final = 1.0  # to one member
_CALL_SECONDS: Final = 10.0
_PAUSE_SECONDS: Final = 1.0
_PAGE_BYTES: Final = 4 << 20  # wanted of an answer
_PAGE_KEYS_MAX: Final = 2000
_PASSING: Final = {  # refusals that end by themselves, or by what somebody does about them
    "etcdserver: mvcc: database space exceeded",
    "etcdserver: invalid auth token",
    "etcdserver: revision of auth store is old",
}


class Store:
    """The members behind some endpoints, for one user."""

    def __init__(self, endpoints: Sequence[str], tls: ClientTls, user: str, password: str) -> None:
        caller = f"{user}:{password}" if user else ""
        try:
            self._connection = Connection(endpoints, tls, caller, _CONNECT_SECONDS)
        except TlsFileError as error:
            raise ClusterError(str(error)) from None
        self._reader = Reader(self._connection, _CALL_SECONDS)

    async def connect(self) -> None:
        """The first call. Raises ClusterError if no member can be used."""
        request = rpc_pb2.RangeRequest(key=b"\0", count_only=True, limit=1)
        tries, reason = Tries(_CALL_SECONDS, _CALL_SECONDS), ""
        while True:
            try:
                await self._connection.call("Range", request, tries.seconds)
            except Rejected as refused:
                if "permission denied" in str(refused):
                    return  # this user may read something else
                raise ClusterError(str(refused)) from None
            except (Unsent, NoAnswer) as failure:
                reason = reason or str(failure)
                # None can be reached, or there was time for another one.
                if isinstance(failure, Unsent) or not await tries.again():
                    raise ClusterError(f"no member answers: {reason}") from None
            else:
                return

    async def close(self) -> None:
        await self._connection.close()

    async def ask(self, method: str, request: Message) -> Any:
        """The answer, whenever there is one. Raises Refused and Compacted."""
        is_told = False
        while True:
            try:
                answer = await self._reader.ask(method, request, _CALL_SECONDS)
            except Unavailable as failure:
                reason = str(failure)
            except Refused as refused:
                if refused.text not in _PASSING:
                    raise
                reason = refused.text
                await asyncio.sleep(_PAUSE_SECONDS)
            else:
                if is_told:
                    _LOG.info("racos answers again")
                return answer
            if not is_told:
                _LOG.warning("waiting for racos: %s", reason)
                is_told = True

    async def pages(
        self, start: bytes, end: bytes, *, revision: int = 0, **options: Any
    ) -> AsyncIterator[Any]:
        """Answers with all keys of a range, as they were at the revision; 0: at the first answer's.
        Raises Compacted."""
        limit = 16
        while True:
            request = rpc_pb2.RangeRequest(
                key=start, range_end=end, limit=limit, revision=revision, **options
            )
            answer = await self.ask("Range", request)
            revision = revision or answer.header.revision
            yield answer
            if not answer.more:
                return
            start = answer.kvs[-1].key + b"\0"
            limit = max(1, min(_PAGE_KEYS_MAX, limit * _PAGE_BYTES // max(1, answer.ByteSize())))

    async def write(self, operations: Sequence[rpc_pb2.RequestOp]) -> None:
        """In order, so many at once as a transaction may have."""
        for first in range(0, len(operations), OPERATIONS_MAX):
            part = operations[first : first + OPERATIONS_MAX]
            await self.ask("Txn", rpc_pb2.TxnRequest(success=part))

    def changes(self, prefix: bytes, revision: int) -> AsyncGenerator[Seen]:
        """Everything below the prefix from this revision on, in order. Raises Compacted."""
        return follow(self._connection, prefix or b"\0", end_of(prefix), revision, _CALL_SECONDS)
