"""What `pip install racos` leaves: packages under names of its own, beside those of others."""

import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.e2e.serving import CLEAN

pytestmark = [pytest.mark.process, pytest.mark.slow]

ROOT = Path(__file__).parents[2]
# What a container image is built of has to be enough.
SOURCES = re.findall(r"^!(.+)", (ROOT / ".dockerignore").read_text(), re.M)
INSTALLED = {"racos": "racos", "etcdshim": "etcdshim"} | {
    name: f"racos_{name}" for name in ("cluster", "bench")
}
PATIENCE = 60.0  # seconds


def run(directory: Path, *command: str | Path) -> str:
    """What a command prints that succeeds, in this directory, with it as where packages are."""
    done = subprocess.run(
        command,
        cwd=directory,
        env={**CLEAN, "PYTHONPATH": str(directory)},
        capture_output=True,
        text=True,
        timeout=PATIENCE,
        check=False,
    )
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A folder of packages: a `cluster` and a `bench` of somebody else, and an installed Racos."""
    source, site = tmp_path_factory.mktemp("source"), tmp_path_factory.mktemp("site")
    for name in SOURCES:
        copy = shutil.copytree if (ROOT / name).is_dir() else shutil.copy
        copy(ROOT / name, source / name)
    pip = (sys.executable, "-m", "pip", "install", "--disable-pip-version-check")
    run(source, *pip, "--no-build-isolation", "--no-deps", "--no-compile", "--target", site, source)
    for name in ("cluster", "bench"):
        (site / name).mkdir()
        (site / name / "__init__.py").write_text("whose = 'somebody else'\n")
    return site


def test_everything_is_under_names_of_our_own(site: Path) -> None:
    ours = {path.name for path in site.iterdir() if path.suffix != ".dist-info"}
    assert ours == {"bin", "cluster", "bench", *INSTALLED.values()}
    for folder, package in INSTALLED.items():
        source, installed = (
            {path.relative_to(top) for path in top.rglob("*.py*") if path.suffix != ".pyc"}
            for top in (ROOT / folder, site / package)
        )
        assert installed >= {path for path in source if path.suffix == ".py"}


def test_the_commands_work_beside_packages_of_the_same_names(site: Path, tmp_path: Path) -> None:
    racos = site / "bin" / "racos"
    assert run(site, racos, "--version").startswith("racos ")
    assert "compare" in run(site, racos, "bench", "--help")
    assert run(site, site / "bin" / "racos-etcd", "--version").startswith("etcd Version: ")
    cluster = ("--data-dir", tmp_path / "data")
    up = run(site, racos, "cluster", "up", "--nodes=1", "--client-port=0", "--detach", *cluster)
    try:
        assert up.startswith("export ETCDCTL_ENDPOINTS=127.0.0.1:")
    finally:
        run(site, racos, "cluster", "down", *cluster)
    code = "import bench, cluster; print(bench.whose, cluster.whose, sep=', ')"
    assert run(site, sys.executable, "-c", code) == "somebody else, somebody else\n"
