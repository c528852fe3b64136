"""What people point the commands at: volumes, pipes, links, full disks, and any endpoint."""

import errno
import os
import signal
import socket
import stat
import subprocess
import sys
import threading
import time
from contextlib import closing

import grpc
import pytest

from cluster import commands, connection
from cluster.commands import run as command
from cluster.interruption import interruptible
from cluster.spec import free_ports, lay_out
from cluster.supervisor import LocalCluster
from etcdshim.pb import rpc_pb2 as pb
from etcdshim.pb.rpc_pb2_grpc import WatchStub
from racos import endpoints
from racos.client.plain import Client
from racos.storage.disk import OsFile
from racos.tls.client import ClientTls
from tests.e2e.backups import racos
from tests.e2e.serving import CLEAN, ROOT, contents, refusal, serve, serving
from tests.processes import running
from tests.robustness.small_disk import Tmpfs
from tests.storage.sectors import bad_sector

pytestmark = [pytest.mark.process, pytest.mark.slow]

VALUE = b"0123456789" * 20_000


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    with LocalCluster(1) as cluster:
        file = tmp_path_factory.mktemp("value") / "value"
        file.write_bytes(VALUE)
        assert racos("put", "k", str(file), "--endpoints", cluster.endpoints()[0]).code == 0
        yield cluster


@pytest.fixture(params=["save", "get"])
def write(request, node):
    """The words of a command that writes VALUE, and maybe more, to the file that follows them."""
    if request.param == "save":
        return "snapshot", "save", "--endpoint", node.endpoints()[0]
    return "get", "--endpoints", node.endpoints()[0], "k"


@pytest.fixture
def volume(tmp_path):
    try:
        disk = Tmpfs(tmp_path / "volume", 4 << 20)
    except OSError as error:
        pytest.skip(str(error))
    with closing(disk):
        yield disk


def run(*words, before=()):
    command = [*before, sys.executable, "-m", "cluster.cli", *map(str, words)]
    return subprocess.run(
        command,
        env={**CLEAN, "PYTHONPATH": str(ROOT)},
        capture_output=True,
        timeout=60,
        check=False,
    )


def test_a_link_to_the_standard_output(write, tmp_path):
    link = tmp_path / "stdout"
    link.symlink_to("/proc/self/fd/1")
    done = run(*write, link)
    assert done.returncode == 0, done.stderr
    assert link.is_symlink()
    assert VALUE in done.stdout
    assert b"saved" not in done.stdout


def test_a_named_pipe(write, tmp_path):
    pipe, read = tmp_path / "pipe", []
    os.mkfifo(pipe)
    reader = threading.Thread(target=lambda: read.append(pipe.read_bytes()), daemon=True)
    reader.start()
    assert run(*write, pipe).returncode == 0
    reader.join(10)
    assert pipe.is_fifo()
    assert VALUE in read[0]


def test_a_link_to_a_file_is_followed(write, tmp_path):
    (tmp_path / "link").symlink_to("real")
    assert run(*write, tmp_path / "link").returncode == 0
    assert (tmp_path / "link").is_symlink()
    assert VALUE in (tmp_path / "real").read_bytes()


def test_places_that_take_no_file(write, tmp_path):
    for path, why in (
        (tmp_path, "Is a directory"),
        (".", "Is a directory"),
        (tmp_path / "none" / "file", "No such file or directory"),
    ):
        assert racos(*write, str(path)) == (1, "", f"racos: {path}: {why}\n")
    assert contents(tmp_path) == {}


def test_a_full_disk_keeps_the_file_that_was_there(write, volume, tmp_path):
    (volume.inside / "file").write_bytes(b"old")
    volume.fill()
    before = sorted(os.listdir(volume.inside))
    file = tmp_path / "volume" / "file"
    done = run(*write, file, before=volume.prefix)
    assert done.stderr.decode() == f"racos: {file}: No space left on device\n"
    assert done.returncode == 1
    assert sorted(os.listdir(volume.inside)) == before
    assert (volume.inside / "file").read_bytes() == b"old"


def test_only_its_owner_reads_a_backup(tmp_path):
    saved, salvaged = tmp_path / "saved", tmp_path / "salvaged"
    saved.touch(0o644)
    with LocalCluster(1) as cluster:
        assert run("snapshot", "save", saved, "--endpoint", cluster.endpoints()[0]).returncode == 0
        cluster.kill("n1")
        assert run("salvage", cluster.data_path("n1"), "--to", salvaged).returncode == 0
    assert [stat.S_IMODE(file.stat().st_mode) for file in (saved, salvaged)] == [0o600] * 2


def test_no_proxy_is_asked_for_a_member_on_this_machine(node, write, tmp_path):
    (port,) = free_ports(1)  # of a proxy that is not there
    proxies = [
        "env",
        "no_proxy=",
        *(f"{name}_proxy=http://127.0.0.1:{port}" for name in ("http", "https")),
    ]
    done = run(*write, tmp_path / "file", before=proxies)
    assert done.returncode == 0, done.stderr
    shown = run(
        "top", "--endpoints", node.endpoint("n1"), "--interval=0.1", "-ojson", before=proxies
    )
    assert b'"state": "ok"' in shown.stdout


def test_endpoints_as_etcdctl_takes_them(tmp_path, capsys):
    spec = lay_out(1, system="racos", client_port=0)
    place, unix = spec.nodes[0].endpoint, f"unix://{tmp_path}/a%20b"
    flags = spec.node_flags(spec.nodes[0], tmp_path / "data")
    with serving([*flags, f"--listen-client-urls=http://{place},{unix}"]):
        for endpoint in (unix, f"HTTP://{place}/", f" {place}", place.removeprefix("127.0.0.1")):
            assert command(["tidy", f"--endpoints={endpoint}"]) == 0
            assert command(["snapshot", "save", f"{tmp_path}/b", f"--endpoint={endpoint}"]) == 0
    for endpoint in ("", f"{place},{place}", f"ftp://{place}"):
        assert command(["snapshot", "save", f"{tmp_path}/b", f"--endpoint={endpoint}"]) == 1
        assert "an endpoint is HOST:PORT" in capsys.readouterr().err


def test_salvage_replaces_nothing_but_a_file(tmp_path):
    os.mkfifo(tmp_path / "pipe")
    for target in (str(tmp_path / "pipe"), "."):
        told = racos("salvage", str(tmp_path), "--to", target)
        assert told == (1, "", f"racos: {target}: not a file: give the name of one\n")


def test_a_restore_into_a_mounted_volume(node, volume, tmp_path):
    backup = tmp_path / "backup.db"
    assert run("snapshot", "save", backup, "--endpoint", node.endpoints()[0]).returncode == 0
    done = run("restore", backup, "--data-dir", tmp_path / "volume", before=volume.prefix)
    assert done.returncode == 0, done.stderr
    assert sorted(os.listdir(volume.inside)) == ["LOCK", "identity.json", "log"]


def test_a_restore_onto_a_broken_disk_names_it(node, tmp_path, monkeypatch, capsys):
    def failing(_fd):
        raise OSError(errno.EIO, os.strerror(errno.EIO))

    backup, target = tmp_path / "backup.db", tmp_path / "data"
    assert run("snapshot", "save", backup, "--endpoint", node.endpoints()[0]).returncode == 0
    monkeypatch.setattr(OsFile, "sync", failing)
    assert commands.run(["restore", str(backup), "--data-dir", str(target)]) == 1
    assert capsys.readouterr().err == f"racos: {target}: Input/output error\n"
    assert not target.exists()


@pytest.mark.parametrize("share", [0, 0.5, None], ids=["head", "page", "first read"])
def test_a_backup_that_cannot_be_read_is_named(node, tmp_path, monkeypatch, capsys, share):
    backup = tmp_path / "backup.db"
    if share is None:
        backup.symlink_to("/proc/self/mem")  # nothing lies at its beginning
    else:
        assert run("snapshot", "save", backup, "--endpoint", node.endpoints()[0]).returncode == 0
        bad_sector(monkeypatch, backup, int(share * backup.stat().st_size))
    assert commands.run(["restore", str(backup), "--data-dir", str(tmp_path / "data")]) == 1
    assert capsys.readouterr().err == f"racos: {backup}: Input/output error\n"


def test_so_is_one_that_fails_while_its_hash_is_checked(node, tmp_path, monkeypatch, capsys):
    def then_fails(*_):
        backup.unlink()
        backup.symlink_to("/proc/self/mem")

    backup = tmp_path / "backup.db"
    assert run("snapshot", "save", backup, "--endpoint", node.endpoints()[0]).returncode == 0
    monkeypatch.setattr("racos.backup.source.not_a_backup", then_fails)
    assert commands.run(["restore", str(backup), "--data-dir", str(tmp_path / "data")]) == 1
    assert capsys.readouterr().err == f"racos: {backup}: Input/output error\n"


def test_a_restore_onto_a_full_disk_says_so_and_leaves_nothing(node, volume, tmp_path):
    backup = tmp_path / "backup.db"
    assert run("snapshot", "save", backup, "--endpoint", node.endpoints()[0]).returncode == 0
    (volume.inside / "lost+found").mkdir()
    (volume.inside / "lost+found" / "x").write_bytes(bytes(volume.free_bytes() - len(VALUE) // 2))
    done = run("restore", backup, "--data-dir", tmp_path / "volume", before=volume.prefix)
    assert done.stderr.decode() == f"racos: {tmp_path / 'volume'}: No space left on device\n"
    assert done.returncode == 1
    assert os.listdir(volume.inside) == ["lost+found"]


def test_a_member_that_falls_silent_is_given_up(monkeypatch):
    sooner = [(name, value // 10) for name, value in endpoints.PINGS]
    monkeypatch.setattr(endpoints, "PINGS", sooner)
    with (
        LocalCluster(3) as own,
        Client(own.endpoints()) as watching,
        Client(own.endpoint("n2")) as writing,
        connection.channel(own.endpoint("n1"), ClientTls()) as channel,
    ):
        events = watching.watch("a", start=writing.put("a", "0").revision)
        next(events)
        asked = [pb.WatchRequest(create_request={"key": b"b"})]
        answers = WatchStub(channel).Watch(iter(asked), timeout=30)
        next(answers)
        own.pause("n1")
        began = time.monotonic()
        writing.put("a", "1")
        assert next(events).value == b"1"
        with pytest.raises(grpc.RpcError) as caught:
            next(answers)
        assert caught.value.code() is grpc.StatusCode.UNAVAILABLE
        assert time.monotonic() - began < 30  # gRPC by itself waits a minute


def test_a_backup_that_is_told_to_end_leaves_no_draft(tmp_path):
    with socket.create_server(("127.0.0.1", 0)) as silent:
        words = [
            "snapshot",
            "save",
            tmp_path / "b",
            f"--endpoint=127.0.0.1:{silent.getsockname()[1]}",
        ]
        saving = [sys.executable, "-m", "cluster.cli", *words]
        with running(saving, cwd=ROOT, env=CLEAN) as process:
            silent.settimeout(30)
            with silent.accept()[0]:
                assert len(contents(tmp_path)) == 1
                process.terminate()
                assert process.wait(30) != 0
    assert contents(tmp_path) == {}


@pytest.mark.parametrize("action", ["save", "get", "put"])
def test_a_command_ends_wherever_it_is_told_to(node, tmp_path, action):
    file, endpoint = tmp_path / "file", f"={node.endpoints()[0]}"
    file.write_bytes(VALUE)
    words = {
        "save": ["snapshot", "save", file, "--endpoint" + endpoint],
        "get": ["get", "k", file, "--endpoints" + endpoint],
        "put": ["put", "k", file, "--endpoints" + endpoint],
    }[action]
    interrupter = [sys.executable, "-m", "tests.e2e.interrupter", tmp_path, *words]
    done = subprocess.run(
        interrupter, cwd=ROOT, env=CLEAN, capture_output=True, text=True, check=False
    )
    assert done.returncode == 0, done.stderr[-3000:]
    *wrong, places = done.stdout.splitlines()
    assert wrong == []
    assert int(places) > 100


def test_an_interrupt_that_meets_a_finalizer_is_not_lost():
    class Garbage:
        def __del__(self):
            signal.raise_signal(signal.SIGTERM)

    def go_on():
        Garbage()
        time.sleep(10)

    with pytest.raises(KeyboardInterrupt), interruptible():
        go_on()


def test_no_node_begins_empty_where_a_restore_was_killed(node, tmp_path):
    (tmp_path / "restoring").mkdir()
    told = refusal(serve(node.spec.node_flags(node.spec.nodes[0], tmp_path)))
    assert told.endswith("a restore into it has not ended: wait for it, or run it again")
    assert contents(tmp_path) == {"restoring": None}
