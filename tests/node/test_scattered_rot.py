"""Every disk has some rot, but no batch on more than f of them, while writes, compactions, scrubs
and the cleaner go on: every value stays, and then all is healed."""

import os
import random
from collections import defaultdict

import pytest

from racos.mvcc.command import Compact, Put
from racos.node.fragments.cache import ValueCache
from racos.node.integrity.scrubber import Scrubbing
from racos.node.log.cleaner import Space
from racos.storage.record import MAGIC
from racos.storage.segment import segment_name
from tests.node.cluster import Cluster

SEEDS = int(os.environ.get("RACOS_SEEDS", "4"))
KEYS = 25


def rot(cluster, source, rotten):
    """Flip a bit of a fragment, or of the descriptor, header or head before it."""
    lane = source.randrange(cluster.quorum.total)
    driver = cluster.driver(lane)
    cluster.run(1.0, lambda: not driver.log.queued_bytes)
    held = driver.catalog.held_places()
    if not held:
        return
    position, _, place = source.choice(held)
    if lane in rotten[position] or len(rotten[position]) == cluster.quorum.faults:
        return
    rotten[position].add(lane)
    descriptor = driver.catalog.descriptor_place(position)
    before = cluster.disks[lane].content(segment_name(descriptor.segment))[: descriptor.offset]
    start = before.rindex(MAGIC)
    head = descriptor._replace(offset=start, length=descriptor.offset - start)
    segment, offset, length = source.choice((place, place, descriptor, head))
    content = bytearray(cluster.disks[lane].content(segment_name(segment)))
    content[offset + source.randrange(length)] ^= 1 << source.randrange(8)
    cluster.disks[lane].overwrite(segment_name(segment), bytes(content))


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(SEEDS))
def test_every_value_stays(seed):
    source = random.Random(seed)
    total = (3, 5)[seed % 2]
    space = Space(history_bytes=source.choice((0, 1 << 20)), grace_seconds=0.2)
    size = source.choice((4096, 16384, 1 << 20))
    cluster = Cluster(total, total // 2, total // 2 + 1, seed=seed, space=space, segment_bytes=size)
    cluster.run(0.2)
    for driver in map(cluster.driver, range(total)):
        driver.values.cache = ValueCache(0)
        driver.keeper.scrubber.limits = Scrubbing(source.choice((0, 50_000, 1 << 20)), 0.1)
    values, rotten = {}, defaultdict(set)
    for _ in range(120):
        step, lane, key = source.random(), source.randrange(total), b"%d" % source.randrange(KEYS)
        if step < 0.55:
            values[key] = source.randbytes(source.choice((200, 900)))
            cluster.do(lane, Put(key, values[key]))
        elif step < 0.75:
            rot(cluster, source, rotten)
        elif step < 0.9:
            assert cluster.value(lane, key) == values.get(key)
        else:
            cluster.submit(lane, Compact(cluster.driver(lane).store.revision))
            cluster.run(source.choice((0.05, 1.0)))
    cluster.run(3.0)
    assert len(set().union(*rotten.values())) > total // 2
    for lane in range(total):
        assert {key: cluster.value(lane, key) for key in values} == values
    drivers = [cluster.driver(lane) for lane in range(total)]
    for driver in drivers:
        driver.keeper.scrubber.limits = Scrubbing(1 << 20, 0.5)
    cluster.run(4.0)
    for driver in drivers:
        assert driver.healer.statistics().missing == 0
        for position, _, _ in driver.catalog.held_places():
            assert driver.catalog.descriptor(position)
    *down, lane = source.sample(range(total), total // 2 + 1)
    for each in down:
        cluster.crash(each)
    assert {key: cluster.value(lane, key) for key in values} == values
