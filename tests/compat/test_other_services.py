"""The small services on the wire: health, status, members, and refused changes of them."""

import pytest

from etcdshim.pb import health_pb2
from etcdshim.pb import rpc_pb2 as pb
from tests.compat.pair import Failure, Pair

pytestmark = [pytest.mark.process, pytest.mark.slow]


def test_health_check(pair: Pair) -> None:
    path = "/grpc.health.v1.Health/Check"
    for service in ("", "etcdserverpb.KV"):
        pair.call(path, health_pb2.HealthCheckRequest(service=service))


def test_alarms(pair: Pair) -> None:
    pair.call("/etcdserverpb.Maintenance/Alarm", pb.AlarmRequest())


def test_auth_without_users(pair: Pair) -> None:
    for method, request in (
        ("AuthStatus", pb.AuthStatusRequest()),
        ("AuthDisable", pb.AuthDisableRequest()),
        ("Authenticate", pb.AuthenticateRequest(name="a", password="b")),
        ("UserList", pb.AuthUserListRequest()),
        ("RoleList", pb.AuthRoleListRequest()),
    ):
        pair.call(f"/etcdserverpb.Auth/{method}", request)


def test_status_keeps_what_clients_rely_on(pair: Pair) -> None:
    for server in (pair.etcd, pair.ours):
        status = server.call("/etcdserverpb.Maintenance/Status", pb.StatusRequest())
        assert isinstance(status, pb.StatusResponse)
        assert 0 < status.dbSizeInUse <= status.dbSize, server.name
        assert status.raftIndex >= status.raftAppliedIndex > 0, server.name
        assert status.leader, server.name
        assert status.raftTerm, server.name
        assert list(status.errors) == [], server.name


def test_member_list_has_this_member_and_no_revision(pair: Pair) -> None:
    for server in (pair.etcd, pair.ours):
        for linearizable in (False, True):
            request = pb.MemberListRequest(linearizable=linearizable)
            answer = server.call("/etcdserverpb.Cluster/MemberList", request)
            assert isinstance(answer, pb.MemberListResponse)
            assert answer.header.revision == 0, server.name
            assert server.member_id() in [member.ID for member in answer.members], server.name


def test_no_leader_moves_to_an_unknown_member(pair: Pair) -> None:
    request = pb.MoveLeaderRequest(targetID=123)
    answer = pair.call("/etcdserverpb.Maintenance/MoveLeader", request)
    assert answer == Failure("FAILED_PRECONDITION", "etcdserver: bad leader transferee")


CLUSTER = "/etcdserverpb.Cluster"


@pytest.mark.parametrize(
    "urls",
    [
        [],
        ["x"],
        ["http://a"],
        ["ftp://a:1"],
        ["http://a:1/path"],
        ["http://a:1", "http://b"],
        ["http://a:x"],
    ],
)
def test_members_with_bad_urls_are_refused(pair: Pair, urls: list[str]) -> None:
    answer = pair.call(f"{CLUSTER}/MemberAdd", pb.MemberAddRequest(peerURLs=urls))
    assert answer == Failure("INVALID_ARGUMENT", "etcdserver: given member URLs are invalid")


def test_unknown_members_cannot_be_changed(pair: Pair) -> None:
    for name, request in (
        ("MemberRemove", pb.MemberRemoveRequest(ID=123)),
        ("MemberUpdate", pb.MemberUpdateRequest(ID=123, peerURLs=["http://a:1"])),
        ("MemberPromote", pb.MemberPromoteRequest(ID=123)),
    ):
        answer = pair.call(f"{CLUSTER}/{name}", request)
        assert answer == Failure("NOT_FOUND", "etcdserver: member not found"), name


def test_the_last_member_stays_and_is_no_learner(pair: Pair) -> None:
    for request in (pb.MemberRemoveRequest, pb.MemberPromoteRequest):
        listed = pair.ours.call(f"{CLUSTER}/MemberList", pb.MemberListRequest())
        assert isinstance(listed, pb.MemberListResponse)
        if request is pb.MemberRemoveRequest and len(listed.members) > 1:
            continue
        path = f"{CLUSTER}/{request.__name__.removesuffix('Request')}"
        theirs, own = [
            each.call(path, request(ID=each.member_id())) for each in (pair.etcd, pair.ours)
        ]
        assert isinstance(theirs, Failure)
        assert own == theirs
