"""Backups of a store: one revision, whole, whatever happens while they are made."""

import tracemalloc
from collections.abc import Sequence
from pathlib import Path

import pytest

from racos.backup.contents import GHOST, encode_version, encoded_size, revision_key
from racos.backup.reader import Database
from racos.backup.snapshot import Snapshot
from racos.backup.sorting import Named, Sorting
from racos.backup.source import Source
from racos.errors import Corrupt, RequestTimedOut
from racos.mvcc.command import (
    Alarm,
    AlarmKind,
    AlarmSwitch,
    CodedValue,
    Command,
    Compact,
    DeleteRange,
    KeyValue,
    LeaseGrant,
    Load,
    Put,
    Puts,
    Txn,
)
from racos.mvcc.digest import digest
from racos.mvcc.encoding import FINAL_NUMBER, past_key
from racos.mvcc.store import Store
from tests.backup.files import backup, facts_of, nothing_to_load, save, settle
from tests.mvcc.test_view import with_all_kinds_of_versions


def filled(*commands: Command) -> Store:
    store = Store()
    for command in commands:
        store.apply(command)
    return store


def versions(path: Path) -> list[tuple[bytes, int, int]]:
    with Source(path) as source:
        return [(kv.key, kv.mod_revision, kv.version) for kv in source.versions()]


async def test_an_empty_store(tmp_path: Path) -> None:
    path = save(tmp_path / "db", await backup(Store()))
    assert versions(path) == []
    with Source(path) as source:
        assert source.state()[:2] == (1, -1)


async def test_changes_of_one_revision_keep_their_order(tmp_path: Path) -> None:
    txn = Txn(success=(Put(b"b", b"1"), Put(b"a", b"2"), DeleteRange(b"c")))
    path = save(tmp_path / "db", await backup(filled(Put(b"c"), txn)))
    assert versions(path) == [(b"c", 2, 1), (b"b", 3, 1), (b"a", 3, 1), (b"c", 3, 0)]
    with Database(path, path.stat().st_size - 32) as database:
        keys = [key for key, _ in database.entries(b"key")]
    assert keys == [revision_key(2, 0, False), *(revision_key(3, n, n == 2) for n in range(3))]


async def test_what_a_compaction_keeps(tmp_path: Path) -> None:
    store = filled(Put(b"a"), Put(b"b"), Put(b"a"), DeleteRange(b"b"), Put(b"c"), Compact(5))
    path = save(tmp_path / "db", await backup(store))
    assert versions(path) == [(b"a", 4, 2), (b"b", 5, 0), (b"c", 6, 1)]
    with Source(path) as source:
        assert source.state()[:2] == (6, 5)


async def test_writes_and_compactions_meanwhile_are_not_in_it() -> None:
    commands: list[Command] = [Put(b"%04d" % (n % 300), b"v%d" % n) for n in range(900)]
    store = filled(*commands, DeleteRange(b"0001"), Compact(500))
    before = await backup(store)
    snapshot = Snapshot(store.view(), nothing_to_load, facts_of(store))
    store.apply(DeleteRange(b"0000", b"0100"))
    store.apply(Compact(store.revision))
    await snapshot.prepare()
    blocks = []
    async for block in snapshot.blocks():
        blocks.append(block)
        store.apply(Put(b"0000", b"later"))
        store.apply(DeleteRange(b"02", b"03"))
        if len(blocks) % 2:
            store.apply(Compact(store.revision))
    snapshot.close()
    assert len(blocks) > 2
    assert b"".join(blocks) == before
    store.apply(Compact(store.revision))
    settle(store)
    assert store.usage.versions < 310, "what was held back is dropped in the end"


async def test_large_values_are_whole_in_it(tmp_path: Path) -> None:
    values = [b"%d" % number * (1 << 20) for number in range(10)]
    coded = [CodedValue(len(v), digest(v), (), 1, 0, n) for n, v in enumerate(values)]
    store = filled(*(Put(b"%d" % n, value) for n, value in enumerate(coded)))
    asked: list[int] = []

    async def load(wanted: Sequence[CodedValue]) -> list[bytes]:
        asked.append(len(wanted))
        return [values[value.index] for value in wanted]

    path = save(tmp_path / "db", await backup(store, load))
    with Source(path) as source:
        assert [kv.value for kv in source.versions()] == values
    assert max(asked) <= 4, "few at a time"


async def test_a_value_that_cannot_be_had_ends_it() -> None:
    value = CodedValue(5000, digest(b""), (), 1, 0, 0)

    async def load(_wanted: Sequence[CodedValue]) -> list[bytes]:
        raise RequestTimedOut

    with pytest.raises(RequestTimedOut):
        await backup(filled(Put(b"k", value)), load)


async def test_leases_and_alarms(tmp_path: Path) -> None:
    alarm = Alarm(2**64 - 1, AlarmKind.NOSPACE)
    store = filled(LeaseGrant(77, 60), Put(b"k", b"v", 77), AlarmSwitch(alarm, True))
    with Source(save(tmp_path / "db", await backup(store))) as source:
        state = source.state()
        assert state.leases == (LeaseGrant(77, 60),)
        assert state.alarms == (alarm,)
        assert [kv.lease for kv in source.versions()] == [77]


async def test_a_revision_without_a_change_is_kept_by_a_ghost(tmp_path: Path) -> None:
    kept = KeyValue(b"k", 2, 3, 2, b"v", 0)
    store = filled(Load((kept,), compact_revision=1000, revision=1000))
    path = save(tmp_path / "db", await backup(store))
    assert versions(path) == [(b"k", 3, 2)]
    with Database(path, path.stat().st_size - 32) as database:
        assert list(database.entries(b"key"))[-1] == (revision_key(1000, 0, False), GHOST)


async def test_a_version_that_is_gone_when_its_turn_comes_ends_it() -> None:
    store = filled(Put(b"a", b"1"))
    snapshot = Snapshot(store.view(), nothing_to_load, facts_of(store))
    await snapshot.prepare()
    store.apply(Put(b"a", b"2"))
    store.shelf.delete(past_key(b"a", 2, FINAL_NUMBER))
    with pytest.raises(Corrupt, match="the version of b'a' at revision 2 is gone"):
        await anext(snapshot.blocks())


@pytest.mark.parametrize("number", [0, 1, 127, 128, 2**14, 2**21 - 1, 2**63 - 1, -1, -(2**63)])
def test_the_size_of_an_entry_is_known_without_making_it(number: int) -> None:
    value, revision = bytes(number % 2**21), max(number, 1)
    for version in (0, revision):
        kv = KeyValue(b"k" + value, revision, revision, version, value, number)
        assert encoded_size(kv) == len(encode_version(kv, value))


def test_names_may_be_added_one_by_one() -> None:
    sorting, names = Sorting(), [Named(3, b"a", 9, True), Named(2, b"b", 9, False)]
    for name in names:
        sorting.add(name)
    sorting.finish()
    assert list(sorting.in_order(Store().view())) == [(0, names[1]), (0, names[0])]


def test_a_program_gets_nothing_but_names_and_as_often_as_it_wants() -> None:
    view = filled(Txn((), (Put(b"b"), Put(b"a")))).view()
    sorting, names = Sorting(), [Named(2, b"a", 9, False), Named(2, b"b", 9, False)]
    for name in names:
        sorting.add(name)
    sorting.finish()
    for _ in range(2):
        assert list(sorting.in_order(view)) == [(0, names[1]), (1, names[0])]


async def test_the_file_is_the_one_of_earlier_releases() -> None:
    store = with_all_kinds_of_versions(Store())
    store.apply(Compact(1000))
    store.apply(DeleteRange(b"k1", b"k6"))
    assert (await backup(store))[-32:].hex()[:16] == "fd7e1b09e52ad832"


async def test_a_version_takes_about_30_bytes_and_its_key_meanwhile() -> None:
    store, count = Store(), 60_000
    for start in range(0, count, 1000):
        keys = [b"%020d" % (number * 7919 % count) for number in range(start, start + 1000)]
        store.put_all(Puts(keys, [b""] * 1000))
    snapshot = Snapshot(store.view(), nothing_to_load, facts_of(store))
    tracemalloc.start()
    try:
        await snapshot.prepare()
        held, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert held < count * (35 + 20)
    assert peak < 1.5 * held
