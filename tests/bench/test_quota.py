"""Servers that ran before the benchmark still take writes after it."""

import asyncio

import pytest

from bench import quota
from bench.drive import BenchError
from bench.local import EtcdCluster, LocalCluster
from bench.probe import MemberStatus, ask, member_status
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


async def test_free_pages_count_as_they_do_for_etcd(monkeypatch):
    async def status(endpoint):
        sizes = {"used_bytes": 1 << 20, "size_bytes": 1900 << 20, "quota_bytes": 2048 << 20}
        return MemberStatus(endpoint, "3.7.4", True, 1, **sizes)

    monkeypatch.setattr(quota, "member_status", status)
    with pytest.raises(BenchError, match="uses 1,900 of the 2,048 MiB"):
        await quota.guarded(lambda: asyncio.sleep(0), ["127.0.0.1:1"], 0)
