"""What the documents tell people to type exists."""

import os
import re
import shlex
import subprocess
import sys
import sysconfig
from pathlib import Path

import pytest
import typer.main

from cluster.commands import app
from cluster.supervisor import LocalCluster
from racos import __version__
from racos.node.settings.config import parse

ROOT = Path(__file__).parents[2]
README = (ROOT / "README.md").read_text()
VERSION = (ROOT / ".python-version").read_text().strip()
BLOCKS = re.findall(r"```sh\n(.*?)```", README, flags=re.DOTALL)
LINES = [
    line for block in BLOCKS for line in block.replace("\\\n", " ").splitlines() if line.strip()
]
TARGETS = set(re.findall(r"^([a-z]+):", (ROOT / "Makefile").read_text(), flags=re.MULTILINE))


def _racos_lines() -> list[list[str]]:
    return [shlex.split(line)[1:] for line in LINES if line.startswith("racos ")]


def test_the_readme_has_commands_to_try() -> None:
    assert LINES[0] == "make up"
    assert _racos_lines()


@pytest.mark.parametrize("document", ["README.md", "CONTRIBUTING.md"])
def test_make_targets_exist(document: str) -> None:
    text = (ROOT / document).read_text()
    named = set(re.findall(r"(?:`|^ *)make ([a-z]+)", text, flags=re.MULTILINE))
    assert named
    assert named <= TARGETS


def test_help_and_phony_name_every_target() -> None:
    makefile = (ROOT / "Makefile").read_text()
    (phony,) = re.findall(r"^\.PHONY: (.*)$", makefile, flags=re.MULTILINE)
    assert set(phony.split()) == TARGETS
    for target in TARGETS - {"help"}:
        assert f'"make {target} ' in makefile


def test_make_refuses_a_python_of_another_version(tmp_path: Path) -> None:
    old = tmp_path / "old-python"
    old.write_text("#!/bin/sh\nexit 1\n")  # what it answers when asked whether it is the one
    old.chmod(0o755)
    venv = tmp_path / "venv"
    done = subprocess.run(
        ["make", "up", f"PYTHON={old}", f"VENV={venv}"],
        cwd=ROOT,
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode != 0
    assert done.stderr.startswith(f"Racos needs Python {VERSION}: make PYTHON=")
    assert not venv.exists()


def test_all_files_name_the_same_python():
    assert sysconfig.get_python_version() == VERSION
    for name, text in {
        "setup.cfg": f"python_requires = >={VERSION}\n",
        "pyproject.toml": f'target-version = "py{VERSION.replace(".", "")}"',
        "README.md": f"Python {VERSION}.",
        "cluster/deploy/Containerfile": f"python:{VERSION}-slim",
    }.items():
        assert text in (ROOT / name).read_text(), name


def install(clone, version, pip_does):
    """By `make`, into an environment that has the Python of these tests."""
    for name in ("Makefile", "setup.cfg", "pyproject.toml"):
        (clone / name).symlink_to(ROOT / name)
    (clone / ".python-version").write_text(version)
    pip = clone / "venv" / "bin" / "pip"
    pip.parent.mkdir(parents=True)
    pip.with_name("python").symlink_to(os.path.realpath(sys.executable))
    pip.write_text(f"#!/bin/sh\n{pip_does}\n")
    pip.chmod(0o755)
    command = ["make", "-s", "VENV=venv", "venv/.racos-etcd"]
    return subprocess.run(command, cwd=clone, capture_output=True, text=True, check=False)


@pytest.mark.parametrize("version", ["3.11", "3.99"])
def test_make_installs_nothing_beside_another_python(tmp_path, version):
    done = install(tmp_path, f"{version}\r\n", "true")
    assert (done.returncode, done.stdout) == (2, "")
    assert done.stderr.startswith(f"venv does not have Python {version}: make clean")


@pytest.mark.parametrize("code", [0, 1])
def test_make_tells_what_it_installs(tmp_path: Path, code: int) -> None:
    said = "Installing build dependencies\\nCollecting a-b>=1 (from racos)\\nCollecting c\\n"
    said += "Installing collected packages: c"
    done = install(tmp_path, VERSION, f'printf "{said}\\n"\necho "no network" >&2\nexit {code}')
    assert (done.returncode == 0) == (code == 0)
    assert done.stdout == "installing racos[etcd] into venv: a-b c, and now all of them\n"
    assert "no network" in done.stderr


def test_make_prefers_a_python_that_was_built_with_profiles(tmp_path: Path) -> None:
    answers = {  # to whether they have the version, and are built so
        "python3": 'case "$2" in *enable-optimizations*) exit 1;; esac',
        f"python{VERSION}": "exit 0",
    }
    for name, answer in answers.items():
        (tmp_path / name).write_text(f"#!/bin/sh\n{answer}\n")
        (tmp_path / name).chmod(0o755)
    told = tmp_path / "Makefile"
    told.write_text("include Makefile\ntell: ; @echo $(PYTHON)\n")
    done = subprocess.run(
        ["make", "--no-print-directory", "-f", told, "tell"],
        cwd=ROOT,
        env={"PATH": f"{tmp_path}:/usr/bin:/bin"},
        capture_output=True,
        text=True,
        check=True,
    )
    assert done.stdout == f"python{VERSION}\n"


@pytest.mark.parametrize("words", _racos_lines(), ids=" ".join)
def test_racos_commands_of_the_readme_are_understood(words: list[str]) -> None:
    if words[0] == "serve":
        assert parse(words[1:], {}).warnings == ()
        return
    command = typer.main.get_command(app)
    context = command.make_context("racos", list(words), resilient_parsing=True)
    for name in words[:2]:
        subcommands = getattr(command, "commands", {})
        assert name in subcommands
        command = subcommands[name]
    context = command.make_context("racos", words[2:], parent=context)
    assert context.params


def test_the_endpoints_of_the_readme_are_those_of_make_up(tmp_path: Path) -> None:
    cluster = LocalCluster(3, data_dir=tmp_path, base_port=2379)
    assert f"ETCDCTL_ENDPOINTS={','.join(cluster.endpoints())}" in README


DOCUMENTS = [*ROOT.glob("*.md"), *(ROOT / "docs").glob("*.md"), ROOT / "tests" / "README.md"]


def _anchors(document: Path) -> set[str]:
    titles = re.findall(r"^#+ (.*)$", document.read_text(), flags=re.MULTILINE)
    return {re.sub(r"[^\w -]", "", title.lower()).replace(" ", "-") for title in titles}


@pytest.mark.parametrize("document", sorted(str(path.relative_to(ROOT)) for path in DOCUMENTS))
def test_links_lead_somewhere(document: str) -> None:
    path = ROOT / document
    for link in re.findall(r"\]\(([^)]+)\)", path.read_text()):
        if "://" not in link:
            name, _, anchor = link.partition("#")
            target = path.parent / name if name else path
            assert target.exists(), link
            assert not anchor or anchor in _anchors(target), link


def _expanded(name: str) -> list[str]:
    """`a{b,c}` is `ab` and `ac`."""
    found = re.match(r"(.*?)\{(.*?)\}(.*)", name)
    if found is None:
        return [name]
    return [each for part in found[2].split(",") for each in _expanded(found[1] + part + found[3])]


def test_the_table_of_tests_is_complete_and_names_nothing_else() -> None:
    tests = ROOT / "tests"
    table = (tests / "README.md").read_text().partition("\n| ")[2].partition("\n## ")[0]
    listed = {
        name for text in re.findall(r"`([\w./{},]+/[\w./{},]*)`", table) for name in _expanded(text)
    }
    assert [name for name in sorted(listed) if not (tests / name).exists()] == []
    files = [str(path.relative_to(tests)) for path in tests.rglob("test_*.py")]
    folders = tuple(name for name in listed if name.endswith("/"))
    assert sorted(set(files) - listed - {name for name in files if name.startswith(folders)}) == []


def test_endpoints_are_given_one_way() -> None:
    # etcdctl refuses --endpoints where ETCDCTL_ENDPOINTS is exported, as the README tells one to.
    assert "export ETCDCTL_API=3 ETCDCTL_ENDPOINTS=" in README
    assert not [line for line in LINES if "--endpoints" in line]


def test_the_changelog_tells_of_this_version() -> None:
    assert f"## {__version__}" in (ROOT / "CHANGELOG.md").read_text()


def test_the_license_is_whole() -> None:
    text = (ROOT / "LICENSE").read_text()
    assert "Apache License" in text
    assert "END OF TERMS AND CONDITIONS" in text
