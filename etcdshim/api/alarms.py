"""The Alarm call: list, raise and clear alarms."""

from collections.abc import Mapping
from typing import Final

from etcdshim.accounts.access import Access
from etcdshim.api.header import Headers, check_call
from etcdshim.backend import Backend
from etcdshim.errors import BackendFailure, translate
from etcdshim.pb import rpc_pb2 as pb
from etcdshim.rpc.asgi import Call
from racos.mvcc.auth.guard import Guard
from racos.mvcc.command import Alarm, AlarmKind, AlarmResult, AlarmSwitch

_KINDS: Final = 1 << 32
_NAMES: Final = {kind.value: kind.name for kind in AlarmKind}
_SWITCHES: Final[Mapping[int, bool]] = {
    pb.AlarmRequest.ACTIVATE: True,
    pb.AlarmRequest.DEACTIVATE: False,
}


def describe(alarm: Alarm) -> str:
    """An alarm as Status tells of it: a protobuf's text form, with the blank at its end."""
    member = f"memberID:{alarm.member} " if alarm.member else ""
    return f"{member}alarm:{_NAMES.get(alarm.kind) or _kind_sent(alarm)} "


def kind_name(alarm: Alarm) -> str:
    """As in etcd, an alarm may be of any kind."""
    return _NAMES.get(alarm.kind, "UNKNOWN")


def _kind_kept(kind: int) -> int:
    """A request's number may be below 0; batches and the index have it without a sign."""
    return kind % _KINDS


def _kind_sent(alarm: Alarm) -> int:
    return (alarm.kind + _KINDS // 2) % _KINDS - _KINDS // 2


class AlarmService:
    __slots__ = ("_access", "_backend", "_headers")

    def __init__(self, backend: Backend, headers: Headers, access: Access) -> None:
        self._access = access
        self._backend = backend
        self._headers = headers

    async def alarm(self, request: pb.AlarmRequest, call: Call) -> pb.AlarmResponse:
        check_call(call, self._backend)
        try:
            await self._backend.barrier()
            if request.action == pb.AlarmRequest.GET:
                await self._access.demand(call, Guard.check_known)
                found = self._list(_kind_kept(request.alarm))
            else:
                await self._access.demand(call, Guard.check_root)
                found = await self._switch(request)
        except BackendFailure as failure:
            raise translate(failure) from failure
        response = pb.AlarmResponse(header=self._headers.current())
        for alarm in found:
            response.alarms.add(memberID=alarm.member, alarm=_kind_sent(alarm))
        return response

    def _list(self, kind: int) -> list[Alarm]:
        """All alarms of a kind; NONE stands for any."""
        alarms = self._backend.alarms()
        return [alarm for alarm in alarms if kind in (AlarmKind.NONE, alarm.kind)]

    async def _switch(self, request: pb.AlarmRequest) -> list[Alarm]:
        if request.alarm == pb.NONE or request.action not in _SWITCHES:
            return []  # there is nothing to raise or to clear
        alarm = Alarm(request.memberID, _kind_kept(request.alarm))
        result = await self._backend.propose(AlarmSwitch(alarm, _SWITCHES[request.action]))
        assert isinstance(result, AlarmResult)
        return [] if result.alarm is None else [result.alarm]
