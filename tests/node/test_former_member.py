"""A member that was removed, and has not heard of it, goes on while its successor speaks in the
same lane: nobody is misled by it, and no read of it, or of those who still listen to it, is stale.
"""

import random
from collections.abc import Sequence
from typing import NamedTuple

import pytest

from racos.core.messages import Buffer, State, Vote
from racos.mvcc.command import Put, Range
from racos.mvcc.members.commands import MemberAdd, MemberRemove, MembersFound
from racos.node.driver import Driver
from racos.node.peers import wire
from tests.node.cluster import Cluster, Frame, Outcome, Port
from tests.node.test_members import speaks

LANE = 4  # of both
FORMER, SUCCESSOR = LANE + 1, 99


class Ways(Port):
    """A node's link: what it sends to the last lane goes to the member that its table names."""

    cluster: Haunted

    def send(self, lane: int, header: bytes, blobs: Sequence[Buffer] = ()) -> bool:
        cluster, frame = self.cluster, (self.lane, lane, header, [bytes(blob) for blob in blobs])
        if self is cluster.former_port:
            if lane in cluster.links:
                cluster.note(header, blobs)
                cluster.from_former.append(frame)
            return lane in cluster.links
        if lane == LANE and self.lane in cluster.links:
            cluster.to_former.append(frame)
            return True
        return super().send(lane, header, blobs)


class Read(NamedTuple):
    driver: Driver
    least: int  # acknowledged before it was asked
    outcome: Outcome[None]


class Haunted(Cluster):
    """Five nodes, and after `replace` a sixth in the lane of the last."""

    port = Ways
    former: Driver | None = None
    former_port: Port | None = None

    def __init__(self, seed: int) -> None:
        self.from_former: list[Frame] = []
        self.to_former: list[Frame] = []
        self.links: set[int] = set()  # nodes that are connected with the former member
        # What was said in the lane about each slot and phase.
        self.said: dict[tuple[type, int, int, int], int] = {}
        super().__init__(5, 2, 3, seed=seed, vows=True)

    def note(self, header: bytes, blobs: Sequence[Buffer]) -> None:
        """Nobody says two things, whoever is in the lane."""
        for message in wire.decode(header, blobs, 5):
            if isinstance(message, State | Vote):
                for round_ in range(message.first, message.last + 1):
                    place = type(message), message.lane, round_, message.phase
                    assert self.said.setdefault(place, message.value) == message.value, place

    def post(self, entry: Frame) -> None:
        if entry[0] == LANE:
            self.note(*entry[2:])
        super().post(entry)

    def replace(self) -> None:
        """The last node goes on as a former member, and its successor starts."""
        self.links = {lane for lane in range(4) if self.reachable(lane, LANE)}
        self.former, self.former_port = self.driver(LANE), self.ports[LANE]
        self.drivers[LANE] = None
        self.cut = {pair for pair in self.cut if LANE not in pair}  # the former one's network
        self.flight = [entry for entry in self.flight if LANE not in entry[:2]]
        self.do(1, MemberAdd(SUCCESSOR, ("p",)))
        self.wipe(LANE)
        self.member_ids[LANE], self.known[LANE] = SUCCESSOR, self.known[1]
        self.start(LANE)

    def join(self, one: int, other: int) -> None:
        """As `heal`, of one connection."""
        self.cut.remove(frozenset((one, other)))
        self.driver(one).on_up(other)
        self.driver(other).on_up(one)

    def step(self) -> bool:
        busy = super().step()
        former, port = self.former, self.former_port
        if former is None or port is None:
            return busy
        for lane in list(self.links):
            occupant = self.known[lane].positions[LANE]
            if occupant is None or occupant.id != FORMER:
                self.links.remove(lane)
                former.on_down(lane)
            elif not self.driver(lane).connected >> LANE & 1:
                self.driver(lane).on_up(LANE)  # it was told of an end of the successor
        mail, self.from_former = self.from_former, []
        for _, receiver, header, blobs in mail:
            if receiver in self.links:
                self.driver(receiver).on_frame(LANE, header, blobs)
        mail, self.to_former = self.to_former, []
        for sender, _, header, blobs in mail:
            if sender in self.links:
                former.on_frame(sender, header, blobs)
        former.turn()
        if port.batch is not None:
            batch, port.batch = port.batch, None
            batch.run()
            former.flushed(batch)
            former.turn()
        return busy or bool(self.from_former or self.to_former)


def replaced(seed: int, near: Sequence[int]) -> Haunted:
    """The last node was removed, and does not know it, as only 0 and those `near` reach it."""
    cluster = Haunted(seed)
    cluster.do(1, Put(b"n", b"0"))
    cluster.do(1, MembersFound(tuple(filter(None, cluster.known[1].positions))))
    for far in {1, 2, 3} - set(near):
        cluster.split(0, far)
        cluster.split(LANE, far)
    cluster.do(1, MemberRemove(FORMER))
    cluster.replace()
    return cluster


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(6))
def test_a_former_member_misleads_nobody(seed: int) -> None:
    draw = random.Random(seed)
    cluster = replaced(seed, near=())
    acknowledged = 0
    reads: list[Read] = []
    former = cluster.former
    assert former is not None
    for number in range(1, 60):
        cluster.submit(0, Put(b"other", b"%d" % number))  # which only the former member hears
        written = cluster.submit(draw.choice((1, 2, 3)), Put(b"n", b"%d" % number))
        cluster.run(0.05, until=written.done)
        acknowledged = number if written.done() and written.error is None else acknowledged
        for driver in (cluster.driver(0), cluster.driver(LANE), former):
            reads.append(Read(driver, acknowledged, Outcome()))
            driver.read(reads[-1].outcome)
        cluster.run(draw.choice((0.0, 0.01, 0.1)))
        check(reads)
    cluster.heal()
    cluster.run(20.0, until=lambda: len({store(cluster, lane) for lane in range(5)}) == 1)
    assert len({store(cluster, lane) for lane in range(5)}) == 1


@pytest.mark.slow
def test_a_read_that_a_former_member_has_answered_is_not_stale() -> None:
    """It makes a quorum with one that knows of the change, and one that only learns of it now."""
    cluster = replaced(0, near=())
    cluster.run(20.0, until=lambda: speaks(cluster, LANE))
    for far in (1, 2, LANE):
        cluster.split(3, far)
    cluster.cut.add(frozenset((0, LANE)))  # the successor; it goes on to hear the former one
    cluster.do(1, Put(b"n", b"1"))
    read = Read(cluster.driver(0), 1, Outcome())
    cluster.driver(0).read(read.outcome)
    cluster.join(0, 3)
    cluster.run(1.0)
    assert cluster.driver(0).store.members.changes
    check([read])


def check(reads: list[Read]) -> None:
    """Whoever may read sees everything that was acknowledged before it asked."""
    for read in list(reads):
        if read.outcome.done():
            reads.remove(read)
            if read.outcome.error is None:
                (kv,) = read.driver.store.range(Range(b"n")).kvs
                assert isinstance(kv.value, bytes)
                assert int(kv.value) >= read.least


def store(cluster: Cluster, lane: int) -> bytes:
    return cluster.driver(lane).store.state_digest()
