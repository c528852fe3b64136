"""How many bytes of its own batches a member has under way, where the network holds them up.

All that members say to each other waits behind the batches. If that takes longer than their
patience, they ask, widen and rebuild, all by the same way, until nothing comes in time any more. So
what would only wait in a socket waits in the batcher instead.

Nothing is held back unless bytes were seen to wait for the network: batches that take long because
of disks, or distance, do not get quicker by being few.
"""

from math import inf
from typing import Final

BACKLOG_SECONDS: Final = 0.04  # any large batch takes a moment to leave
QUEUE_SECONDS: Final = 0.1  # that batches may wait for the network; less than any patience
BYTES_MIN: Final = 4 << 10
_GROWTH: Final = 1.5
_FULL: Final = 0.9  # two batches of about half of it


class Throttle:
    """Times in seconds."""

    __slots__ = (
        "_backlog_at",
        "_batch_bytes_max",
        "_bytes_max",
        "allowance",
        "batch_bytes",
        "held",
    )

    def __init__(self, batches: int, batch_bytes: int) -> None:
        """So many batches of that size are under way at most without it."""
        self.allowance = inf  # bytes
        self.batch_bytes = self._batch_bytes_max = batch_bytes  # with so many a batch is full
        self.held = 0  # batches that the network has held up
        self._bytes_max = batches * batch_bytes
        self._backlog_at: dict[int, float] = {}  # by peer

    def backlog(self, peer: int, now: float) -> None:
        """Bytes for that peer wait for the network."""
        self._backlog_at[peer] = now

    def narrow(self, since: float) -> int:
        """Bit set of the peers for which a batch that was proposed then has had to wait."""
        late = since + BACKLOG_SECONDS
        return sum([1 << peer for peer, at in self._backlog_at.items() if at >= late])

    def is_full(self, under_way: int) -> bool:
        return under_way >= _FULL * self.allowance

    def held_up(self, size: int, seconds: float, trip: float) -> None:
        """So many bytes took so long because of the network, on which a word takes a `trip`."""
        self.held += 1
        self._allow(max(size * (QUEUE_SECONDS + trip) / seconds, BYTES_MIN))

    def passed(self) -> None:
        """A batch was not held up, and more could have gone with it."""
        self._allow(_GROWTH * self.allowance)

    def _allow(self, size: float) -> None:
        """In two batches: one is on its way while the other is synced and decided."""
        self.allowance = size if size < self._bytes_max else inf
        self.batch_bytes = int(min(size / 2, self._batch_bytes_max))
