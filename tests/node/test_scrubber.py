"""The scrubber: what goes bad at rest is found, named, and made good before anybody reads it."""

import errno
import os
import random

import pytest

from racos.mvcc.command import Compact, Put
from racos.node.fragments.healer import Healing
from racos.node.integrity.scrubber import STEP_BYTES, Scrubbing, ScrubStatistics
from racos.node.log.catalog import GRACE_SECONDS
from racos.node.log.cleaner import Space
from racos.storage.log import Place, Scan
from racos.storage.memdisk import MemFile
from racos.storage.segment import segment_name
from tests.node.cluster import Cluster

KEYS = 30
SIZE = 600
QUICK = Scrubbing(bytes_per_second=1 << 20, pause_seconds=1.0)


def value(number: int) -> bytes:
    return random.Random(number).randbytes(SIZE)


def filled(scrubbing: Scrubbing = QUICK, segment_bytes: int = 4096) -> Cluster:
    cluster = Cluster(3, 1, 2, segment_bytes=segment_bytes)
    cluster.options = cluster.options._replace(scrubbing=scrubbing)
    for lane in range(3):
        cluster.crash(lane)
        cluster.start(lane)
    cluster.run(0.2)
    for number in range(KEYS):
        cluster.do(number % 3, Put(b"k%d" % number, value(number)))
    cluster.run(0.3)
    return cluster


def figures(cluster: Cluster, lane: int) -> ScrubStatistics:
    return cluster.driver(lane).keeper.scrubber.statistics()


def passes(cluster: Cluster, lane: int, count: int = 2) -> None:
    """Let so many more passes end: the first of them may have begun before."""
    wanted = figures(cluster, lane).passes + count
    cluster.run(30.0, lambda: figures(cluster, lane).passes >= wanted)
    assert figures(cluster, lane).passes >= wanted


def flip(cluster: Cluster, lane: int, name: str, offset: int) -> None:
    flip_on(cluster.disks[lane], name, offset)


def flip_on(disk, name: str, offset: int) -> None:
    content = bytearray(disk.content(name))
    content[offset] ^= 8
    disk.overwrite(name, bytes(content))


def bad_sector(monkeypatch, cluster: Cluster, lane: int, place: Place, code=errno.EIO) -> None:
    """Every read fails that takes in the last byte of this place."""
    inode, read = cluster.disks[lane].open(segment_name(place.segment))._inode, MemFile.read

    def failing(file: MemFile, offset: int, length: int) -> bytes:
        if file._inode is inode and offset < place.offset + place.length <= offset + length:
            raise OSError(code, os.strerror(code))
        return read(file, offset, length)

    monkeypatch.setattr(MemFile, "read", failing)


def damages(cluster: Cluster) -> list[str]:
    return [line for line in cluster.reports if line.startswith("scrub.damaged")]


def test_what_is_sound_is_read_and_nothing_is_said() -> None:
    cluster = filled()
    assert len(cluster.driver(0).log.segments) > 4
    passes(cluster, 0)
    assert damages(cluster) == []
    found = figures(cluster, 0)
    assert found.damaged_records == found.dropped_fragments == 0
    assert found.read_bytes > KEYS * SIZE // 2
    assert found.since_seconds >= 0


def test_every_damaged_fragment_is_dropped_and_healed() -> None:
    cluster = filled()
    driver = cluster.driver(2)
    held = driver.catalog.held_places()
    assert len(held) >= KEYS
    for _, _, place in held:
        name = f"{place.segment:016x}.log"
        flip(cluster, 2, name, place.offset + place.length // 2)
    passes(cluster, 2)
    cluster.run(3.0)
    assert figures(cluster, 2).dropped_fragments >= KEYS
    named = damages(cluster)
    assert sum("fragment=" in line for line in named) >= KEYS
    assert all("mem:" in line and "offset" in line for line in named)
    assert driver.healer.statistics().missing == 0
    assert driver.healer.statistics().healed >= KEYS
    cluster.crash(1)  # now one of the others may go, and nothing is lost
    driver.values.cache.bytes_max = 0
    for number in range(KEYS):
        assert cluster.value(2, b"k%d" % number) == value(number)


def test_a_fragment_is_checked_though_its_descriptor_has_moved_to_another_segment() -> None:
    cluster = filled()
    catalog = cluster.driver(1).catalog
    position, _, fragment = catalog.held_places()[0]
    flip(cluster, 1, segment_name(fragment.segment), catalog.descriptor_place(position).offset)
    passes(cluster, 1)
    assert catalog.descriptor_place(position).segment > fragment.segment
    assert not figures(cluster, 1).dropped_fragments
    flip(cluster, 1, segment_name(fragment.segment), fragment.offset)
    passes(cluster, 1)
    assert figures(cluster, 1).dropped_fragments == 1


def test_a_descriptor_is_repaired_though_the_member_has_no_fragment_of_it_yet() -> None:
    cluster = filled()
    cluster.crash(1)
    cluster.do(0, Put(b"missed", value(0)))
    position = cluster.driver(0).catalog.past.ones[-1]
    idle = {"healing": Healing(batches=0), "space": Space(live_share_max=0)}  # they read it too
    cluster.options = cluster.options._replace(**idle)
    catalog = cluster.start(1).catalog
    passes(cluster, 1)
    assert not catalog.held(position)
    place = catalog.descriptor_place(position)
    flip(cluster, 1, segment_name(place.segment), place.offset)
    passes(cluster, 1)
    assert catalog.descriptor(position) == cluster.driver(0).catalog.descriptor(position)


def test_damage_behind_a_damaged_head_is_found_by_what_the_index_names() -> None:
    cluster = filled()
    driver = cluster.driver(1)
    places = [place for _, _, place in driver.catalog.held_places() if place.segment == 2]
    assert places
    flip(cluster, 1, f"{2:016x}.log", 512)
    flip(cluster, 1, f"{2:016x}.log", places[-1].offset)
    passes(cluster, 1)
    cluster.run(2.0)
    assert figures(cluster, 1).dropped_fragments == 1
    assert driver.healer.statistics().healed == 1
    assert any("cannot be read" in line for line in damages(cluster))


@pytest.mark.slow
@pytest.mark.parametrize("record", ["first", "last"])
def test_what_is_written_while_a_damaged_segment_is_read_is_not_taken_for_damage(record) -> None:
    """Else one bad byte on each member would cost the newest values all their fragments."""
    cluster = filled(Scrubbing(bytes_per_second=0), segment_bytes=1 << 20)
    for lane in range(3):
        # A segment is written to only until damage is found in it.
        offset = 512 if record == "first" else cluster.driver(lane).log.durable_size(1) - 1
        flip(cluster, lane, f"{1:016x}.log", offset)
        cluster.driver(lane).keeper.scrubber.limits = Scrubbing(bytes_per_second=15_000)
    cluster.run(0.1)
    for number in range(KEYS):
        cluster.do(number % 3, Put(b"later%d" % number, value(number)))
    assert figures(cluster, 0).passes == 0
    for lane in range(3):
        cluster.run(30.0, lambda at=lane: figures(cluster, at).progress == 1)
        assert figures(cluster, lane).passes == 1
    assert [figures(cluster, lane).damaged_records for lane in range(3)] == [1, 1, 1]
    assert [figures(cluster, lane).dropped_fragments for lane in range(3)] == [0, 0, 0]


def test_one_pass_heals_a_fragment_that_went_bad_with_its_descriptor() -> None:
    """A bad sector takes both."""
    cluster = filled(Scrubbing(bytes_per_second=0))
    driver = cluster.driver(1)
    position, _, fragment = driver.catalog.held_places()[0]
    for place in (fragment, driver.catalog.descriptor_place(position)):
        flip(cluster, 1, f"{place.segment:016x}.log", place.offset)
    driver.keeper.scrubber.limits = Scrubbing(bytes_per_second=1 << 20)
    passes(cluster, 1, 1)
    cluster.run(1.0)
    assert figures(cluster, 1).dropped_fragments == driver.healer.statistics().healed == 1


def test_damaged_descriptors_and_headers_are_named() -> None:
    cluster = filled()
    driver = cluster.driver(0)
    position = driver.catalog.held_places()[0][0]
    entry = driver.catalog.settled(position)
    assert entry is not None
    segment = entry.descriptor.segment
    flip(cluster, 0, f"{segment:016x}.log", entry.descriptor.offset)
    flip(cluster, 0, f"{segment + 1:016x}.log", 20)
    passes(cluster, 0)
    assert any("is damaged" in line for line in damages(cluster))
    assert any("header is damaged" in line for line in damages(cluster))
    unreadable = [line for line in cluster.reports if "log.unreadable" in line]
    assert len(unreadable) == 1
    assert f"position={position} " in unreadable[0]
    assert figures(cluster, 0).dropped_fragments == 0, "good ones are not given up"


def test_a_sector_that_is_gone_is_damage_and_does_not_end_the_node(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    cluster = filled()
    driver = cluster.driver(1)
    _, _, place = driver.catalog.held_places()[2]
    assert driver.catalog.held_places()[0][2].segment == place.segment
    scan = driver.log.scan

    def gone(number: int, *, ahead_bytes: int = 0, may_wait: bool = True) -> Scan:
        if number == place.segment + 1:
            raise FileNotFoundError(2, "No such file or directory")
        return scan(number, ahead_bytes=ahead_bytes, may_wait=may_wait)

    bad_sector(monkeypatch, cluster, 1, place)
    monkeypatch.setattr(driver.log, "scan", gone)
    passes(cluster, 1, 1)
    cluster.run(2.0)
    assert any("Input/output error" in line for line in damages(cluster))
    assert any("No such file" in line for line in damages(cluster))
    assert driver.healer.statistics().healed == 1, "not those that are read along with it"
    assert driver.healer.statistics().missing == 0


def test_a_shortage_of_memory_is_no_damage(monkeypatch: pytest.MonkeyPatch) -> None:
    cluster = filled()
    bad_sector(monkeypatch, cluster, 1, cluster.driver(1).catalog.held_places()[0][2], errno.ENOMEM)
    passes(cluster, 1)
    assert any(line.startswith("scrub.skipped") for line in cluster.reports)
    assert damages(cluster) == []
    assert figures(cluster, 1).damaged_records == 0


def test_the_rate_bounds_it_and_none_means_none() -> None:
    slow = filled(Scrubbing(bytes_per_second=1000, pause_seconds=1.0))
    before = figures(slow, 0).read_bytes
    slow.run(2.0)
    read = figures(slow, 0).read_bytes - before
    assert 500 < read <= 2000 + STEP_BYTES // 50
    assert 0 < figures(slow, 0).progress < 1
    off = filled(Scrubbing(bytes_per_second=0))
    off.run(2.0)
    assert figures(off, 0).read_bytes == 0


def test_segments_that_go_meanwhile_do_no_harm() -> None:
    cluster = filled(Scrubbing(bytes_per_second=3000, pause_seconds=0.0))
    for round_ in range(3):
        for number in range(0, KEYS, 2):
            cluster.do(round_ % 3, Put(b"k%d" % number, value(number + round_)))
        cluster.crash(round_)
        cluster.start(round_)
        cluster.run(1.0)
    assert damages(cluster) == []


def test_a_segment_that_is_removed_while_it_is_read_is_not_damaged() -> None:
    cluster = filled(Scrubbing(bytes_per_second=0), segment_bytes=2 * STEP_BYTES)
    driver = cluster.driver(0)
    for number in range(4):
        cluster.do(0, Put(b"large", random.Random(number).randbytes(STEP_BYTES)))
    driver.keeper.scrubber.limits = Scrubbing(bytes_per_second=100)
    for number in range(KEYS):
        cluster.do(0, Put(b"k%d" % number, b""))
    cluster.do(0, Compact(driver.store.revision))
    cluster.run(GRACE_SECONDS + 60.0, lambda: 1 not in driver.log.segments)
    cluster.run(0.2)
    assert f"{1:016x}.log" not in cluster.disks[0].list()
    assert 0 < figures(cluster, 0).read_bytes < STEP_BYTES
    driver.keeper.scrubber.limits = QUICK
    passes(cluster, 0, 1)
    assert damages(cluster) == []
    assert figures(cluster, 0).damaged_records == 0
