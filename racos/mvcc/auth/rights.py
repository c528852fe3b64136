"""What the roles of a user allow it together."""

from collections.abc import Mapping

from racos.mvcc.auth.commands import ROOT, Permission, PermissionKind, User
from racos.mvcc.auth.errors import PermissionDenied
from racos.mvcc.auth.spans import Spans


class Rights:
    """The union of all permissions of all roles that a user has."""

    __slots__ = ("_readable", "_user", "_writable", "is_root")

    def __init__(self, name: str, user: User, roles: Mapping[str, tuple[Permission, ...]]) -> None:
        granted = [permission for role in user.roles for permission in roles.get(role, ())]
        self.is_root = ROOT in user.roles  # may do everything
        self._user = name
        self._readable = _spans(granted, PermissionKind.READ)
        self._writable = _spans(granted, PermissionKind.WRITE)

    def read(self, key: bytes, range_end: bytes = b"") -> None:
        """Raise PermissionDenied if not all of the range may be read."""
        if not self.is_root and not self._readable.covers(key, range_end):
            raise PermissionDenied(self._user)

    def write(self, key: bytes, range_end: bytes = b"") -> None:
        """Raise PermissionDenied if not all of the range may be written."""
        if not self.is_root and not self._writable.covers(key, range_end):
            raise PermissionDenied(self._user)


def _spans(granted: list[Permission], kind: PermissionKind) -> Spans:
    wanted = (kind, PermissionKind.READWRITE)
    return Spans((each.key, each.range_end) for each in granted if each.kind in wanted)
