"""Drivers in one process whose number changes: as `tests.node.cluster`, with members by id.

Each has its own view of who the others are, as processes do; connections follow it.
"""

import random
from collections import deque
from collections.abc import Callable, Sequence

from racos.core.messages import Buffer
from racos.core.quorum import Quorum
from racos.core.replica import Settings
from racos.erasure.codec import Codec
from racos.errors import RequestTimedOut, ServerStopped
from racos.mvcc.command import CodedValue, Command, Range, Result
from racos.mvcc.members.commands import (
    MemberAdd,
    MemberJoin,
    MemberLeave,
    MembersFound,
    Occupant,
)
from racos.mvcc.members.table import Members
from racos.mvcc.shelf import MemoryShelf
from racos.node.driver import Driver
from racos.node.growth.succession import settle_vow, standing
from racos.node.growth.takeover import take_over
from racos.node.log.cleaner import Space
from racos.node.peers.wire import Hello
from racos.node.ports import Options, World
from racos.node.requests.batcher import Limits
from racos.storage.log import SEGMENT_BYTES, GroupCommit, Log
from racos.storage.memdisk import MemDisk
from racos.storage.vow import open_vow
from tests.node.cluster import Outcome

Frame = tuple[int, int, bytes, list[bytes]]  # sender, receiver (ids), header, blobs


class Member:
    """One process: its link and flusher, too."""

    def __init__(self, cluster: Growing, id_: int, known: Members) -> None:
        self.cluster = cluster
        self.id = id_
        self.known = known
        self.disk = MemDisk(random.Random(cluster.seed * 100 + id_))
        self.shelf = MemoryShelf()
        self.driver: Driver | None = None
        self.batch: GroupCommit | None = None
        self.linked: set[int] = set()  # ids of members to which it has a connection
        self.generation = 0  # as somebody told it, or as it knows itself
        self.joins = True  # its first start: it was added to a cluster that is there

    def peer(self, id_: int) -> int | None:
        """The other's number among the peers."""
        for number, occupant in enumerate(self.known.everyone):
            if occupant is not None and occupant.id == id_:
                return number
        return None

    def send(self, lane: int, header: bytes, blobs: Sequence[Buffer] = ()) -> bool:
        everyone = self.known.everyone
        occupant = everyone[lane] if lane < len(everyone) else None
        if occupant is None or occupant.id not in self.linked:
            return False
        frame = (self.id, occupant.id, header, [bytes(blob) for blob in blobs])
        self.cluster.flight.append(frame)
        return True

    def start(self, batch: GroupCommit) -> bool:
        assert self.batch is None
        self.batch = batch
        return False


class Growing:
    def __init__(
        self,
        total: int = 1,
        seed: int = 0,
        inline_limit: int = 64,
        space: Space = Space(),  # noqa: B008 (a constant)
        segment_bytes: int = SEGMENT_BYTES,
        **settings: float,
    ) -> None:
        self.seed = seed
        self.settings = settings
        self.now = 0.0
        self.segment_bytes = segment_bytes
        self.founding = Quorum.of(total)
        self.options = Options(inline_limit, 1 << 20, Limits(request_seconds=2.0), space=space)
        self.source = random.Random(seed)
        self.flight: deque[Frame] | list[Frame] = []
        self.reports: list[str] = []
        self.cut: set[frozenset[int]] = set()
        self.lives = 0
        self.watched: set[int] = set()  # members that have watchers when their next driver begins
        self.without_pairs: set[int] = set()  # of a version that never gives two members two votes
        self.spare_bytes = 1 << 40  # of each member's quota
        self._next_id = total
        founders = tuple([Occupant(i + 1, f"n{i + 1}", (f"p{i + 1}",)) for i in range(total)])
        self.members: dict[int, Member] = {}
        for founder in founders:
            member = self.members[founder.id] = Member(
                self, founder.id, Members(positions=founders)
            )
            member.joins = False
        for id_ in list(self.members):
            self.start(id_)

    # -- life and death ----------------------------------------------------------------------------

    def start(self, id_: int) -> None:
        member = self.members[id_]
        assert member.driver is None
        self._begin(member, self._open(member))
        self.connect()

    def _open(self, member: Member) -> Log:
        # First of all: in an empty directory it says that something may have been lost.
        may_ask = member.joins or len(member.known.positions) > 1
        open_vow(member.disk, may_ask=may_ask, lost=member.joins)
        return Log.open(
            member.disk, member_id=member.id, cluster_id=9, segment_bytes=self.segment_bytes
        )

    def _begin(self, member: Member, log: Log) -> Driver:
        self.lives += 1
        vow = open_vow(member.disk, may_ask=True)
        told = Quorum.of(len(member.known.positions))
        peer = member.peer(member.id)
        assert peer is not None
        settle_vow(member.shelf, vow, told, member.id)
        quorum, lane, is_new = standing(member.shelf, told, peer, member.id, member.generation)
        driver = Driver(
            Settings(quorum, lane, b"test", self.lives)._replace(**self.settings),
            Codec(quorum.data, quorum.total),
            World(
                log,
                member.shelf,
                member,
                member,
                lambda: self.now,
                vow=vow,
                stage=MemoryShelf,
                can_spare=lambda size: size <= self.spare_bytes,
                report=lambda text: self.reports.append(f"{self.now:.3f} m{member.id} {text}"),
            ),
            self.options._replace(member_id=member.id, is_new=is_new),
            Hello(
                f"n{member.id}",
                (),
                listens=member.id in self.watched,
                pairs=member.id not in self.without_pairs,
            ),
        )
        member.driver = driver
        if not is_new:
            member.generation = driver.generation
        return driver

    def crash(self, id_: int) -> None:
        """Power off: the disk keeps what was synced, and any part of the rest."""
        member = self.members[id_]
        member.disk.crash()
        member.shelf.crash(lambda most: self.source.randint(0, most))
        member.driver = member.batch = None
        self._lose(id_)
        self.connect()

    def _lose(self, id_: int) -> None:
        self.flight = [frame for frame in self.flight if id_ not in frame[:2]]

    def wipe(self, id_: int) -> None:
        """A member that is down loses its disk."""
        member = self.members[id_]
        assert member.driver is None
        member.disk = MemDisk(random.Random(1000 * self.lives + id_))
        member.shelf = MemoryShelf()
        member.joins = True

    # -- connections -------------------------------------------------------------------------------

    def connect(self) -> None:
        """Connections are there between those that run and know each other. Who was removed is told
        so by whoever knows it."""
        for member in self.alive():
            if any(
                member.id in other.known.removed
                and frozenset((member.id, other.id)) not in self.cut
                for other in self.alive()
            ):
                self.driver(member.id).stop(RequestTimedOut())
                member.driver = member.batch = None
                self._lose(member.id)
        for member in list(self.members.values()):
            for other in list(self.members.values()):
                if member is other:
                    continue
                stands = (
                    member.driver is not None
                    and other.driver is not None
                    and member.peer(other.id) is not None
                    and other.peer(member.id) is not None
                    and frozenset((member.id, other.id)) not in self.cut
                )
                if stands and other.id not in member.linked:
                    member.linked.add(other.id)
                    assert member.driver is not None
                    number = member.peer(other.id)
                    assert number is not None
                    member.driver.on_up(number)
                elif not stands and other.id in member.linked:
                    member.linked.discard(other.id)
                    number = member.peer(other.id)
                    if member.driver is not None and number is not None:
                        member.driver.on_down(number)

    def split(self, one: int, other: int) -> None:
        self.cut.add(frozenset((one, other)))
        self.connect()

    def heal(self) -> None:
        self.cut.clear()
        self.connect()

    def _follow(self, member: Member) -> None:
        """As the process does."""
        driver = member.driver
        assert driver is not None
        if driver.staged is not None:
            staged = driver.staged
            assert isinstance(staged, MemoryShelf)
            driver.leave()
            driver.stop(RequestTimedOut())
            driver.log.close()
            member.shelf = staged
            self._renumber(member, staged)
            new = self._begin(member, self._open(member))
            for hello in driver.hellos.values():
                if (number := member.peer(hello.member_id)) is not None:
                    new.greeted(number, hello)
        elif driver.succession.is_over:
            before = member.known
            self._renumber(member, member.shelf)
            peers = {
                number: now
                for number, each in enumerate(before.everyone)
                if each is not None and (now := member.peer(each.id)) is not None
            }
            take_over(self._begin(member, driver.log), driver, peers)
        elif (
            driver.store.members.changes > member.known.changes and not driver.succession.is_closing
        ):
            for id_ in list(member.linked):
                number = member.peer(id_)
                assert number is not None
                driver.on_down(number)
            self._renumber(member, member.shelf)
        else:
            return
        self.connect()

    def _renumber(self, member: Member, shelf: MemoryShelf) -> None:
        from racos.mvcc.members.table import read_members

        member.known = read_members(shelf) if read_members(shelf).positions else member.known
        member.linked.clear()

    # -- time --------------------------------------------------------------------------------------

    def alive(self) -> list[Member]:
        return [member for member in self.members.values() if member.driver is not None]

    def step(self) -> bool:
        mail, self.flight = self.flight, []
        for sender, receiver, header, blobs in mail:
            member = self.members[receiver]
            number = member.peer(sender)
            if member.driver is not None and number is not None and sender in member.linked:
                member.driver.on_frame(number, header, blobs)
        busy = bool(mail)
        for member in self.alive():
            driver = member.driver
            if driver is None:
                continue  # it was just told that it has left
            driver.turn()
            if member.batch is not None:
                batch, member.batch = member.batch, None
                batch.run()
                driver.flushed(batch)
                driver.turn()
                busy = True
            self._follow(member)
        return busy

    def run(self, seconds: float = 1.0, until: Callable[[], bool] | None = None) -> bool:
        """Let virtual time pass, in steps of 5 ms, or until something holds; whether it does."""
        end = self.now + seconds
        while self.now < end:
            if until is not None and until():
                return True
            for _ in range(100):
                if not self.step():
                    break
            self.now += 0.005
        return until is not None and until()

    # -- what clients do ---------------------------------------------------------------------------

    def driver(self, id_: int) -> Driver:
        driver = self.members[id_].driver
        if driver is None:
            raise ServerStopped
        return driver

    def submit(self, id_: int, command: Command) -> Outcome[Result]:
        outcome: Outcome[Result] = Outcome()
        self.driver(id_).submit(command, outcome)
        return outcome

    def do(self, id_: int, command: Command) -> Result:
        outcome = self.submit(id_, command)
        if not self.run(5.0, outcome.done):
            raise RequestTimedOut
        return outcome.get()

    def read(self, id_: int) -> Outcome[None]:
        outcome: Outcome[None] = Outcome()
        self.driver(id_).read(outcome)
        return outcome

    def value(self, id_: int, key: bytes) -> bytes | None:
        kvs = self.driver(id_).store.range(Range(key)).kvs
        if not kvs:
            return None
        value = kvs[0].value
        if not isinstance(value, CodedValue):
            return value
        outcome: Outcome[dict[CodedValue, bytes]] = Outcome()

        def done(found: dict[CodedValue, bytes] | Exception) -> None:
            if isinstance(found, Exception):
                outcome.set_exception(found)
            else:
                outcome.set_result(found)

        self.driver(id_).load([value], done)
        self.run(6.0, outcome.done)
        return outcome.get()[value]

    # -- members -----------------------------------------------------------------------------------

    def found(self, through: int) -> None:
        """The table is written, as before each change of it."""
        known = self.members[through].known.positions
        self.do(through, MembersFound(tuple([each for each in known if each is not None])))

    def add(self, through: int, *, wants_vote: bool = True) -> int:
        """A new member that begins on an empty disk, and knows what `through` knows."""
        self.found(through)
        self._next_id += 1
        id_ = self._next_id
        urls = (f"p{id_}",)
        is_full = None not in self.driver(through).store.members.members.positions
        self.do(through, MemberJoin(id_, urls, wants_vote) if is_full else MemberAdd(id_, urls))
        self.run(0.1)
        self.members[id_] = Member(self, id_, self.driver(through).store.members.members)
        self.members[id_].generation = self.driver(through).generation
        self.start(id_)
        return id_

    def remove(self, id_: int, through: int) -> None:
        self.found(through)
        self.do(through, MemberLeave(id_))

    def voters(self, through: int) -> list[int]:
        positions = self.driver(through).store.members.members.positions
        return [each.id for each in positions if each is not None]

    def describe(self) -> str:
        """For a failure: what was reported, and how things stand."""
        lines = list(self.reports)
        for member in self.alive():
            driver = self.driver(member.id)
            table = driver.store.members.members
            lines.append(
                f"m{member.id} lane={driver.me}/{driver.quorum.total} gen={driver.generation} "
                f"frontier={driver.frontier} applied={driver.applier.position} "
                f"end={driver.succession.end} closing={driver.succession.is_closing} "
                f"proven={driver.proof.proven} connected={driver.connected:b} "
                f"silent={driver.silence and driver.silence.progress} "
                f"guests={[(k, g.generation, g.frontier) for k, g in driver.guests.known.items()]} "
                f"positions={[e and e.id for e in table.positions]} "
                f"followers={[(f.occupant.id, f.wants_vote, f.leaves) for f in table.followers]} "
                f"leaving={table.leaving} removed={table.removed}"
            )
        return "\n".join(lines)
