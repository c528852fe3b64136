"""`racos cluster status`: what each node of a local cluster is and does, as a table or as JSON."""

import json
from pathlib import Path

from rich.console import Console
from rich.table import Table

from .supervisor import LocalCluster, State

_DISK_UNIT = 1024 * 1024
_COLUMNS = 200  # the table takes what it needs; in less room, addresses would be cut

type Row = dict[str, str | int | float | None]


def rows(cluster: LocalCluster) -> list[Row]:
    """One per node. None is what a node does not tell, or what one that is stopped has not."""
    lanes_off = cluster.lanes_off()
    return [_row(cluster, name, lanes_off) for name in cluster.names]


def _row(cluster: LocalCluster, name: str, lanes_off: set[str] | None) -> Row:
    state = cluster.state(name)
    running = state is State.RUNNING
    missing = cluster.figure(name, "racos_fragments_missing") if running else None
    return {
        "node": name,
        "state": "stopped" if state is State.GONE else state.value,
        "pid": None if state is State.GONE else cluster.pid(name),
        "clients": cluster.endpoint(name),
        "peers": cluster.spec.node(name).peer_url.removeprefix("http://"),
        "ready": _readiness(cluster, name) if running else "no",
        "lane": None if lanes_off is None else "off" if name in lanes_off else "on",
        "votes": _vote(cluster, name) if running else None,
        "missing": None if missing is None else int(missing),
        "scrub": _scrubbed(cluster, name) if running else None,
        "MiB on disk": round(_disk_bytes(cluster.data_path(name)) / _DISK_UNIT, 1),
    }


def show_table(found: list[Row]) -> None:
    table = Table(*found[0], box=None)
    for row in found:
        table.add_row(*("-" if value is None else str(value) for value in row.values()))
    Console(width=_COLUMNS).print(table)


def show_json(found: list[Row]) -> None:
    print(json.dumps([{key.replace(" ", "_"): row[key] for key in row} for row in found], indent=1))


def _readiness(cluster: LocalCluster, name: str) -> str:
    """Whether it takes part; for one that has lost its memory, how far it is with that."""
    if not cluster.figure(name, "racos_silent"):
        return "yes" if cluster.is_ready(name) else "no"
    upto = cluster.figure(name, "racos_silent_upto_round")
    done = cluster.figure(name, "racos_silent_round")
    if upto is None or done is None or upto < 0:
        return "silent"
    if cluster.figure(name, "racos_fragments_corrupt"):
        return "values lost"
    if done > upto:
        return "lacks fragments"
    return f"round {done:.0f} of {upto:.0f}"


def _vote(cluster: LocalCluster, name: str) -> str | None:
    """Whether it has one; and how many values are still coded for another number of members."""
    votes, left = (
        cluster.figure(name, "racos_votes"),
        cluster.figure(name, "racos_values_to_recode"),
    )
    if votes is None or left is None:
        return None
    if not left and cluster.figure(name, "racos_copy_incomplete"):
        return "yes, copy incomplete"
    return ("yes" if votes else "no") + (f", {left:.0f} to recode" if left else "")


def _scrubbed(cluster: LocalCluster, name: str) -> str | None:
    """How far a node is with checking what it has at rest, or when it was done with that."""
    if cluster.figure(name, "racos_files_damaged"):
        return "files damaged"
    progress = cluster.figure(name, "racos_scrub_progress")
    since = cluster.figure(name, "racos_scrub_last_pass_seconds")
    if progress is None or since is None:
        return None
    return f"{progress:.0%}" if progress < 1 or since < 0 else f"{since / 60:.0f} min ago"


def _disk_bytes(directory: Path) -> int:
    """Space that files take on disk, preallocated and sparse parts as the file system counts."""
    total = 0
    for path in directory.rglob("*"):
        try:
            total += path.lstat().st_blocks * 512
        except FileNotFoundError:
            continue  # a running node may remove what it has just listed
    return total
