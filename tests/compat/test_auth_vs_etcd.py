"""Users, roles and permissions: the same calls by the same users have the same answers from etcd.

Both begin without users, and are this test's own: once callers are asked, nobody else could use
them. What etcd 3.5.1 lets pass, and later ones refuse, is in tests/etcdshim/test_auth.py.
"""

from collections.abc import Iterator
from functools import cache
from typing import Any, NamedTuple

import grpc
import pytest
from google.protobuf.message import Message

from etcdshim.pb import auth_pb2
from etcdshim.pb import rpc_pb2 as pb
from tests.compat.endpoints import fresh_pair
from tests.compat.pair import Failure, ask

pytestmark = [pytest.mark.process, pytest.mark.slow]


class Both(NamedTuple):
    etcd: grpc.Channel
    ours: grpc.Channel

    def call(self, user: str, path: str, request: Message) -> Any:
        """The answer of both to this user ("" for nobody), without its header."""
        answers = [answer_to(each, user, f"/etcdserverpb.{path}", request) for each in self]
        assert answers[0] == answers[1], f"{user}: {path} {request}"
        return answers[1]


def answer_to(server: grpc.Channel, user: str, path: str, request: Message) -> Message | Failure:
    answer = ask(server, path, request, log_in(server, user) if user else "")
    if isinstance(answer, Failure):
        return answer
    answer.ClearField("header")
    if isinstance(answer, pb.TxnResponse):
        for response in answer.responses:
            getattr(response, response.WhichOneof("response")).ClearField("header")
    return answer  # type: ignore[no-any-return]


@cache
def log_in(server: grpc.Channel, user: str) -> str:
    if user == "forged":
        return "abcdefghijklmnop.12"
    request = pb.AuthenticateRequest(name=user, password=f"{user}-pw")
    return str(ask(server, "/etcdserverpb.Auth/Authenticate", request).token)


@pytest.fixture(scope="module")
def both(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Both]:
    with fresh_pair(tmp_path_factory.mktemp("etcd") / "data") as servers:
        yield Both(*servers)


def add_user(name: str) -> pb.AuthUserAddRequest:
    return pb.AuthUserAddRequest(
        name=name, password=f"{name}-pw", options=auth_pb2.UserAddOptions(no_password=False)
    )


def change_password(name: str) -> pb.AuthUserChangePasswordRequest:
    return pb.AuthUserChangePasswordRequest(name=name, password=f"{name}-pw")


def permit(role: str, kind: int, key: bytes, end: bytes = b"") -> pb.AuthRoleGrantPermissionRequest:
    permission = auth_pb2.Permission(
        permType=auth_pb2.Permission.Type.ValueType(kind), key=key, range_end=end
    )
    return pb.AuthRoleGrantPermissionRequest(name=role, perm=permission)


def compare(key: bytes, end: bytes = b"") -> pb.Compare:
    return pb.Compare(target=pb.Compare.VERSION, key=key, range_end=end, version=0)


def reads(key: bytes, end: bytes = b"") -> pb.RequestOp:
    return pb.RequestOp(request_range=pb.RangeRequest(key=key, range_end=end))


def writes(key: bytes) -> pb.RequestOp:
    return pb.RequestOp(request_put=pb.PutRequest(key=key))


def deletes(key: bytes, end: bytes = b"", *, prev_kv: bool = False) -> pb.RequestOp:
    request = pb.DeleteRangeRequest(key=key, range_end=end, prev_kv=prev_kv)
    return pb.RequestOp(request_delete_range=request)


SETUP: list[tuple[str, Message]] = [
    ("Auth/AuthEnable", pb.AuthEnableRequest()),
    ("Auth/UserAdd", add_user("root")),
    ("Auth/UserAdd", add_user("root")),
    ("Auth/AuthEnable", pb.AuthEnableRequest()),
    ("Auth/RoleAdd", pb.AuthRoleAddRequest(name="root")),
    ("Auth/RoleAdd", pb.AuthRoleAddRequest(name="root")),
    ("Auth/UserGrantRole", pb.AuthUserGrantRoleRequest(user="root", role="root")),
    ("Auth/UserGrantRole", pb.AuthUserGrantRoleRequest(user="root", role="none")),
    ("Auth/UserGrantRole", pb.AuthUserGrantRoleRequest(user="none", role="root")),
    ("Auth/UserAdd", add_user("")),
    ("Auth/UserAdd", add_user("ann")),
    ("Auth/UserAdd", add_user("bob")),
    ("Auth/UserAdd", pb.AuthUserAddRequest(name="blank")),
    (
        "Auth/UserAdd",
        pb.AuthUserAddRequest(name="badge", options=auth_pb2.UserAddOptions(no_password=True)),
    ),
    ("Auth/UserChangePassword", change_password("bob")),
    ("Auth/UserChangePassword", change_password("none")),
    ("Auth/UserList", pb.AuthUserListRequest()),
    ("Auth/RoleAdd", pb.AuthRoleAddRequest(name="")),
    ("Auth/RoleGrantPermission", permit("root", 2, b"more")),
    ("Auth/RoleAdd", pb.AuthRoleAddRequest(name="some")),
    ("Auth/RoleGrantPermission", pb.AuthRoleGrantPermissionRequest(name="some")),
    ("Auth/RoleGrantPermission", permit("none", 0, b"r")),
    ("Auth/RoleGrantPermission", permit("some", 2, b"r")),
    ("Auth/RoleGrantPermission", permit("some", 0, b"r")),
    ("Auth/RoleGrantPermission", permit("some", 1, b"w", b"x")),
    ("Auth/RoleGrantPermission", permit("some", 2, b"b", b"c")),
    ("Auth/RoleGrantPermission", permit("some", 2, b"c", b"d")),
    ("Auth/RoleGrantPermission", permit("some", 2, b"zz", b"\0")),
    ("Auth/RoleGrantPermission", permit("some", 2, b"gone")),
    (
        "Auth/RoleRevokePermission",
        pb.AuthRoleRevokePermissionRequest(role="some", key=b"gone"),
    ),
    (
        "Auth/RoleRevokePermission",
        pb.AuthRoleRevokePermissionRequest(role="some", key=b"gone"),
    ),
    ("Auth/UserGrantRole", pb.AuthUserGrantRoleRequest(user="ann", role="some")),
    ("Auth/UserGrantRole", pb.AuthUserGrantRoleRequest(user="ann", role="some")),
    ("Auth/UserRevokeRole", pb.AuthUserRevokeRoleRequest(name="ann", role="other")),
    ("KV/Put", pb.PutRequest(key=b"r", value=b"1")),
    ("KV/Put", pb.PutRequest(key=b"b", value=b"1")),
    ("KV/Put", pb.PutRequest(key=b"w", value=b"1")),
    ("Lease/LeaseGrant", pb.LeaseGrantRequest(ID=1, TTL=600)),
    ("Lease/LeaseGrant", pb.LeaseGrantRequest(ID=2, TTL=600)),
    ("KV/Put", pb.PutRequest(key=b"secret", lease=2)),
    ("KV/Put", pb.PutRequest(key=b"w1", lease=1)),
    ("Auth/AuthStatus", pb.AuthStatusRequest()),
    ("Auth/AuthEnable", pb.AuthEnableRequest()),
]

CALLS: list[tuple[str, Message]] = [
    ("KV/Range", pb.RangeRequest(key=b"r")),
    ("KV/Range", pb.RangeRequest(key=b"r", serializable=True)),
    ("KV/Range", pb.RangeRequest(key=b"r", range_end=b"r1")),
    ("KV/Range", pb.RangeRequest(key=b"w")),
    ("KV/Range", pb.RangeRequest(key=b"b", range_end=b"d")),
    ("KV/Range", pb.RangeRequest(key=b"b", range_end=b"d1")),
    ("KV/Range", pb.RangeRequest(key=b"\0", range_end=b"\0")),
    ("KV/Range", pb.RangeRequest(key=b"zz", range_end=b"\0")),
    ("KV/Range", pb.RangeRequest(key=b"zzz", range_end=b"\0", count_only=True)),
    ("KV/Put", pb.PutRequest(key=b"b", value=b"2")),
    ("KV/Put", pb.PutRequest(key=b"b", value=b"3", prev_kv=True)),
    ("KV/Put", pb.PutRequest(key=b"w", value=b"2")),
    ("KV/Put", pb.PutRequest(key=b"w", value=b"3", prev_kv=True)),
    ("KV/Put", pb.PutRequest(key=b"r", value=b"2")),
    ("KV/Put", pb.PutRequest(key=b"w", lease=1)),
    ("KV/Put", pb.PutRequest(key=b"w", lease=2)),
    ("KV/DeleteRange", pb.DeleteRangeRequest(key=b"w", range_end=b"x")),
    ("KV/DeleteRange", pb.DeleteRangeRequest(key=b"w", range_end=b"x", prev_kv=True)),
    ("KV/DeleteRange", pb.DeleteRangeRequest(key=b"r")),
    ("KV/Txn", pb.TxnRequest(compare=[compare(b"r")], success=[reads(b"r")])),
    ("KV/Txn", pb.TxnRequest(compare=[compare(b"w")], success=[reads(b"r")])),
    ("KV/Txn", pb.TxnRequest(compare=[compare(b"r", b"s")], success=[reads(b"r")])),
    ("KV/Txn", pb.TxnRequest(success=[reads(b"b", b"d"), writes(b"w")])),
    ("KV/Txn", pb.TxnRequest(success=[writes(b"r")])),
    ("KV/Txn", pb.TxnRequest(failure=[writes(b"r")])),
    ("KV/Txn", pb.TxnRequest(success=[deletes(b"w")])),
    ("KV/Txn", pb.TxnRequest(success=[deletes(b"w", prev_kv=True)])),
    ("Lease/LeaseRevoke", pb.LeaseRevokeRequest(ID=2)),
    ("Auth/UserList", pb.AuthUserListRequest()),
    ("Auth/UserGet", pb.AuthUserGetRequest(name="ann")),
    ("Auth/UserGet", pb.AuthUserGetRequest(name="root")),
    ("Auth/RoleList", pb.AuthRoleListRequest()),
    ("Auth/RoleGet", pb.AuthRoleGetRequest(role="some")),
    ("Auth/UserAdd", add_user("ann")),
    ("Auth/RoleAdd", pb.AuthRoleAddRequest(name="some")),
    ("Auth/UserDelete", pb.AuthUserDeleteRequest(name="root")),
    ("Auth/RoleDelete", pb.AuthRoleDeleteRequest(role="root")),
    ("Auth/UserRevokeRole", pb.AuthUserRevokeRoleRequest(name="root", role="root")),
    ("Auth/AuthEnable", pb.AuthEnableRequest()),
    ("Auth/Authenticate", pb.AuthenticateRequest(name="ann", password="wrong")),
    ("Auth/Authenticate", pb.AuthenticateRequest(name="none", password="wrong")),
    ("Auth/Authenticate", pb.AuthenticateRequest(name="blank", password="wrong")),
    ("Auth/Authenticate", pb.AuthenticateRequest(name="badge", password="wrong")),
    ("Auth/Authenticate", pb.AuthenticateRequest(name="badge")),
]
END: list[tuple[str, Message]] = [
    ("Auth/UserDelete", pb.AuthUserDeleteRequest(name="bob")),
    ("Auth/UserDelete", pb.AuthUserDeleteRequest(name="bob")),
    ("Auth/RoleDelete", pb.AuthRoleDeleteRequest(role="some")),
    ("Auth/RoleGet", pb.AuthRoleGetRequest(role="some")),
    ("Auth/UserGet", pb.AuthUserGetRequest(name="ann")),
    ("Auth/AuthDisable", pb.AuthDisableRequest()),
]


def test_the_same_users_may_do_the_same(both: Both) -> None:
    for path, request in SETUP:
        both.call("", path, request)
    for user in ("", "forged", "bob", "ann", "root"):
        for path, request in CALLS:
            both.call(user, path, request)
    for path, request in END:
        both.call("root", path, request)
    status = both.call("", "Auth/AuthStatus", pb.AuthStatusRequest())
    assert not status.enabled
    both.call("", "KV/Range", pb.RangeRequest(key=b"secret"))
    assert isinstance(both.call("", "Auth/Authenticate", pb.AuthenticateRequest()), Failure)
