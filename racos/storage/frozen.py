"""An index looked at without touching it, in the state that its files have.

Opening a database writes into its directory, even when it is opened for reading. So what is opened
is a directory of links to its files, elsewhere.
"""

import shutil
import tempfile
from collections.abc import Iterator
from pathlib import Path

from rocksdict import AccessType

from racos.errors import ShelfError
from racos.paths import exists, is_file, matching
from racos.storage.ballast import NO_SPACE
from racos.storage.index import (
    DAMAGED,
    OWNER,
    entries_between,
    index_options,
    merge,
    one_line,
    open_database,
    owner_of,
)
from racos.storage.longstep import COPIES, COPIES_END, Changes, unfinished
from racos.storage.table_keys import table_keys

__all__ = ["DamagedIndex", "FrozenIndex", "thaw"]

_NEVER_CHANGED = (".sst", ".blob")  # once they are written
_WRITTEN = "rocksdict-config.json"  # by the library, whenever it opens a database


class FrozenIndex:
    """What the files of an index hold. Every block is checked when it is read."""

    _IS_STRICT = True

    def __init__(self, directory: Path) -> None:
        """ShelfError if it cannot be opened, or a node has found it damaged. OSError if there is no
        room for temporary files, which says nothing about it."""
        self.directory = directory
        damaged = directory / DAMAGED
        if self._IS_STRICT and exists(damaged):
            raise ShelfError(f"{damaged}: a node found damage in it while it ran")
        options = index_options()
        options.set_paranoid_checks(self._IS_STRICT)
        self._links = Path(tempfile.mkdtemp(prefix="racos-fsck-"))
        try:
            self._link()
            self._db = open_database(self._links, options, AccessType.read_only())
        except Exception as error:  # the library has one type for all that goes wrong
            shutil.rmtree(self._links)
            if isinstance(error, OSError) and error.errno in NO_SPACE:
                raise
            raise ShelfError(f"{directory}: index cannot be opened: {self._text(error)}") from None

        self._ahead: Changes = {}  # of a long step that a start would finish
        try:
            if self._IS_STRICT or self.get(COPIES) is not None:
                for piece in unfinished(self._stored(COPIES, COPIES_END)):
                    self._ahead.update(piece)
        except ShelfError:
            self.close()
            raise
        self._sorted = sorted(self._ahead.items())

    def get(self, key: bytes) -> bytes | None:
        if key in self._ahead:
            return self._ahead[key]
        try:
            found: bytes | None = self._db.get(key)
        except Exception as error:  # as above
            raise ShelfError(f"{self.directory}: index is damaged: {self._text(error)}") from None
        return found

    def scan(self, start: bytes, end: bytes) -> Iterator[tuple[bytes, bytes]]:
        """In order, start <= key < end."""
        return merge(self._stored(start, end), entries_between(self._sorted, start, end), False)

    def _stored(self, start: bytes, end: bytes) -> Iterator[tuple[bytes, bytes]]:
        entries = self._db.iter()
        try:
            entries.seek(start)
            while entries.valid() and (key := entries.key()) < end:
                yield key, entries.value()
                entries.next()
            entries.status()
        except Exception as error:  # as above
            raise ShelfError(f"{self.directory}: index is damaged: {self._text(error)}") from None

    def belongs_to(self, member_id: int, cluster_id: int) -> bool:
        """Whether it is that member's; one of which nothing was ever flushed can be anybody's."""
        return self.get(OWNER) in (None, owner_of(member_id, cluster_id))

    def close(self) -> None:
        self._db.close()
        shutil.rmtree(self._links)

    def _link(self) -> None:
        for path in self.directory.iterdir():
            if path.name == _WRITTEN:
                _copy(path, self._links)
            else:
                (self._links / path.name).symlink_to(path.absolute())

    def _text(self, error: Exception) -> str:
        return one_line(error).replace(str(self._links), str(self.directory))


class DamagedIndex(FrozenIndex):
    """Opens though files are bad or missing, if their list is sound. Reads that need them fail."""

    _IS_STRICT = False

    def names(self) -> Iterator[bytes]:
        """Keys to ask for: in no order, some more than once, and some that are not there."""
        yield from self._ahead
        for path in matching(self.directory, "*.sst"):
            yield from table_keys(path)

    def is_readable(self, start: bytes, end: bytes) -> bool:
        try:
            for _ in self.scan(start, end):
                pass
        except ShelfError:
            return False
        return True

    def _link(self) -> None:
        """CURRENT only names the list of files, and can be done without."""
        super()._link()
        manifests = matching(self.directory, "MANIFEST-*")
        if len(manifests) == 1:
            current = self._links / "CURRENT"
            current.unlink(missing_ok=True)  # a link: the original would be written to
            current.write_text(f"{manifests[0].name}\n")


def thaw(directory: Path, target: Path) -> None:
    """Make an index in the same state, which can be written to while that one stays as it is."""
    target.mkdir(mode=0o700)  # it holds keys and values, outside of the data directory
    for path in directory.iterdir():
        if path.suffix in _NEVER_CHANGED:
            (target / path.name).symlink_to(path.absolute())
        elif is_file(path):
            _copy(path, target)


def _copy(file: Path, folder: Path) -> None:
    try:
        shutil.copyfile(file, folder / file.name)
    except OSError as error:
        if error.errno in NO_SPACE:  # it names the file that was read, maybe of another disk
            raise OSError(error.errno, error.strerror, str(folder)) from None
        raise
