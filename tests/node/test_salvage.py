"""A damaged segment is emptied like any other: what is sound is kept, and nothing else is."""

import errno
import os
import random
from functools import partial

import pytest

from racos.mvcc.command import Compact, DeleteRange, Put
from racos.node.fragments.cache import ValueCache
from racos.node.integrity.scrubber import Scrubbing
from racos.node.log.cleaner import RETRY_SECONDS, Space
from racos.storage.record import MAGIC
from racos.storage.segment import segment_name
from tests.node.cluster import Cluster
from tests.node.test_scrubber import bad_sector, flip

KEYS = 60
KEPT = {b"k%d" % number: random.Random(number).randbytes(600) for number in range(0, KEYS, 6)}


def post_garbled(post, part, frame):
    sender, receiver, header, blobs = frame
    if receiver == 1:
        blobs = [blob.replace(part, part[::-1]) for blob in blobs]
    post((sender, receiver, header, blobs))


class Scene:
    """Three members without scrubs; a sixth of the values in their first segments stays."""

    def __init__(self, garbled=b""):
        """`garbled`: these bytes of a fragment arrive wrong at the second member."""
        space = Space(history_bytes=0, grace_seconds=0.2)
        self.cluster = cluster = Cluster(3, 1, 2, space=space, segment_bytes=16384)
        cluster.run(0.2)
        self.dropped = []
        for driver in map(cluster.driver, range(3)):
            driver.keeper.scrubber.limits = Scrubbing(0)
            driver.catalog.dropped = self.dropped.append
        if garbled:
            cluster.post = partial(post_garbled, cluster.post, garbled)
        for key in (b"k%d" % number for number in range(KEYS)):
            cluster.do(0, Put(key, KEPT.get(key, b"x" * 600)))
        cluster.run(0.3)
        self.driver = cluster.driver(1)
        self.position, _, self.fragment = self.driver.catalog.held_places()[6]
        self.descriptor = self.driver.catalog.descriptor_place(self.position)
        assert self.descriptor.segment == self.fragment.segment == 1

    def flip(self, offset):
        flip(self.cluster, 1, segment_name(1), offset)

    def head(self):
        content = self.cluster.disks[1].content(segment_name(1))
        return content.rindex(MAGIC, 0, self.descriptor.offset)

    def empty(self, seconds=3.0):
        """Whether the first segment goes in that time."""
        for key in sorted({b"k%d" % number for number in range(KEYS)} - set(KEPT)):
            self.cluster.do(0, DeleteRange(key))
        self.cluster.do(0, Compact(self.driver.store.revision))
        return self.goes(seconds)

    def goes(self, seconds):
        for _ in range(round(10 * seconds)):
            if not self.driver.log.has(1):
                return True
            self.driver.keeper._shelf.flush()
            self.cluster.run(0.1)
        return False

    def assert_whole(self):
        """The member has its fragment of each value, and after a restart too."""
        self.cluster.run(1.0)
        self.cluster.crash(2)
        self.cluster.crash(1)
        self.cluster.start(1)
        self.cluster.run(0.5)
        self.cluster.driver(1).values.cache = ValueCache(0)
        assert {key: self.cluster.value(1, key) for key in KEPT} == KEPT

    def said(self, text):
        return sum(text in line for line in self.cluster.reports)


@pytest.mark.parametrize("part", ["head", "header", "padding", "descriptor"])
def test_a_sound_fragment_is_kept_though_its_record_is_damaged(part):
    scene = Scene()
    before = scene.descriptor.offset
    offsets = {"head": scene.head() + 9, "header": before - 10, "padding": before - 1}
    scene.flip(offsets.get(part, before + 5))
    assert scene.empty(3.0 + RETRY_SECONDS * (part == "descriptor"))
    assert scene.said("log.damaged segment=1")
    assert scene.dropped == []
    scene.assert_whole()


def test_a_damaged_fragment_is_named_and_not_copied():
    scene = Scene()
    scene.flip(scene.fragment.offset + 7)
    assert scene.empty()
    assert scene.said(f"log.damaged segment=1 slot={scene.position} fragment=1") == 1
    assert scene.dropped == [scene.position]
    assert scene.driver.keeper.statistics().damaged == 1
    scene.assert_whole()


def test_a_dropped_fragment_does_not_become_good_by_a_copy():
    """It was wrong before it was logged, so the checksum of its record says nothing."""
    scene = Scene(garbled=KEPT[b"k6"][-20:])
    del scene.cluster.post
    healer = scene.driver.healer
    usual, healer.limits = healer.limits, healer.limits._replace(batches=0)
    scene.driver.catalog.drop_fragment(scene.position, 1)  # as a read does
    assert not scene.empty()
    assert not scene.driver.catalog.held(scene.position)
    healer.limits = usual
    assert scene.goes(3.0)
    scene.assert_whole()


def test_a_fragment_that_is_healed_meanwhile_is_not_dropped_again():
    scene = Scene()
    scene.flip(scene.fragment.offset + 7)
    cleaner = scene.driver.keeper.cleaner
    usual, cleaner.limits = cleaner.limits, cleaner.limits._replace(bytes_per_second=0)
    assert not scene.empty(1.0)
    cleaner.limits = usual._replace(bytes_per_second=4000)
    scene.cluster.run(9.0, lambda: scene.said("moved one by one"))
    scene.cluster.run(0.1)
    assert scene.said("moved one by one")
    cleaner.limits = usual._replace(bytes_per_second=0)
    assert scene.dropped == []
    scene.driver.catalog.drop_fragment(scene.position, 1)  # as a read does
    scene.cluster.run(1.0)
    assert scene.driver.catalog.held(scene.position)
    cleaner.limits = usual
    assert scene.goes(3.0)
    assert scene.dropped == [scene.position]


def test_a_bad_sector_costs_only_the_fragment_in_it(monkeypatch):
    scene = Scene()
    bad_sector(monkeypatch, scene.cluster, 1, scene.fragment)
    assert scene.empty()
    assert scene.dropped == [scene.position]
    scene.assert_whole()


@pytest.mark.parametrize("code", [errno.EMFILE, errno.ENOMEM])
def test_a_shortage_puts_it_off_for_longer_each_time_and_drops_nothing(monkeypatch, code):
    def failing(*_what, **_how):
        raise OSError(code, os.strerror(code))

    scene = Scene()
    with monkeypatch.context() as short:
        if code == errno.EMFILE:
            short.setattr(scene.driver.log, "scan", failing)
        else:
            bad_sector(short, scene.cluster, 1, scene.fragment, code)
        assert not scene.empty(2.6 * RETRY_SECONDS)
    assert scene.said(f"{segment_name(1)}: {os.strerror(code)}") == 2
    assert scene.goes(RETRY_SECONDS + 1)
    assert scene.dropped == []
    scene.assert_whole()
