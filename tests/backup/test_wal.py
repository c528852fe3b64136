"""etcd's write-ahead log: read to its end, or refused at the place that is wrong."""

from pathlib import Path

import pytest

from racos.backup.wal import BadLog, Tail, read_tail
from tests.backup.etcd_member import log, put
from tests.backup.files import save

KEYS = [b"%d" % number for number in range(12)]
ENTRIES = [put(index, key, key * 300) for index, key in enumerate(KEYS)][1:]


def name(sequence: int, first: int) -> str:
    return f"{sequence:016x}-{first:016x}.wal"


def indexes(tail: Tail) -> list[int]:
    return [entry.index for entry in tail.entries]


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    """Eleven entries in three files, of which the last has room left."""
    first, checksum = log(ENTRIES[:4], 4)
    second, checksum = log(ENTRIES[4:8], 8, checksum)
    third, _ = log(ENTRIES[8:], 11, checksum)
    save(tmp_path / name(0, 0), first)
    save(tmp_path / name(1, 5), second)
    save(tmp_path / name(2, 9), third + bytes(9000))
    return tmp_path


@pytest.mark.parametrize("index", range(12))
def test_everything_above_an_index(folder: Path, index: int) -> None:
    tail = read_tail(folder, index)
    assert list(tail.entries) == ENTRIES[index:]
    assert not tail.is_torn


def test_files_that_are_not_needed_may_be_gone(folder: Path) -> None:
    (folder / name(0, 0)).unlink()
    assert indexes(read_tail(folder, 5)) == list(range(6, 12))
    with pytest.raises(BadLog, match="the log begins above entry 4"):
        read_tail(folder, 4)


def test_a_file_is_missing(folder: Path) -> None:
    (folder / name(1, 5)).unlink()
    with pytest.raises(BadLog, match=r"-0000000000000009.wal: the file before it is missing"):
        read_tail(folder, 2)


def test_no_log_at_all(tmp_path: Path) -> None:
    with pytest.raises(BadLog, match="there is no log"):
        read_tail(tmp_path, 0)
    save(tmp_path / "a-log.wal", b"")
    with pytest.raises(BadLog, match="not a name of etcd's log"):
        read_tail(tmp_path, 0)


def test_entries_that_were_replaced(tmp_path: Path) -> None:
    data, _ = log([*ENTRIES[:6], put(4, b"new"), put(5, b"new")], 5)
    save(tmp_path / name(0, 0), data)
    assert indexes(read_tail(tmp_path, 2)) == [3, 4, 5]
    assert read_tail(tmp_path, 2).entries[-1] == put(5, b"new")


def test_a_gap(tmp_path: Path) -> None:
    data, _ = log([ENTRIES[0], ENTRIES[2]])
    save(tmp_path / name(0, 0), data)
    with pytest.raises(BadLog, match="entry 3 follows 1"):
        read_tail(tmp_path, 0)


def test_entries_beyond_the_commit_are_taken(tmp_path: Path) -> None:
    """A member that is alone acknowledges them before it notes the commit."""
    save(tmp_path / name(0, 0), log(ENTRIES, 3)[0])
    assert len(read_tail(tmp_path, 0).entries) == 11


def test_committed_entries_are_missing(tmp_path: Path) -> None:
    save(tmp_path / name(0, 0), log(ENTRIES[:5], 9)[0])
    with pytest.raises(BadLog, match="it ends at entry 5, but entry 9 was committed"):
        read_tail(tmp_path, 0)


def test_the_database_is_ahead_of_the_log(folder: Path) -> None:
    with pytest.raises(BadLog, match="it ends at entry 11, but entry 12 was committed"):
        read_tail(folder, 12)


def test_a_last_record_that_never_came_whole(tmp_path: Path) -> None:
    data, _ = log(ENTRIES)
    path = tmp_path / name(0, 0)
    save(path, data[:-600] + bytes(8000))
    tail = read_tail(tmp_path, 0)
    assert (len(tail.entries), tail.is_torn) == (10, True)
    # The same with something behind it: that was synced, so the record was.
    save(path, data[:-600] + bytes(600) + log(ENTRIES)[0])
    with pytest.raises(BadLog, match="damaged or cut short at byte"):
        read_tail(tmp_path, 0)


def test_any_damage_is_found(folder: Path) -> None:
    """A bit anywhere in what was written, or a last record cut, in any file."""
    for path in sorted(folder.iterdir()):
        good = path.read_bytes()
        used = len(good.rstrip(b"\0"))
        for position in range(0, used, 97):
            bad = bytearray(good)
            bad[position] ^= 0x10
            save(path, bytes(bad))
            with pytest.raises(BadLog):
                read_tail(folder, 0)
        for end in range(used - 600, used - 8, 97):
            save(path, good[:end])
            with pytest.raises(BadLog):
                read_tail(folder, 0)
        save(path, good)
    assert len(read_tail(folder, 0).entries) == 11
