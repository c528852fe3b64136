"""Local clusters and the machine they are on: which of them run, and whose they are."""

import os
import pwd
from pathlib import Path

from racos.paths import exists

from .spec import ClusterError, load

_DATA_DIR = b"--data-dir="


def running_clusters() -> dict[Path, list[str]]:
    """Directories of the local clusters that run, each with the names of its running nodes."""
    found: dict[Path, list[str]] = {}
    for process in Path("/proc").glob("[0-9]*"):
        try:
            words = (process / "cmdline").read_bytes().split(b"\0")
        except OSError:
            continue  # it has ended, or is none of our business
        for word in words:
            if word.startswith(_DATA_DIR):
                data = Path(os.fsdecode(word.removeprefix(_DATA_DIR)))
                if data.is_absolute() and _holds_cluster(data.parent):
                    found.setdefault(data.parent, []).append(data.name)
    return {directory: sorted(names) for directory, names in sorted(found.items())}


def act_as_owner(directory: Path) -> None:
    """Give up being root for good where the cluster is another user's: files of root's in there
    would keep the owner from going on with it."""
    if os.geteuid() != 0 or not exists(directory):
        return
    owner = directory.stat()
    if owner.st_uid == 0:
        return
    try:
        os.initgroups(pwd.getpwuid(owner.st_uid).pw_name, owner.st_gid)
    except KeyError:  # a number without a name, as in containers
        os.setgroups([owner.st_gid])
    os.setgid(owner.st_gid)
    os.setuid(owner.st_uid)
    if not os.access(directory, os.R_OK | os.W_OK | os.X_OK):
        raise ClusterError(f"{directory} belongs to user {owner.st_uid}, who cannot get there")


def _holds_cluster(directory: Path) -> bool:
    try:
        return load(directory)[0].system == "racos"
    except ClusterError:
        return False
