"""Writes a file that somebody has named: it has its old content until the new one is whole."""

import os
import shutil
from collections.abc import Generator
from contextlib import contextmanager
from pathlib import Path
from typing import BinaryIO, Final

from racos.paths import exists, is_file

__all__ = ["PRIVATE", "is_special", "naming", "whole_file"]

PRIVATE: Final = 0o600


def is_special(path: Path) -> bool:
    """Whether a pipe, a device or a directory is there, which no file may replace."""
    return exists(path) and not is_file(path)


@contextmanager
def whole_file(path: Path, mode: int | None = None, suffix: str = "") -> Generator[BinaryIO]:
    """What is written becomes the file, durably, unless the block raises. A link is followed; a
    pipe or device is written to as it goes. Raises OSError, naming `path`.

    Without a `mode` the file keeps the one it has. Meanwhile the new content is beside it, under a
    name of this process's own, or with `suffix` added.
    """
    # Asked before links are resolved: those of /dev/fd lead to names that are not there.
    if is_special(path):
        with naming(path), path.open("wb") as file:
            yield file
        return
    target = Path(os.path.realpath(path))
    draft = target.with_name(target.name + (suffix or f".{os.getpid()}.part"))
    with naming(path, draft):
        draft.unlink(missing_ok=True)
        try:
            descriptor = os.open(draft, os.O_WRONLY | os.O_CREAT | os.O_EXCL, mode or 0o666)
            with open(descriptor, "wb") as file:
                if mode is None and exists(target):
                    shutil.copymode(target, draft)
                yield file
                file.flush()
                os.fsync(descriptor)
            draft.rename(target)
        finally:
            draft.unlink(missing_ok=True)
        _sync(target.parent)


@contextmanager
def naming(path: Path | str, draft: Path | None = None) -> Generator[None]:
    """Errors of reading and writing name no file, and others a draft that nobody has heard of."""
    try:
        yield
    except OSError as error:
        if error.errno is None or error.filename not in (None, str(draft or path)):
            raise
        raise OSError(error.errno, error.strerror, str(path)) from None


def _sync(directory: Path) -> None:
    try:
        descriptor = os.open(directory, os.O_RDONLY | os.O_DIRECTORY)
    except PermissionError:  # one into which files may only be dropped
        return
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)
