"""Large files lose their name at once and their space in slices."""

import os
import resource
import threading
import time
from itertools import pairwise
from pathlib import Path

import pytest

from racos.storage.disk import OsDisk
from racos.storage.memdisk import MemDisk
from racos.storage.release import SLICE_BYTES

_PATIENCE_S = 20.0


def make(path: Path, size_bytes: int) -> int:
    """A file of that size; a descriptor that sees what becomes of it."""
    path.write_bytes(b"")
    os.truncate(path, size_bytes)
    return os.open(path, os.O_RDONLY)


def is_releasing() -> bool:
    return any(thread.name == "release" for thread in threading.enumerate())


def sizes_until_released(fd: int) -> list[int]:
    """The sizes that the file is seen to have, until nobody works on removed files any more."""
    sizes = [os.fstat(fd).st_size]
    deadline = time.monotonic() + _PATIENCE_S
    while is_releasing():
        assert time.monotonic() < deadline, "files are still being released"
        size = os.fstat(fd).st_size
        if size != sizes[-1]:
            sizes.append(size)
        time.sleep(0.001)
    return sizes


def test_a_large_file_is_gone_at_once_and_gives_its_space_back_in_slices(tmp_path: Path) -> None:
    disk = OsDisk(tmp_path)
    fd = make(tmp_path / "large", 16 * SLICE_BYTES)
    disk.remove("large")
    assert disk.list() == []
    sizes = sizes_until_released(fd)
    os.close(fd)
    steps = [before - after for before, after in pairwise(sizes)]
    assert sizes[-1] <= SLICE_BYTES
    assert len(steps) > 5, "hardly any pause between the slices"
    assert all(step % SLICE_BYTES == 0 for step in steps)


def test_any_number_of_files_can_go_at_once(tmp_path: Path) -> None:
    disk = OsDisk(tmp_path)
    before = len(os.listdir("/proc/self/fd"))
    for number in range(300):
        path = tmp_path / f"{number}"
        path.write_bytes(b"")
        os.truncate(path, SLICE_BYTES + 1)
        disk.remove(path.name)
        assert len(os.listdir("/proc/self/fd")) < before + 200
    assert disk.list() == []
    fd = make(tmp_path / "last", 2 * SLICE_BYTES)
    sizes_until_released(fd)
    disk.remove("last")  # those that come later have their turn as well
    assert sizes_until_released(fd)[-1] <= SLICE_BYTES
    os.close(fd)
    assert len(os.listdir("/proc/self/fd")) == before


@pytest.mark.parametrize("link", [os.link, os.symlink])
def test_a_file_that_has_another_name_keeps_its_content(tmp_path: Path, link) -> None:
    """As in a copy of the directory that `cp -al` has made."""
    fd = make(tmp_path / "copy", 3 * SLICE_BYTES)
    link(tmp_path / "copy", tmp_path / "large")
    disk = OsDisk(tmp_path)
    disk.remove("large")
    sizes_until_released(fd)
    os.close(fd)
    assert disk.list() == ["copy"]
    assert (tmp_path / "copy").stat().st_size == 3 * SLICE_BYTES


def test_the_disk_in_memory_takes_the_content_from_open_files_too() -> None:
    """Or no simulation would notice who goes on reading a removed file."""
    disk = MemDisk()
    file = disk.create("large")
    file.write_sync([b"some"], 0)
    disk.remove("large")
    assert file.read(0, 4) == b""


def test_a_small_file_needs_nobody_to_wait_for(tmp_path: Path) -> None:
    disk = OsDisk(tmp_path)
    (tmp_path / "small").write_bytes(b"some")
    disk.remove("small")
    assert disk.list() == []
    assert not is_releasing()


def test_a_process_without_a_free_descriptor_can_remove_files(tmp_path: Path) -> None:
    disk = OsDisk(tmp_path)
    os.close(make(tmp_path / "large", 2 * SLICE_BYTES))
    limits = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (0, limits[1]))
    try:
        disk.remove("large")
    finally:
        resource.setrlimit(resource.RLIMIT_NOFILE, limits)
    assert disk.list() == []
