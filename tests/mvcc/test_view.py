"""Views hold what they show; alarms refuse what they must, on every replica alike."""

import contextlib
import random

import pytest

from racos.errors import Corrupt
from racos.mvcc.command import (
    Alarm,
    AlarmKind,
    AlarmSwitch,
    CodedValue,
    Command,
    Compact,
    DeleteRange,
    KeyValue,
    LeaseExpire,
    LeaseGrant,
    LeaseRenew,
    LeaseRevoke,
    Put,
    Range,
    Txn,
)
from racos.mvcc.encoding import LIVE, decode_records, encode_record
from racos.mvcc.errors import ClusterCorrupt, SpaceExceeded, StoreError
from racos.mvcc.fingerprint import Fingerprint
from racos.mvcc.shelf import MemoryShelf
from racos.mvcc.store import Store
from tests.mvcc.calls import Calls
from tests.mvcc.coded import load


def settle(store: Store) -> None:
    while not store.compact_some(100):
        store.commit()


def test_what_a_view_shows_stays_until_the_last_one_is_closed() -> None:
    store = Store()
    for _ in range(3):
        store.apply(Put(b"a"))
    one, other = store.view(), store.view()
    store.apply(Compact(4))
    one.close()
    one.close()
    settle(store)
    assert [kv.mod_revision for kv in other.versions(b"", 9)[0]] == [2, 3, 4]
    assert [event.kv.mod_revision for event in other.changes(2)] == [2]
    other.close()
    settle(store)
    assert store.usage.versions == 2  # the newest, and what it replaced


def test_a_view_that_was_read_whole_says_if_that_is_not_what_was_written() -> None:
    store = Store()
    for name in (b"a", b"b", b"b", b"c"):
        store.apply(Put(name, b"1"))
    view = store.view()
    store.apply(Put(b"a", b"2"))
    for _ in range(2):
        assert len(view.versions(b"", 9)[0]) == 4
    store.shelf.put(LIVE + b"c", encode_record(KeyValue(b"c", 5, 5, 1, b"3", 0)))
    _, above = view.versions(b"", 2)
    assert above is not None
    with pytest.raises(Corrupt, match="the state at revision 5 is not what was written"):
        view.versions(above, 9)
    view.close()


def test_a_view_shows_nothing_newer() -> None:
    store = Store()
    store.apply(Put(b"a", b"1"))
    view = store.view()
    store.apply(Put(b"a", b"2"))
    store.apply(Put(b"b"))
    store.apply(DeleteRange(b"a"))
    versions, above = view.versions(b"", 1)
    assert [(kv.key, kv.value) for kv in versions] == [(b"a", b"1")]
    assert above == b"a"
    assert view.versions(above, 9) == ([], None)
    assert view.version(b"a", 2).value == b"1"
    view.close()


@pytest.mark.parametrize("seed", range(30))
def test_steps_of_any_size_show_the_same_whatever_is_written_between_them(seed: int) -> None:
    rng, store = random.Random(seed), Store()
    calls = Calls(rng)

    def write(count: int) -> None:
        for _ in range(count):
            command = calls.next(store.revision)
            if not isinstance(command, Range):
                with contextlib.suppress(StoreError):
                    store.apply(command, load(store.values_needed(command)))

    write(150)
    view = store.view()
    expected = view.versions(b"", 99)[0]
    at = rng.randint(view.first, view.revision)
    fingerprint = Fingerprint(view, at)
    while not fingerprint.step(999):
        pass
    for count in (1, 2, 3, 7):
        found, stepwise = [], Fingerprint(view, at)
        for keys, _, records in view.steps(count):
            found += decode_records(keys, records)
            write(rng.randrange(2))
        assert found == expected
        while not stepwise.step(count):
            write(rng.randrange(2))
        assert stepwise.value == fingerprint.value


def test_steps_say_at_their_end_if_that_was_not_what_was_written() -> None:
    store = Store()
    for name in (b"a", b"b", b"b", b"c"):
        store.apply(Put(name, b"1"))
    store.shelf.put(LIVE + b"a", encode_record(KeyValue(b"a", 2, 2, 1, b"3", 0)))
    with pytest.raises(Corrupt, match="the state at revision 5 is not what was written"):
        list(store.view().steps(2))


PUT = Txn(success=(Txn(failure=(Put(b"k"),)),))
DELETION = Txn(success=(DeleteRange(b"k"), Range(b"k")))
CHANGES: list[Command] = [Put(b"k"), PUT, LeaseGrant(9, 60)]
OTHERS: list[Command] = [
    DELETION,
    DeleteRange(b"a"),
    Compact(2),
    LeaseExpire(5, 1),
    LeaseRevoke(6),
]


def alarmed(kind: AlarmKind) -> Store:
    store = Store()
    for command in (Put(b"a"), LeaseGrant(5, 60), LeaseGrant(6, 60)):
        store.apply(command)
    store.apply(AlarmSwitch(Alarm(1, kind), True))
    return store


@pytest.mark.parametrize("command", CHANGES)
def test_no_space_refuses_what_could_grow(command: Command) -> None:
    store = alarmed(AlarmKind.NOSPACE)
    before = store.state_digest()
    with pytest.raises(SpaceExceeded):
        store.apply(command)
    assert store.state_digest() == before


def test_no_space_lets_the_rest_pass() -> None:
    store = alarmed(AlarmKind.NOSPACE)
    for command in (*OTHERS, LeaseRenew((7,)), AlarmSwitch(Alarm(1, AlarmKind.NOSPACE), False)):
        store.apply(command)
    store.apply(Put(b"k"))


@pytest.mark.parametrize("command", [*CHANGES, *OTHERS])
def test_corrupt_refuses_every_change(command: Command) -> None:
    store = alarmed(AlarmKind.CORRUPT)
    before = store.state_digest()
    with pytest.raises(ClusterCorrupt):
        store.apply(command)
    assert store.state_digest() == before


def with_all_kinds_of_versions(store: Store) -> Store:
    """Keys that are the beginnings of others, with none, one and many past versions."""
    keys = [b"\0", b"\0\0", b"a", b"a\0", b"a\0\1", b"a\0\xff", *(b"k%03d" % n for n in range(600))]
    for number, key in enumerate(keys):
        for version in range((1, 9, 2, 1, 3)[number % 5] + 3 * (key == b"\0")):
            store.apply(Put(key, b"%d" % version * (number % 7)))
        if number % 4 == 1:
            store.apply(DeleteRange(key))
    store.apply(LeaseGrant(-5, 60))
    store.apply(Txn((), (Put(b"a", b"1"), Put(b"leased", b"", -5), Put(b"a", b"2"))))
    return store


def test_the_hash_is_the_one_of_earlier_releases() -> None:
    """Members are compared by it while they are upgraded."""
    store = with_all_kinds_of_versions(Store())
    store.apply(Put(b"large", CodedValue(5000, b"d" * 32, (b"f" * 16,) * 3, 1, 0, 0)))
    found = []
    for revision in (1, 1000, store.revision):
        work = Fingerprint(store.view(), revision)
        while not work.step(7):
            pass
        found.append(work.value)
    assert found == [1054706992, 568153958, 3836720753]


@pytest.mark.parametrize("count", [1, 2, 4, 256])
def test_steps_read_each_version_once(count: int) -> None:
    class Counting(MemoryShelf):
        read = 0

        def scan(self, start, end, reverse=False):
            for entry in super().scan(start, end, reverse):
                self.read += 1
                yield entry

    store = with_all_kinds_of_versions(Store(shelf := Counting()))
    shelf.read = 0
    steps = [step.keys for step in store.view().steps(count)]
    assert shelf.read == sum(map(len, steps)) == store.usage.versions
    assert max(map(len, steps)) <= 2 * count
