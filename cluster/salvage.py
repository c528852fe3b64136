"""`racos salvage`: what the remaining members of a cluster have left, as a backup."""

import sys
import time
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from .interruption import interruptible
from .spec import ClusterError

if TYPE_CHECKING:
    from racos.salvage.remains import Remains
    from racos.salvage.salvage import Salvaged

_PATIENCE = 1.0  # seconds before, and between, lines about the progress
_INCOMPLETE = 3  # exit code: the backup was written, but something is not in it


def salvage_command(
    directories: Annotated[
        list[Path], typer.Argument(metavar="DIR...", help="Data directories of stopped members.")
    ],
    to: Annotated[Path, typer.Option(metavar="FILE", help="Backup to write.")],
    accept_loss: Annotated[
        bool, typer.Option("--accept-loss", help="Write it though something is lost.")
    ] = False,
) -> None:
    """Make a backup of what is left of a cluster that has lost its quorum for good.

    Nothing in the directories is changed. Ends with 0 if the backup has everything that they should
    have, 1 if none was written, 3 if it was written with --accept-loss and something is not in it.
    """
    from racos.salvage.salvage import NotSalvaged, salvage

    told = time.monotonic()

    def progress(text: str) -> None:
        nonlocal told
        if time.monotonic() - told >= _PATIENCE:
            told = time.monotonic()
            print(f"racos salvage {text}", file=sys.stderr, flush=True)

    try:
        with interruptible():
            found = salvage(directories, to, accept_loss=accept_loss, progress=progress)
    except NotSalvaged as error:
        raise ClusterError(str(error)) from None
    print("\n".join(describe(found)))
    if found.size is None:
        raise ClusterError(
            f"{to} was not written, as something is lost: give the directories of more members, or "
            "--accept-loss to do without it"
        )
    keys = found.keys - found.lost_keys
    print(f"saved revision {found.revision} with {keys} keys, {found.size} bytes, to {to}")
    if not found.is_whole:
        raise typer.Exit(_INCOMPLETE)


def describe(found: Salvaged) -> list[str]:
    """What was found, a line each."""
    lines = []
    for source in found.sources:
        when = time.strftime("%Y-%m-%d %H:%M:%S UTC", time.gmtime(source.written_at))
        log = f"last written {when}" if source.written_at else "without a log"
        lines.append(f"{source.directory}: member {source.name}, {log}")
        lines += [f"damaged: {each}" for each in source.damage]
    if found.is_complete and not (found.remains or found.gaps or found.is_cut):
        lines.append("these members have every write that was acknowledged")
    elif not found.is_complete and found.members > 1:
        lines.append(
            f"too few of {found.members} members to be sure: what the others acknowledged while "
            "these were away, or behind, is not here"
        )
    if found.guessed:
        lines.append(
            f"taken, as they may have been acknowledged: the last writes ({found.guessed} batches)"
        )
    return lines + (_of_index(found.remains) if found.remains else []) + _losses(found)


def _of_index(remains: Remains) -> list[str]:
    lines = ["lost: the history, as the index is damaged and the logs cannot replace it"]
    if remains.lacks_keys:
        lines.append(
            "lost: keys of that index, maybe more than are named here; the last transactions may "
            "have come out otherwise without them"
        )
    else:
        lines.append("all present keys of that index could be read")
    if remains.lacks_rest:
        lines.append("unsure: leases, alarms, users or roles of that index may be missing or wrong")
    return lines


def _losses(found: Salvaged) -> list[str]:
    lines = []
    if not found.has_state:
        lines.append("lost: everything; these members began anew, and had taken nothing yet")
    if found.gaps:
        lines.append(
            f"unsure: {found.gaps} times it is not known which writes were decided; those that are "
            "here were taken"
        )
    lines += [
        f"unsure: the log of {name} lacks its last records, which may have been acknowledged writes"
        for name in found.cut_logs
    ]
    if found.is_cut:
        lines.append("lost: newer writes, as too much is missing before them")
    if found.lost_batches:
        lines.append(f"lost: {found.lost_batches} batches of writes that cannot be read")
    if found.lost_writes:
        lines.append(f"lost: {found.lost_writes} transactions that compare a value that is lost")
    if found.lost_keys:
        more = found.lost_keys - len(found.named)
        names = ", ".join(_shown(key) for key in found.named) + (f" and {more} more" * bool(more))
        lines.append(f"lost: the values of {found.lost_keys} keys: {names}")
    if found.lost_values and not found.lost_keys:
        lines.append(f"lost: {found.lost_values} values of the past; all present ones are there")
    return lines


def _shown(key: bytes) -> str:
    """On one line, whatever is in it."""
    text = key.decode(errors="backslashreplace")
    return text if text.isprintable() else repr(text)[1:-1]
