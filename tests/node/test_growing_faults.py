"""Members come, go, crash and lose touch while the number of voters changes; all by a seed.

At the end everyone has the same state, with every write that was acknowledged, and no read was
older than what had been acknowledged before it. RACOS_GROWING_SEEDS=100-200 runs those seeds.
"""

import os
import random
from collections.abc import Callable
from contextlib import suppress

import pytest

from racos.errors import Unavailable
from racos.mvcc.command import Put, Range
from racos.mvcc.members.errors import MemberError
from racos.mvcc.members.regrouping import VOTERS_MAX
from tests.node.cluster import Outcome
from tests.node.growing import Growing

_SEEDS = os.environ.get("RACOS_GROWING_SEEDS", "0-6").split("-")


class Schedule:
    def __init__(self, seed: int) -> None:
        self.source = random.Random(f"growing {seed}")
        self.cluster = Growing(self.source.choice((1, 1, 3)), seed)
        self.acknowledged: dict[bytes, bytes] = {}
        self.writes: dict[int, tuple[Outcome, bytes]] = {}
        self.reads: list[tuple[int, Outcome, int]] = []
        self.count = 0

    def run(self, steps: int) -> None:
        actions = (
            (self.add, 3),
            (self.remove, 2),
            (self.crash, 3),
            (self.lose_disk, 1),
            (self.restart, 6),
            (self.split, 2),
            (self.heal, 3),
        )
        for _ in range(steps):
            action = self.source.choices([a for a, _ in actions], [w for _, w in actions])[0]
            action()
            for _ in range(self.source.randrange(1, 60)):
                self.load()
                self.cluster.run(0.005)

    def load(self) -> None:
        cluster = self.cluster
        for member in cluster.alive():
            driver = cluster.driver(member.id)
            waiting = self.writes.get(member.id)
            if waiting is not None and waiting[0].done():
                outcome, key = self.writes.pop(member.id)
                if outcome.error is None:
                    self.acknowledged[key] = self.value_of(key)
            if driver.me < driver.quorum.total and member.id not in self.writes:
                self.count += 1
                key = b"k%d" % self.count
                value = self.value_of(key)
                self.writes[member.id] = cluster.submit(member.id, Put(key, value)), key
            if self.source.random() < 0.2:
                self.reads.append((member.id, cluster.read(member.id), len(self.acknowledged)))
        for read in self.reads[:]:
            id_, outcome, seen = read
            if outcome.done():
                self.reads.remove(read)
                if outcome.error is None and cluster.members[id_].driver is not None:
                    self.check(id_, seen)

    def value_of(self, key: bytes) -> bytes:
        """Every fifth is large."""
        return key * 100 if key.endswith((b"0", b"5")) else key

    def check(self, id_: int, seen: int) -> None:
        """The newest of what was acknowledged before a read began."""
        for key in list(self.acknowledged)[max(0, seen - 5) : seen]:
            found = self.cluster.driver(id_).store.range(Range(key)).kvs
            assert found, f"m{id_} reads without {key!r}"

    # -- what happens ------------------------------------------------------------------------------

    @property
    def voters(self) -> list[int]:
        """As the newest table that anybody has says."""
        tables = [member.known for member in self.cluster.members.values()]
        newest = max(tables, key=lambda table: table.changes)
        return [each.id for each in newest.positions if each is not None]

    def spare(self) -> int:
        """How many voters more may be gone."""
        voters = self.voters
        alive = [id_ for id_ in voters if self.cluster.members[id_].driver is not None]
        return len(alive) - len(voters) // 2 - 1

    def somebody(self) -> int | None:
        ready = [m.id for m in self.cluster.alive() if m.id in self.voters]
        return self.source.choice(ready) if ready else None

    def add(self) -> None:
        through = self.somebody()
        if through is not None and len(self.cluster.members) < VOTERS_MAX:
            self.attempt(lambda: self.cluster.add(through))

    def remove(self) -> None:
        through = self.somebody()
        voters = [id_ for id_ in self.voters if id_ != through]
        if through is not None and voters:
            leaving = self.source.choice(voters)
            if self.may_leave(leaving, through):
                self.attempt(lambda: self.cluster.remove(leaving, through))

    def may_leave(self, id_: int, through: int) -> bool:
        """As the API asks before it removes a member: enough others answer."""
        driver = self.cluster.driver(through)
        peer = self.cluster.members[through].peer(id_)
        live = driver.live(self.cluster.now) & ~(0 if peer is None else 1 << peer)
        return live.bit_count() >= driver.quorum.answers or driver.quorum.total == 1

    def attempt(self, change: Callable[[], object]) -> None:
        with suppress(Unavailable, MemberError):  # refused, or not in time
            change()

    def crash(self) -> None:
        cluster = self.cluster
        alive = [member.id for member in cluster.alive()]
        if not alive:
            return
        id_ = self.source.choice(alive)
        if id_ not in self.voters or self.spare() > 0 or self.source.random() < 0.3:
            cluster.crash(id_)
            self.forget(id_)

    def forget(self, id_: int) -> None:
        """Who waited there is told nothing."""
        self.writes.pop(id_, None)
        self.reads = [read for read in self.reads if read[0] != id_]

    def lose_disk(self) -> None:
        """A member begins on an empty disk, and somebody tells it who it is: maybe one that is
        behind. It counts as gone until it takes part again."""
        cluster = self.cluster
        alive = [member.id for member in cluster.alive()]
        silent = [id_ for id_ in self.voters if id_ in alive and not self.speaks(id_)]
        voters = [id_ for id_ in self.voters if id_ not in silent]
        if len(self.voters) < 3 or self.spare() - len(silent) <= 0 or self.is_coding():
            return
        id_ = self.source.choice(voters)
        others = [m for m in cluster.alive() if m.id != id_ and m.peer(id_) is not None]
        if cluster.members[id_].driver is None or not others:
            return
        cluster.crash(id_)
        cluster.wipe(id_)
        self.forget(id_)
        told = self.source.choice(others)
        cluster.members[id_].known = told.known
        cluster.members[id_].generation = cluster.driver(told.id).generation
        cluster.start(id_)

    def is_coding(self) -> bool:
        """Whether values are only as safe as before the last change."""
        return any(
            member.known.recoding or not self.cluster.driver(member.id).recoder.is_done
            for member in self.cluster.alive()
        )

    def speaks(self, id_: int) -> bool:
        """On an empty disk it has no vote before it has taken the state, and then it is silent."""
        driver = self.cluster.driver(id_)
        return driver.votes and (driver.silence is None or driver.silence.progress is None)

    def restart(self) -> None:
        for member in list(self.cluster.members.values()):
            if member.driver is None and not self.is_removed(member.id):
                self.cluster.start(member.id)

    def is_removed(self, id_: int) -> bool:
        return any(id_ in member.known.removed for member in self.cluster.members.values())

    def split(self) -> None:
        alive = [member.id for member in self.cluster.alive()]
        if len(alive) > 1:
            self.cluster.split(*self.source.sample(alive, 2))

    def heal(self) -> None:
        self.cluster.heal()

    # -- the end -----------------------------------------------------------------------------------

    def settle(self) -> None:
        cluster = self.cluster
        cluster.heal()
        self.restart()
        cluster.run(3.0)
        self.restart()
        cluster.run(30.0, self.is_settled)
        assert self.is_settled(), cluster.describe()
        self.load()
        for member in cluster.alive():
            for key, value in self.acknowledged.items():
                if member.driver is None:  # a removal that had waited was carried out meanwhile
                    break
                assert cluster.value(member.id, key) == value, f"m{member.id} lacks {key!r}"
        wrong = [each for each in cluster.reports if "state.differs" in each or "add up" in each]
        assert not wrong, wrong

    def is_settled(self) -> bool:
        cluster = self.cluster
        if any(
            not write[0].done() for id_, write in self.writes.items() if cluster.members[id_].driver
        ):
            return False
        digests = set()
        for member in cluster.alive():
            driver = cluster.driver(member.id)
            silent = driver.silence is not None and driver.silence.progress is not None
            is_old = not driver.recoder.is_done and driver.me < driver.quorum.total
            if driver.succession.end or not driver.proof.proven or silent or is_old:
                return False
            digests.add((driver.generation, driver.store.state_digest()))
        return len(digests) == 1


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(int(_SEEDS[0]), int(_SEEDS[-1])))
def test_nothing_is_lost_and_everyone_agrees(seed: int) -> None:
    schedule = Schedule(seed)
    schedule.run(25)
    schedule.settle()
    changes = sum("regroup" in report for report in schedule.cluster.reports)
    print(f"seed {seed}: {len(schedule.acknowledged)} writes, {changes} reports of changes")
