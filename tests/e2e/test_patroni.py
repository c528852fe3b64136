"""Patroni keeps a PostgreSQL cluster on Racos: it elects a leader, and another one without it."""

import json
import os
import shutil
import subprocess
import sys
import time
import urllib.request
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory
from urllib.error import HTTPError

import pytest

from cluster.spec import free_ports
from cluster.supervisor import LocalCluster

pytestmark = [pytest.mark.process, pytest.mark.slow]

PATIENCE_S = 60.0
FOUND = [*sorted(Path("/usr/lib/postgresql").glob("*/bin"), reverse=True)]
# PostgreSQL does not run as root.
USER = {"user": "postgres", "group": "postgres", "extra_groups": []} if os.getuid() == 0 else {}


class Postgres:
    """One PostgreSQL that Patroni starts and leads."""

    def __init__(self, name: str, home: Path, racos: LocalCluster) -> None:
        self.home, self.name = home / name, name
        self.home.mkdir()
        if USER:
            shutil.chown(self.home, "postgres", "postgres")
        self._rest, self._port = free_ports(2)
        socket_directory = {"unix_socket_directories": "", "shared_buffers": "16MB"}
        anybody = [f"host {each} all 127.0.0.1/32 trust" for each in ("all", "replication")]
        self._settings = {
            "scope": "demo",
            "name": name,
            "restapi": self._at(self._rest),
            "etcd3": {"hosts": [each.removeprefix("http://") for each in racos.endpoints()]},
            "bootstrap": {
                "dcs": {"ttl": 20, "loop_wait": 1, "retry_timeout": 3},
                "initdb": [{"auth": "trust"}, "no-sync"],
            },
            "postgresql": {
                **self._at(self._port),
                "bin_dir": str(FOUND[0]),
                "data_dir": str(self.home / "data"),
                "pgpass": str(self.home / "pgpass"),
                "pg_hba": anybody,
                "parameters": socket_directory,
                "authentication": {
                    "superuser": {"username": "postgres", "password": "x"},
                    "replication": {"username": "copies", "password": "x"},
                },
            },
        }

    @staticmethod
    def _at(port: int) -> dict[str, str]:
        return {"listen": f"127.0.0.1:{port}", "connect_address": f"127.0.0.1:{port}"}

    @contextmanager
    def running(self) -> Iterator[subprocess.Popen[bytes]]:
        settings = self.home / "patroni.json"
        settings.write_text(json.dumps(self._settings))
        with (self.home / "log").open("wb") as log:
            process = subprocess.Popen(
                [sys.executable, "-P", "-m", "patroni", str(settings)],
                stdout=log,
                stderr=log,
                cwd=self.home,
                **USER,  # type: ignore[call-overload]
            )
            try:
                yield process
            finally:
                process.terminate()  # and with it PostgreSQL
                process.wait(PATIENCE_S)

    def is_(self, *roles: str) -> bool:
        try:
            with urllib.request.urlopen(
                f"http://127.0.0.1:{self._rest}/patroni", timeout=5
            ) as all_:
                told = json.load(all_)
        except HTTPError, OSError:
            return False
        return told["state"] in ("running", "streaming") and told["role"] in roles

    def wait_until(self, *roles: str) -> None:
        wait(lambda: self.is_(*roles), f"{self.name} is none of {roles}")

    def ask(self, query: str) -> str:
        address = ["-h", "127.0.0.1", "-p", str(self._port), "-U", "postgres", "-Atqc", query]
        command = [str(FOUND[0] / "psql"), *address]
        done = subprocess.run(command, capture_output=True, text=True, timeout=20, check=False)
        return done.stdout.strip()


def wait(what: Callable[[], bool], otherwise: str) -> None:
    deadline = time.monotonic() + PATIENCE_S
    while not what():
        assert time.monotonic() < deadline, otherwise
        time.sleep(0.2)


def can_run() -> bool:
    """PostgreSQL is here, and whoever may run it may run this Python."""
    if not FOUND:
        return False
    try:
        tried = subprocess.run(
            [sys.executable, "-P", "-c", "import patroni"], cwd="/", timeout=30, **USER, check=False
        )  # type: ignore[call-overload]
    except LookupError, PermissionError:
        return False
    return tried.returncode == 0


@pytest.mark.skipif(not can_run(), reason="PostgreSQL is not installed, or cannot be run here")
def test_patroni_elects_a_leader_and_another_one() -> None:
    # PostgreSQL's user has no way into pytest's directories.
    with TemporaryDirectory(prefix="racos-patroni-") as home, LocalCluster(3) as racos:
        Path(home).chmod(0o711)
        first, second = (Postgres(name, Path(home), racos) for name in ("a", "b"))
        with first.running() as leader:
            first.wait_until("primary", "master")
            with second.running():
                second.wait_until("replica")
                first.ask("create table t (x int); insert into t values (7)")
                racos.kill("n1")
                wait(lambda: second.ask("select x from t") == "7", "b does not follow a")
                leader.terminate()
                second.wait_until("primary", "master")
                wait(lambda: second.ask("insert into t values (8) returning x") == "8", "no writes")
                assert second.ask("select sum(x) from t") == "15"
