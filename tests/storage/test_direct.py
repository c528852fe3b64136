"""Writes past the page cache: the same bytes in the same places, whatever their borders."""

import errno
import os
import random
import resource
import threading
from collections.abc import Sequence
from pathlib import Path

import pytest

from racos.storage import direct
from racos.storage.buffers import Buffer, write_all
from racos.storage.disk import OsDisk, OsFile
from tests.storage.test_log import commit, open_log

LARGE = direct.DIRECT_BYTES_MIN


class Tally(direct.DirectWriter):
    """Counts what went past the cache."""

    done = 0

    def write(self, fd: int, buffers: Sequence[Buffer], offset: int) -> bool:
        written = super().write(fd, buffers, offset)
        self.done += written
        return written


def opened(path: Path) -> tuple[OsFile, Tally]:
    """A file on a disk that takes such writes."""
    fd = os.open(path, os.O_RDWR | os.O_CREAT)
    tally = Tally()
    file = OsFile(fd, tally)
    file.write_sync([bytes(LARGE)], 0)
    if not tally.done:
        file.close()
        pytest.skip("this file system has no writes past its cache")
    file.truncate(0)
    return file, tally


def pieces(source: random.Random, content: bytes) -> list[Buffer]:
    """Cut anywhere, as records are."""
    found: list[Buffer] = []
    at = 0
    while at < len(content):
        size = source.choice((1, 40, 4096, 70_000, 1 << 20))
        found.append(memoryview(content)[at : at + size])
        at += size
    return found


@pytest.mark.parametrize("seed", range(12))
def test_batches_of_all_sizes_one_after_the_other(tmp_path: Path, seed: int) -> None:
    source = random.Random(seed)
    file, tally = opened(tmp_path / "a")
    wanted = b""
    for _ in range(12):
        size = source.choice((1, 500, 4096, LARGE, LARGE + 4096, LARGE + 1234, 5 << 20))
        content = source.randbytes(size)
        before = tally.done
        file.write_sync(pieces(source, content), len(wanted))
        assert tally.done - before == (size >= LARGE)
        wanted += content
        assert file.read(0, len(wanted)) == wanted
    file.close()
    assert (tmp_path / "a").read_bytes() == wanted


def test_a_small_write_behind_a_large_one_reads_nothing_from_the_disk(tmp_path):
    file, _ = opened(tmp_path / "a")
    content = random.Random(1).randbytes(LARGE - 1000)
    file.write_sync([content, bytes(1000)], 0)  # whole blocks, as the log writes them
    before = resource.getrusage(resource.RUSAGE_THREAD).ru_inblock
    file.write_sync([b"next"], len(content))
    read = resource.getrusage(resource.RUSAGE_THREAD).ru_inblock - before
    file.close()
    assert (tmp_path / "a").read_bytes() == content + b"next" + bytes(996)
    assert read == 0


def test_what_was_read_before_is_not_what_is_read_afterwards(tmp_path: Path) -> None:
    file, _ = opened(tmp_path / "a")
    file.write_sync([b"old" * LARGE], 0)
    assert file.read(0, 3) == b"old"
    new = random.Random(1).randbytes(LARGE + 77)
    file.write_sync([new], 1000)
    assert file.read(0, 3) == b"old"
    assert file.read(1000, len(new)) == new
    assert file.read(1000 + len(new), 100) == (b"old" * LARGE)[1000 + len(new) :][:100]
    file.close()


@pytest.mark.parametrize("number", [errno.EINVAL, errno.ENOENT])
def test_where_it_cannot_be_done_the_cache_is_used(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, number: int
) -> None:
    file = OsDisk(tmp_path).create("a")
    usual = os.open

    def refusing(path: str, *options: int) -> int:
        if str(path).startswith("/proc/self/fd/"):
            raise OSError(number, os.strerror(number))
        return usual(path, *options)

    monkeypatch.setattr(os, "open", refusing)
    content = random.Random(2).randbytes(LARGE)
    file.write_sync([content], 5)
    file.close()
    assert (tmp_path / "a").read_bytes() == bytes(5) + content


def test_a_device_with_larger_blocks_is_written_through_the_cache(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    file, tally = opened(tmp_path / "a")
    usual = write_all

    def refusing(fd: int, buffers: Sequence[Buffer], offset: int) -> None:
        if len(buffers[0]) >= 4096:
            raise OSError(errno.EINVAL, "Invalid argument")
        usual(fd, buffers, offset)

    monkeypatch.setattr(direct, "write_all", refusing)
    content = random.Random(3).randbytes(LARGE + 9)
    before = tally.done
    file.write_sync([content], 5)
    assert tally.done == before
    file.close()
    assert (tmp_path / "a").read_bytes() == bytes(5) + content


def test_a_disk_that_fails_is_an_error(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    file, _ = opened(tmp_path / "a")

    def failing(_fd: int, _buffers: Sequence[Buffer], _offset: int) -> None:
        raise OSError(errno.ENOSPC, "No space left on device")

    monkeypatch.setattr(direct, "write_all", failing)
    with pytest.raises(OSError, match="No space left"):
        file.write_sync([bytes(LARGE)], 0)
    file.close()


def test_all_of_it_is_written_before_the_sync(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    file, _ = opened(tmp_path / "a")
    done: list[str] = []
    usual_write, usual_sync = write_all, os.fdatasync

    def writing(fd: int, buffers: Sequence[Buffer], offset: int) -> None:
        done.append("write")
        usual_write(fd, buffers, offset)

    def syncing(fd: int) -> None:
        done.append("sync")
        usual_sync(fd)

    monkeypatch.setattr(direct, "write_all", writing)
    monkeypatch.setattr(os, "fdatasync", syncing)
    file.write_sync([bytes(LARGE)], 7)
    assert done == ["write", "write", "sync"], "its blocks and its end"
    file.close()


def test_two_files_of_a_directory_may_be_written_at_once(tmp_path: Path) -> None:
    disk = OsDisk(tmp_path)
    contents = {name: random.Random(name).randbytes(3 << 20) for name in ("a", "b")}

    def write(name: str) -> None:
        file = disk.create(name)
        for start in range(0, 5 * (3 << 20), 3 << 20):
            file.write_sync([contents[name]], start)
        file.close()

    threads = [threading.Thread(target=write, args=(name,)) for name in contents]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join(timeout=30)
    for name, content in contents.items():
        assert (tmp_path / name).read_bytes() == 5 * content


@pytest.mark.parametrize("seed", range(6))
def test_writes_that_begin_in_the_last_block_keep_what_else_is_in_it(tmp_path, seed):
    """Whatever has changed that block in between."""
    source = random.Random(seed)
    file, _ = opened(tmp_path / "a")
    wanted = bytearray()
    for _ in range(250):
        offset = max(0, len(wanted) - source.choice((0, 1, 100, 2000, 4096, 5000)))
        how = source.choice(("large", "large", "small", "unsynced", "cut"))
        content = source.randbytes(LARGE + -offset % 4096 if how == "large" else 50)
        if how == "cut":
            file.truncate(offset)
            del wanted[offset:]
            continue
        if how == "unsynced":
            file.write(content, offset)
        else:
            file.write_sync([*pieces(source, content[:-9]), content[-9:], b""], offset)
        wanted[offset : offset + len(content)] = content
        assert file.size() == len(wanted)
    file.close()
    assert (tmp_path / "a").read_bytes() == wanted


def test_a_large_commit_of_the_log_is_one_write_and_no_read(tmp_path, monkeypatch):
    opened(tmp_path / "a")[0].close()
    (tmp_path / "log").mkdir()
    log, _ = open_log(OsDisk(tmp_path / "log"))
    blobs = [random.Random(extra).randbytes(LARGE + extra) for extra in (1, 777, 3000)]
    writes = []

    def writing(fd, buffers, offset):
        writes.append(offset)
        write_all(fd, buffers, offset)

    with monkeypatch.context() as watched:
        watched.setattr(direct, "write_all", writing)
        for blob in blobs:
            log.append(1, b"header", [blob])
            commit(log)
            watched.setattr(os, "pread", lambda *_: pytest.fail("the last block is known"))
    assert len(writes) == len(blobs)
    log.close()
    log, entries = open_log(OsDisk(tmp_path / "log"))
    assert [log.read(entry.blob_places[0]) for entry in entries] == blobs
    log.close()


@pytest.mark.parametrize(
    ("sizes", "is_direct"),
    [
        ([2048] * 100, False),
        ([0, 100] * 1500, False),
        ([4096] * 40 + [100_000], False),
        ([4097] * 40, True),
        ([100] * 500 + [100_000], True),
    ],
    ids=["short", "more than a call takes", "mostly short", "long", "mostly long"],
)
def test_short_blobs_stay_in_the_cache_however_many_they_are(
    tmp_path, monkeypatch, sizes, is_direct
):
    opened(tmp_path / "a")[0].close()
    tally = Tally()
    monkeypatch.setattr("racos.storage.disk.DirectWriter", lambda: tally)
    log, _ = open_log(OsDisk(tmp_path / "log"))
    blobs = list(map(random.Random(1).randbytes, sizes))
    written = [[b"l" * LARGE], blobs, [b"m" * LARGE]]  # it shares a block with each
    for each in written:
        log.append(1, b"header", each)
        commit(log)
    log.close()
    assert tally.done == 2 + is_direct
    log, records = open_log(OsDisk(tmp_path / "log"))
    assert [list(map(log.read, record.blob_places)) for record in records] == written
    log.close()
