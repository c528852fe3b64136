"""Linearizable reads from their arrival until what they must see is applied here."""

from collections.abc import Iterable

from racos.errors import RequestTimedOut
from racos.node.requests.leases import BarrierReply


class WaitingReads:
    """All reads that came between two turns share a ticket, and with it one probe."""

    __slots__ = ("_next", "_tickets", "new")

    def __init__(self) -> None:
        self.new: list[BarrierReply] = []
        # With their deadline, and the changes of the members known when they were asked.
        self._tickets: dict[int, tuple[list[BarrierReply], float, int]] = {}
        self._next = 0

    def __contains__(self, ticket: int) -> bool:
        return ticket in self._tickets

    def __bool__(self) -> bool:
        """Whether anybody waits."""
        return bool(self.new or self._tickets)

    def add(self, read: BarrierReply) -> None:
        self.new.append(read)

    def ask(self, deadline: float, changes: int) -> int | None:
        """The ticket for what came since the last call, None if nothing did."""
        if not self.new:
            return None
        self._next += 1
        self._tickets[self._next] = self.new, deadline, changes
        self.new = []
        return self._next

    def finish(self, tickets: Iterable[int], changes: int) -> None:
        """These may be answered now. If the members have changed since, one that had left may have
        been asked, who knows nothing of what its successor said: then they are asked again."""
        for ticket in tickets:
            reads, _, asked_at = self._tickets.pop(ticket, ([], 0.0, changes))
            if asked_at != changes:
                self.new += reads
                continue
            for read in reads:
                if not read.done():
                    read.set_result(None)

    def take(self) -> list[BarrierReply]:
        """All that wait: for whoever goes on in this one's place."""
        reads = [read for asked, *_ in self._tickets.values() for read in asked] + self.new
        self._tickets.clear()
        self.new = []
        return reads

    def expire(self, now: float) -> None:
        """Answer whoever waited too long."""
        for ticket, (reads, deadline, _) in list(self._tickets.items()):
            if deadline <= now:
                _fail(reads, RequestTimedOut())
                del self._tickets[ticket]

    def fail_all(self, error: Exception) -> None:
        """The node ends."""
        _fail(self.new, error)
        for reads, *_ in self._tickets.values():
            _fail(reads, error)


def _fail(reads: Iterable[BarrierReply], error: Exception) -> None:
    for read in reads:
        if not read.done():
            read.set_exception(error)
