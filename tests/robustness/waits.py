"""`python -m tests.robustness.waits`: how long others wait for long requests, or for many.

For each such request, prints the longest time that a serializable get to the same member took
meanwhile. The request is made by another process: its answer would hold up the one that measures.
"""

import argparse
import time
from collections.abc import Callable
from concurrent.futures import Executor, ProcessPoolExecutor
from itertools import batched, islice
from multiprocessing import get_context
from typing import NamedTuple

import grpc

from cluster.stock import EtcdCluster
from cluster.supervisor import LocalCluster
from etcdshim.pb import rpc_pb2 as pb
from etcdshim.pb.rpc_pb2_grpc import KVStub, LeaseStub, MaintenanceStub, WatchStub
from tests.compat.endpoints import channel

ALL = {"key": b"many/", "range_end": b"many0"}
KEY = b"many/%08d"
LEASE = 7
SCATTER = 7919  # a prime: keys are not taken in the order in which they were put
OTHER = pb.RequestOp(request_put=pb.PutRequest(key=b"other"))
AFTERMATH_SECONDS = 1.0  # some work is done after the answer
PATIENCE_SECONDS = 120.0


class Asker:
    """The requests; `revision` is the one at which all keys were there."""

    def __init__(self, connection: grpc.Channel, revision: int) -> None:
        self._connection = connection
        self._revision = revision
        self._kv = KVStub(connection)

    def list(self, **fields: object) -> None:
        self._kv.Range(pb.RangeRequest(**ALL, **fields), timeout=PATIENCE_SECONDS)

    def guard(self, version: int) -> None:
        compare = pb.Compare(**ALL, target=pb.Compare.VERSION, version=version)
        self._kv.Txn(pb.TxnRequest(compare=[compare], success=[OTHER]), timeout=PATIENCE_SECONDS)

    def write_and_list(self, put: bytes, *, old: bool = False) -> None:
        wanted = pb.RangeRequest(**ALL, revision=self._revision - 1 if old else 0, keys_only=True)
        write = pb.RequestOp(request_put=pb.PutRequest(key=put, lease=LEASE))
        request = pb.TxnRequest(success=[write, pb.RequestOp(request_range=wanted)])
        self._kv.Txn(request, timeout=PATIENCE_SECONDS)

    def many_lists(self) -> None:
        page = pb.RangeRequest(**ALL, limit=500)
        for call in [self._kv.Range.future(page, timeout=PATIENCE_SECONDS) for _ in range(800)]:
            call.result()

    def many_transactions(self) -> None:
        puts = [{"request_put": {"key": b"bulk/%d" % number}} for number in range(128)]
        request = pb.TxnRequest(success=puts)
        for call in [self._kv.Txn.future(request, timeout=PATIENCE_SECONDS) for _ in range(500)]:
            call.result()

    def many_watchers(self) -> None:
        """They read no event: their client takes what its windows allow."""
        create = pb.WatchRequest(create_request={"key": b"watched"})
        stub, put = WatchStub(self._connection), pb.PutRequest(key=b"watched")
        streams = [stub.Watch(iter([create]), timeout=PATIENCE_SECONDS) for _ in range(1000)]
        for stream in streams:
            next(stream)
        for call in [self._kv.Put.future(put, timeout=PATIENCE_SECONDS) for _ in range(500)]:
            call.result()

    def watch_each(self, *, deletes: bool = False) -> None:
        """One stream has a range around each key, and is closed."""
        count = self._kv.Range(pb.RangeRequest(**ALL, count_only=True)).count
        spans = ({"key": KEY % at, "range_end": KEY % (at + 1)} for at in range(count))
        requests = (pb.WatchRequest(create_request=span) for span in spans)
        stream = WatchStub(self._connection).Watch(requests, timeout=PATIENCE_SECONDS)
        assert all(answer.created for answer in islice(stream, count))
        if deletes:
            self.delete()
            assert all(answer.events for answer in islice(stream, count))
        stream.cancel()

    def watch_each_past(self) -> None:
        """One stream asks for the past of each key."""
        count = self._kv.Range(pb.RangeRequest(**ALL, count_only=True)).count
        keys = ({"key": KEY % (at * SCATTER % count), "start_revision": 1} for at in range(count))
        requests = (pb.WatchRequest(create_request=key) for key in keys)
        stream = WatchStub(self._connection).Watch(requests, timeout=PATIENCE_SECONDS)
        assert sum(len(answer.events) for answer in islice(stream, 2 * count)) == count
        stream.cancel()

    def lease_keys(self) -> None:
        request = pb.LeaseTimeToLiveRequest(ID=LEASE, keys=True)
        LeaseStub(self._connection).LeaseTimeToLive(request, timeout=PATIENCE_SECONDS)

    def leases(self) -> None:
        LeaseStub(self._connection).LeaseLeases(pb.LeaseLeasesRequest(), timeout=PATIENCE_SECONDS)

    def hash(self) -> None:
        MaintenanceStub(self._connection).Hash(pb.HashRequest(), timeout=PATIENCE_SECONDS)

    def delete(self, *, prev_kv: bool = False) -> None:
        request = pb.DeleteRangeRequest(**ALL, prev_kv=prev_kv)
        self._kv.DeleteRange(request, timeout=PATIENCE_SECONDS)

    def revoke(self) -> None:
        request = pb.LeaseRevokeRequest(ID=LEASE)
        LeaseStub(self._connection).LeaseRevoke(request, timeout=PATIENCE_SECONDS)

    def watch(self) -> None:
        create = pb.WatchCreateRequest(**ALL, start_revision=self._revision + 1, prev_kv=True)
        requests = iter([pb.WatchRequest(create_request=create)])
        for answer in WatchStub(self._connection).Watch(requests, timeout=PATIENCE_SECONDS):
            if any(event.type == event.DELETE for event in answer.events):
                return

    def snapshot(self) -> None:
        stub = MaintenanceStub(self._connection)
        for _ in stub.Snapshot(pb.SnapshotRequest(), timeout=PATIENCE_SECONDS):
            pass


class Case(NamedTuple):
    ask: Callable[[Asker], None]
    is_fresh: bool = False  # it needs a new cluster, as the one before has lost its keys
    has_leases: bool = False  # that cluster has as many leases as keys


CASES = {
    "a sorted list with a short answer": Case(
        lambda asker: asker.list(sort_target="VALUE", sort_order="ASCEND", limit=1), is_fresh=True
    ),
    "a list of all names": Case(lambda asker: asker.list(keys_only=True)),
    "a list of all values": Case(Asker.list),
    "a guard that fails at its first key": Case(lambda asker: asker.guard(0)),
    "a guard that holds": Case(lambda asker: asker.guard(1)),
    "a write and a list": Case(lambda asker: asker.write_and_list(b"other")),
    "a write and an old list": Case(lambda asker: asker.write_and_list(b"other", old=True)),
    "a write and a list that has it": Case(lambda asker: asker.write_and_list(b"many/new")),
    "the keys of a lease": Case(Asker.lease_keys),
    "a range delete": Case(Asker.delete),
    "a watch that begins before it": Case(Asker.watch),
    "a snapshot with it": Case(Asker.snapshot),
    "a range delete with the previous values": Case(
        lambda asker: asker.delete(prev_kv=True), is_fresh=True
    ),
    "the end of a lease": Case(Asker.revoke, is_fresh=True),
    "a list of all leases": Case(Asker.leases, is_fresh=True, has_leases=True),
    "a hash with them": Case(Asker.hash),
    "a snapshot with them": Case(Asker.snapshot),
    "a watcher for each key": Case(Asker.watch_each, is_fresh=True),
    "a range delete that they see": Case(lambda asker: asker.watch_each(deletes=True)),
    "a watcher for the past of each key": Case(Asker.watch_each_past, is_fresh=True),
    "800 pages at once": Case(Asker.many_lists, is_fresh=True),
    "500 transactions at once": Case(Asker.many_transactions),
    "500 puts for 1,000 watchers": Case(Asker.many_watchers),
}


def fill(endpoint: str, keys: int, size: int) -> int:
    """Put the keys, all with one lease; the revision then."""
    with channel(endpoint) as connection:
        LeaseStub(connection).LeaseGrant(pb.LeaseGrantRequest(ID=LEASE, TTL=3600))
        for first in range(0, keys, 125):
            request = pb.TxnRequest()
            for number in range(first, min(first + 125, keys)):
                put = request.success.add().request_put
                put.key, put.value, put.lease = KEY % number, bytes(size), LEASE
            answer = KVStub(connection).Txn(request, timeout=PATIENCE_SECONDS)
    return answer.header.revision


def grant(endpoint: str, leases: int) -> None:
    request = pb.LeaseGrantRequest(TTL=3600)
    with channel(endpoint) as connection:
        begin = LeaseStub(connection).LeaseGrant.future
        for some in batched(range(leases), 500, strict=False):
            for call in [begin(request, timeout=PATIENCE_SECONDS) for _ in some]:
                call.result()


def ask(endpoint: str, name: str, revision: int) -> None:
    with channel(endpoint) as connection:
        try:
            CASES[name].ask(Asker(connection, revision))
        except grpc.RpcError as error:  # a cluster may lose its leader by such a load
            print(f"{name}: refused with {error.details()!r}", flush=True)


def longest_wait(other: Executor, endpoint: str, name: str, revision: int) -> float:
    """In seconds."""
    get, longest = pb.RangeRequest(key=b"other", serializable=True), 0.0
    with channel(endpoint) as connection:
        stub, asked = KVStub(connection), other.submit(ask, endpoint, name, revision)
        last_busy = time.monotonic()
        while (begun := time.monotonic()) < last_busy + AFTERMATH_SECONDS:
            stub.Range(get, timeout=PATIENCE_SECONDS)
            longest = max(longest, time.monotonic() - begun)
            time.sleep(0.002)
            if not asked.done():
                last_busy = time.monotonic()
    asked.result()
    return longest


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.partition("\n")[0])
    parser.add_argument("--keys", type=int, default=100_000)
    parser.add_argument("--size", type=int, default=256, help="bytes of a value")
    parser.add_argument("--etcd", metavar="FILE", help="that stock etcd instead")
    parser.add_argument("--case", action="append", choices=CASES, help="and those of its cluster")
    options = parser.parse_args()
    series: list[list[str]] = []
    for name, case in CASES.items():
        series += [[]] if case.is_fresh else []
        series[-1].append(name)
    series = [names for names in series if set(names) & set(options.case or CASES)]
    with ProcessPoolExecutor(1, get_context("spawn")) as other:
        for names in series:
            with EtcdCluster(etcd=options.etcd) if options.etcd else LocalCluster() as cluster:
                endpoint = cluster.endpoints()[0]
                revision = other.submit(fill, endpoint, options.keys, options.size).result()
                if CASES[names[0]].has_leases:
                    other.submit(grant, endpoint, options.keys).result()
                time.sleep(AFTERMATH_SECONDS)
                for name in names:
                    waited = longest_wait(other, endpoint, name, revision)
                    print(f"{name:42}{waited * 1000:6.0f} ms", flush=True)


if __name__ == "__main__":
    main()
