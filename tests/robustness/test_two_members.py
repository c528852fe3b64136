"""Either of two members has everything when the disk of the other is lost, as with etcd."""

import asyncio
import os
import shutil
from dataclasses import replace
from functools import partial

import pytest

from cluster.members import add, remove
from cluster.status import rows
from cluster.supervisor import LocalCluster
from etcdshim.pb import rpc_pb2 as pb
from etcdshim.pb.rpc_pb2_grpc import KVStub
from tests.compat.endpoints import channel
from tests.e2e.backups import dump
from tests.e2e.calls import Client
from tests.mqtt.processes import wait_until
from tests.robustness.conftest import assert_healthy
from tests.robustness.damage import FIRST, LOG
from tests.robustness.load import PATIENCE, Load, Mix
from tests.robustness.small_disk import SmallDiskCluster
from tests.robustness.test_rot_on_running_nodes import named
from tests.robustness.verify import assert_sound

pytestmark = [pytest.mark.process, pytest.mark.slow]

PUTS = Mix(gets=0, swaps=0, deletes=0, sizes=(256, 9000), keys=300)


def load_on(cluster, operations):
    endpoints = {name: cluster.endpoint(name) for name in cluster.names}
    return Load(endpoints, mix=PUTS, operations=operations)


def make_two(cluster):
    if len(cluster.names) == 1:
        add(cluster, 1, PATIENCE)
    elif len(cluster.names) == 3:
        remove(cluster, "n3", PATIENCE)
    for name in cluster.names:
        wait_until(lambda n=name: cluster.figure(n, "racos_copy_incomplete") == 0, "a whole copy")


def go_on_alone(cluster, name):
    cluster.spec = replace(cluster.spec, flags=("--force-new-cluster",))
    cluster.start(name)
    cluster.wait_ready(PATIENCE, names=[name])


@pytest.mark.parametrize(("founders", "left"), [(1, "n2"), (2, "n1"), (3, "n2")])
async def test_the_one_that_is_left_has_every_acknowledged_write(founders, left):
    operations = []
    with LocalCluster(founders) as cluster:
        async with load_on(cluster, operations) as load:
            await load.more_puts(100, ("n1",), PATIENCE)
        await asyncio.to_thread(make_two, cluster)
        async with load_on(cluster, operations) as load:
            await load.more_puts(50, ("n1", "n2"), PATIENCE)
            for name in cluster.names:
                cluster.kill(name)
        await asyncio.to_thread(go_on_alone, cluster, left)
        await assert_sound(cluster, operations, [left])


async def test_one_on_an_empty_directory_cannot_undo_what_it_has_acknowledged():
    """The other may have the last writes without knowing that they were decided."""
    operations = []
    with LocalCluster(2) as cluster:
        async with load_on(cluster, operations) as load:
            await load.more_puts(50, ("n1", "n2"), PATIENCE)
            cluster.kill("n2")
        shutil.rmtree(cluster.data_path("n2"))
        cluster.start("n2")
        log = cluster.log_path("n2")
        wait_until(lambda: "cannot rebuild each other" in log.read_text(), "the way out")
        assert not cluster.is_ready("n2")
        for name in cluster.names:
            cluster.kill(name)
        await asyncio.to_thread(go_on_alone, cluster, "n1")
        await assert_sound(cluster, operations, ["n1"])


def test_one_of_two_founders_is_removed():
    with LocalCluster(2) as cluster:
        with channel(cluster.endpoint("n1")) as opened:
            Client(opened).put(key=b"large", value=b"x" * 9000)
        held = dump(cluster.endpoint("n1"))
        remove(cluster, "n1", PATIENCE)
        assert dump(cluster.endpoint("n2")) == held
        assert cluster.figure("n2", "racos_voters") == 1
        assert_healthy(cluster)


def test_copies_are_not_made_beyond_the_quota():
    with LocalCluster(3, flags=[f"--quota-backend-bytes={4 << 20}"]) as cluster:
        with channel(cluster.endpoint("n1")) as opened:
            client = Client(opened)
            for number in range(10):
                client.put(key=b"%d" % number, value=bytes([number]) * (1 << 19))
            remove(cluster, "n3", PATIENCE)
            wait_until(lambda: "copies.no_room" in cluster.log_path("n1").read_text(), "a warning")
            client.put(key=b"more", value=b"x" * 9000)
        assert cluster.figure("n1", "racos_copy_incomplete") == 1
        assert rows(cluster)[0]["votes"] == "yes, copy incomplete"


def put_large(cluster, count, size):
    values = {b"%d" % number: bytes([number]) * size for number in range(count)}
    with channel(cluster.endpoint("n1")) as opened:
        for key, value in values.items():
            Client(opened).put(key=key, value=value)
    return values


def values_at(cluster, name, keys):
    with channel(cluster.endpoint(name)) as opened:
        get = partial(KVStub(opened).Range, timeout=PATIENCE)
        return {key: get(pb.RangeRequest(key=key)).kvs[0].value for key in keys}


def test_nor_are_they_made_on_a_disk_that_they_would_fill():
    with SmallDiskCluster(3, {"n2": 24 << 20}) as cluster:
        values = put_large(cluster, 32, 1 << 19)
        remove(cluster, "n3", PATIENCE)
        wait_until(lambda: "copies.no_room" in cluster.log_path("n2").read_text(), "a warning")
        wait_until(lambda: cluster.figure("n1", "racos_copy_incomplete") == 0, "the other's copy")
        assert cluster.figure("n2", "racos_disk_short") == 0
        assert values_at(cluster, "n2", values) == values


def test_a_disk_that_fills_up_during_the_copying_loses_nothing():
    with SmallDiskCluster(3, {"n2": 64 << 20}, [f"--heal-rate={2 << 20}"]) as cluster:
        values = put_large(cluster, 12, 1 << 19)
        remove(cluster, "n3", PATIENCE)
        wait_until(lambda: cluster.figure("n2", "racos_fragments_missing"), "the copying")
        cluster.disk("n2").fill()
        wait_until(lambda: "disk.short" in cluster.log_path("n2").read_text(), "a warning")
        assert cluster.figure("n2", "racos_copy_incomplete") == 1
        assert values_at(cluster, "n2", values) == values
        cluster.disk("n2").give_back()
        wait_until(lambda: cluster.figure("n2", "racos_copy_incomplete") == 0, "a whole copy")


def test_a_corrupt_byte_is_named_and_healed_from_the_other_member():
    with LocalCluster(2) as cluster:
        values = put_large(cluster, 3, 9000)
        assert values_at(cluster, "n2", [b"0"])  # so it has logged them all
        with open(cluster.data_path("n2") / LOG / FIRST, "r+b", buffering=0) as file:
            os.pwrite(file.fileno(), b"?", file.read(1 << 20).index(values[b"1"][:4500]) + 100)
        # Members have 64 MiB of values in memory: only what came before is read from the disk.
        with channel(cluster.endpoint("n1")) as opened:
            for number in range(100):
                Client(opened).put(key=b"later/%d" % number, value=os.urandom(1 << 20))
        with channel(cluster.endpoint("n2")) as opened:
            cluster.pause("n1")  # or its parts may come before the disk has answered
            get = KVStub(opened).Range.future(pb.RangeRequest(key=b"1", serializable=True))
            wait_until(lambda: named(cluster, "n2"), "a line about the damage", 4)
            cluster.resume("n1")
            assert get.result(PATIENCE).kvs[0].value == values[b"1"]
        wait_until(lambda: cluster.figure("n2", "racos_fragments_healed_total"), "the healing")
        assert named(cluster, "n2") == 1
        wait_until(lambda: cluster.figure("n2", "racos_copy_incomplete") == 0, "a whole copy")
