"""Maintenance: Status, Defragment, Hash, HashKV, MoveLeader and Downgrade."""

import re
from collections.abc import AsyncIterator, Iterable, Sequence
from contextlib import asynccontextmanager
from zlib import crc32

from etcdshim.accounts.access import Access
from etcdshim.api.alarms import describe
from etcdshim.api.catch_up import catch_up
from etcdshim.api.header import Headers, check_call
from etcdshim.api.long_work import fingerprint, others_first
from etcdshim.backend import Backend
from etcdshim.errors import Refusal, no_downgrade
from etcdshim.pb import rpc_pb2 as pb
from etcdshim.rpc.asgi import Call
from etcdshim.waiting import Places
from racos.long_sort import sorted_parts
from racos.mvcc.auth.guard import Guard
from racos.mvcc.command import Alarm

VERSION = "3.6.11"  # of etcd's API, which clients read to choose features
STORAGE_VERSION = "3.6.0"
_HASHES_AT_ONCE = 2
_VERSION_FORMAT = re.compile(r"([0-9]{1,9})\.([0-9]{1,9})(?:\.[0-9]{1,9})?")


class MaintenanceService:
    __slots__ = ("_access", "_backend", "_hashing", "_headers")

    def __init__(self, backend: Backend, headers: Headers, access: Access) -> None:
        self._access = access
        self._backend = backend
        self._headers = headers
        self._hashing = Places(_HASHES_AT_ONCE)

    @property
    def waiting(self) -> int:
        """Calls for a hash."""
        return self._hashing.waiting

    async def status(self, _request: pb.StatusRequest, call: Call) -> pb.StatusResponse:
        check_call(call, self._backend)
        await self._access.demand(call, Guard.check_known)
        status = self._backend.status()
        errors = list(status.errors)
        _, no_leader = Refusal.NO_LEADER.value
        if status.leader == 0 and no_leader not in errors:
            errors.append(no_leader)
        errors += map(describe, self._backend.alarms())
        response = pb.StatusResponse(
            version=VERSION,
            dbSize=status.db_size,
            leader=status.leader,
            raftIndex=status.committed_index,
            raftTerm=self._backend.term,
            raftAppliedIndex=status.applied_index,
            errors=errors,
            dbSizeInUse=status.db_size_in_use,
            isLearner=self._is_learner(),
            storageVersion=STORAGE_VERSION,
            dbSizeQuota=status.db_size_quota,
            downgradeInfo=pb.DowngradeInfo(enabled=False),
        )
        self._headers.stamp(response.header, self._backend.revision)
        return response

    async def defragment(self, _request: pb.DefragmentRequest, call: Call) -> pb.DefragmentResponse:
        """Answers at once: space is given back while the store works, never by a stop."""
        check_call(call, self._backend)
        await self._access.demand(call, Guard.check_root)
        self._backend.defragment()
        return pb.DefragmentResponse()

    async def move_leader(self, request: pb.MoveLeaderRequest, call: Call) -> pb.MoveLeaderResponse:
        """Every member takes writes as it is: there is nothing to move. Scripts that do it before
        they stop a member go on, and learn of one that is not there."""
        check_call(call, self._backend)
        await self._access.demand(call, Guard.check_root)
        members = self._backend.members()
        if not any(each.id == request.targetID and not each.is_learner for each in members):
            raise Refusal.BAD_TRANSFEREE.error()
        return pb.MoveLeaderResponse()

    async def downgrade(self, request: pb.DowngradeRequest, call: Call) -> pb.DowngradeResponse:
        """No version of etcd opens a member's directory, so none is ever promised."""
        check_call(call, self._backend)
        await self._access.demand(call, Guard.check_root)
        if request.action == pb.DowngradeRequest.CANCEL:
            raise Refusal.NO_DOWNGRADE.error()
        if request.action not in pb.DowngradeRequest.DowngradeAction.values():
            raise Refusal.UNKNOWN_METHOD.error()
        wanted = _VERSION_FORMAT.fullmatch(request.version)
        if wanted is None:
            raise Refusal.VERSION_FORMAT.error()
        major, minor, *_ = map(int, VERSION.split("."))
        if (int(wanted[1]), int(wanted[2])) != (major, minor - 1):
            raise Refusal.VERSION_TOO_FAR.error()
        raise no_downgrade(request.version)

    async def hash_kv(self, request: pb.HashKVRequest, call: Call) -> pb.HashKVResponse:
        """The hash of all keys and versions kept up to a revision; O(versions), in small steps."""
        async with self._turn_to_hash(call):
            work, revision = await fingerprint(self._backend, request.revision)
        response = pb.HashKVResponse(
            hash=work.value, compact_revision=work.compact_revision, hash_revision=work.revision
        )
        self._headers.stamp(response.header, revision)
        return response

    async def hash(self, _request: pb.HashRequest, call: Call) -> pb.HashResponse:
        """As HashKV now, with the alarms and which leases there are: everything replicated that
        does not change by itself."""
        async with self._turn_to_hash(call):
            leases, alarms = self._backend.lease_table.ttls(), tuple(self._backend.alarms())
            work, revision = await fingerprint(self._backend, 0)
            response = pb.HashResponse(hash=await _with_rest(work.value, leases, alarms))
        self._headers.stamp(response.header, revision)
        return response

    @asynccontextmanager
    async def _turn_to_hash(self, call: Call) -> AsyncIterator[None]:
        check_call(call, self._backend)
        await catch_up(self._backend)
        await self._access.demand(call, Guard.check_root)  # others take no place in the queue
        async with self._hashing.take(call.deadline):
            await self._access.demand(call, Guard.check_root)  # what is hashed is of now
            yield

    def _is_learner(self) -> bool:
        own = self._backend.member_id
        return any(member.is_learner for member in self._backend.members() if member.id == own)


async def _with_rest(crc: int, leases: Iterable[tuple[int, int]], alarms: Sequence[Alarm]) -> int:
    """The CRC goes on over one list, as Python writes it: the ids in order, then the alarms.
    Members of all versions have to agree on it."""
    crc, comma = crc32(b"[", crc), ""
    async for ids in sorted_parts((id_ for id_, _ in leases), others_first):
        crc, comma = crc32((comma + ", ".join(map(repr, ids))).encode(), crc), ", "
    end = comma + ", ".join(map(repr, alarms)) if alarms else ""
    return crc32(f"{end}]".encode(), crc)
