"""What a voter does for members that wait for their votes: see `racos.node.growth.relay`."""

from typing import TYPE_CHECKING, Final

from google.protobuf.message import DecodeError

from racos.core.settings import Settings
from racos.node.peers.relay_messages import Declined, ReadAnswer, ReadAsk, Relayed
from racos.node.peers.wire import WireError
from racos.node.requests import batch_codec
from racos.node.requests.batcher import Proposal, Unheard

if TYPE_CHECKING:
    from racos.node.driver import Driver

WAITING_MAX: Final = 8  # batches that are not proposed yet
TAGS_MAX: Final = 4096


class Deputy:
    """Of one driver. No batch is taken twice, however often it comes: one that was meant for
    another `life` is passed over, and so is one with a tag that was seen."""

    __slots__ = ("_driver", "_encoder", "_seen", "life")

    def __init__(
        self, driver: Driver, settings: Settings, encoder: batch_codec.BatchEncoder
    ) -> None:
        self._driver = driver
        self._encoder = encoder
        self._seen: dict[bytes, None] = {}  # tags, the oldest first
        self.life = settings.incarnation + 1

    def on_message(self, peer: int, message: Relayed | ReadAsk, now: float) -> None:
        """From a member of this generation. WireError if it makes no sense."""
        if isinstance(message, ReadAsk):
            self._driver.read(_Read(self._driver, peer, message.number))
        elif message.life == self.life and message.tag not in self._seen:
            self._seen[message.tag] = None
            if len(self._seen) > TAGS_MAX:
                del self._seen[next(iter(self._seen))]
            if self._can_propose(now):
                self._take(message, now)
            else:
                self._driver.tell(peer, Declined(message.tag))

    def _can_propose(self, now: float) -> bool:
        driver = self._driver
        return (
            driver.proof.proven
            and not driver.batcher.is_behind
            and len(driver.batcher.ready) < WAITING_MAX
            and driver.live(now).bit_count() >= driver.quorum.answers
            and driver.replica.can_propose()
        )

    def _take(self, message: Relayed, now: float) -> None:
        try:
            commands = batch_codec.decode(message.descriptor, 0, 0)
        except (DecodeError, ValueError) as error:
            raise WireError(f"unreadable batch of another member: {error}") from None
        if not commands or any(batch_codec.keyed_values(commands)):
            raise WireError("a batch of another member without its commands or values")
        prepared, driver = self._encoder.prepare(commands), self._driver
        for digest, data in self._encoder.coded(prepared):
            driver.values.cache.put(digest, data)  # that member asks for them when it is read
        deadline = now + driver.batcher.limits.request_seconds
        tagged, size = batch_codec.tagged(prepared, message.tag), len(message.descriptor)
        driver.batcher.put_back(Proposal(tagged, (Unheard(),), deadline, size, deadline))


class _Read(Unheard):
    """Waits behind a barrier for another member, which asks again if it hears nothing."""

    __slots__ = ("_driver", "_number", "_peer")

    def __init__(self, driver: Driver, peer: int, number: int) -> None:
        super().__init__()
        self._driver = driver
        self._peer = peer
        self._number = number

    def set_result(self, result: object, /) -> None:
        super().set_result(result)
        if not self._driver.succession.end:  # else it has come through a later generation
            self._driver.tell(self._peer, ReadAnswer(self._number, self._driver.frontier))
