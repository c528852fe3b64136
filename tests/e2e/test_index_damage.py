"""A node whose index is gone, old or damaged: it answers rightly all the same, or says why not."""

import fcntl
import random
import shutil
import signal
import subprocess
from collections.abc import Callable
from pathlib import Path

import grpc
import pytest

from cluster.members import add, remove
from cluster.spec import ClusterSpec, lay_out
from cluster.supervisor import LocalCluster
from racos.storage.index import OWNER
from tests.compat.endpoints import channel
from tests.e2e.calls import Client
from tests.e2e.serving import refusal, serve, serving
from tests.mqtt.processes import wait_until
from tests.robustness.faults import wait_gone
from tests.robustness.load import PATIENCE

pytestmark = [pytest.mark.process, pytest.mark.slow]

VALUES = 400


def value(number: int) -> bytes:
    return b"value number %d " % number * 100


@pytest.fixture(scope="module")
def spec() -> ClusterSpec:
    return lay_out(1, system="racos", client_port=0)


@pytest.fixture(scope="module")
def pristine(spec: ClusterSpec, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A data directory with some values in it, left by an orderly stop, which flushes the index;
    beside it the index as it was when half of them were there."""
    data = tmp_path_factory.mktemp("data") / "n1"
    for half in range(2):
        with serving(flags(spec, data)) as process, channel(spec.nodes[0].endpoint) as opened:
            client = Client(opened)
            for number in range(half, VALUES, 2):
                client.put(key=b"key/%03d" % number, value=value(number))
            stop(process)
        if not half:
            shutil.copytree(data / "index", data.parent / "old")
    return data


@pytest.fixture
def data(pristine: Path, tmp_path: Path) -> Path:
    shutil.copytree(pristine, tmp_path / "n1")
    return tmp_path / "n1"


def flags(spec: ClusterSpec, data: Path) -> list[str]:
    return [*spec.node_flags(spec.nodes[0], data), "--log-level=warn"]


def stop(process: subprocess.Popen[str]) -> None:
    process.send_signal(signal.SIGTERM)
    assert process.wait(10) == 0


def check(spec: ClusterSpec, data: Path) -> None:
    """A node that starts here has every value, and takes another."""
    with serving(flags(spec, data)) as process, channel(spec.nodes[0].endpoint) as opened:
        client = Client(opened)
        found = client.range(key=b"key/", range_end=b"key0")
        assert [kv.value for kv in found.kvs] == [value(number) for number in range(VALUES)]
        assert found.header.revision == VALUES + 1
        client.put(key=b"other", value=b"x")
        stop(process)


def gone(index: Path) -> None:
    shutil.rmtree(index)


def a_file_gone(index: Path) -> None:
    sorted(index.glob("*.sst"))[0].unlink()


def all_files_cut(index: Path) -> None:
    for path in index.glob("*.sst"):
        path.write_bytes(path.read_bytes()[: path.stat().st_size // 2])


def books_cut(index: Path) -> None:
    for path in index.glob("MANIFEST*"):
        path.write_bytes(path.read_bytes()[:40])


def books_break_off(index: Path) -> None:
    """One bit, in the length of the first record that names a file."""
    (path,) = index.glob("MANIFEST*")
    data, at = bytearray(path.read_bytes()), 0
    while (end := at + 7 + int.from_bytes(data[at + 4 : at + 6], "little")) < data.index(OWNER):
        at = end
    data[at + 5] ^= 0x20
    path.write_bytes(data)


def bytes_flipped(index: Path) -> None:
    rng = random.Random(1)
    for path in sorted(index.glob("*.sst")) + sorted(index.glob("*.blob")):
        data = bytearray(path.read_bytes())
        for _ in range(5):
            data[rng.randrange(len(data))] ^= 1 << rng.randrange(8)
        path.write_bytes(data)


@pytest.mark.parametrize(
    "harm",
    [gone, a_file_gone, all_files_cut, books_cut, books_break_off],
    ids=lambda harm: harm.__name__,
)
def test_it_is_rebuilt_from_the_log(
    spec: ClusterSpec, data: Path, harm: Callable[[Path], None]
) -> None:
    harm(data / "index")
    check(spec, data)
    assert [each.name for each in data.glob("index*")] == ["index"]


def test_one_that_another_process_has_open_is_not(spec, data):
    with (data / "index" / "LOCK").open("w") as lock:
        fcntl.lockf(lock, fcntl.LOCK_EX)
        assert "another process may be using it" in refusal(serve(flags(spec, data)))
    check(spec, data)


def test_an_index_that_is_the_only_copy_outlives_a_start_that_cannot_open_it() -> None:
    """Its member has taken the state of another one, and is alone now."""
    with LocalCluster(1) as cluster:
        with channel(cluster.endpoint("n1")) as opened:
            Client(opened).put(key=b"k", value=b"from before")
        add(cluster, 1, PATIENCE)
        remove(cluster, "n1", PATIENCE)
        cluster.stop("n2")
        with (cluster.data_path("n2") / "index" / "LOCK").open("w") as lock:
            fcntl.lockf(lock, fcntl.LOCK_EX)
            cluster.start("n2")
            wait_gone(cluster, ["n2"], PATIENCE)
        assert "it is kept" in cluster.log_path("n2").read_text()
        unopenable = Path(lock.name)
        unopenable.unlink()
        unopenable.mkdir()
        cluster.start("n2")
        wait_gone(cluster, ["n2"], PATIENCE)
        assert "it is kept, as the log cannot replace it" in cluster.log_path("n2").read_text()
        unopenable.rmdir()
        cluster.start("n2")
        cluster.wait_ready(PATIENCE)
        with channel(cluster.endpoint("n2")) as opened:
            assert Client(opened).range(key=b"k").kvs[0].value == b"from before"


def test_so_do_its_files_if_their_list_breaks_off() -> None:
    with LocalCluster(1, flags=["--segment-bytes=1048576", "--history-bytes=1048576"]) as cluster:
        index, log = (cluster.data_path("n1") / name for name in ("index", "log"))
        first = min(log.glob("*.log"))
        with channel(cluster.endpoint("n1")) as opened:
            for number in range(2 * VALUES):
                Client(opened).put(key=b"%d" % number, value=value(number))
        wait_until(lambda: not first.exists(), "the log's cleaning")
        cluster.stop("n1")
        (books,) = index.glob("MANIFEST*")
        sound = books.read_bytes()
        books_break_off(index)
        for _ in range(2):
            cluster.start("n1")
            wait_gone(cluster, ["n1"], PATIENCE)
        assert "index.kept" in cluster.log_path("n1").read_text()
        shutil.rmtree(index)
        index.with_suffix(".kept").rename(index)
        books.write_bytes(sound)
        cluster.start("n1")
        cluster.wait_ready(PATIENCE)
        with channel(cluster.endpoint("n1")) as opened:
            assert Client(opened).range(key=b"0").kvs[0].value == value(0)


def test_an_older_copy_is_brought_up_to_date(spec: ClusterSpec, pristine: Path, data: Path) -> None:
    shutil.rmtree(data / "index")
    shutil.copytree(pristine.parent / "old", data / "index")
    check(spec, data)


def test_a_damaged_value_found_by_a_read_is_never_served(spec: ClusterSpec, data: Path) -> None:
    """The node stops with one line; it rebuilds the index when it starts again."""
    bytes_flipped(data / "index")
    served: list[bytes] = []
    with serving(flags(spec, data)) as process, channel(spec.nodes[0].endpoint) as opened:
        client = Client(opened)
        try:
            found = client.range(key=b"key/", range_end=b"key0")
            served = [kv.value for kv in found.kvs]
        except Exception:  # whatever the call ends with: the node is going down
            assert process.wait(10) == 70
            assert process.stderr is not None
            assert "index is damaged" in process.stderr.read()
    assert served in ([], [value(number) for number in range(VALUES)])
    check(spec, data)


@pytest.mark.parametrize("options", [{}, {"serializable": True}, {"revision": 300}], ids=str)
def test_nor_is_one_that_rots_while_the_node_runs(spec: ClusterSpec, data: Path, options) -> None:
    """A start finds most damage by itself, so that no read meets it."""
    with serving(flags(spec, data)) as process, channel(spec.nodes[0].endpoint) as opened:
        bytes_flipped(data / "index")
        with pytest.raises(grpc.RpcError) as refused:
            Client(opened).range(key=b"key/", range_end=b"key0", **options)
        assert refused.value.code() == grpc.StatusCode.UNAVAILABLE
        assert process.wait(10) == 70
        assert "index is damaged" in process.stderr.read().splitlines()[-1]
    check(spec, data)


def test_a_log_that_lacks_what_the_index_has_is_refused(spec: ClusterSpec, data: Path) -> None:
    shutil.rmtree(data / "log")
    assert "the log is gone, its index is here" in refusal(serve(flags(spec, data)))
    other = data.with_name("other")
    with serving(flags(spec, other)) as process:
        stop(process)
    (other / "log").rename(data / "log")
    told = refusal(serve(flags(spec, data)))
    assert "log and index do not belong together" in told


def test_an_index_of_another_member_is_refused_or_rebuilt(
    spec: ClusterSpec, data: Path, tmp_path: Path
) -> None:
    """It is somebody else's: nothing of it is used."""
    other = lay_out(1, system="racos", client_port=0)
    elsewhere = tmp_path / "elsewhere"
    with serving(flags(other, elsewhere)) as process:
        stop(process)
    shutil.rmtree(data / "index")
    shutil.copytree(elsewhere / "index", data / "index")
    check(spec, data)
