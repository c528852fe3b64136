"""A cluster with TLS everywhere: real nodes, etcdctl with certificates, rotation under load."""

import asyncio
import http.client
import os
import re
import ssl
import subprocess
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from threading import Event

import grpc
import pytest

from cluster import members, pki
from cluster.commands import run
from cluster.find import find_program
from cluster.supervisor import LocalCluster
from etcdshim.pb import rpc_pb2, rpc_pb2_grpc
from racos.client.plain import Client
from racos.tls.client import ClientTls
from racos.tls.credentials import Credentials
from racos.tls.settings import TlsSettings
from racos.transport.asking import ask
from racos.transport.handshake import Refused
from tests.e2e.serving import CLEAN, refusal, serve
from tests.tls.pki import Pki

pytestmark = [pytest.mark.process, pytest.mark.slow]

CALLERS = 4


@pytest.fixture(scope="module")
def cluster() -> Iterator[LocalCluster]:
    with LocalCluster(3, tls=True) as running:
        yield running


def etcdctl(cluster: LocalCluster, *words: str, tls: ClientTls | None = None) -> str:
    """What it prints, errors included."""
    tls = cluster.client_tls() if tls is None else tls
    environ = {**CLEAN, **tls.environ(), "ETCDCTL_API": "3"}
    done = subprocess.run(
        [find_program("etcdctl"), f"--endpoints={','.join(cluster.endpoints())}", *words],
        env=environ, capture_output=True, text=True, timeout=30, check=False,
    )  # fmt: skip
    return done.stdout + done.stderr


def test_etcdctl_works_with_its_certificate_and_three_endpoints(cluster: LocalCluster) -> None:
    assert all(endpoint.startswith("https://") for endpoint in cluster.endpoints())
    assert etcdctl(cluster, "put", "a", "1") == "OK\n"
    assert etcdctl(cluster, "get", "a") == "a\n1\n"
    assert etcdctl(cluster, "endpoint", "health").count("is healthy") == 3
    members = etcdctl(cluster, "member", "list")
    assert members.count("https://") == 6


def test_without_a_certificate_nobody_comes_in(cluster: LocalCluster) -> None:
    stranger = ClientTls(cluster.client_tls().cacert)
    told = etcdctl(cluster, "--command-timeout=2s", "put", "a", "2", tls=stranger)
    assert "OK" not in told
    assert etcdctl(cluster, "get", "a", "--print-value-only") != "2\n"
    log = cluster.log_path("n1").read_text()
    assert log.count("client.refused from=127.0.0.1 client shows no certificate") == 1


@pytest.mark.parametrize("protocols", [None, ["http/1.1"]], ids=["no ALPN", "HTTP/1.1"])
@pytest.mark.parametrize("path", ["/health", "/metrics", "/version"])
def test_plain_http_paths_are_there(
    cluster: LocalCluster, path: str, protocols: list[str] | None
) -> None:
    context = cluster.client_tls().context()
    if protocols:
        context.set_alpn_protocols(protocols)
    port = cluster.spec.nodes[0].client_port
    connection = http.client.HTTPSConnection("127.0.0.1", port, timeout=10, context=context)
    connection.request("GET", path)
    assert connection.getresponse().status == 200
    connection.close()


def test_certificates_are_replaced_under_load_and_no_call_fails(cluster: LocalCluster) -> None:
    directory = cluster.directory / "tls"
    before = {node.name: _serial(cluster, node.client_port) for node in cluster.spec.nodes}
    stop = Event()
    with ThreadPoolExecutor(CALLERS) as pool:
        callers = [pool.submit(_call, cluster, number, stop) for number in range(CALLERS)]
        for _ in range(3):
            hosts = dict.fromkeys(cluster.names, ("127.0.0.1", "localhost"))
            pki.make(directory, hosts, [], days=1, replace=True)
            stop.wait(0.7)
        stop.set()
        calls = [caller.result() for caller in callers]  # which raises what a call has raised
    assert min(calls) > 5
    for node in cluster.spec.nodes:
        assert _serial(cluster, node.client_port) != before[node.name]
        log = cluster.log_path(node.name).read_text()
        assert re.search(r"tls\.replaced for=clients file=.* valid_until=", log)
        assert log.count("peer.down") == 0


def test_a_restarted_member_finds_the_others_with_its_new_certificate(
    cluster: LocalCluster,
) -> None:
    cluster.kill("n2")
    assert etcdctl(cluster, "put", "b", "1") == "OK\n"
    cluster.start("n2")
    cluster.wait_ready(names=["n2"])
    assert "peer.rejected" not in cluster.log_path("n1").read_text()


def test_the_commands_take_files_as_people_save_them(
    cluster: LocalCluster, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """Certificate and key in one file, with Windows line ends, marks, and text around."""
    known = cluster.client_tls()
    authorities, own = tmp_path / "ca.pem", tmp_path / "own.pem"
    both = Path(known.key).read_text() + Path(known.cert).read_text()
    own.write_bytes(f"Bag Attributes\n{both}".replace("\n", "\r\n").encode("utf-8-sig"))
    authorities.write_bytes(Path(known.cacert).read_text().encode("utf-16"))
    backup, endpoint = tmp_path / "backup", cluster.endpoints()[0]
    certs = [f"--cacert={authorities}", f"--cert={own}"]
    assert run(["snapshot", "save", str(backup), f"--endpoint={endpoint}", *certs]) == 0
    assert run(["top", f"--endpoints={endpoint}", "--interval=0.1", "--output=json", *certs]) == 0
    assert capsys.readouterr().out.count('"state": "ok"') == 3
    with Client(endpoint, tls=ClientTls(str(authorities), str(own))) as client:
        client.put("saved", "as it is")


def _call(cluster: LocalCluster, number: int, stop: Event) -> int:
    """Put over connections that live for some calls; how many there were."""
    tls = cluster.client_tls()
    files = (Path(path).read_bytes() for path in (tls.cacert, tls.key, tls.cert))
    credentials = grpc.ssl_channel_credentials(*files)
    options = [("grpc.use_local_subchannel_pool", 1)]  # a connection for each channel
    calls = 0
    while not stop.is_set():
        place = cluster.endpoints()[calls % 3].removeprefix("https://")
        with grpc.secure_channel(place, credentials, options) as channel:
            stub = rpc_pb2_grpc.KVStub(channel)
            for _ in range(5):
                request = rpc_pb2.PutRequest(key=b"load%d" % number, value=b"%d" % calls)
                stub.Put(request, timeout=10)
                calls += 1
    return calls


def _serial(cluster: LocalCluster, port: int) -> str:
    context = cluster.client_tls().context()
    connection = http.client.HTTPSConnection("127.0.0.1", port, timeout=10, context=context)
    connection.connect()
    assert isinstance(connection.sock, ssl.SSLSocket)
    shown = connection.sock.getpeercert()
    connection.close()
    assert shown
    return str(shown["serialNumber"])


def test_a_local_cluster_grows_and_takes_no_client_for_a_member(capsys) -> None:
    with LocalCluster(1, tls=True) as own:
        assert members.add(own, 2, 30) == ["n2", "n3"]
        assert run(["cluster", "status", f"--data-dir={own.directory}"]) == 0
        assert f" {own.endpoint('n3')} " in capsys.readouterr().out
        client = own.client_tls()
        shown = TlsSettings(client.cert, client.key, trusted_ca_file=client.cacert)
        asking = ask(own.peer_url("n1"), [own.peer_url("n2")], Credentials(shown, "peers"))
        with pytest.raises(Refused, match="for none of the hosts of --peer-cert-allowed-hostname"):
            asyncio.run(asking)


def test_a_start_with_files_that_cannot_be_used_names_them(tmp_path: Path) -> None:
    made = Pki(tmp_path / "pki")
    cert, key = made.issue("n1")
    _, other = made.issue("n2")
    url = "https://127.0.0.1:1"
    asked = (f"--listen-client-urls={url}", f"--advertise-client-urls={url}")
    for files, told in (
        ((f"{tmp_path}/none.crt", key), "none.crt: no such file or directory"),
        ((cert, other), "n2.key: this key does not belong to the certificate in"),
        ((key, cert), "n1.key: holds no certificate, but: private key"),
    ):
        flags = (f"--data-dir={tmp_path}/data", f"--cert-file={files[0]}", f"--key-file={files[1]}")
        assert told in refusal(serve([*flags, *asked]))
        assert not os.path.exists(tmp_path / "data")
