"""etcdctl on a Unix socket, with and without TLS."""

import os
import signal
import subprocess
from pathlib import Path

import pytest

from cluster.find import find_program
from cluster.spec import lay_out
from tests.e2e.serving import CLEAN, PATIENCE, refusal, serve, serving

pytestmark = [pytest.mark.process, pytest.mark.slow]


def etcdctl(endpoint: str, *words: str) -> str:
    return subprocess.run(
        [find_program("etcdctl"), f"--endpoints={endpoint}", *words],
        env={**CLEAN, "ETCDCTL_API": "3"},
        capture_output=True,
        text=True,
        timeout=PATIENCE,
        check=True,
    ).stdout


def flags(directory: Path, url: str, *more: str) -> list[str]:
    spec = lay_out(1, system="racos", client_port=0)
    own = [f"--listen-client-urls={url}", f"--advertise-client-urls={url}"]
    return [*spec.node_flags(spec.nodes[0], directory / "n1"), *own, "--log-level=warn", *more]


def test_one_server_at_a_time_is_reached_by_the_file(tmp_path: Path) -> None:
    path = tmp_path / "racos.sock"
    relative = os.path.relpath(path)
    with serving(flags(tmp_path, f"unix://{path}")) as process:
        assert etcdctl(f"unix://{path}", "put", "a", "1") == "OK\n"
        assert etcdctl(f"unix:{relative}", "get", "a") == "a\n1\n"
        assert etcdctl(f"unix://{path}", "member", "list").count(f"unix://{path}") == 1
        told = refusal(serve(flags(tmp_path / "other", f"unix:{path}")))
        assert f"listen unix {path}: bind: address already in use" in told
        process.kill()
        process.wait(PATIENCE)
    assert path.is_socket()  # nobody could remove it
    with serving(flags(tmp_path, f"unix://{path}")) as process:
        assert etcdctl(f"unix://{path}", "get", "a") == "a\n1\n"
        process.send_signal(signal.SIGTERM)
        assert process.wait(PATIENCE) == 0
    assert not path.exists()


def test_with_tls(tmp_path: Path) -> None:
    url = f"unixs://{tmp_path / 'racos.sock'}"
    with serving(flags(tmp_path, url, "--auto-tls")):
        unchecked = ["--insecure-transport=false", "--insecure-skip-tls-verify"]
        assert etcdctl(url, "put", "a", "1", *unchecked) == "OK\n"
    made = {path: path.read_bytes() for path in tmp_path.rglob("*.pem")}
    with serving(flags(tmp_path, url, "--auto-tls")):
        assert etcdctl(url, "get", "a", *unchecked) == "a\n1\n"
    assert len(made) == 2
    assert all(path.read_bytes() == data for path, data in made.items()), "clients may pin it"
