"""A mark in a log's directory: another member has shown that this log was longer once.

That one forgets it when it ends, so without the mark some later start would get through.
"""

from racos.storage.disk import Disk
from racos.storage.segment import LogError

__all__ = ["COPY_MARK_NAME", "OldCopy", "is_marked_copy", "mark_copy"]

COPY_MARK_NAME = "old-copy"


class OldCopy(LogError):
    """Nothing is put aside for it: the original may be at hand, or running."""

    def __init__(self, folder: object, proof: str) -> None:
        super().__init__(
            f"{folder}: an old copy, which lacks promises of this member ({proof}): use the "
            "original, or `racos recover`; see docs/storage.md"
        )


def is_marked_copy(disk: Disk) -> bool:
    return COPY_MARK_NAME in disk.list()


def mark_copy(disk: Disk) -> None:
    """Durable on return. OSError if the disk fails."""
    if not is_marked_copy(disk):
        disk.create(COPY_MARK_NAME).close()
    disk.sync_directory()
