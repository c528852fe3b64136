"""Backups and lists under way, here and at other members: dead batches are kept for them.

Their values lie on k members, and each of these frees by itself what a compaction has dropped. So a
member says in its greeting where it stood when its oldest such read began.
"""

from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Final

from racos.node.log.catalog import Catalog

SILENT_SECONDS: Final = 30.0  # so long the word of a member stands that is not heard any more
BATCHES_MAX: Final = 250_000  # dead ones are in memory: about 1 KiB each
_NEVER: Final = 1 << 62


class LongReads:
    """One per driver."""

    __slots__ = ("_given_up", "_others", "_own", "_report")

    def __init__(self, report: Callable[[str], None]) -> None:
        self._report = report
        self._own: Counter[int] = Counter()  # reads by position
        self._others: dict[int, tuple[int, float]] = {}  # by peer: a position, and when it was said
        self._given_up = 0  # the position of the read of which that was said last

    @contextmanager
    def reading(self, position: int) -> Iterator[None]:
        """Meanwhile somebody here wants the values that there were with all below it applied."""
        position = max(position, 1)
        self._own[position] += 1
        try:
            yield
        finally:
            self._own[position] -= 1
            if not self._own[position]:
                del self._own[position]

    @property
    def own(self) -> int:
        """What to tell the others; 0 if nobody reads."""
        return min(self._own, default=0)

    @property
    def readers(self) -> int:
        """Members for whose reads batches are kept here; this one counts, too."""
        return bool(self._own) + len(self._others)

    @property
    def wanted(self) -> int:
        """Batches that die from this position on are kept."""
        others = [position for position, _ in self._others.values()]
        return min([*self._own, *others], default=_NEVER)

    def hear(self, peer: int, position: int, now: float) -> None:
        """`own` of that member, from a greeting that has just come. That it is not suspected would
        not do: after a pause of its own a member suspects nobody."""
        if position:
            self._others[peer] = position, now
        else:
            self._others.pop(peer, None)

    def expire(self, now: float) -> None:
        self._others = {
            peer: (position, at)
            for peer, (position, at) in self._others.items()
            if now - at < SILENT_SECONDS
        }

    def free(self, catalog: Catalog, passed: int, *, has_room: bool) -> None:
        """As `Catalog.free`, but what a read may want stays, as long as there is room for it."""
        wanted = self.wanted
        if has_room and catalog.dying <= BATCHES_MAX:
            catalog.free(min(passed, wanted))
        elif catalog.free(passed) >= wanted and wanted != self._given_up:
            self._given_up = wanted
            why = f"there are over {BATCHES_MAX} batches" if has_room else "the disk is nearly full"
            self._report(f"space.not_kept: a backup or a long list may fail for old values: {why}")
