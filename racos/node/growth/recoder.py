"""Codes large values anew that are of an earlier generation, in the background.

A value is written once more, batch by batch, and the versions that have it name the new batch from
then on: one command in the log (`Recode`). So its new fragments are as safe as those of any write,
all members change their state at the same point, and the old ones go like those of any value that
nothing refers to. The live members share the work; where two do the same, the second does nothing.

A defragmentation moves values in the same way (`racos.node.fragments.repacker`).
"""

from collections.abc import Callable, Iterable
from math import inf
from typing import TYPE_CHECKING, Final

from racos.errors import Corrupt
from racos.mvcc.command import CodedValue, Recode, Result
from racos.node.common import shown_key
from racos.node.fragments.order import ValueTimedOut
from racos.node.fragments.values import Loaded
from racos.node.log.catalog import Unreadable
from racos.node.log.prefetch import NotYet
from racos.node.requests import batch_codec

if TYPE_CHECKING:
    from racos.node.driver import Driver

AGAIN_SECONDS: Final = 0.5  # after a failure, and between two looks for what others left undone
SECONDS_MAX: Final = 10.0  # for one batch; then it is tried again
FAILING_SECONDS: Final = 10.0  # from the first failure, without a success: the operator is told
UNDER_WAY_MAX: Final = 16  # batches
UNDER_WAY_BYTES: Final = 1 << 20  # from which on no other one is begun
# If one takes so much longer than the quickest, fewer are begun together: writes of clients are
# held up as long meanwhile. What the quickest takes is distance and disks.
SLOW_SECONDS: Final = 0.02
_AT_ONCE = 100  # batches looked at in one tick


class Recoder:
    """One per driver."""

    __slots__ = (
        "_above",
        "_allowance",
        "_clock",
        "_driver",
        "_failing_since",
        "_last",
        "_named",
        "_pause_until",
        "_prefetch",
        "_quickest",
        "_rate",
        "_under_way",
        "_width",
        "is_done",
        "recoded",
    )

    def __init__(self, driver: Driver, bytes_per_second: int, clock: Callable[[], float]) -> None:
        self._clock = clock
        self._driver = driver
        self._prefetch = driver.keeper.new_prefetch()
        self._rate = bytes_per_second
        self._allowance = 0.0
        self._last = 0.0
        self._above = -1  # the position looked at last
        self._pause_until = 0.0
        self._under_way: dict[int, tuple[float, int]] = {}  # by position: since when, bytes
        self._quickest = inf  # seconds that a batch took
        self._width = 1  # so many may be under way
        self._failing_since = inf  # the first failure after a batch was done
        self._named: set[CodedValue] = set()  # as in the way
        self.is_done = not driver.catalog.has_older_codes
        self.recoded = 0  # batches, since the start

    def tick(self, now: float) -> None:
        if self.is_done:
            return
        self.pass_time(now)
        driver = self._driver
        if not self.has_room(now):
            return
        if driver.succession.end:
            return
        if not driver.votes:  # the work is that of the others
            self._rest(now, is_done=not driver.catalog.has_older_codes)
        elif driver.proof.proven and not driver.keeper.is_cramped:
            self._go_on(now)

    def pass_time(self, now: float) -> None:
        self._allowance = min(self._rate, self._allowance + self._rate * (now - self._last))
        self._last = now
        for position, (since, _) in list(self._under_way.items()):
            if now - since > SECONDS_MAX:
                self.ended(position, well=False)

    @property
    def is_busy(self) -> bool:
        return bool(self._under_way)

    def has_room(self, now: float) -> bool:
        """For one more batch."""
        return (
            now >= self._pause_until
            and self._allowance > 0
            and len(self._under_way) < self._width
            and sum([size for _, size in self._under_way.values()]) < UNDER_WAY_BYTES
        )

    def _go_on(self, now: float) -> None:
        driver = self._driver
        positions = driver.catalog.older_codes(self._above, _AT_ONCE)
        if not positions:
            self._rest(now, is_done=self._above < 0)
            return
        live = driver.live(now)
        rank = (live & (1 << driver.me) - 1).bit_count()
        own = [position for position in positions if position % live.bit_count() == rank]
        for index, position in enumerate(own):
            try:
                self.begin(position, now, following=own[index + 1 :])
            except NotYet:
                return
            except Unreadable:
                pass  # named already, and repaired by the next pass
            self._above = position
            if not self.has_room(now):
                return
        self._above = positions[-1]

    def _rest(self, now: float, *, is_done: bool) -> None:
        self.is_done = is_done
        self._above = -1
        self._pause_until = now + AGAIN_SECONDS
        if is_done:
            self._driver.store.recoded_all()

    def begin(
        self, position: int, now: float, live_share_max: float = 1.0, following: Iterable[int] = ()
    ) -> bool:
        """Write again what is needed of a batch, if that is no more of its bytes; whether it is.
        Raises Unreadable, or NotYet: see `Catalog.prefetched`."""
        if position in self._under_way:
            return False
        driver = self._driver
        round_, lane = driver.catalog.slot(position)
        descriptor = driver.catalog.prefetched(position, self._prefetch, following)
        keyed = list(batch_codec.keyed_values(batch_codec.decode(descriptor, round_, lane)))
        found = [(key, value) for key, value in keyed if driver.store.refers(key, value)]
        size = sum([value.length for _, value in found])
        if not found or size > live_share_max * sum([value.length for _, value in keyed]):
            return False
        self._allowance -= size
        self._under_way[position] = now, size

        def done(outcome: Loaded | Exception) -> None:
            if isinstance(outcome, Exception):
                self._failed(position, found, outcome)
                return
            values = tuple([(value.index, key, outcome[value]) for key, value in found])
            driver.submit(Recode(round_, lane, values), _Outcome(self, position))

        driver.load([value for _, value in found], done, background=True)
        return True

    def _failed(
        self, position: int, keyed: list[tuple[bytes, CodedValue]], error: Exception
    ) -> None:
        """The values cannot be had now. Until they can, or nothing refers to them any more, the
        number of members stays as it is: so the operator is told which they are."""
        self.ended(position, well=False)
        now = self._clock()
        self._failing_since = min(self._failing_since, now)
        # A defragmentation waits for nothing, and counts its failures itself.
        is_stuck = not self.is_done and now - self._failing_since >= FAILING_SECONDS
        if not (is_stuck or isinstance(error, Corrupt)):
            return
        report = self._driver.report
        for key, value in keyed:
            is_meant = not isinstance(error, ValueTimedOut) or value == error.value
            if is_meant and value not in self._named:
                self._named.add(value)
                report(f"recode.waits position={position} key={shown_key(key)}: {error}")

    def ended(self, position: int, *, well: bool) -> None:
        """The command was applied, or was not in time."""
        self.recoded += well
        since, _ = self._under_way.pop(position, (-inf, 0))
        seconds = self._clock() - since
        if well:
            self._failing_since = inf
            self._quickest = min(self._quickest, seconds)
        is_quick = well and seconds < self._quickest + SLOW_SECONDS
        self._width = min(UNDER_WAY_MAX, self._width + 1) if is_quick else max(1, self._width - 1)
        if not well:
            self._pause_until = self._last + AGAIN_SECONDS


class _Outcome:
    """The reply to one `Recode`."""

    __slots__ = ("_finished", "_position", "_recoder")

    def __init__(self, recoder: Recoder, position: int) -> None:
        self._recoder = recoder
        self._position = position
        self._finished = False

    def done(self) -> bool:
        return self._finished

    def set_result(self, _result: Result, /) -> None:
        self._finished = True
        self._recoder.ended(self._position, well=True)

    def set_exception(self, _error: Exception, /) -> None:
        self._finished = True
        self._recoder.ended(self._position, well=False)
