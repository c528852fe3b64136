"""Files that go, or go bad, behind the back of a member that has them open."""

import errno
import os
import shutil
import threading
from pathlib import Path

import pytest

from racos.node.disk.inspection import LOOK_SECONDS
from racos.node.log.records import LogReader
from racos.storage.identity import check_or_create
from racos.storage.inventory import PAUSE_SECONDS, PIECE_BYTES, IndexFiles
from racos.storage.segment import segment_name
from tests.node.test_datadir import datadir
from tests.storage.test_log import commit


class Member:
    def __init__(self, path, scrub_rate):
        check_or_create(path, member_id=1, cluster_id=1, name="n1")
        self.data = datadir(path, segment_bytes=800, scrub_bytes_per_second=scrub_rate)
        self.index, self.log = self.data.open(), self.data.log
        self.reading, self.now = LogReader(self.log, print), 0.0
        list(self.log.replay())
        for _ in range(4):
            self.log.append(1, bytes(800))
        commit(self.log)
        self.log.remove([1])
        commit(self.log)
        self.flush()

    def flush(self):
        self.index.put(b"key\n 77:1[", bytes(2000))
        self.index.commit()
        self.index.durable(0)
        self.index.flush()
        while self.index.flushing:
            os.sched_yield()

    def looks(self, count=3, seconds=PAUSE_SECONDS, meanwhile=lambda: None):
        """Whether it has found damage after so many."""
        inspection = self.data.inspection
        for _ in range(count):
            self.now += seconds
            inspection.tick(self.now, self.reading)
            for thread in threading.enumerate():
                if thread.name == "inspection":
                    thread.join(10)
            meanwhile()
            inspection.tick(self.now, self.reading)
        return inspection.is_damaged(self.reading)


@pytest.fixture
def member(tmp_path, request):
    member = Member(tmp_path, getattr(request, "param", 1 << 30))
    assert not member.looks()
    yield member
    member.data.close()


def flip(path, offset=-2):
    data = bytearray(path.read_bytes())
    data[offset] ^= 0x80
    path.write_bytes(data)


def cut(path):
    os.truncate(path, path.stat().st_size // 2)


def lengthen(path):
    os.truncate(path, path.stat().st_size + 1)


def replace(path):
    Path(shutil.copy(path, path.with_name("copy"))).rename(path)


FILES = ["index/*.sst", "index/*.blob", "index/CURRENT", "log/removed.map", "identity.json"]


@pytest.mark.parametrize(
    ("pattern", "harm"),
    [(pattern, harm) for pattern in FILES for harm in (os.unlink, flip, cut, lengthen)]
    + [("index/MANIFEST-*", flip), ("index/MANIFEST-*", cut), ("log/vow", flip)],
)
def test_it_is_named_once_until_it_is_put_back(member, tmp_path, caplog, pattern, harm):
    (path,) = tmp_path.glob(pattern)
    sound = path.read_bytes()
    harm(path)
    assert member.looks(5)
    (line,) = caplog.messages
    assert line.startswith(f"files.damaged {path}: ")
    path.write_bytes(sound)
    assert not member.looks()
    assert caplog.messages[1:] == ["files.sound again"]


@pytest.mark.parametrize("harm", [os.unlink, replace])
def test_a_copy_of_the_list_of_files_will_not_do(member, tmp_path, harm):
    (path,) = tmp_path.glob("index/MANIFEST-*")
    sound = path.read_bytes()
    harm(path)
    assert member.looks()
    path.write_bytes(sound)
    assert member.looks()


def test_a_stray_file_that_a_start_refuses(member, tmp_path):
    (tmp_path / "log/racos.log").touch()
    assert member.looks()


def test_a_segment_counts_until_the_log_has_given_it_up(member, tmp_path):
    (tmp_path / "log" / segment_name(3)).unlink()
    assert member.looks(1)
    assert (member.reading.bad_headers, member.reading.bad_segment) == ({3}, 3)
    member.log.remove([3])
    commit(member.log)
    assert not member.looks(1)


def test_a_segment_that_is_removed_during_a_look(member, tmp_path):
    (tmp_path / "log" / segment_name(3)).unlink()
    assert not member.looks(1, meanwhile=lambda: member.log.remove([3]))
    assert not member.reading.bad_segment


def test_flushes_and_merges_are_no_damage(member, caplog):
    assert not member.looks(12, meanwhile=member.flush)
    assert not caplog.messages


def test_a_shortage_is_no_damage(member, monkeypatch):
    def short(*_, **__):
        raise OSError(errno.EMFILE, "Too many open files")

    with monkeypatch.context() as patch:
        patch.setattr(Path, "open", short)
        patch.setattr(os, "listdir", short)
        assert not member.looks()


@pytest.mark.parametrize("member", [0], indirect=True)
def test_without_scrubbing_only_names_and_sizes_count(member, tmp_path):
    (path,) = tmp_path.glob("index/*.sst")
    flip(path)
    assert not member.looks()
    cut(path)
    assert member.looks(2, LOOK_SECONDS)


@pytest.mark.parametrize("harm", [os.unlink, cut])
def test_ballast_is_put_by_again(member, tmp_path, harm):
    harm(tmp_path / "log/ballast")
    assert not member.looks(1)
    member.data.room.tick(member.now)
    assert (tmp_path / "log/ballast").stat().st_size == member.data.room.sizes.ballast


@pytest.mark.parametrize("offset", [0, PIECE_BYTES + 3, -1])
def test_a_file_that_grows_is_read_in_pieces_and_with_pauses(tmp_path, offset):
    (tmp_path / "CURRENT").write_text("MANIFEST-1\n")
    files, path = IndexFiles(tmp_path), tmp_path / "MANIFEST-1"

    def pieces(now):
        assert not files.faults([])
        return list(iter(lambda: files.read(now), 0))

    path.write_bytes(bytes(PIECE_BYTES + 5))
    assert pieces(0) == [PIECE_BYTES, 5]
    lengthen(path)
    assert pieces(PAUSE_SECONDS - 1) == []
    assert pieces(PAUSE_SECONDS) == [PIECE_BYTES, 5, 1]
    flip(path, offset)
    pieces(2 * PAUSE_SECONDS)
    assert files.faults([]) == [f"{path}: its bytes have changed"]


def test_a_segment_that_is_yet_to_be_made_is_not_missed(member):
    member.log.append(1, bytes(800))
    assert not member.looks()


def test_one_fault_after_another_leaves_no_gap(member, tmp_path):
    cut(tmp_path / "index/CURRENT")
    assert member.looks()
    (tmp_path / "index/CURRENT").unlink()
    assert member.looks(1)


@pytest.mark.parametrize("member", [1], indirect=True)
def test_a_low_rate_holds_over_many_looks(member, monkeypatch):
    readings = []
    monkeypatch.setattr(IndexFiles, "read", lambda _, now: readings.append(now))
    member.looks()
    assert not readings
    assert "inspection" not in [thread.name for thread in threading.enumerate()]


@pytest.mark.slow
def test_a_gone_segment_stays_open_until_its_turn_comes(member, tmp_path):
    (tmp_path / "log" / segment_name(2)).unlink()
    member.looks(1)
    for _ in range(130):
        member.log.append(1, bytes(800))
    commit(member.log)
    assert member.log.scan(2).header_intact()


def test_a_copy_of_the_whole_index_will_not_do(member, tmp_path):
    away = (tmp_path / "index").rename(tmp_path / "away")
    assert member.looks()
    shutil.copytree(away, tmp_path / "index")
    assert member.looks()
