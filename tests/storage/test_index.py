"""The index on disk: it does what the shelf in memory does, and damage is named."""

import contextlib
import errno
import os
import random
import re
import shutil
import subprocess
import sys
import tracemalloc
from collections.abc import Iterator
from itertools import zip_longest
from pathlib import Path

import pytest

from racos.errors import ShelfClosed, ShelfError
from racos.mvcc.command import DeleteRange, Puts
from racos.mvcc.shelf import KEYS_END, MemoryShelf, Shelf, Snapshot
from racos.mvcc.store import Store
from racos.storage import index as index_module
from racos.storage import longstep
from racos.storage.frozen import FrozenIndex, thaw
from racos.storage.index import Index, erase, means_damage
from racos.storage.manifest import breaks_off


@pytest.fixture
def index(tmp_path: Path) -> Iterator[Index]:
    opened = open_index(tmp_path / "index")
    yield opened
    opened.close()


def open_index(directory: Path) -> Index:
    return Index(directory, member_id=1, cluster_id=2)


def wait_for_flush(index: Index) -> None:
    while index.flushing:
        assert index._flusher is not None
        index._flusher.join()


def contents(shelf: Shelf) -> list[tuple[bytes, bytes]]:
    return list(shelf.scan(b"", KEYS_END))


@pytest.mark.parametrize("marks", [1, 3, 64])
@pytest.mark.parametrize("seed", range(3))
def test_it_answers_as_the_shelf_in_memory(tmp_path, seed, marks, monkeypatch) -> None:
    """Both and their snapshots, with durable steps, flushes and compactions behind them; also where
    iterators give up at the marks of deleted entries."""
    monkeypatch.setattr(index_module, "_MARKS_MAX", marks)
    index = Index(tmp_path / "index", member_id=1, cluster_id=2, memtable_bytes=64 << 10)
    rng, model = random.Random(seed), MemoryShelf()
    snapshots: list[tuple[Snapshot, Snapshot]] = []
    durable = 0
    for sequence in range(1, 401):
        for part in (0, 500):
            for shelf in (index, model):
                change(random.Random(seed * 1000 + sequence + part), shelf)
            compare(index, model, rng)  # with an open step
        for shelf in (index, model):
            shelf.commit(sequence)
        if rng.random() < 0.1:
            snapshots.append((index.snapshot(), model.snapshot()))
        if rng.random() < 0.4:
            durable = rng.randint(durable, sequence)
            index.durable(durable)
        if sequence % 40 == 0:
            index.flush()
        if sequence % 90 == 0:
            index.compact()
        compare(index, model, rng)
        for snapshot in snapshots:
            compare_snapshots(*snapshot, rng)
        if len(snapshots) > 3:
            snapshots.pop(rng.randrange(4))[0].close()
    for snapshot in snapshots:
        compare_snapshots(*snapshot, rng)
        snapshot[0].close()
    wait_for_flush(index)
    assert contents(index) == contents(model)
    index.close()


def change(rng: random.Random, shelf: Shelf) -> None:
    for _ in range(rng.randint(0, 5)):
        key = b"%02d" % rng.randrange(40)
        kind = rng.random()
        if kind < 0.6:
            shelf.put(key, rng.choice((b"", b"x", b"y" * 2000)))
        elif kind < 0.95:
            shelf.delete(key)
        else:
            shelf.delete_range(key, b"%02d" % rng.randrange(40))


def compare(index: Index, model: MemoryShelf, rng: random.Random) -> None:
    one, other = sorted(b"%02d" % rng.randrange(41) for _ in range(2))
    assert list(index.scan(one, other)) == list(model.scan(one, other))
    assert list(index.scan(one, other, True)) == list(model.scan(one, other, True))
    assert list(index.keys(one, other)) == list(model.keys(one, other))
    assert index.get(one) == model.get(one)
    assert index.many([one, other, b"absent"]) == model.many([one, other, b"absent"])
    there = list(model.keys(one, other))
    some = there[:: rng.choice((2, 8, 9, 10))]
    for keys in (there, some, sorted({one, *some, other})):
        assert index.neighbours(keys) == model.many(keys)
    bounds = [b"%02d" % number for number in range(int(one), 41, rng.choice((1, 2, 13)))]
    step = rng.choice((1, 2))
    starts, ends = bounds[:-1:step], bounds[1::step]
    lasts = [next(model.scan(*each, True), (0, None))[1] for each in zip(starts, ends, strict=True)]
    assert index.lasts(starts, ends) == model.lasts(starts, ends) == lasts
    stems = index.stems(one, other, 1, 4)  # with some of deleted entries, perhaps
    assert model.stems(one, other, 1, 4) == sorted({key[:1] for key in there})
    assert stems == sorted({*stems, *model.stems(one, other, 1, 4)})
    assert all(one[:1] <= stem <= other[:1] for stem in stems)
    assert index.stems(one, other, 1, 2) == stems[:2]


def compare_snapshots(one: Snapshot, other: Snapshot, rng: random.Random) -> None:
    """Also when two scans of one snapshot take turns."""
    start, end = sorted(b"%02d" % rng.randrange(41) for _ in range(2))
    assert one.get(start) == other.get(start)
    both = zip_longest(one.scan(b"", KEYS_END), one.scan(start, end))
    assert list(both) == list(zip_longest(other.scan(b"", KEYS_END), other.scan(start, end)))


def test_a_scan_after_a_write_does_not_sort_anew_all_that_waits(index: Index) -> None:
    """Seen by its memory, which a busy machine does not change."""
    index.put_many({b"k%05d" % number: b"" for number in range(50_000)})
    index.commit(1)
    index.durable(1)  # its first piece
    assert next(index.scan(b"k", b"l")) == (b"k00000", b"")
    tracemalloc.start()
    try:
        index.put(b"k00000", b"new")
        index.commit(2)
        index.put(b"k", b"first")
        scan = index.scan(b"k", b"l")
        found = [next(scan), next(scan), next(scan)]
        _, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert found == [(b"k", b"first"), (b"k00000", b"new"), (b"k00001", b"")]
    assert peak < 50_000


def test_a_scan_keeps_its_bound_though_the_caller_does_not(index: Index) -> None:
    """RocksDB has only the address of that object, and others would take its place."""
    index.put_many({b"k%05d" % number: b"" for number in range(100)})
    index.commit(1)
    index.durable(1)
    stop = 20
    scans = index.scan(b"k", b"k%05d" % stop), index.keys(b"k", b"k%05d" % stop)
    others = [b"k%05d" % (number % 2) for number in range(10_000)]
    assert [len(list(scan)) for scan in scans] == [stop, stop], others[0]


def test_a_snapshot_holds_commits_only_and_does_not_change(index: Index) -> None:
    for name in (b"a", b"b", b"c"):
        index.put(name, name)
        index.commit(1 if name == b"a" else 9)
        index.durable(1)
    index.put(b"d", b"d")
    frozen = index.snapshot()
    index.commit(9)
    index.delete(b"a")
    assert list(frozen.scan(b"", KEYS_END)) == [(b"a", b"a"), (b"b", b"b"), (b"c", b"c")]
    assert [frozen.get(name) for name in (b"a", b"b", b"x")] == [b"a", b"b", None]
    frozen.close()


@pytest.mark.parametrize("compacting", [False, True])
def test_a_read_of_an_index_closed_meanwhile_ends_and_finds_no_damage(
    tmp_path: Path, compacting: bool
) -> None:
    """The directory may belong to the state of another member by then."""
    index = open_index(tmp_path / "index")
    for number in range(1000):
        index.put(b"k%04d" % number, bytes(5000))
    index.commit(1)
    index.durable(1)
    index.flush()
    wait_for_flush(index)
    begun = index.scan(b"", KEYS_END)
    next(begun)
    if compacting:
        index.compact()
    index.close()
    for read in (
        lambda: index.get(b"k1"),
        lambda: index.many([b"k1"]),
        lambda: index.neighbours([b"k1"]),
        lambda: index.scan(b"", KEYS_END),
        lambda: index.keys(b"", KEYS_END),
        lambda: index.stems(b"", KEYS_END, 1, 1),
        lambda: index.lasts([b"k"], [b"l"]),
        index.snapshot,
    ):
        with pytest.raises(ShelfClosed):
            read()
    with contextlib.suppress(ShelfClosed):
        assert len(list(begun)) == 999
    del begun
    reopened = open_index(tmp_path / "index")
    assert len(contents(reopened)) == 1000
    reopened.close()


def test_what_was_flushed_is_there_after_a_start(tmp_path: Path) -> None:
    index = open_index(tmp_path / "index")
    index.put(b"a", b"1")
    index.commit(5)
    index.durable(5)
    assert index.unflushed_bytes > 0
    index.flush()
    wait_for_flush(index)
    assert index.flushed_sequence == 5
    assert index.unflushed_bytes == 0
    index.close()
    again = open_index(tmp_path / "index")
    assert again.get(b"a") == b"1"
    again.close()


def test_a_step_whose_record_is_not_durable_never_reaches_the_disk(tmp_path: Path) -> None:
    index = open_index(tmp_path / "index")
    index.put(b"a", b"1")
    index.commit(5)
    index.durable(5)
    index.put(b"a", b"2")
    index.commit(6)
    index.flush()
    wait_for_flush(index)
    index.close()
    again = open_index(tmp_path / "index")
    assert again.get(b"a") == b"1"
    again.close()


def test_a_file_that_vanishes_while_the_size_is_asked_for_counts_as_nothing(index: Index) -> None:
    size = index.size_bytes()
    assert size > 0
    (index.directory / "000999.sst").symlink_to("gone")  # is listed, and cannot be looked at
    assert index.size_bytes() == size


def test_a_long_step_is_there_whole_or_not_at_all_wherever_its_writing_ends(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(longstep, "ENTRIES_PER_PIECE", 10)
    monkeypatch.setattr(index_module, "LONG_STEP_ENTRIES", 50)
    before = {b"%02d" % number: b"old" for number in range(60)}
    change = {b"%02d" % number: _new_value(number) for number in range(20, 99)}
    after = {key: value for key, value in {**before, **change}.items() if value is not None}
    found = []
    for pieces in (0, 1, 8, 9, 10, 14, 17, 18):
        index = open_index(tmp_path / f"{pieces}")
        index.put_many(before, in_pieces=True)
        index.commit(1)
        while index.durable(1):
            pass
        index.put_many(change, in_pieces=True)
        index.commit(2)
        assert dict(contents(index)) == after
        for _ in range(pieces):
            index.durable(2)
            assert dict(contents(index)) == after
        index.close()
        frozen = FrozenIndex(tmp_path / f"{pieces}")
        seen = dict(frozen.scan(b"", KEYS_END))
        assert all(frozen.get(key) == seen.get(key) for key in {**before, **change})
        frozen.close()
        index = open_index(tmp_path / f"{pieces}")
        assert dict(contents(index)) == seen
        index.close()
        found.append({len(before): "before", len(after): "after"}[len(seen)])
        assert seen in (before, after)
    assert found == ["before"] * 3 + ["after"] * 5


@pytest.mark.parametrize("deletes_every", [99, 2, 1])
def test_it_keeps_up_with_a_store_that_writes_thousands_of_keys_in_each_turn(index, deletes_every):
    store, keys = Store(index), [b"%05d" % number for number in range(5000)]
    for turn in range(1, 13):
        store.put_all(Puts(keys, [b"v"] * len(keys)))
        if turn % deletes_every == 0:
            store.apply(DeleteRange(b"0", b"1"), want_result=False)
        store.commit(turn)
        if turn % 3 == 0:  # one sync of the log may cover several
            index.durable(turn)
    index.flush()
    wait_for_flush(index)
    assert index.flushed_sequence >= 9


def test_the_deletion_of_a_range_goes_in_pieces_by_all_that_it_writes(index):
    """Three entries for each key, of which no two would make a long step."""
    store, keys = Store(index), [b"%05d" % number for number in range(3000)]
    store.put_all(Puts(keys, [b"v"] * len(keys)))
    store.commit(1)
    assert not index.durable(1)
    store.apply(DeleteRange(b"0", b"1"), want_result=False)
    store.commit(2)
    assert index.durable(2)


def test_a_long_step_goes_piece_by_piece_however_much_came_behind_an_earlier_one(index):
    many = {b"%05d" % number: b"" for number in range(20_000)}
    index.put_many(many, in_pieces=True)
    index.commit(1)
    assert index.durable(1)
    index.put_many(many)
    index.commit(2)
    assert not index.durable(2)
    index.put_many(many, in_pieces=True)
    index.commit(3)
    assert all(index.durable(3) for _ in range(20))


def _new_value(number: int) -> bytes | None:
    return None if number % 3 == 0 else b"new"


def test_the_index_of_another_member_is_refused(tmp_path: Path) -> None:
    open_index(tmp_path / "index").close()
    with pytest.raises(ShelfError, match="another member, cluster or version: 1 1 2"):
        Index(tmp_path / "index", member_id=3, cluster_id=2)


def filled(directory: Path) -> list[Path]:
    """Make an index with several files; returns those with data, the sorted ones first."""
    index = open_index(directory)
    for number in range(3000):
        index.put(b"k%05d" % number, b"%05d" % number * 20)
        index.put(b"large%05d" % number, b"%05d" % number * 300)
    index.commit(1)
    index.durable(1)
    index.flush()
    wait_for_flush(index)
    index.close()
    return sorted(directory.glob("*.sst")) + sorted(directory.glob("*.blob"))


def listed(index: Index) -> list[tuple[bytes, bytes]]:
    keys = [name % number for name in (b"k%05d", b"large%05d") for number in range(3000)]
    return list(zip(keys, index.neighbours(keys), strict=True))


def backwards(index: Index) -> list[tuple[bytes, bytes]]:
    return list(index.scan(b"", KEYS_END, reverse=True))


def by_lasts(index: Index) -> list[tuple[bytes, bytes]]:
    keys = index.stems(b"", KEYS_END, 1, 6000)
    keys = [stem + b"%d" % digit for stem in keys for digit in range(10)]
    return list(zip(keys, index.lasts(keys, after(keys)), strict=True))


def read_everything(directory: Path, read=contents) -> int:
    """Read all entries, and check them; ShelfError where something is damaged."""
    index = open_index(directory)
    try:
        entries = read(index)
    finally:
        index.close()
    for key, value in entries:
        assert value == key[-5:] * (20 if key.startswith(b"k") else 300)
    return len(entries)


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(6))
@pytest.mark.parametrize("place", [0, 1], ids=["sorted", "large"])
@pytest.mark.parametrize("read", [contents, listed, backwards, by_lasts])
def test_a_flipped_bit_is_named_or_harmless_and_never_wrong_data(
    tmp_path: Path, place: int, seed: int, read
) -> None:
    files = filled(tmp_path / "index")
    victim, rng = files[place], random.Random(seed)
    data = bytearray(victim.read_bytes())
    data[rng.randrange(len(data))] ^= 1 << rng.randrange(8)
    victim.write_bytes(data)
    line = ""
    try:
        assert read_everything(tmp_path / "index", read) == 6000
    except ShelfError as error:
        line = str(error)
    assert line == "" or (str(tmp_path / "index") in line and "\n" not in line)


ROW = [b"k%05d" % number for number in range(1000, 1400)]
JUMPS = {
    "stems": lambda index: index.stems(b"k", b"l", 1, 300),
    "one last": lambda index: index.lasts([b"k"], [b"k01501"]),
    "on the way to one": lambda index: index.lasts([*ROW, b"k01400"], [*after(ROW), b"k02500"]),
}


@pytest.mark.parametrize("read", JUMPS.values(), ids=JUMPS)
def test_a_read_that_jumps_names_the_damage_that_it_meets(tmp_path: Path, read) -> None:
    victim = filled(tmp_path / "index")[0]
    data = bytearray(victim.read_bytes())
    data[data.index(b"01500" * 20)] ^= 1
    victim.write_bytes(data)
    with (
        contextlib.closing(open_index(tmp_path / "index")) as index,
        pytest.raises(ShelfError, match="index is damaged"),
    ):
        read(index)


def after(keys: list[bytes]) -> list[bytes]:
    return [key + b"\0" for key in keys]


def test_damage_that_a_scan_from_the_end_meets_below_its_range_is_named(tmp_path: Path) -> None:
    """Reading the range from its start, as after too many marks, would not come upon it."""
    victim = filled(tmp_path / "index")[0]
    data = bytearray(victim.read_bytes())
    data[data.index(b"01500" * 20)] ^= 1
    victim.write_bytes(data)
    with contextlib.closing(open_index(tmp_path / "index")) as index:
        for number in range(1500, 3000):
            key = b"k%05d" % number
            with contextlib.suppress(ShelfError):
                index.get(key)
                break  # the first of the next block
        assert number > 1500
        with pytest.raises(ShelfError, match="index is damaged"):
            list(index.scan(key, key + b"\0", reverse=True))


@pytest.mark.slow
@pytest.mark.parametrize("place", [0, 1], ids=["sorted", "large"])
@pytest.mark.parametrize("how", ["gone", "short", "empty", "zeros"])
def test_a_file_that_is_gone_or_cut_is_named(tmp_path: Path, place: int, how: str) -> None:
    victim = filled(tmp_path / "index")[place]
    data = victim.read_bytes()
    victim.unlink()
    if how == "short":
        victim.write_bytes(data[: len(data) // 2])
    elif how == "empty":
        victim.write_bytes(b"")
    elif how == "zeros":
        victim.write_bytes(bytes(len(data)))
    with pytest.raises(ShelfError):
        read_everything(tmp_path / "index")
    with pytest.raises(ShelfError):  # else each start would succeed, and end at the next read
        open_index(tmp_path / "index")


@pytest.mark.slow
def test_damage_that_a_compaction_meets_is_known_at_the_next_start(tmp_path: Path) -> None:
    victim = filled(tmp_path / "index")[0]
    victim.write_bytes(victim.read_bytes().replace(b"01500" * 20, b"01501" * 20))
    index = open_index(tmp_path / "index")
    index.put(b"k01000", b"new")
    index.commit()
    index.durable(0)
    index.compact()
    index._compactor.join()
    with contextlib.suppress(ShelfError):
        index.close()
    with pytest.raises(ShelfError, match="Corruption"):
        open_index(tmp_path / "index")


@pytest.mark.parametrize("gone", [["CURRENT"], ["CURRENT", "*.log"]], ids=" ".join)
def test_without_the_name_of_its_books_it_is_not_taken_for_new(tmp_path: Path, gone) -> None:
    directory = tmp_path / "index"
    filled(directory)
    for pattern in gone:
        (victim,) = directory.glob(pattern)
        victim.unlink()
    before = {path: path.read_bytes() for path in directory.iterdir()}
    with pytest.raises(ShelfError, match="CURRENT: No such file"):
        open_index(directory)
    assert {path: path.read_bytes() for path in directory.iterdir()} == before


@pytest.mark.parametrize("name", ["CURRENT", "MANIFEST"])
def test_damaged_books_are_named(tmp_path: Path, name: str) -> None:
    filled(tmp_path / "index")
    (victim,) = (tmp_path / "index").glob(name + "*")
    data = bytearray(victim.read_bytes())
    data[len(data) // 2] ^= 1
    victim.write_bytes(data)
    with pytest.raises(ShelfError):
        read_everything(tmp_path / "index")


@pytest.mark.slow
@pytest.mark.parametrize("opens", ["Index(path, member_id=1, cluster_id=2)", "FrozenIndex(path)"])
def test_a_wrong_kind_of_record_in_its_books_does_not_hang(tmp_path, opens):
    filled(tmp_path)
    (victim,) = tmp_path.glob("MANIFEST*")
    data = bytearray(victim.read_bytes())
    second = 7 + int.from_bytes(data[4:6], "little")
    data[second + 6] ^= 4
    victim.write_bytes(data)
    program = (  # in a process of its own: nothing could end it in this one
        "from racos.storage.index import Index; from racos.storage.frozen import FrozenIndex;"
        f"import pathlib, sys; path = pathlib.Path(sys.argv[1]); {opens}"
    )
    command = [sys.executable, "-c", program, tmp_path]
    ended = subprocess.run(command, capture_output=True, text=True, timeout=20, check=False)
    line = ended.stderr.splitlines()[-1]
    assert means_damage(line)
    assert str(victim) in line


def test_it_is_opened_again_with_the_options_of_a_new_one(tmp_path):
    def in_effect(name, **sizes):
        Index(tmp_path / name, member_id=1, cluster_id=2, **sizes).close()
        told = re.sub(r"0x\w+", "", (tmp_path / name / "LOG").read_text())
        return set(re.findall(r"(?m)(?:Options\.|^ +)(\w+) ?: (.*)", told))

    new = in_effect("new")
    assert {("filter_policy", "bloomfilter"), ("capacity", str(32 << 20))} < new
    assert in_effect("old", memtable_bytes=1 << 20) != new
    assert in_effect("old") == new


def test_a_cut_file_is_named_in_one_line(tmp_path):
    filled(tmp_path)
    min(tmp_path.glob("*.sst")).write_bytes(b"cut")
    with pytest.raises(ShelfError, match=r"\A.*\.sst.*\Z"):
        read_everything(tmp_path)


def test_books_of_many_blocks_open_also_with_an_unfinished_write(tmp_path):
    key = b"\x05" * 50_000  # the books name the first key of each file
    with contextlib.closing(open_index(tmp_path)) as index:
        index.put(key, b"v")
        index.commit()
        index.durable(0)
    (books,) = tmp_path.glob("MANIFEST*")
    assert not breaks_off(tmp_path)
    sound = books.read_bytes()
    for cut in (sound[: 32 << 10], sound[:-1], sound + sound[:3], sound + bytes(512) + key[:512]):
        books.write_bytes(cut)
        assert breaks_off(tmp_path)
    with contextlib.closing(open_index(tmp_path)) as index:
        assert index.get(key) == b"v"


def test_an_index_found_damaged_is_not_trusted_again_until_it_is_erased(tmp_path: Path) -> None:
    directory = tmp_path / "index"
    victim = filled(directory)[0]
    data = bytearray(victim.read_bytes())
    data[1000] ^= 1
    victim.write_bytes(data)
    for _ in range(2):
        with pytest.raises(ShelfError, match="damaged"):
            read_everything(directory)
    data[1000] ^= 1
    victim.write_bytes(data)
    with pytest.raises(ShelfError, match="damaged"):
        open_index(directory)
    erase(directory)
    index = open_index(directory)
    assert contents(index) == []
    index.close()


@pytest.mark.parametrize("how", ["read", "thawed"])
def test_a_full_disk_elsewhere_is_no_damage_of_an_index(tmp_path, monkeypatch, how):
    place = tmp_path / "index"
    open_index(place).close()

    def full(source, _target):
        raise OSError(errno.ENOSPC, "No space left on device", str(source))

    monkeypatch.setattr(shutil, "copyfile", full)
    with pytest.raises(OSError, match="No space left") as refused:
        FrozenIndex(place) if how == "read" else thaw(place, tmp_path / "copy")
    assert not Path(refused.value.filename).is_relative_to(place)


def test_it_lies_in_its_directory_whatever_the_locale_calls_that(tmp_path):
    """In ASCII, as in Latin-1, Python reads the bytes of an é as two other characters."""
    code = (
        "import pathlib, sys; from racos.storage.index import Index\n"
        "Index(pathlib.Path(sys.argv[1]), member_id=1, cluster_id=2).close()"
    )
    environ = os.environ | {"LC_ALL": "C", "PYTHONCOERCECLOCALE": "0", "PYTHONUTF8": "0"}
    place = bytes(tmp_path) + "/é".encode()
    subprocess.run([sys.executable, "-c", code, place], env=environ, check=True, timeout=60)
    assert b"CURRENT" in os.listdir(place)
    assert os.listdir(bytes(tmp_path)) == ["é".encode()]


def test_a_path_that_is_not_utf8_is_named_and_is_no_damage(tmp_path):
    with pytest.raises(ShelfError, match=r"cannot be opened: its path is not UTF-8$") as caught:
        open_index(tmp_path / os.fsdecode(b"d\xe9"))
    assert not means_damage(caught.value)


def test_a_note_of_damage_counts_when_it_is_damaged_itself(tmp_path):
    (tmp_path / "DAMAGED").write_bytes(b"index is dam\xe1ged\n")
    with pytest.raises(ShelfError, match="index is dam"):
        open_index(tmp_path)


def test_damage_is_noted_whatever_its_text_has(tmp_path):
    index = open_index(tmp_path)
    with pytest.raises(ShelfError, match="in d"):
        index.condemn("in " + os.fsdecode(b"d\xe9"))
    index.close()
    with pytest.raises(ShelfError, match="in d"):
        open_index(tmp_path)
