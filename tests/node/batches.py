"""Batches with many large values, for a cluster in memory."""

import random

from racos.mvcc.command import Put, Range, Txn
from racos.node.fragments.values import ValueCache


def put_together(cluster, count, prefix=b"k", size=300):
    """One batch, of values whose lengths differ; returns them by key."""
    source = random.Random(prefix)
    values = {prefix + b"%03d" % at: source.randbytes(size + at % 7) for at in range(count)}
    cluster.do(0, Txn(success=tuple(Put(*each) for each in values.items())))
    return values


def stored(cluster, lane=0):
    return cluster.driver(lane).store.range(Range(b"\0", b"\0")).kvs


def without_caches(cluster):
    for lane in cluster.alive():
        cluster.driver(lane).values.cache = ValueCache(0)


def say(cluster, lane, **fields):
    """That member tells the others so of itself."""
    driver = cluster.driver(lane)
    driver._greet(driver._hello._replace(**fields))
    cluster.run(0.01)
