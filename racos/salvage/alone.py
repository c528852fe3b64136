"""`--force-new-cluster`: one member of a lost cluster goes on as a cluster of one, with its data.

Its state is salvaged and restored into the same directory; what was there before is put aside in
it, and nothing is deleted. The new files get their places when they are complete, the identity
last, so that whatever a crash leaves is gone on with.

Only the first start with the flag heeds it, and leaves a note in the directory, also where there
was nothing to do: a later one would throw out the members that were added since.
"""

import json
import logging
import shlex
import shutil
import time
from contextlib import suppress
from dataclasses import replace
from os import rename
from pathlib import Path
from typing import Final

from racos.backup.reader import BadDatabase
from racos.backup.restore import write_member
from racos.backup.source import BackupError, Source
from racos.node.disk.datadir import LOG_FOLDER, aside
from racos.node.settings.config import NodeConfig
from racos.node.settings.identity import recall
from racos.paths import exists
from racos.salvage.salvage import NotSalvaged, Salvaged, salvage
from racos.storage.ballast import BALLAST_NAME
from racos.storage.disk import OsDisk
from racos.storage.identity import IDENTITY_NAME, DirectoryLock
from racos.storage.staging import INDEX_FOLDERS
from racos.whole_file import PRIVATE, whole_file

__all__ = ["begin_alone", "is_under_way"]

log = logging.getLogger(__name__)

FLAG: Final = "--force-new-cluster"
_DRAFT = "new-cluster"  # complete; a crash may have interrupted the moves
_NOTE = "new-cluster.json"
_BEFORE = "before-new-cluster-"
_GUIDE = "see docs/lost-quorum.md"


def is_under_way(directory: Path) -> bool:
    """Whether a crash interrupted it when all that is new was there."""
    return exists(directory / _DRAFT)


def begin_alone(config: NodeConfig) -> tuple[NodeConfig, str]:
    """The configuration of the member as it goes on, and a line for the operator.

    Raises BackupError, IdentityError, LogError or OSError; the directory is as it was then, or the
    next start goes on.
    """
    directory = config.data_dir
    if not is_under_way(directory) and (why := _why_not(config)):
        again = f"to use it again when the others are lost, remove {directory / _NOTE}"
        return config, f"{FLAG} has no effect: {why}; take the flag away; {again}"
    with DirectoryLock(directory):
        told = "" if is_under_way(directory) else _prepare(config)
        before = _install(directory)
    return _alone(config), f"{told or 'went on'} as a cluster of one; all that was is in {before}"


def _why_not(config: NodeConfig) -> str:
    """Why there is nothing to do, if that is so; then there is a note."""
    directory = config.data_dir
    if exists(directory / _NOTE):
        return _noted(directory / _NOTE)
    if config.kept is not None and len(config.kept.members) > 1:
        return ""
    with DirectoryLock(directory), whole_file(directory / _NOTE, PRIVATE) as file:
        file.write(json.dumps({"made": _now()}).encode())
    return f"{directory} knows of no other members"


def _noted(path: Path) -> str:
    with suppress(ValueError, TypeError, KeyError):
        note = json.loads(path.read_bytes())
        return f"it was {'done' if 'before' in note else 'given first'} {note['made']}"
    return "it was given before"


def _now() -> str:
    return time.strftime("%Y-%m-%d %H:%M:%S UTC", time.gmtime())


def _prepare(config: NodeConfig) -> str:
    """Make the files of the new member, in a directory of their own; what was taken over."""
    directory = config.data_dir
    file = directory / f"{_DRAFT}.db"
    part = directory / f"{_DRAFT}.part"
    log.info("alone.begin %s", directory)
    shutil.rmtree(part, ignore_errors=True)  # of an attempt that did not end
    try:
        found = salvage([directory], file, is_locked=True)
        _check(config, found)
        part.mkdir(mode=0o700)
        with Source(file) as source:
            write_member(part, source, source.state(), (), _founding(config))
        _write_note(part, directory)
        _move(part, directory / _DRAFT)
    except (BadDatabase, NotSalvaged) as error:
        raise BackupError(f"{FLAG}: {error}; {_GUIDE}") from None
    finally:
        file.unlink(missing_ok=True)
        shutil.rmtree(part, ignore_errors=True)
    return f"{FLAG}: {config.name} goes on with {found.keys} keys at revision {found.revision}"


def _check(config: NodeConfig, found: Salvaged) -> None:
    """Raise BackupError unless all that the member should have is there."""
    if not found.has_state:
        why = "this member began anew, and had taken nothing from the others yet"
    elif found.remains:
        why = "its index is damaged, and its log cannot replace it"
    elif found.lost_keys:
        why = f"the values of {found.lost_keys} keys need parts that other members had"
    elif found.cut_logs:
        why = "its log lacks its last records, which may have been acknowledged writes"
    elif not found.is_whole:
        why = "some of its data needs parts that other members had"
    else:
        return
    directory = shlex.quote(str(config.data_dir))
    raise BackupError(
        f"{FLAG}: {why}; nothing was changed. `racos salvage {directory} ..` makes a backup "
        f"of what several directories have together, or does without the rest: {_GUIDE}"
    )


def _write_note(part: Path, directory: Path) -> None:
    number = 1
    while exists(directory / f"{_BEFORE}{number}"):
        number += 1
    note = {"made": _now(), "before": f"{_BEFORE}{number}"}
    file = OsDisk(part).create(_NOTE)
    file.write_sync([json.dumps(note).encode()], 0)
    file.close()
    OsDisk(part).sync_directory()


def _install(directory: Path) -> Path:
    """Put aside what was there, and the new files in its place; where the old ones are now."""
    draft = directory / _DRAFT
    noted = draft if exists(draft / _NOTE) else directory
    before = directory / str(json.loads((noted / _NOTE).read_bytes())["before"])
    if exists(draft / LOG_FOLDER):  # what is in the directory is the old one's
        before.mkdir(mode=0o700, exist_ok=True)
        indexes = [directory / name for name in INDEX_FOLDERS]
        old = [*indexes, *aside(directory), directory / LOG_FOLDER, directory / IDENTITY_NAME]
        for path in old:
            if exists(path):
                _move(path, before / path.name)
        (before / LOG_FOLDER / BALLAST_NAME).unlink(missing_ok=True)  # it holds nothing
    for name in (LOG_FOLDER, _NOTE, IDENTITY_NAME):
        if exists(draft / name):
            _move(draft / name, directory / name)
    shutil.rmtree(draft)
    OsDisk(directory).sync_directory()
    return before


def _move(path: Path, target: Path) -> None:
    rename(path, target)
    for folder in (target.parent, path.parent):
        OsDisk(folder).sync_directory()


def _founding(config: NodeConfig) -> NodeConfig:
    """Of a new cluster in which this member is alone."""
    return replace(
        config,
        kept=None,
        initial_cluster=((config.name, config.initial_advertise_peer_urls),),
        initial_cluster_state="new",
        data_fragments=0,
        others=(),
    )


def _alone(config: NodeConfig) -> NodeConfig:
    """The same once its directory says so. Others may come, and values be coded for them again."""
    kept = recall(config.data_dir, config.engine)
    return replace(_founding(config), kept=kept, data_fragments=config.data_fragments)
