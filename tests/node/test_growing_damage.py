"""Disks that are damaged or lost while the number of voters changes."""

import re

import pytest

from racos.core.messages import Ask
from racos.errors import Corrupt
from racos.mvcc.command import Compact, Compare, CompareResult, CompareTarget, DeleteRange, Put, Txn
from racos.node.driver import Driver
from racos.node.fragments.cache import ValueCache
from racos.node.fragments.healer import Healing
from racos.node.growth.recoder import Recoder
from racos.node.integrity.scrubber import Scrubbing
from racos.node.log.catalog import Unreadable
from racos.node.log.cleaner import Space
from racos.storage.segment import segment_name
from tests.node.growing import Growing
from tests.node.test_growing import agreed
from tests.node.test_scrubber import flip_on

LARGE = bytes(range(250)) * 12


@pytest.mark.parametrize("position", [0, 5])
def test_one_that_has_nothing_is_asked_for_history(position):
    """A member that is stuck asks all that it is connected to, whatever they may know."""
    cluster = Growing(3)
    cluster.do(1, Put(b"a", LARGE))
    new = cluster.add(1, wants_vote=False)
    cluster.driver(1).tell(cluster.members[1].peer(new), Ask(position))
    assert cluster.run(5.0, lambda: cluster.driver(new).store.revision == 2)
    assert cluster.value(new, b"a") == LARGE


def test_the_last_voter_gets_a_damaged_descriptor_from_the_one_that_leaves():
    cluster = Growing(2)
    cluster.do(1, Put(b"a", LARGE))
    cluster.run(1.0)
    driver, disk = cluster.driver(1), cluster.members[1].disk
    driver.keeper.scrubber.limits = Scrubbing(0)
    place = driver.catalog.descriptor_place(driver.catalog.held_places()[0][0])
    cluster.remove(2, through=1)
    assert cluster.run(2.0, lambda: driver.succession.is_closing)
    flip_on(disk, segment_name(place.segment), place.offset + 5)
    assert cluster.run(9.0, agreed(cluster, 1)), cluster.describe()
    assert cluster.value(1, b"a") == LARGE


@pytest.mark.slow
def test_a_voter_that_lacks_a_compared_value_takes_the_state_of_a_learner():
    cluster = Growing(3, space=Space(grace_seconds=0.5))
    learner = cluster.add(1, wants_vote=False)
    cluster.run(2.0)
    cluster.crash(3)
    cluster.do(1, Put(b"a", LARGE))
    guard = Compare(CompareResult.GREATER, CompareTarget.VALUE, b"a", b"\x00")
    cluster.do(1, Txn((guard,), (Put(b"a", b"guarded"),), ()))
    cluster.do(1, Put(b"b", b"later"))
    cluster.do(1, Compact(cluster.driver(1).store.revision))
    cluster.run(2.0)
    for driver in map(cluster.driver, (1, 2, learner)):
        driver.keeper.catalog.free(1 << 62)  # as after more log than is kept
        driver.values.cache = ValueCache(0)
    cluster.start(3)
    assert cluster.run(2.0, lambda: cluster.driver(3).applier.waiting > 1)
    for other in (1, 2):
        cluster.split(3, other)
    revision = cluster.driver(1).store.revision
    assert cluster.run(8.0, lambda: cluster.driver(3).store.revision == revision)
    assert any(line.count("state.taken from_lane=3") for line in cluster.reports)


def test_one_that_lost_its_disk_is_silent_until_values_are_coded_anew(monkeypatch):
    """It may have held a fragment of the earlier code, which nobody rebuilds."""

    def failing(*_args, **_more):
        raise Unreadable

    cluster = Growing(3)
    cluster.do(1, Put(b"a", LARGE))
    with monkeypatch.context() as patch:
        patch.setattr(Recoder, "begin", failing)
        assert cluster.run(5.0, agreed(cluster, 1, 2, 3, cluster.add(1), cluster.add(1)))
        cluster.crash(2)
        cluster.wipe(2)
        cluster.start(2)
        cluster.run(12.0)
        told = [line for line in cluster.reports if " m2 vow." in line]
        assert told[-1].endswith("missing=0: until all large values are coded anew")
        assert cluster.driver(2).replica.vow.silent
    assert cluster.run(9.0, lambda: not cluster.driver(2).replica.vow.silent), cluster.describe()
    assert cluster.value(2, b"a") == LARGE


def waited_for(cluster):
    """Keys, as the log shows them."""
    return re.findall(r"recode\.waits .* key='(.*)':", "\n".join(cluster.reports))


def left_alone(cluster):
    """Of three members the first, at the moment at which it alone has a vote."""
    cluster.run(1.0)
    for driver in map(cluster.driver, (1, 2, 3)):
        driver.values.cache = ValueCache(0)
        driver.keeper.scrubber.limits = Scrubbing(0)
    for leaving in (2, 3):
        cluster.remove(leaving, through=1)
    assert cluster.run(5.0, lambda: cluster.driver(1).quorum.total == 1)


def with_much_to_recode():
    cluster = Growing(3)
    for number in range(40):
        cluster.do(1, Put(b"k%d" % number, LARGE))
    cluster.driver(1).healer.limits = Healing(batches=0)  # as one of two it would copy them all
    left_alone(cluster)
    return cluster


def test_a_recoding_that_cannot_go_on_says_so_soon_however_much_is_left():
    cluster = with_much_to_recode()
    recoder = cluster.driver(1).recoder
    cluster.crash(3)
    cluster.run(12.0)
    cluster.start(3)
    assert cluster.run(9.0, lambda before=recoder.recoded: recoder.recoded > before)
    cluster.crash(3)
    cluster.run(12.0)
    assert waited_for(cluster) == [], "restarts do not add up"
    cluster.run(6.0)
    assert waited_for(cluster)
    cluster.start(3)
    assert cluster.run(20.0, agreed(cluster, 1)), cluster.describe()


def test_a_value_that_is_not_as_agreed_on_is_named_at_once(monkeypatch):
    cluster = with_much_to_recode()
    monkeypatch.setattr(Driver, "load", lambda _self, _values, done, **_: done(Corrupt("wrong")))
    cluster.run(0.3)
    assert len(waited_for(cluster)) == 1


def test_a_recoding_names_the_very_keys_that_are_in_its_way():
    """The operator is told to delete them."""
    cluster, keys = Growing(3), (b"a", b"b", b"c", b"d")
    cluster.do(1, Txn((), tuple(Put(key, key + LARGE) for key in keys), ()))
    cluster.run(1.0)
    catalog, disk = cluster.driver(1).catalog, cluster.members[1].disk
    (places,) = catalog.settled(catalog.held_places()[0][0]).fragments.values()
    for place in (places[1], places[3]):
        flip_on(disk, segment_name(place.segment), place.offset)
    left_alone(cluster)
    for lost in (["b"], ["b", "d"]):
        cluster.run(25.0)
        assert waited_for(cluster) == lost
        cluster.do(1, DeleteRange(lost[-1].encode()))
        cluster.do(1, Put(b"any", b"other write"))
        cluster.do(1, Compact(cluster.driver(1).store.revision))
    assert cluster.run(20.0, agreed(cluster, 1)), cluster.describe()
    assert cluster.value(1, b"c") == b"c" + LARGE
