"""Who asks, and the commands that change users and roles.

Hashes are made by who proposes: making one takes long, and no two are the same.
"""

from enum import IntEnum
from typing import Final, NamedTuple

ROOT: Final = "root"  # the user that must be there, and the role that may do everything


class Caller(NamedTuple):
    """Who sent a command, and the revision of users and roles that its token is of."""

    user: str
    revision: int


NOBODY: Final = Caller("", 0)


class PermissionKind(IntEnum):
    READ = 0
    WRITE = 1
    READWRITE = 2


class Permission(NamedTuple):
    """For a range of keys, written as in Range."""

    kind: int
    key: bytes
    range_end: bytes = b""


class User(NamedTuple):
    number: int  # no other user ever has it, of whatever name
    password: bytes  # its bcrypt hash
    no_password: bool  # logs in by certificate alone
    roles: tuple[str, ...] = ()  # sorted


class AuthSwitch(NamedTuple):
    """Ask every caller who it is from now on, or nobody any more."""

    on: bool


class TokenKey(NamedTuple):
    """What tokens are signed with, unless there is a key already."""

    key: bytes


class UserAdd(NamedTuple):
    user: str
    password: bytes = b""
    no_password: bool = False


class UserDelete(NamedTuple):
    user: str


class UserPassword(NamedTuple):
    """A new password."""

    user: str
    password: bytes


class UserGrant(NamedTuple):
    """Give the user a role."""

    user: str
    role: str


class UserRevoke(NamedTuple):
    """Take a role from the user."""

    user: str
    role: str


class RoleAdd(NamedTuple):
    role: str


class RoleDelete(NamedTuple):
    role: str


class RoleGrant(NamedTuple):
    """Give the role a permission; one for the same range is replaced."""

    role: str
    kind: int
    key: bytes
    range_end: bytes = b""


class RoleRevoke(NamedTuple):
    role: str
    key: bytes
    range_end: bytes = b""


AccountChange = (
    UserAdd
    | UserDelete
    | UserPassword
    | UserGrant
    | UserRevoke
    | RoleAdd
    | RoleDelete
    | RoleGrant
    | RoleRevoke
)
AuthCommand = AuthSwitch | TokenKey | AccountChange


class Accounts(NamedTuple):
    """Users and roles from elsewhere, or some of them."""

    enabled: bool
    revision: int
    users: tuple[tuple[str, User], ...] = ()
    roles: tuple[tuple[str, tuple[Permission, ...]], ...] = ()
