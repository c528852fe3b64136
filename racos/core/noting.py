"""When the log is told which batches were applied.

No client waits for that, and a record of it, with the step of the node's index that rests on it, is
a tenth of the work of a put that comes alone. So one record speaks of all slots of some time. What
a crash takes from it is asked of the others again, or agreed on again from the promises that the
log does have.

Under load a step takes about as long as a round, and all members wait for one that writes it. So
they write theirs at the same time: after rounds that follow from the decided batches alone.
"""

from math import inf

from racos.core.messages import AppliedRecord

NOTE_SECONDS = 0.02  # between two records, if something waits for them
NOTE_BATCHES = 32  # so many do not wait for that
NOTE_BYTES = 32 << 10  # of one lane's descriptors between two common records, at most
_LARGE_BYTES = 2 << 10  # of a descriptor: smaller ones make steps that hold nobody up
COMMON_SECONDS = 0.06  # in the place of NOTE_SECONDS if nothing does, or a common record is ahead


class Noting:
    """Of one life of a replica; `start` is the frontier that its log knows. It waits so many
    `times` as long as usual."""

    __slots__ = ("_common", "_lanes", "_noted_at", "_ones", "_start", "_times")

    def __init__(self, start: int, now: float, lanes: int = 1, times: float = 1.0) -> None:
        self._lanes = lanes
        self._times = times
        self._common = inf  # the frontier at which all members make a record
        self._start = start
        self._ones: list[int] = []
        self._noted_at = now

    def add(self, position: int, size: int = 0) -> None:
        """A batch is handed out for applying: the next one in order. `size` is its descriptor's."""
        self._ones.append(position)
        if size >= _LARGE_BYTES:
            # A power of two of rounds: the ends of longer strides are ends of shorter ones, too.
            stride = self._lanes << (NOTE_BYTES // size // 2).bit_length()
            self._common = min(self._common, position + stride - position % stride)

    def due(self, frontier: int, now: float, often: bool = True) -> AppliedRecord | None:
        """What to write down now, all slots below `frontier` being decided and handed out. `often`:
        there is work that can go on only after a record."""
        if frontier == self._start:
            return None
        if frontier < self._common and len(self._ones) < NOTE_BATCHES:
            patience = NOTE_SECONDS if often and self._common == inf else COMMON_SECONDS
            if now - self._noted_at < patience * self._times:
                return None
        record = AppliedRecord(self._start, frontier, tuple(self._ones))
        self._start, self._ones, self._noted_at, self._common = frontier, [], now, inf
        return record
