"""The Election service."""

from etcdshim.api import convert, long_work, values
from etcdshim.api.header import Headers
from etcdshim.backend import Backend
from etcdshim.coordination.errors import unknown, with_unknown_code
from etcdshim.coordination.line import Line, Place
from etcdshim.errors import BackendFailure, translate
from etcdshim.pb import election_pb2 as pb
from etcdshim.rpc.call import Call, Stream
from racos.mvcc.command import CodedValue, Event, KeyValue, Put
from racos.mvcc.digest import holds
from racos.mvcc.errors import Compacted
from racos.mvcc.lazy import worked_out
from racos.mvcc.steps import Steps

_NOT_LEADER = "election: not leader"
_NO_LEADER = "election: no leader"
_NO_KEY = '"leader" field must be provided'


class ElectionService:
    """Who stands first in the line of a name leads; the key's value is what the leader says."""

    __slots__ = ("_backend", "_headers", "_line")

    def __init__(self, backend: Backend, headers: Headers, line: Line) -> None:
        self._backend = backend
        self._headers = headers
        self._line = line

    @with_unknown_code
    async def campaign(self, request: pb.CampaignRequest, call: Call) -> pb.CampaignResponse:
        entry = await self._line.enter(request.name, request.lease, request.value, call)
        place = entry.place
        if entry.value is not None and not holds(entry.value, request.value):
            await self._proclaim(place, request.value, call)
        if not await self._line.wait(request.name, place):
            raise unknown(_NOT_LEADER)
        leader = pb.LeaderKey(
            name=request.name, key=place.key, rev=place.created, lease=place.lease
        )
        response = pb.CampaignResponse(leader=leader)
        self._headers.stamp(response.header, entry.revision)  # as etcd
        return response

    @with_unknown_code
    async def proclaim(self, request: pb.ProclaimRequest, call: Call) -> pb.ProclaimResponse:
        response = pb.ProclaimResponse()
        revision = await self._proclaim(_place(request), request.value, call)
        self._headers.stamp(response.header, revision)
        return response

    async def _proclaim(self, place: Place, value: bytes, call: Call) -> int:
        put = Put(place.key, value, place.lease or await self._line.new_lease(call))
        result = await self._line.change(call, place.key, place.created, put)
        if not result.succeeded:
            raise unknown(_NOT_LEADER)
        return result.revision

    @with_unknown_code
    async def leader(self, request: pb.LeaderRequest, call: Call) -> pb.LeaderResponse:
        await self._backend.barrier()
        await self._line.look(request.name, call)
        leader = await self._line.first(request.name)
        await self._line.look(request.name, call)  # that may have had to wait
        if leader is None:
            raise unknown(_NO_LEADER)
        return await self._announce(leader)

    @with_unknown_code
    async def resign(self, request: pb.ResignRequest, call: Call) -> pb.ResignResponse:
        result = await self._line.leave(_place(request), call)
        response = pb.ResignResponse()
        self._headers.stamp(response.header, result.revision)
        return response

    async def observe(self, stream: Stream) -> None:
        """Send the leader of the moment, then each word of it and each new one."""
        request = await stream.receive()
        if request is None:
            return
        assert isinstance(request, pb.LeaderRequest)
        try:
            await self._backend.barrier()
            await self._line.look(request.name, stream)
            told: KeyValue | None = None
            while True:
                seen = self._backend.revision
                leader = await self._line.first(request.name)
                if leader is None:
                    if seen == self._backend.revision:  # else one may have come meanwhile
                        await self._line.until_changed(request.name)
                    continue
                if told is None or leader[:4] != told[:4]:  # the value may be kept in another way
                    await stream.send(await self._announce(leader))
                told = await self._follow(leader, seen, request.name, stream)
        except BackendFailure as failure:
            raise unknown(translate(failure).message) from failure

    async def _follow(self, leader: KeyValue, seen: int, name: bytes, stream: Stream) -> KeyValue:
        """Send what this leader says after the revision `seen`, until its key is gone, or what was
        said cannot be told; what was sent last."""
        key = leader.key
        while True:
            now = self._backend.revision
            try:
                events = await long_work.finish(self._events(key, seen + 1, now))
            except Compacted:
                return leader
            for event in events:
                if event.is_delete:
                    return leader
                if event.kv.mod_revision > leader.mod_revision:
                    leader = event.kv
                    await stream.send(await self._announce(leader))
            seen = now
            if now == self._backend.revision:
                seen = await self._line.until_changed(name)
            if not seen:
                return leader

    def _events(self, key: bytes, first: int, last: int) -> Steps[list[Event]]:
        """Of one key. Much may have happened to others while the observer was slow to read."""
        found: list[Event] = []
        for _, given in self._backend.history(first, last, (key, key + b"\0")):
            events = yield from worked_out(given)
            found += events
            if not events:
                yield
        return found

    async def _announce(self, leader: KeyValue) -> pb.LeaderResponse:
        response = pb.LeaderResponse(header=self._headers.current())
        coded = [leader.value] if isinstance(leader.value, CodedValue) else ()
        loaded = await values.load(self._backend, coded) if coded else values.NOTHING
        convert.fill_key_value(response.kv, leader, loaded)
        return response


def _place(request: pb.ProclaimRequest | pb.ResignRequest) -> Place:
    if not request.HasField("leader"):
        raise unknown(_NO_KEY)
    return Place(request.leader.key, request.leader.rev, request.leader.lease)
