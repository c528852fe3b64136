"""A cluster of the first version is upgraded one member after the other, while clients go on."""

import hashlib
import subprocess
import threading
from collections.abc import Iterator, Sequence
from pathlib import Path

import grpc
import pytest

from cluster.supervisor import LocalCluster, NodeSpec, State
from etcdshim.pb import rpc_pb2 as pb
from etcdshim.pb.rpc_pb2_grpc import AuthStub, ClusterStub, KVStub, LeaseStub, MaintenanceStub
from racos import syscalls
from tests.compat.endpoints import channel
from tests.mqtt.processes import wait_until
from tests.robustness.test_two_members import go_on_alone, make_two

pytestmark = [pytest.mark.process, pytest.mark.slow]

ROOT = Path(__file__).parents[2]
FIRST = "ad66fae"  # the commit that every later version must work beside
THREE_KINDS = "4f063e9"  # reads shorthand, but only the first three kinds of statements
PACKAGES = ("racos", "etcdshim", "cluster")
VALUE_BYTES = (10, 3000, 60_000)  # the last two are coded
PATIENCE = 20.0
# Old members take it that `os` has these calls, which in some builds of Python it has not.
SITE = f"""
import os, runpy
if not hasattr(os, "RWF_DSYNC"):
    calls, plain = runpy.run_path({syscalls.__file__!r}), os.pwritev
    os.RWF_DSYNC, os.RWF_NOWAIT, os.preadv = map(calls.get, ("RWF_DSYNC", "RWF_NOWAIT", "preadv"))
    os.pwritev = lambda *given: (calls["pwritev"] if given[3:] else plain)(*given)
"""


@pytest.fixture(scope="module")
def first_version(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return source_of(FIRST, tmp_path_factory.mktemp("first"))


def source_of(commit: str, tree: Path) -> Path:
    archive = subprocess.run(
        ["git", "archive", commit, *PACKAGES], cwd=ROOT, capture_output=True, check=False
    )
    if archive.returncode:
        pytest.skip(f"this copy has no history: {archive.stderr.decode().strip()}")
    subprocess.run(["tar", "-x", "-C", tree], input=archive.stdout, check=True)
    (tree / "sitecustomize.py").write_text(SITE)
    return tree


class Upgraded(LocalCluster):
    """Members run the old source until they are named in `new`."""

    def __init__(self, old: Path, nodes: int = 3, flags: Sequence[str] = ()) -> None:
        super().__init__(nodes, flags=flags)
        self.old = old
        self.new: set[str] = set()

    def command(self, node: NodeSpec) -> list[str]:
        command = super().command(node)
        if node.name in self.new:
            return command
        module = command.index("-m") + 1
        command[module] = "cluster.cli"
        return ["/usr/bin/env", f"PYTHONPATH={self.old}", *command]


class Writer(threading.Thread):
    """Puts, one after the other, in turn through those members that stay."""

    def __init__(self, endpoints: Sequence[str], first: int) -> None:
        super().__init__()
        self.endpoints = endpoints
        self.first = self.next = first
        self.stopping = threading.Event()
        self.error: Exception | None = None

    def run(self) -> None:
        try:
            with channel(self.endpoints[0]) as one, channel(self.endpoints[1]) as other:
                stubs = [KVStub(one), KVStub(other)]
                while not self.stopping.wait(0.02):
                    stubs[self.next % 2].Put(put(self.next), timeout=PATIENCE)
                    self.next += 1
        except Exception as error:  # the test raises it
            self.error = error


def value(number: int) -> bytes:
    return hashlib.shake_128(b"%d" % number).digest(VALUE_BYTES[number % 3])


def put(number: int) -> pb.PutRequest:
    return pb.PutRequest(key=b"k%05d" % number, value=value(number), lease=7 * (number % 5 == 0))


def everything(cluster: LocalCluster, count: int) -> Iterator[int]:
    """The hash of each member, all at one revision, after a look at all keys."""
    for endpoint in cluster.endpoints():
        with channel(endpoint) as open_channel:
            request = pb.RangeRequest(key=b"k", range_end=b"l")
            found = KVStub(open_channel).Range(request, timeout=PATIENCE)
            assert {kv.key: kv.value for kv in found.kvs} == {
                b"k%05d" % number: value(number) for number in range(count)
            }
            request = pb.HashKVRequest(revision=count + 1)
            yield MaintenanceStub(open_channel).HashKV(request, timeout=PATIENCE).hash


def add_role(endpoint: str) -> None:
    """Members of the first version would not know what that is."""
    with channel(endpoint) as open_channel:
        AuthStub(open_channel).RoleAdd(pb.AuthRoleAddRequest(name="r"), timeout=PATIENCE)


def update_member(endpoint: str) -> None:
    """Likewise; it changes no address."""
    with channel(endpoint) as open_channel:
        stub = ClusterStub(open_channel)  # type: ignore[no-untyped-call]
        (member, *_) = stub.MemberList(pb.MemberListRequest(), timeout=PATIENCE).members
        update = pb.MemberUpdateRequest(ID=member.ID, peerURLs=member.peerURLs)
        stub.MemberUpdate(update, timeout=PATIENCE)


def test_members_of_the_first_version_are_replaced_one_by_one(first_version: Path) -> None:
    with Upgraded(first_version) as cluster:
        with channel(cluster.endpoints()[0]) as open_channel:
            LeaseStub(open_channel).LeaseGrant(pb.LeaseGrantRequest(ID=7, TTL=600))
            for number in range(10):
                KVStub(open_channel).Put(put(number))
        written = 10
        for name in cluster.names:
            others = [cluster.endpoint(other) for other in cluster.names if other != name]
            writer = Writer(others, written)
            writer.start()
            cluster.stop(name)
            cluster.new.add(name)
            cluster.start(name)
            cluster.wait_ready()
            writer.stopping.set()
            writer.join(PATIENCE)
            assert writer.error is None
            assert writer.next > writer.first + 10
            written = writer.next
            hashes = set(everything(cluster, written))
            if len(cluster.new) == 3:
                assert len(hashes) == 1
                add_role(cluster.endpoint(name))
                update_member(cluster.endpoint(name))
            else:
                for change in (add_role, update_member):
                    with pytest.raises(grpc.RpcError, match="every member to know them"):
                        change(cluster.endpoint(name))
        logs = "".join(cluster.log_path(name).read_text() for name in cluster.names)
        assert "the others are of an earlier version" in logs  # they were
        assert "ERROR" not in logs
        assert "state.differs" not in logs
        with channel(cluster.endpoints()[2]) as open_channel:
            lease = LeaseStub(open_channel).LeaseTimeToLive(
                pb.LeaseTimeToLiveRequest(ID=7, keys=True), timeout=PATIENCE
            )
            assert len(lease.keys) == len(range(0, written, 5))


def test_the_first_version_keeps_its_veto_or_stops(first_version):
    """It would say 0 where the others count on it not to."""

    def write(count):
        with channel(cluster.endpoint("n1")) as open_channel:
            for number in count:
                KVStub(open_channel).Put(put(number), timeout=PATIENCE)

    def lose_lane():
        cluster.stop("n3")
        wait_until(lambda: cluster.lanes_off() == {"n3"}, "its lane is off", PATIENCE)

    def come_back():
        cluster.start("n3")
        cluster.wait_ready()
        wait_until(lambda: cluster.lanes_off() == set(), "its lane is on", PATIENCE)

    with Upgraded(first_version, flags=("--lane-off-after=300ms",)) as cluster:
        with channel(cluster.endpoint("n1")) as open_channel:
            LeaseStub(open_channel).LeaseGrant(pb.LeaseGrantRequest(ID=7, TTL=600))
        lose_lane()
        write(range(3))
        for name in ("n1", "n2"):  # their directories have epochs as that version writes them
            cluster.stop(name)
            cluster.new.add(name)
            cluster.start(name)
        write(range(3, 6))
        assert cluster.lanes_off() == {"n3"}
        come_back()
        lose_lane()
        come_back()
        assert len(list(everything(cluster, 6))) == 3

        lose_lane()
        cluster.new.add("n3")
        come_back()
        lose_lane()
        write(range(6, 9))
        cluster.new.remove("n3")
        cluster.start("n3")
        wait_until(lambda: cluster.state("n3") is not State.RUNNING, "it stops", PATIENCE)
        assert "a command of unknown kind" in cluster.log_path("n3").read_text()
        cluster.new.add("n3")
        come_back()
        assert len(set(everything(cluster, 9))) == 1


def test_members_that_know_less_shorthand_work_beside_new_ones(tmp_path):
    cluster = Upgraded(source_of(THREE_KINDS, tmp_path))
    cluster.new.update(cluster.names[:2])
    with cluster:
        for number in range(18):
            with channel(cluster.endpoints()[number // 3 % 3]) as open_channel:
                request = pb.PutRequest(key=b"k%05d" % number, value=value(number))
                KVStub(open_channel).Put(request, timeout=PATIENCE)
        assert len(set(everything(cluster, 18))) == 1
        for name in cluster.names:
            assert "bad_frame" not in cluster.log_path(name).read_text()


def assert_that_nobody_is_removed(cluster, why):
    with channel(cluster.endpoint("n1")) as open_channel:
        stub = ClusterStub(open_channel)
        members = stub.MemberList(pb.MemberListRequest(), timeout=PATIENCE).members
        calls = [stub.MemberRemove.future(pb.MemberRemoveRequest(ID=each.ID)) for each in members]
        assert [why in call.exception(PATIENCE).details() for call in calls] == [True, True]


def test_two_members_of_the_first_version_become_two_copies(first_version):
    """That gave each of them half of every large value."""
    written = 0
    with Upgraded(first_version, 2) as cluster:
        with channel(cluster.endpoint("n1")) as open_channel:
            LeaseStub(open_channel).LeaseGrant(pb.LeaseGrantRequest(ID=7, TTL=600))
        for name in cluster.names:
            for endpoint in cluster.endpoints() * 3:
                with channel(endpoint) as open_channel:
                    KVStub(open_channel).Put(put(written), timeout=PATIENCE)
                written += 1
            cluster.stop(name)
            cluster.new.add(name)
            cluster.start(name)
            cluster.wait_ready()
            if name == "n1":
                assert_that_nobody_is_removed(cluster, "n2 did not say so yet")
        make_two(cluster)
        for name in cluster.names:
            cluster.kill(name)
        go_on_alone(cluster, "n2")
        with channel(cluster.endpoint("n2")) as open_channel:
            found = KVStub(open_channel).Range(pb.RangeRequest(key=b"k", range_end=b"l"), PATIENCE)
        assert [kv.value for kv in found.kvs] == [value(number) for number in range(written)]
