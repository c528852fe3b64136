"""Users and roles in the state machine: how they change, and that they are kept."""

import pytest

from racos.mvcc.auth import errors
from racos.mvcc.auth.commands import (
    Accounts,
    AuthCommand,
    AuthSwitch,
    Caller,
    Permission,
    PermissionKind,
    RoleAdd,
    RoleDelete,
    RoleGrant,
    RoleRevoke,
    TokenKey,
    User,
    UserAdd,
    UserDelete,
    UserGrant,
    UserPassword,
    UserRevoke,
)
from racos.mvcc.command import AuthResult, ByUser, Load, Put
from racos.mvcc.shelf import MemoryShelf
from racos.mvcc.store import Store
from racos.mvcc.sums import read_sums

ROOT = [UserAdd("root", b"hash"), UserGrant("root", "root")]


def store_with(*commands: AuthCommand) -> Store:
    store = Store()
    for command in commands:
        store.apply(command)
    return store


def test_a_change_takes_no_revision_of_keys_but_one_of_its_own() -> None:
    store = Store()
    assert store.accounts.revision == 1
    assert store.apply(UserAdd("ann", b"hash")) == AuthResult(1)
    assert store.accounts.revision == 2


def test_a_role_that_the_user_has_is_granted_again_without_a_change() -> None:
    store = store_with(RoleAdd("r"), UserAdd("ann"), UserGrant("ann", "r"))
    store.apply(UserGrant("ann", "r"))
    assert store.accounts.revision == 4


@pytest.mark.parametrize(
    ("command", "error"),
    [
        (UserAdd(""), errors.UserEmpty),
        (UserAdd("root"), errors.UserExists),
        (UserDelete("nobody"), errors.UserNotFound),
        (UserPassword("nobody", b""), errors.UserNotFound),
        (UserGrant("nobody", "r"), errors.UserNotFound),
        (UserGrant("root", "none"), errors.RoleNotFound),
        (UserRevoke("root", "r"), errors.RoleNotGranted),
        (RoleAdd(""), errors.RoleEmpty),
        (RoleAdd("r"), errors.RoleExists),
        (RoleDelete("none"), errors.RoleNotFound),
        (RoleGrant("none", 0, b"k"), errors.RoleNotFound),
        (RoleRevoke("r", b"k"), errors.PermissionNotGranted),
    ],
)
def test_what_cannot_be_changed_is_refused_and_changes_nothing(
    command: AuthCommand, error: type[Exception]
) -> None:
    store = store_with(*ROOT, RoleAdd("r"))
    before = store.state_digest()
    with pytest.raises(error):
        store.apply(command)
    assert store.state_digest() == before


def test_callers_are_asked_only_once_somebody_may_do_everything() -> None:
    store = Store()
    with pytest.raises(errors.RootUserMissing):
        store.apply(AuthSwitch(True))
    store.apply(UserAdd("root"))
    with pytest.raises(errors.RootRoleMissing):
        store.apply(AuthSwitch(True))
    store.apply(UserGrant("root", "root"))
    store.apply(AuthSwitch(True))
    assert store.accounts.enabled


@pytest.mark.parametrize(
    "command", [UserDelete("root"), UserRevoke("root", "root"), RoleDelete("root")]
)
def test_nobody_takes_away_the_last_who_may_do_everything(command: AuthCommand) -> None:
    store = store_with(RoleAdd("root"), *ROOT, AuthSwitch(True))
    with pytest.raises(errors.RootNeeded):
        store.apply(ByUser(command, Caller("root", store.accounts.revision)))
    store.apply(ByUser(AuthSwitch(False), Caller("root", store.accounts.revision)))
    store.apply(command)


def test_a_role_that_is_deleted_leaves_its_users() -> None:
    store = store_with(RoleAdd("a"), RoleAdd("b"), UserAdd("ann"))
    store.apply(UserGrant("ann", "b"))
    store.apply(UserGrant("ann", "a"))
    assert store.accounts.users["ann"].roles == ("a", "b")
    store.apply(RoleDelete("a"))
    assert store.accounts.users["ann"].roles == ("b",)


def test_a_permission_for_the_same_range_is_replaced() -> None:
    read, write = PermissionKind.READ, PermissionKind.WRITE
    store = store_with(RoleAdd("r"), RoleGrant("r", read, b"b", b"c"), RoleGrant("r", read, b"a"))
    store.apply(RoleGrant("r", write, b"b", b"c"))
    store.apply(RoleGrant("r", write, b"b"))
    assert store.accounts.roles["r"] == (
        Permission(read, b"a"),
        Permission(write, b"b", b"c"),
        Permission(write, b"b"),
    )
    store.apply(RoleRevoke("r", b"b", b"c"))
    assert store.accounts.roles["r"] == (Permission(read, b"a"), Permission(write, b"b"))


def test_a_user_who_is_added_again_is_somebody_else() -> None:
    store = store_with(UserAdd("ann"))
    first = store.accounts.users["ann"].number
    store.apply(UserDelete("ann"))
    store.apply(UserAdd("ann"))
    assert store.accounts.users["ann"].number != first


def test_tokens_have_one_key_until_callers_are_not_asked_any_more() -> None:
    store = store_with(*ROOT, AuthSwitch(True))
    store.apply(TokenKey(b"one"))
    store.apply(TokenKey(b"two"))
    assert store.accounts.token_key == b"one"
    store.apply(ByUser(AuthSwitch(False), Caller("root", 0)))
    assert store.accounts.token_key == b""
    store.apply(TokenKey(b"two"))
    assert store.accounts.token_key == b"two"


def test_everything_is_kept_and_counted_in_the_sums() -> None:
    shelf = MemoryShelf()
    store = Store(shelf)
    store.apply(Put(b"k", b"v"))
    store.commit()
    bare = store.sums.rest
    for command in (
        *ROOT,
        RoleAdd("r"),
        RoleGrant("r", 2, b"k\0", b"\0"),
        UserAdd("ann", b"", no_password=True),
        UserGrant("ann", "r"),
        TokenKey(b"key"),
        AuthSwitch(True),
    ):
        store.apply(command if not store.accounts.enabled else ByUser(command, Caller("root", 0)))
    store.commit()
    assert store.sums.rest != bare
    again = Store(shelf)
    assert again.state_digest() == store.state_digest()
    assert again.sums == read_sums(shelf)
    for name in ("enabled", "revision", "token_key", "users", "roles"):
        assert getattr(again.accounts, name) == getattr(store.accounts, name)


def test_a_state_without_users_has_nothing_of_them_on_its_shelf() -> None:
    """So members of earlier versions have the same sums."""
    shelf = MemoryShelf()
    store = Store(shelf)
    store.apply(Put(b"k", b"v"))
    store.commit()
    assert not store.accounts.is_used
    assert list(shelf.scan(b"u", b"v")) == []


def test_users_and_roles_come_with_a_state_from_elsewhere() -> None:
    user = User(0, b"hash", False, ("root",))
    accounts = Accounts(True, 9, (("root", user),), (("r", (Permission(0, b"k"),)),))
    store = Store()
    store.apply(Load(accounts=accounts))
    store.apply(Load(accounts=Accounts(True, 9, (("ann", user),))))
    store.apply(Load(revision=5))
    found = store.accounts
    assert (found.enabled, found.revision) == (True, 9)
    assert found.users == {"root": user._replace(number=1), "ann": user._replace(number=2)}
    assert found.roles == {"r": (Permission(0, b"k"),)}
