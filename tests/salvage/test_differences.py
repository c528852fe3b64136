"""Of members whose keys differ no backup is made, until the operator has said which is right."""

import shutil

import pytest

from racos.backup.source import Source
from racos.mvcc.command import Compact, DeleteRange, Put
from racos.mvcc.shelf import KEYS_END
from racos.node.disk.datadir import ASIDE
from racos.node.log.records import Kind
from racos.salvage.salvage import NotSalvaged, salvage
from racos.storage.index import Index
from racos.storage.staging import index_path
from tests.node.cluster import Cluster
from tests.node.test_proof import spoil_state
from tests.salvage.test_damage import damage
from tests.salvage.test_schedules import CLUSTER, SEEDS, World, keep

LARGE = b"x" * 900


def entries(cluster, lane):
    return list(cluster.shelves[lane].scan(b"", KEYS_END))


def left_of(cluster, lane, directory, index_entries):
    keep(cluster.disks[lane], lane, cluster.quorum.total, directory)
    index = Index(index_path(directory), member_id=lane + 1, cluster_id=CLUSTER)
    index.put_many(dict(index_entries))
    index.commit()
    index.durable(0)
    index.close()
    return directory


def two_left(tmp_path, *, odd=None, older=None, more=0):
    """Of three. The index of the `older` one lacks the last writes, as after a crash."""
    cluster = Cluster(3, 1, 2)
    cluster.crash(2)
    cluster.do(0, Put(b"large", LARGE))
    for number in range(more):
        cluster.submit(0, Put(b"h%d" % number, b"%060d" % number))
    if odd is not None:
        spoil_state(cluster, odd)
    cluster.do(0, Put(b"gone", b""))
    cluster.run(1.0)
    early = [entries(cluster, lane) for lane in range(2)]
    for number in range(0, more, 50):
        cluster.submit(0, Put(b"h%d" % number, b"again"))
    for command in (Put(b"later", LARGE), DeleteRange(b"gone"), Compact(3)):
        cluster.do(1, command)
    cluster.run(1.0)
    indexes = [early[lane] if lane == older else entries(cluster, lane) for lane in range(2)]
    return [left_of(cluster, lane, tmp_path / f"n{lane}", indexes[lane]) for lane in range(2)]


def saved(directories, file):
    assert salvage(directories, file).is_whole
    with Source(file) as source:
        return {kv.key: kv.value for kv in source.versions() if kv.key != b"gone"}


@pytest.mark.parametrize("older", [None, 0, 1])
@pytest.mark.parametrize("odd", [0, 1])
def test_they_are_named_and_nothing_is_written(tmp_path, odd, older):
    directories = two_left(tmp_path, odd=odd, older=older)
    with pytest.raises(NotSalvaged, match="have different keys") as refused:
        salvage(directories, tmp_path / "out.db", accept_loss=True)
    assert all(str(each) in str(refused.value) for each in directories)
    assert set(tmp_path.iterdir()) == set(directories)


def test_without_its_index_the_wrong_one_still_gives_its_parts_of_values(tmp_path):
    directories = two_left(tmp_path, odd=0)
    shutil.rmtree(index_path(directories[0]))
    assert saved(directories, tmp_path / "out.db") == {b"large": LARGE, b"later": LARGE}


@pytest.mark.parametrize("older", [None, 0, 1])
def test_one_that_is_only_behind_does_not_differ(tmp_path, older):
    directories = two_left(tmp_path, older=older)
    assert saved(directories, tmp_path / "out.db") == {b"large": LARGE, b"later": LARGE}


@pytest.mark.parametrize("kind", [Kind.PAY, Kind.APPLIED])
def test_nor_one_that_the_logs_do_not_lead_as_far(tmp_path, kind):
    """Their last records of that kind are damaged; the newer index has what they were about."""
    directories = two_left(tmp_path, older=0)
    for directory in directories:
        for number in (-1, -2):
            damage(directory, kind, number)
    assert salvage(directories, tmp_path / "out.db", accept_loss=True).keys == 2


@pytest.mark.slow
def test_damage_anywhere_in_the_older_index_costs_nothing(tmp_path):
    directories = two_left(tmp_path, older=0, more=600)
    whole = saved(directories, tmp_path / "out.db")
    (path,) = index_path(directories[0]).glob("*.sst")
    sound = path.read_bytes()
    for at in range(0, len(sound), len(sound) // 12):
        path.write_bytes(sound[:at] + bytes([sound[at] ^ 0xFF]) + sound[at + 1 :])
        assert saved(directories, tmp_path / "out.db") == whole


def test_nor_an_index_that_its_member_has_put_aside(tmp_path):
    directories = two_left(tmp_path, odd=0, older=0)
    aside = directories[0] / f"{ASIDE}1"
    aside.mkdir()
    index_path(directories[0]).rename(index_path(aside))
    assert saved(directories, tmp_path / "out.db") == {b"large": LARGE, b"later": LARGE}


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(SEEDS))
def test_nor_do_members_under_random_faults(tmp_path, seed):
    world = World((3, 1, 2), seed)
    world.run(1.0)
    cluster = world.cluster
    for lane in cluster.alive():
        cluster.crash(lane)
    left = [left_of(cluster, at, tmp_path / f"n{at}", entries(cluster, at)) for at in range(3)]
    assert set(world.acknowledged) <= saved(left, tmp_path / "out.db").keys()
