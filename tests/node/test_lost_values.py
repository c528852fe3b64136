"""A disk is lost, and another one has lost fragments too: the keys are named, all else is rebuilt,
and the way out that the manual gives works."""

import errno

import pytest

from racos.errors import RequestTimedOut
from racos.mvcc.command import Compact, Compare, CompareResult, CompareTarget, Put, Range, Txn
from racos.node.common import KEY_BYTES, shown_key
from racos.node.fragments.cache import ValueCache
from racos.node.integrity.scrubber import Scrubbing
from racos.node.log.checkpoint import Checkpoint
from racos.node.log.cleaner import Space
from racos.node.peers.state_transfer import Sender
from racos.storage.segment import segment_name
from tests.node.cluster import Cluster
from tests.node.test_behind import back_without_a_compared_value, compact, settled
from tests.node.test_rot import value
from tests.node.test_scrubber import QUICK, bad_sector, flip


def filled(count):
    cluster = Cluster(3, 1, 2, vows=True)
    cluster.run(1.0)
    for driver in map(cluster.driver, range(3)):
        driver.values.cache = ValueCache(0)
        driver.keeper.scrubber.limits = Scrubbing(0)
    for number in range(count):
        cluster.do(0, Put(b"k%d" % number, value(number, 300)))
    cluster.run(0.5)
    return cluster


def lose(cluster, newest):
    """Member 1 has a bad byte in its fragments of so many values, and member 2 loses its disk."""
    held = cluster.driver(1).catalog.held_places()
    for _, _, place in held[len(held) - newest :]:
        flip(cluster, 1, segment_name(place.segment), place.offset)
    cluster.crash(2)
    cluster.wipe(2)
    cluster.start(2)
    cluster.run(1.0)
    return cluster.driver(2)  # a new one, if it has taken a state


def named(cluster):
    return [line for line in cluster.reports if line.startswith("heal.lost")]


def test_all_keys_of_the_batch_are_named_and_putting_them_again_ends_it():
    cluster = filled(5)
    keys = (b"a", b"two\nlines")
    cluster.do(0, Txn((), tuple(Put(key, value(9, 300)) for key in keys), ()))
    cluster.run(0.5)
    rebuilt = lose(cluster, 2)
    cluster.run(6.0)
    assert (rebuilt.healer.statistics().failed, named(cluster)) == (1, []), "once may be chance"
    cluster.run(6.0)
    assert rebuilt.replica.vow.silent
    assert len(rebuilt.healer.statistics().corrupt) == rebuilt.healer.statistics().missing == 1
    for text in ("key='a'", r"key='two\nlines'"):
        assert sum(text in line for line in named(cluster)) == 2, "by both that lack it"
    assert all("have 1 of the 2 fragments" in line for line in named(cluster))
    read = []
    cluster.driver(0).values.load(rebuilt.store.range(Range(b"a")).kvs[0].value, read.append)
    cluster.run(8.0)
    assert isinstance(read[0], RequestTimedOut)
    assert len(named(cluster)) == 4, "once"

    for key in keys:
        cluster.do(0, Put(key, value(10, 300)))
    cluster.do(0, Put(b"any", b"other write"))
    cluster.do(0, Compact(cluster.driver(0).store.revision))
    cluster.run(2.0)
    assert not rebuilt.replica.vow.silent
    assert [cluster.driver(lane).healer.statistics().corrupt for lane in range(3)] == [()] * 3


def test_many_lost_values_do_not_keep_the_others_from_being_rebuilt():
    """The newest come first, and there are enough of them to be due again before the last ends."""
    cluster = filled(40)
    rebuilt = lose(cluster, 24)
    cluster.run(36.0, lambda: rebuilt.healer.statistics().healed == 16)
    assert rebuilt.healer.statistics().healed == 16


def test_the_first_of_many_lost_values_is_named_as_soon_as_a_single_one():
    cluster = filled(40)
    rebuilt = lose(cluster, 40)
    cluster.run(12.0)
    assert rebuilt.healer.statistics().corrupt
    assert named(cluster)


def test_nothing_is_called_lost_while_a_member_does_not_answer():
    cluster = filled(3)
    cluster.crash(2)
    flip(cluster, 1, segment_name(1), cluster.driver(1).catalog.held_places()[0][2].offset)
    cluster.driver(1).keeper.scrubber.limits = QUICK
    cluster.run(12.0)
    assert cluster.driver(1).healer.statistics().failed > 1
    assert named(cluster) == []


def assert_no_alarm(cluster, lane, seconds):
    """Though the member goes on failing to get its fragments."""
    cluster.run(seconds)
    figures = cluster.driver(lane).healer.statistics()
    assert figures.failed > 1
    assert (named(cluster), figures.corrupt) == ([], ())


@pytest.mark.slow
def test_what_others_have_compacted_is_not_called_lost_while_their_state_is_awaited(monkeypatch):
    cluster = back_without_a_compared_value(3, 1)
    answer, due = Sender.answer, [0.0]

    def slowly(*asked):
        if cluster.now < due[0]:
            return None
        due[0] = cluster.now + 3.0
        return answer(*asked)

    for lane in (1, 2):
        cluster.driver(lane).keeper.sender.part_bytes = 100
    with monkeypatch.context() as patch:
        patch.setattr(Sender, "answer", slowly)
        assert_no_alarm(cluster, 0, 25.0)
        assert cluster.installed == []
    cluster.run(5.0, lambda: bool(cluster.installed) and settled(cluster))
    assert (cluster.installed, named(cluster)) == ([0], [])


@pytest.mark.slow
def test_nor_while_it_has_not_dropped_what_it_knows_to_be_compacted(monkeypatch):
    cluster = Cluster(3, 1, 2, space=Space(grace_seconds=0.5))
    cluster.run(0.5)
    cluster.crash(0)
    cluster.do(1, Put(b"k", value(0, 300)))
    cluster.do(1, Put(b"k", b"small"))
    cluster.do(1, Put(b"any", b"other write"))
    compact(cluster)
    cluster.run(2.0)
    for driver in map(cluster.driver, (1, 2)):
        driver.keeper.catalog.free(1 << 62)
        driver.values.cache = ValueCache(0)
    with monkeypatch.context() as patch:
        patch.setattr(Checkpoint, "_compact_some", lambda _: True)  # as in a very large store
        cluster.start(0)
        assert_no_alarm(cluster, 0, 25.0)
    cluster.run(25.0)
    assert settled(cluster)
    assert named(cluster) == []


def test_nor_what_was_compacted_while_it_was_looked_for():
    cluster = filled(1)
    rebuilt = lose(cluster, 1)
    cluster.run(6.0)
    cluster.do(0, Put(b"k0", b"small"))
    cluster.do(0, Put(b"any", b"other write"))
    compact(cluster)
    cluster.run(6.0)
    assert (rebuilt.healer.statistics().failed, named(cluster)) == (2, [])
    assert not rebuilt.healer._attempts, "nothing would ever take it out"


@pytest.mark.slow
def test_what_all_wait_for_is_called_lost_though_nobody_applies_anything():
    cluster = filled(1)
    rebuilt = lose(cluster, 1)
    cluster.submit(0, Txn((above_zero(b"k0"),), (Put(b"guarded", b"yes"),), ()))
    cluster.run(25.0)
    assert all(cluster.driver(lane).applier.stuck for lane in range(3))
    assert len(rebuilt.healer.statistics().corrupt) == 1
    assert ["key='k0'" in line for line in named(cluster)] == [True] * 2


def test_what_could_not_be_read_for_a_while_is_still_rebuilt(monkeypatch):
    cluster = filled(3)
    with monkeypatch.context() as short:
        bad_sector(short, cluster, 1, cluster.driver(1).catalog.held_places()[0][2], errno.ENOMEM)
        rebuilt = lose(cluster, 0)
        cluster.run(12.0)
    assert rebuilt.healer.statistics().corrupt
    assert rebuilt.replica.vow.silent
    cluster.run(3.0)
    assert not rebuilt.healer.statistics().corrupt
    assert not rebuilt.replica.vow.silent


def test_a_decided_guard_that_waits_for_a_value_is_named_and_nothing_piles_up(monkeypatch):
    cluster = filled(1)
    guard = Compare(CompareResult.GREATER, CompareTarget.VALUE, b"k0", b"\x00")
    with monkeypatch.context() as short:
        for lane in range(3):
            place = cluster.driver(lane).catalog.held_places()[0][2]
            cluster.driver(lane).values.cache = ValueCache(0)
            bad_sector(short, cluster, lane, place, errno.ENOMEM)
        first = cluster.submit(0, Txn((guard,), (Put(b"guarded", b"yes"),), ()))
        behind = cluster.submit(1, Put(b"behind", b"it"))
        cluster.run(7.5)
        assert [type(each.error) for each in (first, behind)] == [RequestTimedOut] * 2
        late = cluster.submit(1, Put(b"late", b"never"))
        cluster.run(7.5)
        assert isinstance(late.error, RequestTimedOut)
        waits = [line for line in cluster.reports if line.startswith("apply.waits")]
        assert ["key='k0'" in line for line in waits] == [True] * 3
    cluster.run(6.0)
    cluster.do(2, Put(b"again", b"yes"))
    for lane in range(3):
        found = [cluster.value(lane, key) for key in (b"guarded", b"behind", b"late")]
        assert found == [b"yes", b"it", None]


def above_zero(key, end=b""):
    return Compare(CompareResult.GREATER, CompareTarget.VALUE, key, b"\x00", end)


@pytest.mark.parametrize(
    "txn",
    [
        Txn((above_zero(b"k0"), above_zero(b"k3")), (), ()),
        Txn((above_zero(b"k", b"l"),), (), ()),
        Txn((above_zero(b"k0"),), (Txn((above_zero(b"k3"),), (), ()),), ()),
    ],
    ids=["a later guard", "a range", "a nested guard"],
)
def test_of_all_compared_keys_the_one_without_its_value_is_named(monkeypatch, txn):
    cluster = filled(5)
    for lane in range(3):
        place = cluster.driver(lane).catalog.held_places()[3][2]
        bad_sector(monkeypatch, cluster, lane, place, errno.ENOMEM)
    cluster.submit(0, txn._replace(failure=(Put(b"guarded", b"no"),)))
    cluster.run(7.5)
    waits = [line for line in cluster.reports if line.startswith("apply.waits")]
    assert ["key='k3'" in line for line in waits] == [True] * 3
    # None of them has a state to give: in five seconds each of the three asks the other two once.
    before = len(cluster.reports)
    cluster.run(5.0)
    assert 3 <= sum(line.startswith("state.taking") for line in cluster.reports[before:]) <= 6


def test_a_key_in_a_report_is_cut_where_it_says_so():
    assert shown_key(b"k" * KEY_BYTES) == repr("k" * KEY_BYTES)
    assert shown_key(b"k" * KEY_BYTES + b"more") == repr("k" * KEY_BYTES) + ".."
