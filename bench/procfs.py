"""What server processes use, read from /proc: CPU time, bytes written to disk, memory."""

import os
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from .device import written_to


class Usage(NamedTuple):
    """Since the start of a process, or summed over several."""

    cpu_s: float  # user and system time of all threads; the kernel counts in ticks of 10 ms
    written_bytes: int  # of the page cache made dirty, or written past it

    def __add__(self, other: object) -> Usage:
        assert isinstance(other, Usage)
        return Usage(self.cpu_s + other.cpu_s, self.written_bytes + other.written_bytes)

    def __sub__(self, other: Usage) -> Usage:
        return Usage(self.cpu_s - other.cpu_s, self.written_bytes - other.written_bytes)


def usage(pid: int) -> Usage | None:
    """The usage of one process; None if it is gone."""
    try:
        stat = Path(f"/proc/{pid}/stat").read_text()
        io = Path(f"/proc/{pid}/io").read_text()
    except FileNotFoundError, ProcessLookupError:
        return None
    # The program's name may hold anything, brackets too: fields count from the last bracket.
    fields = stat.rpartition(")")[2].split()
    ticks = int(fields[11]) + int(fields[12])
    lines = dict(line.split(": ") for line in io.splitlines())
    return Usage(ticks / os.sysconf("SC_CLK_TCK"), int(lines["write_bytes"]))


def resident_bytes(pids: Sequence[int]) -> float | None:
    """Memory that a process has in use, the mean of some; None when none of them runs.

    Pages of files that it has mapped count, as they do in etcd's own metric.
    """
    page = os.sysconf("SC_PAGE_SIZE")
    found = []
    for pid in pids:
        with suppress(FileNotFoundError, ProcessLookupError):
            found.append(int(Path(f"/proc/{pid}/statm").read_text().split()[1]) * page)
    return sum(found) / len(found) if found else None


def disk_bytes(directory: Path) -> int:
    """What the files below a directory take on disk; files that vanish meanwhile count as 0."""
    total = 0
    for folder, _, names in os.walk(directory):
        for name in names:
            with suppress(FileNotFoundError):
                total += os.stat(os.path.join(folder, name)).st_blocks * 512
    return total


class Meter:
    """Usage of some processes since the meter was made; one that ends keeps its last reading.

    Linux charges a process a whole large page of its cache for a write of which one block goes to
    the disk. The device's count has what other programs write instead. So with the `directory`
    that they write in, the smaller of the two counts is taken.
    """

    def __init__(self, pids: Sequence[int], directory: Path | None = None) -> None:
        self._directory = directory
        self._device_start = self._device_last = self._device()
        self._start = {pid: seen for pid in pids if (seen := usage(pid)) is not None}
        self._last = dict(self._start)

    def sample(self) -> None:
        """Read all that still run."""
        self._device_last = self._device()
        for pid in self._start:
            seen = usage(pid)
            if seen is not None:
                self._last[pid] = seen

    def used(self) -> Usage:
        """The sum of what was used between start and last sample."""
        total = Usage(0.0, 0)
        for pid, start in self._start.items():
            total += self._last[pid] - start
        if self._device_start is None or self._device_last is None:
            return total
        sent = self._device_last - self._device_start
        if sent <= 0:  # its statistics are switched off
            return total
        return total._replace(written_bytes=min(total.written_bytes, sent))

    def _device(self) -> int | None:
        return None if self._directory is None else written_to(self._directory)
