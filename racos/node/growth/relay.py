"""Writes and linearizable reads at a member that waits for its vote: a voter makes them for it.

That voter, its deputy, proposes each batch in its own lane, with a tag at the end of the
descriptor (`racos.node.growth.deputy`). The batch comes back with the decided history, is known by
its tag, and is applied and answered here like any of a voter's own. It is sent once, unless it is
certain never to be decided: the deputy has declined it, or the generation has ended without it.

For reads the deputy makes a barrier of its own, and says how far it has come then.
"""

from collections.abc import Sequence
from math import inf
from typing import TYPE_CHECKING, Final, NamedTuple

from racos.core.follower import Follower
from racos.core.quorum import bits
from racos.core.settings import Settings
from racos.errors import RequestTimedOut
from racos.mvcc.digest import digest
from racos.node.peers.relay_messages import TAG_BYTES, Declined, ReadAnswer, ReadAsk, Relayed
from racos.node.requests.batcher import Proposal, Reply

if TYPE_CHECKING:
    from racos.node.driver import Driver

IN_FLIGHT: Final = 2  # at one deputy: it has room for its own batches beside these
PAUSE_SECONDS: Final = 0.01  # after a batch was declined; doubled until one is decided
PAUSE_SECONDS_MAX: Final = 0.2
SLOW_SECONDS: Final = 0.3  # without an answer: the next voter is asked from then on
GONE_SECONDS: Final = 1.0  # for the batch of a deputy that has fallen silent to turn up


class _Sent(NamedTuple):
    proposal: Proposal
    deputy: int
    at: float


class Relay:
    """Of one driver without a vote. Call `turn` in each of its turns."""

    __slots__ = (
        "_count",
        "_deputy",
        "_driver",
        "_pause",
        "_paused_until",
        "_seed",
        "_sent",
    )

    def __init__(self, driver: Driver, settings: Settings) -> None:
        self._driver = driver
        # With the secret, so that no client can end a value with somebody's tag.
        life = settings.secret, driver.member_id, driver.generation, settings.incarnation
        self._seed = b"%b/%d/%d/%d/" % life
        self._count = 0
        self._sent: dict[bytes, _Sent] = {}  # by tag
        self._deputy = driver.member_id % settings.quorum.total
        self._pause = PAUSE_SECONDS
        self._paused_until = -inf

    def __bool__(self) -> bool:
        """Whether a batch is under way."""
        return bool(self._sent)

    @property
    def serves(self) -> bool:
        """Whether writes and reads are taken: not by a learner, by one that leaves, or before the
        state is here that says which it is; nor if all voters are of versions without deputies."""
        driver, id_ = self._driver, self._driver.member_id
        table = driver.store.members.members
        if driver.succession.is_closing and any(
            each and each.id == id_ for each in table.positions
        ):
            return True  # the next driver has a vote
        if not any(each.wants_vote and each.occupant.id == id_ for each in table.followers):
            return False
        lives = [hello.life for peer, hello in driver.hellos.items() if peer < driver.quorum.total]
        return any(lives) or not lives

    def turn(self, follower: Follower, now: float) -> None:
        """Send what waits, and ask for the history in which it comes back."""
        driver, barrier = self._driver, follower.barrier
        late = barrier.overdue(now, SLOW_SECONDS)
        if late:
            self._deputy += 1
        waits = self._sent or barrier.targets or driver.batcher.commands or driver.batcher.ready
        if not (waits or late or barrier.waiting or driver.listens):
            return
        deputy = self._choose(now)
        if deputy is None:
            return
        if (number := barrier.next_probe(now)) is not None:
            late.append(number)
        for number in late:
            driver.tell(deputy, ReadAsk(number))
        self._send(deputy, now)
        follower.follow(deputy)

    def _choose(self, now: float) -> int | None:
        """The same one as long as it answers, else the next."""
        driver = self._driver
        hellos, total = driver.hellos, driver.quorum.total
        able = [lane for lane in bits(driver.live(now)) if lane in hellos and hellos[lane].life]
        if not able:
            return None
        self._deputy = min(able, key=lambda lane: (lane - self._deputy) % total)
        return self._deputy

    def _send(self, deputy: int, now: float) -> None:
        driver = self._driver
        while (
            driver.batcher.has_work
            and driver.proof.proven
            and not driver.succession.end
            and sum([each.deputy == deputy for each in self._sent.values()]) < IN_FLIGHT
        ):
            if now < self._paused_until:
                driver.wake_at = min(driver.wake_at, self._paused_until)
                return
            proposal = driver.batcher.next(now)
            if proposal is None:
                return
            self._count += 1
            tag = digest(self._seed + b"%d" % self._count)[:TAG_BYTES]
            self._sent[tag] = _Sent(proposal, deputy, now)
            descriptor = proposal.prepared.payload.descriptor
            driver.tell(deputy, Relayed(driver.hellos[deputy].life, tag, descriptor))

    def on_message(self, sender: int, message: Declined | ReadAnswer, now: float) -> None:
        if isinstance(message, ReadAnswer):
            self._driver.replica.barrier.answer(sender, message.number, message.frontier - 1)
        elif (sent := self._sent.pop(message.tag, None)) is not None:
            self._driver.batcher.put_back(sent.proposal)
            self._deputy, self._paused_until = sent.deputy + 1, now + self._pause
            self._pause = min(2 * self._pause, PAUSE_SECONDS_MAX)

    def replies(self, descriptor: bytes) -> Sequence[Reply] | None:
        """Who waits here for this decided batch."""
        sent = self._sent.pop(descriptor[-TAG_BYTES:], None)
        if sent is None:
            return None
        self._pause = PAUSE_SECONDS
        return sent.proposal.replies

    def sweep(self, now: float) -> None:
        """Answer who has waited too long: what becomes of their writes is not known."""
        live = self._driver.live(now)
        for tag, (proposal, deputy, at) in list(self._sent.items()):
            is_gone = not live >> deputy & 1 and now - at >= GONE_SECONDS
            if is_gone or proposal.last_deadline <= now:
                del self._sent[tag]
                proposal.fail(RequestTimedOut())
            elif proposal.deadline <= now:
                proposal.expire(now)
            elif deputy == self._deputy and now - at >= SLOW_SECONDS:
                self._deputy += 1

    def take_back(self) -> None:
        """All of the generation is applied: what was not in it waits again."""
        for sent in self._sent.values():
            self._driver.batcher.put_back(sent.proposal)
        self._sent.clear()

    def fail_all(self, error: Exception) -> None:
        for sent in self._sent.values():
            sent.proposal.fail(error)
        self._sent.clear()
