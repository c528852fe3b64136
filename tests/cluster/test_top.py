"""`racos top`: figures of members that answer, and of those that do not."""

import json
import os
import select
import signal
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Thread

import pytest

from cluster.commands import run
from cluster.spec import free_ports
from tests.e2e.serving import CLEAN, PATIENCE, ROOT
from tests.processes import running

FIGURES = """\
# HELP etcd_server_has_leader Whether or not a leader exists.
etcd_server_has_leader {leader}
etcd_debugging_mvcc_current_revision {revision}
etcd_mvcc_db_total_size_in_use_in_bytes 3.145728e+06
racos_alarms {alarms}
grpc_server_handled_total{{grpc_service="KV",grpc_method="Put",grpc_code="OK"}} {puts}
grpc_server_handled_total{{grpc_service="KV",grpc_method="Put",grpc_code="Aborted"}} {puts}
etcd_disk_wal_fsync_duration_seconds_bucket{{le="0.002"}} 0
etcd_disk_wal_fsync_duration_seconds_bucket{{le="0.004"}} {puts}
etcd_disk_wal_fsync_duration_seconds_bucket{{le="+Inf"}} {puts}
"""


@contextmanager
def member(more: str = "", **figures: int) -> Iterator[str]:
    """A server with these figures, and a thousand more puts at each look."""

    class Answer(BaseHTTPRequestHandler):
        puts = 0

        def do_GET(self) -> None:
            assert self.path == "/metrics"
            type(self).puts += 1000
            body = (FIGURES.format(puts=self.puts, **figures) + more).encode()
            self.send_response(200)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

        def log_message(self, *_: object) -> None:
            pass

    server = ThreadingHTTPServer(("127.0.0.1", 0), Answer)
    thread = Thread(target=server.serve_forever, kwargs={"poll_interval": 0.01})
    thread.start()
    try:
        yield f"127.0.0.1:{server.server_port}"
    finally:
        server.shutdown()
        thread.join()
        server.server_close()


def test_rates_states_and_alarms(capsys: pytest.CaptureFixture[str]) -> None:
    with (
        member(leader=1, revision=90, alarms=0) as good,
        member(leader=0, revision=70, alarms=2) as alone,
    ):
        gone = f"127.0.0.1:{free_ports(1)[0]}"
        endpoints = f"--endpoints={good}, {alone},{gone}"
        assert run(["top", endpoints, "--interval=0.2", "--output=json"]) == 0
        rows = {row["member"]: row for row in json.loads(capsys.readouterr().out)}
        assert [row["state"] for row in rows.values()] == ["ok", "no majority", "no answer"]
        assert [row["behind"] for row in rows.values()] == [0, 20, None]
        assert 1000 < rows[good]["writes/s"] <= 10_000, "2,000 in 0.2 seconds or a little more"
        assert rows[good]["sync ms"] == 4.0
        assert rows[good]["data MiB"] == 3.0
        assert run(["top", endpoints, "--interval=0.1"]) == 0
        table = capsys.readouterr().out
        assert "no majority" in table
        assert "2 alarms: `etcdctl alarm list` names them" in table


@pytest.mark.parametrize(
    ("line", "state", "cause"),
    [
        ('racos_straggler{reason="disk"} 1.0', "ok", "disk"),
        ('racos_straggler{reason="pauses"} 1.0', "ok", "CPU"),
        ('racos_straggler{reason="distance"} 1.0', "ok", "distance"),
        ('racos_straggler{reason="distance"} 0.0', "ok", None),
        ("racos_disk_stalled 1.0", "disk hangs", None),
        ("racos_files_damaged 1.0", "files damaged", None),
    ],
)
def test_why_a_member_is_not_waited_for(capsys, line, state, cause):
    with member(f"{line}\n", leader=1, revision=1, alarms=0) as one:
        assert run(["top", f"--endpoints={one},{one}", "--interval=0.1", "--output=json"]) == 0
    row, _ = json.loads(capsys.readouterr().out)
    assert (row["state"], row["slow by"]) == (state, cause)


def test_the_longest_words_cut_no_address(capsys):
    with member('racos_straggler{reason="distance"} 1\n', leader=0, revision=1, alarms=0) as one:
        assert run(["top", f"--endpoints=http://{one},http://{one}", "--interval=0.1"]) == 0
    assert f"http://{one}" in capsys.readouterr().out


def test_nobody_named(capsys: pytest.CaptureFixture[str]) -> None:
    assert run(["top", "--endpoints=, "]) == 1
    assert "--endpoints is empty" in capsys.readouterr().err


@pytest.mark.parametrize("endpoint", ["127.0..1:1", "127.0.0.1:x"])
def test_a_mistyped_member_gives_no_answer(capsys, monkeypatch, endpoint):
    monkeypatch.setenv("no_proxy", "*")
    run(["top", f"--endpoints={endpoint}", "--interval=0.1", "--output=json"])
    assert [row["state"] for row in json.loads(capsys.readouterr().out)] == ["no answer"]


@pytest.mark.process
def test_on_a_terminal_it_goes_on_until_it_is_interrupted() -> None:
    ours, theirs = os.openpty()
    environ = {**CLEAN, "TERM": "xterm", "COLUMNS": "160"}
    with member(leader=1, revision=4711, alarms=0) as endpoint, open(ours, "rb", 0) as screen:
        words = ["-m", "cluster.cli", "top", f"--endpoints={endpoint}", "--interval=0.1"]
        with running([sys.executable, *words], cwd=ROOT, env=environ, stdout=theirs) as process:
            os.close(theirs)
            shown = b""
            while shown.count(endpoint.encode()) < 3:
                assert select.select([screen], [], [], PATIENCE)[0]
                shown += screen.read(1 << 16)
            process.send_signal(signal.SIGINT)
            with suppress(OSError):  # so a terminal ends
                while select.select([screen], [], [], PATIENCE)[0]:
                    shown += screen.read(1 << 16)
            assert process.wait(PATIENCE) == 0
    assert shown.rindex(b"\x1b[?1049l") > shown.rindex(endpoint.encode()), "the former screen"
