"""The alarms that a node raises and takes back by itself.

`undecided` says whether members have different states and no majority agrees; None as long as this
member cannot say.
"""

from collections.abc import Callable, Collection, Container
from typing import NamedTuple

from racos.mvcc.command import Alarm, AlarmKind, AlarmSwitch

CHECK_SECONDS = 1.0
_NOBODYS = Alarm(0, AlarmKind.CORRUPT)
ROOM_SHARE = 5  # that part of the quota must be free: what was refused is likely to fit then


class AutoDisarm(NamedTuple):
    """When NOSPACE is taken back without the operator."""

    wanted: bool
    quota_bytes: int  # 0: none


class AlarmKeeper:
    """One per node. `propose` orders a command; nobody waits for what becomes of it. `fits` says
    whether quota and disk allow so many bytes more, `is_short` whether the disk is full. `removed`
    gives the ids of former members."""

    __slots__ = (
        "_alarms",
        "_auto",
        "_checked_at",
        "_fits",
        "_is_short",
        "_own",
        "_propose",
        "_removed",
        "_undecided",
    )

    def __init__(
        self,
        own: int,
        alarms: Callable[[], Collection[Alarm]],
        propose: Callable[[AlarmSwitch], object],
        undecided: Callable[[], bool | None],
        is_short: Callable[[], bool],
        fits: Callable[[int], bool],
        auto: AutoDisarm,
        removed: Callable[[], Container[int]] = tuple,
    ) -> None:
        self._own = Alarm(own, AlarmKind.NOSPACE)
        self._alarms = alarms
        self._propose = propose
        self._undecided = undecided
        self._is_short = is_short
        self._fits = fits
        self._auto = auto
        self._removed = removed
        self._checked_at = -CHECK_SECONDS

    def hurry(self) -> None:
        """Something has changed: do not wait for the next check."""
        self._checked_at -= CHECK_SECONDS

    def tick(self, now: float) -> None:
        """Raise what there is reason for, and take back what has none any more."""
        if now - self._checked_at < CHECK_SECONDS:
            return
        self._checked_at = now
        self._mind_corruption()
        self._mind_space()
        self._mind_former_members()

    def _mind_corruption(self) -> None:
        """CORRUPT, of no member in particular, while states differ and no majority agrees."""
        undecided = self._undecided()
        if undecided is None:
            return
        raised = [alarm for alarm in self._alarms() if alarm.kind == AlarmKind.CORRUPT]
        if undecided and _NOBODYS not in raised:
            self._propose(AlarmSwitch(_NOBODYS, True))
        elif not undecided:
            for alarm in raised:
                self._propose(AlarmSwitch(alarm, False))

    def _mind_space(self) -> None:
        """This member's own NOSPACE while the disk is short; it goes once there is room again, if
        that is wanted."""
        if self._is_short():
            if self._own not in self._alarms():
                self._propose(AlarmSwitch(self._own, True))
        elif (
            self._auto.wanted
            and self._own in self._alarms()
            and self._fits(self._auto.quota_bytes // ROOM_SHARE)
        ):
            self._propose(AlarmSwitch(self._own, False))

    def _mind_former_members(self) -> None:
        """A removal ends its member's alarms, but one that was on its way may be decided behind it.
        The store cannot drop that by itself: replicas of earlier versions would then differ."""
        for alarm in [each for each in self._alarms() if each.member in self._removed()]:
            self._propose(AlarmSwitch(alarm, False))
