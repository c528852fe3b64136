"""What reads cost RocksDB, by its own counts: a busy machine says the same as a quiet one.

It keeps a mark for each deleted entry until it merges its files, and an iterator passes all marks
up to the next entry. No read may pay for many of them again and again.
"""

import re

import pytest

from racos.mvcc.command import Compact, DeleteRange, Puts, Range
from racos.mvcc.store import Store
from racos.storage import index as index_module
from racos.storage.index import Index
from tests.storage.test_index import wait_for_flush

KEYS = 5000
NAMES = [b"pods/%04d" % number for number in range(KEYS)]
FEW = 500


class Counted:
    def __init__(self, directory, monkeypatch):
        self._options = index_module.index_options()
        self._options.enable_statistics()
        monkeypatch.setattr(index_module, "index_options", lambda _bytes: self._options)
        self.index = Index(directory, member_id=1, cluster_id=2)
        self.store = Store(self.index, cache_bytes=0, recent_bytes=0)
        self._before = 0

    def do(self, command):
        (self.store.put_all if isinstance(command, Puts) else self.store.apply)(command)
        while not self.store.compact_some(50):
            self._write()
        self._write()

    def _write(self):
        self.store.commit(1)
        while self.index.durable(1):
            pass

    def put(self, names):
        self.do(Puts(names, names))

    def figure(self, name):
        return int(re.search(rf"\.{name} COUNT : (\d+)", self._options.get_statistics())[1])

    def passed(self):
        """Since this was asked last."""
        total = self.figure("iter.skip")
        before, self._before = self._before, total
        return total - before


@pytest.fixture
def counted(tmp_path, monkeypatch):
    counted = Counted(tmp_path / "index", monkeypatch)
    counted.put(NAMES)
    yield counted
    counted.index.close()


def compact(counted):
    counted.put(NAMES)
    counted.put([b"other"])
    counted.do(Compact(counted.store.revision))


def delete(counted):
    counted.do(DeleteRange(NAMES[0], NAMES[-1]))


def test_a_scan_does_not_pass_what_was_deleted_beyond_its_ends(counted):
    index = counted.index
    counted.put([b"a", b"z"])
    counted.do(DeleteRange(b"pods/", b"pods0"))
    counted.passed()
    assert [key for key, _ in index.scan(b"ka", b"kb")] == [b"ka"]
    assert [key for key, _ in index.scan(b"ky", b"l", reverse=True)] == [b"kz"]
    assert list(index.keys(b"ka", b"kb")) == [b"ka"]
    assert list(index.scan(b"kp", b"kp")) == list(index.scan(b"kq", b"kp", reverse=True)) == []
    assert counted.passed() < FEW


def test_a_compaction_does_not_pass_what_it_has_dropped_itself(counted):
    for _ in range(KEYS):
        counted.put([b"leader"])
    counted.passed()
    counted.do(Compact(counted.store.revision))
    assert counted.store.usage.versions == KEYS + 2
    assert len(list(counted.index.keys(b"r", b"s"))) == 1
    assert counted.passed() < 10 * KEYS


def test_a_get_at_an_older_revision_after_a_compaction(counted):
    compact(counted)
    counted.put([b"quite new"])
    counted.passed()
    assert not counted.store.range(Range(b"quite new", revision=counted.store.revision - 1)).kvs
    assert counted.passed() < FEW


def test_a_list_at_an_older_revision_jumps_over_long_pasts(counted):
    for _ in range(100):
        counted.put(NAMES[:20])
    wanted = Range(NAMES[0], NAMES[20], revision=counted.store.revision - 1000)
    before = counted.figure("number.db.next")
    assert [kv.version for kv in counted.store.range(wanted).kvs] == [51] * 20
    assert counted.figure("number.db.next") - before < 200


def test_and_does_not_seek_where_they_are_short(counted):
    wanted = Range(b"pods/", b"pods0", revision=counted.store.revision)
    counted.put(NAMES * 2)
    before = counted.figure("number.db.seek")
    assert [kv.version for kv in counted.store.range(wanted).kvs] == [1] * KEYS
    assert counted.figure("number.db.seek") - before < FEW


@pytest.mark.parametrize("behind", [0, 50])
def test_a_list_does_not_pass_keys_that_were_deleted(counted, behind):
    kept = NAMES[:50] + NAMES[KEYS - behind :]
    counted.do(DeleteRange(NAMES[50], b"pods/%04d" % (KEYS - behind)))
    counted.store = Store(counted.index)  # with nothing in memory
    counted.store.count(b"pods/", b"pods0")
    counted.passed()
    listed = counted.store.range(Range(b"pods/", b"pods0")).kvs
    assert [kv.key for kv in listed] == [kv.value for kv in listed] == kept
    assert counted.passed() < FEW


@pytest.mark.parametrize("restarted", [False, True], ids=["running", "restarted"])
@pytest.mark.parametrize("before", [compact, delete])
def test_who_reads_everything_in_steps_passes_each_about_once(counted, before, restarted):
    """As a backup and HashKV do."""
    before(counted)
    view = (Store(counted.index) if restarted else counted.store).view()
    counted.passed()
    assert {key for step in view.steps(50) for key in step.keys} >= set(NAMES)
    assert counted.passed() < 6 * KEYS


def test_a_list_leaves_the_block_cache_as_it_is(counted):
    counted.index.flush()
    wait_for_flush(counted.index)
    assert all(counted.index.neighbours([b"k" + name for name in NAMES]))
    assert counted.figure("block.cache.add") == 0
    assert counted.index.get(b"k" + NAMES[0])
    assert counted.figure("block.cache.add") == 1
