"""What many puts leave to be done is not charged to the workload that follows them."""

import asyncio
import os
import subprocess
import sys
import time
from contextlib import contextmanager

import pytest

from bench import settling
from bench.procfs import Meter, Usage
from racos.node.log.checkpoint import Flushes
from tests.bench.test_cli import invoke


@contextmanager
def busy_for(seconds):
    """A server that works for so long, and then waits."""
    script = (
        "import sys, time\n"
        "print(flush=True)\n"
        f"end = time.monotonic() + {seconds}\n"
        "while time.monotonic() < end: pass\n"
        "sys.stdin.read()\n"
    )
    with subprocess.Popen([sys.executable, "-c", script], stdout=subprocess.PIPE,
                          stdin=subprocess.PIPE) as child:  # fmt: skip
        child.stdout.readline()
        try:
            yield child.pid
        finally:
            child.kill()


def seconds_to_settle(pids):
    start = time.monotonic()
    asyncio.run(settling.settle(pids))
    return time.monotonic() - start


@pytest.fixture
def brief(monkeypatch):
    monkeypatch.setattr(settling, "LEAST_SECONDS", 0.1)
    monkeypatch.setattr(settling, "LOOK_SECONDS", 0.3)


def test_the_wait_outlasts_the_time_between_flushes():
    assert Flushes().seconds < settling.LEAST_SECONDS


@pytest.mark.process
@pytest.mark.usefixtures("brief")
def test_the_wait_ends_when_the_servers_are_idle():
    with busy_for(1.2) as pid:
        assert 1 < seconds_to_settle([pid]) < 30


@pytest.mark.process
@pytest.mark.usefixtures("brief")
def test_a_server_that_never_rests_is_measured_all_the_same(monkeypatch):
    monkeypatch.setattr(settling, "MOST_SECONDS", 0.5)
    with busy_for(30) as pid:
        assert 0.5 <= seconds_to_settle([pid]) < 20


@pytest.mark.usefixtures("brief")
def test_many_idle_servers_are_not_taken_for_a_busy_one(monkeypatch):
    monkeypatch.setattr(settling, "MOST_SECONDS", 10.0)
    monkeypatch.setattr(Meter, "used", lambda _: Usage(5 * 0.05 * settling.LOOK_SECONDS, 0))
    assert seconds_to_settle([os.getpid()] * 5) < 10


@pytest.mark.usefixtures("brief")
def test_servers_that_cannot_be_watched_get_the_least_time():
    assert 0.1 <= seconds_to_settle([]) < 30


@pytest.mark.process
def test_only_many_new_keys_are_waited_for(monkeypatch, tmp_path):
    waits = []

    async def settle(pids):
        waits.append(len(pids))

    monkeypatch.setattr(settling, "settle", settle)
    monkeypatch.setattr(settling, "KEYS_MIN", 100)
    levels = [word for keys in ("50", "150", "200") for word in ("--level", keys)]
    result = invoke(
        "grow", *levels, "--workload", "get:8:2", "--workload", "count:8:1", "--only", "racos",
        "--nodes", "1", "--seconds", "0.1", "--warm-up", "0", "--data-dir", str(tmp_path),
    )  # fmt: skip
    assert result.exit_code == 0, result.output
    assert waits == [1]
