"""A fragment that is dropped as damaged is not forgotten before a new one is written."""

import errno

import pytest

from racos.mvcc.command import Compact, Put, Range, Txn
from racos.node.fragments.cache import ValueCache
from racos.node.integrity.scrubber import Scrubbing
from racos.node.log import entries
from racos.node.log.catalog import GRACE_SECONDS
from racos.storage.segment import segment_name
from tests.node.cluster import Cluster
from tests.node.test_scrubber import QUICK, bad_sector, figures, flip, passes, value

KEYS = (b"a", b"b", b"c")


def one_batch(total, away=None):
    cluster = Cluster(total, total // 2, total // 2 + 1)
    cluster.run(0.2)
    for driver in map(cluster.driver, range(total)):
        driver.keeper.scrubber.limits = Scrubbing(0)
        driver.values.cache = ValueCache(0)
    if away is not None:
        cluster.crash(away)
    cluster.do(0, Txn((), tuple(Put(key, value(key[0])) for key in KEYS), ()))
    cluster.run(0.5)
    return cluster


def part(cluster, lane, number):
    return cluster.driver(lane).catalog.held_places()[number][2]


def read(cluster, lane, key, seconds=6.0):
    driver, outcomes = cluster.driver(lane), []
    driver.values.load(driver.store.range(Range(key)).kvs[0].value, outcomes.append)
    cluster.run(seconds, lambda: outcomes)
    return outcomes[0]


@pytest.mark.parametrize("total", [1, 3])
@pytest.mark.parametrize("code", [errno.EIO, errno.EACCES])
@pytest.mark.parametrize("finder", ["read", "scrub"])
def test_an_error_that_passes_loses_nothing_though_all_members_had_it(
    monkeypatch, total, code, finder
):
    """They may share their storage, or whoever sets the rights of their files."""
    cluster = one_batch(total)
    with monkeypatch.context() as failing:
        for lane in range(total):
            bad_sector(failing, cluster, lane, part(cluster, lane, 0), code)
            if finder == "scrub":
                cluster.driver(lane).keeper.scrubber.limits = QUICK
        if finder == "read":
            assert isinstance(read(cluster, 0, b"a"), Exception)
        cluster.run(2.0)
        assert all(cluster.driver(lane).healer.statistics().missing for lane in range(total))
    cluster.run(8.0)
    for lane in range(total):
        assert cluster.driver(lane).healer.statistics().missing == 0
        assert read(cluster, lane, b"a") == value(b"a"[0])


@pytest.mark.parametrize("total", [1, 3])
def test_a_bad_byte_too_many_costs_one_value_and_not_its_batch(total):
    cluster = one_batch(total)
    for lane in range(total // 2 + 1):
        flip(cluster, lane, segment_name(1), part(cluster, lane, 1).offset)
    assert isinstance(read(cluster, 0, b"b"), Exception)
    assert cluster.driver(0).healer.statistics().missing == 1
    for key in (b"a", b"c"):
        assert read(cluster, 0, key, 0.5) == value(key[0])
    cluster.reports.clear()
    cluster.run(10.0)
    assert len(cluster.reports) < 10 * total, "it is not looked at with every question"


def test_bad_bytes_in_different_values_of_a_batch_on_every_member_are_healed():
    cluster = one_batch(3)
    for lane in range(3):
        flip(cluster, lane, segment_name(1), part(cluster, lane, lane).offset)
        cluster.driver(lane).keeper.scrubber.limits = QUICK
    cluster.run(3.0)
    assert [cluster.driver(lane).healer.statistics().healed for lane in range(3)] == [1, 1, 1]
    cluster.crash(0)
    for key in KEYS:
        assert read(cluster, 1, key) == value(key[0])


def test_a_damaged_surplus_fragment_is_pruned_like_a_sound_one():
    cluster = one_batch(3, away=2)
    catalog = cluster.driver(0).catalog
    position, index, place = next(each for each in catalog.held_places() if each[1] != 0)
    flip(cluster, 0, segment_name(1), place.offset)
    catalog.drop_fragment(position, index)
    cluster.start(2)
    cluster.run(3.0)
    assert list(catalog.known(position).fragments) == [0]
    assert not catalog._dropped.batches


def test_a_fragment_that_cannot_be_healed_is_counted_once_by_the_scrubber():
    cluster = one_batch(1)
    flip(cluster, 0, segment_name(1), part(cluster, 0, 0).offset)
    cluster.driver(0).keeper.scrubber.limits = QUICK
    passes(cluster, 0, 3)
    assert figures(cluster, 0).dropped_fragments == 1


def test_a_bad_sector_withholds_only_the_value_in_it(monkeypatch):
    cluster = one_batch(1)
    bad_sector(monkeypatch, cluster, 0, part(cluster, 0, 1))
    catalog = cluster.driver(0).catalog
    position = catalog.held_places()[0][0]
    assert not catalog.fragments(position, 1, -1)
    assert [bool(catalog.places(position, at, -1)) for at in range(3)] == [True, False, True]


def test_so_does_a_bad_byte_that_another_member_finds():
    cluster = one_batch(3)
    flip(cluster, 1, segment_name(1), part(cluster, 1, 1).offset)
    cluster.crash(2)
    cluster.driver(0).values.load(cluster.driver(0).store.range(Range(b"b")).kvs[0].value, id)
    cluster.run(0.5)
    catalog = cluster.driver(1).catalog
    position = catalog.held_places()[0][0]
    assert [bool(catalog.places(position, at, -1)) for at in range(3)] == [True, False, True]


def test_nothing_is_remembered_of_a_batch_that_is_gone():
    cluster = one_batch(1)
    catalog = cluster.driver(0).catalog
    flip(cluster, 0, segment_name(1), part(cluster, 0, 0).offset)
    assert isinstance(read(cluster, 0, b"a"), Exception)
    assert catalog._dropped.batches
    for key in (*KEYS, b"later"):
        cluster.do(0, Put(key, b"small"))
    cluster.do(0, Compact(cluster.driver(0).store.revision))
    cluster.run(GRACE_SECONDS + 3.0)
    assert not catalog._dropped.batches


def test_many_dropped_fragments_cost_an_idle_member_no_look_into_the_index(monkeypatch):
    cluster = one_batch(1)
    for number in range(50):
        cluster.do(0, Put(b"k%d" % number, value(number)))
    cluster.run(0.5)
    driver, looks = cluster.driver(0), []
    for position, index, _ in driver.catalog.held_places():
        driver.catalog.drop_fragment(position, index)
    monkeypatch.setattr(entries, "decode", looks.append)
    driver.catalog.free(0)
    assert looks == []
