"""Descriptors of earlier batches, read without holding up the node's loop.

Large batches are written past the page cache, and after a reboot nothing is in it. Whoever goes
through many of them would wait for the disk once for each, and all members with it.
"""

from collections.abc import Callable, Iterable
from itertools import chain, islice
from typing import Final

from racos.node.common import Common
from racos.node.log.records import LogReader
from racos.storage.ahead import NotYet
from racos.storage.log import Place

__all__ = ["NotYet", "Prefetch"]

# What is read in one go, at most; but always one descriptor. Somebody waits for the first.
PLACES_MAX: Final = 512
BYTES_MAX: Final = 2 << 20
SECONDS_MAX: Final = 0.05
# Some file systems cannot tell what is in memory. A read that took so long was not.
WAITED_SECONDS: Final = 0.005


class Prefetch:
    """Of one who reads. It has one job under way at a time, and keeps what the last one read."""

    __slots__ = ("_clock", "_fetched", "_reader", "_reading", "busy", "then")

    def __init__(self, common: Common, reading: LogReader) -> None:
        self._clock = common.clock
        self._reader = common.reader
        self._reading = reading
        self._fetched: dict[Place, bytes | None] = {}
        self.busy = False
        self.then: Callable[[], object] | None = None  # is called once, when that job is done

    def descriptor(self, position: int, place: Place, following: Iterable[Place] = ()) -> bytes:
        """As `LogReader.descriptor`. Raises NotYet if it is on the disk only: ask again when this
        is not `busy`. Then the `following` ones are looked at, and read with it."""
        if place not in self._fetched and not self.busy:
            begun = self._clock()
            sealed = self._reading.now(place)
            if sealed is not None:
                if self._clock() - begun >= WAITED_SECONDS:
                    self._start(following)
                return self._reading.checked(position, place, bytes(sealed))
            self._start(chain((place,), following))
        if place not in self._fetched:
            raise NotYet
        return self._reading.checked(position, place, self._fetched.pop(place))

    def _start(self, places: Iterable[Place]) -> None:
        reads: dict[Place, Callable[[], bytes | None]] = {}
        size = 0
        for place in islice(places, PLACES_MAX):
            reads[place] = self._reading.later(place)
            size += place.length
            if size >= BYTES_MAX:
                break
        fetched: dict[Place, bytes | None] = {}

        def work() -> None:
            until = self._clock() + SECONDS_MAX
            for place, read in reads.items():
                fetched[place] = read()
                if self._clock() >= until:
                    return

        def done() -> None:
            self._fetched, self.busy = fetched, False
            then, self.then = self.then, None
            if then is not None and not self._reading.is_closed:
                then()

        self.busy, self.then = True, None
        self._reader.start(work, done)
