"""The number of voters changes: 1 to 3 to 5, and back."""

from collections.abc import Callable

import pytest

from racos.errors import NotForLearner, TooManyRequests, Unavailable
from racos.mvcc.command import LeaseGrant, Put, Recode
from racos.mvcc.members.commands import MemberLeave
from racos.mvcc.store import Store
from racos.node.driver import Driver
from racos.node.growth.recoder import SECONDS_MAX, Recoder
from racos.node.log.catalog import Unreadable
from tests.node.cluster import Outcome
from tests.node.growing import Growing


def agreed(cluster: Growing, *ids: int) -> Callable[[], bool]:
    """Whether these have a vote, all of them know it, and nobody else is a member."""

    def holds() -> bool:
        return sorted(each.id for each in cluster.alive()) == sorted(ids) and all(
            sorted(cluster.voters(id_)) == sorted(ids)
            and cluster.driver(id_).votes
            and not cluster.driver(id_).succession.end
            and not cluster.driver(id_).store.members.members.followers
            for id_ in ids
        )

    return holds


def test_one_becomes_three() -> None:
    cluster = Growing()
    cluster.do(1, Put(b"a", b"before"))
    second, third = cluster.add(1), cluster.add(1)
    assert cluster.run(5.0, agreed(cluster, 1, second, third)), cluster.reports
    for id_ in (1, second, third):
        cluster.do(id_, Put(b"b%d" % id_, b"after"))
    cluster.run(0.2)
    for id_ in (1, second, third):
        assert cluster.value(id_, b"a") == b"before"
        assert cluster.value(id_, b"b1") == b"after"
        assert cluster.value(id_, b"b3") == b"after"


def test_the_votes_change_again_without_a_pause() -> None:
    """The member that has just said that values are coded anew is the only one to propose it."""
    cluster = Growing(3)
    cluster.do(1, Put(b"a", b"before"))
    for id_ in (3, 2):
        cluster.remove(id_, through=1)
    assert cluster.run(2.0, agreed(cluster, 1)), cluster.describe()
    assert cluster.run(2.0, agreed(cluster, 1, cluster.add(1), cluster.add(1))), cluster.describe()


def test_a_backup_under_way_ends_with_the_generation() -> None:
    """The next one's store would compact what it needs."""
    cluster = Growing()
    cluster.do(1, Put(b"a", b"before"))
    view = cluster.driver(1).store.view()
    assert cluster.run(5.0, agreed(cluster, 1, cluster.add(1), cluster.add(1))), cluster.reports
    with pytest.raises(Unavailable):
        view.version(b"a", 2)


def test_who_leaves_stays_until_a_new_member_knows_how_far_the_former_one_spoke() -> None:
    cluster = Growing(3)
    cluster.do(1, Put(b"a", b"before"))
    cluster.remove(3, through=1)
    cluster.submit(1, MemberLeave(2))  # two of three would be too few, so there is to be one vote
    fourth = cluster.add(1)  # and now there are to be three again
    assert cluster.run(15.0, agreed(cluster, 1, fourth)), cluster.describe()
    cluster.do(fourth, Put(b"a", b"after"))


@pytest.mark.slow
def test_one_to_five_and_back_under_load() -> None:
    cluster = Growing()
    load = Load(cluster)
    members = [1]
    for wanted in (3, 5):
        while len(members) < wanted:
            members.append(cluster.add(1))
        assert cluster.run(5.0, agreed(cluster, *members)), cluster.describe()
    for wanted in (3, 1):
        while len(members) > wanted:
            load.leave(members[-1])
            cluster.remove(members.pop(), through=members[-1])
        assert cluster.run(5.0, agreed(cluster, *members)), cluster.describe()
    load.check()


class Load:
    """A client of each member that writes one key after the other, and fails at the first error."""

    def __init__(self, cluster: Growing) -> None:
        self.cluster = cluster
        self.written: dict[bytes, bytes] = {}
        self.longest = 0.0
        self._waiting = {}
        self._last = -1.0
        self._left: set[int] = set()
        inner = cluster.step

        def step() -> bool:
            self.go_on()
            return inner()

        cluster.step = step  # type: ignore[method-assign]

    def go_on(self) -> None:
        cluster = self.cluster
        if cluster.now == self._last:
            return
        self._last = cluster.now
        for member in cluster.alive():
            if member.id in self._left:
                continue
            if member.id in self._waiting:
                outcome, key, since = self._waiting[member.id]
                if not outcome.done():
                    continue
                outcome.get()
                self.longest = max(self.longest, cluster.now - since)
                self.written[key] = b"x"
            driver = member.driver
            assert driver is not None
            if driver.me < driver.quorum.total and driver.proof.proven:
                key = b"%d/%d" % (member.id, len(self.written))
                self._waiting[member.id] = (
                    cluster.submit(member.id, Put(key, b"x")),
                    key,
                    cluster.now,
                )
            else:
                self._waiting.pop(member.id, None)

    def leave(self, id_: int) -> None:
        """Clients turn to another member before one is removed."""
        self.cluster.run(1.0, lambda: id_ not in self._waiting or self._waiting[id_][0].done())
        self._left.add(id_)

    def check(self) -> None:
        assert len(self.written) > 400
        for key in self.written:
            assert self.cluster.value(1, key) == b"x"
        print(len(self.written), self.longest)


def test_large_values_are_coded_anew() -> None:
    cluster = Growing()
    large = {b"k%d" % number: bytes([number]) * 3000 for number in range(20)}
    for key, value in large.items():
        cluster.do(1, Put(key, b"x" * 2000))
        cluster.do(1, Put(key, value))
    members = [1]
    for wanted in (3, 5):
        while len(members) < wanted:
            members.append(cluster.add(1))
        assert cluster.run(5.0, agreed(cluster, *members)), cluster.describe()
        assert cluster.run(9.0, recoded(cluster)), cluster.describe()
    for id_ in members[3:]:
        cluster.crash(id_)
    for id_ in members[:3]:
        for key, value in large.items():
            assert cluster.value(id_, key) == value
    for id_ in members[3:]:
        cluster.start(id_)
    cluster.run(1.0)
    for wanted in (3, 1):
        while len(members) > wanted:
            cluster.remove(members.pop(), through=members[-1])
        assert cluster.run(9.0, agreed(cluster, *members)), cluster.describe()
    assert not cluster.driver(1).catalog.has_older_codes
    for key, value in large.items():
        assert cluster.value(1, key) == value


@pytest.mark.parametrize("lease", [7, 8], ids=["granted", "unknown"])
def test_a_member_without_a_vote_refuses_a_keep_alive_at_once(lease: int) -> None:
    """Its client then asks another one, before the lease is over."""
    cluster = Growing()
    cluster.do(1, LeaseGrant(7, 60))
    learner = cluster.add(1, wants_vote=False)
    assert cluster.run(5.0, lambda: 7 in cluster.driver(learner).store.leases)
    outcome: Outcome[int] = Outcome()
    cluster.driver(learner).leases.keep_alive(lease, outcome)
    assert cluster.run(0.1, outcome.done)
    assert isinstance(outcome.error, NotForLearner)


def test_a_member_without_a_vote_knows_when_all_is_coded_anew(monkeypatch) -> None:
    """Until then it ticks often, and remembers where the values of long pasts are."""
    cluster, told = Growing(), set()
    monkeypatch.setattr(Store, "recoded_all", lambda store: told.add(id(store)))
    for number in range(40):
        cluster.do(1, Put(b"k", b"%0100d" % number))
    learner = cluster.add(1, wants_vote=False)
    cluster.add(1)
    cluster.add(1)
    assert cluster.run(5.0, lambda: not cluster.driver(learner).recoder.is_done)
    assert cluster.run(3.0, lambda: cluster.driver(learner).recoder.is_done)
    assert recoded(cluster)()
    assert id(cluster.driver(learner).store) in told


def test_values_that_came_one_by_one_are_coded_anew_several_at_a_time() -> None:
    """Each is a batch. One for each tick would take hours for a million."""
    cluster = Growing()
    for number in range(300):
        cluster.do(1, Put(b"k%d" % number, b"x" * 100))
    assert cluster.run(5.0, agreed(cluster, 1, cluster.add(1), cluster.add(1))), cluster.describe()
    assert not recoded(cluster)()
    assert cluster.run(0.2, recoded(cluster))
    assert sum(cluster.driver(each.id).recoder.recoded for each in cluster.alive()) == 300


def test_what_has_failed_is_tried_again_though_another_member_does_not_get_on(monkeypatch) -> None:
    cluster, begin, tried = Growing(), Recoder.begin, set()
    for number in range(30):
        cluster.do(1, Put(b"k%d" % number, b"x" * 100))
    last = max(position for position, _, _ in cluster.driver(1).catalog.held_places())

    def failing(recoder, position, now, **more):
        if position == last or (recoder, position) not in tried:
            tried.add((recoder, position))
            raise Unreadable
        return begin(recoder, position, now, **more)

    monkeypatch.setattr(Recoder, "begin", failing)
    assert cluster.run(5.0, agreed(cluster, 1, cluster.add(1), cluster.add(1))), cluster.describe()
    assert cluster.run(3.0, lambda: cluster.driver(1).catalog.older_codes(-1, 30) == [last])


@pytest.mark.parametrize(("is_refused", "seconds"), [(True, 3.0), (False, SECONDS_MAX + 3.0)])
def test_a_batch_whose_command_is_refused_or_never_answered_is_tried_again(
    monkeypatch, is_refused, seconds
):
    cluster, submit, lost = Growing(), Driver.submit, []
    cluster.do(1, Put(b"k", b"x" * 100))

    def losing(driver, command, reply):
        if lost or not isinstance(command, Recode):
            return submit(driver, command, reply)
        lost.append(command)
        return reply.set_exception(TooManyRequests()) if is_refused else None

    monkeypatch.setattr(Driver, "submit", losing)
    assert cluster.run(5.0, agreed(cluster, 1, cluster.add(1), cluster.add(1))), cluster.describe()
    assert cluster.run(seconds, recoded(cluster)), cluster.describe()
    assert lost
    assert cluster.value(3, b"k") == b"x" * 100


@pytest.mark.parametrize(
    ("count", "size", "step_seconds", "most"),
    [
        (90, 100, lambda under_way: 0.01 * max(1, under_way), 2),
        (150, 100, lambda _: 0.01, 16),
        (36, 600_000, lambda _: 0.001, 2),
    ],
    ids=["each slows the others", "far members", "large"],
)
def test_as_many_are_coded_anew_at_a_time_as_slow_nothing_down(count, size, step_seconds, most):
    cluster = Growing()
    for number in range(count):
        cluster.do(1, Put(b"k%d" % number, b"x" * size))
    assert cluster.run(5.0, agreed(cluster, 1, cluster.add(1), cluster.add(1))), cluster.describe()
    under_way = []
    while not recoded(cluster)() and len(under_way) < 5000:
        cluster.step()
        under_way.append(len(cluster.driver(1).recoder._under_way))
        cluster.now += step_seconds(under_way[-1])
    assert recoded(cluster)()
    busy = [each for each in under_way if each]
    assert max(busy[len(busy) // 2 :]) == most


def test_a_value_has_more_fragments_than_there_are_voters_now() -> None:
    """Those that stay hold the last ones."""
    cluster = Growing(5)
    for number in range(5):
        cluster.do(1 + number, Put(b"k%d" % number, bytes([number]) * 3000))
    for leaving in (1, 2):
        cluster.remove(leaving, through=5)
    assert cluster.run(9.0, agreed(cluster, 3, 4, 5)), cluster.describe()
    for id_ in (3, 4, 5):
        for number in range(5):
            assert cluster.value(id_, b"k%d" % number) == bytes([number]) * 3000


def recoded(cluster: Growing) -> Callable[[], bool]:
    """Whether no value is left that is coded for another number of members."""
    return lambda: all(
        not cluster.driver(each.id).catalog.has_older_codes for each in cluster.alive()
    )


def test_a_state_between_two_generations_is_compared_with_none() -> None:
    """Others may have applied as much, and not begun the next one: they have other members."""
    cluster = Growing()
    cluster.do(1, Put(b"a", b"b"))
    for _ in range(2):
        cluster.add(1)
    driver = cluster.driver(1)
    cluster.run(5.0, lambda: driver.succession.is_closing)
    assert driver.succession.is_closing
    known = list(driver.applier.notes)
    for _ in range(5):
        cluster.now += 0.1
        driver.turn()
    assert list(driver.applier.notes) == known


def test_what_another_member_has_said_gives_nobody_a_vote() -> None:
    """Peers and the table are numbered anew one after the other when a learner is removed."""
    cluster = Growing()
    first, second = cluster.add(1, wants_vote=False), cluster.add(1, wants_vote=False)
    driver = cluster.driver(1)
    assert cluster.run(2.0, lambda: set(driver.planner.ready()) == {first, second})
    driver.hellos[2] = driver.hellos[1]
    assert set(driver.planner.ready()) == {first}


def test_nothing_is_under_way_when_a_change_has_settled() -> None:
    """Whoever has asked for it waits for that."""
    cluster = Growing()
    assert cluster.run(5.0, agreed(cluster, 1, cluster.add(1), cluster.add(1))), cluster.reports
    cluster.run(1.0)
    assert [cluster.driver(each.id).planner.is_due for each in cluster.alive()] == [False] * 3
