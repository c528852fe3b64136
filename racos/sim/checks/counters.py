"""Counters under compare-and-swap."""

from collections.abc import Sequence

from racos.mvcc.command import Put, Range, Txn, TxnResult
from racos.mvcc.store import Store
from racos.sim.controllers import COUNTERS, count_of
from racos.sim.history import Call, Outcome
from racos.sim.violation import Violation


class Counters:
    """Verifies, by nothing but what clients were told, that no increment is lost or done twice: in
    the end the counters' sum is the number of acknowledged increments, or more by at most those of
    which nobody knows whether they were done.
    """

    def __init__(self, calls: Sequence[Call]) -> None:
        increments = [call for call in calls if _is_increment(call)]
        self.sure = sum(
            isinstance(call.answer, TxnResult) and call.answer.succeeded for call in increments
        )
        self.unknown = sum(call.outcome is Outcome.UNKNOWN for call in increments)

    def check(self, lane: int, store: Store) -> None:
        """`store` has applied everything."""
        found = store.range(Range(COUNTERS, COUNTERS + b"\xff")).kvs
        total = sum(map(count_of, found))
        if not self.sure <= total <= self.sure + self.unknown:
            text = f"n{lane} ends with counters of {total} in all, after {self.sure} increments"
            raise Violation("counters", f"{text}, and {self.unknown} that may have been done")


def _is_increment(call: Call) -> bool:
    request = call.request
    if not isinstance(request, Txn) or not request.success:
        return False
    first = request.success[0]
    return isinstance(first, Put) and first.key.startswith(COUNTERS)
