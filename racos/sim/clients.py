"""Simulated clients and watchers: they ask any node, retry elsewhere, and note all they see."""

import random
from collections.abc import Callable, Sequence
from functools import partial
from itertools import islice
from math import inf

from racos.erasure.verify import digest
from racos.errors import Corrupt, TooManyRequests
from racos.mvcc.auth.commands import Caller
from racos.mvcc.auth.errors import AuthError
from racos.mvcc.command import (
    ByUser,
    CodedValue,
    Command,
    Compact,
    Compare,
    CompareResult,
    CompareTarget,
    Put,
    PutResult,
    Range,
    Result,
    Txn,
    unsigned,
)
from racos.mvcc.errors import Compacted, StoreError
from racos.mvcc.swaps import guarded
from racos.node.driver import Driver
from racos.sim.administrator import user_of
from racos.sim.checks.watch import Stream
from racos.sim.events import Events
from racos.sim.history import (
    Answer,
    Call,
    KeepAlive,
    Outcome,
    name_delete,
    name_put,
    name_txn,
)
from racos.sim.machine import Machine
from racos.sim.options import Options
from racos.sim.violation import Violation

_ELSEWHERE_SECONDS = 0.01  # from a failure to the next attempt, on another node


class Record:
    """All calls of a run, and which call each large value belongs to."""

    def __init__(self) -> None:
        self.calls: list[Call] = []
        self.heads: dict[bytes, int] = {}  # digest of a value -> call
        self.values: dict[bytes, bytes] = {}  # digest of a value -> value
        self.deletions: set[Txn] = set()  # swaps that delete: each is sent once (see `Names`)


class Reply:
    """Where the driver leaves the outcome of a command."""

    __slots__ = ("_client", "call")

    def __init__(self, client: Client, call: Call) -> None:
        self._client = client
        self.call = call

    def done(self) -> bool:
        return self.call.outcome is not Outcome.OPEN

    def seconds_left(self) -> float:
        return self._client.seconds_left(self.call)

    def set_result(self, result: Result, /) -> None:
        self._client.finish(self.call, Outcome.OK, result)

    def set_exception(self, error: Exception, /) -> None:
        if isinstance(error, StoreError):
            self._client.finish(self.call, Outcome.OK, type(error).__name__)
        elif isinstance(error, TooManyRequests):
            self._client.finish(self.call, Outcome.NOT_DONE, None)
        else:
            self._client.finish(self.call, Outcome.UNKNOWN, None)


class Replies:
    """Of puts that reach a node together."""

    __slots__ = ("_is_apart", "_replies")

    def __init__(self, replies: Sequence[Reply]) -> None:
        self._replies = replies
        self._is_apart = False

    @property
    def is_whole(self) -> bool:
        return not (self._is_apart or any(reply.done() for reply in self._replies))

    def apart(self) -> Sequence[Reply]:
        self._is_apart = True
        return self._replies

    def done(self) -> bool:
        return all(reply.done() for reply in self._replies)

    def seconds_left(self) -> float:
        return min(reply.seconds_left() for reply in self._replies)

    def set_result(self, result: Result, /) -> None:
        for revision, reply in enumerate(self._replies, result.revision):
            reply.set_result(PutResult(revision, None))

    def set_exception(self, error: Exception, /) -> None:
        for reply in self._replies:
            reply.set_exception(error)


class Barrier:
    """Where the driver says that a linearizable read may look now."""

    __slots__ = ("_client", "_machine", "call")

    def __init__(self, client: Client, call: Call, machine: Machine) -> None:
        self._client = client
        self._machine = machine
        self.call = call

    def done(self) -> bool:
        return self.call.outcome is not Outcome.OPEN

    def set_result(self, _result: None, /) -> None:
        self._machine.after(0.0, self._client.look, self.call, self._machine)

    def set_exception(self, _error: Exception, /) -> None:
        self._client.finish(self.call, Outcome.UNKNOWN, None)


class Client:
    """One operation at a time; never repeats a command whose outcome is unknown."""

    def __init__(
        self,
        number: int,
        options: Options,
        events: Events,
        machines: Sequence[Machine],
        record: Record,
    ) -> None:
        self.number = number
        self.options = options
        self.fellows: Sequence[Client] = ()  # with whom it shares a connection
        self.stopped = False
        self.open: Call | None = None
        self._events = events
        self._machines = machines
        self._record = record
        self._reads = 1.0 if number < options.readers else options.reads  # share of operations
        self._deadline = (number < options.clients and options.deadline) or inf
        self._source = random.Random(f"client {number} {options.seed}")
        self._lane = self._source.randrange(options.nodes)
        self._revision = 1  # the highest seen
        self._user = user_of(number, options.users)
        self._plans = 0
        self._plan(self._pause())

    def _pause(self) -> float:
        return self._source.expovariate(1 / self.options.think)

    def _plan(self, seconds: float) -> None:
        """Its next step, in the place of one that was planned before a fellow called for it: where
        bursts are refused at once, each would else leave more steps than it took."""
        self._plans += 1
        self._events.after(seconds, self._step_as_planned, self._plans)

    def _step_as_planned(self, plan: int) -> None:
        if plan == self._plans:
            self.step()

    def step(self) -> None:
        """Begin the next operation, if the node chosen is up."""
        if self.stopped or self.open is not None:
            return
        if self._source.random() < 0.2:
            self._lane = self._source.randrange(self.options.nodes)
        machine = self._machines[self._lane]
        if machine.driver is None:
            self._lane = self._source.randrange(self.options.nodes)
            self._plan(_ELSEWHERE_SECONDS)
        else:
            self._ask(machine)

    def _ask(self, machine: Machine) -> None:
        if self._source.random() < self._reads:
            self.read(machine, self._draw_range(), linearizable=self._source.random() < 0.7)
        elif self.fellows and self._source.random() < self.options.bursts:
            together = self._race if self._wants_swap() and self.number % 2 else self._put_together
            together(machine)
        else:
            self.write(machine, self._draw_command(len(self._record.calls)))

    def _put_together(self, machine: Machine) -> None:
        """With those of its fellows that wait for nothing."""
        puts, replies = [], []
        for client in self._idle_fellows():
            puts.append(client.draw_put(len(self._record.calls)))
            replies.append(Reply(client, client._begin(machine, puts[-1])))
        machine.call(partial(self._submit_all, puts, replies))

    def _race(self, machine: Machine) -> None:
        """Those fellows all swap one key, as the node has it now: one at most may win."""
        assert machine.driver is not None
        key = self._key()
        seen = max(
            (kv.mod_revision for kv in machine.driver.store.range(Range(key)).kvs), default=0
        )
        for client in self._idle_fellows():
            put = client.draw_put(len(self._record.calls))._replace(key=key)
            client.write(machine, client._bare_swap(put, seen))

    def _idle_fellows(self) -> list[Client]:
        return [client for client in self.fellows if client.open is None and not client.stopped]

    def write(self, machine: Machine, command: Command) -> Call:
        call = self._begin(machine, command)
        machine.call(partial(self._submit, command, Reply(self, call)))
        return call

    def _submit_all(self, puts: list[Put], replies: list[Reply], driver: Driver) -> None:
        """As the services do: a user's puts stay together only if the node would allow them all."""
        caller = self._caller(driver)
        if caller is None:
            driver.submit_all(puts, Replies(replies))
        elif all(_is_allowed(put, caller, driver) for put in puts):
            for reply in replies:
                reply.call.caller = caller
            driver.submit_all([ByUser(put, caller) for put in puts], Replies(replies))
        else:
            for put, reply in zip(puts, replies, strict=True):
                self._submit(put, reply, driver)

    def _submit(self, command: Command, reply: Reply, driver: Driver) -> None:
        """Also what the services would refuse at once: every replica has to, by itself."""
        caller = reply.call.caller = self._caller(driver)
        if caller is not None:
            # Their check leaves something in one replica's guard, which must change no verdict.
            _is_allowed(command, caller, driver)
            command = ByUser(unsigned(command), caller)
        driver.submit(command, reply)

    def _caller(self, driver: Driver) -> Caller | None:
        accounts = driver.store.accounts
        return Caller(self._user, accounts.revision) if accounts.enabled else None

    def read(self, machine: Machine, request: Range, *, linearizable: bool) -> Call:
        call = self._begin(machine, request)
        call.linearizable = linearizable
        if linearizable:
            barrier = Barrier(self, call, machine)
            machine.call(lambda driver: driver.read(barrier))
        else:
            machine.do(self.look, call, machine)
        return call

    def _begin(self, machine: Machine, request: Command | Range | KeepAlive) -> Call:
        assert self.open is None
        number = len(self._record.calls)
        call = Call(number, self.number, machine.lane, self._events.now, request)
        self._record.calls.append(call)
        self.open = call
        patience = 2 * self.options.request_seconds
        if not isinstance(request, Range):
            patience = min(patience, self._deadline)
        self._events.after(patience, self._give_up, call)
        return call

    def seconds_left(self, call: Call) -> float:
        """Of a write, as far as its node is told."""
        return call.called_at + self._deadline - self._events.now

    def _give_up(self, call: Call) -> None:
        self.finish(call, Outcome.UNKNOWN, None)

    def lost(self, lane: int) -> None:
        """That node is gone, and with it the connection."""
        if self.open is not None and self.open.lane == lane:
            self.finish(self.open, Outcome.UNKNOWN, None)

    def finish(self, call: Call, outcome: Outcome, answer: Answer) -> None:
        """The call's end; a second one is not noticed any more."""
        if call.outcome is not Outcome.OPEN:
            return
        call.outcome, call.answer = outcome, answer
        if outcome is not Outcome.UNKNOWN:
            call.returned_at = self._events.now
        if isinstance(answer, tuple):
            self._revision = max(self._revision, answer.revision)
        self.open = None
        if outcome is Outcome.OK:
            self._plan(self._pause())
        else:
            self._lane = self._source.randrange(self.options.nodes)
            self._plan(_ELSEWHERE_SECONDS)

    # -- reads -----------------------------------------------------------------------------------

    def look(self, call: Call, machine: Machine) -> None:
        """The read may be answered from the node's state now."""
        driver = machine.driver
        assert driver is not None
        assert isinstance(call.request, Range)
        if call.outcome is not Outcome.OPEN:
            return
        if not driver.proof.is_readable(machine.clock()):
            self.finish(call, Outcome.UNKNOWN, None)  # as the node would refuse it
            return
        call.revision = driver.store.revision
        call.compacted = driver.store.compact_revision
        try:
            result = driver.store.range(call.request)
        except StoreError as error:
            self.finish(call, Outcome.OK, type(error).__name__)
            return
        coded = {kv.value: kv.key for kv in result.kvs if isinstance(kv.value, CodedValue)}
        if not coded:
            self.finish(call, Outcome.OK, result)
            return
        driver.load(list(coded), partial(self._loaded, call, result, coded))
        machine.wake()

    def _loaded(
        self,
        call: Call,
        result: Result,
        keys: dict[CodedValue, bytes],
        found: dict[CodedValue, bytes] | Exception,
    ) -> None:
        if isinstance(found, Corrupt):
            raise Violation("P-10", f"{call}: {found}")
        if isinstance(found, Exception):
            self.finish(call, Outcome.UNKNOWN, None)
            return
        call.loaded = {keys[value]: data for value, data in found.items()}
        self.finish(call, Outcome.OK, result)

    # -- what to ask -----------------------------------------------------------------------------

    def _key(self) -> bytes:
        return b"k%02d" % self._source.randrange(self.options.keys)

    def _draw_range(self) -> Range:
        source = self._source
        kind = source.random()
        if kind < 0.6:
            return Range(self._key())
        if kind < 0.85:
            return Range(b"k", b"l")
        old = max(1, self._revision - source.randrange(20))
        return Range(self._key(), revision=source.choice((old, old, self._revision + 1)))

    def draw_put(self, number: int, *, prev_kv: bool = False) -> Put:
        options = self.options
        large = self._source.random() < options.large
        low, high = (options.inline_limit, options.large_bytes) if large else (0, 40)
        value = name_put(number, self._source.randint(low, high))
        if len(value) > options.inline_limit:
            name = digest(value)
            self._record.heads[name], self._record.values[name] = number, value
        return Put(self._key(), value, prev_kv=prev_kv)

    def _draw_command(self, number: int) -> Command:
        source = self._source
        if source.random() < self.options.compactions:
            return Compact(max(1, self._revision - source.randrange(10)))
        if self.options.orders > 0 and source.random() < self.options.orders:
            return self._draw_txn(number, self._draw_order)
        kind = source.random()
        if kind < 0.6:
            return self.draw_put(number, prev_kv=source.random() < 0.3)
        if kind < 0.75:
            return name_delete(self._key(), number, source.random() < 0.5)
        if self._wants_swap():
            near = source.choice((0, max(0, self._revision - source.randrange(3))))
            return self._bare_swap(self.draw_put(number), near)
        return self._draw_txn(number, self._draw_compare)

    def _draw_txn(self, number: int, draw_guard: Callable[[], Compare]) -> Txn:
        success = (self.draw_put(number), Range(b"k", b"l", serializable=True))
        failure = (name_delete(self._key(), number, True), Range(self._key()))
        return name_txn(number, Txn((draw_guard(),), success, failure))

    def _wants_swap(self) -> bool:
        return self.options.swaps > 0 and self._source.random() < self.options.swaps

    def _bare_swap(self, change: Put | bytes, revision: int) -> Txn:
        """With no guard that names the call, which would keep it from the short way."""
        return guarded(change, revision, self._source.random() < 0.8)

    def _draw_compare(self) -> Compare:
        source = self._source
        result = source.choice(list(CompareResult))
        kind = source.random()
        if kind < 0.4:
            near = max(0, self._revision - source.randrange(5))
            return Compare(result, CompareTarget.MOD, self._key(), near)
        if kind < 0.7:
            return Compare(result, CompareTarget.VERSION, self._key(), source.randrange(4))
        literal = b"%d" % source.randrange(len(self._record.calls) + 1)
        return Compare(result, CompareTarget.VALUE, self._key(), literal)

    def _draw_order(self) -> Compare:
        """Of one key or of all. The literal may be a recent large value, to the last byte."""
        source, record = self._source, self._record
        literal = b"%d" % source.randrange(len(record.calls) + 1)
        if source.random() < 0.3:
            literal = source.choice([*islice(reversed(record.values.values()), 5)] or [literal])
        result = source.choice((CompareResult.GREATER, CompareResult.LESS))
        key, end = source.choice(((self._key(), b""), (b"k", b"l")))
        return Compare(result, CompareTarget.VALUE, key, literal, end)


def _is_allowed(command: Command, caller: Caller, driver: Driver) -> bool:
    try:
        driver.store.guard.check(unsigned(command), caller)
    except AuthError:
        return False
    return True


class Watcher:
    """Follows the history on one node after another."""

    def __init__(
        self, number: int, options: Options, events: Events, machines: Sequence[Machine]
    ) -> None:
        self._events = events
        self._machines = machines
        self._source = random.Random(f"watcher {number} {options.seed}")
        self._due = False
        self.settled = False  # stays where it is
        self.lane = self._source.randrange(options.nodes)
        self.next = self._source.choice((2, 2, 5, 40))
        self.stream = Stream(number, self.next)
        self.streams = [self.stream]
        self._goes_back = options.controllers > 0
        events.after(self._source.random(), self._wander)

    def _wander(self) -> None:
        """Now and then a watcher connects elsewhere, though nothing broke."""
        if not self.settled and self._source.random() < 0.3:
            self.lane = self._source.randrange(len(self._machines))
            if self._goes_back:
                self._begin_anew()
        self.notice(self.lane)
        self._events.after(0.2 + self._source.random(), self._wander)

    def _begin_anew(self) -> None:
        """Another watch, from an old revision."""
        self.next = max(2, self.next - self._source.randrange(1000))
        self.stream = Stream(self.stream.watcher, self.next)
        self.streams.append(self.stream)

    def notice(self, lane: int) -> None:
        """Something was applied on a node."""
        if lane == self.lane and not self._due and self._machines[lane].driver is not None:
            self._due = True
            self._machines[lane].after(self._source.random() * 0.01, self._pull, lane)

    def lost(self, lane: int) -> None:
        if lane == self.lane:
            self._due = False
            if not self.settled:  # else the node comes back: it took the state of another
                self.lane = self._source.randrange(len(self._machines))

    def settle(self, lane: int) -> None:
        """The end of its wanderings."""
        self.lane, self.settled = lane, True

    def _pull(self, lane: int) -> None:
        self._due = False
        driver = self._machines[lane].driver
        assert driver is not None
        if lane == self.lane:
            self.pull(lane, driver)

    def pull(self, lane: int, driver: Driver) -> None:
        """Take what may be shown; after a compaction go on where it begins."""
        store = driver.store
        if not driver.proof.proven:
            return  # it is told again when it is
        for _ in range(2):
            try:
                for revision, events in store.history(self.next, store.revision):
                    self.stream.seen.append((lane, revision, events))
                    self.next = revision + 1
                return
            except Compacted:
                gap = (len(self.stream.seen), self.next, store.compact_revision)
                self.stream.gaps.append(gap)
                self.next = store.compact_revision
