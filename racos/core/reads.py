"""The read barrier: linearizable reads without a slot and without an fsync.

Ask n-f replicas (oneself included) for the highest position for which they said STATE 1 in any
phase, or know decision 1; when everything up to the maximum is decided and applied here, a local
read misses nothing that was acknowledged before the probe was sent. Why it is enough to look at
ones: an acknowledged batch was decided 1, so at least a majority (or all of n-f) said STATE 1
before, and that set meets every n-f sample.

One probe serves every read that arrived before it was sent and none that came after. One that was
not answered in time is sent again as it is: whenever an answer to it was given, that was after its
reads came. Another probe has another number, so no answer is counted for a read that came later
(etcd #20418).

A probe goes to all, so that no read waits for one slow replica. Where processors are short, most
are *narrow* instead: they go only to those who answered the last wide one first.
"""

from collections.abc import Callable
from typing import Final

NO_READ: Final = 0  # the number of a probe that only takes the time of the way
WIDE_EVERY: Final = 16  # probes
NARROW_SECONDS: Final = 0.03  # then all are asked. A busy replica's clock has steps of 20 ms


class Probing:
    """One probe on its way."""

    __slots__ = ("answered", "highest", "is_narrow", "number", "sent_at", "tickets")

    def __init__(self, number: int, tickets: list[int], now: float) -> None:
        self.number = number
        self.tickets = tickets
        self.sent_at = now
        self.answered = 0  # bit set of replicas
        self.highest = -1
        self.is_narrow = False


class Barrier:
    """Reads waiting for their probe, probes waiting for answers, reads waiting for the frontier."""

    __slots__ = (
        "_probes",
        "_quickest",
        "answers",
        "in_flight_max",
        "may_narrow",
        "number",
        "targets",
        "waiting",
    )

    def __init__(self, answers: int, first_number: int = 0, in_flight_max: int = 4) -> None:
        self.answers = answers  # n-f
        self.in_flight_max = in_flight_max
        self.waiting: list[int] = []  # for the next probe
        self._probes: dict[int, Probing] = {}
        self.targets: list[tuple[int, list[int]]] = []
        # Of the last probe; unlike any earlier life's, so late answers fall flat.
        self.number = first_number
        self.may_narrow = False
        self._quickest = 0  # bit set of the replicas whose answers ended the last wide probe

    def add(self, ticket: int) -> None:
        """A read arrived; it is served by a probe that is sent from now on."""
        self.waiting.append(ticket)

    def next_probe(self, now: float) -> int | None:
        """The number of a probe to send now for all reads that wait, or None."""
        if not self.waiting or len(self._probes) >= self.in_flight_max:
            return None
        self.number += 1
        self._probes[self.number] = Probing(self.number, self.waiting, now)
        self.waiting = []
        return self.number

    def narrow(self, number: int, absent: int) -> int:
        """Bit set of the replicas, this one too, to which the new probe need only go; 0: to all."""
        if not (self._quickest and number % WIDE_EVERY) or self._quickest & absent:
            return 0
        self._probes[number].is_narrow = True
        return self._quickest

    def answer(self, sender: int, number: int, position: int) -> int | None:
        """A replica's highest position; answers to unknown or finished probes are ignored. With the
        last answer that a probe waits for: the highest of them."""
        probe = self._probes.get(number)
        if probe is None:
            return None
        probe.answered |= 1 << sender
        probe.highest = max(probe.highest, position)
        if probe.answered.bit_count() >= self.answers:
            del self._probes[number]
            if not probe.is_narrow:
                self._quickest = probe.answered
            self.targets.append((probe.highest, probe.tickets))
            return probe.highest
        return None

    def add_asked(self, ticket: int, target: int) -> None:
        """A read of which it is known already what it has to wait for."""
        self.targets.append((target, [ticket]))

    def highest_target(self) -> int:
        """The highest position some read waits for, -1 if none."""
        return max((target for target, _ in self.targets), default=-1)

    def take_ready(self, frontier: int) -> list[int]:
        """Reads whose target lies below the frontier (everything there is applied)."""
        if not self.targets:
            return []
        ready: list[int] = []
        waiting: list[tuple[int, list[int]]] = []
        for target, tickets in self.targets:
            if target < frontier:
                ready.extend(tickets)
            else:
                waiting.append((target, tickets))
        self.targets = waiting
        return ready

    def overdue(self, now: float, age_max: float) -> list[int]:
        """The numbers of probes to send once more, to all: their answers should be here."""
        late = []
        for number, probe in self._probes.items():
            if now - probe.sent_at >= (NARROW_SECONDS if probe.is_narrow else age_max):
                probe.sent_at, probe.is_narrow, self._quickest = now, False, 0
                late.append(number)
        return late

    def drop(self, keep: Callable[[int], bool]) -> None:
        """Forget reads whose callers have given up."""
        self.waiting = [ticket for ticket in self.waiting if keep(ticket)]
        for probe in self._probes.values():
            probe.tickets = [ticket for ticket in probe.tickets if keep(ticket)]
        self.targets = [
            (target, kept)
            for target, tickets in self.targets
            if (kept := [ticket for ticket in tickets if keep(ticket)])
        ]
