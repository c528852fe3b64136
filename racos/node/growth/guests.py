"""Those who take no part in the agreement of this generation: members without a vote, members that
have not come as far as it, and members that are further.

They are told what was decided, state and fragments, and tell the same. Nothing that they say of a
slot counts: they may mean another one, or have no say in it.
"""

from collections.abc import Callable, Iterable, Sequence
from functools import partial
from typing import TYPE_CHECKING, Final

from racos.core.effects import Chunk
from racos.core.generations import NOWHERE, Generations
from racos.core.messages import Ask, Beat, Buffer
from racos.core.peers import ANSWER_SECONDS_MAX
from racos.core.quorum import bits
from racos.node.log.keeper import ForKeeper
from racos.node.peers import wire
from racos.node.peers.relay_messages import ReadAsk, Relayed

if TYPE_CHECKING:
    from racos.node.driver import Driver

PEERS_MAX: Final = 16  # lanes, and members without a vote behind them
ASK_SECONDS = 0.1  # before a question is repeated
AWAY_SECONDS = 1.0  # without a beat: it is not there


class Guest:
    """What is known of one of them."""

    __slots__ = ("frontier", "generation", "heard_at")

    def __init__(self) -> None:
        self.generation = 0
        self.frontier = 0  # everything below is applied there
        self.heard_at = 0.0


class Guests:
    """By number among the peers: lanes first, then members without a vote."""

    __slots__ = (
        "_asked_at",
        "_beat_at",
        "_clock",
        "_driver",
        "_generations",
        "_number",
        "_part_at",
        "known",
        "linked",
        "waiting",
    )

    def __init__(
        self, driver: Driver, generations: Generations, clock: Callable[[], float]
    ) -> None:
        self._driver = driver
        self._generations = generations
        self._number = driver.generation
        self._clock = clock
        self._beat_at = self._asked_at = self._part_at = clock()
        self.known: dict[int, Guest] = {}
        self.linked = 0  # bit set of all peers to which there is a connection
        self.waiting: dict[int, int] = {}  # members without a vote, for the history from there on

    # -- who is one --------------------------------------------------------------------------------

    def up(self, peer: int) -> bool:
        """A connection stands; whether it is one to a guest, as far as is known."""
        self.linked |= 1 << peer
        if peer >= self._driver.quorum.total:
            self.known.setdefault(peer, Guest())
        return peer in self.known

    def expect(self, peer: int) -> None:
        """It was not seen in this generation yet."""
        self.known[peer] = Guest()

    def down(self, peer: int) -> bool:
        """It broke; whether it was one to a guest."""
        self.linked &= ~(1 << peer)
        return self.known.pop(peer, None) is not None or peer >= self._driver.quorum.total

    def is_one(self, peer: int, generation: int) -> bool:
        """By what its newest frame says."""
        driver = self._driver
        if peer >= driver.quorum.total:
            return True
        if generation == self._number:
            if peer in self.known:  # it has come as far
                del self.known[peer]
                driver.join(peer)
            return False
        if peer not in self.known:
            if self.linked >> peer & 1:
                driver.part(peer)
            self.known[peer] = Guest()
        return True

    def ahead_of(self, position: int) -> list[int]:
        """Of these and those of the agreement, all that are heard and know of decisions beyond the
        position; who knows most comes first."""
        driver = self._driver
        others = driver.live(self._clock()) & ~(1 << driver.me)
        known = {peer: driver.replica.peers.frontiers[peer] for peer in bits(others)}
        known |= {peer: guest.frontier for peer, guest in self._there() if self.linked >> peer & 1}
        ahead = [peer for peer, frontier in known.items() if frontier > position]
        return sorted(ahead, key=known.__getitem__, reverse=True)

    def _beyond(self, frontier: int) -> int | None:
        """Of these that are there and can be asked, the one that has applied most, if that is
        more."""
        best = None
        for peer, guest in self._there():
            if self.linked >> peer & 1 and guest.frontier > frontier:
                best, frontier = peer, guest.frontier
        return best

    def _there(self) -> list[tuple[int, Guest]]:
        limit = self._clock() - AWAY_SECONDS
        return [(peer, guest) for peer, guest in self.known.items() if guest.heard_at > limit]

    # -- what they say -----------------------------------------------------------------------------

    def on_frame(self, peer: int, generation: int, header: bytes, blobs: Sequence[Buffer]) -> bool:
        """Whether it is worth a turn. WireError if it makes no sense."""
        guest = self.known.setdefault(peer, Guest())
        guest.generation = generation
        is_worth_it = False
        for message in wire.decode(header, blobs, PEERS_MAX):
            is_worth_it = is_worth_it or not self._is_repeated(peer, guest, message)
            self._take(peer, guest, message)
        return is_worth_it

    def _is_repeated(self, peer: int, guest: Guest, message: wire.NodeMessage) -> bool:
        if isinstance(message, Beat):
            return message.frontier == guest.frontier
        return isinstance(message, wire.Hello) and message == self._driver.hellos.get(peer)

    def note_hello(self, peer: int, header: bytes, blobs: Sequence[Buffer]) -> None:
        """Of a frame of which nothing else can be taken up now: the next driver needs it."""
        for message in wire.decode(header, blobs, PEERS_MAX):
            if isinstance(message, wire.Hello):
                self._driver.hellos[peer] = message

    def _take(self, peer: int, guest: Guest, message: wire.NodeMessage) -> None:
        driver = self._driver
        if isinstance(message, Beat):
            is_news = message.frontier > max(guest.frontier, driver.replica.window.frontier)
            guest.frontier, guest.heard_at = message.frontier, self._clock()
            if is_news:
                self._ask(peer)
        elif isinstance(message, Ask):
            self._serve(peer, guest, message.position)
        elif isinstance(message, Chunk):
            self._install(peer, message)
        elif isinstance(message, wire.Hello):
            driver.hellos[peer] = message
            driver.keeper.long_reads.hear(peer, message.reads_from, self._clock())
        elif isinstance(message, Relayed | ReadAsk):
            if guest.generation == self._number and driver.votes:
                driver.deputy.on_message(peer, message, self._clock())
        else:
            self._pass_on(peer, message)

    def _pass_on(self, peer: int, message: wire.NodeMessage) -> None:
        """What means the same in every generation."""
        driver = self._driver
        if isinstance(message, wire.FOR_FRAGMENTS):
            driver.values.serve(peer, message)
        elif isinstance(message, wire.FragmentReply):
            driver.values.reply(peer, message)
        elif isinstance(message, ForKeeper):
            driver.keeper.on_message(peer, message, driver.frontier)
        elif isinstance(message, wire.Sample) and message.asks:
            driver.proof.comparison.answer(peer, message)
        elif isinstance(message, wire.Absence):
            driver.answer_absence(peer, message)

    def _serve(self, peer: int, guest: Guest, position: int) -> None:
        """History, as far as its generation goes."""
        keeper, end, tell = self._driver.keeper, self._driver.frontier, self._driver.tell
        self.waiting.pop(peer, None)
        if self._number == NOWHERE:
            return  # it has nothing, and knows no generation
        if guest.generation != self._number:
            known = self._generations.known
            if guest.generation >= len(known) or not position:
                # Whoever has nothing yet cannot know how many lanes there were.
                tell(peer, wire.Behind(max(1, self._generations.newest.start_position)))
                return
            end = min(end, known[guest.generation].end_position)
        if not keeper.remembers(peer, position):
            return
        if position < end:
            chunk = keeper.history(peer, position, end, partial(self._serve_again, peer, position))
            batches = tuple([each for each in chunk.batches if each[0] < end])
            if position < min(chunk.end, end):
                tell(peer, Chunk(position, min(chunk.end, end), batches, end))
        elif guest.generation == self._number:
            self.waiting[peer] = position

    def _serve_again(self, peer: int, position: int) -> None:
        if peer in self.known and peer not in self.waiting:  # else it has come further meanwhile
            self._serve(peer, self.known[peer], position)

    def tell_waiting(self) -> None:
        """Those who have asked for history before there was any."""
        for peer, position in list(self.waiting.items()):
            if peer not in self.known:
                del self.waiting[peer]
            elif position < self._driver.frontier:
                self._serve(peer, self.known[peer], position)

    def _install(self, peer: int, chunk: Chunk) -> None:
        """What was decided in the generation of this replica, from one that is ahead of it."""
        driver = self._driver
        before = driver.replica.window.frontier
        driver.replica.install(peer if peer < driver.quorum.total else driver.me, chunk)
        if driver.replica.window.frontier > before and chunk.frontier > chunk.end:
            self._ask(peer)

    def hears(self, peer: int) -> None:
        """Something long is coming from there: it may be the history that was asked for."""
        if peer in self.known:
            self._part_at = self._clock()

    def _ask(self, peer: int) -> None:
        self._asked_at = self._clock()
        self._driver.tell(peer, Ask(self._driver.replica.window.frontier))

    # -- time --------------------------------------------------------------------------------------

    def tick(self, now: float) -> None:
        """They hear how far this replica is, and are asked if they are further."""
        driver = self._driver
        behind = self.linked >> driver.quorum.total << driver.quorum.total
        driver.values.guests = driver.keeper.descriptors.guests = behind
        if not self.known:
            return
        replica = driver.replica
        if now - self._beat_at >= replica.settings.beat_every:
            self.beat(now)
        is_coming = now - self._part_at < ASK_SECONDS and now - self._asked_at < ANSWER_SECONDS_MAX
        if now - self._asked_at >= ASK_SECONDS and not is_coming:
            ahead = self._beyond(replica.window.frontier)
            if ahead is not None:
                self._ask(ahead)

    def beat(self, now: float) -> None:
        self._beat_at = now
        replica = self._driver.replica
        newest = replica.configs.newest
        beat = Beat(replica.highest_round, self._driver.frontier, 0, newest.epoch, back=False)
        for peer in bits(self.linked):
            if peer in self.known:
                self._driver.tell(peer, beat)

    def passed_everywhere(self) -> int:
        """Below it all guests have applied everything, as far as they are there."""
        return min([guest.frontier for _, guest in self._there()], default=1 << 62)

    def in_step(self, positions: int) -> Iterable[int]:
        """Those of this generation that have applied all but so many slots."""
        least = max(1, self._driver.replica.window.frontier - positions)
        for peer, guest in self._there():
            if guest.generation == self._number and guest.frontier >= least:
                yield peer
