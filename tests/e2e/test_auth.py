"""A cluster that asks its callers who they are, used with etcdctl and python-etcd3."""

import json
import os
import re
import subprocess
import sys
from collections.abc import Iterator
from http.client import HTTPSConnection
from pathlib import Path

import pytest

from cluster import pki
from cluster.find import find_program
from cluster.stock import EtcdCluster
from cluster.supervisor import LocalCluster
from racos.tls.client import ClientTls
from tests.e2e.backups import etcdctl, member_flags, racos, restore_into
from tests.e2e.serving import CLEAN

pytestmark = [pytest.mark.process, pytest.mark.slow]

ROOT = "--user=root:secret"
ANN = "--user=ann:pencil"
DOCUMENT = (Path(__file__).parents[2] / "docs" / "auth.md").read_text()
SETUP = re.findall(r"^etcdctl (.*)$", DOCUMENT, re.MULTILINE)  # as it is typed


class Asked:
    """etcdctl at one endpoint or another."""

    def __init__(self, endpoints: list[str]) -> None:
        self.endpoints = endpoints

    def tell(self, line: str, at: int = 0) -> str:
        return etcdctl(f"--endpoints={self.endpoints[at]}", *line.split())

    def refusal(self, line: str, at: int = 0) -> str:
        with pytest.raises(AssertionError) as caught:
            self.tell(line, at)
        return str(caught.value)


def set_up(endpoints: list[str]) -> Asked:
    """What the manual says, with two keys there before."""
    asked = Asked(endpoints)
    for line in ("put app/1 one", "put b two", *SETUP):
        asked.tell(line)
    return asked


@pytest.fixture(scope="module")
def own_cluster() -> Iterator[LocalCluster]:
    with LocalCluster(3) as running:
        yield running


@pytest.fixture(scope="module")
def asked(own_cluster: LocalCluster) -> Asked:
    return set_up(own_cluster.endpoints())


def test_every_member_asks_at_once(asked: Asked) -> None:
    for at in range(3):
        assert "user name is empty" in asked.refusal("get app/1", at)
        assert "user name is empty" in asked.refusal("put app/1 x", at)
        assert asked.tell(f"{ANN} get app/1", at) == "app/1\none\n"
        assert "permission denied" in asked.refusal(f"{ANN} get b", at)
        assert "permission denied" in asked.refusal(f"{ANN} put b x", at)
        assert "permission denied" in asked.refusal(f"{ANN} snapshot save /dev/null", at)
        assert asked.tell(f"{ROOT} get b", at) == "b\ntwo\n"


def test_what_is_changed_at_one_member_counts_at_the_others(asked: Asked) -> None:
    for round_ in range(5):
        asked.tell(f"{ROOT} role grant-permission app read b")
        assert asked.tell(f"{ANN} get b", 1 + round_ % 2) == "b\ntwo\n"
        asked.tell(f"{ROOT} role revoke-permission app b")
        assert "permission denied" in asked.refusal(f"{ANN} get b", 1 + round_ % 2)


def test_it_asks_after_a_restart_and_a_crash(own_cluster: LocalCluster, asked: Asked) -> None:
    own_cluster.kill("n2")
    own_cluster.stop("n3")
    for name in ("n2", "n3"):
        own_cluster.start(name)
    own_cluster.wait_ready(30)
    for at in range(3):
        assert "user name is empty" in asked.refusal("get app/1", at)
        assert asked.tell(f"{ANN} get app/1", at) == "app/1\none\n"


def test_backups_keep_users_both_ways(asked: Asked, tmp_path: Path) -> None:
    """From Racos into a stock etcd, and from there into another Racos."""
    first, second = tmp_path / "racos.db", tmp_path / "etcd.db"
    told = racos("snapshot", "save", str(first), "--endpoint", asked.endpoints[0])
    assert "user name is empty" in told.err
    for user in (("--user=root:secret",), ("--user=root", "--password=secret")):
        flags = ("--endpoint", asked.endpoints[0], *user)
        assert racos("snapshot", "save", str(first), *flags).code == 0
    etcd = EtcdCluster(1, flags=("--unsafe-no-fsync", "--log-level=error"))
    (node,) = etcd.spec.nodes
    etcdctl("snapshot", "restore", str(first), *member_flags(etcd, node))
    with etcd:
        check(Asked(etcd.endpoints()))
        etcdctl(f"--endpoints={etcd.endpoints()[0]}", ROOT, "snapshot", "save", str(second))
    new = LocalCluster(3)
    restore_into(new, second)
    with new:
        check(Asked(new.endpoints()))


def check(asked: Asked) -> None:
    assert "user name is empty" in asked.refusal("get app/1")
    assert asked.tell(f"{ANN} get app/1") == "app/1\none\n"
    assert "permission denied" in asked.refusal(f"{ANN} get b")
    assert asked.tell(f"{ROOT} user list") == "ann\nroot\n"


def test_web_tokens_and_the_end_of_asking(tmp_path: Path) -> None:
    secret = tmp_path / "secret"
    secret.write_bytes(os.urandom(64))
    option = f"--auth-token=jwt,sign-method=HS256,priv-key={secret},ttl=1m"
    with LocalCluster(3, flags=(option, "--bcrypt-cost=4")) as cluster:
        asked = set_up(cluster.endpoints())
        check(asked)
        status = f"{ROOT} auth status"
        before = asked.tell(status)
        assert before.startswith("Authentication Status: true")
        cluster.stop("n2")
        cluster.start("n2")
        cluster.wait_ready(30)
        assert asked.tell(status, 1) == before  # with the revision that tokens name
        asked.tell(f"{ROOT} auth disable")
        for at in range(3):  # who still says who it is may do everything, like everybody else
            assert asked.tell(f"{ANN} put b {at}", at) == "OK\n"
            assert asked.tell("get b", at) == f"b\n{at}\n"


@pytest.fixture(scope="module")
def under_tls() -> Iterator[LocalCluster]:
    """With a user tim, who has a certificate and no password."""
    with LocalCluster(1, tls=True) as running:
        folder = Path(running.client_tls().cert).parent
        pki.make(folder, {}, ["tim"], days=1)
        more = ("user add tim --no-password", "user grant-role tim app", "put app/1 one")
        for line in (*SETUP[:-2], *more, "auth enable"):
            done = certified(running, line)
            assert done.returncode == 0, done.stderr
        yield running


def certified(cluster: LocalCluster, line: str, name: str = "") -> subprocess.CompletedProcess[str]:
    """etcdctl with the certificate of that name, or that of the cluster's owner."""
    tls = cluster.client_tls()
    if name:
        own = pki.paths(Path(tls.cert).parent, name)
        tls = ClientTls(tls.cacert, str(own.cert), str(own.key))
    environ = {**CLEAN, **tls.environ(), "ETCDCTL_API": "3"}
    command = [find_program("etcdctl"), f"--endpoints={cluster.endpoints()[0]}", *line.split()]
    return subprocess.run(
        command, env=environ, capture_output=True, text=True, timeout=30, check=False
    )


def test_a_certificate_says_who_calls(under_tls: LocalCluster) -> None:
    assert certified(under_tls, "get app/1", "tim").stdout == "app/1\none\n"
    assert "permission denied" in certified(under_tls, "get b", "tim").stderr
    assert certified(under_tls, f"{ROOT} get b", "tim").returncode == 0


def test_a_certificate_does_not_say_who_calls_with_json(under_tls: LocalCluster) -> None:
    own = pki.paths(Path(under_tls.client_tls().cert).parent, "tim")
    tls = ClientTls(under_tls.client_tls().cacert, str(own.cert), str(own.key))
    port = int(under_tls.endpoints()[0].rpartition(":")[2])
    connection = HTTPSConnection("127.0.0.1", port, timeout=10, context=tls.context())

    def ask(path: str, body: str, token: str = "") -> tuple[int, dict[str, str]]:
        connection.request("POST", f"/v3/{path}", body, {"Authorization": token} if token else {})
        answer = connection.getresponse()
        return answer.status, json.loads(answer.read())

    status, refusal = ask("kv/range", '{"key": "YXBwLzE="}')
    assert (status, refusal["error"]) == (400, "etcdserver: user name is empty")
    _, answer = ask("auth/authenticate", '{"name": "root", "password": "secret"}')
    assert ask("kv/range", '{"key": "YXBwLzE="}', answer["token"])[1]["count"] == "1"

    def places(key: str, token: str = "") -> tuple[int, str | None]:
        headers = {"Authorization": token} if token else {}
        connection.request("GET", f"/console/places?key={key.encode().hex()}", headers=headers)
        answer = connection.getresponse()
        return answer.status, json.loads(answer.read()).get("message")

    assert places("app/1") == (400, "etcdserver: user name is empty")
    assert places("app/1", answer["token"]) == (200, None)
    assert places("app/1", "wrong") == (401, "etcdserver: invalid auth token")
    _, answer = ask("auth/authenticate", '{"name": "ann", "password": "pencil"}')
    assert places("app/1", answer["token"]) == (200, None)
    assert places("b", answer["token"]) == (403, "etcdserver: permission denied")
    connection.close()


def test_python_etcd3_logs_in(under_tls: LocalCluster) -> None:
    program = Path(__file__).with_name("python_etcd3_auth.py")
    tls, port = under_tls.client_tls(), under_tls.endpoints()[0].rpartition(":")[2]
    done = subprocess.run(
        [sys.executable, str(program), port, tls.cacert, tls.key, tls.cert],
        env=os.environ | {"PROTOCOL_BUFFERS_PYTHON_IMPLEMENTATION": "python"},
        capture_output=True,
        text=True,
        timeout=60,
        check=False,
    )
    assert done.stdout == "done\n", done.stdout + done.stderr
