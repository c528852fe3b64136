"""A node's data directory: what is in it is opened here, and what is damaged is put aside.

A damaged log may have lost promises, so it is never mended in place. Log and index are moved into
`damaged-1`, `damaged-2` .., which nobody here ever removes, and the node begins without memory: it
is silent until it has taken what it needs from the others (racos.node.integrity.memory_loss). That
takes others: a cluster of which no member may fail, and the queue engine, refuse to start instead.
"""

import errno
import logging
import os
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Final

from racos.core.engine import LANES
from racos.errors import ShelfError, ShelfFull, ShelfTorn
from racos.node.disk.free_space import Room, Sizes
from racos.node.disk.inspection import Inspection
from racos.node.settings.config import NodeConfig
from racos.node.settings.identity import Identity
from racos.paths import exists, is_dir, matching
from racos.storage.ballast import BALLAST_NAME, Ballast
from racos.storage.copy_mark import COPY_MARK_NAME, OldCopy, is_marked_copy, mark_copy
from racos.storage.disk import Disk, DiskSpace, OsDisk, ReadOnlyDisk
from racos.storage.identity import IDENTITY_NAME, IdentityError
from racos.storage.index import DAMAGED, Index, erase, is_in_use, may_pass, means_damage
from racos.storage.lease_mark import mark_leases
from racos.storage.log import Damaged, Log, LogError
from racos.storage.manifest import breaks_off
from racos.storage.mark import MARK_NAME
from racos.storage.removed import REMOVED_NAME
from racos.storage.segment import first_header, is_segment, segment_name
from racos.storage.staging import INDEX_FOLDER, INDEX_FOLDERS, IndexPlace
from racos.storage.vow import VOW_NAME, VowFile, open_vow

__all__ = ["ASIDE", "LOG_FOLDER", "DataDir", "aside", "may_ask", "set_aside", "takes_vow"]

log = logging.getLogger(__name__)

LOG_FOLDER: Final = "log"
ASIDE: Final = "damaged-"
ASIDE_MAX = 3  # then the operator has to look
_BESIDE_SEGMENTS: Final = (VOW_NAME, MARK_NAME, REMOVED_NAME, COPY_MARK_NAME)


class DataDir:
    """Log, index and vow, open or not. Hold the directory's lock."""

    log: Log
    vow: VowFile
    room: Room
    inspection: Inspection | None = None
    _written: tuple[int, int, int]  # the segment that was last seen to be written: device, inode
    owes_leases = False  # an earlier life may have granted read leases

    def __init__(
        self, config: NodeConfig, identity: Identity, disk: Callable[[Path], Disk]
    ) -> None:
        self._path = config.data_dir
        self._segment_bytes = config.segment_bytes
        self._scrub_rate = config.scrub_bytes_per_second
        self._disk = disk
        self._ids = {"member_id": identity.member_id, "cluster_id": identity.cluster_id}
        self._may_ask = may_ask(config)
        self._takes_vow = takes_vow(config)
        self._is_founder = config.initial_cluster_state == "new"
        self._grants_leases = config.max_clock_drift > 0
        self._log: Log | None = None
        self.index: Index | None = None
        self._unusable: ShelfError | None = None  # why the index is being rebuilt
        self.place = IndexPlace(self._path, **self._ids)

    def check_owner(self) -> None:
        """Before an identity is written in the place of a lost one: flags would not count after
        that. IdentityError if the log is not of that member."""
        identity, folder = self._path / IDENTITY_NAME, self._path / LOG_FOLDER
        if exists(identity) or not is_dir(folder):
            return
        header = first_header(ReadOnlyDisk(folder))
        if header and self._ids != {"member_id": header.member_id, "cluster_id": header.cluster_id}:
            raise IdentityError(
                f"{identity} is missing, and the log belongs to member {header.member_id:x} of "
                f"cluster {header.cluster_id:x}, which the flags do not name: put it back, or give "
                "the --initial-... flags with which this directory was made"
            )

    def open(self) -> Index:
        """Open everything; the index. LogError, ShelfError or OSError: see `mend`."""
        if self._unusable is None:
            self.place.unshelve()  # an earlier start has ended before the index was rebuilt
        self.place.settle()
        folder = self._path / LOG_FOLDER
        _tell_if_elsewhere(folder)
        _tell_if_elsewhere(self.place.path)
        if not _has_log(folder):
            self._check_without_log(folder)
        disk = self._disk(folder)
        if is_marked_copy(disk):
            raise OldCopy(folder, f"an earlier start has left the file {COPY_MARK_NAME}")
        sizes = Sizes.of(disk.space().total)
        ballast = Ballast(disk, sizes.ballast)
        if disk.space().free < sizes.cramped:
            ballast.give(ballast.size_bytes)  # a start has to write a little, too
        # Of two, the other one either knows that the cluster has begun, or nobody is left who does.
        lost = bool(aside(self._path)) or (self._may_ask and not self._is_founder)
        self.vow = open_vow(disk, may_ask=self._takes_vow, lost=lost)
        # Without its memory a member cannot know.
        self.owes_leases |= mark_leases(disk, grants=self._grants_leases)
        self.owes_leases |= not self.vow.written.kept
        segment = min(self._segment_bytes, sizes.segment)
        self.log = Log.open(disk, **self._ids, segment_bytes=segment, ballast=ballast)
        self._log = self.log
        if not self.log.is_whole and not os.path.lexists(self.place.path):
            raise Damaged(f"{self.place.path}: the index is gone, and the log cannot replace it")
        self._written = (0, 0, 0)
        self.room = Room(partial(self._space, disk), ballast, lambda: self.log.written_bytes)
        self.place.memtable_bytes = sizes.memtable
        if breaks_off(self.place.path):
            self._keep_index()
        self.index = self.place.open()
        self.index.may_flush = self.room.may_flush
        self.inspection = Inspection(self.log, self.index, ballast, self._scrub_rate)
        return self.index

    def _keep_index(self) -> None:
        """Only a start shows whether the log has what the files have that are no longer listed."""
        try:
            self.place.keep_files()
            fate = f"they are kept in {self.place.kept} until a start succeeds"
        except OSError as error:  # a crash is far likelier than damage, and must not stop a start
            fate = f"they cannot be kept: {error.strerror}"
        log.warning("index.list_cut its list of files breaks off, by a crash or damage; %s", fate)

    def _space(self, disk: Disk) -> DiskSpace:
        """OSError if the next start would not find the file that the log is written to: writes to
        it go on succeeding, and would be acknowledged."""
        number = self.log.durable_segment
        if self.log.durable_sequence:
            path = self._path / LOG_FOLDER / segment_name(number)
            try:
                found = path.stat()
            except FileNotFoundError:
                raise OSError(errno.ENOENT, f"{path} was removed, or moved away") from None
            before, self._written = self._written, (number, found.st_dev, found.st_ino)
            if before[0] == number and before != self._written:
                raise OSError(errno.ESTALE, f"{path} was replaced by another file")
        return disk.space()

    @property
    def is_blank(self) -> bool:
        """Whether nothing was ever logged here, or put aside."""
        return not self.log.last_sequence and not aside(self._path)

    def _check_without_log(self, folder: Path) -> None:
        """Raise LogError if there are signs that there was one."""
        if aside(self._path) and not self._may_ask:
            raise LogError(
                f"{folder}: there is no log, {aside(self._path)[-1]} has one that was put "
                "aside, and there are no others to recover from: put it back, or begin anew in "
                "another directory"
            )
        if exists(self.place.path):
            raise Damaged(f"{folder}: the log is gone, its index is here")

    def mend(self, error: Exception) -> None:
        """What `open`, or a start on what it gave, failed with: make the next try worth it, or
        raise it again."""
        is_whole = self._log is not None and self._log.is_whole
        try:
            self.close()
        except ShelfError as second:  # a disk that fails is no place to move things on
            raise ShelfError(f"{error}; {second}") from None
        if isinstance(error, ShelfFull):
            raise error
        if is_in_use(error):  # whoever that is may be writing to the log, too
            raise ShelfError(f"{error}; it is kept, as another process may be using it")
        if self._unusable is not None:
            self.place.unshelve()
            unusable, self._unusable, is_whole = self._unusable, None, False
            if may_pass(unusable) or not self._may_ask:
                raise ShelfError(f"{unusable}; it is kept, as the log cannot replace it: {error}")
        if isinstance(error, ShelfError) and is_whole:
            log.warning("index.rebuilt from the log, as it cannot be used: %s", error)
            self.place.shelve()
            self._unusable = error
        elif self._may_ask and (isinstance(error, Damaged) or self._is_damage(error)):
            place = set_aside(self._path, str(error))
            text = str(error).removesuffix("; nothing was changed")
            log.error("recover.begun %s; log and index are in %s now", text, place)
        else:
            raise error

    def mark_as_copy(self, proof: str) -> OldCopy:
        """So that no start succeeds any more; what to end with."""
        folder = self._path / LOG_FOLDER
        try:
            mark_copy(self._disk(folder))
        except OSError as error:
            proof += f"; that cannot be noted here: {error.strerror}"
        return OldCopy(folder, proof)

    def note_started(self) -> None:
        """A start on what `open` gave has succeeded."""
        self._unusable = None
        self.place.discard_shelved()
        erase(self.place.kept)

    def _is_damage(self, error: Exception) -> bool:
        """Of an index; not what another start, or more room on the disk, would cure."""
        if not isinstance(error, ShelfError):
            return False
        if isinstance(error, ShelfTorn):
            return True
        return exists(self.place.path / DAMAGED) or means_damage(error)

    def close(self) -> None:
        self.close_index()
        if self._log is not None:
            self._log.close()
            self._log = None

    def close_index(self) -> None:
        if self.inspection is not None:
            self.inspection.close()
            self.inspection = None
        if self.index is not None:
            index, self.index = self.index, None
            index.close()

    def install(self) -> Index:
        """Close everything, and open it with the staged index in the present one's place."""
        self.close()
        self.place.install()
        return self.open()


def may_ask(config: NodeConfig) -> bool:
    """Whether there are so many others that they know what a member may have said."""
    if config.engine != LANES:
        return False
    kept = config.kept
    if kept is not None and kept.voters:
        voters = [member.id for member in kept.members[: kept.voters]]
        if kept.member_id not in voters:
            return True  # it has no vote, and the others have everything
    return config.f > 0


def takes_vow(config: NodeConfig) -> bool:
    """Whether a member on an empty directory has to hear the others before it speaks. One of two
    cannot be rebuilt, but must not pass for a new one and contradict what it has promised."""
    return may_ask(config) or (config.engine == LANES and config.n == 2)


def _has_log(folder: Path) -> bool:
    """Or any part of one; a new volume has a `lost+found`. A link that leads nowhere raises
    OSError: a disk that is not mounted is no damage."""
    names = os.listdir(folder) if os.path.lexists(folder) else []
    return any(is_segment(name) or name in _BESIDE_SEGMENTS for name in names)


def _tell_if_elsewhere(folder: Path) -> None:
    if folder.is_symlink():
        what = "a link: what replaces it after damage or a long absence is made beside it"
    elif folder.is_mount():
        what = "a mount point: this member ends if it has to replace it"
    else:
        return
    log.warning("files.elsewhere %s is %s; keep the data directory on one disk", folder, what)


def aside(path: Path) -> list[Path]:
    """What was put aside in a data directory, in order."""
    found = [each for each in matching(path, f"{ASIDE}*") if _number(each) > 0]
    return sorted(found, key=_number)


def _number(path: Path) -> int:
    digits = path.name.removeprefix(ASIDE)
    return int(digits) if digits.isdecimal() else 0


def set_aside(path: Path, why: str) -> Path:
    """Move log and index out of the way, because of `why`; where they are now. LogError if there is
    nothing to move, too much was moved before, or one of them is a mount point.
    """
    if not exists(path / LOG_FOLDER) and not exists(path / INDEX_FOLDER):
        raise LogError(f"{why}; {path} has neither a log nor an index")
    there = aside(path)
    if len(there) >= ASIDE_MAX:
        raise LogError(f"{why}; {ASIDE_MAX} damaged logs are in {path} already: remove them first")
    place = path / f"{ASIDE}{_number(there[-1]) + 1 if there else 1}"
    place.mkdir(mode=0o700)
    # The log last: as long as it is there, a start finds the damage again.
    names = [name for name in (*INDEX_FOLDERS, LOG_FOLDER) if exists(path / name)]
    with suppress(OSError):  # what cannot be read goes, too
        if LOG_FOLDER in names and not _has_log(path / LOG_FOLDER):
            names.remove(LOG_FOLDER)  # it may be a new disk
    try:
        _move(names, path, place)
    except OSError as error:
        if error.errno != errno.EBUSY:
            raise
        _move(os.listdir(place), place, path)
        place.rmdir()
        raise LogError(
            f"{why}; {error.filename} is a mount point, and cannot be put aside: see "
            "docs/storage.md, A lost or damaged disk"
        ) from None
    # It holds nothing, and the node that begins anew will want as much.
    (place / LOG_FOLDER / BALLAST_NAME).unlink(missing_ok=True)
    return place


def _move(names: list[str], source: Path, target: Path) -> None:
    for name in names:
        (source / name).rename(target / name)
        for folder in (target, source):
            OsDisk(folder).sync_directory()
