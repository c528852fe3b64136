"""Messages to the other replicas: one frame per peer and turn, and none for what can wait.

Whoever has a batch under way, or a linearizable read, waits for the promises of all others about
the slots up to there, and is told at once; so is everyone whose clients watch. To everyone else the
same promises are news without consequence: they go with the next frame, or after a moment. So a
batch that comes alone costs a frame to each replica and one back, and not one between any two.
Likewise a beat waits for the next frame, if the last one has just shown that this member
lives. Safety does not depend on it: a frame may always take longer.
"""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from math import inf

from racos.core.messages import Beat, Buffer, Message, Pay, ProbeReply, Skip, State
from racos.core.outbox import ALL
from racos.core.quorum import bits
from racos.core.reads import NO_READ
from racos.node.peers import shorthand, wire
from racos.node.peers.fragment_messages import AboutFragments
from racos.node.peers.whole import WholePay, whole
from racos.node.ports import Link

HOLD_SECONDS = 0.025  # so long a member that nobody reads or watches at may lag behind the others
# Of a frame with questions for fragments, or answers: the peer works on it while the next is made.
BUNDLE_MESSAGES = 64
BUNDLE_BYTES = 64 << 10
_PATIENT = frozenset((State, Skip))  # of what is said in shorthand, these can wait


class Outbound:
    __slots__ = (
        "_awaits",
        "_beats",
        "_bundles",
        "_data",
        "_gathering",
        "_held",
        "_is_short",
        "_lanes",
        "_link",
        "_listening",
        "_reading",
        "_reading_short",
        "_sent_at",
        "_told",
        "beats_wait",
        "due",
        "holds",
    )

    def __init__(self, total: int, link: Link, data: int) -> None:
        """Coded values consist of `data` fragments."""
        self._lanes = range(total)
        self._link = link
        self._awaits = [-1] * total  # by lane: the position up to which it waits for promises
        self._told = [0] * total  # by lane: below it, everything was said to it that was decided
        self._held: dict[int, bytes] = {}  # by lane: what goes with its next frame
        self._beats: dict[int, bytes] = {}  # likewise, or the next beat takes its place
        self._sent_at = [-inf] * total  # by lane: the last frame that was more than a beat
        # Inside of `bundling`, by lane: what is not sent yet, and the bytes of fragments in it.
        self._bundles: dict[int, tuple[list[AboutFragments], int]] | None = None
        self._data = data
        self._gathering = 0  # bit set of lanes that want large values whole
        self._listening = 0  # bit set of lanes that want to be told of everything at once
        self._reading = 0  # likewise of those that may read without a question
        self._reading_short = 0  # likewise of those that read shorthand
        self._is_short = False  # frames are written so, as all who are connected do
        self.due = inf  # when to call `hurry`
        self.beats_wait = 0.0  # for so many seconds after a frame
        self.holds = True  # whether anything is held back at all

    def awaits(self, lane: int, position: int) -> None:
        """That replica waits for everything up to this position."""
        if position > self._awaits[lane]:
            self._awaits[lane] = position

    def listens(self, lane: int, on: bool) -> None:
        """Whether that replica wants to hear of changes at once."""
        self._listening = self._listening & ~(1 << lane) | on << lane

    def gathers(self, lane: int, on: bool) -> None:
        """Whether that replica reads large values as soon as they are written."""
        self._gathering = self._gathering & ~(1 << lane) | on << lane

    def reads(self, lanes: int) -> None:
        """Which replicas hold leases: their reads wait for what is not decided there."""
        self._reading = lanes

    def reads_short(self, lane: int, on: bool) -> None:
        """Whether that replica reads shorthand; one of an earlier version does not."""
        self._reading_short = self._reading_short & ~(1 << lane) | on << lane

    def tell(self, peer: int, message: wire.NodeMessage | wire.HashReply) -> None:
        """Send one message now; but see `bundling`."""
        bundles = self._bundles
        if not isinstance(message, wire.ABOUT_FRAGMENTS):
            self._link.send(peer, *wire.encode([message]))
            return
        if bundles is None:
            self._send_bundle(peer, [message])
            return
        messages, size = bundles.pop(peer, ([], 0))
        messages.append(message)
        if isinstance(message, wire.FragmentReply):
            size += sum(map(len, message.fragments.values()))
        if len(messages) < BUNDLE_MESSAGES and size < BUNDLE_BYTES:
            bundles[peer] = messages, size
        else:
            self._send_bundle(peer, messages)

    def _send_bundle(self, peer: int, messages: list[AboutFragments]) -> None:
        if self._reading_short >> peer & 1:
            blobs: list[Buffer] = []
            header, _ = shorthand.encode(messages, blobs)
        else:
            header, blobs = wire.encode(messages)
        self._link.send(peer, header, blobs)

    @contextmanager
    def bundling(self) -> Iterator[None]:
        """Meanwhile questions for fragments, and answers, share frames: a list has hundreds of
        values, and a frame costs more than a small fragment."""
        outer, self._bundles = self._bundles, {}
        try:
            yield
        finally:
            bundles, self._bundles = self._bundles, outer
            for peer, (messages, _) in bundles.items():
                self._send_bundle(peer, messages)

    def send(
        self, sends: Sequence[tuple[int, Message]], connected: int, frontier: int, now: float
    ) -> None:
        """What one turn says, to the connected peers; everything below `frontier` is decided."""
        common: list[Message] = []
        own: dict[int, list[Message | WholePay]] = {}
        for destination, message in sends:
            if destination == ALL:
                common.append(message)
                continue
            mine = own.setdefault(destination, [])
            wants_whole = self._gathering >> destination & 1
            if wants_whole and type(message) is Pay and message.payload.coded:
                mine.append(whole(message, self._data))
            else:
                mine.append(message)
            if isinstance(message, ProbeReply) and message.number != NO_READ:
                self.awaits(destination, message.position)  # before it reads there
        if self._is_short != (not connected & ~self._reading_short):
            self.hurry()  # shorthand comes first in a frame
            self._is_short = not self._is_short
        shared, rest, _ = self._encode(common) if common else (b"", b"", [])
        if shared and len(sends) == 1 and type(common[0]) is Beat:
            self._send_beat(shared, connected, frontier, now)
            return
        patient = (
            not rest and _PATIENT.issuperset(map(type, common))
            if self._is_short
            else all(map(_can_wait, common))
        )
        awaits, told = self._awaits, self._told
        for peer in self._lanes:
            more = own.get(peer, ())
            if not connected >> peer & 1 or not (common or more):
                continue
            waits = awaits[peer] >= told[peer] or (self._listening | self._reading) >> peer & 1
            if patient and not (more or waits) and self.holds:
                if not self._held:
                    self.due = now + HOLD_SECONDS
                self._held[peer] = self._held.get(peer, b"") + shared + rest
                continue
            short, long, blobs = self._encode(more) if more else (b"", b"", [])
            beat, held = self._beats.pop(peer, b""), self._held.pop(peer, b"")
            self._link.send(peer, b"".join((beat, held, shared, short, rest, long)), blobs)
            told[peer], self._sent_at[peer] = frontier, now
        if not self._held:
            self.due = inf

    def _send_beat(self, beat: bytes, connected: int, frontier: int, now: float) -> None:
        """In shorthand. Of two in a row only one waits, so that they come about as evenly."""
        for peer in bits(connected):
            has_waited = self._beats.pop(peer, None)
            if not has_waited and now - self._sent_at[peer] < self.beats_wait:
                self._beats[peer] = beat
            else:
                self._link.send(peer, self._held.pop(peer, b"") + beat, ())
                self._told[peer] = frontier
        if not self._held:
            self.due = inf

    def hurry_beats(self, now: float) -> None:
        """Send those that would not wait if they came now."""
        for peer in [peer for peer in self._beats if now - self._sent_at[peer] >= self.beats_wait]:
            self._link.send(peer, self._beats.pop(peer), ())

    def _encode(self, messages: Sequence[Message | WholePay]) -> tuple[bytes, bytes, list[Buffer]]:
        """What all can read: shorthand, the rest of the header, and blobs."""
        if not self._is_short:
            return b"", *wire.encode(messages)
        blobs: list[Buffer] = []
        short, others = shorthand.encode(messages, blobs)
        if not others:
            return short, b"", blobs
        rest, more = wire.encode(others)
        return short, rest, blobs + more

    def hurry(self, now: float = -inf) -> None:
        """Send what was held. Beats wait after that if the time is given."""
        self.due = inf
        for peer, header in self._held.items():
            self._link.send(peer, self._beats.pop(peer, b"") + header, ())
            self._sent_at[peer] = now
        self._held.clear()

    def forget(self, peer: int) -> None:
        """Its connection broke: it is told everything again when there is a new one."""
        self._held.pop(peer, None)
        self._beats.pop(peer, None)
        self._awaits[peer] = -1
        self._told[peer] = 0
        self.listens(peer, False)
        self.gathers(peer, False)
        self.reads_short(peer, False)


def _can_wait(message: Message) -> bool:
    """Whether it only helps to decide what is decided anyway."""
    if isinstance(message, State):
        return message.phase == 0 and message.value == 1
    return isinstance(message, Skip)
