"""State transfer: a replica that is behind what the others remember takes the state itself.

It asks one that is ahead for its index as it was after some applied batch, chunk by chunk, each
asked for when the one before was kept, and stages it in an index of its own beside the one it has.
When all is there and durable, that one takes the old one's place and the replica begins anew on it,
as after a restart: everything it knew of lower slots is forgotten at once, and it never votes there
again. A crash before that leaves the old index, one after it the new. If the sender dies, or takes
too long, the replica begins again with another: two indexes are not of the same moment. It also
begins again if the new index is damaged, and, later, if the disk has no room for it (`state_room`).

What the sender's log keeps does not travel: of each coded batch that the state refers to come the
descriptor and the number of references. Fragments that this replica has are kept, the others are
missing, and healed like any others.
"""

import struct
from collections import defaultdict
from collections.abc import Iterable, Iterator
from functools import partial
from typing import NamedTuple, Protocol

from racos.core.generations import Generations
from racos.core.messages import Payload, PayRecord
from racos.core.peers import ANSWER_SECONDS_MAX
from racos.errors import ShelfError, ShelfFull
from racos.mvcc.shelf import KEYS_END, Shelf, Snapshot
from racos.mvcc.sums import Reading
from racos.node.common import Common
from racos.node.growth import kept
from racos.node.log import checkpoint, entries, retention
from racos.node.log.catalog import Catalog, Unreadable
from racos.node.log.entries import Entry
from racos.node.log.index_step import IndexStep
from racos.node.log.prefetch import NotYet, Prefetch
from racos.node.log.writer import LogWriter
from racos.node.peers.state_room import StateRoom
from racos.node.peers.wire import Behind, StateChunk, StateRequest
from racos.storage.log import Place

CHUNK_BYTES = 512 << 10
# A value longer than so many chunks goes in pieces: the names of all keys that one revision deleted
# are one value, and may fit into no frame.
WHOLE_CHUNKS_MAX = 4
SESSIONS_MAX = 2  # replicas that one sends its state to at a time
IDLE_SECONDS = 10.0  # after which the sender gives its snapshot back
REST_SECONDS = 2.0  # in which the log gives space back, after a state was withdrawn
PATIENCE_SECONDS = 0.3  # somebody may remember more
ANSWER_SECONDS = 1.0  # then the question is repeated
GIVE_UP_SECONDS = 4.0  # without an answer: somebody else
AVOID_SECONDS = 2.0  # so that others are asked first, if there are any
STUCK_SECONDS = 5.0  # likewise; if all are stuck, each is asked so often

_REFERENCES = struct.Struct("<I")
_OWN = (
    retention.KEY,
    checkpoint.APPLIED,
    checkpoint.PROVEN,
    kept.BEGUN,
)  # about each replica itself


class _Long(NamedTuple):
    """An entry that goes in pieces; it is read once."""

    after: bytes  # the key before it
    key: bytes
    value: bytes


class Sending(NamedTuple):
    number: int
    frontier: int
    snapshot: Snapshot
    heard_at: float
    is_sent: bool = False  # the whole of it; the last part may still be asked for again
    long: _Long | None = None


class Sender:
    """Gives others this replica's state."""

    __slots__ = (
        "_catalog",
        "_log",
        "_prefetches",
        "_refused",
        "_report",
        "_rests_until",
        "_sessions",
        "_shelf",
        "is_stuck",
        "now",
        "part_bytes",
        "sent_bytes",
        "withheld",
    )

    def __init__(self, common: Common, catalog: Catalog, part_bytes: int) -> None:
        self.part_bytes = part_bytes
        self._log = common.log
        self._report = common.report
        self._shelf = common.shelf
        self._catalog = catalog
        self._sessions: dict[int, Sending] = {}  # by peer
        self._prefetches: dict[int, Prefetch] = defaultdict(
            partial(Prefetch, common, catalog.reading)
        )
        self._rests_until = 0.0
        self.withheld = 0  # peers that get nothing, as the state may be wrong
        self._refused = 0  # those of them that have asked, and are named in the log
        self.is_stuck = False  # this replica cannot apply what comes next, maybe for good
        self.now = 0.0
        self.sent_bytes = 0

    @property
    def active(self) -> bool:
        """Whether somebody may still ask for what the log has now."""
        return bool(self._sessions)

    def answer(self, peer: int, request: StateRequest, frontier: int) -> StateChunk | None:
        """The next part for this peer; None if it has to ask again later: too many are served, a
        batch below the `frontier` is not applied yet, and the state is in the middle of it, the
        part is still on the disk, or the state may be wrong.
        """
        if self._withholds(peer):
            return None
        session = self._sessions.get(peer)
        if not request.after and (session is None or session.number != request.number):
            self.end(peer)
            if self.is_stuck:
                return StateChunk(request.number, 0, (), last=False)
            if not self._has_place() or not self._catalog.all_applied:
                return None
            self._shelf.commit(self._log.last_sequence)
            session = Sending(request.number, frontier, self._shelf.snapshot(), self.now)
        if session is None or session.number != request.number:
            return StateChunk(request.number, 0, (), last=True)  # forgotten: it has to begin again
        self._sessions[peer] = session
        try:
            found = self._chunk(session, request, self._prefetches[peer])
        except NotYet:
            return None
        except Unreadable:  # named already, and soon repaired: the peer begins again
            self.end(peer)
            return StateChunk(request.number, 0, (), last=True)
        if isinstance(found, _Long):
            long, chunk = found, self._piece(session, found, request.have or 0)
        else:
            long, chunk = None, found
        self._sessions[peer] = session._replace(heard_at=self.now, is_sent=chunk.last, long=long)
        return chunk

    def _withholds(self, peer: int) -> bool:
        """The peer only sees that no answer comes: the reason is logged here, once."""
        self._refused &= self.withheld
        if (self.withheld & ~self._refused) >> peer & 1:
            self._refused |= 1 << peer
            why = "it may be wrong, and a copy could outvote the right one"
            self._report(f"state.withheld to_lane={peer}: {why}")
        return bool(self._refused >> peer & 1)

    def _has_place(self) -> bool:
        """For one more; who has been sent everything makes place, even if it has not come yet."""
        if self.now < self._rests_until:
            return False
        if len(self._sessions) >= SESSIONS_MAX:
            sent = (peer for peer, session in self._sessions.items() if session.is_sent)
            self.end(next(sent, -1))
        return len(self._sessions) < SESSIONS_MAX

    def _chunk(
        self, session: Sending, request: StateRequest, prefetch: Prefetch
    ) -> StateChunk | _Long:
        """It ends before a descriptor that is not in memory. Raises NotYet if that is the first."""
        after = request.after
        if session.long is not None and session.long.after == after:
            return session.long
        found: list[tuple[bytes, bytes]] = []
        size = 0
        last = True
        for key, value in session.snapshot.scan(after + b"\0" if after else b"", KEYS_END):
            if size >= self.part_bytes:
                last = False
                break
            if key in _OWN:
                continue
            if key.startswith(entries.PREFIX):
                try:
                    value = _portable(key, value, session.snapshot, prefetch)
                except NotYet:
                    if not found:
                        raise
                    last = False
                    break
            if len(value) > WHOLE_CHUNKS_MAX * self.part_bytes and request.have is not None:
                if not found:
                    return _Long(after, key, value)
                last = False
                break
            found.append((key, value))
            size += len(key) + len(value)
        self.sent_bytes += size
        return StateChunk(session.number, session.frontier, tuple(found), last=last)

    def _piece(self, session: Sending, long: _Long, offset: int) -> StateChunk:
        piece = long.value[offset : offset + self.part_bytes]
        self.sent_bytes += len(piece)
        entry = long.key, piece
        return StateChunk(
            session.number, session.frontier, (entry,), False, len(long.value), offset
        )

    def tick(self, now: float) -> None:
        self.now = now
        for peer, session in list(self._sessions.items()):
            if now - session.heard_at >= IDLE_SECONDS:
                self.end(peer)

    def end_below(self, floor: int) -> None:
        """The history that follows such states is not kept: they are of no use any more, and the
        log gives no space back while they are sent."""
        for peer, session in list(self._sessions.items()):
            if session.frontier < floor:
                self.end(peer)
                if not session.is_sent:
                    self._rests_until = self.now + REST_SECONDS
                    why = "more was written meanwhile than can be kept"
                    self._report(f"state.withdrawn to_lane={peer}: {why}")

    def end(self, peer: int) -> None:
        self._prefetches.pop(peer, None)
        session = self._sessions.pop(peer, None)
        if session is not None:
            session.snapshot.close()

    def close(self) -> None:
        for peer in list(self._sessions):
            self.end(peer)


def _portable(key: bytes, data: bytes, snapshot: Snapshot, prefetch: Prefetch) -> bytes:
    """An entry for another replica: how often it is referred to, and its descriptor."""
    entry, following = entries.decode(data), _places_behind(key, snapshot)
    descriptor = prefetch.descriptor(entries.position_of(key), entry.descriptor, following)
    return _REFERENCES.pack(entry.references) + descriptor


def _places_behind(key: bytes, snapshot: Snapshot) -> Iterator[Place]:
    for _, data in snapshot.scan(key + b"\0", entries.END):
        yield entries.decode(data).descriptor


class Stage(Protocol):
    """Where a new index is built beside the present one."""

    def __call__(self) -> Shelf:
        """An empty index; what was staged before and not installed is gone."""


class _Taking:
    """One attempt."""

    __slots__ = (
        "after",
        "asked_at",
        "complete",
        "frontier",
        "generations",
        "heard_at",
        "number",
        "peer",
        "pieces",
        "reading",
        "replaces",
        "shelf",
    )

    def __init__(
        self, number: int, peer: int, shelf: Shelf, now: float, replaces: int | None
    ) -> None:
        self.number = number
        self.peer = peer
        self.shelf = shelf
        # The own state is wrong, and applied up to here: the new one must be as far. None: the own
        # one is only behind.
        self.replaces = replaces
        self.reading = Reading()  # of what has come
        self.generations: Generations | None = None  # there; None: as here
        self.after = b""  # the last key that came
        self.pieces = bytearray()  # of the next value
        self.frontier = 0
        self.heard_at = now
        self.asked_at = now
        self.complete: IndexStep | None = None  # the whole; None: more is to come


def _joined(pieces: bytearray, chunk: StateChunk) -> StateChunk:
    """Take its piece in; it has the whole entry then, or none yet."""
    ((key, piece),) = chunk.entries
    pieces += piece
    if len(pieces) < chunk.whole:
        return chunk._replace(entries=())
    value = bytes(pieces)
    pieces.clear()
    return chunk._replace(entries=((key, value),))


class Receiver:
    """Takes the state of another. Without a `stage` it does not."""

    __slots__ = (
        "_avoid",
        "_begun",
        "_behind_at",
        "_behind_since",
        "_catalog",
        "_log",
        "_number",
        "_report",
        "_retention",
        "_send",
        "_stage",
        "_taking",
        "_writer",
        "now",
        "received_bytes",
        "room",
        "staged",
    )

    def __init__(
        self,
        common: Common,
        catalog: Catalog,
        retained: retention.Retention,
        writer: LogWriter,
        stage: Stage | None,
        first_number: int,
    ) -> None:
        self._log = common.log
        self._catalog = catalog
        self._retention = retained
        self._begun = kept.read_begun(common.shelf)
        self._writer = writer
        self._stage = stage
        self._send = common.tell
        self._report = common.report
        self._number = first_number  # unlike any earlier life's
        self._taking: _Taking | None = None
        self._behind_since: float | None = None
        self._behind_at = 0  # the frontier then
        self._avoid: dict[int, float] = {}  # peers that failed -> until when
        self.now = 0.0
        self.received_bytes = 0
        self.room = StateRoom()
        # A complete and durable index. Whoever drives this replica ends it then, puts that in the
        # place of the present one in one step, and starts a replica on it.
        self.staged: Shelf | None = None

    @property
    def active(self) -> bool:
        return self._taking is not None or self.staged is not None

    @property
    def lacks_room(self) -> bool:
        """Whether this replica needs a state, and the last one did not fit on its disk."""
        return self.room.is_lacking(self.now, is_taking=self.active)

    def next_of(self, peers: Iterable[int]) -> int | None:
        """Whose turn it is: one that has not failed, or longest ago. Nobody can see from outside
        whether a peer has a state to give, and two that have none would ask each other for ever."""
        return min(peers, key=lambda peer: self._avoid.get(peer, 0.0), default=None)

    def avoids(self, peer: int) -> bool:
        """Whether it has just failed to give its state."""
        return self._avoid.get(peer, 0.0) > self.now

    def behind(self, peer: int, message: Behind, frontier: int) -> bool:
        """A peer was asked for history that it has forgotten. True if that is news: the state is
        taken only when this replica has not got any further for a moment."""
        if frontier >= message.floor or self.active:
            return False
        if self._behind_since is None or frontier > self._behind_at:
            self._behind_since, self._behind_at = self.now, frontier
            return True
        if self.now - self._behind_since >= PATIENCE_SECONDS:
            self._begin(peer, None, f"behind={frontier} floor={message.floor}")
        return False

    def replace(self, peer: int, applied: int) -> None:
        """The own state, applied up to there, is wrong: take that peer's."""
        if not self.active:
            self._begin(peer, applied, f"in place of a wrong one, applied={applied}")

    def _begin(self, peer: int, replaces: int | None, why: str) -> None:
        if self.avoids(peer) or self._stage is None:
            return
        if not self.room.may_begin(self.now):
            return
        try:
            shelf = self._stage()
        except ShelfFull:
            self._no_room()
            return
        self._number += 1
        self._taking = _Taking(self._number, peer, shelf, self.now, replaces)
        self._report(f"state.taking from_lane={peer} {why}")
        self._ask(self._taking)

    def _ask(self, taking: _Taking) -> None:
        taking.asked_at = self.now
        self._send(taking.peer, StateRequest(taking.number, taking.after, len(taking.pieces)))

    def hears(self, peer: int) -> None:
        """Something long is coming from there: the part that was asked for may be behind that."""
        taking = self._taking
        if taking is None or taking.peer != peer:
            return
        if self.now - taking.asked_at < ANSWER_SECONDS_MAX:
            taking.heard_at = self.now

    def take(self, peer: int, chunk: StateChunk) -> None:
        """A part came. One that was not asked for, or comes twice, changes nothing."""
        taking = self._taking
        if taking is None or (peer, chunk.number) != (taking.peer, taking.number):
            return
        if taking.complete is not None or any(key <= taking.after for key, _ in chunk.entries):
            return
        if self._is_in_vain(taking, chunk):
            return
        if chunk.whole and chunk.offset != len(taking.pieces):
            return
        taking.frontier = chunk.frontier
        taking.heard_at = self.now
        if chunk.whole:
            chunk = _joined(taking.pieces, chunk)
        taking.reading.add(chunk.entries)
        for key, value in chunk.entries:
            self.received_bytes += len(key) + len(value)
            if key == kept.GENERATIONS:
                taking.generations = kept.decode(value).generations
            elif key.startswith(entries.PREFIX):
                value = self._kept(taking.generations, entries.position_of(key), value)
            taking.shelf.put(key, value)
            taking.after = key
        if chunk.last:
            self._complete(taking)
        else:
            taking.shelf.commit(self._log.last_sequence)
            self._write(taking)  # else all of it waits in memory
            if self._taking is taking:
                self._ask(taking)

    def _is_in_vain(self, taking: _Taking, chunk: StateChunk) -> bool:
        """Whether the attempt has ended with that answer."""
        if not chunk.frontier and not chunk.last:
            self._abandon("it cannot apply what is decided", avoid_seconds=STUCK_SECONDS)
        elif not chunk.frontier or (taking.frontier and chunk.frontier != taking.frontier):
            self._abandon("it has forgotten what it sent", avoid_seconds=0.0)
        elif taking.replaces is not None and chunk.frontier < taking.replaces:
            self._abandon("it is behind this one", avoid_seconds=0.0)
        return self._taking is None

    def _write(self, taking: _Taking) -> None:
        """What has come, as far as the log allows. The attempt may end here, well or not."""
        try:
            if taking.complete is None:
                taking.shelf.durable(self._log.durable_sequence)
            elif taking.complete.is_durable():
                self._finish(taking)
                return
        except ShelfError as error:  # nothing of this replica's own is harmed
            self._abandon(str(error))
            return
        if taking.shelf.lacks_space:
            self._abandon("the disk is full", avoid_seconds=0.0)
            self._no_room()

    def _no_room(self) -> None:
        self.room.failed(self.now)
        self._report(
            "state.no_room: this member needs the state of another, and its disk has no room for "
            "that beside its own; it tries again when more is free"
        )

    def _kept(self, generations: Generations | None, position: int, portable: bytes) -> bytes:
        """The entry for a batch here: with the fragments that this log has, or with none yet."""
        references = _REFERENCES.unpack_from(portable)[0]
        known = self._catalog.known(position)
        if known is None:
            round_, lane = (generations or self._catalog.generations).slot(position)
            payload = Payload(portable[_REFERENCES.size :], True)
            record = PayRecord(lane, round_, payload, 0, says_one=False)
            known = Entry(self._writer.append_descriptor(record))
        entry = Entry(known.descriptor, references=references)
        entry.fragments = known.fragments
        return entries.encode(entry)

    def _complete(self, taking: _Taking) -> None:
        """All is here: it has to be durable before it counts."""
        if taking.reading.holds is False:
            self._abandon("it does not add up to what it says")
            return
        needed = self._retention.needed(taking.frontier, self._log.last_segment)
        retention.write_start(taking.shelf, needed)
        sequence = self._log.last_sequence
        known = taking.generations
        if known is not None:
            is_another = known.newest.number != self._catalog.generations.newest.number
            kept.write_begun(taking.shelf, sequence if is_another else self._begun)
        checkpoint.write_applied(taking.shelf, taking.frontier, sequence)
        taking.shelf.commit(sequence)
        taking.complete = IndexStep(taking.shelf, self._log, sequence)

    def tick(self, now: float, frontier: int) -> None:
        """Ask again, look for another sender, or install what is durable."""
        self.now = now
        taking = self._taking
        if taking is None:
            return
        if taking.replaces is None and frontier >= taking.frontier > 0:
            self._abandon("no longer needed")
        elif taking.complete is not None:
            self._write(taking)
        elif now - taking.heard_at >= GIVE_UP_SECONDS:
            self._abandon("no answer")
        elif now - max(taking.asked_at, taking.heard_at) >= ANSWER_SECONDS:
            self._ask(taking)

    def _finish(self, taking: _Taking) -> None:
        self._report(f"state.taken from_lane={taking.peer} frontier={taking.frontier}")
        self._taking = None
        self.staged = taking.shelf

    def _abandon(self, why: str, avoid_seconds: float = AVOID_SECONDS) -> None:
        taking = self._taking
        assert taking is not None
        self._report(f"state.abandoned from_lane={taking.peer}: {why}")
        taking.shelf.discard()
        self._avoid[taking.peer] = self.now + avoid_seconds
        self._taking = None
        self._behind_since = None

    def close(self) -> None:
        if self._taking is not None:
            self._taking.shelf.discard()
            self._taking = None
