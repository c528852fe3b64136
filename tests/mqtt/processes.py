"""A broker and `racos mqtt` as processes that can be killed."""

import shutil
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Mapping, Sequence
from pathlib import Path
from types import TracebackType
from typing import Self

from cluster.spec import free_ports
from tests.e2e.serving import CLEAN, ROOT

PATIENCE = 30.0  # seconds
MOSQUITTO = shutil.which("mosquitto") or shutil.which("mosquitto", path="/usr/local/sbin:/usr/sbin")
KINDS = ["mosquitto"] if MOSQUITTO else ["amqtt"]


class Process:
    """One that is started, killed and started again; its output is in a file."""

    def __init__(self, command: Sequence[str], log: Path, environ: Mapping[str, str]) -> None:
        self._command = command
        self._environ = environ
        self._running: subprocess.Popen[bytes] | None = None
        self.log = log

    def start(self) -> None:
        with self.log.open("ab") as log:
            self._running = subprocess.Popen(
                self._command, cwd=ROOT, env=self._environ, stdout=log, stderr=log
            )

    def tell(self, number: signal.Signals) -> None:
        assert self._running is not None
        self._running.send_signal(number)

    def end(self, number: signal.Signals = signal.SIGKILL) -> int:
        """The exit code."""
        self.tell(number)
        return self.wait()

    def wait(self) -> int:
        """The exit code."""
        assert self._running is not None
        return self._running.wait(PATIENCE)

    def wait_end(self) -> int:
        """The exit code of one that is expected to end by itself."""
        Process.start(self)
        return self.wait()

    def __enter__(self) -> Self:
        self.start()
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        self.end()

    def wait_logged(self, text: str, times: int = 1) -> None:
        wait_until(lambda: self.log.read_text().count(text) >= times, f"{text!r} in {self.log}")


class Broker(Process):
    """Mosquitto, with more lines for its configuration, or the small one."""

    def __init__(self, directory: Path, kind: str, lines: Sequence[str] = ()) -> None:
        directory.mkdir()
        (self.port,) = free_ports(1)
        self.options = () if kind == "mosquitto" else ("--mqtt-version=3.1.1",)
        if kind == "mosquitto":
            assert MOSQUITTO is not None
            config = directory / "mosquitto.conf"
            own = [
                f"listener {self.port} 127.0.0.1",
                "persistence true",
                f"persistence_location {directory}/",
                "autosave_interval 1",
                "max_queued_messages 0",
                "user root",  # where a test runs as root: else it could not write there
            ]
            access = (
                [] if any("allow_anonymous" in line for line in lines) else ["allow_anonymous true"]
            )
            config.write_text("\n".join([*own, *access, *lines, ""]))
            command = [MOSQUITTO, "-c", str(config)]
        else:
            assert not lines
            command = [sys.executable, "-m", "tests.mqtt.small_broker", str(self.port)]
        super().__init__(command, directory / "log", CLEAN)

        self.url = f"mqtt://127.0.0.1:{self.port}"

    def start(self) -> None:
        super().start()
        wait_until(self._answers, f"the broker on port {self.port}")

    def _answers(self) -> bool:
        try:
            socket.create_connection(("127.0.0.1", self.port), 1).close()
        except OSError:
            return False
        return True


class Bridge(Process):
    def __init__(
        self,
        log: Path,
        broker: Broker,
        endpoints: Sequence[str],
        *options: str,
        environ: Mapping[str, str] | None = None,
    ) -> None:
        command = [sys.executable, "-m", "cluster.cli", "mqtt", f"--broker={broker.url}"]
        command += [f"--endpoints={','.join(endpoints)}", *broker.options, *options]
        super().__init__(command, log, {**CLEAN, **(environ or {})})

    def start(self) -> None:
        before = self.log.read_text().count("connected to racos") if self.log.exists() else 0
        super().start()
        self.wait_logged("connected to racos", before + 1)


def wait_until(condition: object, what: str, patience: float = PATIENCE) -> None:
    assert callable(condition)
    deadline = time.monotonic() + patience
    while not condition():
        assert time.monotonic() < deadline, f"not in {patience:g} s: {what}"
        time.sleep(0.05)  # a look at a member's figures takes it 8 ms
