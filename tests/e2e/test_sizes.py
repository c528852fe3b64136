"""dbSize is what the disk holds, dbSizeInUse what of that is needed."""

import os
import time
from collections.abc import Callable
from typing import NamedTuple

import grpc
import pytest

from cluster.supervisor import LocalCluster
from etcdshim.pb import rpc_pb2 as pb
from etcdshim.pb.rpc_pb2_grpc import KVStub, MaintenanceStub
from tests.compat.endpoints import channel

pytestmark = [pytest.mark.process, pytest.mark.slow]

KEYS = 60
SIZE = 64 << 10
FRAGMENT = SIZE // 2  # k = 2
HUGE = 10 << 20
PATIENCE = 10.0


class Sizes(NamedTuple):
    db: int
    in_use: int


class Member:
    def __init__(self, endpoint: grpc.Channel) -> None:
        self._kv = KVStub(endpoint)  # type: ignore[no-untyped-call]
        self._maintenance = MaintenanceStub(endpoint)  # type: ignore[no-untyped-call]

    def fill(self) -> int:
        """Every key once; the revision of the last write."""
        revision = 0
        for key in range(KEYS):
            revision = self.put(b"k%d" % key, os.urandom(SIZE))
        return revision

    def put(self, key: bytes, value: bytes) -> int:
        return int(self._kv.Put(pb.PutRequest(key=key, value=value)).header.revision)

    def compact(self, revision: int, *, physical: bool = False) -> None:
        self._kv.Compact(pb.CompactionRequest(revision=revision, physical=physical))

    def clear(self) -> int:
        answer = self._kv.DeleteRange(pb.DeleteRangeRequest(key=b"k", range_end=b"l"))
        return int(answer.header.revision)

    def put_together(self, values: dict[bytes, bytes]) -> int:
        puts = [{"request_put": {"key": key, "value": value}} for key, value in values.items()]
        return int(self._kv.Txn(pb.TxnRequest(success=puts)).header.revision)

    def get(self, key: bytes) -> bytes:
        return self._kv.Range(pb.RangeRequest(key=key)).kvs[0].value

    def defragment(self) -> None:
        self._maintenance.Defragment(pb.DefragmentRequest())

    def sizes(self) -> Sizes:
        status = self._maintenance.Status(pb.StatusRequest())
        assert status.dbSizeInUse <= status.dbSize
        return Sizes(status.dbSize, status.dbSizeInUse)

    def settled(self, in_use: float, share: float) -> Sizes:
        """While another member is slow this one holds more than its own fragments."""
        deadline = time.monotonic() + PATIENCE
        while (found := self.sizes()).in_use > in_use * (1 + share):
            assert time.monotonic() < deadline, found
            time.sleep(0.05)
        assert found.in_use >= in_use * (1 - share)
        return found

    def await_in_use(self, is_reached: Callable[[int], bool]) -> int:
        """Compaction drops versions beside the traffic; never does more come into use meanwhile."""
        deadline = time.monotonic() + PATIENCE
        seen = [self.sizes().in_use]
        while not is_reached(seen[-1]):
            assert time.monotonic() < deadline, seen[-5:]
            seen.append(self.sizes().in_use)
        assert seen == sorted(seen, reverse=True)
        return seen[-1]


def on_disk(cluster: LocalCluster, name: str) -> int:
    """Bytes of the files of log and index."""
    data = cluster.data_path(name)
    files = [*(data / "log").glob("*.log"), *(data / "index").iterdir()]
    return sum(each.stat().st_size for each in files)


def test_sizes_are_those_of_the_files_and_of_what_is_needed() -> None:
    flags = (f"--max-request-bytes={2 * HUGE}",)
    with LocalCluster(3, flags=flags) as cluster, channel(cluster.endpoints()[0]) as endpoint:
        member = Member(endpoint)
        empty = member.sizes()
        assert empty.in_use < 20_000
        member.fill()
        once = member.settled(KEYS * FRAGMENT, 0.05)
        revision = member.fill()
        twice = member.settled(2 * KEYS * FRAGMENT, 0.05)
        assert twice.db == pytest.approx(on_disk(cluster, "n1"), rel=0.01)
        member.compact(revision)
        assert member.await_in_use(lambda used: used < 1.1 * once.in_use) > 0.9 * once.in_use
        member.compact(member.clear(), physical=True)
        assert member.sizes().in_use < 20_000, "it is gone when the answer comes"
        assert member.sizes().db == pytest.approx(on_disk(cluster, "n1"), rel=0.01)
        member.put(b"huge", os.urandom(HUGE))
        member.settled(HUGE // 2, 0.01)


def test_a_defragmentation_frees_what_was_written_together_with_a_value_that_stays() -> None:
    with LocalCluster(3) as cluster, channel(cluster.endpoints()[0]) as endpoint:
        member, value = Member(endpoint), os.urandom(SIZE)
        member.put_together({b"stays": value} | {b"k%d" % at: os.urandom(SIZE) for at in range(15)})
        member.clear()
        member.compact(member.put(b"other", b""), physical=True)
        member.settled(16 * FRAGMENT, 0.05)
        member.defragment()
        member.settled(FRAGMENT, 0.1)
        cluster.stop_all()
        cluster.start_all()
        cluster.wait_ready()
        with channel(cluster.endpoints()[1]) as other:
            assert Member(other).get(b"stays") == value
