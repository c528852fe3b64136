"""Large commits that the flusher leaves to the kernel: a real log, on a real disk."""

import asyncio
import ctypes
import errno
import os
import random
import struct
import threading
import time
from contextlib import closing

import pytest

from racos.node.disk import flusher as flusher_module
from racos.node.disk.flusher import IN_PLACE_BYTES_MAX, LogFlusher
from racos.storage import aio
from racos.storage.disk import OsDisk, OsFile
from racos.storage.log import GroupCommit
from racos.storage.segment import segment_name
from racos.syscalls import syscall
from tests.storage.test_direct import opened
from tests.storage.test_log import open_log

LARGE = IN_PLACE_BYTES_MAX + 1
LONG, SHORT = [LARGE], [2048] * 70  # blobs that go past the page cache, and that stay in it
KINDS = pytest.mark.parametrize("sizes", [LONG, SHORT], ids=["long", "short"])
SEGMENT_BYTES = 8 << 20
# As in include/uapi/linux/aio_abi.h.
REQUEST, RESULT_AT = struct.Struct("<QIIHhIQQqQII"), 16
WRITE, SYNC_DATA, DSYNC = 1, 3, 2


class Kernel:
    """The real one, watched; it can be made to refuse a call, or to report another result."""

    def __init__(self):
        self.calls = aio._CALLS[os.uname().machine]
        self.requests = []  # operation, its flags, and whether it lies within the file
        self.refused = None
        self.result = None
        self.delay = 0.0

    def __call__(self, number, *arguments):
        if number == self.refused:
            raise OSError(errno.EPERM, "Operation not permitted")
        if number == self.calls.submit:
            address = ctypes.c_void_p.from_address(arguments[2]).value
            fields = REQUEST.unpack(ctypes.string_at(address, REQUEST.size))
            _, _, flags, operation, _, fd, _, length, offset, *_ = fields
            self.requests.append((operation, flags, offset + length <= os.fstat(fd).st_size))
            time.sleep(self.delay)
        answer = syscall(number, *arguments)
        if number == self.calls.getevents and self.result is not None:
            ctypes.c_int64.from_address(arguments[3] + RESULT_AT).value = self.result
            self.result = None
        return answer


class Writer:
    """What a node does with its log and flusher."""

    def __init__(self, directory):
        self.directory = directory
        self.log, _ = open_log(OsDisk(directory), SEGMENT_BYTES)
        self.ended = asyncio.Queue()
        put = self.ended.put_nowait
        self.flusher = LogFlusher(asyncio.get_running_loop(), put, put)
        self.source = random.Random(1)
        self.written = []
        self.in_thread = 0  # commits

    def take(self, sizes):
        self.written.append(list(map(self.source.randbytes, sizes)))
        self.appended = self.log.append(1, b"header", self.written[-1])
        return self.log.take()

    async def write(self, sizes):
        """Raises what the node would be told."""
        commit = self.take(sizes)
        if not self.flusher.start(commit):
            async with asyncio.timeout(30):
                ended = await self.ended.get()
            if ended is not commit:
                raise ended
        self.log.done(commit)

    def check(self):
        self.flusher.close()
        self.log.close()
        self.log, records = open_log(OsDisk(self.directory), SEGMENT_BYTES)
        assert [list(map(self.log.read, each.blob_places)) for each in records] == self.written
        assert self.ended.empty()


@pytest.fixture(autouse=True)
def kernel(tmp_path, monkeypatch):
    opened(tmp_path / "probe")[0].close()
    try:
        aio.Aio().close()
    except aio.Refused as reason:
        pytest.skip(f"no asynchronous I/O: {reason}")
    watched = Kernel()
    monkeypatch.setattr(aio, "syscall", watched)
    return watched


@pytest.fixture
async def writer(tmp_path, monkeypatch):
    for name in ("IN_PLACE_SECONDS_MAX", "SLOW_SYNC_SECONDS", "STILL_SLOW_SECONDS"):
        monkeypatch.setattr(flusher_module, name, 60.0)  # any disk passes for a quick one
    monkeypatch.setattr(flusher_module, "MANY", 1)
    made, run = Writer(tmp_path / "log"), GroupCommit.run

    def counted(commit):
        made.in_thread += threading.current_thread().name == "log"
        run(commit)

    monkeypatch.setattr(GroupCommit, "run", counted)
    yield made
    made.flusher.close()
    made.log.close()


@pytest.mark.parametrize(
    ("sizes", "wanted"),
    [(LONG, (WRITE, DSYNC, True)), (SHORT, (SYNC_DATA, 0, True))],
    ids=["long", "short"],
)
async def test_the_kernel_is_asked_to_make_it_durable(writer, kernel, sizes, wanted):
    for _ in range(3):
        await writer.write(sizes)
    assert kernel.requests == [wanted] * 3
    assert writer.in_thread == 0
    assert writer.flusher.large_commits == 3
    writer.check()


async def test_commits_of_all_kinds_follow_each_other_through_segments(writer, kernel):
    kinds = [[10], [5000], [70_000], SHORT, LONG, [LARGE + 4000, 9], [900_000]]
    for sizes in [*writer.source.choices(kinds, k=90), [aio.WRITE_BYTES_MAX - 5000], [5 << 20]]:
        await writer.write(sizes)
        assert list(map(writer.log.read, writer.appended.blobs)) == writer.written[-1]
    assert writer.log.last_segment > 2
    assert len(kernel.requests) > 30
    writer.check()


async def test_a_large_commit_removes_the_segments_that_are_to_go(writer):
    await writer.write(LONG)
    writer.log.end_segment()
    await writer.write(LONG)
    first = writer.directory / segment_name(1)
    assert first.exists()
    writer.log.remove([1])
    await writer.write(LONG)
    assert not first.exists()


def test_a_write_leaves_what_is_behind_it_and_is_of_whole_blocks_only(tmp_path, kernel):
    file, _ = opened(tmp_path / "a")
    file.write_sync([b"o" * (2 << 20)], 0)
    with closing(file), closing(aio.Aio()) as queue:
        assert not file.begin_write_sync([b"x" * ((1 << 20) + 1)], 0, queue)
        assert kernel.requests == []
        assert file.begin_write_sync([b"n" * (1 << 20)], 0, queue)
        assert queue.wait(30)
        queue.finish()
    assert (tmp_path / "a").read_bytes() == b"n" * (1 << 20) + b"o" * (1 << 20)


@pytest.mark.parametrize(("seconds", "wanted"), [(600.0, 2), (0.0, 0)], ids=["often", "seldom"])
async def test_it_begins_only_when_large_commits_are_many(
    writer, kernel, monkeypatch, seconds, wanted
):
    monkeypatch.setattr(flusher_module, "MANY", 3)
    monkeypatch.setattr(flusher_module, "MANY_SECONDS", seconds)
    writer.flusher.close()
    put = writer.ended.put_nowait
    writer.flusher = LogFlusher(asyncio.get_running_loop(), put, put)
    for sizes in ([100], LONG, [100], LONG, LONG, LONG):
        await writer.write(sizes)
    assert (len(kernel.requests), writer.in_thread) == (wanted, 4 - wanted)
    writer.check()


@KINDS
@pytest.mark.parametrize("call", ["setup", "submit"])
async def test_where_it_is_refused_the_thread_takes_over_for_good(writer, kernel, sizes, call):
    kernel.refused = getattr(kernel.calls, call)
    await writer.write(sizes)
    kernel.refused = None
    await writer.write(sizes)
    assert (kernel.requests, writer.in_thread) == ([], 2)
    writer.check()


async def test_and_so_on_a_device_with_larger_blocks(writer, kernel):
    kernel.result = -errno.EINVAL
    for _ in range(2):
        await writer.write(LONG)
    assert (len(kernel.requests), writer.in_thread) == (1, 2)
    writer.check()


@pytest.mark.parametrize(
    ("sizes", "result"),
    [(LONG, -errno.ENOSPC), (SHORT, -errno.EDQUOT), (LONG, 4096)],
    ids=["a write", "a sync", "a part of a write"],
)
async def test_for_want_of_space_the_thread_writes_all_of_it_anew(writer, kernel, sizes, result):
    kernel.result = result
    await writer.write(sizes)
    assert writer.in_thread == 1
    await writer.write(sizes)
    assert (len(kernel.requests), writer.in_thread) == (2, 1)
    writer.check()


@pytest.mark.parametrize(
    ("sizes", "number"), [(LONG, errno.EIO), (SHORT, errno.EIO), (SHORT, errno.EINVAL)]
)
async def test_any_other_error_is_final(writer, kernel, sizes, number):
    kernel.result = -number
    with pytest.raises(OSError, check=lambda error: error.errno == number):
        await writer.write(sizes)
    writer.flusher.close()
    await asyncio.sleep(0)
    assert writer.ended.empty()
    assert writer.in_thread == writer.log.durable_sequence == 0


@pytest.mark.parametrize("number", [errno.ENOSPC, errno.EIO])
async def test_errors_before_the_kernel_has_it_count_alike(writer, monkeypatch, number):
    def failing(*_):
        raise OSError(number, os.strerror(number))

    monkeypatch.setattr(OsFile, "begin_write_sync", failing)
    if number == errno.ENOSPC:
        await writer.write(LONG)
        writer.check()
    else:
        with pytest.raises(OSError, match="Input/output error"):
            await writer.write(LONG)
        assert writer.in_thread == 0


async def test_once_it_has_held_up_the_loop_the_thread_takes_over(writer, kernel, monkeypatch):
    monkeypatch.setattr(flusher_module, "IN_PLACE_SECONDS_MAX", 0.002)
    monkeypatch.setattr(flusher_module, "TRY_AGAIN_SECONDS", 60.0)
    kernel.delay = 0.03
    for _ in range(2):
        await writer.write(LONG)
    assert (len(kernel.requests), writer.in_thread) == (1, 1)


async def test_a_slow_disk_is_left_to_the_thread(writer, kernel, monkeypatch):
    monkeypatch.setattr(flusher_module, "SLOW_SYNC_SECONDS", 0.0)
    await writer.write(LONG)
    assert (kernel.requests, writer.in_thread) == ([], 1)


async def test_and_so_is_a_member_that_has_other_work(writer, kernel):
    writer.flusher.has_other_work = lambda: True
    await writer.write(LONG)
    assert (kernel.requests, writer.in_thread) == ([], 1)


@KINDS
async def test_the_end_waits_for_it_and_leaves_nothing_open(writer, sizes):
    commit = writer.take(sizes)
    before = len(os.listdir("/proc/self/fd"))
    assert not writer.flusher.start(commit)
    writer.flusher.close()
    assert commit.ran
    assert len(os.listdir("/proc/self/fd")) <= before
