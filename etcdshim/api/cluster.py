"""Cluster: the members, and how one takes the place of another."""

import asyncio
from collections.abc import Callable, Sequence
from urllib.parse import urlsplit

from etcdshim.accounts.access import Access
from etcdshim.api.header import Headers, check_call
from etcdshim.backend import Backend, MemberInfo
from etcdshim.errors import (
    BackendFailure,
    Refusal,
    still_leaving,
    translate,
    unimplemented,
    without_members,
)
from etcdshim.pb import rpc_pb2 as pb
from etcdshim.rpc.asgi import Call, GrpcError
from racos.mvcc.auth.guard import Guard
from racos.mvcc.members.commands import (
    MemberAdd,
    MemberCommand,
    MemberJoin,
    MemberLeave,
    MemberPromote,
    MemberRemove,
    MembersFound,
    MemberUpdate,
    Occupant,
)
from racos.mvcc.members.errors import NoVacancy

SETTLE_SECONDS = 4.0  # for a change of the number of members with a vote; etcdctl waits 5 s
HEAR_SECONDS = 1.5  # for the others to say who they are, to a member that has just started
LOOK_SECONDS = 0.05
URL_BYTES_MAX = 900  # of all URLs of a member: they have to fit into a handshake


class ClusterService:
    __slots__ = ("_access", "_backend", "_headers")

    def __init__(self, backend: Backend, headers: Headers, access: Access) -> None:
        self._access = access
        self._backend = backend
        self._headers = headers

    async def member_list(self, request: pb.MemberListRequest, call: Call) -> pb.MemberListResponse:
        check_call(call, self._backend)
        if request.linearizable:
            await self._barrier()
        await self._access.demand(call, Guard.check_known)
        response = pb.MemberListResponse(members=self._members())
        self._headers.stamp(response.header, 0)  # membership has no revision; etcd sends 0 as well
        return response

    async def member_add(self, request: pb.MemberAddRequest, call: Call) -> pb.MemberAddResponse:
        """It is not there until it starts, and so has no name."""
        check_call(call, self._backend)
        urls = checked_urls(request.peerURLs)
        await self._access.demand(call, Guard.check_root)
        id_ = self._backend.new_member_id(urls)
        if request.isLearner:
            await self._grow(MemberJoin(id_, urls, wants_vote=False), call)
        else:
            try:
                await self._change(MemberAdd(id_, urls), call)
            except NoVacancy:
                await self._grow(MemberJoin(id_, urls, wants_vote=True), call)
        members = self._members()
        gone = pb.Member(ID=id_, peerURLs=urls)  # again, in the meantime
        response = pb.MemberAddResponse(
            member=next((each for each in members if id_ == each.ID), gone), members=members
        )
        self._headers.stamp(response.header, 0)
        return response

    async def member_remove(
        self, request: pb.MemberRemoveRequest, call: Call
    ) -> pb.MemberRemoveResponse:
        check_call(call, self._backend)
        await self._access.demand(call, Guard.check_root)
        if not await self._until(lambda: self._is_dispensable(request.ID), HEAR_SECONDS):
            raise self._why_needed(request.ID)
        try:
            await self._remove(request.ID, call)
        except GrpcError:
            # A member that hears from the others that it has left stops, and fails all that waits.
            if self._backend.member_id != request.ID or self._is_member(request.ID):
                raise
        response = pb.MemberRemoveResponse(members=self._members())
        self._headers.stamp(response.header, 0)
        return response

    async def member_update(
        self, request: pb.MemberUpdateRequest, call: Call
    ) -> pb.MemberUpdateResponse:
        check_call(call, self._backend)
        await self._access.demand(call, Guard.check_root)
        await self._barrier()
        if not self._is_member(request.ID):
            raise Refusal.MEMBER_NOT_FOUND.error()
        urls = checked_urls(request.peerURLs)
        await self._change(MemberUpdate(request.ID, peer_urls=urls), call)
        response = pb.MemberUpdateResponse(members=self._members())
        self._headers.stamp(response.header, 0)
        return response

    async def member_promote(
        self, request: pb.MemberPromoteRequest, call: Call
    ) -> pb.MemberPromoteResponse:
        """It gets its vote at once, or with another one: above two, the number of votes is odd."""
        check_call(call, self._backend)
        await self._access.demand(call, Guard.check_root)
        member = self._find(request.ID)
        if member is None:
            raise Refusal.MEMBER_NOT_FOUND.error()
        if not member.is_learner:
            raise Refusal.NO_LEARNER.error()
        # One that has just said that it is ready may not have told this member yet.
        if not await self._until(lambda: self._backend.may_vote(request.ID), HEAR_SECONDS):
            raise Refusal.LEARNER_NOT_READY.error()
        await self._grow(MemberPromote(request.ID), call)
        response = pb.MemberPromoteResponse(members=self._members())
        self._headers.stamp(response.header, 0)
        return response

    async def _remove(self, id_: int, call: Call) -> None:
        if self._backend.without_growth(id_):
            await self._change(MemberRemove(id_), call)
        else:
            await self._change(MemberLeave(id_, self._backend.has_successor(id_)), call)
            if not await self._until(lambda: not self._is_member(id_)):
                raise still_leaving(id_)

    def _is_dispensable(self, id_: int) -> bool:
        return self._backend.may_leave(id_) or self._backend.has_successor(id_)

    def _why_needed(self, id_: int) -> GrpcError:
        """As etcd tells them apart: the others have never started, or they are down."""
        if earlier := self._backend.without_pairs():
            return without_members(earlier)
        stay = [each for each in self._backend.members() if each.id != id_ and not each.is_learner]
        started = sum(bool(each.name) for each in stay)
        refusal = Refusal.UNHEALTHY if started > len(stay) // 2 else Refusal.TOO_FEW_MEMBERS
        return refusal.error()

    async def _barrier(self) -> None:
        """From here on, this member knows of every change that was answered before."""
        try:
            await self._backend.barrier()
        except BackendFailure as failure:
            raise translate(failure) from failure

    def _find(self, id_: int) -> MemberInfo | None:
        return next((each for each in self._backend.members() if each.id == id_), None)

    def _is_member(self, id_: int) -> bool:
        return self._find(id_) is not None

    async def _until(self, holds: Callable[[], bool], seconds: float = SETTLE_SECONDS) -> bool:
        """Wait for a moment until that holds; whether it does."""
        for _ in range(round(seconds / LOOK_SECONDS)):
            if holds():
                return True
            await asyncio.sleep(LOOK_SECONDS)
        return holds()

    async def _grow(self, command: MemberCommand, call: Call) -> None:
        """A change after which the number of members with a vote is another one."""
        if not await self._until(lambda: not self._backend.without_growth(0), HEAR_SECONDS):
            raise without_members(self._backend.without_growth(0))
        await self._change(command, call)
        await asyncio.sleep(2 * LOOK_SECONDS)
        await self._until(lambda: not self._backend.is_under_way())

    async def _change(self, command: MemberCommand, call: Call) -> None:
        if self._backend.has_fixed_members:
            raise unimplemented("a change of the members with --engine=queue is")
        leaving = command.id if isinstance(command, MemberRemove | MemberLeave) else 0
        if not await self._until(lambda: not self._backend.without_members(leaving), HEAR_SECONDS):
            raise without_members(self._backend.without_members(leaving))
        try:
            await self._backend.barrier()
            founders = [Occupant(*member[:3]) for member in self._backend.members()]
            await self._backend.propose(MembersFound(tuple(founders)))
            await self._access.propose(command, call)
        except NoVacancy:
            raise
        except BackendFailure as failure:
            raise translate(failure) from failure

    def _members(self) -> list[pb.Member]:
        return [_message(member) for member in self._backend.members()]


def _message(member: MemberInfo) -> pb.Member:
    return pb.Member(
        ID=member.id,
        name=member.name,
        peerURLs=member.peer_urls,
        clientURLs=member.client_urls,
        isLearner=member.is_learner,
    )


def checked_urls(given: Sequence[str]) -> tuple[str, ...]:
    """A member's URLs in order, as etcd keeps them."""
    urls = sorted(url.strip() for url in given)
    if not urls or sum(map(len, urls)) > URL_BYTES_MAX or not all(map(_is_url, urls)):
        raise Refusal.BAD_MEMBER_URLS.error()
    return tuple(urls)


def _is_url(url: str) -> bool:
    """Whether it is http://HOST:PORT, or https://."""
    try:
        parts = urlsplit(url)
        is_whole = bool(parts.hostname) and parts.port is not None
    except ValueError:
        return False
    return (
        is_whole
        and parts.scheme in ("http", "https")
        and url == f"{parts.scheme}://{parts.netloc}"
        and "@" not in url
        and url.isprintable()
        and " " not in url
    )
