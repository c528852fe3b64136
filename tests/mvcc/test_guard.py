"""Who may do what: every command and read, by the permissions of the caller's roles."""

import random
from collections import Counter
from contextlib import suppress

import pytest
from hypothesis import given
from hypothesis import strategies as st

from racos.mvcc.auth.commands import (
    NOBODY,
    AuthSwitch,
    Caller,
    RoleAdd,
    RoleGrant,
    TokenKey,
    UserAdd,
    UserGrant,
)
from racos.mvcc.auth.errors import OldAuthRevision, PermissionDenied, UserEmpty
from racos.mvcc.auth.guard import Guard
from racos.mvcc.auth.spans import Spans
from racos.mvcc.command import (
    Alarm,
    AlarmSwitch,
    ByUser,
    Compact,
    Compare,
    DeleteRange,
    LeaseExpire,
    LeaseGrant,
    LeaseRenew,
    LeaseRevoke,
    Operation,
    Plain,
    Put,
    Range,
    Txn,
)
from racos.mvcc.errors import StoreError
from racos.mvcc.store import Store
from racos.mvcc.txn import is_read_only

READ, WRITE, BOTH = 0, 1, 2


@pytest.fixture
def store() -> Store:
    """ann reads r and b.., writes w and b..; lease 1 holds w, lease 2 holds w and other."""
    store = Store()
    for command in (
        LeaseGrant(1, 60),
        LeaseGrant(2, 60),
        LeaseGrant(3, 60),
        Put(b"w", b"", 1),
        Put(b"w2", b"", 2),
        Put(b"other", b"", 2),
        UserAdd("root"),
        UserGrant("root", "root"),
        RoleAdd("some"),
        RoleGrant("some", READ, b"r"),
        RoleGrant("some", WRITE, b"w", b"x"),
        RoleGrant("some", BOTH, b"b", b"c"),
        UserAdd("ann"),
        UserGrant("ann", "some"),
        UserAdd("bob"),
        AuthSwitch(True),
    ):
        store.apply(command)
    return store


def caller(store: Store, user: str) -> Caller:
    return Caller(user, store.accounts.revision)


ALLOWED: list[Plain | Range] = [
    Range(b"r"),
    Range(b"b", b"b5"),
    Range(b"b", b"c"),
    Put(b"w"),
    Put(b"b", prev_kv=True),
    Put(b"w", lease=1),
    Put(b"w", lease=3),
    DeleteRange(b"w", b"x"),
    DeleteRange(b"b", b"c", prev_kv=True),
    Txn((Compare(0, 0, b"r", 0),), (Range(b"r"), Put(b"b")), (Txn((), (Put(b"w1"),)),)),
    LeaseGrant(9, 60),
    LeaseRevoke(1),
    LeaseRevoke(3),
]
DENIED: list[Plain | Range] = [
    Range(b"w"),
    Range(b"r", b"r1"),
    Range(b"r", b"\0"),
    Range(b"b", b"c1"),
    Range(b"a", b"c"),
    Range(b"\0", b"\0"),
    Put(b"r"),
    Put(b"w", prev_kv=True),
    Put(b"w", lease=2),
    DeleteRange(b"r"),
    DeleteRange(b"w", b"x", prev_kv=True),
    DeleteRange(b"w", b"\0"),
    Txn((Compare(0, 0, b"w", 0),)),
    Txn((Compare(0, 0, b"r", 0, b"s"),)),
    Txn((), (), (Range(b"w"),)),
    Txn((), (Put(b"w", prev_kv=True),)),
    Txn((), (), (Put(b"w", lease=2),)),
    Txn((), (DeleteRange(b"w", prev_kv=True),)),
    Txn((), (Txn((Compare(0, 0, b"w", 0),)),)),
    Txn((), (Txn((), (), (Txn((), (Put(b"r"),)),)),)),
    LeaseRevoke(2),
    Compact(2),
    UserAdd("x"),
    AuthSwitch(False),
    AlarmSwitch(Alarm(0, 1), True),
]


@pytest.mark.parametrize("asked", ALLOWED, ids=lambda asked: type(asked).__name__)
def test_what_the_roles_allow(store: Store, asked: Plain | Range) -> None:
    store.guard.check(asked, caller(store, "ann"))
    with pytest.raises(UserEmpty):
        store.guard.check(asked, NOBODY)


def test_a_transaction_of_nothing_is_for_everybody(store: Store) -> None:
    store.guard.check(Txn(), NOBODY)


@pytest.mark.parametrize("asked", DENIED, ids=lambda asked: type(asked).__name__)
def test_what_only_root_may(store: Store, asked: Plain | Range) -> None:
    with pytest.raises(PermissionDenied):
        store.guard.check(asked, caller(store, "ann"))
    with pytest.raises(PermissionDenied):
        store.guard.check(asked, caller(store, "nobody"))
    store.guard.check(asked, caller(store, "root"))


def test_commands_are_checked_when_they_are_applied(store: Store) -> None:
    before = store.state_digest()
    for asked in DENIED:
        if not isinstance(asked, Range | AlarmSwitch):
            signed = ByUser(asked, caller(store, "ann"))
            assert store.prepare(signed) is None
            assert store.values_needed(signed) == ()
            with pytest.raises(PermissionDenied):
                store.apply(signed)
            with pytest.raises(UserEmpty):
                store.apply(asked)
    assert store.state_digest() == before
    store.apply(ByUser(Put(b"b", b"v"), caller(store, "ann")))
    assert store.range(Range(b"b")).kvs[0].value == b"v"


def test_a_token_of_before_a_change_counts_no_more(store: Store) -> None:
    old = caller(store, "ann")
    store.apply(ByUser(RoleAdd("new"), caller(store, "root")))
    with pytest.raises(OldAuthRevision):
        store.apply(ByUser(Put(b"b"), old))


def test_members_do_by_themselves_what_they_have_to(store: Store) -> None:
    renewal = next(iter(store.leases)).renewal
    store.apply(LeaseRenew((2,)))
    store.apply(AlarmSwitch(Alarm(1, 2), True))
    store.apply(AlarmSwitch(Alarm(1, 2), False))
    store.apply(TokenKey(b"key"))
    store.apply(LeaseExpire(1, renewal))
    assert store.range(Range(b"w")).count == 0


def test_a_command_signed_before_callers_were_not_asked_any_more_is_done(store: Store) -> None:
    signed = ByUser(Put(b"other", b"v"), caller(store, "ann"))
    store.apply(ByUser(AuthSwitch(False), caller(store, "root")))
    store.apply(signed)
    assert store.range(Range(b"other")).kvs[0].value == b"v"


def test_leases_tell_of_keys_only_to_those_who_may_read_them(store: Store) -> None:
    with pytest.raises(PermissionDenied):
        store.guard.check_lease_keys([1], caller(store, "ann"))
    store.guard.check_lease_keys([3], caller(store, "ann"))
    store.guard.check_lease_keys([1, 2, 3], caller(store, "root"))
    with pytest.raises(UserEmpty):
        store.guard.check_lease_keys([], NOBODY)


def test_what_was_checked_once_is_not_taken_for_granted_wrongly() -> None:
    """Users attach keys to the same leases while permissions change; a guard without a past says
    the same as the one that has seen it all."""
    source = random.Random(1)
    store = Store()
    for command in (UserAdd("root"), UserGrant("root", "root"), RoleAdd("a"), RoleAdd("b")):
        store.apply(command)
    for user in "ab":
        store.apply(UserAdd(user))
        store.apply(UserGrant(user, user))
    store.apply(AuthSwitch(True))
    outcomes = Counter[bool]()
    for _ in range(4000):
        key, id_ = b"%d" % source.randrange(6), source.randrange(1, 4)
        changes = [
            RoleGrant(source.choice("ab"), source.choice((READ, WRITE, BOTH)), key),
            LeaseGrant(id_, 60),
            LeaseRevoke(id_),
            DeleteRange(key),
        ]
        is_change = source.random() < 0.2
        asked: Plain = source.choice(changes) if is_change else Put(key, b"", id_)
        who = caller(store, "root" if is_change else source.choice(["a", "b", "a", "b", "root"]))
        if isinstance(asked, Put):
            allowed = [allows(guard, asked, who) for guard in (fresh(store), store.guard)]
            assert allowed[0] == allowed[1]
            outcomes[allowed[0]] += 1
        with suppress(StoreError):
            store.apply(ByUser(asked, who))
    assert min(outcomes[True], outcomes[False]) > 400


def fresh(store: Store) -> Guard:
    return Guard(store.accounts, store.leases)


def allows(guard: Guard, asked: Plain, who: Caller) -> bool:
    try:
        guard.check(asked, who)
    except PermissionDenied:
        return False
    return True


letters = st.binary(min_size=1, max_size=2).map(lambda data: bytes(97 + each % 4 for each in data))
ends = st.one_of(st.just(b""), st.just(b"\0"), letters)
UNIVERSE = [
    bytes([a, *rest]) for a in range(97, 102) for rest in ((), (0,), (97,), (98,), (100, 0))
]


def holds(key: bytes, end: bytes, each: bytes) -> bool:
    if not end:
        return each == key
    return each >= key and (end == b"\0" or each < end)


@given(st.lists(st.tuples(letters, ends), max_size=5), letters, ends)
def test_a_range_is_covered_exactly_if_the_ranges_have_every_key_of_it(
    ranges: list[tuple[bytes, bytes]], key: bytes, end: bytes
) -> None:
    covered = Spans(ranges).covers(key, end)
    wanted = [each for each in UNIVERSE if holds(key, end, each)]
    if covered:
        assert all(any(holds(*span, each) for span in ranges) for each in wanted)
    if (key, end) in ranges and wanted:
        assert covered


def test_ranges_that_meet_are_one() -> None:
    spans = Spans([(b"b", b"c"), (b"a", b"b"), (b"e", b"\0"), (b"x", b""), (b"d", b"b")])
    assert spans.covers(b"a", b"c")
    assert not spans.covers(b"a", b"c\0")
    assert not spans.covers(b"d")
    assert spans.covers(b"e", b"\0")
    assert not spans.covers(b"a", b"\0")


def test_operations_of_the_table_are_of_every_kind() -> None:
    operations: list[Operation] = [each for each in DENIED if isinstance(each, Txn)]
    assert any(is_read_only(each) for each in operations if isinstance(each, Txn))
