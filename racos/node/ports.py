"""A driver's external interfaces, and what shapes it."""

from collections.abc import Callable, Mapping, Sequence
from typing import NamedTuple, Protocol

from racos.core.engine import LANES
from racos.core.messages import Buffer
from racos.mvcc.shelf import Shelf
from racos.node.disk.reader import AtOnce, Reader
from racos.node.fragments.healer import Healing
from racos.node.integrity.comparison import Comparing
from racos.node.integrity.scrubber import Scrubbing
from racos.node.log.checkpoint import Flushes
from racos.node.log.cleaner import Space
from racos.node.peers.state_transfer import CHUNK_BYTES, Stage
from racos.node.requests.batcher import Limits
from racos.storage.log import GroupCommit, Log
from racos.storage.vow import VowFile

WAKE_SECONDS_MIN = 0.001  # until a turn that a driver asks for (`wake_at`): timers are not finer


class Link(Protocol):
    """Frames to peers: coalesced, bounded, never blocking. False when it cannot be sent."""

    def send(self, lane: int, header: bytes, blobs: Sequence[Buffer] = ()) -> bool: ...


class Flusher(Protocol):
    def start(self, commit: GroupCommit) -> bool:
        """Run the commit: at once, and say True; or off this thread, say False, and have
        `Driver.flushed(commit)` called later."""


class World(NamedTuple):
    """What a driver lives on. Without a `vow` it has its memory, and without a `stage` it takes
    nobody's state."""

    log: Log
    shelf: Shelf  # the index
    link: Link
    flusher: Flusher
    clock: Callable[[], float]  # monotonic, seconds
    vow: VowFile | None = None
    stage: Stage | None = None
    applied: Callable[[int, int], None] = lambda _first, _last: None  # revisions to be shown
    report: Callable[[str], None] = lambda _text: None  # a line for the operator
    # For read leases: another one that goes on while the machine sleeps. None: `clock` does.
    lease_clock: Callable[[], float] | None = None
    can_spare: Callable[[int], bool] = lambda _bytes: True  # of quota and disk
    sync_seconds: Callable[[], float] = lambda: 0.0  # the least that one has taken lately
    round_trips: Callable[[], Mapping[int, float]] = dict  # likewise, by peer
    # As of now, if they come again and again: pauses of the process, and syncs far above the least.
    pause_seconds: Callable[[float], float] = lambda _now: 0.0
    long_sync_seconds: Callable[[float], float] = lambda _now: 0.0
    # For which share of its time it was lately held up by either, and has waited for a processor.
    held_share: Callable[[float], float] = lambda _now: 0.0
    contention: Callable[[float], float] = lambda _now: 0.0


class Options(NamedTuple):
    """What shapes a node beyond the core's settings."""

    inline_limit: int = 2048  # bytes
    cache_bytes: int = 64 << 20
    limits: Limits = Limits()
    healing: Healing = Healing()
    space: Space = Space()
    scrubbing: Scrubbing = Scrubbing()
    comparing: Comparing = Comparing()
    flushes: Flushes = Flushes()
    engine: str = LANES
    part_bytes: int = CHUNK_BYTES  # of a state on its way to another replica
    reader: Reader = AtOnce()
    member_id: int = 0  # by which a replica sees that it was removed
    is_new: bool = False  # its index is empty, but not its cluster: it begins with another's state
