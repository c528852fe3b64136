"""A value of which too many fragments have gone bad costs that value, and nothing else."""

import os
import random
import re

import grpc
import pytest

from cluster.supervisor import LocalCluster
from etcdshim.pb import rpc_pb2 as pb
from tests.compat.endpoints import channel
from tests.e2e.calls import Client
from tests.mqtt.processes import wait_until
from tests.robustness.damage import FIRST, LOG

pytestmark = [pytest.mark.process, pytest.mark.slow]

VALUE = random.Random(1).randbytes(64 << 10)
ABOVE = {"result": "GREATER", "target": "VALUE", "key": b"lost", "value": b"\x00"}
REBUILDS = 'racos_agreement_total{kind="asks_rebuild"}'
WRITE = pb.RequestOp(request_put=pb.PutRequest(key=b"guarded", value=b"yes"))


def are_zero(cluster: LocalCluster, *metrics: str) -> bool:
    return all(cluster.figure(name, each) == 0 for name in cluster.names for each in metrics)


def settle(cluster: LocalCluster) -> None:
    """Each member has applied the put, and has its own fragment alone."""
    for name in cluster.names:
        with channel(cluster.endpoint(name)) as opened:
            assert Client(opened).range(key=b"lost", count_only=True).count
    wait_until(
        lambda: are_zero(cluster, "racos_fragments_missing", "racos_fragments_surplus"), "healing"
    )


def forget_value(cluster: LocalCluster) -> None:
    """A start brings it into memory again if a member has missed its fragment, or had not noted
    yet that the put was applied."""
    settle(cluster)
    for _ in range(5):
        cluster.stop_all()
        cluster.start_all()
        cluster.wait_ready()
        settle(cluster)
        if are_zero(cluster, "racos_fragments_healed_total", REBUILDS):
            return
    pytest.fail("every start fetches the value")


def lose_value(cluster: LocalCluster) -> None:
    """Both halves of it, wherever they lie, when no member has them in memory any more."""
    with channel(cluster.endpoint("n1")) as opened:
        Client(opened).put(key=b"lost", value=VALUE)
    forget_value(cluster)
    for name in cluster.names:
        with open(cluster.data_path(name) / LOG / FIRST, "r+b", buffering=0) as file:
            content = file.read(1 << 20)
            for piece in (VALUE[:16], VALUE[-16:]):
                for found in re.finditer(re.escape(piece), content):
                    os.pwrite(file.fileno(), bytes(16), found.start())


def test_writes_go_on_though_a_transaction_compares_with_it(three: LocalCluster) -> None:
    lose_value(three)
    with channel(three.endpoint("n2")) as opened:
        client = Client(opened)
        # The next one would go the short way.
        assert not client.txn(compare=[{**ABOVE, "key": b"none"}], success=[WRITE]).succeeded
        with pytest.raises(grpc.RpcError, match="etcdserver: request timed out"):
            client.txn(compare=[ABOVE], success=[WRITE])
        client.put(key=b"lost", value=VALUE[::-1])
        assert not client.range(key=b"guarded").count
        assert client.txn(compare=[ABOVE], success=[WRITE]).succeeded
