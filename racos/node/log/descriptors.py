"""Descriptors that have gone bad in the log are fetched from another member.

Without the descriptor of a batch, a member can neither heal its fragment nor code its values anew,
and cannot give its state to anybody. A slot has one batch everywhere, and whoever sends its
descriptor has checked it, so any member's will do.
"""

from typing import Final

from racos.core.messages import Payload, PayRecord
from racos.core.quorum import bits
from racos.node.common import Common
from racos.node.log.catalog import Catalog, Unreadable
from racos.node.log.history import TOLD_BYTES_MAX
from racos.node.log.prefetch import NotYet, Prefetch
from racos.node.log.records import sealed_size
from racos.node.log.writer import LogWriter
from racos.node.peers.fragment_messages import DescriptorReply, DescriptorRequest

ASK_SECONDS: Final = 0.25  # from one member to the next
ASKED_MAX: Final = 64  # batches at a time,
ASKED_BYTES_MAX: Final = 1 << 20  # and none more from so many bytes on


class Descriptors:
    """One per node."""

    __slots__ = (
        "_asked_at",
        "_catalog",
        "_peers",
        "_prefetch",
        "_report",
        "_tell",
        "_turn",
        "_wanted",
        "_writer",
        "guests",
    )

    def __init__(self, common: Common, catalog: Catalog, writer: LogWriter) -> None:
        self._catalog = catalog
        self._writer = writer
        self._tell = common.tell
        self._report = common.report
        self._peers = common.quorum.everyone & ~(1 << common.me)  # bit set
        self.guests = 0  # likewise, of peers behind the lanes: one that leaves may be the only one
        self._turn = 0
        self._asked_at = 0.0
        self._prefetch = Prefetch(common, catalog.reading)
        self._wanted: list[tuple[int, int]] = []  # (peer, position): these wait for the disk

    def tick(self, now: float) -> None:
        damaged = self._catalog.reading.damaged
        if not damaged or now - self._asked_at < ASK_SECONDS:
            return
        peers = list(bits(self._peers | self.guests))
        if not peers:
            return
        self._asked_at = now
        self._turn += 1
        size = 0
        for position in list(damaged)[:ASKED_MAX]:
            place = damaged.pop(position)
            entry = self._catalog.known(position)
            if entry is None or entry.descriptor != place or not entry.coded:
                continue  # nobody needs it, or it is somewhere else by now
            damaged[position] = place  # behind the others: maybe nobody has it
            self._tell(peers[self._turn % len(peers)], DescriptorRequest(position))
            size += place.length
            if size >= ASKED_BYTES_MAX:
                return

    def serve(self, peer: int, request: DescriptorRequest) -> None:
        """Who gets no answer asks another member next."""
        if len(self._wanted) < ASKED_MAX and (peer, request.position) not in self._wanted:
            self._wanted.append((peer, request.position))
            self._answer()

    def _answer(self) -> None:
        while self._wanted:
            peer, position = self._wanted[0]
            following = (other for _, other in self._wanted[1:])
            try:
                descriptor = self._catalog.prefetched(position, self._prefetch, following)
            except NotYet:
                self._prefetch.then = self._answer
                return
            except Unreadable:
                pass
            else:
                if len(descriptor) <= TOLD_BYTES_MAX:
                    self._tell(peer, DescriptorReply(position, descriptor))
            del self._wanted[0]

    def take(self, peer: int, reply: DescriptorReply) -> None:
        position, descriptor = reply
        reading, entry = self._catalog.reading, self._catalog.settled(position)
        if entry is None or reading.damaged.get(position) != entry.descriptor:
            return
        if sealed_size(descriptor) != entry.descriptor.length:
            return
        round_, lane = self._catalog.slot(position)
        self._writer.append(PayRecord(lane, round_, Payload(descriptor, True), 0, says_one=False))
        reading.repaired(position)
        self._report(f"log.repaired position={position} from_lane={peer}: its descriptor")
