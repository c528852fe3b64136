"""When what was applied goes into the index, and when the index goes to the disk.

When the log was told what was applied, and all of that is, there is one step: the state's changes
since the last one and, in the same step, the position below which everything is applied. It rests
on the log's newest record at that moment. So after any crash the log shows at least as much applied
as the index has, and the replay goes on from there.
"""

from collections.abc import Sequence
from functools import partial
from struct import Struct
from typing import Final, NamedTuple, Protocol

from racos.core.config import Config
from racos.mvcc.pace import Pace
from racos.mvcc.shelf import Shelf
from racos.mvcc.store import Store
from racos.node.common import Common
from racos.node.slices import Slices
from racos.storage.log import Damaged, LogError

APPLIED: Final = b"a"  # key of the applied position
CONFIGS: Final = b"c"  # key of the configuration epochs
PROVEN: Final = b"p"  # key of what was found out about this state (racos.node.integrity.proof)

COMPACT_VERSIONS = 400  # looked at in one tick, in about 2 ms; more beside many writes
# Where nobody writes, as when the quota is used up: `etcdctl compact --physical` waits only 5 s.
_QUIET_COMPACT_VERSIONS = 1200
_QUIET_TICKS = 10
_COMPACT_SHARE = 0.25  # of the time beside writes, unless it takes more to keep up with them
LOAD_KEYS = 2000  # in one tick, after a start

_APPLIED = Struct("<QQ")  # position, log sequence
_CONFIG = Struct("<QqQ")  # epoch, first round, bit set of lanes that are off
# Format 2 of the epochs: this number, then each with the bit set of those without a veto. Its
# length is odd, so that earlier versions, which would use a veto that is lost, cannot read it.
_FORMAT_2 = b"\x02"
_CONFIG_2 = Struct("<QqQQ")


class Flushes(NamedTuple):
    """When the index is flushed: what it, or the log, took since the last time, or how long ago
    that was. A start replays the log from there."""

    index_bytes: int = 16 << 20
    log_bytes: int = 64 << 20
    seconds: float = 30.0

    @classmethod
    def within(cls, index_bytes: int, log_bytes: int) -> Flushes:
        """The usual, but not more than these: for a small disk."""
        usual = cls()
        return cls(min(usual.index_bytes, index_bytes), min(usual.log_bytes, log_bytes))


class Applied(NamedTuple):
    """Everything below `position` is applied; the log's record `sequence` is the newest known."""

    position: int
    sequence: int


class StepObserver(Protocol):
    """See racos.node.log.keeper."""

    def applied(self, end: int) -> None: ...

    def dropped(self) -> None: ...


class Readable(Protocol):
    """A shelf or a snapshot of one."""

    def get(self, key: bytes) -> bytes | None: ...


def read_applied(shelf: Readable) -> Applied:
    data = shelf.get(APPLIED)
    return Applied(0, 0) if data is None else Applied(*_APPLIED.unpack(data))


def write_applied(shelf: Shelf, position: int, sequence: int) -> None:
    shelf.put(APPLIED, _APPLIED.pack(position, sequence))


def read_configs(shelf: Readable) -> tuple[Config, ...]:
    """The epochs known when the index was written."""
    data = shelf.get(CONFIGS)
    if data is None:
        return (Config(),)
    is_2 = len(data) % 2 and data.startswith(_FORMAT_2)
    entries = _CONFIG_2.iter_unpack(data[1:]) if is_2 else _CONFIG.iter_unpack(data)
    return tuple([Config(*entry) for entry in entries])


def write_configs(shelf: Shelf, known: Sequence[Config]) -> None:
    """In the first format that can say it, so that earlier versions go on where they can."""
    if any(config.vetoless for config in known):
        entries = [_FORMAT_2, *[_CONFIG_2.pack(*config) for config in known]]
    else:
        entries = [_CONFIG.pack(each.epoch, each.first, each.off) for each in known]
    shelf.put(CONFIGS, b"".join(entries))


class Checkpoint:
    """`keeper` adds to each step what the batches in it were to the log."""

    __slots__ = (
        "_flushed_at",
        "_flushed_log",
        "_flushes",
        "_keeper",
        "_log",
        "_pace",
        "_shelf",
        "_slices",
        "_store",
        "found",
        "noted",
        "position",
    )

    def __init__(
        self,
        common: Common,
        store: Store,
        keeper: StepObserver,
        flushes: Flushes,
        now: float,
    ) -> None:
        self._flushes = flushes
        self._shelf = common.shelf
        self._store = store
        self._pace = Pace(store.usage)  # of compactions
        self._slices = Slices(common.clock)  # likewise
        self._log = common.log
        self._keeper = keeper
        self._flushed_at = now
        self._flushed_log = 0  # bytes written to the log when the last flush began
        self.found = read_applied(common.shelf)  # at start
        self.position = self.found.position  # of the newest step
        self.noted = 0  # the log's newest record of that kind calls everything below applied

    def replayed(self, frontier: int) -> None:
        """The log was read to its end. LogError if it lacks what the index rests on."""
        last = self._log.last_sequence
        if frontier < self.found.position or last < self.found.sequence:
            raise LogError(
                f"log and index do not belong together: the log can be read up to record {last}, "
                f"the index rests on record {self.found.sequence} and slots below "
                f"{self.found.position}; the log is cut, damaged or replaced: with its own log "
                "this member starts again, without it `racos recover` rebuilds it from the others"
            )

    def continues(self, start: int, frontier: int) -> None:
        """A record of the log begins to call slots applied at `start`, with all below `frontier`
        known. LogError if slots between were never in this log: their state was taken from another
        replica, and only the index that it went into has it.
        """
        if start > frontier:
            raise Damaged(
                f"log and index do not belong together: slots {frontier} to {start - 1} are not in "
                "the log, and the index, which had them from another replica, is gone or older"
            )

    def reached(self, position: int) -> None:
        """Everything below `position` is applied, and no batch is half applied: a step, unless the
        log is still to be told, or something of it is still to be done."""
        if not self.position < position <= self.noted or self._store.owes:
            return
        self.position = position
        sequence = self._log.last_sequence
        self._keeper.applied(position)
        write_applied(self._shelf, position, sequence)
        self._store.commit(sequence)

    def durable(self) -> bool:
        """The log has become durable a little further; whether to call again at once."""
        return self._shelf.durable(self._log.durable_sequence)

    def tick(self, now: float, *, is_closed: bool) -> None:
        """A little of the work that waits in the background; some of it only if no step is open.
        ShelfError if the disk fails."""
        shelf, store = self._shelf, self._store
        store.load_some(LOAD_KEYS)
        if is_closed and not self._compact_some():
            self._keeper.dropped()
            store.commit(self._log.last_sequence)
        shelf.durable(self._log.durable_sequence)
        if shelf.flushing or not shelf.unflushed_bytes:
            return
        written = self._log.written_bytes
        if (
            shelf.unflushed_bytes >= self._flushes.index_bytes
            or written - self._flushed_log >= self._flushes.log_bytes
            or now - self._flushed_at >= self._flushes.seconds
        ):
            self._flushed_at = now
            self._flushed_log = written
            shelf.flush()

    @property
    def has_to_drop(self) -> bool:
        """Whether versions are left that a compaction has taken out of sight."""
        return self._store.dropped_revision < self._store.compact_revision

    def _compact_some(self) -> bool:
        """As `Store.compact_some`."""
        least, share = COMPACT_VERSIONS, _COMPACT_SHARE
        if self._pace.quiet_steps >= _QUIET_TICKS:
            least, share = _QUIET_COMPACT_VERSIONS, 1.0
        owed = self._pace.step(0)
        pieces = partial(self._slices.pieces, share=share, owed=owed)
        return self._store.compact_some(max(least, owed), pieces)
