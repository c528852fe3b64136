"""How a node ends when it is told to, and what it does with bytes that are no request."""

import os
import random
import resource
import shutil
import signal
import socket
import subprocess
import time
from pathlib import Path

import grpc
import pytest

from cluster.spec import free_ports, lay_out
from cluster.supervisor import LocalCluster, State
from etcdshim.pb import rpc_pb2 as pb
from etcdshim.server import FINISH_SECONDS
from tests.compat.endpoints import channel
from tests.e2e.calls import Client, Watch
from tests.e2e.serving import CLEAN, ROOT, command, serving
from tests.mqtt.processes import wait_until
from tests.processes import running
from tests.timing import assert_time

pytestmark = [pytest.mark.process, pytest.mark.slow]

STOP_SECONDS_MAX = 2.0
PATIENCE = 20.0  # seconds
PUTS_BEGUN = (
    'grpc_server_started_total{grpc_method="Put",grpc_service="etcdserverpb.KV",grpc_type="unary"}'
)

TLS_HELLO = b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03" + bytes(200)
HTTP2 = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGINT], ids=lambda each: each.name)
def test_an_open_watch_does_not_hold_up_the_end(tmp_path: Path, number: signal.Signals) -> None:
    spec = lay_out(1, system="racos", client_port=0)
    flags = spec.node_flags(spec.nodes[0], tmp_path / "n1")
    with serving(flags) as process, channel(spec.nodes[0].endpoint) as opened:
        Client(opened).put(key=b"a", value=b"b")
        with Watch(Client(opened), b"a/", 0):
            process.send_signal(number)
            began = time.monotonic()
            assert process.wait(PATIENCE) == 0
            assert_time(time.monotonic() - began, STOP_SECONDS_MAX, "until it had stopped, s")


@pytest.mark.parametrize("has_quorum", [True, False])
def test_a_write_under_way_is_carried_out_before_the_end_if_it_can_be(has_quorum: bool) -> None:
    """Or a restart that was planned would leave clients with unknown outcomes."""
    with LocalCluster(3) as cluster, channel(cluster.endpoint("n1")) as opened:
        client = Client(opened)
        client.put(key=b"a", value=b"1")
        cluster.pause("n2")
        cluster.pause("n3")
        request = pb.PutRequest(key=b"a", value=b"2").SerializeToString()
        put = opened.unary_unary("/etcdserverpb.KV/Put").future(request, timeout=PATIENCE)
        wait_until(lambda: cluster.figure("n1", PUTS_BEGUN) == 2, "the put at the member")
        began = time.monotonic()
        os.kill(cluster.pid("n1"), signal.SIGTERM)
        wait_until(lambda: cluster.figure("n1", PUTS_BEGUN) is None, "the end of its listening")
        if has_quorum:
            cluster.resume("n2")
        failure = put.exception()
        answered = time.monotonic() - began
        wait_until(lambda: cluster.state("n1") is State.GONE, "its end")
        took = time.monotonic() - began
        cluster.resume("n2")
        cluster.resume("n3")
    if has_quorum:  # after so long it is right to give the write up
        assert_time(answered, FINISH_SECONDS, "until the write was answered, s")
    assert (failure and failure.details()) == (None if has_quorum else "etcdserver: server stopped")
    assert_time(took, STOP_SECONDS_MAX, "until it had stopped, s")


def test_without_standard_streams_no_file_takes_their_place(tmp_path: Path) -> None:
    spec = lay_out(1, system="racos", client_port=0)
    words = command(spec.node_flags(spec.nodes[0], tmp_path / "n1"))
    with running(["sh", "-c", 'exec "$@" <&- >&- 2>&-', "sh", *words], cwd=ROOT) as process:
        try:
            wait_until((tmp_path / "n1" / "index").exists, "its files")
            assert {os.readlink(f"/proc/{process.pid}/fd/{fd}") for fd in range(3)} == {os.devnull}
        finally:
            process.terminate()
        assert process.wait(PATIENCE) == 0


def test_an_index_that_cannot_be_closed_is_told_in_a_line(tmp_path: Path) -> None:
    spec = lay_out(1, system="racos", client_port=0)
    with serving(spec.node_flags(spec.nodes[0], tmp_path / "n1")) as process:
        (tmp_path / "n1").rename(tmp_path / "moved")
        process.terminate()
        told = process.stderr.read()
        assert process.wait(PATIENCE) == 1
    assert "Traceback" not in told
    assert "index cannot be closed" in told.splitlines()[-1]


def test_the_first_process_of_a_container_can_be_ended_before_it_serves(tmp_path: Path) -> None:
    """The kernel does not end such a one by a signal for which it has no handler."""
    alone = [shutil.which("unshare") or "false", "--pid", "--fork", "--kill-child"]
    if subprocess.run([*alone, "true"], stderr=subprocess.DEVNULL, check=False).returncode:
        pytest.skip("process namespaces are not permitted")
    with socket.create_server(("127.0.0.1", 0)) as silent:
        other = f"http://127.0.0.1:{silent.getsockname()[1]}"
        own = f"http://127.0.0.1:{free_ports(1)[0]}"
        flags = [
            f"--data-dir={tmp_path}/n2",
            "--name=n2",
            "--initial-cluster-state=existing",
            f"--initial-cluster=n1={other},n2={own}",
            f"--initial-advertise-peer-urls={own}",
        ]
        with running(
            [*alone, *command(flags)], cwd=ROOT, env=CLEAN, stderr=subprocess.PIPE, text=True
        ) as process:
            assert process.stderr is not None
            assert "server.start" in process.stderr.readline()
            silent.accept()[0].close()  # it asks who the members are
            children = Path(f"/proc/{process.pid}/task/{process.pid}/children").read_text()
            os.kill(int(children), signal.SIGTERM)
            assert process.wait(PATIENCE) == 128 + signal.SIGTERM


def _put_until_refused(client: Client, value: bytes) -> int:
    for number in range(100):
        try:
            client.put(key=b"k%d" % number, value=value)
        except grpc.RpcError:
            return number
    raise AssertionError("nothing was refused")


def test_a_log_that_cannot_be_written_ends_the_node_in_one_line_and_loses_nothing(
    tmp_path: Path,
) -> None:
    spec = lay_out(1, system="racos", client_port=0)
    flags = spec.node_flags(spec.nodes[0], tmp_path / "n1")
    value = random.Random(1).randbytes(300_000)
    with serving(flags) as process, channel(spec.nodes[0].endpoint) as opened:
        # As with a full disk, the kernel refuses to let the file grow.
        resource.prlimit(process.pid, resource.RLIMIT_FSIZE, (2 << 20, 2 << 20))
        acknowledged = _put_until_refused(Client(opened), value)
        assert process.wait(PATIENCE) == 70
        assert process.stderr is not None
        told = process.stderr.read()
    assert "Traceback" not in told
    assert "stopped: the log cannot be written: File too large" in told
    assert 2 < acknowledged < 10
    with serving(flags), channel(spec.nodes[0].endpoint) as opened:
        for number in range(acknowledged):
            assert Client(opened).range(key=b"k%d" % number).kvs[0].value == value


@pytest.mark.parametrize(
    "junk",
    [TLS_HELLO, b"junk\r\n\r\n", HTTP2 + b"\xff" * 100, HTTP2, b"GET /health HTTP/1.1\r\n", b"\0"],
    ids=["TLS", "words", "bad frames", "half a handshake", "half a request", "zero"],
)
def test_junk_on_the_ports_harms_nobody(cluster: LocalCluster, junk: bytes) -> None:
    node = cluster.spec.nodes[0]
    with (
        socket.create_connection(("127.0.0.1", node.client_port), PATIENCE) as client,
        socket.create_connection(("127.0.0.1", node.peer_port), PATIENCE) as peer,
        channel(node.endpoint) as opened,
    ):
        client.sendall(junk)
        peer.sendall(junk)
        Client(opened).put(key=b"junk", value=junk)
        assert Client(opened).range(key=b"junk").kvs[0].value == junk
        assert cluster.is_ready(node.name)
