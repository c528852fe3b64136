"""`.ci/run` and `make test` on small projects: no failure is lost, and nothing is left behind."""

import os
import shutil
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from tests.mqtt.processes import wait_until
from tests.processes import running

pytestmark = [pytest.mark.process, pytest.mark.slow]

ROOT = Path(__file__).parents[2]
PARTS = ("other", "process", "timeless")
TESTS = """
import os, pathlib, time, pytest

@pytest.mark.parametrize("part", [pytest.param(n, marks=getattr(pytest.mark, n)) for n in {parts}])
def test_it(part):
    with open("ran", "a") as ran:
        print(part, os.sched_getscheduler(0) == os.SCHED_IDLE, file=ran)
    if part == {sleeps!r}:
        # To a file: the pytest beside this one would look for tests in a directory, and in all
        # that its links lead to.
        pathlib.Path("sleeper").symlink_to(f"/proc/{{os.getpid()}}/stat")
        time.sleep(60)
    assert part != {fails!r}
"""


def suite(directory, fails=None, sleeps=None):
    (directory / "test_it.py").write_text(TESTS.format(parts=PARTS, fails=fails, sleeps=sleeps))
    environ = {name: text for name, text in os.environ.items() if not name.startswith("PYTEST_")}
    return running(
        [sys.executable, "-m", "tests.suite", "-p", "xdist", "-p", "timeout", "-n", "0"],
        cwd=directory,
        env={**environ, "PYTHONPATH": str(ROOT), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"},
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
    )


@pytest.mark.parametrize("fails", [None, *PARTS])
def test_each_test_runs_once_and_any_failure_counts(tmp_path, fails):
    with suite(tmp_path, fails=fails) as process:
        said, _ = process.communicate(timeout=200)
    assert process.returncode == (fails is not None), said
    assert (f"FAILED test_it.py::test_it[{fails}]" in said) == (fails is not None)
    ran = sorted((tmp_path / "ran").read_text().splitlines())
    assert ran == ["other False", "process False", "timeless True"]


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM])
def test_what_runs_in_idle_time_ends_with_the_rest(tmp_path, number):
    sleeper = tmp_path / "sleeper"
    with suite(tmp_path, sleeps="timeless") as process:
        wait_until(sleeper.exists, "the timeless test", 200)
        process.send_signal(number)
        assert process.wait(timeout=50) == 128 + number
    assert not sleeper.exists()


def test_what_waits_in_real_time_is_not_timeless():
    files = ["sim/test_world.py", "node/test_flusher.py", "mvcc/test_history.py", "erasure"]
    command = [sys.executable, "-m", "pytest", "--collect-only", "-q", "-m", "timeless"]
    command += [f"tests/{name}" for name in files]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=True)
    assert "test_world.py::test_seed[4]" in done.stdout
    for other in ("on_the_process_that_runs_it", "test_flusher", "test_history", "erasure"):
        assert other not in done.stdout


@pytest.mark.parametrize("fails", [None, "lint", "test", "programs"])
def test_ci_needs_lint_and_tests_but_not_the_programs(tmp_path, fails):
    shutil.copytree(ROOT / ".ci", tmp_path / ".ci")
    (tmp_path / ".venv").mkdir()
    (tmp_path / "Makefile").write_text(f'%:: ; @echo "made $@"; test $@ != {fails}\n')
    done = subprocess.run(
        [tmp_path / ".ci" / "run"], capture_output=True, text=True, check=False, timeout=60
    )
    assert (done.returncode != 0) == (fails in ("lint", "test"))
    assert {"made lint", "made test"} <= set(done.stdout.splitlines())
