"""The KV service: check as etcd does, hand the command to the backend, build the answer."""

import asyncio
from functools import partial
from typing import Final

from etcdshim.accounts.access import Access
from etcdshim.accounts.tokens import SimpleTokens
from etcdshim.api import admission, answer_size, convert, long_answers, long_work, quota, values
from etcdshim.api.catch_up import catch_up, is_ahead
from etcdshim.api.checks import (
    FEW_OPERATIONS,
    SizeCheck,
    check_delete,
    check_put,
    check_range,
    check_txn,
    is_read_only,
    is_serializable,
    operations_about,
)
from etcdshim.api.compared_values import ComparedValues
from etcdshim.api.header import Headers, check_call
from etcdshim.api.large_put import AnyPut
from etcdshim.api.long_lists import LongLists
from etcdshim.api.repeated_lists import RepeatedLists
from etcdshim.backend import Backend
from etcdshim.errors import BackendFailure, translate
from etcdshim.limits import Limits
from etcdshim.pb import rpc_pb2 as pb
from etcdshim.rpc.asgi import Call
from etcdshim.rpc.call import Reply
from etcdshim.waiting import Bounds, Places
from racos.mvcc.auth.errors import UserEmpty
from racos.mvcc.command import (
    Compact,
    DeleteResult,
    PutResult,
    Range,
    RangeResult,
    Result,
    Txn,
    TxnResult,
)
from racos.mvcc.txn import orders_values, ranges_of

_DROPPING_SECONDS = 0.01  # between two looks at how far a compaction is
_LARGEST_AT_ONCE: Final = 4  # transactions: as many as a member has batches in flight


class KvService:
    """Range, Put, DeleteRange, Txn and Compact.

    A caller that goes away cancels only the future it waits on; the proposal itself goes on, since
    the backend owns it.
    """

    __slots__ = (
        "_access",
        "_backend",
        "_gate",
        "_headers",
        "_large_writes",
        "_limits",
        "_quota",
        "_responses",
        "_size",
        "compared",
        "fetches",
        "lists",
        "repeated",
    )

    def __init__(
        self, backend: Backend, limits: Limits, headers: Headers, access: Access | None = None
    ) -> None:
        self._access = access or Access(backend, SimpleTokens(backend))
        self._gate = backend.gate
        self._backend = backend
        self._limits = limits
        self._headers = headers
        self._responses = convert.Responses(headers)
        self.compared = ComparedValues(backend, self._access)
        self.fetches = values.Fetches(backend, self._access)
        self.lists = LongLists(backend)
        self.repeated = RepeatedLists(backend.cached)
        self._large_writes = Places(
            limits.txn_operations_under_way,
            Bounds(size_bytes=limits.txn_waiting_bytes, seconds=limits.txn_waiting_seconds),
        )
        self._quota = quota.Quota(backend)
        self._size = SizeCheck(limits.max_request_bytes, backend.member_id)

    def waiting(self) -> dict[str, int]:
        """How many calls wait for their turn, by kind."""
        return {
            "get": self.fetches.waiting,
            "list": self.lists.waiting,
            "transaction": self._large_writes.waiting,
        }

    async def range(self, request: pb.RangeRequest, call: Call) -> Reply:
        check_call(call, self._backend)
        check_range(request)
        command = convert.to_range(request)
        try:
            if not command.serializable:
                await self._backend.barrier()
            elif is_ahead([command], self._backend):
                await catch_up(self._backend)
            if command.range_end:
                return await self.list_here(command, call, [])
            if self._gate.accounts.enabled:
                await self._access.admit(command, call)
            found = await self.fetches.get(command, self._backend.range(command), call)
            return self._responses.range(*found)
        except BackendFailure as failure:
            raise translate(failure) from failure

    async def put(self, request: AnyPut, call: Call) -> pb.PutResponse:
        check_call(call, self._backend)
        check_put(request)
        command = convert.to_put(request)
        # Of the command: each look at a field of the message would copy its bytes again.
        size = len(command.key) + len(command.value)
        self._size.check_put(request, size)
        if not self._backend.has_room(quota.PUT_BYTES + size):
            await self._quota.refuse(quota.PUT_BYTES + size)
        try:
            if self._gate.accounts.enabled:
                result = await self._access.propose(command, call)
            else:
                try:
                    result = await self._access.send(command, call)
                except UserEmpty:  # callers are asked since it was sent
                    result = await self._access.propose(command, call)
            assert isinstance(result, PutResult)
            loaded = values.NOTHING if result.prev_kv is None else await self._load(result)
            return self._responses.put(result, loaded)
        except BackendFailure as failure:
            raise translate(failure) from failure

    async def delete_range(self, request: pb.DeleteRangeRequest, call: Call) -> Reply:
        check_call(call, self._backend)
        check_delete(request)
        self._size.check(request)
        try:
            result = await self._access.propose(convert.to_delete(request), call)
            assert isinstance(result, DeleteResult)
            if long_answers.is_long(result):
                return await self._long(result)
            return self._responses.delete(result, await self._load(result))
        except BackendFailure as failure:
            raise translate(failure) from failure

    async def txn(self, request: pb.TxnRequest, call: Call) -> Reply:
        check_call(call, self._backend)
        operations = operations_about(request)
        is_large = operations > FEW_OPERATIONS
        try:
            if is_read_only(request):
                if is_large:
                    await admission.wait(call.deadline)
                command = check_txn(request, self._limits.max_txn_ops)
                return await self._read(command, call, serializable=is_serializable(request))
            if not is_large:
                return await self.answer_txn(await self._write(request, call))
            # Large ones wait here, unread, so that small writes pass them.
            weight = min(operations, self._limits.txn_operations_under_way // _LARGEST_AT_ONCE)
            size = 0 if self._large_writes.is_free else request.ByteSize()
            async with self._large_writes.take(call.deadline, weight, size):
                result = await self._write(request, call)
            return await self.answer_txn(result)
        except BackendFailure as failure:
            raise translate(failure) from failure

    async def compact(self, request: pb.CompactionRequest, call: Call) -> pb.CompactionResponse:
        check_call(call, self._backend)
        try:
            command = Compact(request.revision, request.physical)
            result = await self._access.propose(command, call)
        except BackendFailure as failure:
            raise translate(failure) from failure
        if request.physical:
            while self._backend.dropped_revision < request.revision:  # noqa: ASYNC110 (it is work)
                await asyncio.sleep(_DROPPING_SECONDS)
        response = pb.CompactionResponse()
        self._headers.stamp(response.header, result.revision)
        return response

    async def _check_room(self, request: pb.TxnRequest) -> None:
        if self._backend.has_room(quota.cost_max(self._size.check(request))):
            return
        cost = quota.txn_cost(request)
        if cost and not self._backend.has_room(cost):
            await self._quota.refuse(cost)

    async def list_here(self, command: Range, call: Call, found: list[RangeResult]) -> Reply:
        """Answer a list; all that it must see is applied here. `found` has what it has read in the
        turn before, or nothing; it is emptied, so that who waits holds no keys. Raises what the
        backend does."""
        read, answer = partial(self._list, command, call), self._answer_range
        if found and self._is_kept(command, found[0]) and admission.is_free():
            return await self.lists.serve_short(found.pop(), read, answer, call)
        found.clear()
        await admission.wait(call.deadline)
        if self._gate.accounts.enabled:
            await self._access.admit(command, call)
        if self._backend.is_long(command):
            return await self.lists.serve((command,), read, answer, call)
        return await self.lists.serve_short(self._backend.range(command), read, answer, call)

    def _is_kept(self, command: Range, found: RangeResult) -> bool:
        """Whether no compaction can have dropped its large values."""
        revision = command.revision if command.revision > 0 else found.revision
        return self._backend.compact_revision <= revision

    async def _list(self, command: Range, call: Call) -> RangeResult:
        if self._backend.is_long(command):
            result = await long_work.finish(self._backend.range_in_steps(command))
        else:
            result = self._backend.range(command)
        self._access.check(command, call)  # it may not have begun at once
        return result

    async def _read(self, command: Txn, call: Call, *, serializable: bool) -> Reply:
        if not serializable:
            await self._backend.barrier()
        elif is_ahead(command.success + command.failure, self._backend):
            await catch_up(self._backend)
        return await self.read_here(command, call)

    async def read_here(self, command: Txn, call: Call) -> Reply:
        """Answer a transaction that only reads; all that it must see is applied here. Raises what
        the backend does."""
        await admission.wait(call.deadline)
        await self._access.admit(command, call)

        async def read() -> TxnResult:
            result = await long_work.finish(await self._backend.read_txn(command))
            self._access.check(command, call)  # the read may have begun later
            return result

        ranges = [
            each if type(each) is Range else Range(each.key, each.range_end)
            for each in ranges_of(command)
        ]
        return await self.lists.serve(ranges, read, self.answer_txn, call)

    async def _write(self, request: pb.TxnRequest, call: Call) -> TxnResult:
        command = check_txn(request, self._limits.max_txn_ops)
        await self._check_room(request)
        if orders_values(command):
            await self.compared.load(command, call)
        result = await self._access.propose(command, call)
        assert isinstance(result, TxnResult)
        return result

    async def _answer_range(self, result: RangeResult) -> Reply:
        if long_answers.is_long(result):
            return await self._long(result)
        return self._responses.range(result, await self._load(result))

    async def answer_txn(self, result: TxnResult) -> Reply:
        """Raises what `Backend.load` raises, and GrpcError."""
        responses = result.responses
        if responses.count(PutResult(result.revision, None)) == len(responses):
            return self._responses.txn(result, values.NOTHING)  # no keys to measure or to load
        if long_answers.is_long(result):
            return await self._long(result)
        await answer_size.check(result, self._limits)  # of many short ones
        return self._responses.txn(result, await self._load(result))

    async def _long(self, result: RangeResult | DeleteResult | TxnResult) -> Reply:
        with values.keeping(self._backend):
            await answer_size.check(result, self._limits)
            header = self._headers.encoded(result.revision)
            is_repeated = isinstance(result, RangeResult) and self.repeated.note(result)
            repeated = self.repeated if is_repeated else None
            return await long_answers.answer(self._backend, header, result, repeated)

    async def _load(self, result: Result) -> convert.Loaded:
        return await values.load_all(self._backend, result)
