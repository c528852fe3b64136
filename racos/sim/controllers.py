"""Simulated clients that use the store as Kubernetes does: objects under compare-and-swap by what a
cache says, which may be old; counters; events that end with leases nobody renews; lists in pages
that are all of one revision; and a compaction every few seconds.
"""

from collections.abc import Sequence

from racos.mvcc.command import (
    Command,
    Compact,
    Compare,
    CompareResult,
    CompareTarget,
    KeyValue,
    LeaseGrant,
    Operation,
    Put,
    Range,
    RangeResult,
    Txn,
    TxnResult,
)
from racos.sim.clients import Client, Record
from racos.sim.events import Events
from racos.sim.history import Answer, Call, Outcome, lease_id, name_delete, name_put, name_txn
from racos.sim.machine import Machine
from racos.sim.options import Options

COUNTERS = b"kc"
_COUNTERS = 4
_PAGE = 20  # keys of a list that are asked for at a time
_LEASE_SHARE = 0.15  # of the commands: grants
_ORDERED_SHARE = 0.1  # of the changes: those that also depend on the order of some value


class Controller(Client):
    """The first one compacts, too: what was there a while ago."""

    def __init__(
        self,
        number: int,
        options: Options,
        events: Events,
        machines: Sequence[Machine],
        record: Record,
    ) -> None:
        super().__init__(number, options, events, machines, record)
        self._cache: dict[bytes, KeyValue] = {}
        self._lease = 0
        self._page: Range | None = None  # to be asked for next
        self._compacts_at = options.compact_seconds if number == 0 else float("inf")
        self._old_revision = 1  # what was the newest when it compacted last

    def _ask(self, machine: Machine) -> None:
        kind = self._source.random()
        if self._page is not None and kind < 0.7:
            self.read(machine, self._page, linearizable=True)
        elif kind < self.options.reads / 2:
            self._page = Range(b"ko", b"kp", limit=_PAGE)
            self.read(machine, self._page, linearizable=True)
        elif kind < self.options.reads:
            self.read(machine, Range(self._key()), linearizable=self._source.random() < 0.7)
        else:
            self.write(machine, self._draw_command(len(self._record.calls)))

    def _key(self) -> bytes:
        return b"ko%04d" % self._source.randrange(self.options.keys)

    def _draw_command(self, number: int) -> Command:
        if self._events.now >= self._compacts_at:
            self._compacts_at = self._events.now + self.options.compact_seconds
            revision, self._old_revision = self._old_revision, self._revision
            return Compact(revision)
        kind = self._source.random()
        if kind < _LEASE_SHARE:
            self._lease = lease_id(number)
            return LeaseGrant(self._lease, self._source.randint(1, self.options.ttl))
        if kind < 0.4 and self._lease:
            put = Put(b"ke%06d" % number, name_put(number, 40), self._lease)
            return self._swap(number, put.key, put)
        if kind < 0.55:
            key = b"%b%d" % (COUNTERS, self._source.randrange(_COUNTERS))
            value = b"%b%d" % (name_put(number, 0), count_of(self._cache.get(key)) + 1)
            return self._swap(number, key, Put(key, value))
        key = self._key()
        if kind < 0.65 and key in self._cache:
            return self._swap(number, key, name_delete(key, number, True))
        return self._swap(number, key, self.draw_put(number)._replace(key=key))

    def _swap(self, number: int, key: bytes, change: Operation) -> Txn:
        """The change, if the key is as it was seen last; else a look at it."""
        known = self._cache.get(key)
        seen = 0 if known is None else known.mod_revision
        if self._wants_swap():
            swap = self._bare_swap(change if isinstance(change, Put) else key, seen)
            if isinstance(change, Put):
                return swap
            if swap not in self._record.deletions:
                self._record.deletions.add(swap)
                return swap
        guards = [Compare(CompareResult.EQUAL, CompareTarget.MOD, key, seen)]
        if self._source.random() < _ORDERED_SHARE:  # a large value has to be fetched for that
            guards.append(Compare(CompareResult.GREATER, CompareTarget.VALUE, self._key(), b"1"))
        return name_txn(number, Txn(tuple(guards), (change, Range(key)), (Range(key),)))

    def finish(self, call: Call, outcome: Outcome, answer: Answer) -> None:
        if call.outcome is Outcome.OPEN:
            self._learn(call, answer)
        super().finish(call, outcome, answer)

    def _learn(self, call: Call, answer: Answer) -> None:
        if isinstance(answer, RangeResult) and isinstance(call.request, Range):
            self._remember(answer)
            if call.request is self._page:
                self._page = _next_page(call.request, answer)
        elif isinstance(answer, TxnResult) and isinstance(call.request, Txn):
            self._learn_of_swap(call.request, answer)
        elif answer == "LeaseNotFound":
            self._lease = 0
        elif call.request is self._page:
            self._page = None  # compacted meanwhile, or it is not known why

    def _learn_of_swap(self, swap: Txn, answer: TxnResult) -> None:
        key, change = swap.compare[0].key, swap.success[0]
        self._cache.pop(key, None)
        if answer.responses and isinstance(found := answer.responses[-1], RangeResult):
            self._remember(found)
        elif answer.succeeded and isinstance(change, Put):
            self._cache[key] = KeyValue(key, 0, answer.revision, 0, change.value, change.lease)

    def _remember(self, found: RangeResult) -> None:
        self._cache.update((kv.key, kv) for kv in found.kvs)


def _next_page(asked: Range, answer: RangeResult) -> Range | None:
    if not answer.more:
        return None
    revision = asked.revision or answer.revision
    return asked._replace(key=answer.kvs[-1].key + b"\0", revision=revision)


def count_of(kv: KeyValue | None) -> int:
    """What a counter stands at."""
    return 0 if kv is None else int(bytes(kv.value).rpartition(b"~")[2])  # type: ignore[arg-type]
