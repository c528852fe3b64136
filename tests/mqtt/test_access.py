"""Certificates, users and passwords on both sides, and what is said when they are wrong."""

import base64
import os
from collections.abc import Iterator, Mapping
from hashlib import pbkdf2_hmac
from pathlib import Path
from typing import NamedTuple

import pytest

from cluster import pki
from cluster.spec import free_ports
from cluster.supervisor import LocalCluster
from tests.e2e.backups import etcdctl

from .processes import MOSQUITTO, Bridge, Broker

pytestmark = [
    pytest.mark.process,
    pytest.mark.slow,
    pytest.mark.skipif(MOSQUITTO is None, reason="the small broker has no users"),
]

OPTIONS = ("--prefix=/a/", "--topic=a/{name}", "--subscribe=b/#", "--into=/b/{name}")


class Guarded(NamedTuple):
    broker: Broker
    member: LocalCluster
    options: tuple[str, ...]
    environ: Mapping[str, str]


def _password_line(user: str, password: str) -> str:
    """As mosquitto_passwd writes it."""
    salt = os.urandom(12)
    digest = pbkdf2_hmac("sha512", password.encode(), salt, 101)
    return f"{user}:$7$101${'$'.join(base64.b64encode(part).decode() for part in (salt, digest))}\n"


@pytest.fixture(scope="module")
def guarded(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Guarded]:
    """A broker and a member that want certificates and passwords."""
    directory = tmp_path_factory.mktemp("guarded")
    pki.make(directory / "tls", {"broker": ["127.0.0.1"]}, ["bridge"], days=2)
    authority = pki.paths(directory / "tls", pki.AUTHORITY).cert
    server, client = (pki.paths(directory / "tls", name) for name in ("broker", "bridge"))
    users = directory / "users"
    users.write_text(_password_line("sensor", "s e:c@ret"))
    lines = [
        f"cafile {authority}",
        f"certfile {server.cert}",
        f"keyfile {server.key}",
        "require_certificate true",
        "allow_anonymous false",
        f"password_file {users}",
    ]
    options = (f"--broker-cacert={authority}", f"--broker-cert={client.cert}")
    with (
        Broker(directory / "broker", "mosquitto", lines) as broker,
        LocalCluster(1, tls=True) as member,
    ):
        broker.url = f"mqtts://sensor@127.0.0.1:{broker.port}"
        tls = member.client_tls()
        access = [f"--endpoints={member.endpoints()[0]}"]
        access += [f"--cacert={tls.cacert}", f"--cert={tls.cert}", f"--key={tls.key}"]
        for line in (
            "user add root:top",
            "role add root",
            "user grant-role root root",
            "user add bridge:under",
            "role add bridge",
            "role grant-permission bridge read --prefix=true /a/",
            "role grant-permission bridge readwrite --prefix=true /b/",
            "role grant-permission bridge readwrite --prefix=true racos-mqtt/bridge/",
            "user grant-role bridge bridge",
            "auth enable",
        ):
            etcdctl(*access, *line.split())
        environ = {
            **tls.environ(),
            "ETCDCTL_USER": "bridge:under",
            "RACOS_MQTT_PASSWORD": "s e:c@ret",
        }
        yield Guarded(broker, member, (*options, f"--broker-key={client.key}"), environ)


def _bridge(guarded: Guarded, log: Path, *options: str, **environ: str) -> Bridge:
    given = (*guarded.options, *OPTIONS, *options)
    every = {**guarded.environ, **environ}
    return Bridge(log, guarded.broker, guarded.member.endpoints(), *given, environ=every)


def refusal(bridge: Bridge) -> str:
    """The one line of a bridge that ends at once."""
    assert bridge.wait_end() == 1
    (line,) = bridge.log.read_text().splitlines()
    assert line.startswith("racos: ")
    return line


def test_a_bridge_with_certificates_and_passwords(guarded: Guarded, tmp_path: Path) -> None:
    password = tmp_path / "password"
    password.write_text("s e:c@ret\n")
    file = f"--broker-password-file={password}"
    with _bridge(guarded, tmp_path / "log", file, RACOS_MQTT_PASSWORD="") as bridge:
        bridge.wait_logged("sent all 0 keys")


def test_a_wrong_password_of_the_broker(guarded: Guarded, tmp_path: Path) -> None:
    told = refusal(_bridge(guarded, tmp_path / "log", RACOS_MQTT_PASSWORD="wrong"))
    assert told == f"racos: broker 127.0.0.1:{guarded.broker.port}: Not authorized"


def test_a_wrong_password_of_racos(guarded: Guarded, tmp_path: Path) -> None:
    told = refusal(_bridge(guarded, tmp_path / "log", ETCDCTL_USER="bridge:wrong"))
    assert "authentication failed, invalid user ID or password" in told


def test_a_user_who_may_not(guarded: Guarded, tmp_path: Path) -> None:
    bridge = _bridge(guarded, tmp_path / "log", "--name=other")
    assert bridge.wait_end() == 1
    told = bridge.log.read_text().splitlines()[-1]
    assert told.startswith("racos: etcdserver: permission denied: ")
    assert "racos-mqtt/other/" in told


def test_an_authority_that_did_not_sign(guarded: Guarded, tmp_path: Path) -> None:
    (other, *_) = pki.make(tmp_path / "tls", {}, ["x"], days=2)
    told = refusal(_bridge(guarded, tmp_path / "log", f"--broker-cacert={other.cert}"))
    assert "certificate verify failed" in told


def test_nobody_there(guarded: Guarded, tmp_path: Path) -> None:
    (port,) = free_ports(1)
    nobody = f"127.0.0.1:{port}"
    broker = _bridge(guarded, tmp_path / "one", f"--broker=mqtts://sensor@{nobody}")
    assert refusal(broker) == f"racos: broker {nobody}: Connection refused"
    member = _bridge(guarded, tmp_path / "two", f"--endpoints={nobody}")
    assert refusal(member).startswith(f"racos: no member answers: {nobody}: ")
