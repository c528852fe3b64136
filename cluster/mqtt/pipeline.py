"""Messages on their way to the broker: how many, in which order, and how far they have come."""

import asyncio
import logging
import time
from collections import deque
from collections.abc import Iterable
from typing import Final

from paho.mqtt.reasoncodes import ReasonCode

from .link import Link, LinkLost

__all__ = ["Pipeline", "Suspects"]

_LOG: Final = logging.getLogger("racos.mqtt")
_BYTES_MAX: Final = 16 << 20  # in flight; a larger message goes alone
_HEADER_BYTES: Final = 32  # of a packet besides topic and payload, at most
_ACKNOWLEDGED_SECONDS: Final = 30.0
_NAME_CHARACTERS_MAX: Final = 200  # in the log
_STRIKES_MAX: Final = 3
_SUSPECTS_MAX: Final = 10_000


class _Flight:
    __slots__ = ("acknowledged", "alone", "bytes", "checkpoint", "key", "revision", "since")

    def __init__(self, key: bytes, revision: int, size: int, alone: bool) -> None:
        self.key = key
        self.revision = revision
        self.bytes = size
        self.alone = alone
        self.checkpoint = 0  # with this message, everything up to this revision is sent
        self.acknowledged = False
        self.since = time.monotonic()


class Suspects:
    """Messages for which the broker may have closed a connection.

    Some brokers do that with what they do not accept (MQTT 3.1.1 has no other way), and would do it
    again for ever. What was in flight when a connection ended is therefore sent alone the next
    time. If that ends the connection three times, this message is the reason, and it is given up.
    """

    def __init__(self) -> None:
        self._strikes: dict[tuple[bytes, int], int] = {}

    def strikes(self, key: bytes, revision: int) -> int | None:
        """None: not suspected."""
        return self._strikes.get((key, revision))

    def cleared(self, key: bytes, revision: int) -> None:
        self._strikes.pop((key, revision), None)

    def lost(self, flights: Iterable[_Flight]) -> None:
        if len(self._strikes) > _SUSPECTS_MAX:  # these were overtaken by newer values
            self._strikes.clear()
        for flight in flights:
            name = (flight.key, flight.revision)
            self._strikes[name] = self._strikes.get(name, 0) + flight.alone


class Pipeline:
    """What is in flight on one connection. One task sends."""

    def __init__(self, link: Link, suspects: Suspects) -> None:
        self.settled = 0  # revision up to which the broker has acknowledged everything
        self.progress = asyncio.Event()  # `settled` has grown
        self._link = link
        self._suspects = suspects
        self._flights: deque[_Flight] = deque()
        self._by_id: dict[int, _Flight] = {}
        self._bytes = 0
        self._freed = asyncio.Event()
        link.on_acknowledged = self._acknowledged

    async def send(self, topic: str, payload: bytes, key: bytes, revision: int) -> None:
        """Returns when the message is on its way. Raises LinkLost."""
        size = len(topic.encode()) + len(payload) + _HEADER_BYTES
        if size > self._link.packet_bytes_max:
            _refused(key, revision, f"it allows {self._link.packet_bytes_max} bytes")
            return
        strikes = self._suspects.strikes(key, revision)
        if strikes is not None:
            await self.drain()
            if strikes >= _STRIKES_MAX:
                _refused(key, revision, "it closes the connection each time")
                return
        while self._by_id and (
            len(self._by_id) >= self._link.in_flight_max or self._bytes + size > _BYTES_MAX
        ):
            await self._wait()
        flight = _Flight(key, revision, size, strikes is not None)
        # Noted before it is sent: it may be what ends the connection.
        self._flights.append(flight)
        self._bytes += size
        self._by_id[self._link.send(topic, payload)] = flight
        if strikes is not None:
            await self.drain()

    def checkpoint(self, revision: int) -> None:
        """Everything up to this revision has been sent."""
        if self._flights:
            self._flights[-1].checkpoint = revision
        else:
            self._settle(revision)

    async def drain(self) -> None:
        """Returns when everything is acknowledged."""
        while self._flights:
            await self._wait()

    async def rewind(self) -> None:
        """As `drain`; then checkpoints may have lower revisions than before."""
        await self.drain()
        self.settled = 0

    def check(self) -> None:
        """Raises LinkLost if the broker has not answered for too long."""
        if self._flights and time.monotonic() - self._flights[0].since > _ACKNOWLEDGED_SECONDS:
            raise LinkLost(f"no acknowledgement in {_ACKNOWLEDGED_SECONDS:g} s")

    def close(self) -> None:
        """The connection is gone."""
        self._suspects.lost(flight for flight in self._flights if not flight.acknowledged)

    async def _wait(self) -> None:
        self._freed.clear()
        await self._freed.wait()

    def _acknowledged(self, message_id: int, reason: ReasonCode) -> None:
        flight = self._by_id.pop(message_id, None)
        if flight is None:
            return
        flight.acknowledged = True
        self._bytes -= flight.bytes
        self._suspects.cleared(flight.key, flight.revision)
        if reason.is_failure:
            _refused(flight.key, flight.revision, str(reason))
        while self._flights and self._flights[0].acknowledged:
            checkpoint = self._flights.popleft().checkpoint
            if checkpoint:
                self._settle(checkpoint)
        self._freed.set()

    def _settle(self, revision: int) -> None:
        if revision > self.settled:
            self.settled = revision
            self.progress.set()


def _refused(key: bytes, revision: int, reason: str) -> None:
    name = key.decode("utf-8", "backslashreplace")
    if len(name) > _NAME_CHARACTERS_MAX:
        name = f"{name[:_NAME_CHARACTERS_MAX]}.."
    _LOG.error("the broker refused key %r at revision %d: %s", name, revision, reason)
