"""A defragmentation gives back the space of batches of which few values are needed."""

import pytest

from racos.mvcc.command import Compact, DeleteRange, Put, Range
from racos.node.fragments.healer import Healing
from racos.node.log import catalog
from racos.node.log.cleaner import Space
from racos.storage.segment import segment_name
from tests.node.batches import put_together, say, stored, without_caches
from tests.node.cluster import Cluster
from tests.node.growing import Growing
from tests.node.test_growing import agreed
from tests.node.test_scrubber import flip

SIZE = 2000
FRAGMENT = SIZE // 2


def sparse(left=(2, 2, 2), data=2, **options):
    """Batches of 20 values, of which so many stay; and those."""
    cluster = Cluster(3, 1, data, space=Space(grace_seconds=0.1), segment_bytes=16384, **options)
    cluster.run(0.1)
    values = {}
    for number, count in enumerate(left):
        batch = put_together(cluster, 20, b"%d" % number, SIZE)
        cluster.do(0, DeleteRange(b"%d%03d" % (number, count), b"%d" % (number + 1)))
        values.update(list(batch.items())[:count])
    compact(cluster)
    return cluster, values


def compact(cluster):
    cluster.do(0, Compact(cluster.do(0, Put(b"~")).revision))


def defragment(cluster, *lanes):
    for lane in lanes:
        cluster.driver(lane).repacker.ask()
    cluster.run(1.0)
    return [line for line in cluster.reports if line.startswith("defrag.")]


def held(cluster):
    """How many values each member's log needs, descriptors aside."""
    return {len(cluster.driver(lane).catalog.held_places()) for lane in cluster.alive()}


def test_space_comes_back_on_all_members_and_nothing_else_changes(monkeypatch):
    monkeypatch.setattr(catalog, "NAMED_AT_ONCE", 2)
    cluster, values = sparse()
    before = [kv._replace(value=b"") for kv in stored(cluster)]
    revision = cluster.driver(0).store.revision
    assert held(cluster) == {60}
    assert defragment(cluster, 1) == ["defrag.done batches=3 failed=0"]
    assert held(cluster) == {6}
    cluster.run(2.0)
    assert cluster.driver(1).rests
    assert cluster.driver(0).log.size_bytes < 20 * FRAGMENT
    for lane in range(3):
        cluster.crash(lane)
    for lane in (0, 2):
        cluster.start(lane)
    cluster.run(0.2)
    assert {key: cluster.value(2, key) for key in values} == values
    assert [kv._replace(value=b"") for kv in stored(cluster)] == before
    assert cluster.driver(0).store.revision == revision


def test_batches_of_which_most_is_needed_stay():
    cluster, _ = sparse((14, 16, 20))
    assert defragment(cluster, 0) == ["defrag.done batches=1 failed=0"]
    assert held(cluster) == {14 + 20 + 20}
    assert defragment(cluster, 0)[1:] == ["defrag.done batches=0 failed=0"]


def test_past_versions_are_moved_too():
    cluster, values = sparse((2,))
    revision = cluster.do(0, Put(b"0000", b"new")).revision
    defragment(cluster, 0)
    assert held(cluster) == {2}
    without_caches(cluster)
    (kv,) = cluster.driver(1).store.range(Range(b"0000", revision=revision - 1)).kvs
    outcomes = []
    cluster.driver(1).load([kv.value], outcomes.append)
    cluster.run(0.1)
    assert outcomes == [{kv.value: values[b"0000"]}]


def test_members_that_are_all_asked_move_each_value_once():
    cluster, _ = sparse()
    told = defragment(cluster, 2, 1, 0)
    assert sum(line.startswith("defrag.done") for line in told) == 3
    assert [cluster.driver(lane).recoder.recoded for lane in range(3)] == [3, 0, 0]


def away(cluster, on):
    (cluster.crash if on else cluster.start)(2)


def earlier(cluster, on):
    say(cluster, 2, runs=not on)


def full_here(cluster, on):
    cluster.driver(0).keeper.may_hold = not on


def full_there(cluster, on):
    cluster.driver(2).keeper.may_hold = not on


@pytest.mark.parametrize(
    ("switch", "why"),
    [
        (away, "a member is away"),
        (earlier, "a member has an earlier version"),
        (full_here, "a member's disk is nearly full"),
        (full_there, "a member's disk is nearly full"),
    ],
)
def test_it_says_once_what_it_waits_for_and_goes_on_afterwards(switch, why):
    cluster, _ = sparse()
    switch(cluster, True)
    assert defragment(cluster, 0) == [f"defrag.waits: {why}"]
    assert held(cluster) == {60}
    assert cluster.driver(0).rests
    switch(cluster, False)
    cluster.run(1.0)
    assert held(cluster) == {6}


def test_it_waits_for_a_compaction_that_it_hears_of_a_moment_later():
    cluster, _ = sparse((20,))
    view = cluster.driver(0).store.view()  # nothing is dropped meanwhile
    cluster.do(0, DeleteRange(b"0001", b"1"))
    cluster.driver(0).repacker.ask()
    compact(cluster)
    assert defragment(cluster) == ["defrag.waits: a compaction is under way"]
    view.close()
    defragment(cluster)
    assert held(cluster) == {1}


def test_what_is_written_during_a_pass_is_left_to_the_next_one(monkeypatch):
    monkeypatch.setattr(catalog, "NAMED_AT_ONCE", 1)
    cluster, _ = sparse()
    cluster.driver(0).repacker.ask()
    cluster.run(1.0, lambda: cluster.driver(0).recoder.recoded)
    full_here(cluster, True)
    put_together(cluster, 20, b"x", SIZE)
    cluster.do(0, DeleteRange(b"x001", b"y"))
    compact(cluster)
    full_here(cluster, False)
    defragment(cluster)
    assert held(cluster) == {6 + 20}


@pytest.mark.slow
def test_a_batch_that_cannot_be_read_stays_and_is_counted(monkeypatch):
    monkeypatch.setattr("racos.node.growth.recoder.FAILING_SECONDS", 0)
    cluster, _ = sparse()
    without_caches(cluster)
    for lane in (1, 2):
        found = cluster.driver(lane).catalog
        found.prune(found.held_places()[0][0], keep=0)
    defragment(cluster, 0)
    cluster.run(5.0)
    assert defragment(cluster) == ["defrag.done batches=2 failed=1"]
    assert len(cluster.driver(0).catalog.held_places()) == 20 + 4
    assert not any("recode.waits" in line for line in cluster.reports)


def test_the_queue_engine_keeps_its_log_and_moves_nothing():
    cluster, _ = sparse((2,), data=1, engine="queue")
    assert defragment(cluster, 0) == []


def test_the_rate_of_healing_is_kept():
    cluster, _ = sparse()
    cluster.crash(0)
    cluster.options = cluster.options._replace(healing=Healing(bytes_per_second=SIZE))
    recoder = cluster.start(0).recoder
    assert defragment(cluster, 0) == []
    assert recoder.recoded == 1


def test_a_member_that_was_removed_is_not_waited_for():
    cluster, _ = sparse()
    cluster.remove(2, through=0)
    assert defragment(cluster, 0) == ["defrag.done batches=3 failed=0"]


def test_a_member_without_a_vote_has_nothing_to_move():
    cluster = Growing(3)
    fourth = cluster.add(1)
    cluster.run(1.0)
    cluster.driver(fourth).repacker.ask()
    assert not cluster.driver(fourth).repacker.is_asked


def test_values_are_coded_for_a_new_number_of_members_first():
    cluster = Growing()
    cluster.do(1, Put(b"a", bytes(SIZE)))
    cluster.options = cluster.options._replace(healing=Healing(bytes_per_second=0))
    assert cluster.run(5.0, agreed(cluster, 1, cluster.add(1), cluster.add(1)))
    defragment(cluster, 1)
    assert any("defrag.waits: the votes are changing" in line for line in cluster.reports)


def test_a_batch_whose_descriptor_is_damaged_counts_as_failed_and_is_moved_next_time():
    cluster, _ = sparse()
    found = cluster.driver(0).catalog
    place = found.descriptor_place(found.held_places()[0][0])
    flip(cluster, 0, segment_name(place.segment), place.offset)
    assert defragment(cluster, 0) == ["defrag.done batches=2 failed=1"]
    assert any(line.startswith("log.unreadable") for line in cluster.reports)
    assert defragment(cluster, 0)[1:] == ["defrag.done batches=1 failed=0"]
    assert held(cluster) == {6}
