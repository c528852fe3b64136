"""While a cluster has two members, each holds every large value whole.

Neither can go on without the other, but each can begin a new cluster when the other's disk is lost,
as with etcd. New batches are written wide enough for that. This is for the older ones: those of
before a third member was removed, and those that earlier versions gave two members half of each.

The healer fetches them, a slice of the index at a time, so that little is to be taken back when a
third member comes. Nothing is kept on disk: a start goes through the index again.
"""

from collections.abc import Callable
from typing import TYPE_CHECKING

from racos.node.log import entries

if TYPE_CHECKING:
    from racos.node.driver import Driver


class Copies:
    """One per driver. `can_spare`: whether quota and disk have room for so many bytes."""

    __slots__ = ("_can_spare", "_cursor", "_driver", "_has_warned")

    def __init__(self, driver: Driver, can_spare: Callable[[int], bool]) -> None:
        self._driver = driver
        self._can_spare = can_spare
        self._cursor: bytes | None = None  # entries of the index from here on are to be looked at
        self._has_warned = False

    @property
    def is_lacking(self) -> bool:
        """Whether this is one of two members, and not known to have every value."""
        driver = self._driver
        holdings = driver.healer.holdings
        is_open = not holdings.copy or self.active or not driver.recoder.is_done
        return self._is_pair() and (is_open or bool(holdings.missing))

    @property
    def active(self) -> bool:
        """Whether each tick does a part."""
        return self._cursor is not None

    def tick(self) -> None:
        driver = self._driver
        holdings = driver.healer.holdings
        if not self._is_pair():
            holdings.copy, self._cursor, self._has_warned = 0, None, False
        elif not holdings.copy:
            if driver.catalog.loaded and self._has_room():
                self._begin()
        elif self._cursor is not None and not driver.healer.queue:
            found, self._cursor = driver.catalog.named(self._cursor)
            for position, entry in found:
                driver.healer.found(position, entry.held)

    def _is_pair(self) -> bool:
        driver = self._driver
        vacant = driver.store.members.members.positions.count(None)
        return driver.votes and driver.quorum.total - vacant == 2

    def _has_room(self) -> bool:
        """A cluster that would be out of space with the copies is better off without them."""
        driver = self._driver
        held = driver.catalog.live_bytes + driver.catalog.fresh_bytes
        lacking = driver.store.usage.coded_bytes - held
        if lacking <= 0 or self._can_spare(lacking):
            return True
        if not self._has_warned:
            self._has_warned = True
            driver.report(
                f"copies.no_room bytes={lacking}: large values need the disks of both members "
                "until a third one is added, or quota and disk have room for whole copies"
            )
        return False

    def _begin(self) -> None:
        driver = self._driver
        driver.healer.holdings.copy = driver.quorum.share(driver.me, driver.quorum.data)
        self._cursor = entries.PREFIX
        for position in driver.catalog.unsettled():
            driver.healer.applied(position)
