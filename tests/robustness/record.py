"""A history of hours: checked piece by piece, of which only what they came to stays."""

from collections import Counter
from collections.abc import Iterator, Sequence

from tests.robustness.checks import EMPTY, Order, Past, findings, writes
from tests.robustness.history import COUNTER, Event, Kind, Operation, Outcome, count_of

_REFUSALS = ("UNAVAILABLE", "DEADLINE_EXCEEDED", "RESOURCE_EXHAUSTED")  # whatever is asked
_MORE_REFUSALS = {Kind.LIST: "OUT_OF_RANGE", Kind.PUT: "NOT_FOUND"}  # compacted; lease has ended


class Record:
    """Every piece ends at a revision at which no call was under way."""

    def __init__(self) -> None:
        self.past = EMPTY
        self.calls: Counter[Outcome] = Counter()
        self.increments: Counter[str] = Counter()  # that took effect, by counter
        self._open: list[Operation] = []  # of unknown outcome: they may take effect yet

    def add(self, operations: Sequence[Operation], events: Sequence[Event]) -> list[str]:
        """What is wrong with a piece: all calls since the one before, and all events."""
        self.calls.update(operation.outcome for operation in operations)
        operations = [*self._open, *operations]
        order = Order(events, self.past)
        found = list(findings(operations, events, self.past))
        found += [f"unexpected error: {each}" for each in operations if _is_unexpected(each)]
        for operation in operations:
            if operation.key.startswith(COUNTER) and _took_effect(operation, order):
                self.increments[operation.key] += 1
        self._open = [each for each in operations if _is_open(each, order)]
        self.past = Past(order.last, order.final())
        found += self._miscounted()
        return found

    def _miscounted(self) -> Iterator[str]:
        counters = {key for key in self.past.states if key.startswith(COUNTER)}
        for key in sorted(counters | set(self.increments)):
            state = self.past.states.get(key)
            count = 0 if state is None else count_of(state.tag)
            if count != self.increments[key]:
                yield f"{key} is {count} after {self.increments[key]} increments"


def _is_unexpected(operation: Operation) -> bool:
    allowed = (*_REFUSALS, _MORE_REFUSALS.get(operation.kind, _REFUSALS[0]))
    return bool(operation.error) and not operation.error.startswith(allowed)


def _took_effect(operation: Operation, order: Order) -> bool:
    if operation.outcome is Outcome.OK:
        return writes(operation)
    return operation.tag in order.by_tag


def _is_open(operation: Operation, order: Order) -> bool:
    """Whether it may still take effect. A compare-and-swap cannot once its key has moved on."""
    if operation.outcome is not Outcome.UNKNOWN or operation.kind in (Kind.GET, Kind.LIST):
        return False
    if operation.tag in order.by_tag:
        return False
    state = order.state(operation.key, order.last)
    return operation.expected == 0 or (
        state is not None and state.mod_revision == operation.expected
    )
