"""A backend in one process and in memory: no replication, nothing durable.

The baseline to measure the replicated backend against, and what the services are tested on. Values
above `inline_limit` are handed out as coded values, so that the paths which load bytes later are
the same as with the replicated backend.
"""

import asyncio
import secrets
import time
from collections.abc import Callable, Iterable, Sequence
from functools import partial
from typing import Any

from etcdshim.backend import BackendStatus, MemberInfo, ServerStopped, Waiting, WaitingTogether
from racos.mvcc.auth.guard import Gate
from racos.mvcc.bounds import EVERY_KEY, Bounds
from racos.mvcc.command import (
    Alarm,
    ByUser,
    CodedValue,
    Command,
    Event,
    LeaseExpire,
    LeaseRenew,
    LeaseRenewResult,
    Operation,
    Put,
    Range,
    RangeResult,
    Result,
    Txn,
    TxnResult,
    unsigned,
)
from racos.mvcc.digest import digest
from racos.mvcc.errors import StoreError
from racos.mvcc.lease import LeaseInfo, LeaseTable
from racos.mvcc.steps import Steps
from racos.mvcc.store import Store
from racos.mvcc.view import View

_EMPTY_DB_BYTES = 4096
_QUOTA_BYTES = 2 * 1024**3
_COMPACT_VERSIONS = 1000  # in one step


class MemoryBackend:
    """See `etcdshim.backend.Backend`. `inline_limit` None keeps every value inline."""

    cluster_id = 0x0AC05
    term = 1
    has_fixed_members = False

    def __init__(
        self,
        *,
        inline_limit: int | None = None,
        quota_bytes: int = _QUOTA_BYTES,
        member_id: int = 1,
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        self.member_id = member_id
        self._clock = clock
        self._deadlines: dict[int, float] = {}  # of every lease
        self._store = Store()
        self._store.leases.listener = self._arm
        self.gate = Gate()
        self.gate.show(self._store.accounts, self._store.guard)
        self._inline_limit = inline_limit
        self._quota_bytes = quota_bytes
        self._values: dict[bytes, bytes] = {}  # digest -> bytes of the coded values
        self._fetches: set[asyncio.Task[None]] = set()
        self._written_bytes = 0
        self._applied = 1
        self._closed = False
        self._listeners: list[Callable[[int, int], None]] = []

    @property
    def revision(self) -> int:
        return self._store.revision

    @property
    def compact_revision(self) -> int:
        return self._store.compact_revision

    @property
    def dropped_revision(self) -> int:
        return self._store.dropped_revision

    def propose(self, command: Command) -> asyncio.Future[Result]:
        """Applied before this returns; the future is done already."""
        future: asyncio.Future[Result] = asyncio.get_running_loop().create_future()
        if self._closed:
            future.set_exception(ServerStopped())
            return future
        before = self._store.revision
        command = self._code(command)
        needed = self._store.values_needed(command)
        try:
            result = self._store.apply(command, {v: self._values[v.digest] for v in needed})
        except StoreError as refused:
            future.set_exception(refused)
            return future
        assert result is not None
        self._applied += 1
        self._store.commit()
        self._store.shelf.flush()
        while not self._store.compact_some(_COMPACT_VERSIONS):
            pass
        future.set_result(result)
        for listener in tuple(self._listeners):
            listener(before + 1, self._store.revision)
        return future

    def submit(self, command: Command, waiting: Waiting) -> None:
        self.propose(command).add_done_callback(partial(_pass_on, waiting))

    def submit_all(self, puts: list[Put] | list[ByUser], waiting: WaitingTogether) -> None:
        commands: Sequence[Command] = puts
        for put, each in zip(commands, waiting.apart(), strict=True):
            self.submit(put, each)

    def read_all(self, count: int, waiting: Waiting) -> None:  # noqa: ARG002
        self.read(waiting)

    def read(self, waiting: Waiting) -> None:
        self.barrier().add_done_callback(partial(_pass_on, waiting))

    def barrier(self) -> asyncio.Future[None]:
        future: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        if self._closed:
            future.set_exception(ServerStopped())
        else:
            future.set_result(None)
        return future

    def keep_alive(self, id_: int) -> asyncio.Future[int]:
        self.expire_leases()
        future: asyncio.Future[int] = asyncio.get_running_loop().create_future()
        renewal = self.propose(LeaseRenew((id_,)))
        failure = renewal.exception()
        if failure is not None:
            future.set_exception(failure)
            return future
        result = renewal.result()
        assert isinstance(result, LeaseRenewResult)
        future.set_result(result.ttls[0])
        return future

    def lease(self, id_: int, with_keys: bool = True) -> LeaseInfo | None:
        lease = self._store.leases.get(id_)
        if lease is None:
            return None
        remaining = max(0.0, self._deadlines[id_] - self._clock())
        return LeaseInfo(lease.ttl, remaining, tuple(lease.sorted_keys()) if with_keys else ())

    @property
    def lease_table(self) -> LeaseTable:
        return self._store.leases

    def lease_deadlines(self) -> Iterable[tuple[float, int]]:
        return ((at, id_) for id_, at in self._deadlines.copy().items())

    def leases(self) -> Sequence[int]:
        """For programs that use this class: all ids, the one that ends first in front."""
        return sorted(self._deadlines, key=self._deadlines.__getitem__)

    def new_lease_id(self) -> int:
        return secrets.randbelow(2**63 - 1) + 1

    def expire_leases(self) -> None:
        """End the leases whose time has passed; to be called now and then."""
        now = self._clock()
        for id_ in [id_ for id_, deadline in self._deadlines.items() if deadline <= now]:
            lease = self._store.leases.get(id_)
            assert lease is not None
            self.propose(LeaseExpire(id_, lease.renewal))

    def _arm(self, id_: int) -> None:
        lease = self._store.leases.get(id_)
        if lease is None:
            del self._deadlines[id_]
        else:
            self._deadlines[id_] = self._clock() + lease.ttl

    def range(self, request: Range) -> RangeResult:
        return self._store.range(request)

    def present(self, keys: Sequence[bytes]) -> Sequence[bytes | None]:
        return self._store.present(keys)

    def is_long(self, request: Range) -> bool:
        return self._store.is_long(request)

    def range_in_steps(self, request: Range) -> Steps[RangeResult]:
        return self._store.range_in_steps(request)

    async def read_txn(self, request: Txn) -> Steps[TxnResult]:
        needed = self._store.values_needed(request)
        return self._store.read_txn_in_steps(request, {v: self._values[v.digest] for v in needed})

    def cached(self, value: CodedValue) -> bytes | None:  # noqa: ARG002 - always by `load`
        return None

    async def load(
        self,
        values: Sequence[CodedValue],
        *,
        background: bool = False,  # noqa: ARG002 - there is no cache to spare
    ) -> list[bytes]:
        await asyncio.sleep(0)  # as a real fetch: others run in between
        return [self._values[value.digest] for value in values]

    def fetch(self, value: CodedValue, done: Callable[[bytes | Exception], None]) -> None:
        async def tell() -> None:
            try:
                (data,) = await self.load((value,))
            except Exception as failure:  # it is the caller's to say what failed
                done(failure)
            else:
                done(data)

        task = asyncio.create_task(tell())
        self._fetches.add(task)
        task.add_done_callback(self._fetches.discard)

    def view(self) -> View:
        return self._store.view()

    def alarms(self) -> Sequence[Alarm]:
        return tuple(self._store.alarms)

    def without_accounts(self) -> Sequence[str]:
        return ()

    def without_members(self, _leaving: int) -> Sequence[str]:
        return ()

    def without_growth(self, _leaving: int) -> Sequence[str]:
        return ()

    def without_pairs(self) -> Sequence[str]:
        return ()

    def may_vote(self, _id: int) -> bool:
        return False

    def is_under_way(self) -> bool:
        return False

    def may_leave(self, id_: int) -> bool:
        return id_ != self.member_id

    def has_successor(self, _id: int) -> bool:
        return False

    def new_member_id(self, _peer_urls: Iterable[str]) -> int:
        return secrets.randbelow(2**64 - 1) + 1

    def has_room(self, cost: int) -> bool:
        return not self._store.alarms.no_space and self.fits(cost)

    def fits(self, cost: int) -> bool:
        return self._in_use() + cost < self._quota_bytes

    def _in_use(self) -> int:
        usage = self._store.usage
        return _EMPTY_DB_BYTES + usage.inline_bytes + usage.coded_bytes

    def defragment(self) -> None:
        """There is no disk."""

    def history(
        self, start: int, end: int, keys: Bounds = EVERY_KEY, prev_kv: bool = True
    ) -> Iterable[tuple[int, Sequence[Event]]]:
        return self._store.history(start, end, keys, prev_kv)

    def subscribe(self, listener: Callable[[int, int], None]) -> Callable[[], None]:
        self._listeners.append(listener)
        return lambda: self._listeners.remove(listener)

    def leader(self) -> int:
        return self.member_id

    def status(self) -> BackendStatus:
        return BackendStatus(
            db_size=_EMPTY_DB_BYTES + self._written_bytes,
            db_size_in_use=min(self._in_use(), _EMPTY_DB_BYTES + self._written_bytes),
            db_size_quota=self._quota_bytes,
            leader=self.leader(),
            applied_index=self._applied,
            committed_index=self._applied,
            errors=(),
        )

    def members(self) -> Sequence[MemberInfo]:
        table = self._store.members.members
        if not table.positions:
            return (MemberInfo(self.member_id, "memory", (), (), False),)
        learners = [each.occupant for each in table.followers if not each.wants_vote]
        return [
            MemberInfo(*member[:3], (), member in learners)
            for member in table.everyone
            if member is not None
        ]

    def close(self) -> None:
        """Refuse everything from now on."""
        self._closed = True

    def _code(self, command: Command) -> Command:
        if isinstance(command, Put):
            return self._code_put(command)
        if isinstance(command, Txn):
            return self._code_txn(command)
        if isinstance(command, ByUser):
            return command._replace(command=unsigned(self._code(command.command)))
        return command

    def _code_txn(self, txn: Txn) -> Txn:
        return txn._replace(
            success=tuple(map(self._code_operation, txn.success)),
            failure=tuple(map(self._code_operation, txn.failure)),
        )

    def _code_operation(self, operation: Operation) -> Operation:
        if isinstance(operation, Put):
            return self._code_put(operation)
        if isinstance(operation, Txn):
            return self._code_txn(operation)
        return operation

    def _code_put(self, put: Put) -> Put:
        value = put.value
        assert isinstance(value, bytes)
        self._written_bytes += len(put.key) + len(value)
        if self._inline_limit is None or len(value) <= self._inline_limit:
            return put
        name = digest(value)
        self._values[name] = value
        return put._replace(value=CodedValue(len(value), name, (), self._applied, 0, 0))


def _pass_on(waiting: Waiting, future: asyncio.Future[Any]) -> None:
    error = future.exception()
    if waiting.done():
        return
    if error is None:
        waiting.set_result(future.result())
    else:
        assert isinstance(error, Exception)
        waiting.set_exception(error)
