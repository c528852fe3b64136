"""Clusters under random faults lose members for good; what their logs give back of the writes.

Frames and syncs are late, nodes crash, pause and are cut off, so slots are decided in every way
there is. No index is there: the state comes from the logs alone.
"""

import os
import random
from pathlib import Path

import pytest

from racos.backup.source import Source
from racos.mvcc.command import KeyValue, Put, Result
from racos.salvage.salvage import Salvaged, salvage
from racos.storage.identity import Member, check_or_create
from racos.storage.memdisk import MemDisk
from tests.node.cluster import Outcome
from tests.node.test_f_nodes_killed import LateCluster

pytestmark = pytest.mark.slow

SEEDS = int(os.environ.get("RACOS_SEEDS", "4"))
CLUSTER = 9  # as tests.node.cluster has it


class World:
    """Every write is of a key of its own, so one that took effect twice has version 2."""

    def __init__(self, shape: tuple[int, int, int], seed: int) -> None:
        self.source = random.Random(seed)
        self.cluster = LateCluster(shape, self.source)
        self.writes: dict[bytes, Outcome[Result]] = {}

    def run(self, seconds: float) -> None:
        cluster, source = self.cluster, self.source
        end = cluster.now + seconds
        while cluster.now < end:
            for lane in cluster.alive():
                if source.random() < 0.2 and lane not in cluster.paused:
                    key = b"k%d" % len(self.writes)
                    value = key * source.choice([1, 100])
                    self.writes[key] = cluster.submit(lane, Put(key, value))
            if source.random() < 0.04 and self.writes and self.writes[b"k0"].done():
                self._fault()
            cluster.step()
            cluster.now += 0.002

    def _fault(self) -> None:
        cluster, source = self.cluster, self.source
        lanes = range(cluster.quorum.total)
        kind = source.randrange(4)
        down = [lane for lane in lanes if cluster.drivers[lane] is None]
        if kind == 0 and len(down) < cluster.quorum.faults:
            cluster.crash(source.choice(cluster.alive()))
        elif kind == 1 and down:
            cluster.start(down[0])
        elif kind == 2:
            cluster.split(*source.sample(lanes, 2))
        else:
            cluster.heal()

    @property
    def acknowledged(self) -> list[bytes]:
        return [key for key, each in self.writes.items() if each.done() and each.error is None]


def keep(disk: MemDisk, lane: int, total: int, directory: Path) -> Path:
    """A member's disk as a directory."""
    members = [Member(each + 1, f"n{each}", ("http://127.0.0.1:1",)) for each in range(total)]
    (directory / "log").mkdir(parents=True)
    for name in disk.list():
        (directory / "log" / name).write_bytes(disk.content(name))
    check_or_create(
        directory,
        member_id=lane + 1,
        cluster_id=CLUSTER,
        name=f"n{lane}",
        members=members,
        coin_secret=b"test",
        changes=1,
    )
    return directory


def recover(world: World, lanes: list[int], path: Path) -> tuple[Salvaged, dict[bytes, KeyValue]]:
    """What these members have: the newest versions."""
    cluster = world.cluster
    for lane in cluster.alive():
        cluster.crash(lane)
    total = cluster.quorum.total
    left = [keep(cluster.disks[lane], lane, total, path / f"n{lane}") for lane in lanes]
    found = salvage(left, path / "left.db", accept_loss=True)
    with Source(path / "left.db") as source:
        return found, {kv.key: kv for kv in source.versions()}


@pytest.mark.parametrize("seed", range(SEEDS))
@pytest.mark.parametrize("shape", [(3, 1, 2), (5, 2, 3)])
def test_n_minus_f_logs_have_every_acknowledged_write_once(
    shape: tuple[int, int, int], seed: int, tmp_path: Path
) -> None:
    world = World(shape, seed)
    world.run(world.source.uniform(0.2, 0.8))
    lanes = world.source.sample(range(shape[0]), shape[0] - shape[1])
    found, versions = recover(world, lanes, tmp_path)
    assert found.is_complete
    assert found.is_whole
    assert world.acknowledged
    assert [key for key in world.acknowledged if key not in versions] == []
    assert {kv.version for kv in versions.values()} == {1}
    for key, kv in versions.items():
        assert kv.value in (key, key * 100)


# Seed 127 of three: a batch that the others had given up was proposed again.
@pytest.mark.parametrize("seed", [*range(SEEDS), 127])
@pytest.mark.parametrize("shape", [(3, 1, 2), (5, 2, 3)])
def test_fewer_logs_have_no_write_twice(
    shape: tuple[int, int, int], seed: int, tmp_path: Path
) -> None:
    world = World(shape, 1000 + seed)
    world.run(world.source.uniform(0.2, 0.8))
    found, versions = recover(world, world.source.sample(range(shape[0]), shape[1]), tmp_path)
    assert not found.is_complete
    assert {kv.version for kv in versions.values()} <= {1}
