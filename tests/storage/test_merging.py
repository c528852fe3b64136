"""What the index rewrites when it merges its files, seen in its directory."""

import random
import resource
import time

import pytest

from racos.errors import ShelfError
from racos.storage import descriptors, merging
from racos.storage.index import LARGE_VALUE_BYTES
from tests.node.test_transfer_faults import Failing
from tests.storage.test_index import contents, open_index, wait_for_flush

VALUE = random.Random(1).randbytes(LARGE_VALUE_BYTES)


@pytest.fixture
def index(tmp_path, monkeypatch):
    allow_descriptors(monkeypatch, 1 << 16)
    monkeypatch.setattr(merging, "FILE_BYTES", 128 << 10)
    opened = open_index(tmp_path / "index")
    yield opened
    opened.close()


def allow_descriptors(monkeypatch, limit):
    monkeypatch.setattr(resource, "getrlimit", lambda _kind: (limit, limit))


def flush(index, entries):
    """One step goes to the disk, and any merge that follows from it ends. As those of a member, it
    has entries on both sides of the keys."""
    index.put_many({b"a": b"position", **entries, b"m": b"revision"})
    index.commit()
    index.durable(0)
    index.flush()
    wait_for_flush(index)
    end = time.monotonic() + 30
    signs = "rocksdb.compaction-pending", "rocksdb.num-running-compactions"
    while any(map(index._db.property_int_value, signs)):
        assert time.monotonic() < end
        time.sleep(0.001)


def keys(numbers, value=VALUE, kind=b"k"):
    return {b"%s%06d" % (kind, number): value for number in numbers}


def files(index, suffix):
    return {path.name: path.stat().st_size for path in index.directory.glob(f"*.{suffix}")}


def unmerged(index):
    return int(index._db.property_value("rocksdb.num-files-at-level0"))


def defragment(index):
    index.compact()
    index._compactor.join(30)


@pytest.mark.parametrize("is_defragmented", [False, True])
def test_values_are_written_once_while_few_are_dead(index, is_defragmented, monkeypatch):
    monkeypatch.setattr(merging, "SMALL_FILES_MAX", 4)  # these are not small
    if is_defragmented:
        defragment(index)
        monkeypatch.setattr(index, "flush", index._db.flush)  # as when a memtable is full
    written = set()
    for step in range(16):
        flush(index, keys(range(95 * step, 95 * step + 100)))
        written.update(files(index, "blob"))
    assert unmerged(index) < merging.FLUSHES
    assert len(written) == 16


@pytest.mark.slow
def test_replaced_values_give_their_space_back_for_little_rewriting(index):
    rng, written, sizes = random.Random(1), {}, []
    flush(index, keys(range(2000)))
    for _ in range(60):
        flush(index, keys(rng.sample(range(2000), 50)))
        written |= files(index, "blob")
        sizes.append(sum(files(index, "blob").values()))
    assert max(sizes) < 1.7 * 2000 * len(VALUE)
    assert sum(written.values()) < 2 * (2000 + 60 * 50) * len(VALUE)
    assert contents(index)[1:-1] == list(keys(range(2000)).items())


def test_more_is_rewritten_where_most_is_dead(index):
    flush(index, keys(range(2400)))
    flush(index, keys([number for number in range(2400) if number % 8], None))
    before = files(index, "blob").keys()
    for _ in range(2 * merging.FLUSHES - 2):  # one merge finds that out
        flush(index, keys(range(5000, 5100), b"small"))
    assert len(before - files(index, "blob").keys()) == len(before) // 2


def test_small_value_files_do_not_pile_up(index, monkeypatch):
    monkeypatch.setattr(merging, "SMALL_FILES_MAX", 16)
    for step in range(48):
        flush(index, keys([step]))
        assert len(files(index, "blob")) < 24


def test_merges_wait_for_more_files_only_while_much_is_written(index, monkeypatch):
    def counts(steps, entries):
        return [flush(index, keys(range(entries))) or unmerged(index) for _ in range(steps)]

    monkeypatch.setattr(merging, "BUSY_FLUSH_BYTES", 50 * len(VALUE))
    assert counts(4, 40) == [1, 2, 3, 0]
    assert counts(9, 60) == [1, 2, 3, 4, 5, 6, 7, 0, 1]
    assert counts(4, 40) == [2, 3, 4, 5]  # as the log's cleaner asks for in between
    clock = time.monotonic
    monkeypatch.setattr(time, "monotonic", lambda: clock() + merging.BUSY_SECONDS)
    assert counts(1, 40)[0] <= 1


def test_rules_that_stay_are_not_written_again(index):
    before = list(index.directory.glob("OPTIONS-*"))
    flush(index, keys(range(10)))
    assert list(index.directory.glob("OPTIONS-*")) == before


def test_a_disk_too_full_for_new_rules_is_no_damage(index, monkeypatch):
    monkeypatch.setattr(merging, "BUSY_FLUSH_BYTES", 1)
    monkeypatch.setattr("racos.storage.index.STARVED_SECONDS", 0)
    index._db = Failing(index._db, "set_options", "IO error: No space left on device")
    flush(index, keys(range(10)))
    assert (index.lacks_space, index.flushed_steps) == (True, 0)
    index._db = index._db.database
    for _ in range(5):
        flush(index, keys(range(10)))
    assert (index.lacks_space, index.flushed_steps, unmerged(index)) == (False, 6, 5)


def test_the_rules_of_a_defragmentation_end_though_it_found_no_space(index, monkeypatch):
    def hold_but_fail(rules):
        index._db.database.set_options(rules)
        raise OSError("unable to persist options: IO error: No space left on device")

    flush(index, keys(range(100)))
    before = files(index, "blob")
    index._db = Failing(index._db, "set_options", "")
    monkeypatch.setattr(index._db, "refuse", hold_but_fail)
    defragment(index)
    index._db = index._db.database
    for _ in range(merging.FLUSHES):
        flush(index, {})
    assert files(index, "blob") == before


def test_a_flush_does_not_wait_for_a_defragmentation_nor_change_its_rules(index, monkeypatch):
    def meanwhile(*arguments):
        flush(index, keys(range(0, 1000, 2), None))
        index._db.database.compact_range(*arguments)

    flush(index, keys(range(1000)))
    index._db = Failing(index._db, "compact_range", "")
    monkeypatch.setattr(index._db, "refuse", meanwhile)
    defragment(index)
    assert sum(files(index, "blob").values()) < 1.1 * 500 * len(VALUE)


def test_a_defragmentation_frees_what_an_earlier_merge_found_dead(index):
    flush(index, keys(range(1000)))
    for first in range(merging.FLUSHES - 1):
        flush(index, keys(range(first, 1000, 4), None))
    assert not unmerged(index)
    defragment(index)
    assert sum(files(index, "blob").values()) < 1.1 * 250 * len(VALUE)
    assert contents(index)[1:-1] == list(keys(range(3, 1000, 4)).items())


@pytest.mark.parametrize(("limit", "are_small"), [(1024, False), (1 << 16, True)])
def test_files_are_small_where_all_can_stay_open(tmp_path, monkeypatch, limit, are_small):
    allow_descriptors(monkeypatch, limit)
    monkeypatch.setattr(merging, "FILE_BYTES", 64 << 10)
    index = open_index(tmp_path / "index")
    for _ in range(merging.FLUSHES):
        flush(index, keys(range(500)) | keys(range(1000), VALUE[:500], b"v"))
    index.close()
    for suffix in ("sst", "blob"):
        assert (max(files(index, suffix).values()) < 2 * merging.FILE_BYTES) == are_small


def test_clients_leave_descriptors_for_the_small_files_of_a_large_index(monkeypatch):
    allow_descriptors(monkeypatch, 16_384)
    assert 16_384 - descriptors.for_clients() > (16 << 30) // merging.FILE_BYTES


def test_a_damaged_value_gets_no_new_checksum_by_a_defragmentation(tmp_path):
    index = open_index(tmp_path / "index")
    flush(index, keys(range(100)))
    (path,) = index.directory.glob("*.blob")
    data = bytearray(path.read_bytes())
    data[data.index(VALUE, len(data) // 2)] ^= 1
    path.write_bytes(data)
    defragment(index)
    with pytest.raises(ShelfError, match="index is damaged"):
        contents(index)
    index.discard()


def test_a_second_defragmentation_rewrites_nothing(index):
    """A member whose disk is short asks for one every few seconds."""
    flush(index, keys(range(500)))
    flush(index, keys(range(0, 500, 2), None))
    defragment(index)
    before = files(index, "sst") | files(index, "blob")
    defragment(index)
    assert files(index, "sst") | files(index, "blob") == before
