"""Keys under one name, in the order in which they were made: whoever made the oldest has its turn.

A key is NAME/LEASE, in hexadecimal, and lives as long as its lease. Clients that bring their own
recipes (etcdctl lock, the concurrency package of Go's client) use the same keys, so all stand in
one line.
"""

import asyncio
import sys
from typing import NamedTuple

from etcdshim.accounts.access import Access
from etcdshim.api import admission, long_work
from etcdshim.api.checks import SizeCheck
from etcdshim.api.lease import LeaseService
from etcdshim.api.quota import PUT_BYTES, Quota
from etcdshim.backend import Backend
from etcdshim.coordination.changes import Changes
from etcdshim.errors import Refusal
from etcdshim.limits import Limits
from etcdshim.pb import rpc_pb2 as pb
from etcdshim.rpc.call import Call
from etcdshim.waiting import Bounds, Places
from racos.mvcc.command import (
    Compare,
    CompareResult,
    CompareTarget,
    DeleteRange,
    KeyValue,
    Operation,
    Put,
    Range,
    RangeResult,
    Result,
    SortOrder,
    SortTarget,
    Txn,
    TxnResult,
    Value,
)

LEASE_SECONDS = 60  # of those who name no lease; nobody keeps it alive but the client
# In long lines. Who waits for that is not refused: he has his place, and would lose it.
_SEARCHES_AT_ONCE = 4


class Place(NamedTuple):
    """A key in the line."""

    key: bytes
    created: int  # revision
    lease: int


class Entry(NamedTuple):
    place: Place
    revision: int  # of the store, then
    value: Value | None  # that the place had before, if this lease had it already


class Line:
    """Lets clients stand in line; those of one name share it."""

    __slots__ = (
        "_access",
        "_backend",
        "_changes",
        "_last",
        "_leases",
        "_quota",
        "_searches",
        "_size",
    )

    def __init__(
        self, backend: Backend, limits: Limits, leases: LeaseService, access: Access
    ) -> None:
        self._access = access
        self._backend = backend
        self._changes = Changes(backend)
        self._last: dict[bytes, Place] = {}  # by name: the newest of those who wait here
        self._leases = leases
        self._quota = Quota(backend)
        self._searches = Places(_SEARCHES_AT_ONCE, Bounds(calls=sys.maxsize))
        self._size = SizeCheck(limits.max_request_bytes, backend.member_id)

    async def enter(self, name: bytes, lease: int, value: bytes, call: Call) -> Entry:
        """Join the line, or find the place that this lease has there already."""
        await self.look(name, call)
        if lease:
            await self._access.demand(call, lambda guard, who: guard.check_lease(lease, who))
            self._backend.keep_alive(lease).add_done_callback(_forget)
        else:
            lease = await self.new_lease(call)
        key = b"%b/%x" % (name, lease)
        cost = PUT_BYTES + len(key) + len(value)
        if not self._backend.has_room(cost):
            await self._quota.refuse(cost)
        result = await self.change(call, key, 0, Put(key, value, lease), Range(key))
        if result.succeeded:
            return Entry(Place(key, result.revision, lease), result.revision, None)
        found = result.responses[0]
        assert isinstance(found, RangeResult)
        own = found.kvs[0]
        return Entry(Place(key, own.create_revision, lease), result.revision, own.value)

    async def new_lease(self, call: Call) -> int:
        """For who names none."""
        granted = await self._leases.grant(pb.LeaseGrantRequest(TTL=LEASE_SECONDS), call)
        return granted.ID

    async def change(
        self,
        call: Call,
        key: bytes,
        created: int,
        then: Operation,
        otherwise: Operation | None = None,
    ) -> TxnResult:
        """`then`, if the key was made by that revision (0: if there is none), else `otherwise`."""
        self._check(key, then.value if isinstance(then, Put) else b"")
        condition = Compare(CompareResult.EQUAL, CompareTarget.CREATE, key, created)
        failure = () if otherwise is None else (otherwise,)
        result: Result = await self._access.propose(Txn((condition,), (then,), failure), call)
        assert isinstance(result, TxnResult)
        return result

    async def wait(self, name: bytes, place: Place) -> bool:
        """Wait until nobody is before this place, and leave it if the caller gives up; whether it
        is still there."""
        last = self._last.get(name)
        if last is None or last.created < place.created:
            self._last[name] = place
        try:
            # Any place before this one will do to wait for, and one that is known needs no search.
            while last and last.created < place.created and self._both_stand(last, place):
                await self._changes.next((last.key, None), (place.key, None))
            while self._stands(place):
                before = await self.first(name, before=place.created)
                if before is None:
                    await self._backend.barrier()  # or its lease has ended, unheard of here
                    return self._stands(place)
                # A long line is looked through in steps: either may have gone since.
                other = Place(before.key, before.create_revision, before.lease)
                if self._both_stand(other, place):
                    await self._changes.next((before.key, None), (place.key, None))
        except BaseException:
            self._leave(place).add_done_callback(_forget)
            raise
        finally:
            if self._last.get(name) is place:
                del self._last[name]
        return False

    def _both_stand(self, one: Place, other: Place) -> bool:
        return self._stands(one) and self._stands(other)

    def _stands(self, place: Place) -> bool:
        found = self._backend.range(Range(place.key, keys_only=True)).kvs
        return bool(found) and found[0].create_revision == place.created

    def _leave(self, place: Place) -> asyncio.Future[Result]:
        """For a caller who has gone."""
        condition = Compare(CompareResult.EQUAL, CompareTarget.CREATE, place.key, place.created)
        leaving = Txn((condition,), (DeleteRange(place.key),), ())
        return self._backend.propose(self._access.gate.own(leaving))

    async def leave(self, place: Place, call: Call) -> TxnResult:
        return await self.change(call, place.key, place.created, DeleteRange(place.key))

    async def delete(self, key: bytes, call: Call) -> Result:
        """A place that is the caller's by its key alone."""
        self._check(key)
        return await self._access.propose(DeleteRange(key), call)

    def _check(self, key: bytes, value: Value = b"") -> None:
        """Refuse what could not be put either: some clients say themselves which key is theirs."""
        if not key:
            raise Refusal.KEY_NOT_PROVIDED.error()
        assert isinstance(value, bytes)
        if not self._size.is_safe(len(key) + len(value)):
            self._size.check(pb.PutRequest(key=key, value=value))

    async def look(self, name: bytes, call: Call) -> None:
        """Raise an AuthError if the caller may not see who stands in the line."""
        if self._access.gate.accounts.enabled:
            await self._access.admit(Range(name + b"/", name + b"0"), call)

    async def first(self, name: bytes, before: int = 0) -> KeyValue | None:
        """The oldest key, as this member knows the line; or the last one older than `before`."""
        request = Range(
            name + b"/",
            name + b"0",  # which follows the slash
            limit=1,
            sort_order=SortOrder.DESCEND if before else SortOrder.ASCEND,
            sort_target=SortTarget.CREATE,
            max_create_revision=before - 1 if before else 0,
        )
        await admission.wait()
        if self._backend.is_long(request):
            async with self._searches.take(None):
                found = await long_work.finish(self._backend.range_in_steps(request))
        else:
            found = self._backend.range(request)
        return found.kvs[0] if found.kvs else None

    async def until_changed(self, name: bytes) -> int:
        """As `Changes.next`, for the keys of this line."""
        return await self._changes.next((name + b"/", name + b"0"))


def _forget(done: asyncio.Future[Result] | asyncio.Future[int]) -> None:
    """Nobody waits for it; asyncio would log an error that nobody looked at."""
    if not done.cancelled():
        done.exception()
