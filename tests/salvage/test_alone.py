"""`--force-new-cluster` interrupted at every step: the next start goes on, and nothing is lost."""

import os
import shutil
from pathlib import Path

import pytest

from racos.backup.source import BackupError, Source
from racos.mvcc.command import Put
from racos.node.integrity.fsck import fsck
from racos.node.settings.config import NodeConfig, parse
from racos.node.settings.identity import identify, remember
from racos.salvage import alone
from racos.salvage.alone import begin_alone, is_under_way
from racos.salvage.salvage import salvage
from racos.storage.disk import OsDisk
from racos.storage.identity import read_identity
from racos.storage.survey import Finding
from racos.storage.vow import Written, write_vow
from tests.node.cluster import Cluster
from tests.salvage.test_damage import logged
from tests.salvage.test_remains import fill, mark
from tests.salvage.test_schedules import keep

KEYS = {b"k%d" % number: b"v%d" % number for number in range(5)}
NOTE = "new-cluster.json"
STEPS = 6  # renames


class PowerCut(BaseException):
    """Nothing here handles it."""


@pytest.fixture
def data(tmp_path: Path) -> Path:
    """The directory of one of three members."""
    cluster = Cluster(3, 1, 2)
    for key, value in KEYS.items():
        cluster.do(0, Put(key, value))
    for lane in range(3):
        cluster.crash(lane)
    return keep(cluster.disks[1], 1, 3, tmp_path / "n1")


def configure(data: Path) -> NodeConfig:
    """As an operator's unit does, whatever the directory says."""
    members = ",".join(f"n{lane}=http://127.0.0.1:{lane + 1}" for lane in range(3))
    flags = [
        "--name=n1",
        f"--data-dir={data}",
        "--initial-advertise-peer-urls=http://127.0.0.1:2",
        f"--initial-cluster={members}",
        "--data-fragments=2",
        "--force-new-cluster",
    ]
    return parse(flags, {})


def held(data: Path) -> dict[bytes, bytes | object]:
    """What the directory has; it is sound."""
    found: list[Finding] = []
    fsck(data, found.append)
    assert not [finding for finding in found if finding.is_damage]
    file = data.parent / "check.db"
    assert salvage([data], file).is_complete
    with Source(file) as source:
        return {kv.key: kv.value for kv in source.versions()}


@pytest.mark.parametrize("cut_at", range(STEPS + 1))
def test_a_power_cut_at_any_rename(
    cut_at: int, data: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    done = 0

    def rename(path: Path, target: Path) -> None:
        nonlocal done
        if done == cut_at:
            raise PowerCut
        done += 1
        os.replace(path, target)

    with monkeypatch.context() as patched:
        patched.setattr(alone, "rename", rename)
        try:
            begin_alone(configure(data))
        except PowerCut:
            assert cut_at == 0 or is_under_way(data)
        else:
            assert done <= cut_at
    config, _ = begin_alone(configure(data))
    assert config.n == 1
    assert held(data) == KEYS
    assert [member.name for member in read_identity(data).members] == ["n1"]
    before = data / "before-new-cluster-1"
    assert (before / "log").is_dir()
    assert len(read_identity(before).members) == 3
    assert "it was done" in begin_alone(configure(data))[1]


def test_a_member_that_has_nothing_yet_is_refused(data: Path) -> None:
    shutil.rmtree(data / "log")
    write_vow(OsDisk(data / "log"), Written(1, fresh=False, kept=False, upto=-1))
    with pytest.raises(BackupError, match="this member began anew"):
        begin_alone(configure(data))


def test_a_member_whose_log_has_lost_its_end_does_not_go_on_without_it(data: Path) -> None:
    (segment,) = data.glob("log/*.log")
    segment.unlink()
    with pytest.raises(BackupError, match=r"lacks its last records.*nothing was changed"):
        begin_alone(configure(data))
    assert len(read_identity(data).members) == 3


def test_nor_does_one_that_was_shown_to_be_an_old_copy(data):
    (data / "log" / "old-copy").touch()
    with pytest.raises(BackupError, match="lacks its last records"):
        begin_alone(configure(data))


def test_nor_does_one_with_what_is_left_of_its_index(tmp_path: Path) -> None:
    data = fill(logged(tmp_path, lane=1), member_id=2)
    mark(data)
    with pytest.raises(BackupError, match=r"its index is damaged.*nothing was changed"):
        begin_alone(configure(data))


@pytest.mark.parametrize("was_there", [False, True], ids=["empty", "alone"])
def test_a_flag_that_had_no_effect_has_none_once_there_are_others(data, tmp_path, was_there):
    """It would part a running cluster in two at the next restart."""
    early = tmp_path / "early"
    if was_there:
        config = parse(["--name=n1", f"--data-dir={early}"], {})
        early.mkdir()
        remember(early, identify(config))
    assert "has no effect" in begin_alone(configure(early))[1]
    shutil.copytree(data, early, dirs_exist_ok=True)
    config, told = begin_alone(configure(early))
    assert config.n == len(read_identity(early).members) == 3
    assert f"remove {early / NOTE}" in told


@pytest.mark.parametrize("text", [b"", b"[]", b"{}", b"\xff"])
def test_a_note_that_cannot_be_read_counts_until_it_is_removed(data, text):
    (data / NOTE).write_bytes(text)
    assert begin_alone(configure(data))[0].n == 3
    (data / NOTE).unlink()
    assert begin_alone(configure(data))[0].n == 1
    assert held(data) == KEYS
