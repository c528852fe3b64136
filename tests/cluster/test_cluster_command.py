"""`racos cluster` and `racos-etcd` with the real server, as a person uses them."""

import os
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from cluster.etcd_cli import ETCD_VERSION
from cluster.find import find_program
from cluster.members import add, ask
from cluster.spec import ClusterError, free_ports
from cluster.supervisor import LocalCluster
from tests.cluster.standin import free_base_port
from tests.mqtt.processes import wait_until
from tests.processes import needs_another_user, running

pytestmark = [pytest.mark.process, pytest.mark.slow]

ROOT = Path(__file__).parents[2]
TIMEOUT = 60.0  # seconds for any one command
ENVIRON = {name: text for name, text in os.environ.items() if not name.startswith("ETCD")} | {
    "ETCDCTL_API": "3"
}


def racos(*words: str, code: int = 0, user: int | None = None) -> str:
    """stdout of a racos command that ends with `code`; of a failing one its stderr. `user`: who
    runs it."""
    done = subprocess.run(
        [sys.executable, "-m", "cluster.cli", *words],
        cwd=ROOT,
        env=ENVIRON,
        capture_output=True,
        text=True,
        timeout=TIMEOUT,
        check=False,
        user=user,
    )
    assert done.returncode == code, done.stderr
    assert "Traceback" not in done.stderr
    return done.stderr if code else done.stdout


def etcdctl(endpoint: str, *words: str) -> str:
    return subprocess.run(
        [find_program("etcdctl"), f"--endpoints={endpoint}", *words],
        env=ENVIRON,
        capture_output=True,
        text=True,
        timeout=TIMEOUT,
        check=True,
    ).stdout


@pytest.fixture(scope="module")
def data_dir(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    """A running cluster of three, made by `racos cluster up`."""
    directory = tmp_path_factory.mktemp("racos") / "cluster"
    port = str(free_base_port(3))
    shown = racos("cluster", "up", "--detach", "--data-dir", str(directory), "--client-port", port)
    assert shown.startswith(f"export ETCDCTL_ENDPOINTS=127.0.0.1:{port},")
    yield directory
    LocalCluster.open(directory).stop_all()


def test_every_node_takes_writes_and_answers(data_dir: Path) -> None:
    endpoints = LocalCluster.open(data_dir).endpoints()
    status = racos("cluster", "status", "--data-dir", str(data_dir))
    assert status.count(" yes ") == 2 * 3  # all are ready, and have a vote
    for writer in endpoints:
        assert etcdctl(writer, "put", "who", writer) == "OK\n"
        for reader in endpoints:
            assert etcdctl(reader, "get", "who") == f"who\n{writer}\n"


def test_the_demonstration_runs(data_dir: Path) -> None:
    shown = racos("cluster", "demo", "--data-dir", str(data_dir))
    assert "1048576 bytes, sha256 " in shown
    assert "the watch: PUT hello-" in shown
    assert "export ETCDCTL_ENDPOINTS=" in shown


def test_a_killed_node_changes_nothing_and_comes_back(data_dir: Path) -> None:
    first, second, third = LocalCluster.open(data_dir).endpoints()
    assert "n3 killed" in racos("cluster", "kill", "n3", "--data-dir", str(data_dir))
    assert etcdctl(first, "put", "while", "n3 was away") == "OK\n"
    assert etcdctl(second, "get", "while") == "while\nn3 was away\n"
    assert "n3 started" in racos("cluster", "start", "n3", "--data-dir", str(data_dir))
    assert etcdctl(third, "get", "while") == "while\nn3 was away\n"


def test_a_dead_node_is_replaced_by_a_new_member(data_dir: Path) -> None:
    directory = ("--data-dir", str(data_dir))
    first, _, third = LocalCluster.open(data_dir).endpoints()
    before = etcdctl(first, "member", "list")
    assert "n3 runs: kill or stop it first" in racos("cluster", "replace", "n3", *directory, code=1)
    racos("cluster", "kill", "n3", *directory)
    assert "n3 is a new member" in racos("cluster", "replace", "n3", *directory)
    assert etcdctl(third, "put", "from", "the new one") == "OK\n"
    after = etcdctl(first, "member", "list")
    assert len(set(before.splitlines()) & set(after.splitlines())) == 2
    assert racos("cluster", "status", *directory).count(" yes ") == 2 * 3


def test_a_paused_node_goes_on(data_dir: Path) -> None:
    first, second, _ = LocalCluster.open(data_dir).endpoints()
    racos("cluster", "pause", "n2", "--data-dir", str(data_dir))
    assert etcdctl(first, "put", "asleep", "n2") == "OK\n"
    racos("cluster", "resume", "n2", "--data-dir", str(data_dir))
    assert etcdctl(second, "get", "asleep") == "asleep\nn2\n"


def test_data_is_there_after_down_and_up(data_dir: Path) -> None:
    cluster = LocalCluster.open(data_dir)
    etcdctl(cluster.endpoints()[0], "put", "lasting", "yes")
    assert "3 nodes stopped" in racos("cluster", "down", "--data-dir", str(data_dir))
    port = str(cluster.spec.nodes[0].client_port)
    racos("cluster", "up", "--detach", "--data-dir", str(data_dir), "--client-port", port)
    for endpoint in cluster.endpoints():
        assert etcdctl(endpoint, "get", "lasting") == "lasting\nyes\n"


def test_a_second_server_on_the_same_addresses_is_refused(data_dir: Path, tmp_path: Path) -> None:
    node = LocalCluster.open(data_dir).spec.nodes[0]
    url = f"http://{node.endpoint}"
    told = racos(
        "serve",
        f"--data-dir={tmp_path / 'other'}",
        f"--listen-client-urls={url}",
        f"--advertise-client-urls={url}",
        f"--listen-peer-urls={node.peer_url}",
        f"--initial-advertise-peer-urls={node.peer_url}",
        code=1,
    )
    assert str(node.client_port) in told or str(node.peer_port) in told


def test_all_members_move_at_once_and_one_is_not_told(data_dir: Path) -> None:
    cluster = LocalCluster.open(data_dir)
    etcdctl(cluster.endpoints()[0], "put", "moved", "yes")
    cluster.stop_all()
    old = [node.peer_url for node in cluster.spec.nodes]
    new = [f"http://127.0.0.1:{port}" for port in free_ports(3)]
    initial = ",".join(f"n{i + 1}={url}" for i, url in enumerate(new))
    stale = ",".join(f"n{i + 1}={url}/" for i, url in enumerate(old))
    told = (initial, initial, stale)
    nodes = []
    try:
        for node, url, members in zip(cluster.spec.nodes, new, told, strict=True):
            clients = f"http://{node.endpoint}"
            command = [
                *(sys.executable, "-m", "cluster.cli", "serve", f"--name={node.name}"),
                f"--data-dir={cluster.data_path(node.name)}",
                f"--listen-client-urls={clients}",
                f"--advertise-client-urls={clients}",
                f"--listen-peer-urls={url}",
                f"--initial-advertise-peer-urls={url}",
                "--initial-cluster-token=another",
                f"--initial-cluster={members}",
            ]
            nodes.append(subprocess.Popen(command, cwd=ROOT, env=ENVIRON, stderr=subprocess.PIPE))
        until = time.monotonic() + TIMEOUT
        while not all(map(cluster.is_ready, cluster.names)):
            assert time.monotonic() < until
            time.sleep(0.05)
        for endpoint in cluster.endpoints():
            assert etcdctl(endpoint, "get", "moved") == "moved\nyes\n"
            assert all(url in etcdctl(endpoint, "member", "list") for url in new)
    finally:
        for process in nodes:
            process.kill()
            process.communicate()


def test_racos_etcd_tells_when_it_is_ready_and_stops_in_order(tmp_path: Path) -> None:
    client, peer = free_ports(2)
    command = [
        *(sys.executable, "-m", "cluster.etcd_cli", f"--data-dir={tmp_path / 'data'}"),
        f"--listen-client-urls=http://127.0.0.1:{client}",
        f"--advertise-client-urls=http://127.0.0.1:{client}",
        f"--listen-peer-urls=http://127.0.0.1:{peer}",
        f"--initial-advertise-peer-urls=http://127.0.0.1:{peer}",
    ]
    with running(command, cwd=ROOT, env=ENVIRON, stderr=subprocess.PIPE, text=True) as server:
        assert server.stderr is not None
        while "ready to serve client requests" not in (line := server.stderr.readline()):
            assert line, "the server ended without being ready"
        assert etcdctl(f"127.0.0.1:{client}", "put", "a", "b") == "OK\n"
        server.send_signal(signal.SIGTERM)
        assert server.wait(TIMEOUT) == 0


def test_both_versions_of_etcd_that_we_tell_are_one() -> None:
    from etcdshim.api.maintenance import VERSION

    assert VERSION == ETCD_VERSION


@needs_another_user
def test_what_root_removes_stays_the_owners() -> None:
    owner = 65534
    with tempfile.TemporaryDirectory() as name:
        os.chmod(name, 0o755)
        os.chown(name, owner, owner)
        place = Path(name) / "cluster"
        where = ("--data-dir", str(place))
        racos(
            "cluster", "up", "--detach", "--client-port", str(free_base_port(3)), *where, user=owner
        )
        try:
            racos("cluster", "remove", "n3", *where)
            assert {path.stat().st_uid for path in place.rglob("*")} == {owner}
        finally:
            LocalCluster.open(place).stop_all()


def test_a_cluster_with_users_and_a_node_without_a_vote(tmp_path: Path, monkeypatch) -> None:
    where = f"--data-dir={tmp_path / 'cluster'}"
    monkeypatch.setitem(ENVIRON, "ETCDCTL_USER", "root")
    monkeypatch.setitem(ENVIRON, "ETCDCTL_PASSWORD", "secret")
    racos("cluster", "up", "--detach", "--nodes=1", "--client-port=0", where)
    try:
        cluster = LocalCluster.open(tmp_path / "cluster")
        racos("snapshot", "save", str(tmp_path / "backup"), "--endpoint", cluster.endpoint("n1"))
        for line in ("user add root:secret", "user grant-role root root", "auth enable"):
            etcdctl(cluster.endpoint("n1"), *line.split())
        racos("cluster", "add", "1", where)
        log = tmp_path / "cluster" / "n2.log"
        wait_until(lambda: "ready to serve client requests" in log.read_text(), "the learner")
        racos("cluster", "down", where)
        racos("cluster", "up", "--detach", where)
        assert "from the first node" in racos("cluster", "demo", where)
        racos("cluster", "add", "1", where)
        cluster = LocalCluster.open(tmp_path / "cluster")
        assert all(map(cluster.is_ready, cluster.names))
    finally:
        racos("cluster", "down", where)


def test_an_addition_whose_answer_was_lost_is_finished_by_the_next(monkeypatch) -> None:
    def unanswered(*arguments):
        ask(*arguments)
        raise ClusterError("Socket closed")

    with LocalCluster(1) as cluster:
        monkeypatch.setattr("cluster.members.ask", unanswered)
        with pytest.raises(ClusterError, match="Socket closed"):
            add(cluster, 1, TIMEOUT)
        monkeypatch.undo()
        assert add(cluster, 1, TIMEOUT) == ["n2"]
        assert len(etcdctl(cluster.endpoint("n1"), "member", "list").splitlines()) == 2


def test_a_member_that_has_run_is_not_taken_for_such_an_addition(monkeypatch) -> None:
    with LocalCluster(1) as cluster:
        taken = cluster.peer_url("n1")
        monkeypatch.setattr(cluster, "peer_url", lambda _name: taken)
        with pytest.raises(ClusterError, match="already exist"):
            add(cluster, 1, 1.0)
        assert cluster.names == ("n1",)


def test_members_that_were_given_no_code_know_that_of_their_values(tmp_path: Path) -> None:
    value = tmp_path / "value"
    value.write_text("0123456789" * 10_000)
    with LocalCluster(3, flags=["--data-fragments=1"]) as cluster:
        there = f"--endpoints={cluster.endpoint('n1')}"
        racos("put", "k", str(value), there)
        cluster.stop_all()
        cluster.spec = replace(cluster.spec, flags=())
        cluster.start_all()
        cluster.wait_ready()
        assert racos("get", "k", there) == value.read_text()
