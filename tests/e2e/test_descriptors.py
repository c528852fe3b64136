"""More clients than there are file descriptors: some are refused, and the node goes on."""

import socket
import subprocess
import time

import pytest

from cluster.spec import lay_out
from tests.compat.endpoints import channel
from tests.e2e.calls import Client
from tests.e2e.serving import CLEAN, ROOT, command, refusal, serve
from tests.e2e.test_plain_http import ask

pytestmark = [pytest.mark.process, pytest.mark.slow]

LIMIT = 600
CLIENTS = 650


def limited(flags: list[str], hard: int) -> list[str]:
    """A node's command line; its soft limit is lower still."""
    return ["sh", "-c", f'ulimit -n {hard}; ulimit -Sn 90; exec "$@"', "sh", *command(flags)]


def test_idle_clients_do_not_take_the_last_descriptors(tmp_path) -> None:
    spec = lay_out(1, system="racos", client_port=0)
    (node,) = spec.nodes
    log = tmp_path / "log"
    # Small segments, so that writes need new files.
    flags = [*spec.node_flags(node, tmp_path / "data"), "--segment-bytes=1000000"]
    with log.open("wb") as file:
        process = subprocess.Popen(limited(flags, LIMIT), cwd=ROOT, env=CLEAN, stderr=file)
    idle = []
    try:
        while "ready to serve" not in log.read_text():
            assert process.poll() is None
            time.sleep(0.02)
        with channel(node.endpoint) as opened:
            client = Client(opened)
            client.put(key=b"a", value=b"b")
            address = "127.0.0.1", node.client_port
            idle += [socket.create_connection(address, timeout=5) for _ in range(CLIENTS)]
            for number in range(20):
                client.put(key=b"%d" % number, value=b"x" * 1_000_000)
        told = [line for line in log.read_text().splitlines() if "server.full" in line]
        assert len(told) == 1
        for each in idle:
            each.close()
        assert ask(node.endpoint, "/health")[0] == 200
        assert process.poll() is None
    finally:
        process.kill()
        process.wait()


def test_too_few_descriptors_are_told(monkeypatch, tmp_path) -> None:
    monkeypatch.setattr("tests.e2e.serving.command", lambda flags, **_: limited(flags, 100))
    told = refusal(serve([f"--data-dir={tmp_path / 'data'}"]))
    assert "the limit of open files is 100, and at least 512 are needed" in told
