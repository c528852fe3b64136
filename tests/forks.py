"""Nodes that are forked from a process which has imported the server already.

The tests start many hundreds of nodes, whose imports take half a second each. Everything behind the
imports is as ever. Members of one cluster come from different processes, so that they order their
sets differently, as real ones do.
"""

import json
import os
import subprocess
import sys
import threading
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import ClassVar

from cluster import process, supervisor
from cluster.process import Process

_MODULES = ("cluster.cli", "tests.robustness.faulty_node")
_SERVERS = 7
_RESTART_SECONDS = 0.4  # a node stays away for as long as its imports would take
_END_SECONDS = 10.0


def _read_at_start(environ: Mapping[str, str]) -> dict[str, str]:
    """The variables on which it depends what is imported, and how."""
    return {name: text for name, text in environ.items() if name.startswith(("PYTHON", "LD_"))}


_ENVIRON = supervisor._environ()


class Server:
    """A `fork_server`; its nodes end with it, and it ends with this process."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._process = subprocess.Popen(
            [sys.executable, "-P", "-m", "tests.fork_server"],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            env=_ENVIRON,
            start_new_session=True,
        )

    def ask(self, **question: object) -> int:
        with self._lock:
            self._process.stdin.write(json.dumps(question).encode() + b"\n")
            self._process.stdin.flush()
            answer = self._process.stdout.readline()
        assert answer, "the fork server has ended"
        return int(answer)

    def close(self) -> None:
        self._process.communicate(timeout=_END_SECONDS)


class Forked(Process):
    """In the place of `Process`; what is not a plain node of this version is started as there."""

    servers: ClassVar[dict[int, Server]] = {}
    _server: Server | None = None  # its parent, until that has told how it ended
    _reaping: ClassVar = threading.Lock()

    @classmethod
    def start(
        cls, command: Sequence[str], *, log: Path, environ: Mapping[str, str], leashed: bool
    ) -> Process:
        is_node = list(command[:4]) in ([sys.executable, "-P", "-m", each] for each in _MODULES)
        if not (is_node and leashed and _read_at_start(environ) == _read_at_start(_ENVIRON)):
            return Process.start(command, log=log, environ=environ, leashed=leashed)
        number = sum(log.name.encode()) % _SERVERS
        server = cls.servers[number] = cls.servers.get(number) or Server()
        log.touch(0o600)
        log_start = log.stat().st_size
        pid = server.ask(
            words=command[3:],
            log=str(log),
            directory=os.getcwd(),
            environ=dict(environ),
            delay=_RESTART_SECONDS if log_start else 0,
        )
        forked = cls(pid, process._stat(pid).start_ticks, log_start)
        forked._server = server
        return forked

    def _reap(self) -> None:
        if self._server is None:
            super()._reap()
        with self._reaping:
            if self._server is not None:
                self.exit_code = self._server.ask(ended=self.pid)
                self._server = None


def use(*, forks: bool) -> None:
    """For the clusters that are started from now on."""
    supervisor.Process = Forked if forks else Process


def close() -> None:
    while Forked.servers:
        Forked.servers.popitem()[1].close()
