"""A segment whose file somebody else has removed."""

from racos.buffers import Buffer
from racos.storage.disk import File

__all__ = ["Orphan"]


class Orphan:
    """All of it is there as long as the log has it open; else it is as a file cut to nothing."""

    __slots__ = ("_file",)

    def __init__(self, file: File | None) -> None:
        self._file = file

    def read(self, offset: int, length: int) -> bytes:
        return b"" if self._file is None else self._file.read(offset, length)

    def read_now(self, offset: int, length: int) -> Buffer | None:
        return b"" if self._file is None else self._file.read_now(offset, length)

    def size(self) -> int:
        return 0 if self._file is None else self._file.size()

    def close(self) -> None:
        """The file stays the log's."""
