"""The place of a replica's index in its data directory, and how another one takes that place.

The new one is complete and durable as `index.new` before anything moves; then two renames. So
whatever a crash leaves tells what to do: with no `index`, the second rename is still to come.
One that cannot be opened is `index.unusable` while a start tries to rebuild it from the log.
One whose files RocksDB might wrongly delete has links to them in `index.kept` during a start.
"""

from contextlib import suppress
from pathlib import Path

from racos.paths import exists
from racos.storage.disk import OsDisk
from racos.storage.index import MEMTABLE_BYTES, Index, erase

__all__ = ["INDEX_FOLDER", "INDEX_FOLDERS", "IndexPlace", "index_path"]

INDEX_FOLDER = "index"
# It, and all that a crash may leave beside it.
INDEX_FOLDERS = tuple(INDEX_FOLDER + end for end in ("", ".new", ".old", ".unusable", ".kept"))


def index_path(data_dir: Path) -> Path:
    """Where the index is that a start would open, once it has seen to what a crash interrupted."""
    path, new, old, unusable, _ = (data_dir / name for name in INDEX_FOLDERS)
    if exists(unusable):
        return unusable
    if exists(path) or not exists(old):
        return path
    return new if exists(new) else old


class IndexPlace:
    """`index` in a data directory. The index in it is opened and closed by others."""

    def __init__(self, data_dir: Path, member_id: int, cluster_id: int) -> None:
        self._data_dir = data_dir
        self._member_id = member_id
        self._cluster_id = cluster_id
        self.memtable_bytes = MEMTABLE_BYTES  # of an index that is opened
        self.path = data_dir / INDEX_FOLDER
        self._new = data_dir / f"{INDEX_FOLDER}.new"
        self._old = data_dir / f"{INDEX_FOLDER}.old"
        self._unusable = data_dir / f"{INDEX_FOLDER}.unusable"
        self.kept = data_dir / f"{INDEX_FOLDER}.kept"

    def settle(self) -> None:
        """Finish, or undo, what a crash interrupted. Call it before the index is opened."""
        if exists(self._old) and not exists(self.path):
            (self._new if exists(self._new) else self._old).rename(self.path)
            self._sync()
        erase(self._new)
        erase(self._old)

    def shelve(self) -> None:
        """Make way for an index that is rebuilt. This one is kept until that has worked: it may
        have a state that the log never had."""
        if exists(self.path):
            self.path.rename(self._unusable)
            self._sync()

    def unshelve(self) -> None:
        """Put that one back, if there is one; what was rebuilt so far goes."""
        if exists(self._unusable):
            erase(self.path)
            self._unusable.rename(self.path)
            self._sync()

    def discard_shelved(self) -> None:
        if exists(self._unusable):
            self._unusable.rename(self._old)  # in one step: a part of it must not be put back
            self._sync()
            erase(self._old)

    def keep_files(self) -> None:
        """As they are now, until `kept` is erased. Those of an earlier call stay. OSError if they
        cannot be linked."""
        self.kept.mkdir(mode=0o700, exist_ok=True)
        for file in self.path.iterdir():
            with suppress(FileExistsError):
                (self.kept / file.name).hardlink_to(file)
        OsDisk(self.kept).sync_directory()
        self._sync()

    def open(self) -> Index:
        """The index, made if there is none. ShelfError if it cannot be used."""
        return self._open(self.path)

    def stage(self) -> Index:
        """An empty index beside it."""
        erase(self._new)
        return self._open(self._new)

    def _open(self, path: Path) -> Index:
        return Index(
            path,
            member_id=self._member_id,
            cluster_id=self._cluster_id,
            memtable_bytes=self.memtable_bytes,
        )

    def install(self) -> None:
        """Put the staged index, durable and closed, in the place of the present one, closed."""
        self.path.rename(self._old)
        self._sync()
        self._new.rename(self.path)
        self._sync()
        erase(self._old)

    def _sync(self) -> None:
        OsDisk(self._data_dir).sync_directory()
