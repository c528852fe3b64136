"""Background work on an index whose entries have to come from a slow disk."""

import asyncio
import time

import pytest
import uvloop

from cluster.spec import lay_out
from racos.mvcc.command import Compact, Put, Txn
from racos.mvcc.shelf import MemoryShelf, MemorySnapshot
from racos.mvcc.sums import Reading
from racos.node.integrity.index_check import Rereading
from racos.node.node import Node
from racos.node.settings.config import parse
from racos.node.settings.identity import identify
from racos.node.slices import REST_SECONDS_MAX, Slices
from tests.node.cluster import Cluster

VERSIONS = 3000


class SlowScans:
    """Each entry takes half a millisecond, as from a disk on the network."""

    def __init__(self, monkeypatch, cluster, kind):
        self._cluster, self._begun = cluster, cluster.now
        self._seconds = self.longest = 0.0
        scan = kind.scan
        monkeypatch.setattr(kind, "scan", lambda *arguments: map(self._read, scan(*arguments)))

    def _read(self, entry):
        self._cluster.now += 0.0005
        self._seconds += 0.0005
        return entry

    def repeat(self, turn, until):
        while not until():
            assert self._cluster.now < self._begun + 60
            before = self._seconds
            turn()
            self.longest = max(self.longest, self._seconds - before)
            self._cluster.now += 0.01

    @property
    def share(self):
        return self._seconds / (self._cluster.now - self._begun)


def puts(count):
    return Txn(success=tuple(Put(b"%d" % number) for number in range(count)))


@pytest.fixture
def cluster():
    filled = Cluster(1, 0, 1)
    for _ in range(VERSIONS // 100):
        filled.do(0, puts(100))
    return filled


def compact(cluster, monkeypatch, writes):
    """With so many writes in each turn."""

    def turn():
        cluster.submit(0, puts(writes))
        cluster.step()

    store = cluster.driver(0).store
    revision = store.revision
    cluster.submit(0, Compact(revision))
    scans = SlowScans(monkeypatch, cluster, MemoryShelf)
    scans.repeat(turn, until=lambda: store.dropped_revision == revision)
    return scans, store.revision - revision


def test_a_compaction_leaves_most_of_the_time_to_clients(cluster, monkeypatch):
    scans, written = compact(cluster, monkeypatch, writes=1)
    assert scans.longest < 0.05
    assert scans.share < 0.4
    assert cluster.driver(0).store.usage.versions == 200 + written


def test_it_hurries_where_nobody_writes_but_in_short_slices(cluster, monkeypatch):
    scans, _ = compact(cluster, monkeypatch, writes=0)
    assert scans.longest < 0.1  # a step of the cluster has two turns
    assert scans.share > 0.5


def test_it_keeps_up_with_writes_however_long_that_takes(cluster, monkeypatch):
    _, turns = compact(cluster, monkeypatch, writes=100)
    assert 100 * turns <= VERSIONS


@pytest.mark.parametrize(("passes", "share"), [(0, 0.25), (1, 0.1)])
def test_the_check_of_the_index_takes_its_share_of_the_time(cluster, monkeypatch, passes, share):
    def turn():
        assert check.tick(cluster.now)

    check = Rereading(cluster.driver(0).shelf, 2.0, cluster.now, lambda: cluster.now)
    check.passes = passes
    scans = SlowScans(monkeypatch, cluster, MemorySnapshot)
    scans.repeat(turn, until=lambda: check.passes > passes)
    assert scans.longest < 0.05
    assert scans.share == pytest.approx(share, rel=0.1)


def test_a_member_checks_its_index_that_way(cluster, monkeypatch):
    check = cluster.driver(0).proof.rereading
    passes, scans = check.passes, SlowScans(monkeypatch, cluster, MemorySnapshot)
    scans.repeat(cluster.step, until=lambda: check.passes > passes)
    assert 0 < scans.share < 0.11


def test_work_goes_on_soon_after_the_process_stood_still():
    now = 0.0
    slices = Slices(lambda: now)
    for _ in slices.pieces(1000, share=0.1):
        now += 60
    now += REST_SECONDS_MAX
    assert sum(slices.pieces(1000, share=0.1)) == 1000


@pytest.mark.slow
def test_a_running_node_knows_how_long_a_slice_took(tmp_path, monkeypatch):
    def add_slowly(reading, entries):
        begun.append(time.perf_counter())
        time.sleep(0.03)
        add(reading, entries)

    async def run():
        async with asyncio.timeout(30), Node(config, identify(config), pytest.fail) as node:
            await node.propose(puts(300))
            monkeypatch.setattr(Reading, "add", add_slowly)
            while len(begun) < 3:
                await node.barrier()

    spec, begun, add = lay_out(1, system="racos", client_port=0), [], Reading.add
    config = parse([*spec.node_flags(spec.nodes[0], tmp_path), "--corrupt-check-time=100ms"], {})
    uvloop.run(run())  # a member has its clock, which must go on within a turn
    assert begun[2] - begun[1] > 0.25
