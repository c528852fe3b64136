"""Where a run keeps its clusters, and what runs that were killed leave behind."""

import signal
import subprocess
import sys
import time
from pathlib import Path

import pytest

from bench.scratch import data_dir, remove_leftovers
from cluster.stock import EtcdCluster
from tests.bench.test_cli import invoke

ROOT = Path(__file__).parents[2]
HOLD = """
import sys
from pathlib import Path
from bench.scratch import data_dir
with data_dir(Path(sys.argv[1])) as directory:
    print(directory, flush=True)
    sys.stdin.read()
"""


def left_by_a_killed_run(place: Path) -> Path:
    run = subprocess.Popen(
        [sys.executable, "-c", HOLD, str(place)],
        cwd=ROOT, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True,
    )  # fmt: skip
    with run:
        assert run.stdout is not None
        directory = Path(run.stdout.readline().strip())
        assert directory.is_dir()
        lines: list[str] = []
        remove_leftovers(place, lines.append)  # it still runs
        assert directory.is_dir()
        assert lines == []
        run.kill()
    return directory


@pytest.mark.process
@pytest.mark.slow
def test_what_a_killed_run_left_is_removed_and_nothing_else(tmp_path: Path) -> None:
    others = [tmp_path / name for name in ("racos-bench-notes", "results", "racos-bench-file")]
    for path in others[:2]:
        path.mkdir()
        (path / "notes.txt").write_text("mine")
    others[2].write_text("mine")
    left = left_by_a_killed_run(tmp_path)
    link = tmp_path / "racos-bench-link"
    elsewhere = left.rename(tmp_path / "elsewhere")
    link.symlink_to(elsewhere)
    lines: list[str] = []
    remove_leftovers(tmp_path, lines.append)
    assert lines == []
    assert elsewhere.is_dir()
    elsewhere.rename(left)
    with data_dir(tmp_path) as mine:
        remove_leftovers(tmp_path, lines.append)
        assert mine.is_dir()
        assert not left.exists()
    assert lines == [f"removed {left}, left by a run that is gone"]
    assert sorted(tmp_path.iterdir()) == sorted([*others, link])
    assert (others[0] / "notes.txt").read_text() == "mine"


@pytest.mark.process
@pytest.mark.slow
def test_servers_that_a_killed_run_left_are_ended(tmp_path: Path) -> None:
    left = left_by_a_killed_run(tmp_path)
    etcd = EtcdCluster(1, data_dir=left / "etcd-1", flags=("--log-level=error",), detached=True)
    etcd.start_all()
    assert len(etcd.pids()) == 1
    lines: list[str] = []
    remove_leftovers(tmp_path, lines.append)
    assert lines == [f"removed {left}, left by a run that is gone, with 1 server that still ran"]
    assert etcd.pids() == []
    assert not left.exists()


@pytest.mark.process
@pytest.mark.slow
def test_a_terminated_run_cleans_up_and_the_next_one_after_a_killed_one(tmp_path: Path) -> None:
    for number, leaves in ((signal.SIGTERM, False), (signal.SIGKILL, True)):
        run = subprocess.Popen(
            [sys.executable, "-m", "bench.cli", "put", "--only=etcd", "--nodes=1", "--seconds=60",
             "--data-dir", str(tmp_path)],
            cwd=ROOT, stderr=subprocess.DEVNULL,
        )  # fmt: skip
        deadline = time.monotonic() + 30
        while not list(tmp_path.glob("racos-bench-*/etcd-1/cluster.json")):
            assert time.monotonic() < deadline
            time.sleep(0.05)
        run.send_signal(number)
        assert run.wait(20) != 0
        assert bool(list(tmp_path.iterdir())) == leaves
    result = invoke(
        *("put", "--only=etcd", "--nodes=1", "--seconds=0.2", "--warm-up=0", "--repetitions=1"),
        *("--data-dir", str(tmp_path)),
    )
    assert result.exit_code == 0, result.stderr
    assert result.stderr.startswith(f"racos bench: removed {tmp_path}/racos-bench-")
    assert list(tmp_path.iterdir()) == []
