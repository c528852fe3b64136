"""The replicated state machine: decided commands in, revisions and results out.

Every replica applies the same commands in the same order and so holds the same state. Nothing here
reads a clock, a random number or the order of a set; a refused command is refused everywhere.
"""

from collections.abc import Container, Iterable, Iterator, Mapping, Sequence
from types import MappingProxyType
from typing import Final

from racos.mvcc.alarms import AlarmTable
from racos.mvcc.auth.commands import Caller
from racos.mvcc.auth.errors import AuthError
from racos.mvcc.auth.guard import Guard, asks_leases
from racos.mvcc.auth.table import AccountTable
from racos.mvcc.bounds import EVERY_KEY, Bounds
from racos.mvcc.command import (
    AlarmResult,
    AlarmSwitch,
    AuthResult,
    ByUser,
    CodedValue,
    Command,
    Compact,
    CompactResult,
    DeleteRange,
    DeleteResult,
    Event,
    LeaseCommand,
    LeaseEndResult,
    LeaseExpire,
    LeaseGrant,
    LeaseGrantResult,
    LeaseRenew,
    LeaseRenewResult,
    LeaseResult,
    LeaseRevoke,
    Load,
    LoadResult,
    Many,
    MemberResult,
    Put,
    PutResult,
    Puts,
    Range,
    RangeResult,
    Recode,
    RecodeResult,
    Result,
    Signed,
    Swaps,
    Txn,
    TxnResult,
    unsigned,
)
from racos.mvcc.compaction import Compactor
from racos.mvcc.compares import key_with
from racos.mvcc.digest import StateDigest
from racos.mvcc.encoding import (
    ACCOUNTS,
    COUNTERS,
    MEMBERS,
    SUMS,
    Counters,
    after,
    decode_counters,
    encode_counters,
)
from racos.mvcc.errors import Compacted, FutureRevision, LeaseExists, LeaseNotFound, StoreError
from racos.mvcc.history import FIRST_WRITE, RECENT_BYTES, History
from racos.mvcc.keyindex import EVERYTHING, KeyIndex, Outdated, Referred
from racos.mvcc.lease import Lease, LeaseTable
from racos.mvcc.load import load
from racos.mvcc.longrange import evaluate_in_steps, is_long, load_in_steps
from racos.mvcc.longtxn import Reading
from racos.mvcc.members.commands import MemberCommand
from racos.mvcc.members.table import MemberTable
from racos.mvcc.pace import Pieces, at_once
from racos.mvcc.preparation import Preparation
from racos.mvcc.ranges import evaluate
from racos.mvcc.recoding import recode
from racos.mvcc.records import CACHE_BYTES
from racos.mvcc.removal import KEYS_PER_STEP, Removal
from racos.mvcc.shelf import MemoryShelf, Shelf
from racos.mvcc.steps import Steps, finish
from racos.mvcc.sums import Mark, Sums, read_sums
from racos.mvcc.swaps import commands_of, txn_of, txns_of
from racos.mvcc.together import Together, Write, write_all
from racos.mvcc.txn import (
    FEW_KEYS,
    Removals,
    TxnRun,
    check_operations,
    check_ranges,
    choose_path,
    count_if_few,
    is_read_only,
    leaves_of,
    ordering_guards,
    orders_values,
    ranges_of,
    values_needed,
)
from racos.mvcc.usage import Usage
from racos.mvcc.view import View
from racos.mvcc.writes import check_lease, check_previous, write_put

_NOTHING_LOADED: Mapping[CodedValue, bytes] = MappingProxyType({})
_new: Final = tuple.__new__  # of a NamedTuple, without a Python function in between
_FRESH = Counters(1, -1, -1, 0, 0, 0, 0, 0)


def _nobody(_value: CodedValue, _change: int) -> None:
    """Nobody counts references."""


class Store:
    """Keys, their history, leases and the revision counter of one replica, kept on a shelf.

    Whoever applies commands calls `commit` when the shelf may keep what they did, and now and then
    `compact_some` and `load_some`, which change nothing that can be seen. `referred(value, change)`
    is told when one version more (1) or less (-1) has a coded value.
    """

    __slots__ = (
        "_compacted",
        "_compactor",
        "_history",
        "_index",
        "_readers",
        "_spared",
        "_views",
        "_written",
        "accounts",
        "alarms",
        "compact_revision",
        "deletes",
        "guard",
        "leases",
        "members",
        "puts",
        "revision",
        "shelf",
        "sums",
        "txns",
    )

    def __init__(
        self,
        shelf: Shelf | None = None,
        referred: Referred = _nobody,
        *,
        cache_bytes: int = CACHE_BYTES,
        recent_bytes: int = RECENT_BYTES,
        outdated: Outdated = lambda _digests: None,
    ) -> None:
        self.shelf = shelf = MemoryShelf() if shelf is None else shelf
        data = shelf.get(COUNTERS)
        counters = _FRESH if data is None else decode_counters(data)
        self.revision = counters.revision  # of the newest write; 1 when there was none
        # Lowest readable revision; -1 before the first compaction.
        self.compact_revision = counters.compact_revision
        usage = Usage(counters.versions, counters.inline_bytes, counters.coded_bytes)
        self.sums = sums = _sums_of(shelf, data)
        self._written = b"", b""  # counters and sums as the shelf has them
        self._compacted = counters.compacted  # the compaction whose versions are dropped
        self._index = KeyIndex(
            shelf, referred, cache_bytes, usage, sums, outdated=outdated, revision=self.revision
        )
        self._history = History(shelf, self._index, self.revision, recent_bytes)
        # Of what the last compaction spared, the hashes added up: others may have dropped it.
        self._spared = self._history.spared_sum(self.compact_revision)
        # Read by everyone, written only here.
        self.leases = LeaseTable(shelf, sums, counters.granted, counters.renewals)
        self.alarms = AlarmTable(shelf, sums)
        self.accounts = AccountTable(shelf, sums)
        self.guard = Guard(self.accounts, self.leases)
        self.members = MemberTable(shelf, sums)
        self._compactor: Compactor | None = None
        self._views: list[View] = []  # open ones
        self._readers: list[int] = []  # the revisions that are being read in steps
        # Keys written and deleted, and transactions, since the start: for metrics alone.
        self.puts = self.deletes = self.txns = 0

    def apply(
        self,
        command: Command,
        loaded: Mapping[CodedValue, bytes] = _NOTHING_LOADED,
        want_result: bool = True,
        preparation: Preparation | None = None,
    ) -> Result | None:
        """Apply the next decided command; the result, or None when it is not wanted.

        `loaded` maps the values that `values_needed` names for this command and state to their
        bytes, or to stand-ins (`mvcc.compared`); `preparation` is what `prepare` gave. Raises a
        StoreError, and has changed nothing, when the command is refused.
        """
        if self.alarms.raised:
            self.alarms.check(unsigned(command))
        if self.accounts.enabled:
            command = self.guard.admit(command)
        if isinstance(command, Put):
            return self._apply_put(command, want_result)
        if isinstance(command, Txn):
            return self._apply_txn(command, loaded, want_result, preparation)
        removals = preparation.removals if preparation else None
        if isinstance(command, DeleteRange):
            return self._apply_delete(command, want_result, removals)
        if isinstance(command, Compact):
            return self._apply_compact(command, want_result)
        if isinstance(command, AlarmSwitch):
            return self._apply_alarm(command, want_result)
        if isinstance(command, Load | Recode):
            return self._apply_kept(command, want_result)
        if isinstance(command, ByUser):  # signed before callers were not asked any more
            return self.apply(command.command, loaded, want_result, preparation)
        if isinstance(command, LeaseCommand):
            return self._apply_lease(command, want_result, removals)
        if isinstance(command, MemberCommand):
            return self._apply_member(command, want_result)
        self.accounts.apply(command)
        return AuthResult(self.revision) if want_result else None

    def put_all(self, puts: Puts) -> int:
        """Apply puts, each by a revision of its own; the first of these. Raises as `apply`
        where all of them are refused."""
        if self.alarms.raised:
            self.alarms.check(Put(puts.keys[0]))
        if self.accounts.enabled:
            self.guard.admit(Put(puts.keys[0]))  # nobody has said whose they are
        return self._put_all(puts)

    def swap_all(self, swaps: Swaps, *, want_results: bool) -> list[Result | StoreError]:
        """Apply swaps one after the other; what each came to, or nothing if that is not wanted."""
        if self.alarms.raised or self.accounts.enabled:
            outcomes = [self._try(txn) for txn in txns_of(swaps)]
            return outcomes if want_results else []
        return self._swap_all(swaps, None, want_results)

    def apply_signed(self, signed: Signed, *, want_results: bool) -> Sequence[Result | StoreError]:
        """As `swap_all`. Neither puts nor swaps change what their caller may do, so that can be
        asked for all of them first."""
        many, caller = signed
        if self.alarms.raised or not self._admits(signed):
            outcomes = [self._try(command) for command in commands_of(signed)]
            return outcomes if want_results else []
        if isinstance(many, Swaps):
            return self._swap_all(many, caller, want_results)
        revisions = range(self._put_all(many), self.revision + 1)
        return [_new(PutResult, (each, None)) for each in revisions] if want_results else []

    def apply_short(
        self, commands: Iterable[Command | Many], results: list[Result] | None = None
    ) -> int:
        """Apply the first commands, as far as they are about single keys, need nothing loaded and
        are not refused; how many that were. What they came to is added to `results`."""
        if self.alarms.raised:
            return 0
        together = Together(self._index, self.leases, self.revision, self._write_all)
        count = 0
        for each in commands:
            if self.accounts.enabled:
                if type(each) is not ByUser:
                    break
                if asks_leases(each.command):
                    together.finish()
                if not self._admits(each):
                    break
            if not together.take(each.command if type(each) is ByUser else each, results):
                break
            count += 1
        together.finish()
        self.txns += together.txns
        return count

    def _swap_all(
        self, swaps: Swaps, caller: Caller | None, want_results: bool
    ) -> list[Result | StoreError]:
        results: list[Result | StoreError] = []
        writes: list[Write] = []  # whose turn has come, and which will succeed
        new: set[bytes] = set()  # of their keys, those that were not live
        touched: set[bytes] = set()  # keys changed since their revisions were looked up
        known = self._index.revisions(swaps.keys)
        for swap, current in zip(zip(*swaps, strict=True), known, strict=True):
            key, revision, value, lease, _ = swap
            succeeds = current == revision and key not in touched
            has_effect = value is not None or current  # else there is nothing to delete
            if succeeds and has_effect and (not lease or lease in self.leases):
                writes.append((key, value, lease, self.revision + 1 + len(writes)))
                if not current:
                    new.add(key)
            else:
                results += self._write_swapped(writes, new, want_results)
                writes = []
                txn = txn_of(*swap)
                results.append(self._try(txn if caller is None else ByUser(txn, caller)))
            touched.add(key)
        results += self._write_swapped(writes, new, want_results)
        return results if want_results else []

    def _write_swapped(
        self, writes: Sequence[Write], new: set[bytes], want_results: bool
    ) -> list[Result | StoreError]:
        """Put, or delete, keys that differ, each by a revision of its own."""
        if not writes:
            return []
        self._write_all(writes, new)
        self.txns += len(writes)
        if not want_results:
            return []
        return [
            _new(TxnResult, (number, True, (_done(number, is_delete=value is None),)))
            for _, value, _, number in writes
        ]

    def _write_all(self, writes: Sequence[Write], new: Container[bytes] = ()) -> None:
        entries, deletes = write_all(self._index, self.leases, writes, new)
        self._history.extend(entries)
        self.revision += len(entries)
        self.puts += len(writes) - deletes
        self.deletes += deletes

    def _try(self, command: Command) -> Result | StoreError:
        try:
            result = self.apply(command)
        except StoreError as refused:
            return refused.with_traceback(None)
        assert result is not None
        return result

    def prepare(
        self,
        command: Command,
        loaded: Mapping[CodedValue, bytes] = _NOTHING_LOADED,
        want_result: bool = True,
    ) -> Preparation | None:
        """Where the next command may be about many keys: its work, to be done in steps before
        `apply`, which is quick then. Nothing else may be applied meanwhile."""
        index, leases, revision = self._index, self.leases, self.revision + 1
        if isinstance(command, ByUser) and self._admits(command):
            command = command.command
        if isinstance(command, Txn) and (ranges := ranges_of(command)):
            if (count := count_if_few(index, ranges)) is not None:
                return Preparation.of_few(count)
            readable = self.compact_revision if want_result else None
            return Preparation.of_txn(command, loaded, index, self._history, leases, readable)
        if isinstance(command, DeleteRange) and command.range_end:
            if (count := count_if_few(index, (command,))) is not None:
                return Preparation.of_few(count)
            key, end, _ = command
            return Preparation({id(command): Removal.of_range(index, leases, key, end, revision)})
        if isinstance(command, LeaseRevoke | LeaseExpire):
            lease = leases.get(command.id)
            if lease is not None and lease.keys and _is_due(lease, command):
                if len(lease.keys) <= FEW_KEYS:
                    return Preparation.of_few(len(lease.keys))
                return Preparation({lease.id: Removal.of_keys(index, leases, lease.keys, revision)})
        return None

    def values_needed(self, command: Command) -> tuple[CodedValue, ...]:
        """Coded values whose bytes `apply` needs, for the state right before the command.

        Only guards that order a coded value against a literal need any.
        """
        txn = unsigned(command)
        if not isinstance(txn, Txn) or not orders_values(txn):
            return ()
        if isinstance(command, ByUser) and not self._admits(command):
            return ()
        return tuple(dict.fromkeys(values_needed(self._index, txn)))

    def key_compared(self, command: Command, value: CodedValue) -> bytes | None:
        """Whose value that is, of the `values_needed` for the command."""
        txn = unsigned(command)
        return key_with(self._index, ordering_guards(txn), value) if isinstance(txn, Txn) else None

    def _admits(self, command: ByUser | Signed) -> bool:
        """Whether its caller may do all of that: else nothing is prepared, or done together."""
        if not self.accounts.enabled:
            return True
        try:
            if isinstance(command, Signed):
                self.guard.check_all(command)
            else:
                self.guard.admit(command)
        except AuthError:
            return False
        return True

    def range(self, request: Range) -> RangeResult:
        """Read keys, now or at an old revision. Raises Compacted or FutureRevision."""
        wanted = request.revision
        if wanted <= 0 or wanted == self.revision:
            return evaluate(self._index, request, self.revision, 0)
        self._check_readable(wanted)
        return evaluate(self._index, request, self.revision, wanted, self._history)

    def present(self, keys: Sequence[bytes]) -> list[bytes | None]:
        """The present record of each key, None for those that are not live."""
        return self._index.get_all(keys)

    def is_long(self, request: Range) -> bool:
        """Whether `range` may take long, so that `range_in_steps` is better."""
        wanted = request.revision
        at = wanted if max(self.compact_revision, 1) <= wanted < self.revision else 0
        return is_long(self._index, request, at, self._history)

    def range_in_steps(self, request: Range) -> Steps[RangeResult]:
        """As `range`, of one moment though it takes time. Close it if it is not gone through."""
        yield from load_in_steps(self._index, request.range_end)
        current, wanted = self.revision, request.revision
        at = wanted if 0 < wanted != current else 0
        if at:
            self._check_readable(at)
        self._readers.append(at or current)
        try:
            return (yield from evaluate_in_steps(self._index, request, current, at, self._history))
        finally:
            self._readers.remove(at or current)

    def read_txn(self, txn: Txn, loaded: Mapping[CodedValue, bytes] = _NOTHING_LOADED) -> TxnResult:
        """Evaluate a transaction that only reads (ValueError otherwise). Raises as `range`.

        `loaded` is as for `apply`.
        """
        if not is_read_only(txn):
            raise ValueError("read_txn takes transactions of ranges only")
        return finish(self.read_txn_in_steps(txn, loaded))

    def read_txn_in_steps(
        self, txn: Txn, loaded: Mapping[CodedValue, bytes] = _NOTHING_LOADED
    ) -> Steps[TxnResult]:
        """As `read_txn`, of one moment though it may take time; see `range_in_steps`."""
        moment, readable = self.revision, self.compact_revision
        reading = Reading(self._index, self._history, loaded)
        self._readers.append(readable)  # which revisions it reads is known only behind its guards
        try:
            path = yield from reading.path(txn)
            check_ranges(leaves_of(path), moment, readable)
            return TxnResult(moment, path.succeeded, (yield from reading.answers(path)))
        finally:
            self._readers.remove(readable)

    def count(self, key: bytes, range_end: bytes = b"", revision: int = 0) -> int:
        """Number of keys in a range: O(log n) now, O(changes since) before. Raises as `range`."""
        return self.range(Range(key, range_end, revision=revision, count_only=True)).count

    def history(
        self, start: int, end: int, keys: Bounds = EVERY_KEY, prev_kv: bool = True
    ) -> Iterator[tuple[int, Sequence[Event]]]:
        """(revision, events in order) for each revision in [start, end] up to the newest that
        changed keys within `keys`; of those keys alone. After many changes to other keys there is
        one without events, where the reader may pause.

        Raises Compacted, at once or while iterating, when a revision is below compact_revision. At
        compact_revision itself prev_kv may be missing (see `History.keeps_replaced`); so it may
        anywhere if it is not asked for.
        """
        if start < self.compact_revision:
            raise Compacted(f"revision {start} is below {self.compact_revision}")
        first = max(start, FIRST_WRITE, self.compact_revision)
        last = min(end, self.revision)
        return self._history.between(first, last, keys, lambda: self.compact_revision, prev_kv)

    def commit(self, sequence: int = 0) -> None:
        """Make all that was applied one step of the shelf, which rests on a record of the log."""
        if self._index.owed:
            self._index.settle()
        self._history.save()
        leases, usage = self.leases, self._index.usage
        counters = Counters(
            self.revision,
            self.compact_revision,
            self._compacted,
            leases.renewals,
            leases.granted,
            usage.versions,
            usage.inline_bytes,
            usage.coded_bytes,
        )
        data = encode_counters(counters)
        written = data, self.sums.encode()
        if written != self._written:
            self._written = written
            self.shelf.put(COUNTERS, data)
            self.shelf.put(SUMS, self.sums.encode(data))
        self.shelf.commit(sequence)

    @property
    def owes(self) -> bool:
        """Whether a deletion of many keys has left something for `settle`."""
        return self._index.owed > 0 or self._history.owes

    def settle(self, keys_max: int | None = None) -> None:
        """Do some of that, for so many keys at most. Whoever needs it has all of it done: `commit`,
        and who reads the past."""
        count = EVERYTHING if keys_max is None else keys_max
        self._index.settle(count)
        self._history.settle(count)

    def compact_some(self, versions_max: int, pieces: Pieces = at_once) -> bool:
        """Drop some of what compaction took out of sight; whether nothing is left to drop, or
        somebody still reads what was there before."""
        if self._views:
            return True
        if self._compactor is None:
            if self._compacted >= self.compact_revision:
                return True
            if any(revision < self.compact_revision for revision in self._readers):
                return True
            self._compactor = Compactor(
                self.shelf, self._index, self._history, self.compact_revision
            )
        self.settle()
        if self._compactor.step(versions_max, pieces):
            self._compacted = self._compactor.revision
            self._compactor = None
            self._index.coded_pasts.forget()  # or what a defragmentation has read would stay
            self._spared = self._history.spared_sum(self.compact_revision)
        return False

    @property
    def dropped_revision(self) -> int:
        """What compactions up to there took out of sight is dropped."""
        return self._compacted

    @property
    def usage(self) -> Usage:
        """How much the versions held are; what compaction has dropped is not in it any more."""
        return self._index.usage

    def view(self) -> View:
        """The store as it is now, to be read while writes go on. Close it."""
        self._index.settle()
        view = View(
            self._index, self._history, self.revision, self.compact_revision, self._views.remove
        )
        self._views.append(view)
        return view

    @property
    def views(self) -> int:
        """Open ones."""
        return len(self._views)

    def end_views(self) -> None:
        """They raise Unavailable from now on: whoever goes on with the shelf will not spare what
        they need."""
        for view in tuple(self._views):
            view.close()

    def mark(self) -> Mark | None:
        """What `StateSum.of` needs to know of the state as it is now; None while the store `owes`
        something, as that is not worked out then."""
        if self._index.owed or self._history.owes:
            return None
        sums, leases, past = self.sums, self.leases, None
        if self._compacted >= self.compact_revision:
            past = sums.past - self._spared
        return (
            self.revision,
            self.compact_revision,
            leases.renewals,
            leases.granted,
            sums.live,
            sums.rest,
            past,
        )

    def load_some(self, keys_max: int) -> bool:
        """Load some of the keys that were there at the start; whether all are loaded."""
        return self._index.order.load(keys_max)

    def state_digest(self) -> bytes:
        """BLAKE3-256 of the whole readable state, equal exactly on equal replicas; O(state)."""
        state = StateDigest(self.revision, self.compact_revision)
        for kv in self._index.versions(self.compact_revision):
            state.add(kv)
        state.add_leases(len(self.leases), self.leases.renewals)
        for lease in sorted(self.leases, key=lambda lease: lease.id):
            state.add_lease(lease.id, lease.ttl, lease.renewal, lease.sorted_keys())
        for alarm in self.alarms:
            state.add_alarm(*alarm)
        for entry, data in self.shelf.scan(ACCOUNTS, after(ACCOUNTS)):
            state.add_entry(entry, data)
        if (members := self.shelf.get(MEMBERS)) is not None:
            state.add_entry(MEMBERS, members)
        return state.finish()

    def _apply_put(self, put: Put, want_result: bool) -> PutResult | None:
        key, value, lease, *more = put
        check_lease(put, self.leases)
        if not any(more):
            revision = self._put_all(Puts((key,), (value,)), lease)
            return PutResult(revision, None) if want_result else None
        index = self._index
        check_previous(put, index)
        previous = index.get(key)
        kv = write_put(index, put, self.revision + 1, previous)
        held = 0 if previous is None else previous.lease
        if held or kv.lease:
            self.leases.move(kv.key, held, kv.lease)
        self._history.append([Event(False, kv, previous)])
        self.revision += 1
        self.puts += 1
        return PutResult(self.revision, previous if put.prev_kv else None) if want_result else None

    def _put_all(self, puts: Puts, lease: int = 0) -> int:
        first = self.revision + 1
        count = len(puts.keys)
        done, moved = self._index.put_all(puts, range(first, first + count), [lease] * count)
        for key, held, _ in moved:
            self.leases.move(key, held, lease)
        self._history.extend(done)
        self.revision += count
        self.puts += count
        return first

    def _apply_delete(
        self, request: DeleteRange, want_result: bool, removals: Removals | None
    ) -> DeleteResult | None:
        run = TxnRun(self._index, self.leases, self.revision, want_result, removals)
        result = run.delete(request)
        self._commit(run)
        return result if want_result else None

    def _apply_txn(
        self,
        txn: Txn,
        loaded: Mapping[CodedValue, bytes],
        want_result: bool,
        prepared: Preparation | None,
    ) -> TxnResult | None:
        path = (prepared and prepared.path) or choose_path(self._index, txn, loaded)
        together = Together(self._index, self.leases, self.revision, self._write_all)
        done: list[Result] = []
        if together.run(path.operations, done if want_result else None):
            together.finish()
            self.txns += 1
            return TxnResult(self.revision, path.succeeded, tuple(done)) if want_result else None
        leaves = leaves_of(path)
        check_operations(leaves, self._index, self.leases, self.revision, self.compact_revision)
        removals, reads = (prepared.removals, prepared.reads) if prepared else (None, [])
        run = TxnRun(self._index, self.leases, self.revision, want_result, removals, reads)
        responses = run.run(path)
        self.txns += 1
        self._commit(run)
        return TxnResult(self.revision, path.succeeded, responses) if want_result else None

    def _apply_compact(self, request: Compact, want_result: bool) -> CompactResult | None:
        if request.revision <= self.compact_revision:
            raise Compacted(f"revision {request.revision} is not above {self.compact_revision}")
        if request.revision > self.revision:
            raise FutureRevision(f"revision {request.revision} is above {self.revision}")
        self.compact_revision = request.revision
        return CompactResult(self.revision) if want_result else None

    def _apply_alarm(self, request: AlarmSwitch, want_result: bool) -> AlarmResult | None:
        known = self.alarms.switch(request)
        return AlarmResult(self.revision, request.alarm if known else None) if want_result else None

    def _apply_member(self, command: MemberCommand, want_result: bool) -> MemberResult | None:
        before = self.members.members.removed
        self.members.apply(command)
        if self.members.members.removed != before:
            for alarm in self.alarms:  # nobody is left to take them back
                if alarm.member in self.members.members.removed:
                    self.alarms.switch(AlarmSwitch(alarm, on=False))
        return MemberResult(self.revision) if want_result else None

    def _apply_kept(
        self, command: Load | Recode, want_result: bool
    ) -> LoadResult | RecodeResult | None:
        """Versions come, or are kept, in another way than by a write."""
        if isinstance(command, Recode):
            return self._apply_recode(command, want_result)
        return self._apply_load(command, want_result)

    def _apply_load(self, piece: Load, want_result: bool) -> LoadResult | None:
        load(piece, self._index, self._history, self.leases, self.alarms)
        if piece.accounts is not None:
            self.accounts.load(piece.accounts)
        newest = piece.versions[-1].mod_revision if piece.versions else self.revision
        self.revision = piece.revision or newest
        self.compact_revision = piece.compact_revision
        return LoadResult(self.revision) if want_result else None

    def refers(self, key: bytes, value: CodedValue) -> bool:
        """Whether a version of this key, present or past, has that value, as it is kept."""
        return self._index.refers(key, value)

    def recoded_all(self) -> None:
        """What made it quick to code values anew takes no more memory."""
        self._index.coded_pasts.forget()

    def _apply_recode(self, command: Recode, want_result: bool) -> RecodeResult | None:
        changed = recode(command, self._index, self._history)
        for view in self._views:
            view.recoded(changed)
        if any(change.until for change in changed):
            self._spared = self._history.spared_sum(self.compact_revision)
        return RecodeResult(self.revision, len(changed)) if want_result else None

    def _apply_lease(
        self, command: LeaseCommand, want_result: bool, removals: Removals | None
    ) -> LeaseResult | None:
        result: LeaseResult
        if isinstance(command, LeaseGrant):
            result = self._grant(command)
        elif isinstance(command, LeaseRenew):
            result = self._renew(command)
        elif isinstance(command, LeaseRevoke):
            result = self._revoke(command, removals)
        else:
            result = self._expire(command, removals)
        return result if want_result else None

    def _grant(self, request: LeaseGrant) -> LeaseGrantResult:
        if request.id in self.leases:
            raise LeaseExists(f"lease {request.id} exists")
        self.leases.grant(request.id, request.ttl)
        return LeaseGrantResult(self.revision, request.id, request.ttl)

    def _revoke(self, request: LeaseRevoke, removals: Removals | None) -> LeaseEndResult:
        if request.id not in self.leases:
            raise LeaseNotFound(f"lease {request.id} does not exist")
        self._end_lease(request.id, removals)
        return LeaseEndResult(self.revision, True)

    def _renew(self, request: LeaseRenew) -> LeaseRenewResult:
        renew = self.leases.renew
        return LeaseRenewResult(self.revision, tuple([renew(id_) for id_ in request.ids]))

    def _expire(self, request: LeaseExpire, removals: Removals | None) -> LeaseEndResult:
        lease = self.leases.get(request.id)
        is_due = lease is not None and _is_due(lease, request)
        if is_due:
            self._end_lease(request.id, removals)
        return LeaseEndResult(self.revision, is_due)

    def _end_lease(self, id_: int, removals: Removals | None) -> None:
        run = TxnRun(self._index, self.leases, self.revision, False, removals)
        run.end_lease(id_)
        self._commit(run)

    def _commit(self, run: TxnRun) -> None:
        """Give the changes of a run their revision; a run without changes takes none."""
        if run.changes:
            self.deletes += run.deletes
            self.puts += len(run.changes) - run.deletes
            self._history.append(run.changes)
            self.revision += 1
        if 0 < self._index.owed <= KEYS_PER_STEP:  # not worth a step of its own
            self._index.settle()

    def _check_readable(self, revision: int) -> None:
        if revision > self.revision:
            raise FutureRevision(f"revision {revision} is above {self.revision}")
        if revision < self.compact_revision:
            raise Compacted(f"revision {revision} is below {self.compact_revision}")


def _done(revision: int, *, is_delete: bool) -> PutResult | DeleteResult:
    """What an operation on one key answers."""
    return _new(DeleteResult, (revision, 1, ())) if is_delete else _new(PutResult, (revision, None))


def _is_due(lease: Lease, command: LeaseRevoke | LeaseExpire) -> bool:
    return isinstance(command, LeaseRevoke) or lease.renewal == command.renewal


def _sums_of(shelf: Shelf, counters: bytes | None) -> Sums:
    """Those on the shelf. One that an earlier version wrote has none, and is read through once."""
    if counters is None:
        return Sums()
    known = Sums.decode(shelf.get(SUMS), counters)
    return read_sums(shelf) if known is None else known
