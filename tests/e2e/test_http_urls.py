"""Flags that say who may ask what on which port, on a running server."""

import http.client
from pathlib import Path

import pytest

from cluster.spec import free_ports, lay_out
from tests.compat.endpoints import channel
from tests.e2e.calls import Client
from tests.e2e.serving import serving

pytestmark = [pytest.mark.process, pytest.mark.slow]


def status(port: int, host: str, path: str = "/health") -> int:
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=10)
    try:
        connection.request("GET", path, headers={"Host": host})
        return connection.getresponse().status
    finally:
        connection.close()


def test_http_on_ports_of_its_own(tmp_path: Path) -> None:
    spec = lay_out(1, system="racos", client_port=0)
    (node,) = spec.nodes
    http_port, metrics_port = free_ports(2)
    flags = [
        *spec.node_flags(node, tmp_path / "n1"),
        f"--listen-client-http-urls=http://127.0.0.1:{http_port}",
        f"--listen-metrics-urls=http://127.0.0.1:{metrics_port}",
        "--host-whitelist=a.example",
    ]
    with serving(flags), channel(node.endpoint) as opened:
        Client(opened).put(key=b"a", value=b"1")
        assert status(node.client_port, "a.example") == 404
        assert status(node.client_port, "a.example", "/racos/revision") == 400  # wants a time
        assert status(node.client_port, "evil.example", "/racos/revision") == 421
        assert status(http_port, "a.example") == 200
        assert status(http_port, "evil.example") == 421
        assert status(metrics_port, "any.example") == 200  # as with etcd
        for port in (http_port, metrics_port):
            assert status(port, "a.example", "//health") == 307
