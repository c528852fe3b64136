"""`racos compile`: what it makes does what the source does, and is used only while it fits."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from cluster.supervisor import LocalCluster
from racos import compiled
from tests.robustness.conftest import assert_healthy
from tests.robustness.load import Load
from tests.robustness.test_kills_under_load import kill_and_restart
from tests.robustness.verify import assert_sound, endpoints

pytestmark = [pytest.mark.process, pytest.mark.slow]
ROOT = Path(__file__).parents[2]
SEEDS = 8


def python(folder, *words, cwd=ROOT, **environ):
    environ = {**os.environ, compiled.VARIABLE: str(folder), **environ}
    words = [sys.executable, *map(str, words)]
    return subprocess.run(words, env=environ, cwd=cwd, capture_output=True, text=True, check=False)


def racos_compile(folder, **environ):
    return python(folder, "-m", "cluster.cli", "compile", "--optimize=0", **environ)


@pytest.fixture(scope="module")
def built(tmp_path_factory):
    """The folder that `make test-compiled` names, or a new one in which a stale build was."""
    folder = compiled.folder_of(os.environ)
    if folder is None:
        folder = tmp_path_factory.mktemp("compiled")
        (folder / f"build-{0:032}").mkdir()
    (folder / "foreign").touch()
    done = racos_compile(folder)
    assert (done.returncode, done.stderr) == (0, "")
    assert "warning" not in done.stdout, "mypyc does something else than the source says"
    assert {path.name for path in folder.iterdir()} == {compiled.build_name(), "foreign"}
    return folder


def start_log(folder, monkeypatch):
    monkeypatch.setenv(compiled.VARIABLE, str(folder))
    with LocalCluster(1) as cluster:
        return cluster.log_path("n1").read_text()


def test_what_is_compiled_already_needs_no_compiler(built):
    done = racos_compile(built, CC="none-such")
    assert done.stdout == f"members that start from now on use {built / compiled.build_name()}\n"


def test_without_a_compiler_it_says_so_and_leaves_nothing(tmp_path):
    done = racos_compile(tmp_path / "new", CC="none-such")
    told = "racos: no C compiler 'none-such': install it, or name another in CC\n"
    assert (done.returncode, done.stderr, list(tmp_path.iterdir())) == (1, told, [])


def test_all_modules_are_imported_and_the_listed_ones_are_machine_code(built):
    program = """if True:
        import importlib, os, pkgutil, sys, racos.compiled
        racos.compiled.use(os.environ)
        for each in pkgutil.walk_packages(racos.__path__, "racos."):
            if importlib.import_module(each.name).__file__.endswith(".so"):
                print(each.name)
    """
    done = python(built, "-c", program)
    assert (sorted(done.stdout.split()), done.stderr) == (sorted(compiled.MODULES), "")


def test_who_has_imported_the_source_of_one_module_goes_on_without(built):
    program = "import os, racos.varint, racos.compiled as c; c.use(os.environ); print(c.is_used())"
    assert python(built, "-c", program).stdout == "False\n"


def test_simulated_clusters_do_the_very_same(built):
    plain, fast = (python(each, "-m", "tests.compiled.seeds", 0, SEEDS) for each in ("", built))
    assert plain.stdout.count(" held ") == SEEDS
    assert fast.stdout == plain.stdout.replace("compiled=False", "compiled=True") != plain.stdout


async def test_members_of_both_kinds_lose_nothing_when_they_are_killed(built, monkeypatch):
    monkeypatch.setenv(compiled.VARIABLE, str(built))
    with LocalCluster(3) as cluster:
        async with Load(endpoints(cluster)) as load:
            await kill_and_restart(load, cluster, ("n1",))
            monkeypatch.setenv(compiled.VARIABLE, "")
            await kill_and_restart(load, cluster, ("n2",))
        await assert_sound(cluster, load.operations)
        assert_healthy(cluster)
        logs = [cluster.log_path(name).read_text() for name in cluster.names]
    assert [log.count("compiled=True") for log in logs] == [2, 1, 1]
    assert [log.count("compiled=False") for log in logs] == [0, 1, 0]


def test_it_is_not_used_once_any_of_the_source_has_changed(built, tmp_path):
    copy = shutil.copytree(ROOT / "racos", tmp_path / "racos")
    program = "import os, racos.compiled as c; print(c.SOURCE, c.is_built(os.environ))"
    assert python(built, "-c", program, cwd=tmp_path).stdout == f"{copy} True\n"
    with (copy / "core" / "messages.py").open("a") as not_compiled:
        not_compiled.write("\n")
    assert python(built, "-c", program, cwd=tmp_path).stdout == f"{copy} False\n"


def test_a_member_warns_of_a_stale_build_and_runs_the_source(tmp_path, monkeypatch):
    (tmp_path / f"build-{0:032}").mkdir()
    log = start_log(tmp_path, monkeypatch)
    why = f"{tmp_path} is of another version of Racos or Python"
    assert f"warning: compiled code is not used: {why}; run `racos compile` again" in log
    assert "compiled=False" in log


def test_and_so_of_a_damaged_one(built, tmp_path, monkeypatch):
    build = shutil.copytree(built / compiled.build_name(), tmp_path / compiled.build_name())
    (library,) = build.glob("*.so")
    data = bytearray(library.read_bytes())
    data[len(data) // 2] ^= 1
    library.write_bytes(data)
    log = start_log(tmp_path, monkeypatch)
    assert f"compiled code is not used: {build} is damaged" in log
    assert "compiled=False" in log


def test_a_benchmark_says_that_its_members_were_compiled(built, tmp_path):
    how = ("--only=racos", "--nodes=1", "--seconds=0.2", "--warm-up=0.1", "--repetitions=1")
    words = ("bench", "compare", "--workload=put:4k:8", *how, f"--data-dir={tmp_path}")
    done = python(built, "-m", "cluster.cli", *words)
    assert ", Racos compiled" in " ".join(done.stdout.split()), done.stderr
