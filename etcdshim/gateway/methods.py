"""Which path of the gateway is which gRPC method."""

from collections.abc import Iterator, Mapping
from typing import Final, NamedTuple

from google.protobuf.message import Message
from google.protobuf.message_factory import GetMessageClass

from etcdshim.pb import election_pb2, lock_pb2, rpc_pb2


class Method(NamedTuple):
    """A gRPC method as the gateway needs it."""

    path: str  # such as /etcdserverpb.KV/Put
    request: type[Message]
    response: type[Message]
    takes_stream: bool
    gives_stream: bool


# Methods and their paths below /v3/, as etcd has them: they follow no rule. A few have two.
_PATHS: Final = """
etcdserverpb.KV Range kv/range, Put kv/put, DeleteRange kv/deleterange, Txn kv/txn,
    Compact kv/compaction
etcdserverpb.Watch Watch watch
etcdserverpb.Lease LeaseGrant lease/grant, LeaseKeepAlive lease/keepalive,
    LeaseRevoke lease/revoke kv/lease/revoke, LeaseLeases lease/leases kv/lease/leases,
    LeaseTimeToLive lease/timetolive kv/lease/timetolive
etcdserverpb.Cluster MemberAdd cluster/member/add, MemberRemove cluster/member/remove,
    MemberUpdate cluster/member/update, MemberList cluster/member/list,
    MemberPromote cluster/member/promote
etcdserverpb.Maintenance Alarm maintenance/alarm, Status maintenance/status,
    Defragment maintenance/defragment, Hash maintenance/hash, HashKV maintenance/hashkv,
    Snapshot maintenance/snapshot, MoveLeader maintenance/transfer-leadership,
    Downgrade maintenance/downgrade
etcdserverpb.Auth AuthEnable auth/enable, AuthDisable auth/disable, AuthStatus auth/status,
    Authenticate auth/authenticate, UserAdd auth/user/add, UserGet auth/user/get,
    UserList auth/user/list, UserDelete auth/user/delete, UserChangePassword auth/user/changepw,
    UserGrantRole auth/user/grant, UserRevokeRole auth/user/revoke, RoleAdd auth/role/add,
    RoleGet auth/role/get, RoleList auth/role/list, RoleDelete auth/role/delete,
    RoleGrantPermission auth/role/grant, RoleRevokePermission auth/role/revoke
v3lockpb.Lock Lock lock/lock, Unlock lock/unlock
v3electionpb.Election Campaign election/campaign, Proclaim election/proclaim,
    Leader election/leader, Observe election/observe, Resign election/resign
"""


def _read(paths: str) -> Iterator[tuple[str, Method]]:
    services = {
        service.full_name: service
        for module in (rpc_pb2, lock_pb2, election_pb2)
        for service in module.DESCRIPTOR.services_by_name.values()
    }
    for line in paths.replace("\n    ", " ").strip().splitlines():
        service, _, methods = line.partition(" ")
        for entry in methods.split(","):
            name, *below = entry.split()
            found = services[service].methods_by_name[name]
            method = Method(
                f"/{service}/{name}",
                GetMessageClass(found.input_type),
                GetMessageClass(found.output_type),
                found.client_streaming,
                found.server_streaming,
            )
            for path in below:
                yield f"/v3/{path}", method


METHODS: Final[Mapping[str, Method]] = dict(_read(_PATHS))
