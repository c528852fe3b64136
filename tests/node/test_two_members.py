"""Two members are two copies, however the cluster came to have two."""

import pytest

from racos.core.messages import Beat
from racos.core.quorum import Quorum
from racos.mvcc.command import Put, Range
from racos.mvcc.members.commands import MemberAdd, MemberJoin, MemberLeave, MembersFound
from racos.node.growth.planner import THIRD_SECONDS, VACANCY_SECONDS
from racos.node.log.catalog import NAMED_AT_ONCE, Catalog
from tests.node.growing import Growing
from tests.node.test_growing import agreed


def fill(cluster, count, through=1, prefix=b"old"):
    values = {b"%b/%d" % (prefix, number): b"%d" % number * 100 for number in range(count)}
    for key, value in values.items():
        cluster.do(through, Put(key, value))
    return values


def held(cluster, id_, keys):
    """The numbers of fragments that this member's log has of their values."""
    driver = cluster.driver(id_)
    values = [driver.store.range(Range(key)).kvs[0].value for key in keys]
    positions = [driver.catalog.generations.position(each.round, each.lane) for each in values]
    return {driver.catalog.held(position).bit_count() for position in positions}


def are_copies(cluster, *ids):
    def holds():
        drivers = [cluster.driver(id_) for id_ in ids]
        return agreed(cluster, *ids)() and not any(each.copies.is_lacking for each in drivers)

    return holds


def founded(count):
    cluster = Growing(2)
    cluster.found(1)
    values = fill(cluster, count)
    cluster.run(0.1)
    return cluster, values


def grown(count):
    cluster = Growing(1)
    values = fill(cluster, count)
    cluster.add(1)
    return cluster, values


def shrunk(count):
    cluster = Growing(3)
    cluster.run(1.0)  # all are there: nothing is written wide
    values = fill(cluster, count)
    cluster.remove(3, 1)
    cluster.run(0.2)
    return cluster, values


@pytest.mark.parametrize("made", [founded, grown, shrunk])
def test_each_has_every_value_whole(made):
    cluster, values = made(NAMED_AT_ONCE + 20)
    assert cluster.run(5.0, are_copies(cluster, 1, 2)), cluster.describe()
    assert held(cluster, 1, values) == held(cluster, 2, values) == {2}
    values |= fill(cluster, 5, 2, b"new")
    cluster.run(2.0)  # nothing is pruned
    assert held(cluster, 1, values) == held(cluster, 2, values) == {2}
    cluster.crash(1)
    assert {key: cluster.value(2, key) for key in values} == values


@pytest.mark.parametrize("made", [founded, grown, shrunk])
@pytest.mark.parametrize("apart", [0.0, 1.0])
def test_a_write_is_answered_only_when_both_have_it(made, apart):
    cluster, _ = made(1)
    assert cluster.run(5.0, are_copies(cluster, 1, 2))
    outcome = cluster.submit(1, Put(b"a", b"x" * 5000))
    if apart:
        cluster.split(1, 2)
        assert not cluster.run(apart, outcome.done)
        cluster.heal()
    while not outcome.done():
        cluster.now += 0 if cluster.step() else 0.005
    assert outcome.error is None
    value = cluster.driver(1).store.range(Range(b"a")).kvs[0].value
    catalog = cluster.driver(2).catalog
    assert catalog.held(catalog.generations.position(value.round, value.lane)).bit_count() == 2


def test_what_was_written_just_before_the_third_left_is_copied_too(monkeypatch):
    cluster = Growing(3)
    cluster.run(1.0)
    # The index does not name it yet when the copying begins.
    monkeypatch.setattr(Catalog, "settle", lambda *_: None)
    values = fill(cluster, 3)
    cluster.remove(3, 1)
    cluster.run(1.0)
    assert held(cluster, 1, values) == held(cluster, 2, values) == {2}


def test_no_copy_is_dropped_on_the_word_of_the_member_that_has_left():
    cluster, values = shrunk(5)
    assert cluster.run(5.0, are_copies(cluster, 1, 2))
    driver = cluster.driver(1)
    driver.on_messages(2, [Beat(0, driver.frontier, driver.frontier, 0, back=False)])
    cluster.run(1.0)
    assert held(cluster, 1, values) == {2}


@pytest.mark.parametrize("is_replaced", [False, True])
def test_a_founder_is_forgotten_by_one_that_applies_all_changes_at_once(is_replaced):
    """The first change writes the table: there is none to compare the new one with."""
    cluster = Growing(3)
    fill(cluster, 3)
    cluster.run(1.0)
    founders = MembersFound(cluster.members[1].known.positions)
    for change in (founders, MemberLeave(3), *[MemberAdd(4, ("p4",))] * is_replaced):
        outcome = cluster.submit(1, change)
    assert cluster.run(1.0, outcome.done)
    cluster.run(0.2)
    for id_ in (1, 2):
        driver = cluster.driver(id_)
        assert (list(driver.hellos), driver.replica.peers.wholes[2]) == ([2 - id_], 0)


def test_a_copy_is_incomplete_again_until_a_damaged_part_is_healed():
    cluster, values = founded(1)
    assert cluster.run(5.0, are_copies(cluster, 1, 2))
    for id_ in (1, 2):
        cluster.crash(id_)
    cluster.start(1)  # nothing is in its memory now
    driver = cluster.driver(1)
    assert cluster.run(1.0, lambda: not driver.copies.is_lacking)
    value = driver.store.range(Range(b"old/0")).kvs[0].value
    driver.catalog.drop_fragment(driver.catalog.generations.position(value.round, value.lane), 1)
    assert cluster.run(1.0, lambda: driver.copies.is_lacking)
    cluster.start(2)
    assert cluster.run(8.0, are_copies(cluster, 1, 2))
    assert held(cluster, 1, values) == {2}


def test_halves_that_an_earlier_version_wrote_are_made_whole(monkeypatch):
    new = Quorum.__init__

    def earlier(self, *constants):
        new(self, *constants)
        self.losses = self.faults

    with monkeypatch.context() as patch:
        patch.setattr(Quorum, "__init__", earlier)
        patch.setattr("racos.node.fragments.copies.Copies.tick", lambda _self: None)
        cluster, values = founded(5)
        cluster.run(0.5)
        assert held(cluster, 1, values) == held(cluster, 2, values) == {1}
    for id_ in (1, 2):
        cluster.crash(id_)
        cluster.start(id_)
        assert cluster.driver(id_).copies.is_lacking
        values |= fill(cluster, 1, 3 - id_, b"%d" % id_)
    assert cluster.run(5.0, are_copies(cluster, 1, 2))
    assert held(cluster, 1, values) == held(cluster, 2, values) == {2}


def test_no_copies_are_made_that_would_leave_no_room():
    cluster = Growing(3)
    cluster.run(1.0)
    values = {b"a": b"x" * 5000}
    cluster.do(1, Put(b"a", values[b"a"]))
    cluster.spare_bytes = 1000
    cluster.remove(3, 1)
    assert not cluster.run(2.0, lambda: held(cluster, 1, values) != {1})
    assert cluster.driver(1).copies.is_lacking
    assert sum("m1 copies.no_room" in line for line in cluster.reports) == 1
    cluster.spare_bytes = 5000
    assert cluster.run(1.0, are_copies(cluster, 1, 2))
    assert held(cluster, 1, values) == {2}


@pytest.mark.parametrize("made", [founded, grown, shrunk])
@pytest.mark.parametrize("seconds", [0.0, 2.0])
def test_with_a_third_member_each_has_its_own_part_again(made, seconds):
    cluster, values = made(50)
    cluster.run(seconds)
    third = cluster.add(1)
    assert cluster.run(10.0, agreed(cluster, 1, 2, third)), cluster.describe()
    cluster.run(3.0)
    healed = cluster.driver(1).healer.statistics().healed
    values |= fill(cluster, 3, 2, b"new")
    cluster.run(1.0)
    assert cluster.driver(1).healer.statistics().healed == healed
    assert [held(cluster, id_, values) for id_ in (1, 2, third)] == [{1}] * 3
    assert not any(each.driver.healer.holdings.missing for each in cluster.alive())
    cluster.crash(1)
    assert {key: cluster.value(2, key) for key in values} == values


@pytest.mark.parametrize("made", [founded, grown])
@pytest.mark.parametrize("stays", [1, 2])
def test_either_can_leave(made, stays):
    cluster, values = made(5)
    assert cluster.run(5.0, are_copies(cluster, 1, 2))
    cluster.remove(3 - stays, 1)
    assert cluster.run(5.0, agreed(cluster, stays)), cluster.describe()
    values |= fill(cluster, 1, stays, b"new")
    assert {key: cluster.value(stays, key) for key in values} == values


@pytest.mark.parametrize("earlier", [2, 3])
def test_there_is_one_vote_as_long_as_a_member_would_not_count_two(earlier):
    cluster = Growing(1)
    cluster.without_pairs.add(earlier)
    learner = cluster.add(1, wants_vote=False)
    second = cluster.add(1)
    cluster.run(2.0)
    assert cluster.voters(1) == [1]
    cluster.without_pairs.clear()
    cluster.crash(earlier)
    cluster.start(earlier)
    assert cluster.run(3.0, lambda: cluster.voters(learner) == [1, second]), cluster.describe()


@pytest.mark.parametrize("crashed", [1, 2])
def test_a_crash_before_the_second_vote_is_used_changes_nothing(crashed):
    cluster = Growing(1)
    values = fill(cluster, 3)
    cluster.add(1)
    while not cluster.driver(crashed).succession.end:
        cluster.now += 0 if cluster.step() else 0.005
    cluster.crash(crashed)
    cluster.start(crashed)
    assert cluster.run(5.0, are_copies(cluster, 1, 2)), cluster.describe()
    assert held(cluster, 2, values) == {2}


@pytest.mark.parametrize("made", [founded, grown])
def test_one_that_has_lost_its_disk_stays_silent_and_says_why(made):
    cluster, _ = made(1)
    assert cluster.run(5.0, are_copies(cluster, 1, 2))
    cluster.crash(2)
    cluster.wipe(2)
    cluster.members[2].joins = False  # it is started as ever
    cluster.start(2)
    cluster.run(7.0)
    assert cluster.driver(2).silence.progress is not None
    assert "docs/lost-quorum.md" in cluster.reports[-1]


def test_two_that_are_added_together_get_their_votes_together():
    cluster = Growing(1)
    cluster.add(1)
    cluster.crash(cluster.add(1))
    cluster.run(1.0)
    cluster.start(3)
    assert cluster.run(3.0, agreed(cluster, 1, 2, 3)), cluster.describe()
    assert cluster.driver(1).generation == 1


def test_a_third_that_never_begins_is_not_waited_for_long():
    cluster = Growing(1)
    cluster.found(1)
    cluster.do(1, MemberJoin(9, ("p9",), wants_vote=True))
    cluster.add(1)
    assert cluster.run(THIRD_SECONDS + 2.0, lambda: cluster.voters(1) == [1, 2])


@pytest.mark.parametrize("is_earlier", [False, True])
def test_a_learner_changes_nothing_about_two_votes(is_earlier):
    cluster, _ = founded(1)
    cluster.without_pairs = {3} if is_earlier else set()
    cluster.add(1, wants_vote=False)
    cluster.run(3.0)
    assert cluster.driver(1).generation == 0


def test_three_that_are_left_of_four_go_on_without_one_of_them():
    cluster = Growing(4)
    values = fill(cluster, 5)
    cluster.remove(4, 1)
    assert not cluster.run(VACANCY_SECONDS - 1, lambda: cluster.driver(1).generation > 0)
    assert cluster.run(5.0, lambda: cluster.driver(1).quorum.total == 3)
    assert cluster.run(5.0, lambda: not cluster.driver(1).store.members.members.recoding)
    cluster.crash(3)
    values |= fill(cluster, 1, 2, b"new")
    assert {key: cluster.value(2, key) for key in values} == values
