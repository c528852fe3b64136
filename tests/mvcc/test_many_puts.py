"""Commands that are applied many at a time leave the same bytes as one after the other."""

import random
from collections import Counter
from collections.abc import Callable

import pytest

from racos.mvcc.auth.commands import (
    AuthSwitch,
    Caller,
    PermissionKind,
    RoleAdd,
    RoleGrant,
    UserAdd,
    UserGrant,
)
from racos.mvcc.auth.errors import OldAuthRevision, PermissionDenied, UserEmpty
from racos.mvcc.command import (
    Alarm,
    AlarmKind,
    AlarmSwitch,
    ByUser,
    CodedValue,
    Command,
    Compact,
    Compare,
    DeleteRange,
    Event,
    LeaseGrant,
    LeaseRevoke,
    Put,
    Puts,
    Range,
    Signed,
    Swaps,
    Txn,
    TxnResult,
    Value,
)
from racos.mvcc.encoding import PAST
from racos.mvcc.errors import SpaceExceeded, StoreError
from racos.mvcc.shelf import KEYS_END, MemoryShelf
from racos.mvcc.store import Store
from racos.mvcc.swaps import commands_of, joined, txns_of

EVERYTHING = Range(b"\0", b"\0")
KEYS = [b"%d" % number for number in range(30)] + [b"\0", b"1\0", b"1\0\1", b"1\0\xff"]


def some_value(rng: random.Random) -> Value:
    if rng.random() < 0.7:
        return rng.randbytes(rng.randrange(9))
    digests = tuple([rng.randbytes(16) for _ in range(3)])
    slot = rng.randrange(1000), rng.randrange(3), rng.randrange(30)
    return CodedValue(rng.randrange(1 << 20), rng.randbytes(32), digests, *slot)


def some_puts(rng: random.Random) -> Puts:
    count = rng.choice((1, 2, 30))
    return Puts(rng.choices(KEYS, k=count), [some_value(rng) for _ in range(count)])


def some_swaps(rng: random.Random, store: Store) -> Swaps:
    """Most of which succeed, but for those of a key that has changed since the first."""
    keys = rng.choices(KEYS, k=rng.choice((1, 2, 30)))
    found = {kv.key: kv.mod_revision for kv in store.range(EVERYTHING).kvs}
    revisions = [found.get(key, 0) if rng.random() < 0.9 else rng.randrange(9) for key in keys]
    values = [some_value(rng) or b"v" if rng.random() < 0.8 else None for _ in keys]
    leases = [0 if value is None else rng.choice((0, 0, 7, 8)) for value in values]
    return Swaps(keys, revisions, values, leases, [rng.random() < 0.7 for _ in keys])


def noting(referred: Counter[CodedValue]) -> Callable[[CodedValue, int], None]:
    def note(value: CodedValue, change: int) -> None:
        referred[value] += change

    return note


def something_else(rng: random.Random, revision: int) -> Command:
    key, end = sorted(rng.choices(KEYS, k=2))
    return rng.choice(
        (
            Put(key, b"leased", 7),
            Put(key, b"leased", 7),
            Put(key, b"", prev_kv=True),
            Put(key, ignore_value=True, lease=8),
            Txn((), (Put(key, b"a"), DeleteRange(key), Put(key, b"b"), Put(key, b"c")), ()),
            DeleteRange(key),
            DeleteRange(key, end),
            LeaseRevoke(7),
            LeaseGrant(7, 60),
            Compact(rng.randint(1, revision)),
        )
    )


def apply(store: Store, command: Command) -> object:
    try:
        return store.apply(command)
    except StoreError as refused:
        return type(refused)


def one_by_one(store, command):
    """As `apply`. What is nested in a transaction is never written together."""
    if isinstance(command, ByUser):
        asked, signed = command.command, lambda txn: ByUser(txn, command.caller)
    else:
        asked, signed = command, lambda txn: txn
    if not isinstance(asked, Txn):
        return apply(store, command)
    outcome = apply(store, signed(Txn((), (asked,))))
    if isinstance(outcome, TxnResult):
        return outcome.responses[0]._replace(revision=outcome.revision)
    return outcome


def events_of(store: Store) -> list[tuple[int, list[Event]]]:
    found = store.history(store.compact_revision, store.revision)
    return [(revision, list(events)) for revision, events in found]


@pytest.mark.parametrize("cache_bytes", [1000, 1 << 20])
@pytest.mark.parametrize("seed", range(15))
def test_many_at_a_time_leave_what_transactions_of_one_leave(seed: int, cache_bytes: int) -> None:
    rng = random.Random(seed)
    referred = Counter[CodedValue](), Counter[CodedValue]()
    many = Store(None, noting(referred[0]), cache_bytes=cache_bytes, recent_bytes=20_000)
    single = Store(None, noting(referred[1]))
    for store in (many, single):
        store.apply(LeaseGrant(8, 60))
    plain = 0
    for _ in range(60):
        puts = some_puts(rng)
        plain += len(puts.keys)
        first = many.put_all(puts)
        answers = [one_by_one(single, Txn((), (Put(*put),))) for put in zip(*puts, strict=True)]
        revisions = [answer.revision for answer in answers if answer is not None]
        assert revisions == list(range(first, many.revision + 1))
        swaps = some_swaps(rng, single)
        outcomes = many.swap_all(swaps, want_results=True)
        wanted = [one_by_one(single, txn) for txn in txns_of(swaps)]
        assert [type(o) if isinstance(o, StoreError) else o for o in outcomes] == wanted
        command = something_else(rng, many.revision)
        assert apply(many, command) == apply(single, command)
        if rng.random() < 0.3:  # what was read is kept in another form
            key = rng.choice(KEYS)
            assert many.range(Range(key, b"\0")) == single.range(Range(key, b"\0"))
        if rng.random() < 0.3:
            dropping = rng.random() < 0.5
            for store in (many, single):
                while dropping and not store.compact_some(100):
                    pass
                store.commit()
            assert list(many.shelf.scan(b"", KEYS_END)) == list(single.shelf.scan(b"", KEYS_END))
        assert many.mark() == single.mark()
        assert referred[0] == referred[1]
    assert events_of(many) == events_of(single)
    assert many.range(EVERYTHING) == single.range(EVERYTHING)
    assert (many.puts, many.deletes) == (single.puts, single.deletes)
    assert many.txns == single.txns - plain


@pytest.mark.parametrize("count", [1, 5])
def test_the_shelf_is_asked_once_for_a_key_that_a_swap_creates(count):
    asked = []

    class Asked(MemoryShelf):
        def get(self, key):
            asked.append(key)
            return super().get(key)

        def many(self, keys):
            return [self.get(key) for key in keys]

    store = Store(Asked())
    asked.clear()
    store.swap_all(joined((key, 0, b"v", 0, True) for key in KEYS[:count]), want_results=False)
    assert len(asked) == count
    assert store.range(EVERYTHING).count == count


def test_what_an_alarm_forbids_is_refused_as_a_whole() -> None:
    store = Store()
    store.apply(AlarmSwitch(Alarm(1, AlarmKind.NOSPACE), on=True))
    with pytest.raises(SpaceExceeded):
        store.put_all(Puts([b"a", b"b"], [b"1", b"2"]))
    swaps = Swaps([b"a", b"b"], [0, 0], [b"1", None], [0, 0], [True, True])
    refused, allowed = store.swap_all(swaps, want_results=True)
    assert isinstance(refused, SpaceExceeded)
    assert isinstance(allowed, TxnResult)  # nothing can grow by a deletion
    assert store.revision == 1


def test_once_callers_are_asked_who_they_are_nobody_puts_without_saying() -> None:
    store = Store()
    for command in (UserAdd("root"), UserGrant("root", "root"), AuthSwitch(True)):
        store.apply(command)
    with pytest.raises(UserEmpty):
        store.put_all(Puts([b"a", b"b"], [b"1", b"2"]))
    (refused,) = store.swap_all(Swaps([b"a"], [0], [b"1"], [0], [True]), want_results=True)
    assert isinstance(refused, UserEmpty)
    assert store.revision == 1


def some_write(rng, key, share_of_puts):
    if rng.random() >= share_of_puts:
        return DeleteRange(key, b"\0" if rng.random() < 0.02 else b"", rng.random() < 0.2)
    options = [rng.random() < share for share in (0.2, 0.02, 0.02)]
    return Put(key, some_value(rng), rng.choice((0, 0, 0, 7, 8)), *options)


def entries_of(store):
    """Without the numbers of past versions, which say no more than their order."""
    found = store.shelf.scan(b"", KEYS_END)
    return [(entry[:-4] if entry.startswith(PAST) else entry, data) for entry, data in found]


@pytest.mark.parametrize("shares_of_puts", [(1,), (1, 0.5, 0)], ids=["puts", "deletes too"])
@pytest.mark.parametrize("seed", range(8))
def test_a_transaction_of_writes_leaves_what_it_leaves_inside_another(seed, shares_of_puts):
    rng = random.Random(seed)
    referred = Counter(), Counter()
    flat = Store(None, noting(referred[0]), cache_bytes=1000, recent_bytes=20_000)
    nested = Store(None, noting(referred[1]))
    for store in (flat, nested):
        store.apply(LeaseGrant(8, 60))
    for _ in range(150):
        keys = rng.choice((rng.sample, lambda keys, k: rng.choices(keys, k=k)))
        share = rng.choice(shares_of_puts)
        writes = tuple(some_write(rng, key, share) for key in keys(KEYS, rng.choice((2, 3, 12))))
        ours, theirs = apply(flat, Txn((), writes)), apply(nested, Txn((), (Txn((), writes),)))
        if isinstance(theirs, TxnResult):
            theirs = theirs._replace(responses=theirs.responses[0].responses)
        assert ours == theirs
        other = something_else(rng, flat.revision)
        assert apply(flat, other) == apply(nested, other)
        for store in (flat, nested):
            store.commit()
    assert entries_of(flat) == entries_of(nested)
    if shares_of_puts == (1,):
        assert list(flat.shelf.scan(b"", KEYS_END)) == list(nested.shelf.scan(b"", KEYS_END))
    assert events_of(flat) == events_of(nested)
    assert referred[0] == referred[1]
    assert (flat.puts, flat.deletes, flat.txns) == (nested.puts, nested.deletes, nested.txns)


def some_change(rng):
    """Of what the two users may do, or of whether that counts."""
    role, (key, end) = rng.choice(("ann", "bob")), sorted(rng.choices(KEYS, k=2))
    grant = RoleGrant(role, rng.randrange(3), key, end)
    alarm = AlarmSwitch(Alarm(1, AlarmKind.NOSPACE), rng.random() < 0.2)
    return rng.choice((grant, grant, AuthSwitch(rng.random() < 0.8), alarm, LeaseGrant(7, 60)))


def with_users(of_ann):
    """A store in which Ann may do that with every key, and Bob anything with some."""
    store = Store()
    for name in ("root", "ann", "bob"):
        for command in (UserAdd(name, b"-"), RoleAdd(name), UserGrant(name, name)):
            store.apply(command)
    store.apply(RoleGrant("ann", of_ann, b"\0", b"\0"))
    store.apply(RoleGrant("bob", PermissionKind.READWRITE, b"1", b"3"))
    store.apply(LeaseGrant(8, 60))
    store.apply(AuthSwitch(True))
    return store


def test_what_one_caller_has_signed_comes_to_what_each_of_it_would():
    seen = Counter()
    for seed in range(20):
        rng, many, single = random.Random(seed), with_users(1 + seed % 2), with_users(1 + seed % 2)
        for _ in range(60):
            if rng.random() < 0.2:
                change = ByUser(some_change(rng), Caller("root", many.accounts.revision))
                assert apply(many, change) == apply(single, change)
            user = rng.choice(("root", "ann", "ann", "bob", "bob", "nobody"))
            caller = Caller(user, many.accounts.revision + rng.choice((0, 0, 0, 0, 1, -1)))
            signed = Signed(some_puts(rng) if rng.random() < 0.4 else some_swaps(rng, many), caller)
            outcomes = many.apply_signed(signed, want_results=True)
            wanted = [apply(single, command) for command in commands_of(signed)]
            assert [type(o) if isinstance(o, StoreError) else o for o in outcomes] == wanted
            assert many.mark() == single.mark()
            seen[frozenset(each if isinstance(each, type) else "done" for each in wanted)] += 1
    for kinds in (["done"], ["done", PermissionDenied], [OldAuthRevision], [SpaceExceeded]):
        assert seen[frozenset(kinds)] > 3


def some_short(rng, keys):
    """Mostly a command about single keys; now and then with something that makes it another."""

    def end():
        return b"\0" if rng.random() < 0.02 else b""

    def guard():
        target = rng.randrange(5)
        operand = rng.choice((b"", b"leased")) if target == 3 else rng.choice((0, 1, 2, 8))
        result = rng.choice((0, 3) if target == 3 else range(4))
        return Compare(result, target, rng.choice(keys), operand, end())

    def operation():
        if rng.random() < 0.7:
            return some_write(rng, rng.choice(keys), 0.7)
        revision = rng.choice((2, 10**6)) if rng.random() < 0.05 else 0
        return Range(rng.choice(keys), end(), revision=revision, keys_only=rng.random() < 0.1)

    if rng.random() < 0.3:
        return some_write(rng, rng.choice(keys), 0.7)
    parts = guard, operation, operation
    return Txn(*[tuple(part() for _ in range(rng.randrange(4))) for part in parts])


def in_runs(store, commands, *, want_results=True):
    """What they come to, and how many were taken as short."""
    outcomes, at, short = [], 0, 0
    while at < len(commands):
        count = store.apply_short(commands[at:], outcomes if want_results else None)
        if not count:
            outcomes.append(apply(store, commands[at]))
        at, short = at + (count or 1), short + count
    return outcomes, short


@pytest.mark.parametrize("keys", [KEYS[:4], KEYS], ids=["hot keys", "many keys"])
@pytest.mark.parametrize("seed", range(8))
def test_a_run_of_short_commands_comes_to_what_each_of_them_would(seed, keys):
    rng = random.Random(seed)
    referred = Counter(), Counter()
    asked = Store(None, noting(referred[0]), cache_bytes=1000, recent_bytes=20_000)
    single, follower, taken = Store(None, noting(referred[1])), Store(), 0
    for store in (asked, single, follower):
        store.apply(LeaseGrant(8, 60))
    for _ in range(30):
        commands = [some_short(rng, keys) for _ in range(20)]
        commands.insert(rng.randrange(20), something_else(rng, asked.revision))
        outcomes, short = in_runs(asked, commands)
        assert outcomes == [one_by_one(single, command) for command in commands]
        taken += short
        for command in commands:  # its runs end elsewhere
            in_runs(follower, [command], want_results=False)
        for store in (asked, single, follower):
            store.commit()
        assert asked.mark() == single.mark()
    assert taken > 300
    assert list(asked.shelf.scan(b"", KEYS_END)) == list(follower.shelf.scan(b"", KEYS_END))
    assert entries_of(asked) == entries_of(single)
    assert events_of(asked) == events_of(single) == events_of(follower)
    assert referred[0] == referred[1]
    assert (asked.puts, asked.deletes, asked.txns) == (single.puts, single.deletes, single.txns)


def test_in_a_run_each_caller_is_refused_what_it_would_be_alone():
    seen = Counter()
    for seed in range(12):
        rng, many, single = random.Random(seed), with_users(1 + seed % 2), with_users(1 + seed % 2)
        for _ in range(20):
            change = ByUser(some_change(rng), Caller("root", many.accounts.revision))
            assert apply(many, change) == apply(single, change)
            commands = []
            for user in rng.choices(("root", "ann", "bob", "bob", ""), k=20):
                command = some_short(rng, KEYS[:4])
                caller = Caller(user, many.accounts.revision - (rng.random() < 0.05))
                commands.append(ByUser(command, caller) if user else command)
            outcomes, short = in_runs(many, commands)
            assert outcomes == [one_by_one(single, command) for command in commands]
            assert many.mark() == single.mark()
            seen.update(each for each in outcomes if isinstance(each, type))
            seen["short"] += short * many.accounts.enabled
    for kind in ("short", PermissionDenied, OldAuthRevision, UserEmpty, SpaceExceeded):
        assert seen[kind] > 10


@pytest.mark.parametrize("branch", [0, 1, 2], ids=["alone", "success", "failure"])
def test_a_key_that_has_just_joined_a_lease_keeps_others_from_it(branch):
    store = with_users(PermissionKind.READWRITE)
    ann, bob = (Caller(name, store.accounts.revision) for name in ("ann", "bob"))
    put = Put(b"1", b"v", 8)
    asked = (put, Txn((), (put,)), Txn((Compare(1, 0, b"1", 9),), (), (put,)))[branch]
    outcomes, _ = in_runs(store, [ByUser(Put(b"x", b"v", 8), ann), ByUser(asked, bob)])
    assert outcomes[1] is PermissionDenied


def test_the_shelf_gets_the_puts_of_a_run_at_a_time():
    sizes = []

    class Told(MemoryShelf):
        def put_many(self, entries, **options):
            sizes.append(len(entries))
            super().put_many(entries, **options)

    txns = [Txn((Compare(0, 1, key, 0),), (Put(key), Put(key + b"x"))) for key in KEYS[:10]]
    assert Store(Told()).apply_short(txns) == 10
    assert sizes == [20]
