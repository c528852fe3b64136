"""Many seeds in several processes, as `racos sim --jobs` runs them."""

import os
import select
import subprocess
import sys
import time
from pathlib import Path

import pytest

from racos.syscalls import pidfd_open
from tests.processes import running

pytestmark = pytest.mark.process

WAIT = 20.0  # seconds


def children(pid: int) -> list[int]:
    return list(map(int, Path(f"/proc/{pid}/task/{pid}/children").read_text().split()))


def test_workers_end_when_their_parent_is_killed() -> None:
    command = [sys.executable, "-m", "cluster.cli", "sim", "--seeds", "1000", "--jobs", "2"]
    with running(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as parent:
        until = time.monotonic() + WAIT
        while len(pids := children(parent.pid)) < 2:
            assert time.monotonic() < until
            time.sleep(0.05)
        workers = [pidfd_open(pid) for pid in pids]
        parent.kill()
    for worker in workers:
        assert select.select([worker], [], [], WAIT)[0], "it runs on"
        os.close(worker)
