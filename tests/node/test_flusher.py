"""Who syncs: the loop's own thread while that is quick, the other one for what is large or slow."""

import asyncio
import threading
import time
from pathlib import Path
from typing import cast

import pytest

from cluster.spec import lay_out
from racos.mvcc.command import Put
from racos.node.disk import flusher as module
from racos.node.disk.flusher import IN_PLACE_BYTES_MAX, LogFlusher
from racos.node.node import Node
from racos.node.settings.config import parse
from racos.node.settings.identity import identify
from racos.storage.log import GroupCommit


class Work:
    """A batch as far as the flusher knows one; remembers the thread that ran it."""

    def __init__(self, size: int = 100, error: OSError | None = None, seconds: float = 0.0) -> None:
        self.seconds = seconds
        self.size = size
        self.error = error
        self.thread: threading.Thread | None = None

    def run(self) -> None:
        self.thread = threading.current_thread()
        if self.seconds:
            time.sleep(self.seconds)
        if self.error is not None:
            raise self.error


class Owner:
    """What the node does with a flusher."""

    def __init__(self) -> None:
        self.ended: asyncio.Queue[object] = asyncio.Queue()
        put = self.ended.put_nowait
        self.flusher = LogFlusher(asyncio.get_running_loop(), put, put)

    def start(self, work: Work) -> bool:
        return self.flusher.start(cast(GroupCommit, work))

    async def end(self) -> object:
        async with asyncio.timeout(5):
            return await self.ended.get()


async def test_a_small_batch_is_done_at_once_in_this_thread() -> None:
    owner, work = Owner(), Work()
    assert owner.start(work)
    assert work.thread is threading.current_thread()
    assert owner.ended.empty()
    owner.flusher.close()


async def test_a_large_batch_is_done_by_the_other_thread_and_told_later() -> None:
    owner, work = Owner(), Work(IN_PLACE_BYTES_MAX + 1)
    assert not owner.start(work)
    assert await owner.end() is work
    assert work.thread is not threading.current_thread()
    owner.flusher.close()


async def test_after_slow_syncs_the_other_thread_takes_over(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(module, "IN_PLACE_SECONDS_MAX", -1.0)  # every sync counts as slow
    owner, second = Owner(), Work()
    assert owner.start(Work())
    assert not owner.start(second)
    assert await owner.end() is second
    assert second.thread is not threading.current_thread()
    owner.flusher.close()


async def test_none_is_tried_in_place_while_those_of_the_thread_are_slow(monkeypatch) -> None:
    monkeypatch.setattr(module, "STILL_SLOW_SECONDS", 0.0)
    owner = Owner()
    owner.start(Work(IN_PLACE_BYTES_MAX + 1))
    await owner.end()
    assert owner.start(Work()), "a large one says nothing about the disk"
    owner.flusher.has_other_work = lambda: True
    owner.start(Work())
    await owner.end()
    owner.flusher.has_other_work = lambda: False
    assert not owner.start(Work())
    await owner.end()
    owner.flusher._slow_until = 0.0  # as a second later; by then much has gathered
    owner.start(Work(IN_PLACE_BYTES_MAX + 1, seconds=0.001))
    await owner.end()
    assert not owner.start(Work())
    owner.flusher.close()


async def test_the_loop_does_not_wait_for_a_disk_that_always_takes_2_ms(monkeypatch):
    monkeypatch.setattr(module, "IN_PLACE_SECONDS_MAX", 9.0)
    monkeypatch.setattr(module, "STILL_SLOW_SECONDS", 9.0)
    owner, in_place = Owner(), []
    for seconds in [0.002] * (module.RECENT + 2) + [0.0] * 4:
        in_place.append(owner.start(Work(seconds=seconds)))
        if not in_place[-1]:
            await owner.end()
    assert in_place[:-4] == [True] * module.RECENT + [False, False]
    assert in_place[-1], "the disk is quick again"
    owner.flusher.close()


async def test_a_disk_is_slow_once_many_small_syncs_in_a_row_are() -> None:
    owner = Owner()

    async def sync(size: int, seconds: float, count: int) -> bool:
        for _ in range(count):
            if not owner.start(Work(size, seconds=seconds)):
                await owner.end()
        return owner.flusher.least_seconds() >= 0.01

    large = IN_PLACE_BYTES_MAX + 1
    assert not await sync(large, 0.01, module.RECENT)
    assert not await sync(100, 0.01, module.RECENT - 1)
    assert await sync(100, 0.01, 1)
    assert not await sync(large, 0.0, 3)
    owner.flusher.close()


@pytest.mark.parametrize(
    ("size", "in_place", "counts"),
    [(100, True, True), (100, False, True), (IN_PLACE_BYTES_MAX + 1, False, False)],
)
async def test_small_syncs_that_are_long_now_and_then(monkeypatch, size, in_place, counts):
    monkeypatch.setattr(module, "IN_PLACE_SECONDS_MAX", 9.0)
    owner = Owner()
    owner.flusher.has_other_work = lambda: not in_place
    for seconds in (0.0, 0.02) * 6:
        if not owner.start(Work(size, seconds=seconds)):
            await owner.end()
    assert (owner.flusher.long_syncs.usual(asyncio.get_running_loop().time()) >= 0.02) == counts
    assert (owner.flusher.seconds_in_place >= 0.12) == in_place
    assert owner.flusher.large_commits == (0 if counts else 12)
    owner.flusher.close()


async def test_while_there_is_other_work_the_other_thread_syncs() -> None:
    owner, busy, idle = Owner(), Work(), Work()
    owner.flusher.has_other_work = lambda: True
    assert not owner.start(busy)
    assert await owner.end() is busy
    assert busy.thread is not threading.current_thread()
    owner.flusher.has_other_work = lambda: False
    assert owner.start(idle)
    owner.flusher.close()


@pytest.mark.parametrize("size", [100, IN_PLACE_BYTES_MAX + 1], ids=["in place", "thread"])
async def test_a_failed_sync_is_told_and_never_taken_for_done(size: int) -> None:
    owner, error = Owner(), OSError(5, "no more disk")
    assert not owner.start(Work(size, error))
    assert await owner.end() is error
    assert owner.ended.empty()
    owner.flusher.close()


async def test_a_node_tells_of_its_long_syncs(tmp_path):
    spec = lay_out(1, system="racos", client_port=0)
    config = parse(spec.node_flags(spec.nodes[0], tmp_path), {})
    async with asyncio.timeout(10), Node(config, identify(config), pytest.fail) as node:
        while node.driver._hello.pause_micros != 500_000:
            node.flusher.long_syncs.note(asyncio.get_running_loop().time(), 0.5, 0.0)
            await asyncio.sleep(0.02)
        assert node.driver._hello.held_micros > 500_000


async def test_a_node_tells_for_how_long_its_process_stood_still(tmp_path):
    spec = lay_out(1, system="racos", client_port=0)
    config = parse(spec.node_flags(spec.nodes[0], tmp_path), {})
    async with asyncio.timeout(10), Node(config, identify(config), pytest.fail) as node:
        while node.driver._hello.held_micros < 300_000:
            time.sleep(0.2)  # noqa: ASYNC251 (that is the point)
            await asyncio.sleep(0.03)
        assert node.driver._hello.held_micros < 1_500_000


async def test_a_node_that_is_mostly_read_from_has_other_work(tmp_path: Path) -> None:
    spec = lay_out(1, system="racos", client_port=0)
    config = parse(spec.node_flags(spec.nodes[0], tmp_path), {})
    async with asyncio.timeout(30), Node(config, identify(config), pytest.fail) as node:
        for _ in range(20):
            await node.propose(Put(b"a", b"b"))
        assert not node.flusher.has_other_work()
        while not node.flusher.has_other_work():
            await node.barrier()
