"""A member without a vote: it learns what the others decide, and says nothing about it.

It takes decided history, chunk by chunk, from whoever is ahead, and so has the same state a moment
later. It has no lane: its writes and reads are made by a voter (`racos.node.growth.relay`).
Among the peers it counts itself as the one behind the last lane.
"""

from collections.abc import Mapping
from types import MappingProxyType
from typing import Final

from racos.core.config import Change, Config, Configs
from racos.core.effects import Chunk, Effects
from racos.core.messages import (
    AppliedRecord,
    Ask,
    Beat,
    Message,
    Payload,
    PayRecord,
    Record,
)
from racos.core.outbox import ALL
from racos.core.peers import Peers
from racos.core.reads import Barrier
from racos.core.recovery import Recovered
from racos.core.settings import Settings
from racos.core.slot import Slot

ASK_SECONDS: Final = 0.1  # before a question is repeated
_NO_SLOTS: Final[Mapping[int, Slot]] = MappingProxyType({})


class _Progress:
    """How far it is; see `racos.core.engine.Progress`."""

    __slots__ = ("frontier", "total")

    def __init__(self, total: int, frontier: int) -> None:
        self.total = total
        self.frontier = frontier

    @property
    def round(self) -> int:
        return self.frontier // self.total

    @property
    def slots(self) -> Mapping[int, Slot]:
        """It knows of no open ones."""
        return _NO_SLOTS

    def forget_below(self, position: int) -> None:
        """Nobody asks it what was decided in a slot."""


class _Counting:
    """It takes part in no decision."""

    __slots__ = ()

    @property
    def statistics(self) -> dict[str, int]:
        return {}


class Follower:
    """Implements `racos.core.engine.Engine`; `settings.lane` is the number of lanes."""

    stirred = False  # nothing follows from what others say of open slots
    notes_often = True  # whatever it is told: it notes all that it hands out
    leases = None  # each of its linearizable reads asks a voter

    def __init__(self, settings: Settings, now: float, past: Recovered) -> None:
        total = settings.quorum.total
        assert settings.lane == total, "it has no lane"
        self.settings = settings
        self.quorum = settings.quorum
        self.peers = Peers(total + 1, total, settings.suspect_after, now, settings.rounds_max)
        self.barrier = Barrier(1, settings.incarnation << 32)
        self.window = _Progress(total, past.frontier)
        self.agreement = _Counting()
        self.configs = Configs(settings.quorum.faults, settings.rounds_max, past.configs)
        for position, change in past.changes:
            self.configs.apply(change, position // total)
        self.highest_round = -1
        self._now = now
        self._asked_at = now - ASK_SECONDS
        self._beat_at = now - settings.beat_every
        self._source: int | None = None  # of the newest history
        self._fetching = -1  # the frontier from which one that is ahead was asked last
        self._followed = -1, -1  # who was asked last for what it does not have yet, and for what
        self._sends: list[tuple[int, Message]] = []
        self._records: list[Record] = []
        self._applied: list[tuple[int, Payload]] = []

    # -- inputs ----------------------------------------------------------------------------------

    def tick(self, now: float) -> None:
        if now - self._now > self.settings.suspect_after / 2:
            self.peers.forgive(now)  # it was this member that was away
        self._now = now
        self.peers.note_own_frontier(self.window.frontier)
        if self._source is not None:
            # There was something new: there may be more by now, before a beat tells of it.
            self._sends.append((self._source, Ask(self.window.frontier)))
            self._source, self._asked_at = None, now
        elif now - self._asked_at >= ASK_SECONDS and not self._is_told(now):
            self._ask()
        if now - self._beat_at >= self.settings.beat_every:
            self._beat_at = now
            epoch = self.configs.newest.epoch
            beat = Beat(self.highest_round, self.window.frontier, 0, epoch, back=False)
            self._sends.append((ALL, beat))

    def _is_told(self, now: float) -> bool:
        return self.peers.is_telling(self.window.frontier, self._asked_at, now)

    def _ahead(self) -> int | None:
        """The one that is furthest ahead of this member, if any is."""
        best = self.peers.most_advanced(self._now)
        if best is not None and self.peers.frontiers[best] > self.window.frontier:
            return best
        return None

    def _ask(self) -> None:
        """For what comes next."""
        best = self._ahead()
        if best is not None:
            self._asked_at, self._fetching = self._now, self.window.frontier
            self._sends.append((best, Ask(self.window.frontier)))

    def follow(self, peer: int) -> None:
        """Somebody here waits for what comes next: that voter is to tell as soon as it has it."""
        frontier = self.window.frontier
        if frontier != self._fetching and (peer, frontier) != self._followed:
            self._followed, self._source = (peer, frontier), None
            self._sends.append((peer, Ask(frontier)))

    def peer_up(self, peer: int) -> None:
        self._followed = -1, -1
        self.peers.heard(peer, self._now)

    def peer_down(self, peer: int) -> None:
        self.peers.became_down(peer)

    def receive(self, sender: int, message: Message) -> None:
        """Only beats say something to it: how far the others are."""
        self.peers.heard(sender, self._now)
        if isinstance(message, Beat):
            was_equal = self._ahead() is None  # or else somebody has been asked
            self.peers.beat(sender, message, self._now)
            self.highest_round = max(self.highest_round, message.round)
            if was_equal:
                self._ask()

    def install(self, sender: int, chunk: Chunk) -> None:
        """Decided history from a peer that is ahead; asks it for more while it still is."""
        start, total = self.window.frontier, self.quorum.total
        if not chunk.start <= start < chunk.end:
            return
        new = [(position, payload) for position, payload in chunk.batches if position >= start]
        for position, payload in new:
            round_, lane = divmod(position, total)
            self._records.append(PayRecord(lane, round_, payload, 0, says_one=False))
        ones = tuple([position for position, _ in new])
        self._records.append(AppliedRecord(start, chunk.end, ones))
        self._applied += new
        self.window.frontier = chunk.end
        self.peers.frontiers[sender] = chunk.frontier
        if chunk.frontier > chunk.end:
            self._ask()
        else:
            self._source = sender

    def change(self, position: int, change: Change) -> Config | None:
        return self.configs.apply(change, position // self.quorum.total)

    def end_before(self, round_: int) -> None:
        """What others tell it ends there by itself."""

    def propose(self, payload: Payload) -> int | None:
        """It has no lane."""

    def can_propose(self) -> bool:
        return False

    def read(self, ticket: int) -> None:
        """It goes when a voter has said how far the history must be here, and it is."""
        self.barrier.add(ticket)

    def persisted(self, token: int) -> None:
        """It promises nothing."""

    def rebuilt(self, position: int, payload: Payload, held: int) -> None:
        """It has no open batches."""

    # -- effects ---------------------------------------------------------------------------------

    def take_effects(self, *, holds: bool = False) -> Effects:
        del holds  # it has no lane
        reads = self.barrier.take_ready(self.window.frontier)
        effects = Effects(self._records, 0, self._sends, self._applied, [], [], [], reads, None)
        self._records, self._sends, self._applied = [], [], []
        return effects
