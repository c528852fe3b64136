"""`racos put`, `get`, `del` and `tidy`: what they write where, and their one line on a mistake."""

import io
import os
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import IO

import pytest

from cluster import values
from cluster.commands import run
from cluster.supervisor import LocalCluster
from racos.client import plain
from racos.client.manifest import VALUES
from tests.compat.endpoints import memory_server
from tests.e2e.backups import etcdctl
from tests.e2e.serving import ROOT
from tests.processes import running

pytestmark = pytest.mark.process

LARGE = os.urandom(3_000_000)


@pytest.fixture(scope="module")
def address() -> Iterator[str]:
    with memory_server() as bound:
        yield bound


class Terminal:
    def __init__(self, capfd: pytest.CaptureFixture[bytes], address: str) -> None:
        self._capfd = capfd
        self.address = address

    def run(self, *words: str | Path) -> bytes:
        code = run([*map(str, words), "--endpoints", self.address])
        out, err = self._capfd.readouterr()
        assert (code, err) == (0, b"")
        return out

    def refused(self, *words: str | Path) -> str:
        """The single line of a command that fails."""
        assert run([*map(str, words), "--endpoints", self.address]) == 1
        err = self._capfd.readouterr().err.decode()
        assert err.startswith("racos: ")
        assert err.count("\n") == 1
        return err


@pytest.fixture
def terminal(capfdbinary: pytest.CaptureFixture[bytes], address: str) -> Terminal:
    return Terminal(capfdbinary, address)


@pytest.mark.parametrize("value", [b"", b"\0small\n", LARGE])
def test_files_and_streams(
    terminal: Terminal, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, value: bytes
) -> None:
    source, target = tmp_path / "source", tmp_path / "target"
    source.write_bytes(value)
    target.write_bytes(b"before")
    target.chmod(0o600)
    assert terminal.run("put", "k", source).startswith(b"put %d bytes at revision " % len(value))
    assert terminal.run("get", "k") == value
    terminal.run("get", "k", target)
    assert target.read_bytes() == value
    assert target.stat().st_mode & 0o777 == 0o600
    assert sorted(tmp_path.iterdir()) == [source, target]
    monkeypatch.setattr(sys, "stdin", SimpleNamespace(buffer=io.BytesIO(value + b"+")))
    terminal.run("put", "k", "-")
    assert terminal.run("get", "k", "-") == value + b"+"


def test_an_earlier_revision(terminal: Terminal, tmp_path: Path) -> None:
    source = tmp_path / "source"
    source.write_bytes(LARGE)
    revision = terminal.run("put", "k", source).split()[-1].decode()
    source.write_bytes(b"new")
    terminal.run("put", "k", source)
    assert terminal.run("get", "k", "--revision", revision) == LARGE
    etcdctl(f"--endpoints={terminal.address}", "compact", str(int(revision) + 1))
    assert "is compacted" in terminal.refused("get", "k", "--revision", revision)


def test_deleting_and_tidying(terminal: Terminal, tmp_path: Path) -> None:
    source = tmp_path / "source"
    source.write_bytes(LARGE)
    for key in ("k", "k/other"):
        terminal.run("put", key, source)
    assert terminal.run("del", "k").startswith(b"deleted at revision")
    assert "no such key" in terminal.refused("get", "k")
    assert "no such key" in terminal.refused("del", "k")
    etcdctl(f"--endpoints={terminal.address}", "put", "k", "racos: a value in pieces, version 9")
    assert "of a later version" in terminal.refused("get", "k")
    terminal.run("del", "k")
    etcdctl(f"--endpoints={terminal.address}", "del", "k/other")
    assert terminal.run("tidy", "k") == b"removed what was left of 1 values\n"
    with plain.Client(terminal.address) as client:
        assert client.list(VALUES).items == ()


def test_a_key_is_any_bytes(terminal: Terminal, tmp_path: Path) -> None:
    source, key = tmp_path / "source", b"caf\xe9"
    source.write_bytes(LARGE)
    typed = key.decode(errors="surrogateescape")  # as Python hands on an argument
    terminal.run("put", typed, source)
    with plain.Client(terminal.address) as client:
        assert b"".join(client.download(key)) == LARGE
    assert terminal.run("get", typed) == LARGE
    terminal.run("tidy", typed)
    terminal.run("del", typed)
    assert "no such key" in terminal.refused("get", typed)


@pytest.mark.parametrize(("word", "stream"), [("put", "stdin"), ("get", "stdout")])
def test_a_closed_stream_is_named(terminal: Terminal, monkeypatch, word, stream) -> None:
    etcdctl(f"--endpoints={terminal.address}", "put", "k", "v")
    monkeypatch.setattr(sys, stream, None)
    assert terminal.refused(word, "k", "-") == f"racos: {stream} is closed\n"


def test_mistakes(terminal: Terminal, tmp_path: Path) -> None:
    source = tmp_path / "source"
    source.write_bytes(LARGE)
    assert "No such file" in terminal.refused("put", "k", tmp_path / "none")
    assert "s a directory" in terminal.refused("put", "k", tmp_path)
    assert "not the hexadecimal id" in terminal.refused("put", "k", source, "--lease", "x")
    assert "lease not found" in terminal.refused("put", "k", source, "--lease", "7b")
    assert "future revision" in terminal.refused("get", "k", "--revision", "1000000")
    terminal.run("put", "k", source)
    assert "No such file" in terminal.refused("get", "k", tmp_path / "none" / "file")
    assert "/dev/full: No space left" in terminal.refused("get", "k", "/dev/full")
    assert Path("/dev/full").is_char_device()
    assert sorted(tmp_path.iterdir()) == [source]


def test_a_file_that_changes_is_not_put(
    terminal: Terminal, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    source = tmp_path / "source"
    source.write_bytes(LARGE)
    terminal.run("put", "k", source)
    chunks = values._chunks

    def disturbed(opened: IO[bytes]) -> Iterator[bytes]:
        for chunk in chunks(opened):
            yield chunk
            source.write_bytes(b"new")

    monkeypatch.setattr(values, "_chunks", disturbed)
    assert "changed while it was read: nothing was put" in terminal.refused("put", "k", source)
    assert terminal.run("get", "k") == LARGE


def test_a_file_that_does_not_know_its_size_is_put(terminal: Terminal) -> None:
    source = Path("/proc/version")
    terminal.run("put", "k", source)
    assert terminal.run("get", "k") == source.read_bytes()


def test_a_reader_that_has_enough(address: str) -> None:
    with plain.Client(address) as client:
        client.put("k", LARGE)
    command = [sys.executable, "-m", "cluster.cli", "get", "k", "--endpoints", address]
    with running(command, cwd=ROOT, stdout=subprocess.PIPE, stderr=subprocess.PIPE) as getting:
        assert getting.stdout is not None
        assert getting.stderr is not None
        assert getting.stdout.read(10) == LARGE[:10]
        getting.stdout.close()
        assert getting.stderr.read() == b""
        assert getting.wait(30) == 1


@pytest.mark.slow
def test_values_can_be_removed_when_there_is_no_space(capfdbinary, tmp_path: Path) -> None:
    source = tmp_path / "source"
    source.write_bytes(LARGE)
    with LocalCluster(1, flags=["--quota-backend-bytes=8000000"]) as cluster:
        terminal = Terminal(capfdbinary, cluster.endpoint("n1"))
        there = f"--endpoints={terminal.address}"
        terminal.run("put", "a", source)
        terminal.run("put", "b", source)
        assert "database space exceeded" in terminal.refused("put", "c", source)
        assert terminal.run("del", "a").startswith(b"deleted at revision ")
        etcdctl(there, "del", "b")
        assert terminal.run("tidy") == b"removed what was left of 1 values\n"
        assert etcdctl(there, "get", "--prefix", "--keys-only", VALUES.decode()) == ""
        assert "NOSPACE" in etcdctl(there, "alarm", "list")
