"""All services of etcd's API by path, over one backend."""

from collections.abc import Awaitable, Callable
from typing import Any, Final

from google.protobuf.descriptor import ServiceDescriptor
from google.protobuf.message import Message
from google.protobuf.message_factory import GetMessageClass

from etcdshim.accounts.access import Access
from etcdshim.accounts.passwords import Passwords
from etcdshim.accounts.tokens import SimpleTokens, Tokens
from etcdshim.api import admission
from etcdshim.api.alarms import AlarmService
from etcdshim.api.auth import AuthService
from etcdshim.api.cluster import ClusterService
from etcdshim.api.header import Headers
from etcdshim.api.health import HealthService
from etcdshim.api.kv import KvService
from etcdshim.api.large_put import PutDecoder
from etcdshim.api.lease import LeaseService
from etcdshim.api.maintenance import MaintenanceService
from etcdshim.api.plain import PlainRoute, plain_routes
from etcdshim.api.range_stream import RangeStreamService
from etcdshim.api.require_leader import RequireLeader, StreamHandler
from etcdshim.api.snapshot import SnapshotService
from etcdshim.backend import Backend
from etcdshim.coordination.election import ElectionService
from etcdshim.coordination.line import Line
from etcdshim.coordination.lock import LockService
from etcdshim.limits import Limits
from etcdshim.pb import election_pb2, health_pb2, lock_pb2, rpc_pb2
from etcdshim.rpc.asgi import Call, Streaming, Unary
from etcdshim.rpc.call import Reply, Request
from etcdshim.watches.service import WatchService

UnaryHandler = Callable[[Any, Call], Awaitable[Reply]]

SERVICES: tuple[ServiceDescriptor, ...] = tuple(
    service
    for module in (rpc_pb2, lock_pb2, election_pb2, health_pb2)
    for service in module.DESCRIPTOR.services_by_name.values()
)


# Of requests that are not left to their protobuf class.
_DECODERS: Final[dict[str, Request]] = {"/etcdserverpb.KV/Put": PutDecoder()}


class Services:
    """Every RPC of every service.

    `close` ends the open streams, so that their clients resume elsewhere.
    """

    def __init__(
        self,
        backend: Backend,
        limits: Limits | None = None,
        tokens: Tokens | None = None,
        passwords: Passwords | None = None,
    ) -> None:
        limits = limits or Limits()
        headers = Headers(backend)
        tokens = tokens or SimpleTokens(backend)
        self.access = access = Access(backend, tokens)
        self._passwords = passwords or Passwords()
        self._kv = KvService(backend, limits, headers, access)
        self._range_stream = RangeStreamService(backend, limits, headers, access)
        self._plain = plain_routes(backend, limits, headers, access, self._kv)
        self._watch = WatchService(backend, limits, headers, access)
        self.watchers = self._watch.count
        self._lease = LeaseService(backend, limits, headers, access, self._kv.lists)
        self._maintenance = MaintenanceService(backend, headers, access)
        self._alarms = AlarmService(backend, headers, access)
        self._snapshot = SnapshotService(backend, headers, access)
        self._cluster = ClusterService(backend, headers, access)
        self._auth = AuthService(backend, headers, access, tokens, self._passwords)
        line = Line(backend, limits, self._lease, access)
        self._lock = LockService(backend, headers, line)
        self._election = ElectionService(backend, headers, line)
        self._health = HealthService()
        self._require_leader = RequireLeader(backend, limits.no_leader_after)

    def routes(self) -> dict[str, Unary | Streaming]:
        """The handler of each path, such as `/etcdserverpb.KV/Put`."""
        unary, streaming = self._unary_handlers(), self._stream_handlers()
        first = {"/etcdserverpb.Lease/LeaseKeepAlive": self._lease.first_keep_alive}
        table: dict[str, Unary | Streaming] = {}
        for service in SERVICES:
            for method in service.methods:
                path = f"/{service.full_name}/{method.name}"
                request: type[Message] = GetMessageClass(method.input_type)
                if method.client_streaming or method.server_streaming:
                    handler = self._require_leader.guard(streaming[path])
                    table[path] = Streaming(request, handler, first.get(path))
                else:
                    decoder = _DECODERS.get(path, request)
                    plain, burst = self._plain.get(path, PlainRoute())
                    table[path] = Unary(decoder, unary[path], plain, burst)
        return table

    def waiting(self) -> dict[str, int]:
        """How many calls wait for their turn, by kind. Ask on the loop that serves them."""
        found = self._kv.waiting()
        found["list"] += self._range_stream.waiting + admission.waiting()
        return {**found, "hash": self._maintenance.waiting, "login": self._passwords.waiting}

    def close(self) -> None:
        self._watch.close()
        self._lease.close()
        self._health.close()
        self._passwords.close()

    def _unary_handlers(self) -> dict[str, UnaryHandler]:
        return {
            "/etcdserverpb.KV/Range": self._kv.range,
            "/etcdserverpb.KV/Put": self._kv.put,
            "/etcdserverpb.KV/DeleteRange": self._kv.delete_range,
            "/etcdserverpb.KV/Txn": self._kv.txn,
            "/etcdserverpb.KV/Compact": self._kv.compact,
            "/etcdserverpb.Lease/LeaseGrant": self._lease.grant,
            "/etcdserverpb.Lease/LeaseRevoke": self._lease.revoke,
            "/etcdserverpb.Lease/LeaseTimeToLive": self._lease.time_to_live,
            "/etcdserverpb.Lease/LeaseLeases": self._lease.leases,
            "/etcdserverpb.Maintenance/Status": self._maintenance.status,
            "/etcdserverpb.Maintenance/Alarm": self._alarms.alarm,
            "/etcdserverpb.Maintenance/Defragment": self._maintenance.defragment,
            "/etcdserverpb.Maintenance/Hash": self._maintenance.hash,
            "/etcdserverpb.Maintenance/HashKV": self._maintenance.hash_kv,
            "/etcdserverpb.Maintenance/MoveLeader": self._maintenance.move_leader,
            "/etcdserverpb.Maintenance/Downgrade": self._maintenance.downgrade,
            "/etcdserverpb.Cluster/MemberList": self._cluster.member_list,
            "/etcdserverpb.Cluster/MemberAdd": self._cluster.member_add,
            "/etcdserverpb.Cluster/MemberRemove": self._cluster.member_remove,
            "/etcdserverpb.Cluster/MemberUpdate": self._cluster.member_update,
            "/etcdserverpb.Cluster/MemberPromote": self._cluster.member_promote,
            "/etcdserverpb.Auth/AuthEnable": self._auth.enable,
            "/etcdserverpb.Auth/AuthDisable": self._auth.disable,
            "/etcdserverpb.Auth/AuthStatus": self._auth.status,
            "/etcdserverpb.Auth/Authenticate": self._auth.authenticate,
            "/etcdserverpb.Auth/UserAdd": self._auth.user_add,
            "/etcdserverpb.Auth/UserGet": self._auth.user_get,
            "/etcdserverpb.Auth/UserList": self._auth.users,
            "/etcdserverpb.Auth/UserDelete": self._auth.user_delete,
            "/etcdserverpb.Auth/UserChangePassword": self._auth.user_change_password,
            "/etcdserverpb.Auth/UserGrantRole": self._auth.user_grant_role,
            "/etcdserverpb.Auth/UserRevokeRole": self._auth.user_revoke_role,
            "/etcdserverpb.Auth/RoleAdd": self._auth.role_add,
            "/etcdserverpb.Auth/RoleGet": self._auth.role_get,
            "/etcdserverpb.Auth/RoleList": self._auth.roles,
            "/etcdserverpb.Auth/RoleDelete": self._auth.role_delete,
            "/etcdserverpb.Auth/RoleGrantPermission": self._auth.role_grant_permission,
            "/etcdserverpb.Auth/RoleRevokePermission": self._auth.role_revoke_permission,
            "/v3lockpb.Lock/Lock": self._lock.lock,
            "/v3lockpb.Lock/Unlock": self._lock.unlock,
            "/v3electionpb.Election/Campaign": self._election.campaign,
            "/v3electionpb.Election/Proclaim": self._election.proclaim,
            "/v3electionpb.Election/Leader": self._election.leader,
            "/v3electionpb.Election/Resign": self._election.resign,
            "/grpc.health.v1.Health/Check": self._health.check,
        }

    def _stream_handlers(self) -> dict[str, StreamHandler]:
        return {
            "/etcdserverpb.KV/RangeStream": self._range_stream.range,
            "/etcdserverpb.Watch/Watch": self._watch.watch,
            "/etcdserverpb.Lease/LeaseKeepAlive": self._lease.keep_alive,
            "/etcdserverpb.Maintenance/Snapshot": self._snapshot.snapshot,
            "/v3electionpb.Election/Observe": self._election.observe,
            "/grpc.health.v1.Health/Watch": self._health.watch,
        }


def routes(backend: Backend, limits: Limits | None = None) -> dict[str, Unary | Streaming]:
    """The routes of a server that never needs `Services.close`."""
    return Services(backend, limits).routes()
