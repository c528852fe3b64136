"""All tests, as `make test` runs them; arguments go to each pytest.

Those that start servers run two files at a time: more at once would be too slow for what they say
about time. They wait a lot, and the tests that know no real time get the processors meanwhile.
"""

import os
import signal
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import IO

PYTEST = (sys.executable, "-m", "pytest")
ON_EVERY_CORE = ("-n", str(len(os.sched_getaffinity(0))), "--dist", "worksteal")
FIRST = (*PYTEST, "-m", "not process and not timeless", *ON_EVERY_CORE)
PROCESSES = (*PYTEST, "-m", "process", "-n", "2", "--dist", "loadfile")
# Such a test may stand still for as long as the others keep all processors busy.
TIMELESS = (*PYTEST, "-m", "timeless", *ON_EVERY_CORE, "-o", "faulthandler_timeout=0")
TIMELESS_SECONDS_MAX = 900


def _give_way() -> None:
    """Linux shares the processors among sessions first, and each server has its own."""
    os.sched_setscheduler(0, os.SCHED_IDLE, os.sched_param(0))
    with suppress(OSError):  # a kernel that does not, or will not have it changed
        Path("/proc/self/autogroup").write_text("19")


@contextmanager
def in_idle_time(command: Sequence[str], output: IO[str]) -> Iterator[subprocess.Popen[bytes]]:
    with subprocess.Popen(
        command,
        stdin=subprocess.DEVNULL,
        stdout=output,
        stderr=subprocess.STDOUT,
        start_new_session=True,
        preexec_fn=_give_way,  # noqa: PLW1509 (there is no other thread)
    ) as process:
        try:
            yield process
        finally:
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)  # Ctrl-C does not reach its session
            process.wait()  # after Ctrl-C, `Popen` would for a moment only


def run(command: Sequence[str]) -> int:
    with subprocess.Popen(command) as process:
        try:
            return process.wait()
        except KeyboardInterrupt:
            process.wait()  # it has had Ctrl-C too, and stops its servers
            raise
        finally:
            process.terminate()


def main(arguments: Sequence[str]) -> int:
    for number in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, lambda number, _: sys.exit(128 + number))
    codes = [run([*FIRST, *arguments])]
    timeless = [*TIMELESS, f"--timeout={TIMELESS_SECONDS_MAX}", *arguments]
    with tempfile.TemporaryFile("w+") as output, in_idle_time(timeless, output) as beside:
        codes.append(run([*PROCESSES, *arguments]))
        codes.append(beside.wait())
        output.seek(0)
        print(output.read(), end="")
    if any(codes):
        print("tests have failed; each of the three parts above names its own", file=sys.stderr)
    return int(any(codes))


if __name__ == "__main__":
    try:
        sys.exit(main(sys.argv[1:]))
    except KeyboardInterrupt:
        sys.exit(128 + signal.SIGINT)
