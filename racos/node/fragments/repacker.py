"""A defragmentation's work on large values: those that keep a sparse batch alive are written again.

A batch keeps its space until nothing refers to any of its values. So where many were written
together and few are left, these are moved to new batches, on all members at once and as safely as
after a change of the votes (`racos.node.growth.recoder`). Revisions and hashes stay as they are.

`etcdctl defrag --cluster` asks every member. The first by lane goes first, and leaves the others
nothing to do. Nothing is kept on disk: a member that restarts has to be asked again.
"""

from collections import deque
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Final

from racos.core.quorum import bits
from racos.node.log import entries
from racos.node.log.catalog import Unreadable
from racos.node.log.prefetch import NotYet
from racos.node.slices import Slices

if TYPE_CHECKING:
    from racos.node.driver import Driver

LIVE_SHARE_MAX: Final = 0.75  # of a batch's bytes: one of which more is needed stays
NOTICE_SECONDS: Final = 0.3  # in which the others hear that this member was asked
_TIME_SHARE: Final = 0.25  # for finding the values; moving them comes on top


class Repacker:
    """One per driver."""

    __slots__ = (
        "_asked_at",
        "_begun",
        "_candidates",
        "_clock",
        "_cursor",
        "_driver",
        "_end",
        "_moved_before",
        "_obstacle",
        "_revision",
        "_slices",
        "is_asked",
    )

    def __init__(self, driver: Driver, clock: Callable[[], float]) -> None:
        self._driver = driver
        self._clock = clock
        self._slices = Slices(clock)
        self.is_asked = False
        self._asked_at = 0.0
        self._revision = 0  # of the compaction that has to end first
        self._end = 0  # position: later batches are not looked at, or a pass might never end
        self._cursor: bytes | None = None  # in the index
        self._candidates: deque[int] = deque()  # positions before it
        self._begun = self._moved_before = 0  # batches
        self._obstacle = ""

    def ask(self) -> None:
        """Begin a pass, anew if one is under way."""
        driver = self._driver
        if not (driver.votes and driver.keeper.forgets):
            return
        if not self.is_asked:
            self.is_asked, self._asked_at, self._begun = True, self._clock(), 0
        self._revision = driver.store.compact_revision
        self._cursor = entries.PREFIX
        self._candidates.clear()

    @property
    def active(self) -> bool:
        return self.is_asked and not self._obstacle

    def tick(self, now: float) -> None:
        """While it `is_asked`."""
        driver = self._driver
        if now - self._asked_at < NOTICE_SECONDS:
            # The compaction may have been asked of another member, a moment ago.
            self._revision = driver.store.compact_revision
            return
        before, self._obstacle = self._obstacle, self._in_the_way(now)
        if not self._obstacle:
            driver.recoder.pass_time(now)
            self._slices.repeat(partial(self._step, now), share=_TIME_SHARE)
        elif self._obstacle != before:
            driver.report(f"defrag.waits: {self._obstacle}")

    def _in_the_way(self, now: float) -> str:
        driver = self._driver
        positions = driver.store.members.members.positions
        there = driver.taking_part(now)
        away = [
            at for at in bits(driver.quorum.everyone & ~there) if not positions or positions[at]
        ]
        said = {lane: hello for lane, hello in driver.hellos.items() if there >> lane & 1}
        obstacles = {
            "the votes are changing": driver.succession.end or not driver.recoder.is_done,
            "a member is away": away or not driver.proof.proven,  # batches would be wide
            # Earlier ones do not say whether they have room.
            "a member has an earlier version": not all(hello.runs for hello in said.values()),
            # The copies come before the old segments go.
            "a member's disk is nearly full": not driver.keeper.may_hold
            or any(hello.lacks_room for hello in said.values()),
            "another member is at it": any(said[at].repacks for at in said if at < driver.me),
            "a compaction is under way": driver.store.dropped_revision < self._revision,
        }
        return next((text for text, holds in obstacles.items() if holds), "")

    def _step(self, now: float) -> bool:
        """Whether there was something to do."""
        recoder = self._driver.recoder
        if not self._begun:
            self._moved_before = recoder.recoded
        if self._candidates:
            if not recoder.has_room(now):
                return False
            position = self._candidates.popleft()
            try:
                self._begun += recoder.begin(position, now, LIVE_SHARE_MAX, self._candidates)
            except NotYet:
                self._candidates.appendleft(position)
                return False
            except Unreadable:  # the catalog has named it
                self._begun += 1
            return True
        if self._cursor is not None:
            self._look_further(self._cursor)
            return True
        if not recoder.is_busy:
            self.is_asked, moved = False, recoder.recoded - self._moved_before
            self._driver.report(f"defrag.done batches={moved} failed={self._begun - moved}")
        return False

    def _look_further(self, cursor: bytes) -> None:
        if cursor == entries.PREFIX:
            self._end = self._driver.frontier
        named, self._cursor = self._driver.catalog.named(cursor)
        for position, entry in named:
            if position >= self._end:
                self._cursor = None
            # Without a fragment, only the descriptor tells how many values there are.
            elif all(entry.references < len(places) for places in entry.fragments.values()):
                self._candidates.append(position)
