"""The systems that can be loaded: a cluster of Racos, or one of stock etcd, on equal terms.

Both sync to disk before they acknowledge, run on one file system, and get the same space quota.
"""

import os
import re
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from racos import __version__

from .drive import BenchError
from .load import LoadError
from .local import (
    ClusterError,
    EtcdCluster,
    LocalCluster,
    NotFound,
    Supervisor,
    find_program,
    named_for,
)

RACOS: Final = "racos"
ETCD: Final = "etcd"
QUEUE: Final = "racos-queue"  # the published algorithm
_OTHER_CODE: Final = re.compile(rf"{RACOS}-k([1-9])")  # so many data fragments; 1: plain copies
_OTHER_CACHE: Final = re.compile(rf"{RACOS}-cache([0-9]{{1,6}})")  # MiB of large values
# etcd's default of 2 GiB ends a longer run of large puts.
_FLAGS: Final = ("--quota-backend-bytes=8589934592",)
_ENDING_SECONDS: Final = 2.0  # a node may close its connections so long before it has ended
_OWN_FLAGS: Final = {
    RACOS: ("--log-level=warn",),
    ETCD: ("--log-level=error",),
    QUEUE: ("--log-level=warn", "--engine=queue"),
}


def flags_of(system: str) -> tuple[str, ...]:
    """What its servers are started with. Raises ValueError if there is no such system."""
    flags = _OWN_FLAGS.get(system)
    if flags is not None:
        return (*_FLAGS, *flags)
    if cache := _OTHER_CACHE.fullmatch(system):
        return (*flags_of(RACOS), f"--value-cache-bytes={int(cache[1]) << 20}")
    code = _OTHER_CODE.fullmatch(system)
    if code is None:
        known = ", ".join((*_OWN_FLAGS, f"{RACOS}-k1", f"{RACOS}-k2", f"{RACOS}-cache512"))
        raise ValueError(f"{system!r} is none of {known}, ..")
    return (*_FLAGS, *_OWN_FLAGS[RACOS], f"--data-fragments={code[1]}")


def version_of(system: str, told: str, *, started: bool) -> str:
    """The version of servers that tell this one.

    Racos tells that of etcd's API, as clients choose features by it; its own is that of the code
    that was started. Of servers that ran already, it may be either.
    """
    if system == ETCD:
        return told
    return __version__ if started else f"with API {told}"


def cluster_of(
    system: str,
    nodes: int,
    data_dir: Path,
    etcd: str | None = None,
    etcd_flags: Sequence[str] = (),
    client_port: int = 0,
    tls: bool = False,
) -> Supervisor:
    """A cluster that is not started yet: use it as a context manager. Raises ClusterError."""
    flags = flags_of(system)
    if system == ETCD:
        return EtcdCluster(
            nodes,
            data_dir=data_dir,
            base_port=client_port,
            flags=(*flags, *named_for(etcd, etcd_flags)),
            tls=tls,
            etcd=etcd,
        )
    return LocalCluster(nodes, data_dir=data_dir, base_port=client_port, flags=flags, tls=tls)


def find_etcd(named: str | None) -> None:
    """Raises BenchError, with what to do, if there is no such program."""
    try:
        find_program("etcd", named)
    except NotFound as error:
        raise BenchError(str(error)) from error


@contextmanager
def running(cluster: Supervisor) -> Iterator[Supervisor]:
    """The cluster started and ready, and trusted."""
    with cluster, trusting(cluster):
        yield cluster


@contextmanager
def explaining(system: str, cluster: Supervisor | None, during: str = "") -> Iterator[None]:
    """A failure inside is a BenchError that names the system, and what dead nodes said last: their
    logs are about to be removed. A death that no client has noticed is a failure as well."""

    def failure(*causes: str) -> BenchError:
        return BenchError(f"{system}: {'; '.join(causes)}" + (during and f" (during {during})"))

    try:
        yield
    except (BenchError, ClusterError, LoadError, OSError) as error:
        raise failure(str(error), *(cluster.deaths(_ENDING_SECONDS) if cluster else ())) from error
    if cluster and (deaths := cluster.deaths()):
        raise failure(*deaths)


@contextmanager
def trusting(cluster: Supervisor) -> Iterator[None]:
    """The certificates that it asks for are where clients, those in other processes too, look for
    them."""
    shown = cluster.client_tls().environ()
    before = {name: os.environ.pop(name, None) for name in shown}
    os.environ.update(shown)
    try:
        yield
    finally:
        for name, value in before.items():
            del os.environ[name]
            if value is not None:
                os.environ[name] = value


def filesystem_of(path: Path) -> str:
    """The type of the file system that holds a path, such as ext4."""
    best, kind = "", "unknown"
    resolved = str(path.resolve())
    for line in os.fsdecode(Path("/proc/mounts").read_bytes()).rstrip("\n").split("\n"):
        _, escaped, fstype, *_ = line.split(" ")
        mount = re.sub(r"\\([0-7]{3})", lambda octal: chr(int(octal[1], 8)), escaped)
        inside = mount == "/" or resolved == mount or resolved.startswith(mount + "/")
        if inside and len(mount) >= len(best):
            best, kind = mount, fstype
    return kind
