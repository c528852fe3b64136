"""Another program, or a person, removes files of members."""

import shutil
import subprocess
import sys
from contextlib import closing

import pytest

from cluster import status
from cluster.supervisor import LocalCluster
from tests.compat.endpoints import channel
from tests.e2e.calls import Client
from tests.e2e.test_targets import run
from tests.mqtt.processes import wait_until
from tests.robustness.small_disk import Tmpfs

pytestmark = [pytest.mark.process, pytest.mark.slow]

VALUES = [b"%02d" % number * (100_000 if number % 2 else 10) for number in range(40)]


def racos(*words):
    subprocess.run([sys.executable, "-m", "cluster.cli", *words], check=True, timeout=60)


def fill(cluster):
    with channel(cluster.endpoint("n1")) as opened:
        for value in VALUES:
            Client(opened).put(key=value[:2], value=value)


def values(cluster):
    with channel(cluster.endpoint("n1")) as opened:
        return [Client(opened).range(key=value[:2]).kvs[0].value for value in VALUES]


def test_old_segments_are_saved():
    with LocalCluster(3, flags=["--segment-bytes=1048576", "--scrub-rate=0"]) as cluster:
        fill(cluster)
        folders = [cluster.data_path(name) / "log" for name in cluster.names]
        for folder in folders:
            min(folder.glob("*.log")).unlink()
        wait_until(lambda: all((folder / "removed.map").exists() for folder in folders), "saved")
        for name in cluster.names:
            cluster.kill(name)
        cluster.start_all()
        cluster.wait_ready()
        assert values(cluster) == VALUES


def test_a_lost_index_is_told_and_a_backup_has_it_all(tmp_path):
    backup = str(tmp_path / "backup.db")
    with LocalCluster(1) as cluster:
        fill(cluster)
        cluster.stop("n1")
        cluster.start("n1")
        cluster.wait_ready()
        data = cluster.data_path("n1")
        shutil.rmtree(data / "index")
        wait_until(lambda: status.rows(cluster)[0]["scrub"] == "files damaged", "told")
        racos("snapshot", "save", backup, "--endpoint", cluster.endpoint("n1"))
        cluster.kill("n1")
        shutil.rmtree(data)
        flags = cluster.spec.node_flags(cluster.spec.nodes[0], data)
        own = ("--name", "--data-dir", "--initial-cluster=", "--initial-advertise")
        racos("restore", backup, *[flag for flag in flags if flag.startswith(own)])
        cluster.start("n1")
        cluster.wait_ready()
        assert values(cluster) == VALUES


def on_a_new_volume(cluster):
    (cluster.data_path("n2") / "log" / "lost+found").mkdir(parents=True)


def without_the_vow(cluster):
    cluster.start("n2")
    wait_until(lambda: cluster.figure("n2", "racos_silent"), "silent")
    cluster.kill("n2")
    (cluster.data_path("n2") / "log" / "vow").unlink()


@pytest.mark.parametrize("disguise", [on_a_new_volume, without_the_vow])
def test_a_member_without_memory_makes_no_majority_with_one_that_is_behind(disguise):
    with LocalCluster(3) as cluster:
        cluster.kill("n3")
        fill(cluster)
        cluster.kill("n1")
        cluster.kill("n2")
        shutil.rmtree(cluster.data_path("n2"))
        disguise(cluster)
        cluster.start("n2")
        cluster.start("n3")
        wait_until(lambda: cluster.figure("n2", "racos_silent") is not None, "started")
        assert cluster.figure("n2", "racos_silent") == 1
        cluster.start("n1")
        cluster.wait_ready()
        assert values(cluster) == VALUES


def test_nothing_is_put_aside_where_the_log_cannot_move():
    with LocalCluster(1) as cluster:
        cluster.stop("n1")
        data = cluster.data_path("n1")
        try:
            disk = Tmpfs(data / "log", 1 << 20)
        except OSError as error:
            pytest.skip(str(error))
        with closing(disk):
            shutil.copy(data / "log" / "vow", disk.inside)
            before = set(data.iterdir())
            done = run("recover", data, before=disk.prefix)
        assert set(data.iterdir()) == before
        assert done.returncode == 1
        assert f"{data / 'log'} is a mount point" in done.stderr.decode()
