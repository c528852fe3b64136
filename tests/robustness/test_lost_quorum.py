"""Members destroyed for good while clients write: what `racos salvage` makes of the others."""

import re
import shutil
import threading
import time
from collections.abc import Sequence
from pathlib import Path

import grpc
import pytest

from cluster.members import add
from cluster.supervisor import READY_TIMEOUT, LocalCluster
from racos.backup.source import Source
from racos.mvcc.command import KeyValue
from tests.compat.endpoints import channel
from tests.e2e.backups import dump, etcdctl, racos, restore_into
from tests.e2e.calls import Client
from tests.e2e.serving import Ended
from tests.e2e.test_backup import fill

pytestmark = [pytest.mark.process, pytest.mark.slow]

SMALL, LARGE = 30, 9000  # bytes of values
WRITES_MIN = 40  # that each writer has acknowledged before the kill


def value(key: bytes, number: int) -> bytes:
    size = LARGE if key.startswith(b"large") else SMALL
    return b"%b %06d " % (key, number) + b"." * (size - 15)


class Writers:
    """Each puts its own keys in turn, one after the other, at one member, until that is gone."""

    def __init__(self, cluster: LocalCluster) -> None:
        self.asked: dict[bytes, int] = {}
        self.acknowledged: dict[bytes, int] = {}
        self.count = [0] * len(cluster.names)
        self._threads = [
            threading.Thread(target=self._write, args=(lane, cluster.endpoint(name)))
            for lane, name in enumerate(cluster.names)
        ]
        for thread in self._threads:
            thread.start()

    def _write(self, lane: int, endpoint: str) -> None:
        keys = [b"%b/%d/%d" % (kind, lane, at) for at in range(3) for kind in (b"small", b"large")]
        with channel(endpoint) as opened:
            client = Client(opened)
            try:
                while True:
                    for key in keys:
                        number = self.asked.get(key, 0) + 1
                        self.asked[key] = number
                        client.put(key=key, value=value(key, number))
                        self.acknowledged[key] = number
                        self.count[lane] += 1
            except grpc.RpcError:
                return

    def wait(self, but: int = -1) -> None:
        """Until each has some more writes, but one whose member is gone."""
        wanted = [count + WRITES_MIN * (lane != but) for lane, count in enumerate(self.count)]
        deadline = time.monotonic() + 30
        while any(count < least for count, least in zip(self.count, wanted, strict=True)):
            assert time.monotonic() < deadline
            time.sleep(0.005)

    def end(self) -> None:
        for thread in self._threads:
            thread.join(30)
            assert not thread.is_alive()


def write_until_killed(cluster: LocalCluster) -> Writers:
    """All members at once."""
    writers = Writers(cluster)
    writers.wait()
    for name in cluster.names:
        cluster.kill(name)
    writers.end()
    return writers


def salvage(directories: Sequence[Path], file: Path, *flags: str) -> Ended:
    return racos("salvage", *map(str, directories), "--to", str(file), *flags)


def contents(directories: Sequence[Path]) -> dict[Path, bytes]:
    found = (path for directory in directories for path in directory.rglob("*"))
    return {path: path.read_bytes() for path in found if path.is_file()}


def keys_in(file: Path) -> dict[bytes, KeyValue]:
    """The newest version of each key."""
    with Source(file) as source:
        return {kv.key: kv for kv in source.versions()}


def check(found: dict[bytes, KeyValue], writers: Writers, kind: bytes = b"") -> None:
    """Every acknowledged write is there, and none twice."""
    for key, number in writers.acknowledged.items():
        if key.startswith(kind):
            kv = found[key]
            assert kv.version in (number, writers.asked[key]), key
            assert kv.value == value(key, kv.version), key


@pytest.mark.parametrize("total", [3, 5])
def test_with_n_minus_f_directories_every_acknowledged_write_is_there(
    total: int, tmp_path: Path
) -> None:
    with LocalCluster(total, data_dir=tmp_path / "c") as cluster:
        writers = write_until_killed(cluster)
        left = [cluster.data_path(name) for name in cluster.names[total // 2 :]]
        for name in cluster.names[: total // 2]:
            shutil.rmtree(cluster.data_path(name))
        ended = salvage(left, tmp_path / "left.db")
        assert ended.code == 0, ended
        assert "every write that was acknowledged" in ended.out
        check(keys_in(tmp_path / "left.db"), writers)


def test_two_directories_of_five_have_the_small_values_once(tmp_path: Path) -> None:
    with LocalCluster(5, data_dir=tmp_path / "c") as cluster:
        writers = Writers(cluster)
        writers.wait()
        cluster.kill("n1")  # the others go on without it, and its lane is settled
        writers.wait(but=0)
        for name in cluster.names[1:]:
            cluster.kill(name)
        writers.end()
        left = [cluster.data_path(name) for name in ("n3", "n4")]
        ended = salvage(left, tmp_path / "left.db", "--accept-loss")
        assert ended.code == 3, ended
        assert "too few of 5 members to be sure" in ended.out
        check(keys_in(tmp_path / "left.db"), writers, b"small")


def test_damage_in_one_directory_is_made_good_from_another(tmp_path: Path) -> None:
    with LocalCluster(3, data_dir=tmp_path / "c") as cluster:
        writers = write_until_killed(cluster)
        left = [cluster.data_path(name) for name in cluster.names]
        segment = left[0] / "log" / f"{1:016x}.log"
        data = bytearray(segment.read_bytes())
        used = len(data.rstrip(b"\0"))
        for at in range(used // 4, used, used // 20):
            data[at : at + 50] = bytes(50)
        segment.write_bytes(data)
        ended = salvage(left, tmp_path / "left.db")
        assert ended.code == 0, ended
        assert "cannot be read" in ended.out
        assert "every write that was acknowledged" in ended.out
        check(keys_in(tmp_path / "left.db"), writers)


def test_a_bad_value_in_the_only_index_costs_one_key(tmp_path: Path) -> None:
    """n2 took its state from n1, so its log never had these writes."""
    values = {b"key%d" % number: b"value %d " % number * 200 for number in range(5)}
    file = tmp_path / "left.db"
    with LocalCluster(1, data_dir=tmp_path / "c") as cluster:
        with channel(cluster.endpoint("n1")) as opened:
            for key, data in values.items():
                Client(opened).put(key=key, value=data)
        add(cluster, 2, READY_TIMEOUT)
        etcdctl(f"--endpoints={cluster.endpoint('n2')}", "put", "last", "word")
        for name in cluster.names:
            cluster.stop(name)
        left = cluster.data_path("n2")
        for path in left.glob("index/*.blob"):
            path.write_bytes(path.read_bytes().replace(b"value 3", b"value 9"))
        assert salvage([left], file).code == 1
        ended = salvage([left], file, "--accept-loss")
        assert ended.code == 3, ended
        assert "lost: the values of 1 keys: key3\n" in ended.out
    new = LocalCluster(1)
    restore_into(new, file)
    with new, channel(new.endpoint("n1")) as opened:
        found = Client(opened).range(key=b"a", range_end=b"z").kvs
    del values[b"key3"]
    assert {kv.key: kv.value for kv in found} == values | {b"last": b"word"}


def test_a_cluster_that_has_grown(tmp_path: Path) -> None:
    """Values are coded for one member, and for three."""
    with LocalCluster(1, data_dir=tmp_path / "c") as cluster:
        writers = Writers(cluster)
        writers.wait()
        add(cluster, 2, READY_TIMEOUT)
        writers.wait()
        for name in cluster.names:
            cluster.kill(name)
        writers.end()
        left = [cluster.data_path(name) for name in ("n2", "n3")]
        ended = salvage([*left, cluster.data_path("n1")], tmp_path / "all.db")
        assert ended.code == 0, ended
        check(keys_in(tmp_path / "all.db"), writers)
        ended = salvage(left, tmp_path / "left.db", "--accept-loss")
        assert ended.code in (0, 3), ended
        assert "every write that was acknowledged" in ended.out
        check(keys_in(tmp_path / "left.db"), writers, b"small")


def test_one_directory_of_three_has_the_small_values_and_names_the_large_ones(
    tmp_path: Path,
) -> None:
    with LocalCluster(3, data_dir=tmp_path / "c") as cluster:
        writers = write_until_killed(cluster)
        left = [cluster.data_path("n2")]
        for name in ("n1", "n3"):
            shutil.rmtree(cluster.data_path(name))
        before = contents(left)
        file = tmp_path / "left.db"

        refused = salvage(left, file)
        assert refused.code == 1
        assert "too few of 3 members to be sure" in refused.out
        told = re.search(r"lost: the values of (\d+) keys: (large/.*)", refused.out)
        assert told, refused.out
        # A member that was late for a moment had its fragment written to this one as well.
        lost = {name.encode() for name in told[2].split(", ")}
        assert len(lost) == int(told[1])
        assert refused.err.startswith(f"racos: {file} was not written, as something is lost: ")
        assert not file.exists()

        ended = salvage(left, file, "--accept-loss")
        assert ended.code == 3, ended
        assert told[0] in ended.out
        found = keys_in(file)
        assert found.keys() == writers.asked.keys() - lost
        assert f"with {len(found)} keys" in ended.out
        check(found, writers, b"small")
        assert contents(left) == before
        assert sorted(path.name for path in tmp_path.iterdir()) == ["c", "left.db"]


def test_the_new_cluster_shows_all_that_the_old_one_did(tmp_path: Path) -> None:
    """Revisions, history, leases, users; of writes up to the moment of the kill."""
    with LocalCluster(3, data_dir=tmp_path / "c") as cluster:
        fill(cluster.endpoint("n1"))
        endpoint = f"--endpoints={cluster.endpoint('n3')}"
        etcdctl(endpoint, "user", "add", "root:secret")
        etcdctl(endpoint, "user", "grant-role", "root", "root")
        held = dump(cluster.endpoint("n2"))
        etcdctl(endpoint, "auth", "enable")
        etcdctl(endpoint, "--user=root:secret", "put", "last", "word")
        for name in cluster.names:
            cluster.kill(name)
        file = tmp_path / "left.db"
        ended = salvage([cluster.data_path("n2"), cluster.data_path("n3")], file)
        assert ended.code == 0, ended
    new = LocalCluster(3)
    restore_into(new, file)
    with new:
        endpoint = f"--endpoints={new.endpoint('n1')}"
        assert etcdctl(endpoint, "--user=root:secret", "get", "last") == "last\nword\n"
        etcdctl(endpoint, "--user=root:secret", "auth", "disable")
        found = dump(new.endpoint("n1"))
        assert found.revision == held.revision + 1
        assert {at: found.keys[at] for at in held.keys} == held.keys
        assert found.events[:-1] == held.events
        assert found.leases == held.leases


def test_a_directory_of_a_former_cluster_with_the_same_flags_is_refused(three, tmp_path):
    """It is further, so its keys would take the place of the present ones."""
    for number in range(5):
        etcdctl(f"--endpoints={three.endpoint('n3')}", "put", f"former{number}", "")
    three.stop_all()
    for name in three.names:
        shutil.move(three.data_path(name), tmp_path / name)
    three.start_all()
    three.wait_ready()
    etcdctl(f"--endpoints={three.endpoint('n1')}", "put", "present", "")
    three.stop_all()
    left = [str(three.data_path(name)) for name in ("n1", "n2")]
    done = racos("salvage", *left, str(tmp_path / "n3"), "--to", str(tmp_path / "out.db"))
    assert done.code == 1
    assert f"{tmp_path / 'n3'} is of another cluster than {left[0]}, though" in done.err
