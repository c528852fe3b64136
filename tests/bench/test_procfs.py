import os
import subprocess
import sys
import time
from pathlib import Path

import pytest

from bench import procfs
from bench.device import written_to
from bench.procfs import Meter, Usage, usage
from bench.systems import filesystem_of


def test_usage_of_this_process_grows() -> None:
    before = usage(os.getpid())
    assert before is not None
    end = time.process_time() + 0.05
    while time.process_time() < end:
        pass
    after = usage(os.getpid())
    assert after is not None
    assert 0.02 <= (after - before).cpu_s < 1


def test_usage_of_nobody() -> None:
    assert usage(2**22 + 1) is None
    meter = Meter([2**22 + 1])
    meter.sample()
    assert meter.used() == Usage(0, 0)


@pytest.mark.process
def test_meter_counts_written_bytes_and_keeps_them_after_the_end(tmp_path: Path) -> None:
    size = 32 << 20  # the kernel may count a large page of its cache on top of it
    script = (
        "import os, sys; sys.stdin.readline()\n"
        f"file = open({str(tmp_path / 'file')!r}, 'wb'); file.write(bytes({size}))\n"
        "file.flush(); os.fsync(file.fileno()); print(flush=True); sys.stdin.readline()\n"
    )
    child = subprocess.Popen(
        [sys.executable, "-c", script], stdin=subprocess.PIPE, stdout=subprocess.PIPE
    )
    with child:
        assert child.stdin is not None
        assert child.stdout is not None
        meter = Meter([child.pid])
        child.stdin.write(b"\n")
        child.stdin.flush()
        assert child.stdout.readline() == b"\n"
        meter.sample()
    meter.sample()  # it is gone now
    if filesystem_of(tmp_path) == "tmpfs":
        assert meter.used().written_bytes >= 0
    else:
        assert size <= meter.used().written_bytes < 2 * size


def test_the_device_counts_what_is_synced(tmp_path):
    assert written_to(Path("/proc")) is None
    if not (before := written_to(tmp_path)):
        pytest.skip("no device that counts")
    with (tmp_path / "file").open("wb", buffering=0) as file:
        file.write(os.urandom(1 << 20))
        os.fsync(file)
    assert written_to(tmp_path) - before >= 1 << 20


@pytest.mark.parametrize(
    ("device", "counted"),
    [((512, 4608), 4096), ((512, 1 << 30), 65536), ((512, 512), 65536), ((None, None), 65536)],
    ids=["large pages", "others write", "no statistics", "no device"],
)
def test_no_more_is_counted_than_the_device_got(monkeypatch, device, counted):
    # Made-up readings: other tests write to the real device meanwhile.
    charged, sent = iter([Usage(0, 0), Usage(1, 65536)]), iter(device)
    monkeypatch.setattr(procfs, "usage", lambda _: next(charged))
    monkeypatch.setattr(procfs, "written_to", lambda _: next(sent))
    meter = Meter([1], Path())
    meter.sample()
    assert meter.used() == Usage(1, counted)


def test_filesystem() -> None:
    assert filesystem_of(Path("/proc/self")) == "proc"
    assert filesystem_of(Path("/")) != "unknown"


def test_mount_points_may_have_any_name(monkeypatch) -> None:
    mounts = b"/dev/a / ext4 rw\n/dev/b /media/cl\xe9 vfat rw\n/dev/c /media/my\\040disk xfs rw\n"
    monkeypatch.setattr(Path, "read_bytes", lambda _: mounts)
    assert filesystem_of(Path("/media/my disk/data")) == "xfs"
