"""Finds out that a member runs on an old copy of its directory, such as a volume's snapshot.

Nothing in the copy shows it. So members tell each other how far their logs are synced, and each
repeats to a member that connects what it has heard from that one last. That is part of the
handshake: the copy learns of it before it says anything there.
"""

from collections.abc import Callable
from math import inf
from struct import Struct
from typing import Final, NamedTuple

__all__ = ["PROGRESS_MARK", "TELL_SECONDS", "TESTIMONY_BYTES", "Progress", "Witness"]

PROGRESS_MARK: Final = b"\x07P"  # begins such a frame, and no other: no protobuf has a field 0
TELL_SECONDS: Final = 0.25
_LAYOUT: Final = Struct("<QQQ")
TESTIMONY_BYTES: Final = _LAYOUT.size


class Progress(NamedTuple):
    directory: int  # its number (racos.storage.vow), which a copy shares
    life: int  # drawn by the process; not 0
    sequence: int  # of the log's last synced record


class Witness:
    """One process's part, for itself and for the others. Members go by their ids."""

    def __init__(self, start: Progress, synced: Callable[[], int]) -> None:
        self._start = start
        self._synced = synced
        self._heard: dict[int, bytes] = {}
        self._told: dict[int, int] = {}  # sequences, of those whose version takes them
        self._earlier: dict[int, int] = {}  # the life of this member that each has named first
        self._due_at = -inf

    def hear(self, member_id: int, frame: bytes) -> None:
        said = frame[len(PROGRESS_MARK) :]
        if len(said) >= _LAYOUT.size:
            self._heard[member_id] = said[: _LAYOUT.size]

    def testimony(self, member_id: int) -> bytes:
        """For the welcome of that member."""
        return self._heard.get(member_id, bytes(_LAYOUT.size))

    def lacking(self, member_id: int, testimony: bytes) -> int:
        """How many synced records this log lacks, by the welcome that has just come from there."""
        if len(testimony) < _LAYOUT.size:  # an earlier version
            self._told.pop(member_id, None)
            return 0
        self._told[member_id] = -1
        known = Progress(*_LAYOUT.unpack_from(testimony))
        earlier = self._earlier.setdefault(member_id, known.life)
        if known.directory != self._start.directory:
            return 0
        if known.life == self._start.life:  # a machine may be put back with its memory
            return max(0, known.sequence - self._synced())
        # A life that has come since is a copy of this one, and it is for the copy to end.
        return max(0, known.sequence - self._start.sequence) if known.life == earlier else 0

    def tick(self, now: float, send: Callable[[int, bytes], bool]) -> None:
        """`send(member id, frame)` says whether it is on its way."""
        if now < self._due_at:
            return
        self._due_at, sequence = now + TELL_SECONDS, self._synced()
        frame = PROGRESS_MARK + _LAYOUT.pack(self._start.directory, self._start.life, sequence)
        for member_id, told in self._told.items():
            if told != sequence and send(member_id, frame):
                self._told[member_id] = sequence
