"""What users and roles can make the state machine refuse, by etcd's names."""

from racos.mvcc.errors import StoreError


class AuthError(StoreError):
    """The caller may not, or users and roles do not allow the change."""


class RootUserMissing(AuthError):
    """Callers cannot be asked who they are: no user may do everything."""


class RootRoleMissing(AuthError):
    """The user root has not the role root."""


class UserEmpty(AuthError):
    """The caller does not say who it is, or a new user has no name."""


class UserExists(AuthError):
    pass


class UserNotFound(AuthError):
    pass


class RoleEmpty(AuthError):
    """A new role has no name."""


class RoleExists(AuthError):
    pass


class RoleNotFound(AuthError):
    pass


class RoleNotGranted(AuthError):
    """The user has not the role that is to be taken from it."""


class PermissionNotGranted(AuthError):
    """The role has not the permission that is to be taken from it."""


class PermissionDenied(AuthError):
    pass


class OldAuthRevision(AuthError):
    """Users or roles were changed since the caller's token was made."""


class RootNeeded(AuthError):
    """The change would leave nobody who may do everything."""
