"""Random calls of users, roles, leases and keys, by random users: etcd and Racos answer the same.

Both begin empty and see the same calls in the same order, so even revisions are equal. An etcd
before 3.6 lets callers do what later ones refuse: with such a one, only root asks.
"""

import random
from collections import Counter
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from google.protobuf.message import Message

from etcdshim.pb import auth_pb2
from etcdshim.pb import rpc_pb2 as pb
from tests.compat.answers import without_order
from tests.compat.both_ways import BothWays, both_ways
from tests.compat.endpoints import fresh_addresses
from tests.compat.pair import Failure, is_same, plain
from tests.compat.requests import KEYS, Generator
from tests.compat.search import CALLS, SEED, version

pytestmark = [pytest.mark.process, pytest.mark.slow]

ROLES = ("root", "one", "two")


class Calls:
    """What is asked next, and by whom."""

    def __init__(self, seed: int) -> None:
        self._rng = random.Random(seed)
        self.keys = Generator(seed)
        # One for each key: with two, etcd keeps a permission that was replaced beside the new one.
        self._ends = {
            key: self._rng.choice((b"", b"\0", b"\0", b"c", b"\xff", *KEYS)) for key in KEYS
        }
        self._kinds: list[tuple[int, Callable[[], tuple[str, Message]]]] = [
            (10, self._key),
            (2, self._role),
            (2, self._permission),
            (1, self._user),
            (2, self._membership),
            (3, self._lease),
            (1, self._look),
        ]

    def next(self) -> tuple[str, Message]:
        (make,) = self._rng.choices(
            [make for _, make in self._kinds], [weight for weight, _ in self._kinds]
        )
        return make()

    def caller(self) -> str:
        return self._rng.choices(("root", "ann", "bob", ""), (4, 6, 6, 1))[0]

    def is_by_json(self) -> bool:
        return self._rng.random() < 0.1

    def _key(self) -> tuple[str, Message]:
        path, request = self.keys.call()
        _turn(request)
        if (
            isinstance(request, pb.RangeRequest)
            and version() >= (3, 7)
            and self._rng.random() < 0.3
        ):
            if request.sort_order == pb.RangeRequest.NONE:
                # etcd would sort each part alone, and begin the next one behind its last key.
                request.sort_target = pb.RangeRequest.KEY
            return "/etcdserverpb.KV/RangeStream", request
        if isinstance(request, pb.PutRequest) and self._rng.random() < 0.2:
            request.lease = self._id()
            request.ignore_lease = False
        return path, request

    def _id(self) -> int:
        return self._rng.randrange(1, 5)

    def _name(self) -> str:
        return self._rng.choice(("ann", "bob", "ann", "bob", "new", "root", ""))

    def _role_name(self) -> str:
        return self._rng.choice((*ROLES, "one", "two", ""))

    def _role(self) -> tuple[str, Message]:
        name = self._role_name()
        if self._rng.random() < 0.9:
            return "/etcdserverpb.Auth/RoleAdd", pb.AuthRoleAddRequest(name=name)
        return "/etcdserverpb.Auth/RoleDelete", pb.AuthRoleDeleteRequest(role=name)

    def _permission(self) -> tuple[str, Message]:
        name, key = self._role_name(), self._rng.choice(KEYS)
        end = self._ends[key]
        if self._rng.random() < 0.2:
            request = pb.AuthRoleRevokePermissionRequest(role=name, key=key, range_end=end)
            return "/etcdserverpb.Auth/RoleRevokePermission", request
        kind = auth_pb2.Permission.Type.ValueType(self._rng.randrange(3))
        permission = auth_pb2.Permission(permType=kind, key=key, range_end=end)
        return (
            "/etcdserverpb.Auth/RoleGrantPermission",
            pb.AuthRoleGrantPermissionRequest(name=name, perm=permission),
        )

    def _user(self) -> tuple[str, Message]:
        name = self._name()
        match self._rng.randrange(9):
            case 0:
                return "/etcdserverpb.Auth/UserDelete", pb.AuthUserDeleteRequest(name=name)
            case 1:
                request = pb.AuthUserChangePasswordRequest(name=name, password=name)
                return "/etcdserverpb.Auth/UserChangePassword", request
            case _:
                options = auth_pb2.UserAddOptions(no_password=self._rng.random() < 0.1)
                new = pb.AuthUserAddRequest(name=name, password=name, options=options)
                return "/etcdserverpb.Auth/UserAdd", new

    def _membership(self) -> tuple[str, Message]:
        name, role = self._name(), self._role_name()
        if self._rng.random() < 0.9:
            grant = pb.AuthUserGrantRoleRequest(user=name, role=role)
            return "/etcdserverpb.Auth/UserGrantRole", grant
        return (
            "/etcdserverpb.Auth/UserRevokeRole",
            pb.AuthUserRevokeRoleRequest(name=name, role=role),
        )

    def _lease(self) -> tuple[str, Message]:
        match self._rng.randrange(6):
            case 0 | 1:
                grant = pb.LeaseGrantRequest(ID=self._id(), TTL=self._rng.choice((600, 900)))
                return "/etcdserverpb.Lease/LeaseGrant", grant
            case 2:
                return "/etcdserverpb.Lease/LeaseRevoke", pb.LeaseRevokeRequest(ID=self._id())
            case 3:
                return "/etcdserverpb.Lease/LeaseLeases", pb.LeaseLeasesRequest()
            case 4:
                return "/etcdserverpb.Lease/LeaseKeepAlive", pb.LeaseKeepAliveRequest(ID=self._id())
            case _:
                keys = self._rng.random() < 0.6
                left = pb.LeaseTimeToLiveRequest(ID=self._id(), keys=keys)
                return "/etcdserverpb.Lease/LeaseTimeToLive", left

    def _look(self) -> tuple[str, Message]:
        return self._rng.choice(
            (
                ("/etcdserverpb.Auth/AuthStatus", pb.AuthStatusRequest()),
                ("/etcdserverpb.Auth/UserList", pb.AuthUserListRequest()),
                ("/etcdserverpb.Auth/RoleList", pb.AuthRoleListRequest()),
                ("/etcdserverpb.Auth/UserGet", pb.AuthUserGetRequest(name=self._name())),
                ("/etcdserverpb.Auth/RoleGet", pb.AuthRoleGetRequest(role=self._role_name())),
                ("/etcdserverpb.Maintenance/Alarm", pb.AlarmRequest()),
            )
        )


def _turn(request: Any) -> None:
    """Make ranges that end before they begin single keys: whether a user may read one, and with it
    nothing at all, depends with etcd on the order in which permissions were given."""
    if isinstance(request, pb.TxnRequest):
        for compare in request.compare:
            _turn(compare)
        for operation in (*request.success, *request.failure):
            _turn(getattr(operation, operation.WhichOneof("request")))
    elif hasattr(request, "range_end") and b"\0" < request.range_end <= request.key:
        request.range_end = b""


class Asked:
    """One server, with the tokens that it has given."""

    def __init__(self, server: BothWays) -> None:
        self._server = server
        self._tokens: dict[str, str] = {}

    def log_in(self, user: str) -> Message | Failure:
        request = pb.AuthenticateRequest(name=user, password=user)
        answer = self.ask("", "/etcdserverpb.Auth/Authenticate", request)
        if isinstance(answer, pb.AuthenticateResponse):
            self._tokens[user] = answer.token
            answer.token = ""
        return answer

    def ask(
        self, user: str, path: str, request: Message, *, by_json: bool = False
    ) -> Message | Failure:
        answer = self._server.ask(path, request, self._tokens.get(user, ""), by_json=by_json)
        return answer if isinstance(answer, Failure) else without_order(plain(answer, 0))


_NO_TOKEN = (
    Failure("INVALID_ARGUMENT", "etcdserver: user name is empty"),
    Failure("UNAUTHENTICATED", "etcdserver: invalid auth token"),
)


def test_whoever_asks_has_the_same_answer(tmp_path: Path) -> None:
    with (
        fresh_addresses(tmp_path / "data") as (theirs, own),
        both_ways(theirs) as etcd,
        both_ways(own) as ours,
    ):
        compare([Asked(etcd), Asked(ours)])


def compare(servers: list[Asked]) -> None:
    calls, seen = Calls(SEED), Counter[str]()

    def both(user: str, path: str, request: Message) -> Any:
        by_json = calls.is_by_json()
        answers = [each.ask(user, path, request, by_json=by_json) for each in servers]
        about = f"call {sum(seen.values())} of seed {SEED}, {user or 'nobody'}: {path} {request}"
        about += " by JSON" * by_json
        assert is_same(path, *answers), f"{about}\netcd: {answers[0]}\nours: {answers[1]}"
        refused = isinstance(answers[0], Failure)
        seen[answers[0].text if refused else path.rpartition("/")[2]] += 1
        return answers[0]

    def log_in(user: str) -> None:
        answers = [each.log_in(user) for each in servers]
        assert answers[0] == answers[1], f"call {sum(seen.values())} of seed {SEED}: {user}"

    is_old = version() < (3, 6)
    both("", "/etcdserverpb.Auth/UserAdd", pb.AuthUserAddRequest(name="root", password="root"))
    both(
        "",
        "/etcdserverpb.Auth/UserGrantRole",
        pb.AuthUserGrantRoleRequest(user="root", role="root"),
    )
    both("", "/etcdserverpb.Auth/RoleAdd", pb.AuthRoleAddRequest(name="root"))
    both(
        "",
        "/etcdserverpb.Auth/UserGrantRole",
        pb.AuthUserGrantRoleRequest(user="root", role="root"),
    )
    both("", "/etcdserverpb.Auth/AuthEnable", pb.AuthEnableRequest())
    log_in("root")
    for number in range(CALLS):
        path, request = calls.next()
        user = calls.caller()
        if ".Auth/" in path and number % 4:  # else hardly anything would change
            user = "root"
        if is_old:
            user = "root"
            if isinstance(request, pb.AuthRoleGrantPermissionRequest):
                _turn(request.perm)
            if getattr(request, "role", "") == "root" or getattr(request, "password", "") == "root":
                continue
        answer = both(user, path, request)
        calls.keys.note(answer)
        if user and answer in _NO_TOKEN:
            log_in(user)
    kinds = "Range Put Txn LeaseGrant LeaseKeepAlive UserGrantRole RoleGrantPermission"
    assert all(seen[kind] for kind in kinds.split()), seen
