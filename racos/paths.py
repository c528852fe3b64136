"""What is in the file system, for those who act on the answer.

`Path.exists` and its like say no whatever the error, and `Path.glob` finds nothing. On a failing
disk an index would seem to be missing then, and the only copy be deleted as a leftover. These raise
OSError unless the kernel says that nothing is there.
"""

import errno
import os
import stat
from fnmatch import fnmatchcase
from pathlib import Path
from typing import Final

__all__ = ["exists", "is_dir", "is_file", "matching"]

_ABSENT: Final = frozenset((errno.ENOENT, errno.ENOTDIR, errno.ELOOP))


def exists(path: Path) -> bool:
    """Links are followed, here and below."""
    return _mode(path) is not None


def is_dir(path: Path) -> bool:
    return stat.S_ISDIR(_mode(path) or 0)


def is_file(path: Path) -> bool:
    return stat.S_ISREG(_mode(path) or 0)


def matching(folder: Path, pattern: str) -> list[Path]:
    """What it holds with such names, sorted; nothing if it is no folder."""
    names = os.listdir(folder) if is_dir(folder) else []
    return [folder / name for name in sorted(names) if fnmatchcase(name, pattern)]


def _mode(path: Path) -> int | None:
    try:
        return os.stat(path).st_mode
    except OSError as error:
        if error.errno not in _ABSENT:
            raise
    except ValueError:  # no file can have that name
        pass
    return None
