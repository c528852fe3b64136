"""A backup that takes long is whole, though its old values are compacted on all members."""

import random
import sys
import time
from hashlib import sha256

import grpc
import pytest

from cluster.supervisor import LocalCluster
from etcdshim.pb import rpc_pb2 as pb
from etcdshim.pb.rpc_pb2_grpc import KVStub, MaintenanceStub
from tests.compat.endpoints import channel

pytestmark = [pytest.mark.process, pytest.mark.slow]

HASTY = """
import functools, os, sys
from etcdshim.server import run
from racos.node import node
from racos.node.settings.config import parse
node.Space = functools.partial(node.Space, grace_seconds=0.5)
sys.exit(run(parse(sys.argv[1:], os.environ)))
"""


class Hasty(LocalCluster):
    """Its members free dead values after half a second, and keep none in memory."""

    def command(self, node):
        flags = self.spec.node_flags(node, self.data_path(node.name))
        return [sys.executable, "-P", "-c", HASTY, *flags, "--value-cache-bytes=0"]


def wait_for_all(cluster, **figures):
    deadline = time.monotonic() + 20
    for name in cluster.names:
        while (found := {each: cluster.figure(name, each) for each in figures}) != figures:
            assert time.monotonic() < deadline, (name, found)
            time.sleep(0.05)


def test_a_compaction_does_not_end_a_backup():
    values = [random.Random(number).randbytes(500_000) for number in range(40)]
    with Hasty(3) as cluster, channel(cluster.endpoints()[0]) as writing:
        kv = KVStub(writing)
        answers = [kv.Put(pb.PutRequest(key=b"k", value=value), timeout=10) for value in values]
        address = cluster.endpoints()[1]
        # With its first window, so that the member waits for this reader.
        with grpc.insecure_channel(address, [("grpc.http2.bdp_probe", 0)]) as reading:
            parts = MaintenanceStub(reading).Snapshot(pb.SnapshotRequest(), timeout=60)
            first = next(parts).blob
            kv.Compact(pb.CompactionRequest(revision=answers[-1].header.revision), timeout=10)
            for _ in range(20):
                kv.Put(pb.PutRequest(key=b"other"), timeout=10)
                time.sleep(0.1)
            wait_for_all(cluster, racos_long_readers=1)
            dropped = values[:-2]  # the last event keeps its previous value
            assert cluster.figure(cluster.names[0], "racos_log_dead_batches") == len(dropped)
            file = first + b"".join([part.blob for part in parts])
        kv.Put(pb.PutRequest(key=b"other"), timeout=10)
        wait_for_all(cluster, racos_long_readers=0, racos_log_dead_batches=0)
    assert sha256(file[:-32]).digest() == file[-32:]
    at = 0
    for value in values:
        at = file.index(value, at)
