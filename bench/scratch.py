"""The directory in which a run keeps its clusters, and those that runs before it have left behind.

A run that is killed removes nothing. Each therefore holds a lock in its directory, which the kernel
lets go of when the process ends, however it does: a directory whose lock is free is left over.
"""

import fcntl
import shutil
import tempfile
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final

from racos.paths import is_dir

from .cases import counted
from .local import ClusterError, EtcdCluster, LocalCluster

_PREFIX: Final = "racos-bench-"
_LOCK: Final = "run.lock"


@contextmanager
def data_dir(named: Path | None) -> Iterator[Path]:
    """An empty directory in the one named, or in the working directory; removed at the end."""
    with tempfile.TemporaryDirectory(prefix=_PREFIX, dir=_parent(named)) as name:
        directory = Path(name)
        unlocked = directory / f"{_LOCK}.new"
        with open(unlocked, "w") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            unlocked.rename(directory / _LOCK)  # nobody sees it before it is locked
            yield directory


def remove_leftovers(named: Path | None, say: Callable[[str], None]) -> None:
    """Remove the directories of runs that are gone, and end what still runs of their clusters.

    `say` takes a line for each. Whatever else is there, and what cannot be told, is left alone.
    """
    for directory in sorted(_parent(named).glob(f"{_PREFIX}*")):
        if directory.is_symlink() or not is_dir(directory):
            continue
        # Without a lock it is none of ours, or that of another user; BlockingIOError: it is in use.
        unclear = suppress(FileNotFoundError, PermissionError, BlockingIOError)
        with unclear, open(directory / _LOCK) as lock:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            ended = sum(map(_end_cluster, sorted(directory.iterdir())))
            shutil.rmtree(directory)
            servers = f", with {counted(ended, 'server')} that still ran" if ended else ""
            say(f"removed {directory}, left by a run that is gone{servers}")


def _parent(named: Path | None) -> Path:
    if named is None:
        return Path.cwd()
    named.mkdir(parents=True, exist_ok=True)
    return named


def _end_cluster(directory: Path) -> int:
    """End the nodes that still run of the cluster in a directory; how many there were."""
    for kind in (LocalCluster, EtcdCluster):
        with suppress(ClusterError):
            cluster = kind.open(directory)
            running = cluster.pids()
            cluster.stop_all()
            return len(running)
    return 0
