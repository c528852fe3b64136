"""Who supervises a node hears of its state: service managers, probes on an address of their own."""

import socket
import subprocess
import time
import urllib.request
from pathlib import Path
from urllib.error import URLError

import pytest

from cluster.spec import free_ports, lay_out
from cluster.supervisor import LocalCluster
from tests.e2e.serving import CLEAN, PATIENCE, ROOT, command
from tests.e2e.test_plain_http import ask

pytestmark = [pytest.mark.process, pytest.mark.slow]


def test_ready_is_said_when_a_majority_is_there(tmp_path: Path) -> None:
    """Two members of three, the second some time after the first: systemd's Type=notify."""
    spec = lay_out(3, system="racos", client_port=0)
    (metrics,) = free_ports(1)
    address = str(tmp_path / "notify")
    nodes = []
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        manager.bind(address)
        manager.settimeout(PATIENCE)

        def start(number: int, *more: str, **environ: str) -> None:
            node = spec.nodes[number]
            flags = [*spec.node_flags(node, tmp_path / node.name), *more]
            with open(tmp_path / f"{node.name}.log", "wb") as log:
                nodes.append(
                    subprocess.Popen(command(flags), cwd=ROOT, env={**CLEAN, **environ}, stderr=log)
                )

        try:
            start(0, f"--listen-metrics-urls=http://127.0.0.1:{metrics}", NOTIFY_SOCKET=address)
            assert b"waiting for a majority" in manager.recv(4096)
            assert "ready to serve" not in (tmp_path / "n1.log").read_text()
            assert ask(f"127.0.0.1:{metrics}", "/livez")[0] == 200
            assert ask(f"127.0.0.1:{metrics}", "/metrics")[0] == 200
            start(1)
            while b"READY=1" not in (told := manager.recv(4096)).splitlines():
                assert b"EXTEND_TIMEOUT_USEC=" in told
            assert "\nready to serve client requests\n" in (tmp_path / "n1.log").read_text()
            assert ask(f"127.0.0.1:{metrics}", "/health") == (200, '{"health":"true","reason":""}')
            assert ask(f"127.0.0.1:{metrics}", "/readyz/non_learner") == (200, "ok\n")
        finally:
            for node in nodes:
                node.kill()
                node.wait()


def test_a_member_that_starts_beside_a_majority_never_says_that_there_is_none() -> None:
    """An API server of Kubernetes would end its watches, and list everything again."""
    with LocalCluster(3) as cluster:
        insists = {"Grpc-Metadata-hasleader": "true"}
        url = f"http://{cluster.endpoint('n1')}/v3/kv/range"
        request = urllib.request.Request(url, b'{"key": "YQ=="}', insists)
        for _ in range(3):
            cluster.stop("n1")
            cluster.start("n1")
            assert first_answer(request) == 200


def first_answer(request: urllib.request.Request) -> int:
    """Asks from the moment at which the port is open."""
    deadline = time.monotonic() + PATIENCE
    while True:
        try:
            with urllib.request.urlopen(request, timeout=PATIENCE) as answer:
                return answer.status
        except URLError as error:
            if not isinstance(error.reason, ConnectionError) or time.monotonic() > deadline:
                raise
        time.sleep(0.001)
