"""How users and roles are written on the shelf (see racos.mvcc.encoding).

    u s          whether callers are asked, the revision, and how many users there ever were
    u t          the key of tokens
    u u name     a user
    u r name     a role

There is nothing of it until the first change.
"""

from collections.abc import Sequence
from struct import Struct
from typing import Final, NamedTuple

from racos.mvcc.auth.commands import Permission, User
from racos.mvcc.encoding import ACCOUNTS

SWITCH: Final = ACCOUNTS + b"s"
TOKEN_KEY: Final = ACCOUNTS + b"t"
USERS: Final = ACCOUNTS + b"u"
ROLES: Final = ACCOUNTS + b"r"

_SWITCH = Struct("<?QQ")
_USER = Struct("<Q?")
_PERMISSION = Struct("<BII")  # kind, lengths of key and range_end
_LENGTH = Struct("<I")


class Switch(NamedTuple):
    enabled: bool = False
    revision: int = 1  # grows with each change of users and roles
    users: int = 0  # that there ever were


def encode_switch(switch: Switch) -> bytes:
    return _SWITCH.pack(*switch)


def decode_switch(data: bytes) -> Switch:
    return Switch(*_SWITCH.unpack(data))


def user_entry(name: str) -> bytes:
    return USERS + name.encode()


def role_entry(name: str) -> bytes:
    return ROLES + name.encode()


def name_of(entry: bytes) -> str:
    """The user's or role's name."""
    return entry[len(USERS) :].decode()


def encode_user(user: User) -> bytes:
    head = _USER.pack(user.number, user.no_password)
    return head + _join([user.password, *[role.encode() for role in user.roles]])


def decode_user(data: bytes) -> User:
    number, no_password = _USER.unpack_from(data)
    password, *roles = _split(data[_USER.size :])
    return User(number, password, no_password, tuple([role.decode() for role in roles]))


def encode_role(permissions: Sequence[Permission]) -> bytes:
    return b"".join(
        [_PERMISSION.pack(kind, len(key), len(end)) + key + end for kind, key, end in permissions]
    )


def decode_role(data: bytes) -> tuple[Permission, ...]:
    permissions = []
    at = 0
    while at < len(data):
        kind, key_bytes, end_bytes = _PERMISSION.unpack_from(data, at)
        at += _PERMISSION.size
        middle = at + key_bytes
        permissions.append(Permission(kind, data[at:middle], data[middle : middle + end_bytes]))
        at = middle + end_bytes
    return tuple(permissions)


def check_entry(entry: bytes, data: bytes) -> None:
    """Raise struct.error or ValueError for an entry that cannot be read."""
    if entry.startswith(USERS):
        name_of(entry)
        decode_user(data)
    elif entry.startswith(ROLES):
        name_of(entry)
        decode_role(data)
    elif entry == SWITCH:
        decode_switch(data)


def _join(parts: Sequence[bytes]) -> bytes:
    return b"".join([_LENGTH.pack(len(part)) + part for part in parts])


def _split(data: bytes) -> list[bytes]:
    """What `_join` joined."""
    parts: list[bytes] = []
    at = 0
    while at < len(data):
        (length,) = _LENGTH.unpack_from(data, at)
        at += _LENGTH.size
        parts.append(data[at : at + length])
        at += length
    return parts
