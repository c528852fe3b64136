"""A group commit: everything queued at one moment, written and synced together.

Segments that are to go are removed here as well, so that all work on the disk is in one place and
in whatever thread that is done in.
"""

from collections.abc import Sequence
from contextlib import suppress
from functools import partial

from racos.buffers import Buffer
from racos.storage.aio import Aio
from racos.storage.ballast import Ballast, insist
from racos.storage.direct import BLOCK_BYTES, DIRECT_BYTES_MIN, are_short
from racos.storage.disk import NO_SPACE, Disk, File, OsFile
from racos.storage.record import SegmentHeader
from racos.storage.removed import Removed, write_removed
from racos.storage.segment import create_segment, segment_name

__all__ = ["GroupCommit", "Write"]

# Small commits find their place already written with zeros, so that a sync changes neither the
# file's size nor its extents (on ext4 that is 110 us against 200 us for 4 KiB).
AHEAD_BYTES = 64 << 10  # for larger commits they would be a large part of what the disk gets
_ZEROS = memoryview(bytes(AHEAD_BYTES))
# Pieces below this are joined before writing; larger ones go to the kernel without a copy.
_JOIN_BYTES_MAX = 16 << 10


class Write:
    """Bytes that go to one segment, contiguous from `offset`."""

    __slots__ = ("buffers", "creates", "header", "offset", "size")

    def __init__(self, header: SegmentHeader, offset: int, *, creates: bool) -> None:
        self.header = header
        self.offset = offset
        self.creates = creates  # whether the segment has to be made first
        self.size = 0  # bytes
        self.buffers: list[Buffer] = []


class GroupCommit:
    """Records on their way to the disk. `run` once, in any thread, then give it to `Log.done`.

    `file` is the segment being written, which holds records or zeros up to `zeroed_to`; both move
    on while `run` works.
    """

    __slots__ = (
        "_ballast",
        "_disk",
        "_going",
        "_removed",
        "_segment_bytes",
        "_writes",
        "file",
        "has_ended",
        "opened",
        "ran",
        "sequence",
        "size",
        "zeroed_to",
    )

    def __init__(
        self,
        disk: Disk,
        file: File,
        writes: list[Write],
        *,
        segment_bytes: int,
        zeroed_to: int,
        sequence: int,
        size: int,
        going: Sequence[int] = (),
        removed: Removed = Removed(),  # noqa: B008 (a constant)
        ballast: Ballast | None = None,
    ) -> None:
        self._ballast = ballast
        self._disk = disk
        self._going = going  # segments to remove; `removed` lists them already
        self._removed = removed
        self._segment_bytes = segment_bytes
        self._writes = writes
        self.file = file
        self.zeroed_to = zeroed_to
        self.sequence = sequence  # of the last record
        self.size = size  # of all writes, in bytes
        self.opened: list[tuple[int, File]] = []  # segments that `run` created
        self.ran = False
        self.has_ended = False  # it ran, or has failed

    def run(self) -> None:
        """Write and sync. OSError is final: end the process, never retry.

        But for want of space, as long as ballast can be given for it.
        """
        try:
            for write in self._writes:
                if write.creates:
                    self._create(write.header)
                buffers = self._buffers(write)
                sync = partial(self.file.write_sync, buffers, write.offset)
                insist(sync, self._ballast, write.size)
            if self._going:
                self._remove()
            self.ran = True
        finally:
            self.has_ended = True

    def begin(self, aio: Aio) -> bool:
        """In the place of `run`: leave the waiting to the kernel, and `finish` when that has ended.

        OSError is final. If either of the two says False, or raises Refused, `run` is to do it all.
        """
        if len(self._writes) != 1 or self._going or not isinstance(self.file, OsFile):
            return False
        (write,) = self._writes
        if write.creates or write.size <= AHEAD_BYTES:  # `run` would not write the zeros again
            return False
        try:
            return self.file.begin_write_sync(self._buffers(write), write.offset, aio)
        except OSError as error:
            self._end_unless_full(error)
            return False

    def finish(self, aio: Aio) -> bool:
        """Whether what was begun is durable now."""
        try:
            aio.finish()
        except OSError as error:
            self._end_unless_full(error)
            return False
        self.ran = self.has_ended = True
        return True

    def _end_unless_full(self, error: OSError) -> None:
        """To write everything anew is safe for want of space: see `insist`."""
        if error.errno not in NO_SPACE:
            self.has_ended = True
            raise error

    def _create(self, header: SegmentHeader) -> None:
        # All of the segment before is durable here; replay takes that for granted.
        self.file = insist(partial(create_segment, self._disk, header), self._ballast, 0)
        self.zeroed_to = 0
        self.opened.append((header.number, self.file))

    def _remove(self) -> None:
        """A crash after the first step leaves files that the next start removes."""
        insist(partial(write_removed, self._disk, self._removed), self._ballast, 0)
        for number in self._going:
            with suppress(FileNotFoundError):  # somebody else has
                self._disk.remove(segment_name(number))

    def _buffers(self, write: Write) -> list[Buffer]:
        end = write.offset + write.size
        is_direct = write.size >= DIRECT_BYTES_MIN
        if is_direct and are_short(write.buffers):
            buffers, is_direct = write.buffers, False  # joined, the file would take them for long
        else:
            buffers = _joined(write.buffers)
        if is_direct or (end > self.zeroed_to and write.size <= AHEAD_BYTES):
            wanted = -end % BLOCK_BYTES if is_direct else AHEAD_BYTES
            ahead = max(0, min(wanted, self._segment_bytes - end))
            buffers.append(_ZEROS[:ahead])
            end += ahead
        self.zeroed_to = max(self.zeroed_to, end)
        return buffers


def _joined(buffers: list[Buffer]) -> list[Buffer]:
    """The same bytes in fewer pieces, without copying large ones."""
    joined: list[Buffer] = []
    small: list[Buffer] = []
    for buffer in buffers:
        if len(buffer) < _JOIN_BYTES_MAX:
            small.append(buffer)
            continue
        if small:
            joined.append(b"".join(small))
            small = []
        joined.append(buffer)
    if small:
        joined.append(b"".join(small))
    return joined
