"""The moments between the decision to change the number of voters and the new generation."""

import pytest

from racos.core.config import Config
from racos.errors import NotForLearner
from racos.mvcc.command import LeaseGrant, Put
from racos.mvcc.members.commands import MemberLeave
from tests.node.cluster import Outcome
from tests.node.growing import Growing
from tests.node.test_growing import agreed
from tests.robustness.campaign import amount

LEASE, UNKNOWN_LEASE, TTL = 7, 8, 60
STEPS_MAX = 1000
CHANGES = [(1, 3), (3, 1), (1, 2), (2, 1), (2, 3), (3, 5), (5, 3)]


class Change:
    """Just decided. Before each step the first member, which stays, is given calls of each kind."""

    def __init__(self, before: int, after: int, seed: int = 0) -> None:
        cluster = self.cluster = Growing(before, seed)
        self.puts: list[tuple[Put, Outcome]] = []
        self.reads: list[Outcome] = []
        self.keep_alives: dict[int, list[Outcome]] = {LEASE: [], UNKNOWN_LEASE: []}
        cluster.do(1, LeaseGrant(LEASE, TTL))
        cluster.found(1)
        for _ in range(before, after):
            cluster.add(1)
        for id_ in range(before, after, -1):
            cluster.submit(1, MemberLeave(id_))
        self.is_over = agreed(cluster, *range(1, after + 1))
        while not any(member.driver.succession.end for member in cluster.alive()):
            self.step()

    def step(self) -> None:
        cluster, number = self.cluster, len(self.puts)
        assert number < STEPS_MAX, cluster.describe()
        put = Put(b"k%d" % number, b"%d" % number * (1 if number % 3 else 100))
        self.puts.append((put, cluster.submit(1, put)))
        self.reads.append(cluster.read(1))
        for lease, outcomes in self.keep_alives.items():
            outcomes.append(Outcome())
            cluster.driver(1).leases.keep_alive(lease, outcomes[-1])
        cluster.step()
        cluster.now += 0.005

    def finish(self) -> None:
        cluster = self.cluster
        while not self.is_over():
            self.step()
        cluster.run(0.1)
        last = cluster.alive()[-1].id
        cluster.do(last, Put(b"after", b""))
        for put, outcome in self.puts:
            if outcome.done() and outcome.error is None:
                assert cluster.value(last, put.key) == put.value
        assert cluster.run(
            5.0, lambda: len({each.driver.store.state_digest() for each in cluster.alive()}) == 1
        ), cluster.describe()


@pytest.mark.parametrize(("before", "after"), CHANGES)
def test_calls_that_wait_are_answered_by_the_next_generation(before, after):
    change = Change(before, after)
    change.finish()
    revisions = [outcome.get().revision for _, outcome in change.puts]
    assert sorted(revisions) == list(range(2, 2 + len(revisions)))  # each was applied once
    assert all(read.done() and read.error is None for read in change.reads)
    assert {outcome.get() for outcome in change.keep_alives[LEASE]} == {TTL}
    assert {outcome.get() for outcome in change.keep_alives[UNKNOWN_LEASE]} == {0}


@pytest.mark.slow
@pytest.mark.parametrize("cut", amount(["all"], ["all", "first", "last"]))
@pytest.mark.parametrize(("before", "after"), amount(CHANGES[:5], CHANGES))
def test_the_power_fails_at_each_step(before, after, cut):
    """At some of them the log has the decision, and the index has not."""
    for steps in range(STEPS_MAX):
        change = Change(before, after, seed=steps)
        for _ in range(steps):
            change.step()
        was_over, ids = change.is_over(), [member.id for member in change.cluster.alive()]
        victims = {"all": ids, "first": ids[:1], "last": ids[-1:]}[cut]
        for id_ in victims:
            change.cluster.crash(id_)
        for id_ in victims:
            change.cluster.start(id_)
        change.finish()
        if was_over:
            break


def test_no_lane_is_off_in_the_next_generation():
    """Its lanes are those of other members. The epoch is what clients see as the term."""
    cluster = Growing(5, lane_off_after=0.1)
    cluster.crash(2)
    for number in range(STEPS_MAX):
        cluster.do(1, Put(b"k", b"%d" % number))
        if (before := cluster.driver(1).replica.configs.newest).off:
            break
    assert before.off == 0b10
    for id_ in (2, 5):
        cluster.remove(id_, through=1)
    assert cluster.run(15.0, agreed(cluster, 1, 3, 4)), cluster.describe()
    for id_ in (1, 3, 4):
        driver = cluster.driver(id_)
        first = driver.succession.kept.generations.newest.first
        assert driver.replica.configs.known == (Config(before.epoch + 1, first),)
        cluster.do(id_, Put(b"k", b"after"))


def step_until(cluster, holds):
    """Slower than `Growing.run`, in which a change is over before anybody has fallen behind."""
    end = cluster.now + STEPS_MAX * 0.005
    while not holds():
        assert cluster.now < end, cluster.describe()
        cluster.step()
        cluster.now += 0.005


@pytest.mark.parametrize("misses_the_end", [False, True])
def test_a_member_without_memory_finds_out_anew_how_far_it_may_have_spoken(misses_the_end):
    """Those who told it the first time knew nothing of the next generation."""
    cluster = Growing(5)
    cluster.found(1)
    cluster.run(0.2)
    cluster.crash(2)
    cluster.wipe(2)
    cluster.start(2)
    step_until(cluster, lambda: cluster.driver(2).vow_file.written.upto >= 0)
    if misses_the_end:
        cluster.crash(2)
    for id_ in (5, 4):
        cluster.submit(1, MemberLeave(id_))
    if misses_the_end:
        assert cluster.run(15.0, lambda: cluster.driver(1).generation), cluster.describe()
        cluster.start(2)
    step_until(cluster, lambda: cluster.driver(2).vow_file.written.kept)
    driver = cluster.driver(2)
    assert driver.vow_file.written.upto > driver.succession.kept.generations.newest.first > 0


def test_writes_that_wait_at_a_member_that_leaves_may_be_sent_to_another():
    """After `request timed out` a client would not know whether they were applied."""
    change, puts = Change(2, 1), {}
    while not change.is_over():
        if change.cluster.members[2].driver is not None:
            key = b"left%d" % len(puts)
            puts[key] = change.cluster.submit(2, Put(key, b"x"))
        change.step()
    assert {type(each.error) for each in puts.values() if each.error} == {NotForLearner}
    for key, outcome in puts.items():
        assert change.cluster.value(1, key) == (None if outcome.error else b"x")


@pytest.mark.parametrize(("before", "after"), [(3, 5), (5, 3)])
def test_the_next_generation_knows_the_others_and_waits_for_none_that_is_gone(before, after):
    change = Change(before, after)
    cluster = change.cluster
    cluster.crash(2)
    while not cluster.driver(1).generation:
        change.step()
    assert 3 in {hello.member_id for hello in cluster.driver(1).hellos.values()}
    assert cluster.run(0.05, cluster.submit(1, Put(b"a", b"")).done)


def test_watchers_of_a_member_that_was_not_proven_miss_nothing_of_the_last_generation():
    cluster = Growing(5)
    cluster.found(1)
    cluster.do(1, Put(b"a", b""))
    cluster.run(0.2)
    cluster.crash(3)
    for id_ in (1, 2, 4, 5):
        cluster.driver(id_).proof.comparison._send = lambda *_: None
    cluster.start(3)
    untold = cluster.driver(3).untold
    revision = cluster.do(1, Put(b"b", b"")).revision
    for id_ in (5, 4):
        cluster.submit(1, MemberLeave(id_))
    step_until(cluster, lambda: cluster.driver(3).generation)
    assert cluster.driver(3).untold == untold <= revision
    assert cluster.run(5.0, lambda: cluster.driver(3).untold > revision)
