"""The Lock service."""

from etcdshim.api.header import Headers
from etcdshim.backend import Backend
from etcdshim.coordination.errors import unknown, with_unknown_code
from etcdshim.coordination.line import Line
from etcdshim.pb import lock_pb2
from etcdshim.rpc.call import Call

_EXPIRED = "mutex: session is expired"


class LockService:
    """Who stands first in the line of a name has its lock, until the key is deleted or its lease
    ends."""

    __slots__ = ("_backend", "_headers", "_line")

    def __init__(self, backend: Backend, headers: Headers, line: Line) -> None:
        self._backend = backend
        self._headers = headers
        self._line = line

    @with_unknown_code
    async def lock(self, request: lock_pb2.LockRequest, call: Call) -> lock_pb2.LockResponse:
        place = (await self._line.enter(request.name, request.lease, b"", call)).place
        if not await self._line.wait(request.name, place):
            raise unknown(_EXPIRED)
        return lock_pb2.LockResponse(header=self._headers.current(), key=place.key)

    @with_unknown_code
    async def unlock(self, request: lock_pb2.UnlockRequest, call: Call) -> lock_pb2.UnlockResponse:
        result = await self._line.delete(request.key, call)
        response = lock_pb2.UnlockResponse()
        self._headers.stamp(response.header, result.revision)
        return response
