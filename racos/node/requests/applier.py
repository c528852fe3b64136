"""Applies decided batches in order: commands to the store, results to whoever waits for them.

A guard that orders a coded value against a literal needs the value's bytes first; then everything
behind it waits, on every replica alike, until they are here. So it does while a command that
is about many keys is worked out, in steps between which the node does everything else.
"""

import time
from collections import deque
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Final, NamedTuple, cast

from racos.errors import Corrupt, RequestTimedOut
from racos.histogram import Histogram
from racos.mvcc.command import (
    ByUser,
    CodedValue,
    Command,
    Compact,
    DeleteRange,
    Many,
    Put,
    PutResult,
    Puts,
    Result,
    Signed,
    Swaps,
    Txn,
    unsigned,
)
from racos.mvcc.compared import Compared
from racos.mvcc.errors import StoreError
from racos.mvcc.members.commands import MemberLeave, MemberRemove
from racos.mvcc.preparation import Preparation
from racos.mvcc.removal import KEYS_PER_STEP
from racos.mvcc.store import Store
from racos.mvcc.sums import Mark
from racos.node.common import shown_key
from racos.node.fragments.order import ValueTimedOut
from racos.node.fragments.values import Load
from racos.node.requests.batcher import Reply

Step = Callable[[], None]

NOTES_MAX = 4096
_NOTHING: Final[Mapping[CodedValue, bytes]] = {}
_LEAVING = (MemberRemove, MemberLeave)
_MAYBE_SHORT = (Txn, Put, DeleteRange, ByUser)
_EACH_ANSWERED = (Swaps, Signed)  # these may not all come to the same

_new: Final = tuple.__new__  # of a result, without a Python function in between


class DecidedBatch(NamedTuple):
    """A decided batch, or what is left of it."""

    position: int
    commands: Sequence[Command | Many]
    replies: Sequence[Reply] | None  # one for each command that a `Many` stands for
    start: int  # index of the first command that is not applied
    replied: int  # so many replies belong to those before


class Applier:
    """Queue of decided work. `applied(first, last)` is told of new revisions (or a compaction).
    `load` may fail later, but refuses nothing."""

    __slots__ = (
        "_applied",
        "_compared",
        "_load",
        "_loaded",
        "_loading",
        "_missed",
        "_named",
        "_preparation",
        "_prepared",
        "_queue",
        "_told",
        "between_batches",
        "commands",
        "compared_at",
        "durations",
        "is_under_way",
        "lags",
        "notes",
        "position",
        "removing",
        "store",
        "stuck",
    )

    def __init__(
        self, store: Store, load: Load, applied: Callable[[int, int], None], position: int = 0
    ) -> None:
        self.store = store
        self.commands = 0  # applied so far
        self.durations = Histogram(0.0001, 20)  # of all that was applied at once
        self.position = position  # all batches below it that were added are applied
        # (position, what the state added up to when all below, and nothing else, was applied; None
        # if that was not worked out)
        self.notes: deque[tuple[int, Mark | None]] = deque([(position, store.mark())], NOTES_MAX)
        self.between_batches = True  # no batch is half applied
        self.compared_at = -1  # `position` when a command last needed large values
        self.is_under_way = False  # a long command: call `run` again when others had their turn
        self.stuck = False  # the values that the next command needs could not be had
        self.lags = False  # something decided is not applied since the last `run`
        # Members that may have left by what is not applied yet.
        self.removing: set[int] = set()
        self._load = load
        self._applied = applied
        self._told = store.revision, store.compact_revision  # what `applied` has heard of
        self._queue: deque[DecidedBatch | Step] = deque()
        self._compared: Compared | None = None  # of the next command, if that needs values
        self._loaded: Mapping[CodedValue, bytes] = _NOTHING
        self._loading = False
        self._missed: CodedValue | None = None  # the one that did not come, while it is stuck
        self._named = -1  # the batch of which the operator has heard that it waits
        self._preparation: Preparation | None = None  # of the next command, once it has begun
        self._prepared = 0  # keys worked out since `run` began, or more

    @property
    def waiting(self) -> int:
        """Batches decided but not applied, and steps after them."""
        return len(self._queue)

    def add(
        self,
        position: int,
        commands: Sequence[Command | Many],
        replies: Sequence[Reply] | None,
    ) -> None:
        """The next decided batch; `replies` when its callers wait here."""
        self._queue.append(_new(DecidedBatch, (position, commands, replies, 0, 0)))
        if self.lags:
            self._look_for_removals(commands)

    def after(self, step: Step) -> None:
        """Call `step` when everything added before is applied."""
        self._queue.append(step)

    def run(self, *, in_steps: bool = False) -> None:
        """Apply what can be applied now; of a long command, do one step at most if `in_steps`."""
        begun = time.perf_counter() if self._queue and not self._loading else None
        self.is_under_way = False
        self._prepared = 0
        while self._queue and not self._loading and not self.is_under_way:
            entry = self._queue.popleft()
            if isinstance(entry, DecidedBatch):
                self._apply(entry, in_steps)
            else:
                self._notify()
                entry()
        self._notify()
        if self.notes[-1][1] is None:
            self.store.settle(KEYS_PER_STEP if in_steps else None)
            self.is_under_way |= self.store.owes
            self.note_again()
        if begun is not None:
            self.durations.note(time.perf_counter() - begun)
        if self._queue and not self.lags:
            self.lags = True
            for each in self._queue:
                if isinstance(each, DecidedBatch):
                    self._look_for_removals(each.commands)
        elif self.lags and not self._queue:
            self.lags = False
            self.removing.clear()

    def give_up(self) -> str:
        """While it is `stuck`: those who wait are told that time is up, though their commands may
        still be applied. What the operator is to be told, once for each batch."""
        batches = [each for each in self._queue if isinstance(each, DecidedBatch)]
        for batch in batches:
            for reply in batch.replies or ():
                if not reply.done():
                    reply.set_exception(RequestTimedOut())
        position, commands, _, start, _ = batches[0]
        if position == self._named or self._missed is None:
            return ""
        self._named = position
        txn = cast(Command, commands[start])
        key = shown_key(self.store.key_compared(txn, self._missed) or b"")
        return (
            f"apply.waits position={position} key={key}: a transaction compares with a value that "
            "cannot be read, and all later writes wait for it"
        )

    def _look_for_removals(self, commands: Sequence[Command | Many]) -> None:
        for each in commands:
            if not isinstance(each, Many) and isinstance(plain := unsigned(each), _LEAVING):
                self.removing.add(plain.id)

    def _notify(self) -> None:
        store = self.store
        first = self._told[0] + 1
        if self._told != (store.revision, store.compact_revision):
            self._told = store.revision, store.compact_revision
            self._applied(first, store.revision)

    def _apply(self, batch: DecidedBatch, in_steps: bool) -> None:
        position, commands, replies, index, replied = batch
        while index < len(commands):
            command = commands[index]
            taken = count = 1  # of `commands`, and of the replies
            if isinstance(command, Puts):  # nearly all there is
                count = len(command.keys)
                self._put_all(command, replies and replies[replied : replied + count])
            elif isinstance(command, _EACH_ANSWERED):
                count = self._apply_each(command, replies, replied)
            elif isinstance(command, _MAYBE_SHORT) and (
                short := self._apply_short(commands, index, replies, replied)
            ):
                taken = count = short
            elif not self._apply_one(command, replies[replied] if replies else None, in_steps):
                self._queue.appendleft(batch._replace(start=index, replied=replied))
                self.between_batches = index == 0
                return
            index += taken
            replied += count
        self.position = position + 1
        self.between_batches = True
        self.notes.append((position + 1, self.store.mark()))

    def _apply_one(self, command: Command, reply: Reply | None, in_steps: bool) -> bool:
        """Whether it was applied, or refused; else it waits for values, or this was a step."""
        if not self._ready(command, in_steps) or (in_steps and not self._prepare(command, reply)):
            return False
        if isinstance(unsigned(command), Compact):
            self._notify()  # the events before it are about to lose their history
        self.commands += 1
        try:
            result = self.store.apply(command, self._loaded, reply is not None, self._preparation)
        except StoreError as refused:  # its frames would keep the batch, and know the reply
            if reply is not None and not reply.done():
                reply.set_exception(refused.with_traceback(None))
            return True
        finally:
            self._preparation = self._compared = None
            self._loaded = _NOTHING
        if reply is not None and result is not None and not reply.done():
            reply.set_result(result)
        return True

    def _put_all(self, puts: Puts, replies: Sequence[Reply] | None) -> None:
        self.commands += len(puts.keys)
        try:
            first = self.store.put_all(puts)
        except StoreError as refused:
            for reply in replies or ():
                if not reply.done():
                    reply.set_exception(refused.with_traceback(None))
            return
        for revision, reply in enumerate(replies or (), first):
            if not reply.done():
                reply.set_result(_new(PutResult, (revision, None)))

    def _apply_each(self, many: Swaps | Signed, replies: Sequence[Reply] | None, first: int) -> int:
        """How many commands that was; their replies begin with the `first`."""
        outcomes: Sequence[Result | StoreError]
        if isinstance(many, Signed):
            count = len(many.many.keys)
            outcomes = self.store.apply_signed(many, want_results=bool(replies))
        else:
            count = len(many.keys)
            outcomes = self.store.swap_all(many, want_results=bool(replies))
        self.commands += count
        for outcome, reply in zip(outcomes, (replies or ())[first : first + count], strict=True):
            if reply.done():
                continue
            if isinstance(outcome, StoreError):
                reply.set_exception(outcome)
            else:
                reply.set_result(outcome)
        return count

    def _apply_short(
        self,
        commands: Sequence[Command | Many],
        start: int,
        replies: Sequence[Reply] | None,
        first: int,
    ) -> int:
        """As `_apply_each`, of the commands from `start` on that `Store.apply_short` takes."""
        results: list[Result] = []
        rest = map(commands.__getitem__, range(start, len(commands)))
        count = self.store.apply_short(rest, results if replies else None)
        self.commands += count
        for result, reply in zip(results, (replies or ())[first : first + count], strict=True):
            if not reply.done():
                reply.set_result(result)
        return count

    def note_again(self) -> None:
        """Compaction has gone on since the last batch, or a long command is done with."""
        if self.between_batches and self.notes[-1][1] != (mark := self.store.mark()):
            self.notes.append((self.notes[-1][0], mark))

    def _prepare(self, command: Command, reply: Reply | None) -> bool:
        """Whether the command can be applied at once; else this was a step towards it."""
        if self._preparation is None:
            self._preparation = self.store.prepare(command, self._loaded, reply is not None)
            if self._preparation is None:
                return True
        # Many commands that are about some keys each are a long one, too.
        while self._prepared < KEYS_PER_STEP:
            keys = next(self._preparation.steps, None)
            if keys is None:
                return True
            self._prepared += keys
        self.is_under_way = True
        return False

    def _ready(self, command: Command, in_steps: bool) -> bool:
        """Whether the values that applying this command needs are here; else some are on their way,
        or this was a step towards that."""
        if self._preparation is not None or not isinstance(command, Txn | ByUser):
            return True  # a preparation begins with them
        if self._compared is None:
            if not (needed := self.store.values_needed(command)):
                return True
            self._compared, self.compared_at = Compared(command), self.position
            self._compared.want(needed)
            self._loaded = self._compared.loaded
        wanted = self._compared.wanted
        while wanted and not (self._loading or self.is_under_way):
            self._loading = True
            self._load(wanted[0], partial(self._arrived, self._compared))
            self.is_under_way = in_steps and bool(wanted) and not self._loading
        return not wanted

    def _arrived(self, compared: Compared, outcome: dict[CodedValue, bytes] | Exception) -> None:
        """If they did not, `run` asks again: nothing behind may overtake."""
        self._loading = False
        self.stuck = isinstance(outcome, RequestTimedOut)
        self._missed = outcome.value if isinstance(outcome, ValueTimedOut) else None
        if isinstance(outcome, Corrupt):
            raise outcome  # the state cannot go on without these bytes
        if not isinstance(outcome, Exception):
            compared.add(outcome.items())
