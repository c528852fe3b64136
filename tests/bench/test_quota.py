"""Servers that ran before the benchmark still take writes after it."""

from __future__ import annotations

import asyncio

import pytest

from bench.local import EtcdCluster, LocalCluster
from bench.probe import ask, member_status
from bench.systems import trusting
from bench.workload import PUT_PATH
from etcdshim.pb import rpc_pb2 as pb
from tests.bench.test_cli import invoke

pytestmark = [pytest.mark.process, pytest.mark.slow]


def revision_of_a_put(endpoint):
    asyncio.run(ask(endpoint, PUT_PATH, pb.PutRequest(key=b"theirs").SerializeToString()))
    return asyncio.run(member_status(endpoint)).revision


@pytest.mark.parametrize(
    ("kind", "tls"), [(LocalCluster, False), (EtcdCluster, False), (EtcdCluster, True)]
)
def test_a_load_stops_short_of_the_quota(kind, tls, tmp_path):
    flags = [f"--quota-backend-bytes={32 << 20}"]
    with kind(1, flags=flags, tls=tls) as cluster, trusting(cluster):
        (endpoint,) = cluster.endpoints()
        command = ("put", "--size=128k", "--clients=2", "--rate=200", "--seconds=20", "--only=etcd")
        command += (f"--endpoints={endpoint}", f"--data-dir={tmp_path}", "--repetitions=1")
        stopped = invoke(*command)
        assert stopped.exit_code == 1
        assert "of the 32 MiB of its quota" in stopped.stderr
        revision = revision_of_a_put(endpoint)
        assert revision > 50

        assert "of its quota" in invoke(*command).stderr
        assert revision_of_a_put(endpoint) <= revision + 3  # two may have been under way

        assert "database space exceeded" in invoke(*command, "--fill-quota").stderr
