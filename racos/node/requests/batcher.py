"""What waits to be proposed: commands with the replies they owe, joined into batches.

A batch is proposed as soon as few own batches are in flight, in a round with those of other lanes
if they have some (`pacing`). Otherwise commands wait, so batches grow by themselves under load.

If more comes than can be written, whoever is first has waited until his deadline, and gives up
while his write is under way; so does the next. So those who are that late let the others go first.
"""

from collections import deque
from collections.abc import Sequence
from itertools import groupby
from math import inf
from typing import NamedTuple, Protocol, cast

from racos.errors import RequestTimedOut, TooManyRequests
from racos.mvcc.command import ByUser, Command, LeaseRenew, Put, Recode, Result, Txn
from racos.node.requests.batch_codec import BatchEncoder, Prepared
from racos.node.requests.pacing import IN_FLIGHT, Pacing, Patience
from racos.node.requests.throttle import Throttle

# A member that is further behind than so many rounds proposes nothing, as nobody would be answered
# before it has caught up, and it has that to do first. It begins again when it is as near as that.
BEHIND_ROUNDS = 32
NEAR_ROUNDS = 8
_LATE_BATCHES = 2.5  # as long as so many take may pass until what is first in line is answered
_SPARE = 1 / 3  # of the time that a caller has waited is to be left: his clock began before ours
_FRAME_BYTES = 16 << 10  # a smaller request comes in one piece, with its head
_PUT_BYTES = 32  # besides key and value


class Reply(Protocol):
    """Where an outcome goes; an asyncio future is one. One that knows when its caller gives up
    has `seconds_left()` as well, and `transit_seconds`: how long its request took to come."""

    def done(self) -> bool: ...

    def set_result(self, result: Result, /) -> None: ...

    def set_exception(self, error: Exception, /) -> None: ...


class Replies(Reply, Protocol):
    """Where the outcomes of puts go that came together, each a key and a value and nothing else.
    If they are signed, then by one caller, who may do all of them at the revision that it names.

    Such puts, one after the other, all come to the same, and have revisions that follow each other:
    so the outcome of the first says all, and after it this is `done`. They stay together in one
    batch, or else are taken `apart`.
    """

    @property
    def is_whole(self) -> bool:
        """Whether all of them wait, and nobody has asked for them `apart`."""

    def apart(self) -> Sequence[Reply]:
        """One for each put."""


class Unheard:
    """Nobody here waits for the outcome."""

    __slots__ = ("_finished",)

    def __init__(self) -> None:
        self._finished = False

    def done(self) -> bool:
        return self._finished

    def set_result(self, _result: object, /) -> None:
        self._finished = True

    def set_exception(self, _error: Exception, /) -> None:
        self._finished = True


class Limits(NamedTuple):
    """Bounds of the write path."""

    in_flight: int = IN_FLIGHT  # own batches
    batch_commands: int = 1000  # a transaction counts as its operations
    batch_bytes: int = 2 << 20
    waiting_commands: int = 20_000
    waiting_bytes: int = 256 << 20
    request_seconds: float = 7.0  # etcd: 5 s + 2 election timeouts
    patience: Patience = Patience()
    # With so many coded values in flight no further batch begins. Each costs several small puts.
    # Members that are silent while they work on thousands suspect each other, and then have to
    # widen and rebuild them as well.
    coded_in_flight: int = 256

    def under_way_bytes(self, request_bytes: int) -> int:
        """What the own batches may come to at a time, if requests have up to that size."""
        return self.in_flight * (self.batch_bytes + request_bytes)


class Pending(NamedTuple):
    """One command that waits; or puts that came together, with their `Replies`."""

    command: Command | list[Put] | list[ByUser]
    reply: Reply
    size: int  # bytes, roughly
    deadline: float


class Proposal(NamedTuple):
    """A batch in flight, and who waits for it."""

    prepared: Prepared
    replies: Sequence[Reply]  # one for each command: `Replies` stand there as often as they count
    deadline: float  # the earliest
    size: int = 0  # bytes, roughly
    last_deadline: float = 0.0
    since: float = 0.0  # when it was proposed
    ahead: int = 0  # bytes of the own batches that were in flight then

    @property
    def is_relayed(self) -> bool:
        """Whether it is of a member without a vote (`racos.node.growth.deputy`)."""
        return bool(self.replies) and not self.prepared.commands

    def fail(self, error: Exception) -> None:
        """Tell all who still wait."""
        for reply in self.replies:
            _fail(reply, error)

    def expire(self, now: float) -> None:
        """Its deadline has passed; not that of renewals, if they have passed a long queue."""
        if self.last_deadline <= now:
            self.fail(RequestTimedOut())
            return
        for command, reply in zip(self.prepared.commands, self.replies, strict=True):
            if type(command) is not LeaseRenew:
                _fail(reply, RequestTimedOut())


class Batcher:
    __slots__ = (
        "_encoder",
        "_has_backlog",
        "_is_overtaken",
        "_late",
        "commands",
        "is_behind",
        "limits",
        "pacing",
        "ready",
        "throttle",
        "waiting",
        "waiting_bytes",
    )

    def __init__(self, encoder: BatchEncoder, limits: Limits) -> None:
        self.limits = limits
        self.commands = 0  # that wait
        self.waiting_bytes = 0
        self.pacing = Pacing(limits.patience)
        self.throttle = Throttle(limits.in_flight, limits.batch_bytes)
        self._encoder = encoder
        self.is_behind = False
        self.waiting: deque[Pending] = deque()
        self._late: deque[Pending] = deque()  # they wait too; behind all others, the last one first
        self._has_backlog = False  # the last batch did not take all
        self._is_overtaken = False  # another member's batch has passed the commands that wait
        self.ready: deque[Proposal] = deque()  # batches whose slot became null: first in line

    def __len__(self) -> int:
        return self.commands

    @property
    def has_work(self) -> bool:
        """Whether `next` may have something to propose."""
        return bool(self.commands or self.ready) and not self.is_behind

    def follow(self, rounds: int) -> None:
        """Another member has applied so many rounds more than this one."""
        self.is_behind = rounds > (NEAR_ROUNDS if self.is_behind else BEHIND_ROUNDS)

    def add(self, command: Command, reply: Reply, now: float) -> None:
        """Queue a command; a full queue is refused at once. Renewals, which `Leases` bounds, pass
        a queue that is longer than a batch: else one who writes much would end others' sessions."""
        limits = self.limits
        passes = type(command) is LeaseRenew and self._is_long()
        is_full = (
            self.commands >= limits.waiting_commands or self.waiting_bytes >= limits.waiting_bytes
        )
        if is_full and not passes:
            reply.set_exception(TooManyRequests("etcdserver: too many requests"))
            return
        size = size_of(command)
        if size > _FRAME_BYTES and self._comes_too_late(reply):
            reply.set_exception(RequestTimedOut())
            return
        if not self.commands:
            self.pacing.began(now)
        self.commands += 1
        self.waiting_bytes += size
        fields = command, reply, size, now + limits.request_seconds
        join = self.waiting.appendleft if passes else self.waiting.append
        join(tuple.__new__(Pending, fields))  # without a call of Python

    def _comes_too_late(self, reply: Reply) -> bool:
        """Whether its time has gone by while it came. Then the queue is in its client, and gets
        shorter only if the member reads instead of writing for those who will be gone."""
        transit: float = getattr(reply, "transit_seconds", 0.0)
        needed = min(_SPARE * transit, _LATE_BATCHES * self.pacing.seconds)
        return _seconds_left(reply) < needed

    def _is_long(self) -> bool:
        """Whether what waits fills a batch."""
        places = self.limits.batch_commands - self.commands
        if places <= 0 or self.waiting_bytes >= self.throttle.batch_bytes:
            return True
        for command, *_ in self.waiting:
            if isinstance(command, Txn | ByUser):
                places -= weight_of(command) - 1
                if places <= 0:
                    return True
        return False

    def add_all(self, puts: list[Put] | list[ByUser], replies: Replies, now: float) -> None:
        """As `add`, of each."""
        limits = self.limits
        size = sum(
            [
                _PUT_BYTES + len(put[0]) + len(put[1]) if type(put) is Put else size_of(put)
                for put in puts
            ]
        )
        if (
            self.commands + len(puts) > limits.waiting_commands
            or self.waiting_bytes + size > limits.waiting_bytes
        ):
            commands: Sequence[Command] = puts
            for put, reply in zip(commands, replies.apart(), strict=True):
                self.add(put, reply, now)
            return
        if not self.commands:
            self.pacing.began(now)
        self.commands += len(puts)
        self.waiting_bytes += size
        self.waiting.append(Pending(puts, replies, size, now + limits.request_seconds))

    def put_back(self, proposal: Proposal) -> None:
        """A batch whose slot became null is proposed again, before anything newer, but for what
        nobody waits for any more; so is a change of the configuration, of which there is one at
        most, and what a member without a vote has sent (`racos.node.growth.deputy`)."""
        self.ready.append(proposal)

    def due(self, now: float, open_round: int) -> float:
        """When to take what waits; not later than `now`: at once. `open_round` is the lowest that
        is not decided."""
        if self.ready or self._is_overtaken:
            return now
        return self.pacing.due(now, open_round, self.waiting_bytes, self.commands)

    def next(self, now: float = -inf) -> Proposal | None:
        """The batch to propose now, if anything waits. Another member's batches and the own
        commands take turns: these would wait for the end of rounds that follow without a gap."""
        is_own_turn, self._is_overtaken = self._is_overtaken and self.commands, False
        while self.ready and not (is_own_turn and self.ready[0].is_relayed):
            proposal = self._still_wanted(self.ready.popleft())
            if proposal is not None:
                self._is_overtaken = proposal.is_relayed and self.commands > 0
                return proposal
        commands: list[Command] = []
        replies: list[Reply] = []
        size, deadline, last = 0, inf, 0.0
        waiting, limits = self.waiting, self.limits
        room, places = self.throttle.batch_bytes, limits.batch_commands
        has_backlog = self._has_backlog
        while self.commands and len(commands) < places and size < room:
            if has_backlog:
                self._pass_late(now)
            command, reply, its_size, its_deadline = waiting.popleft()
            if not isinstance(command, list):
                self.commands -= 1
                self.waiting_bytes -= its_size
                if reply.done():
                    continue  # its caller has gone, and nothing was promised
                commands.append(command)
                replies.append(reply)
                if type(command) is not Put:
                    places -= weight_of(command) - 1
            elif (
                cast(Replies, reply).is_whole
                and len(commands) + len(command) <= places
                and size + its_size <= room
            ):
                self.commands -= len(command)
                self.waiting_bytes -= its_size
                commands += command
                replies += [reply] * len(command)
            else:
                waiting.extendleft(reversed(_apart(command, cast(Replies, reply), its_deadline)))
                continue
            size += its_size
            deadline = its_deadline if its_deadline < deadline else deadline
            last = its_deadline if its_deadline > last else last
        self._has_backlog = self.commands > 0
        if not commands:
            return self.next(now) if self.ready else None
        return Proposal(self._encoder.prepare(commands), replies, deadline, size, last)

    def _pass_late(self, now: float) -> None:
        """See to it that the first of `waiting` is who is next."""
        waiting = self.waiting
        while waiting and self._is_late(waiting[0], now):
            pending = waiting.popleft()
            if isinstance(pending.command, list):  # some of them may have more time
                apart = _apart(pending.command, cast(Replies, pending.reply), pending.deadline)
                waiting.extendleft(reversed(apart))
            else:
                self._late.append(pending)
        if not waiting:
            waiting.append(self._late.pop())

    def _is_late(self, pending: Pending, now: float) -> bool:
        """Not who is gone, and dropped as soon as he is next; nor a renewal, which passes all."""
        if pending.reply.done() or type(pending.command) is LeaseRenew:
            return False
        left = pending.deadline - now
        waited = self.limits.request_seconds - left
        left = min(left, _seconds_left(pending.reply))
        return left < max(_SPARE * waited, _LATE_BATCHES * self.pacing.seconds)

    def _still_wanted(self, proposal: Proposal) -> Proposal | None:
        """The batch without commands whose callers have gone, or were told that it failed: these
        would keep those waiting that came since, and undo what was written meanwhile."""
        proposal = proposal._replace(replies=_one_each(proposal.replies))
        replies = proposal.replies
        if not any(reply.done() for reply in replies):
            return proposal
        if proposal.is_relayed:
            return None
        pairs = zip(proposal.prepared.commands, replies, strict=True)
        wanted = [(command, reply) for command, reply in pairs if not reply.done()]
        if not wanted:
            return None
        prepared = self._encoder.prepare([command for command, _ in wanted])
        return proposal._replace(prepared=prepared, replies=[reply for _, reply in wanted])

    def expire(self, now: float) -> None:
        """Answer commands that waited too long; none of them will be proposed, or again. Where
        the network is too narrow for all, so are those that would be late: they would use it up."""
        for proposal in self.ready:
            if proposal.deadline <= now:
                proposal.expire(now)
        if self.throttle.allowance < inf:
            now += min(_LATE_BATCHES * self.pacing.seconds, self.limits.request_seconds / 2)
        passed: list[Pending] = []  # renewals, which may be younger than what is behind them
        waiting = self.waiting
        while waiting and (waiting[0].deadline <= now or type(waiting[0].command) is LeaseRenew):
            pending = waiting.popleft()
            if pending.deadline > now:
                passed.append(pending)
                continue
            self._give_up(pending)
        waiting.extendleft(reversed(passed))
        late = self._late
        while late and (late[0].deadline <= now or late[0].reply.done()):
            self._give_up(late.popleft())

    def _give_up(self, pending: Pending) -> None:
        self.commands -= _count(pending)
        self.waiting_bytes -= pending.size
        _fail(pending.reply, RequestTimedOut())

    def inherit(self, other: Batcher) -> None:
        """Go on with what waits in another one. Batches that were ready are made anew: they may be
        coded for another number of members."""
        for proposal in other.ready:
            pairs = zip(proposal.prepared.commands, _one_each(proposal.replies), strict=False)
            for command, reply in pairs:
                pending = Pending(command, reply, size_of(command), proposal.deadline)
                self.waiting.append(pending)
        self.waiting += other._late + other.waiting
        self.commands = sum(map(_count, self.waiting))
        self.waiting_bytes = sum(pending.size for pending in self.waiting)
        other.waiting.clear()
        other._late.clear()
        other.ready.clear()
        other.commands = other.waiting_bytes = 0

    def fail_all(self, error: Exception) -> None:
        """Answer everything that waits; the node stops."""
        for pending in self._late + self.waiting:
            _fail(pending.reply, error)
        for proposal in self.ready:
            proposal.fail(error)
        self.waiting.clear()
        self._late.clear()
        self.ready.clear()
        self.commands = self.waiting_bytes = 0


def _seconds_left(reply: Reply) -> float:
    return reply.seconds_left() if hasattr(reply, "seconds_left") else inf


def _count(pending: Pending) -> int:
    return len(pending.command) if isinstance(pending.command, list) else 1


def _apart(puts: Sequence[Command], replies: Replies, deadline: float) -> list[Pending]:
    pairs = zip(puts, replies.apart(), strict=True)
    return [Pending(put, reply, size_of(put), deadline) for put, reply in pairs]


def _one_each(replies: Sequence[Reply]) -> list[Reply]:
    """A batch's replies, none of them for more than one command."""
    found: list[Reply] = []
    for _, same in groupby(replies, id):
        some = list(same)
        found += some[0].apart() if hasattr(some[0], "apart") else some
    return found


def _fail(reply: Reply, error: Exception) -> None:
    if not reply.done():
        reply.set_exception(error)


def size_of(command: Command) -> int:
    """Roughly the bytes a command brings into a batch. All that a client chooses counts: a batch
    that is far larger than it seems fits into no frame."""
    if isinstance(command, Put):
        return _PUT_BYTES + len(command.key) + len(command.value)
    if isinstance(command, Txn):
        size = 64
        for each in command.success + command.failure:
            if isinstance(each, Put | Txn):
                size += size_of(each)
            else:
                size += 64 + len(each.key) + len(each.range_end)
        for _, _, key, operand, range_end in command.compare:
            size += 16 + len(key) + len(range_end)
            size += len(operand) if isinstance(operand, bytes) else 0
        return size
    if isinstance(command, ByUser):
        return 32 + len(command.caller.user) + size_of(command.command)
    if isinstance(command, Recode):
        return 64 + sum([32 + len(key) + len(value) for _, key, value in command.values])
    if isinstance(command, LeaseRenew):
        return 64 + 8 * len(command.ids)
    return 64 + sum([len(field) for field in command if isinstance(field, bytes | str)])


def weight_of(command: Command) -> int:
    """As how many puts it counts. Every member reads and applies a batch without a pause, and the
    bytes do not say how long that takes: a thousand transactions may have 128,000 small keys."""
    if type(command) is ByUser:
        command = command.command
    if type(command) is not Txn:
        return 1
    compares, success, failure = command
    weight = max(len(compares), len(success), len(failure), 1)
    for each in success + failure:
        if type(each) is Txn:
            weight += weight_of(each)
    return weight
