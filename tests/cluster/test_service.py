"""`racos service`: the files it writes are what systemd takes, and start a member."""

import os
import re
import shlex
import shutil
import socket
import subprocess
from pathlib import Path

import pytest

from cluster.commands import run
from cluster.spec import free_ports

SETTINGS, UNIT = Path("etc/racos/racos.env"), Path("etc/systemd/system/racos.service")


def service(capsys: pytest.CaptureFixture[str], root: Path, *words: str, code: int = 0) -> str:
    action, *rest = words
    assert run(["service", action, f"--root={root}", *rest]) == code
    captured = capsys.readouterr()
    return captured.err if code else captured.out


def test_flags_become_settings_that_stay(
    capsys: pytest.CaptureFixture[str], tmp_path: Path
) -> None:
    told = service(capsys, tmp_path, "install", "--user=me", "--name", r'a "\$b')
    assert told.splitlines()[-1] == "to start it: systemctl enable --now racos"
    settings = tmp_path / SETTINGS
    assert settings.stat().st_mode & 0o777 == 0o600
    kept = settings.read_text()
    assert 'ETCD_DATA_DIR="/var/lib/racos"' in kept
    assert r'ETCD_NAME="a \"\\$b"' in kept
    again = service(capsys, tmp_path, "install", "--user=me", "--name=b", code=1)
    assert f"{settings} is there already: edit it, or give --replace" in again
    service(capsys, tmp_path, "install", "--user=me")
    assert settings.read_text() == kept, "without flags they stay"
    service(capsys, tmp_path, "install", "--user=me", "--replace", "--name=b")
    assert 'ETCD_NAME="b"' in settings.read_text()
    assert "its data" not in service(capsys, tmp_path, "uninstall")
    assert not (tmp_path / UNIT).exists()
    assert settings.exists()


@pytest.mark.parametrize("words", [["install", "--user=me"], ["uninstall"]])
def test_a_service_that_somebody_else_wrote_is_kept(capsys, tmp_path, words):
    unit = (tmp_path / UNIT).with_name("etcd.service")
    unit.parent.mkdir(parents=True)
    texts = {b"ExecStart=/usr/bin/etcd --name=\xe4", b"ExecStart=/usr/bin/etcd"}
    for text in texts:
        unit.write_bytes(text)
        assert f"{unit}.before-racos" in service(capsys, tmp_path, *words, "--unit=etcd")
    for _ in range(2):
        service(capsys, tmp_path, "install", "--user=me", "--unit=etcd")
    service(capsys, tmp_path, "uninstall", "--unit=etcd")
    assert {each.read_bytes() for each in unit.parent.iterdir()} == texts


@pytest.mark.parametrize(
    ("words", "told"),
    [
        (["install", "--quota-backend-bytes=2 GB"], "invalid value"),
        (["install", "--no-such-flag"], "no-such-flag"),
        (["install", "--user=me", "--name=a\nb"], "--name"),
        (["install", "--user=me", "--listen-metrics-urls=unix://m:0"], "needs a whole path"),
        (["install", "--unit=../x"], '--unit "../x"'),
        (["uninstall"], "no service racos"),
    ],
)
def test_nothing_is_written_that_could_not_start(
    capsys: pytest.CaptureFixture[str], tmp_path: Path, words: list[str], told: str
) -> None:
    assert told in service(capsys, tmp_path, *words, code=1)
    assert not list(tmp_path.iterdir())


def test_a_user_made_for_the_service_needs_to_get_there(
    capsys: pytest.CaptureFixture[str], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    closed = tmp_path / "closed"
    closed.mkdir(0o700)
    python = closed / "python"
    python.touch(0o755)
    monkeypatch.setattr("sys.executable", str(python))
    told = service(capsys, tmp_path / "root", "install", code=1)
    assert "is closed to other users" in told


def test_paths_mean_what_they_meant_where_they_were_typed(capsys, tmp_path, monkeypatch) -> None:
    monkeypatch.chdir(tmp_path)
    told = service(
        capsys, tmp_path, "install", "--user=me", "--data-dir=n1",
        "--auth-token=jwt,pub-key=a.pem,priv-key=/keys/b.pem,sign-method=RS256",
        "--cert-file=tls/default.pem", "--key-file=tls/default-key.pem",
        "--log-outputs=stderr,logs/n1.log", "--advertise-client-urls=https://localhost:2379",
        "--listen-client-urls=https://localhost:2379,unix:///run/racos/socket",
    )  # fmt: skip
    unit = (tmp_path / UNIT).read_text()
    written = {f"{tmp_path}/logs", f"{tmp_path}/n1", "/run/racos"}
    assert set(re.findall("ReadWritePaths=(.*)", unit)) == written
    assert f"{tmp_path}/n1 must be there, and me able to write in it" in told
    kept = (tmp_path / SETTINGS).read_text()
    assert f'ETCD_CERT_FILE="{tmp_path}/tls/default.pem"' in kept
    assert f'ETCD_DATA_DIR="{tmp_path}/n1"' in kept
    assert f'"jwt,pub-key={tmp_path}/a.pem,priv-key=/keys/b.pem,sign-method=RS256"' in kept
    assert f'ETCD_LOG_OUTPUTS="stderr,{tmp_path}/logs/n1.log"' in kept


def test_a_service_made_anew_may_write_where_its_settings_say(capsys, tmp_path) -> None:
    service(capsys, tmp_path, "install", "--user=me", f"--data-dir={tmp_path}/a b")
    unit = (tmp_path / UNIT).read_text()
    assert f'ReadWritePaths="{tmp_path}/a b"' in unit
    service(capsys, tmp_path, "uninstall")
    service(capsys, tmp_path, "install", "--user=me")
    assert (tmp_path / UNIT).read_text() == unit
    for line in ('ETCD_DATA_DIR="/a b"', "ETCD_DATA_DIR=/a b ", " ETCD_DATA_DIR = '/a b'\r"):
        (tmp_path / SETTINGS).write_text(f"# ETCD_DATA_DIR=/old\n\n{line}\nETCD_NAME=\n")
        service(capsys, tmp_path, "install", "--user=me")
        assert re.findall("ReadWritePaths=(.*)", (tmp_path / UNIT).read_text()) == ['"/a b"']


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16", "utf-16-le", "utf-16-be"])
@pytest.mark.parametrize("indent", ["", " \t"])
def test_settings_that_systemd_would_not_read_are_named(capsys, tmp_path, encoding, indent):
    (tmp_path / SETTINGS).parent.mkdir(parents=True)
    (tmp_path / SETTINGS).write_text(f"{indent}ETCD_DATA_DIR=/data\n", encoding)
    assert "save it as UTF-8" in service(capsys, tmp_path, "install", "--user=me", code=1)
    assert not (tmp_path / UNIT).exists()


def analyze(*words: str) -> tuple[int, str]:
    done = subprocess.run(
        ["systemd-analyze", *words],
        check=False,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        timeout=60,
    )
    return done.returncode, done.stdout


@pytest.mark.skipif(shutil.which("systemd-analyze") is None, reason="systemd is not installed")
def test_systemd_knows_every_line_and_finds_it_guarded(
    capsys: pytest.CaptureFixture[str], tmp_path: Path
) -> None:
    service(capsys, tmp_path, "install", "--user=daemon")
    unit = str(tmp_path / UNIT)
    _, complaints = analyze("verify", "--man=no", unit)
    assert unit not in complaints
    code, told = analyze("security", "--offline=yes", "--threshold=40", unit)
    assert code == 0, told


@pytest.mark.slow
@pytest.mark.process
def test_its_command_line_starts_a_member_that_says_when_it_is_ready(
    capsys: pytest.CaptureFixture[str], tmp_path: Path
) -> None:
    client, peer = (f"http://127.0.0.1:{port}" for port in free_ports(2))
    service(
        capsys, tmp_path, "install", "--user=me", f"--data-dir={tmp_path}/data",
        f"--listen-client-urls={client}", f"--advertise-client-urls={client}",
        f"--listen-peer-urls={peer}", f"--initial-advertise-peer-urls={peer}",
        f"--initial-cluster=default={peer}",
    )  # fmt: skip
    unit = (tmp_path / UNIT).read_text()
    assert f"ReadWritePaths={tmp_path}/data" in unit
    command = re.search(r"^ExecStart=(.*)$", unit, re.M)
    assert command
    settings = dict(
        shlex.split(line)[0].split("=", 1)
        for line in (tmp_path / SETTINGS).read_text().splitlines()
        if not line.startswith("#")
    )
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as told:
        told.bind(str(tmp_path / "notify"))
        told.settimeout(30)
        environment = {**os.environ, **settings, "NOTIFY_SOCKET": str(tmp_path / "notify")}
        member = subprocess.Popen(shlex.split(command[1]), env=environment)
        try:
            assert b"READY=1" in told.recv(1000)
        finally:
            member.terminate()
            assert member.wait(30) == 0
