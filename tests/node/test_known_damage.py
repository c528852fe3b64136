"""Damage that a running member has found does not cost it its log at the next start."""

import pytest

from racos.mvcc.command import Put
from racos.node.fragments.cache import ValueCache
from racos.node.integrity.scrubber import Scrubbing
from racos.node.log.catalog import Unreadable
from racos.node.log.known_damage import END_SECONDS
from racos.storage.log import Damaged, Place
from racos.storage.record import SEGMENT_HEADER_BYTES
from racos.storage.segment import segment_name
from tests.node.cluster import Cluster
from tests.node.test_scrubber import QUICK, bad_sector, flip, value

KEYS = 10


def filled(total, segment_bytes=1 << 20):
    cluster = Cluster(total, total // 2, total // 2 + 1, segment_bytes=segment_bytes)
    cluster.run(0.2)
    for driver in map(cluster.driver, range(total)):
        driver.keeper.scrubber.limits = Scrubbing(0)
        driver.values.cache = ValueCache(0)
    for number in range(KEYS):
        cluster.do(0, Put(b"k%d" % number, value(number)))
    cluster.run(0.3)
    return cluster


def restart_all_and_read(cluster, seconds=3.0):
    lanes = range(cluster.quorum.total)
    cluster.run(seconds)  # nobody writes
    for lane in lanes:
        cluster.crash(lane)
    for lane in lanes:
        cluster.start(lane)
    cluster.run(0.5)
    for lane in lanes:
        assert [cluster.value(lane, b"k%d" % n) for n in range(KEYS)] == [*map(value, range(KEYS))]


def test_what_nobody_has_found_is_refused():
    cluster = filled(1)
    flip(cluster, 0, segment_name(1), SEGMENT_HEADER_BYTES + 9)
    with pytest.raises(Damaged):
        restart_all_and_read(cluster)


@pytest.mark.parametrize("total", [1, 3])
@pytest.mark.parametrize(
    ("offset", "segment_bytes"),
    [(SEGMENT_HEADER_BYTES + 9, 1 << 20), (20, 1 << 20), (20, 4096)],
    ids=["a record", "the header of the last segment", "that of an old one"],
)
def test_found_by_a_scrub_on_every_member(total, offset, segment_bytes):
    cluster = filled(total, segment_bytes)
    for lane in range(total):
        flip(cluster, lane, segment_name(1), offset)
        cluster.driver(lane).keeper.scrubber.limits = QUICK
    restart_all_and_read(cluster, 6.0)
    assert sum("log.ended" in line for line in cluster.reports) == total * (segment_bytes > 4096)


def test_a_disk_that_spoils_each_new_segment_gets_one_a_minute():
    cluster = filled(1)
    log = cluster.driver(0).log
    cluster.driver(0).keeper.scrubber.limits = QUICK
    for segment in (1, 2):
        flip(cluster, 0, segment_name(segment), SEGMENT_HEADER_BYTES + 9)
        cluster.run(3.0)
    assert log.last_segment == 2
    cluster.now += END_SECONDS
    cluster.run(0.5)
    assert log.last_segment == 3


def test_a_bad_sector_with_the_header_of_an_old_segment(monkeypatch):
    cluster = filled(1, 4096)
    bad_sector(monkeypatch, cluster, 0, Place(1, 0, 20))
    cluster.driver(0).keeper.scrubber.limits = QUICK
    restart_all_and_read(cluster, 6.0)


@pytest.mark.parametrize("part", ["fragment", "descriptor", "sector"])
def test_found_by_a_read(monkeypatch, part):
    cluster = filled(3)
    catalog = cluster.driver(1).catalog
    position, _, place = catalog.held_places()[0]
    if part == "sector":
        bad_sector(monkeypatch, cluster, 1, place)
    else:
        place = place if part == "fragment" else catalog.descriptor_place(position)
        flip(cluster, 1, segment_name(1), place.offset + 5)
    if part == "descriptor":
        with pytest.raises(Unreadable):
            catalog.descriptor(position)
    assert cluster.value(1, b"k0") == value(0)
    restart_all_and_read(cluster)


def test_the_empty_writes_are_few_and_change_nothing():
    cluster = filled(3)
    driver = cluster.driver(1)
    revision, commands = driver.store.revision, driver.applier.commands
    flip(cluster, 1, segment_name(1), SEGMENT_HEADER_BYTES + 9)
    driver.keeper.scrubber.limits = QUICK
    cluster.run(10.0)
    assert 1 <= driver.applier.commands - commands <= 2
    assert driver.store.revision == revision


def test_they_are_tried_again_when_there_was_no_quorum():
    cluster = filled(3)
    for lane in (0, 2):
        cluster.crash(lane)
    flip(cluster, 1, segment_name(1), SEGMENT_HEADER_BYTES + 9)
    cluster.driver(1).keeper.scrubber.limits = QUICK
    cluster.run(10.0)
    assert len(cluster.driver(1).batcher) <= 2
    for lane in (0, 2):
        cluster.start(lane)
    restart_all_and_read(cluster, 6.0)


def take_away(cluster, lane, *, is_open):
    if not is_open:
        cluster.driver(lane).log._files.pop(1).close()
    cluster.disks[lane].rename(segment_name(1), "away")
    cluster.driver(lane).keeper.scrubber.limits = QUICK


@pytest.mark.parametrize("total", [1, 3])
@pytest.mark.slow
def test_a_segment_that_all_have_lost_is_saved_while_they_have_it_open(total):
    cluster = filled(total, 4096)
    for lane in range(total):
        take_away(cluster, lane, is_open=True)
    restart_all_and_read(cluster, 6.0)
    assert sum("log.gone" in line for line in cluster.reports) == total


@pytest.mark.slow
def test_a_lost_segment_that_is_not_open_is_rebuilt_from_the_others():
    cluster = filled(3, 4096)
    take_away(cluster, 1, is_open=False)
    cluster.run(6.0)
    cluster.crash(0)
    cluster.crash(1)
    cluster.start(1)
    cluster.run(1.0)
    assert [cluster.value(1, b"k%d" % n) for n in range(KEYS)] == [*map(value, range(KEYS))]


@pytest.mark.parametrize("total", [1, 3])
@pytest.mark.slow
def test_a_segment_that_nobody_has_can_be_put_back(total):
    cluster = filled(total, 4096)
    for lane in range(total):
        take_away(cluster, lane, is_open=False)
    cluster.run(6.0)
    for disk in cluster.disks:
        disk.rename("away", segment_name(1))
        disk.sync_directory()
    restart_all_and_read(cluster, 12.0)
