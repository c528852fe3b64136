"""The Lease service: grants, revocations, keep-alive streams, and what leases there are."""

import asyncio
from collections import deque
from collections.abc import Callable, Collection, Sequence
from functools import partial
from typing import NamedTuple

from etcdshim.accounts.access import Access
from etcdshim.api import admission
from etcdshim.api.header import Headers, check_call
from etcdshim.api.long_lists import LongLists
from etcdshim.api.long_work import others_first
from etcdshim.api.quota import GRANT_BYTES, Quota
from etcdshim.backend import Backend
from etcdshim.errors import BackendFailure, Refusal, translate
from etcdshim.limits import Limits
from etcdshim.pb import rpc_pb2 as pb
from etcdshim.rpc.asgi import Call, GrpcError, Stream
from etcdshim.rpc.duplex import Duplex
from racos.long_sort import sorted_parts
from racos.mvcc.auth.commands import Caller
from racos.mvcc.auth.guard import Guard
from racos.mvcc.command import LeaseEndResult, LeaseGrant, LeaseGrantResult, LeaseRevoke
from racos.mvcc.errors import LeaseExists

_DRAWS_MAX = 8  # ids tried for one grant; that a single random one is taken is next to impossible
_MISSING = -1  # the TTL of a lease that does not exist


class LeaseService:
    """See etcd's Lease API. Times are whole seconds there."""

    __slots__ = (
        "_access",
        "_backend",
        "_headers",
        "_is_closed",
        "_limits",
        "_lists",
        "_quota",
        "_streams",
    )

    def __init__(
        self, backend: Backend, limits: Limits, headers: Headers, access: Access, lists: LongLists
    ) -> None:
        self._lists = lists
        self._access = access
        self._backend = backend
        self._limits = limits
        self._headers = headers
        self._quota = Quota(backend)
        self._streams: set[_KeepAliveStream] = set()
        self._is_closed = False

    async def grant(self, request: pb.LeaseGrantRequest, call: Call) -> pb.LeaseGrantResponse:
        check_call(call, self._backend)
        if not self._backend.has_room(GRANT_BYTES):
            await self._quota.refuse(GRANT_BYTES)
        wanted = request.TTL
        if wanted > self._limits.lease_ttl_max:
            raise Refusal.LEASE_TTL_TOO_LARGE.error()
        ttl = max(wanted, self._limits.lease_ttl_min)
        try:
            result = await self._grant(request.ID, ttl, call)
        except BackendFailure as failure:
            raise translate(failure) from failure
        response = pb.LeaseGrantResponse(ID=result.id, TTL=result.ttl)
        self._headers.stamp(response.header, result.revision)
        return response

    async def _grant(self, id_: int, ttl: int, call: Call) -> LeaseGrantResult:
        for _ in range(_DRAWS_MAX):
            chosen = id_ or self._backend.new_lease_id()
            try:
                result = await self._access.propose(LeaseGrant(chosen, ttl), call)
            except LeaseExists:
                if id_:
                    raise
                continue  # somebody else drew or named the same one
            assert isinstance(result, LeaseGrantResult)
            return result
        raise LeaseExists

    async def revoke(self, request: pb.LeaseRevokeRequest, call: Call) -> pb.LeaseRevokeResponse:
        check_call(call, self._backend)
        try:
            result = await self._access.propose(LeaseRevoke(request.ID), call)
        except BackendFailure as failure:
            raise translate(failure) from failure
        assert isinstance(result, LeaseEndResult)
        response = pb.LeaseRevokeResponse()
        self._headers.stamp(response.header, result.revision)
        return response

    async def time_to_live(
        self, request: pb.LeaseTimeToLiveRequest, call: Call
    ) -> pb.LeaseTimeToLiveResponse:
        check_call(call, self._backend)
        await self._catch_up()
        await self._demand_keys((), call)
        if not request.keys:
            return self._time_left(request.ID)
        async with self._lists.place_for(len(self._keys_of(request.ID)), call):
            await admission.wait(call.deadline)
            await self._demand_keys((request.ID,), call)
            response = self._time_left(request.ID)
            async for keys in sorted_parts(list(self._keys_of(request.ID)), others_first):
                response.keys.extend(keys)
        return response

    def _time_left(self, id_: int) -> pb.LeaseTimeToLiveResponse:
        response = pb.LeaseTimeToLiveResponse(header=self._headers.current(), ID=id_)
        lease = self._backend.lease(id_, with_keys=False)
        if lease is None:
            response.TTL = _MISSING
            return response
        # For etcd some time has always passed; the clock here goes by milliseconds.
        response.TTL = min(int(lease.remaining), max(lease.ttl - 1, 0))
        response.grantedTTL = lease.ttl
        return response

    def _keys_of(self, id_: int) -> Collection[bytes]:
        lease = self._backend.lease_table.get(id_)
        return () if lease is None else lease.keys

    async def leases(self, _request: pb.LeaseLeasesRequest, call: Call) -> pb.LeaseLeasesResponse:
        check_call(call, self._backend)
        await self._catch_up()
        await self._demand_keys((), call)
        async with self._lists.place_for(len(self._backend.lease_table), call):
            await admission.wait(call.deadline)
            response = pb.LeaseLeasesResponse(header=self._headers.current())
            async for part in sorted_parts(self._backend.lease_deadlines(), others_first):
                ids = [id_ for _, id_ in part]
                await self._demand_keys(ids, call)
                for id_ in ids:
                    response.leases.add().ID = id_
        return response

    async def _demand_keys(self, ids: Sequence[int], call: Call) -> None:
        """Raise GrpcError unless the caller is known, and may read all keys of these leases."""
        await self._access.demand(call, lambda guard, who: guard.check_lease_keys(ids, who))

    async def keep_alive(self, stream: Stream) -> None:
        """Serve one stream until its client closes it."""
        self._check_stream(stream)
        session = _KeepAliveStream(stream, self._backend, self._limits, self._headers, self._access)
        self._streams.add(session)
        try:
            await session.run()
        finally:
            self._streams.discard(session)

    def first_keep_alive(
        self,
        request: pb.LeaseKeepAliveRequest,
        call: Call,
        answer: Callable[[bytes | None], None],
    ) -> None:
        """See `Streaming.first`. What may be refused, or fails, is left to `keep_alive`."""
        self._check_stream(call)
        if not _is_allowed(self._access, call, request.ID):
            answer(None)
            return
        id_, header = request.ID, self._headers.now()

        def told(ttl: asyncio.Future[int]) -> None:
            has_failed = ttl.cancelled() or ttl.exception() is not None
            answer(None if has_failed else _renewed(id_, header, ttl))

        self._backend.keep_alive(id_).add_done_callback(told)

    def _check_stream(self, call: Call) -> None:
        check_call(call, self._backend)
        if self._is_closed:
            raise Refusal.STOPPED.error()

    def close(self) -> None:
        """End all streams with `etcdserver: server stopped`, and refuse new ones."""
        self._is_closed = True
        for session in tuple(self._streams):
            session.close()

    async def _catch_up(self) -> None:
        try:
            await self._backend.barrier()
        except BackendFailure as failure:
            raise translate(failure) from failure


def _may_renew(id_: int, guard: Guard, caller: Caller) -> None:
    guard.check_lease(id_, caller)


def _is_allowed(access: Access, call: Call, id_: int) -> bool:
    """Whether it is known here that the caller may keep that lease alive."""
    return not access.gate.accounts.enabled or access.passes(call, partial(_may_renew, id_))


def _renewed(id_: int, header: bytes, ttl: asyncio.Future[int]) -> bytes:
    return header + pb.LeaseKeepAliveResponse(ID=id_, TTL=ttl.result()).SerializeToString()


class _Asked(NamedTuple):
    """One keep-alive; its header is older than its renewal, as etcd's is."""

    id: int
    header: bytes
    ttl: asyncio.Future[int]


class _KeepAliveStream:
    """One stream: answers in the order of requests, which are not held up by earlier answers.

    A client with many leases sends their keep-alives at once; waiting for each renewal in turn
    would take as many round trips.
    """

    def __init__(
        self, stream: Stream, backend: Backend, limits: Limits, headers: Headers, access: Access
    ) -> None:
        self._access = access
        self._stream = stream
        self._backend = backend
        self._headers = headers
        self._waiting_max = limits.lease_stream_waiting
        self._asked: deque[_Asked] = deque()
        self._room = asyncio.Event()  # set again and again, for whoever waits for some
        self._duplex = Duplex()  # woken for answers that could not leave at once, and for the end
        self._half_closed = False  # or a request was refused:
        self._refusal: GrpcError | None = None
        self._end: BaseException | None = None

    async def run(self) -> None:
        """Raises GrpcError when the backend fails or the service closes; for a request that is
        refused, once those before it are answered."""
        try:
            await self._duplex.run(self._read_requests, self._write_answers)
            if self._refusal is not None:
                raise self._refusal
        finally:
            for asked in self._asked:  # nobody is left to tell
                if not asked.ttl.cancel() and not asked.ttl.cancelled():
                    asked.ttl.exception()  # seen
            self._asked.clear()

    def close(self) -> None:
        self._end = Refusal.STOPPED.error()
        self._duplex.wake()

    async def _read_requests(self) -> None:
        self._stream.on_request = self._serve_now
        try:
            while (request := await self._stream.receive()) is not None:
                assert isinstance(request, pb.LeaseKeepAliveRequest)
                if self._access.gate.accounts.enabled:
                    await self._access.demand(self._stream, partial(_may_renew, request.ID))
                while len(self._asked) >= self._waiting_max:
                    self._room.clear()
                    await self._room.wait()
                self._serve(request.ID)
        except GrpcError as refusal:
            self._refusal = refusal
        self._half_closed = True

    def _serve_now(self, request: pb.LeaseKeepAliveRequest) -> bool:
        """Serve a request, unless it has to wait."""
        if len(self._asked) >= self._waiting_max:
            return False
        if not _is_allowed(self._access, self._stream, request.ID):
            return False
        self._serve(request.ID)
        return True

    def _serve(self, id_: int) -> None:
        asked = _Asked(id_, self._headers.now(), self._backend.keep_alive(id_))
        self._asked.append(asked)
        asked.ttl.add_done_callback(self._told)

    def _told(self, _ttl: asyncio.Future[int]) -> None:
        """One was answered: send what is next, unless the writing task is at it."""
        if self._duplex.is_awake:
            return
        while self._is_next_answered():
            if not self._stream.send_now(_renewed(*self._asked[0])):
                self._duplex.wake()
                return
            self._sent()

    async def _write_answers(self) -> None:
        while True:
            if self._is_next_answered():
                await self._stream.send(_renewed(*self._asked[0]))
                self._sent()
            elif self._end is not None:
                raise self._end
            elif self._half_closed and not self._asked:
                return
            else:
                await self._duplex.rest()

    def _is_next_answered(self) -> bool:
        """Whether the first keep-alive has its answer. One that failed ends the stream."""
        if not self._asked or not self._asked[0].ttl.done() or self._end is not None:
            return False
        ttl = self._asked[0].ttl
        failure = ttl.exception()
        if failure is None:
            return True
        self._end = translate(failure) if isinstance(failure, BackendFailure) else failure
        self._duplex.wake()
        return False

    def _sent(self) -> None:
        self._asked.popleft()
        self._room.set()
        if self._half_closed and not self._asked:
            self._duplex.wake()
