"""Every refusal of the services: gRPC code and etcd's exact text, in one table.

Clients compare the texts letter by letter, so they are never decorated.
"""

import re
from collections.abc import Callable, Sequence
from enum import Enum, IntEnum

from etcdshim.backend import Corrupt, TooManyRequests, Unavailable
from etcdshim.rpc.asgi import GrpcError
from etcdshim.rpc.internal_errors import UNHEALTHY, report
from racos.errors import NotForLearner
from racos.mvcc.auth import errors as auth
from racos.mvcc.errors import (
    ClusterCorrupt,
    Compacted,
    FutureRevision,
    KeyNotFound,
    LeaseExists,
    LeaseNotFound,
    SpaceExceeded,
    StoreError,
)
from racos.mvcc.members import errors as members

_VERSION = re.compile(rb"(\d{1,4})\.(\d{1,4})")


class Code(IntEnum):
    """The gRPC status codes used here."""

    CANCELLED = 1
    UNKNOWN = 2
    INVALID_ARGUMENT = 3
    NOT_FOUND = 5
    PERMISSION_DENIED = 7
    RESOURCE_EXHAUSTED = 8
    FAILED_PRECONDITION = 9
    OUT_OF_RANGE = 11
    UNIMPLEMENTED = 12
    UNAVAILABLE = 14
    DATA_LOSS = 15
    UNAUTHENTICATED = 16


class Refusal(Enum):
    """One row: (code, text). `raise Refusal.X.error()`: a fresh exception each time, since a shared
    one would gather the tracebacks of all its raises."""

    KEY_NOT_PROVIDED = (Code.INVALID_ARGUMENT, "etcdserver: key is not provided")
    KEY_NOT_FOUND = (Code.INVALID_ARGUMENT, "etcdserver: key not found")
    VALUE_PROVIDED = (Code.INVALID_ARGUMENT, "etcdserver: value is provided")
    LEASE_PROVIDED = (Code.INVALID_ARGUMENT, "etcdserver: lease is provided")
    TOO_MANY_OPS = (Code.INVALID_ARGUMENT, "etcdserver: too many operations in txn request")
    DUPLICATE_KEY = (Code.INVALID_ARGUMENT, "etcdserver: duplicate key given in txn request")
    INVALID_SORT = (Code.INVALID_ARGUMENT, "etcdserver: invalid sort option")
    INVALID_CLIENT_VERSION = (Code.INVALID_ARGUMENT, "etcdserver: invalid client api version")
    REQUEST_TOO_LARGE = (Code.INVALID_ARGUMENT, "etcdserver: request is too large")
    AUTH_NOT_ENABLED = (Code.FAILED_PRECONDITION, "etcdserver: authentication is not enabled")
    USER_EMPTY = (Code.INVALID_ARGUMENT, "etcdserver: user name is empty")
    ROLE_EMPTY = (Code.INVALID_ARGUMENT, "etcdserver: role name is empty")
    AUTH_FAILED = (
        Code.INVALID_ARGUMENT,
        "etcdserver: authentication failed, invalid user ID or password",
    )
    NO_PASSWORD_USER = (
        Code.UNKNOWN,
        "auth: authentication failed, password was given for no password user",
    )
    PASSWORD_TOO_LONG = (Code.UNKNOWN, "bcrypt: password length exceeds 72 bytes")
    VERIFY_ONLY = (Code.UNKNOWN, "auth: token signing attempted with verify-only key")
    PERMISSION_NOT_GIVEN = (Code.INVALID_ARGUMENT, "etcdserver: permission not given")
    INVALID_AUTH_MANAGEMENT = (Code.INVALID_ARGUMENT, "etcdserver: invalid auth management")
    OLD_AUTH_REVISION = (Code.INVALID_ARGUMENT, "etcdserver: revision of auth store is old")
    ROOT_USER_MISSING = (Code.FAILED_PRECONDITION, "etcdserver: root user does not exist")
    ROOT_ROLE_MISSING = (Code.FAILED_PRECONDITION, "etcdserver: root user does not have root role")
    USER_EXISTS = (Code.FAILED_PRECONDITION, "etcdserver: user name already exists")
    USER_NOT_FOUND = (Code.FAILED_PRECONDITION, "etcdserver: user name not found")
    ROLE_EXISTS = (Code.FAILED_PRECONDITION, "etcdserver: role name already exists")
    ROLE_NOT_FOUND = (Code.FAILED_PRECONDITION, "etcdserver: role name not found")
    ROLE_NOT_GRANTED = (Code.FAILED_PRECONDITION, "etcdserver: role is not granted to the user")
    PERMISSION_NOT_GRANTED = (
        Code.FAILED_PRECONDITION,
        "etcdserver: permission is not granted to the role",
    )
    PERMISSION_DENIED = (Code.PERMISSION_DENIED, "etcdserver: permission denied")
    INVALID_TOKEN = (Code.UNAUTHENTICATED, "etcdserver: invalid auth token")
    BAD_MEMBER_URLS = (Code.INVALID_ARGUMENT, "etcdserver: given member URLs are invalid")
    MEMBER_NOT_FOUND = (Code.NOT_FOUND, "etcdserver: member not found")
    MEMBER_EXISTS = (Code.FAILED_PRECONDITION, "etcdserver: member ID already exist")
    PEER_URLS_EXIST = (Code.FAILED_PRECONDITION, "etcdserver: Peer URLs already exists")
    TOO_FEW_MEMBERS = (
        Code.UNKNOWN,
        "etcdserver: re-configuration failed due to not enough started members",
    )
    NO_VACANCY = (
        Code.FAILED_PRECONDITION,
        "racos: the cluster cannot grow yet: remove the member that the new one is to replace "
        "first (etcdctl member remove ID)",
    )
    NO_LEARNER = (
        Code.FAILED_PRECONDITION,
        "etcdserver: can only promote a learner member",
    )
    LEARNER_NOT_READY = (
        Code.FAILED_PRECONDITION,
        "etcdserver: can only promote a learner member which is in sync with leader",
    )
    TOO_MANY_LEARNERS = (
        Code.FAILED_PRECONDITION,
        "etcdserver: too many learner members in cluster",
    )
    LEASE_NOT_FOUND = (Code.NOT_FOUND, "etcdserver: requested lease not found")
    LEASE_EXISTS = (Code.FAILED_PRECONDITION, "etcdserver: lease already exists")
    LEASE_TTL_TOO_LARGE = (Code.OUT_OF_RANGE, "etcdserver: too large lease TTL")
    COMPACTED = (Code.OUT_OF_RANGE, "etcdserver: mvcc: required revision has been compacted")
    FUTURE_REVISION = (
        Code.OUT_OF_RANGE,
        "etcdserver: mvcc: required revision is a future revision",
    )
    NO_SPACE = (Code.RESOURCE_EXHAUSTED, "etcdserver: mvcc: database space exceeded")
    TOO_MANY_REQUESTS = (Code.RESOURCE_EXHAUSTED, "etcdserver: too many requests")
    NO_LEADER = (Code.UNAVAILABLE, "etcdserver: no leader")
    STOPPED = (Code.UNAVAILABLE, "etcdserver: server stopped")
    UNHEALTHY = (Code.UNAVAILABLE, UNHEALTHY)
    CORRUPT = (Code.DATA_LOSS, "etcdserver: corrupt cluster")
    STREAM_SORTED = (Code.UNIMPLEMENTED, "RangeStream does not support custom sort orders")
    STREAM_FILTERED = (Code.UNIMPLEMENTED, "RangeStream does not support revision filters")
    BAD_TRANSFEREE = (Code.FAILED_PRECONDITION, "etcdserver: bad leader transferee")
    UNKNOWN_METHOD = (Code.UNKNOWN, "etcdserver: unknown method")
    VERSION_FORMAT = (
        Code.INVALID_ARGUMENT,
        "etcdserver: wrong downgrade target version format",
    )
    VERSION_TOO_FAR = (Code.INVALID_ARGUMENT, "etcdserver: invalid downgrade target version")
    NO_DOWNGRADE = (Code.FAILED_PRECONDITION, "etcdserver: no inflight downgrade job")
    UNKNOWN_SERVICE = (Code.NOT_FOUND, "unknown service")

    def error(self) -> GrpcError:
        code, text = self.value
        return GrpcError(int(code), text)


class _WithoutVote(GrpcError):
    """Go's client asks another member, for writes too, only if the code is the one that its own
    version of etcd gives: that has changed with 3.6. Other clients go on after UNAVAILABLE."""

    def told_to(self, header: Callable[[bytes], bytes | None], /) -> GrpcError:
        version = _VERSION.match(header(b"client-api-version") or b"")
        if version is None or tuple(map(int, version.groups())) < (3, 6):
            return self
        return GrpcError(int(Code.FAILED_PRECONDITION), self.message)


class InvalidToken(auth.AuthError):
    """What a caller shows to say who it is is worth nothing, or not any more."""


# Reasons that travel inside a watch answer, not as a status.
WATCH_DUPLICATE_ID = "mvcc: duplicate watch ID provided on the WatchStream"
WATCH_EMPTY_RANGE = "mvcc: watcher range is empty"

_REFUSALS: dict[type[Exception], Refusal] = {
    KeyNotFound: Refusal.KEY_NOT_FOUND,
    LeaseNotFound: Refusal.LEASE_NOT_FOUND,
    LeaseExists: Refusal.LEASE_EXISTS,
    Compacted: Refusal.COMPACTED,
    FutureRevision: Refusal.FUTURE_REVISION,
    SpaceExceeded: Refusal.NO_SPACE,
    ClusterCorrupt: Refusal.CORRUPT,
    TooManyRequests: Refusal.TOO_MANY_REQUESTS,
    Corrupt: Refusal.CORRUPT,
    InvalidToken: Refusal.INVALID_TOKEN,
    auth.UserEmpty: Refusal.USER_EMPTY,
    auth.UserExists: Refusal.USER_EXISTS,
    auth.UserNotFound: Refusal.USER_NOT_FOUND,
    auth.RoleEmpty: Refusal.ROLE_EMPTY,
    auth.RoleExists: Refusal.ROLE_EXISTS,
    auth.RoleNotFound: Refusal.ROLE_NOT_FOUND,
    auth.RoleNotGranted: Refusal.ROLE_NOT_GRANTED,
    auth.PermissionNotGranted: Refusal.PERMISSION_NOT_GRANTED,
    auth.PermissionDenied: Refusal.PERMISSION_DENIED,
    auth.OldAuthRevision: Refusal.OLD_AUTH_REVISION,
    auth.RootUserMissing: Refusal.ROOT_USER_MISSING,
    auth.RootRoleMissing: Refusal.ROOT_ROLE_MISSING,
    auth.RootNeeded: Refusal.INVALID_AUTH_MANAGEMENT,
}

_REFUSALS |= {
    members.MemberNotFound: Refusal.MEMBER_NOT_FOUND,
    members.MemberExists: Refusal.MEMBER_EXISTS,
    members.PeerUrlsExist: Refusal.PEER_URLS_EXIST,
    members.TooFewMembers: Refusal.TOO_FEW_MEMBERS,
    members.NoVacancy: Refusal.NO_VACANCY,
    members.HasVote: Refusal.NO_LEARNER,
    members.TooManyFollowers: Refusal.TOO_MANY_LEARNERS,
}

BackendFailure = (StoreError, Unavailable, TooManyRequests, Corrupt)


def translate(failure: Exception) -> GrpcError:
    """The answer for a failure of the backend, which is one of `BackendFailure`; the log hears of
    those that are no ordinary ones."""
    if isinstance(failure, Unavailable):
        kind = _WithoutVote if isinstance(failure, NotForLearner) else GrpcError
        return kind(int(Code.UNAVAILABLE), failure.text)
    if isinstance(failure, Corrupt) or type(failure) not in _REFUSALS:
        report("backend", failure)
    return _REFUSALS.get(type(failure), Refusal.UNHEALTHY).error()


def unimplemented(what: str) -> GrpcError:
    return GrpcError(int(Code.UNIMPLEMENTED), f"racos: {what} not supported yet")


def no_downgrade(version: str) -> GrpcError:
    return GrpcError(
        int(Code.FAILED_PRECONDITION),
        f"racos: etcd {version} cannot open this member's data: "
        "save a snapshot and restore it there",
    )


def without_accounts(names: Sequence[str]) -> GrpcError:
    return _unknown_to("users and roles need", names)


def without_members(names: Sequence[str]) -> GrpcError:
    return _unknown_to("changes of the members need", names)


def still_leaving(id_: int) -> GrpcError:
    return GrpcError(
        int(Code.FAILED_PRECONDITION),
        f"racos: member {id_:x} is leaving, and the others still take over large values from it: "
        "let it run until it ends by itself",
    )


def _unknown_to(what: str, names: Sequence[str]) -> GrpcError:
    return GrpcError(
        int(Code.FAILED_PRECONDITION),
        f"racos: {what} every member to know them: {', '.join(names)} did not say so yet (start "
        "it, or upgrade it)",
    )
