"""What etcd's raft log asks of the store: entries to commands."""

import re
from collections.abc import Iterable

from google.protobuf.message import DecodeError

from etcdshim.accounts.raft_log import account_change
from etcdshim.api.convert import to_delete, to_put, to_txn
from etcdshim.limits import Limits
from etcdshim.pb import raft_pb2 as raft
from etcdshim.pb import rpc_pb2 as pb
from racos.backup.takeover import Requests
from racos.mvcc.auth.commands import ROOT, Caller
from racos.mvcc.command import (
    Alarm,
    AlarmSwitch,
    ByUser,
    Command,
    Compact,
    LeaseGrant,
    LeaseRevoke,
    Plain,
)

__all__ = ["read"]

_TTL_MIN = Limits().lease_ttl_min  # etcd raises lower ones as it applies them
_TTL_MAX = Limits().lease_ttl_max  # and refuses higher ones only then
# Id and method: members tell their names in this way, too.
_V2_REQUEST = re.compile(rb"\x08[\x80-\xff]*[\x00-\x7f]\x12")
_ALARMS = (pb.NOSPACE, pb.CORRUPT)


def read(entries: Iterable[bytes]) -> Requests:
    """What the requests in a log come to, in order. DecodeError if one is none.

    What etcd refused when it applied it is left out, or the store refuses it, too.
    """
    commands: list[Command] = []
    has_invalid_grant = False
    for data in filter(None, entries):  # a new leader begins with an empty one
        try:
            request = raft.InternalRaftRequest.FromString(data)
        except DecodeError:
            if _V2_REQUEST.match(data):
                continue
            raise
        command = _command(request)
        if command is not None:
            commands.append(command)
        elif request.HasField("auth_role_grant_permission"):
            has_invalid_grant = True
    return Requests(tuple(commands), has_invalid_grant)


def _command(request: raft.InternalRaftRequest) -> Command | None:
    """None for what does not change the store."""
    command = _unsigned(request)
    if command is None or isinstance(command, AlarmSwitch):
        return command
    if isinstance(command, Compact | LeaseGrant):  # which some versions do for everybody
        return ByUser(command, Caller(ROOT, 1))
    return ByUser(command, Caller(request.header.username, request.header.auth_revision))


def _unsigned(request: raft.InternalRaftRequest) -> Plain | None:
    if request.HasField("put"):
        return to_put(request.put)
    if request.HasField("txn"):
        return to_txn(request.txn)
    if request.HasField("delete_range"):
        return to_delete(request.delete_range)
    if request.HasField("compaction"):
        return Compact(request.compaction.revision, request.compaction.physical)
    if request.HasField("lease_grant"):
        grant = request.lease_grant
        return LeaseGrant(grant.ID, max(grant.TTL, _TTL_MIN)) if grant.TTL <= _TTL_MAX else None
    if request.HasField("lease_revoke"):
        return LeaseRevoke(request.lease_revoke.ID)
    if request.HasField("alarm"):
        return _alarm(request.alarm)
    return account_change(request)


def _alarm(request: pb.AlarmRequest) -> AlarmSwitch | None:
    if request.action == pb.AlarmRequest.GET or request.alarm not in _ALARMS:
        return None
    is_on = request.action == pb.AlarmRequest.ACTIVATE
    return AlarmSwitch(Alarm(request.memberID, request.alarm), is_on)
