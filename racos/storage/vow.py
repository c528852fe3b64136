"""What a log's directory says of its own past: the file that tells an empty log from a lost one.

Written before the first segment. While it says "not kept", whatever the log holds is no proof of
what this replica may have promised before: it is silent (racos.core.vow).

A log without the file counts as kept: early versions wrote none, and a job that removes old files
would else take the memory of all members at once. So that removing it does not end a silence, there
is a spare, which is written second.
"""

import logging
import struct
from contextlib import closing
from typing import NamedTuple

from crc32c import crc32c

from racos.storage.disk import Disk
from racos.storage.segment import Damaged, is_segment

__all__ = ["SPARE_NAME", "VOW_NAME", "VowFile", "Written", "open_vow", "read_vow", "write_vow"]

VOW_NAME = "vow"
SPARE_NAME = "spare-vow"
_TEMPORARY = "vow.new"
_MAGIC = b"RACOSVOW"
_HEAD = struct.Struct("<8sI")  # magic, CRC of the rest
_BODY = struct.Struct("<Q??q")  # nonce, fresh, kept, upto; then the nonces met, 8 bytes each
_NONCE = struct.Struct("<Q")

_log = logging.getLogger(__name__)


class Written(NamedTuple):
    """See racos.core.vow.Memory: the same fields."""

    nonce: int  # 63 bits
    fresh: bool
    kept: bool
    upto: int
    met: tuple[int, ...] = ()


class VowFile:
    """The file in a directory, and what it says."""

    def __init__(self, disk: Disk, written: Written) -> None:
        self._disk = disk
        self.written = written

    def write(self, written: Written) -> None:
        """Replace it; durable on return. OSError if the disk fails."""
        write_vow(self._disk, written)
        self.written = written


def open_vow(disk: Disk, *, may_ask: bool, lost: bool = False) -> VowFile:
    """The vow in a log's directory; in one without a log it is made, before anything else.

    `may_ask`: there are so many others that they know what this one may have said. Without them
    nothing that was lost can be known: an empty directory is taken for a new one. `lost`: it is
    none, its log was moved away. Damaged if the file cannot be trusted.
    """
    written = read_vow(disk)
    if written is None:
        nonce = int.from_bytes(disk.random_bytes(8), "little") >> 1
        kept = any(map(is_segment, disk.list())) or not may_ask
        written = Written(nonce, fresh=not kept and not lost, kept=kept, upto=-1)
    for name in (VOW_NAME, SPARE_NAME):
        if not _says(disk, name, written):
            _write(disk, name, written)
    return VowFile(disk, written)


def read_vow(disk: Disk) -> Written | None:
    """What the file says, or the spare of a log that lacks it; None if there is neither. Damaged if
    it cannot be trusted."""
    names = disk.list()
    if VOW_NAME in names:
        return _read(disk, VOW_NAME)
    if SPARE_NAME in names and any(map(is_segment, names)):
        return _read(disk, SPARE_NAME)
    return None


def write_vow(disk: Disk, written: Written) -> None:
    """Replace the file and its spare; durable on return, and whole at every moment before."""
    _write(disk, VOW_NAME, written)
    _write(disk, SPARE_NAME, written)


def _says(disk: Disk, name: str, written: Written) -> bool:
    try:
        return name in disk.list() and _read(disk, name) == written
    except Damaged as error:
        _log.warning("vow.renewed %s", error)
        return False


def _read(disk: Disk, name: str) -> Written:
    with closing(disk.open(name)) as file:
        data = file.read(0, file.size())
    body = data[_HEAD.size :]
    nonces = len(body) - _BODY.size
    if nonces < 0 or nonces % _NONCE.size or _HEAD.unpack_from(data) != (_MAGIC, crc32c(body)):
        raise Damaged(f"{disk.path(name)}: damaged")
    met = tuple(nonce for (nonce,) in _NONCE.iter_unpack(body[_BODY.size :]))
    nonce, fresh, kept, upto = _BODY.unpack_from(body)
    return Written(nonce, fresh, kept, upto, met)


def _write(disk: Disk, name: str, written: Written) -> None:
    nonce, fresh, kept, upto, met = written
    body = _BODY.pack(nonce, fresh, kept, upto) + b"".join(map(_NONCE.pack, met))
    if _TEMPORARY in disk.list():
        disk.remove(_TEMPORARY)  # left by a crash in this function
    with closing(disk.create(_TEMPORARY)) as file:
        file.write_sync([_HEAD.pack(_MAGIC, crc32c(body)) + body], 0)
    disk.rename(_TEMPORARY, name)
    disk.sync_directory()
