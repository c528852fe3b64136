"""Members that are far from each other, or one of them: real processes, with a way between them."""

import asyncio
import platform
import random
import re
import statistics
import time
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import pytest

from etcdshim.pb import rpc_pb2 as pb
from etcdshim.pb.rpc_pb2_grpc import KVStub
from racos.core.trips import AGAIN_SECONDS, SAMPLES
from tests.compat.endpoints import channel
from tests.mqtt.processes import wait_until
from tests.robustness.client import Client
from tests.robustness.history import Outcome
from tests.robustness.links import DistantCluster
from tests.robustness.load import PATIENCE, Load
from tests.robustness.networks import NetworkedCluster
from tests.robustness.verify import assert_sound, endpoints
from tests.timing import assert_time

pytestmark = [pytest.mark.process, pytest.mark.slow]

DELAY = 0.1  # seconds each way


async def test_a_new_cluster_serves_soon_and_idle_reads_take_one_round_trip() -> None:
    cluster = DistantCluster(3)
    with cluster.connect((DELAY,)):
        try:
            begun = time.monotonic()
            cluster.start_all()
            cluster.wait_ready()
            async with Client("n1", cluster.endpoint("n1"), []) as client:
                written = await client.put("a", b"1", 10.0)
                started = time.monotonic() - begun
                reads = [await client.get("a", 10.0) for _ in range(8)]
        finally:
            cluster.close()
    assert {each.outcome for each in (written, *reads)} == {Outcome.OK}
    took = sorted((read.end - read.begin) / 1e9 for read in reads)
    assert took[0] >= 2 * DELAY, "the links take no time"
    assert_time(started, 10.0, "start of the cluster to its first write, seconds")
    assert_time(took[len(took) // 2], 0.3, "an idle read, seconds")


async def test_one_far_member_does_not_set_the_pace_of_two_near_ones() -> None:
    cluster = NetworkedCluster(3, 1)
    way = DELAY / 2  # far more than a call takes on a busy machine
    cluster.move_away("n3", way)
    with cluster:
        log = cluster.log_path("n3")
        await asyncio.to_thread(wait_until, lambda: "member.far" in log.read_text(), "the word")
        async with Load(endpoints(cluster), per_member=1) as load:
            await load.more_puts(15, cluster.names, PATIENCE)
        await assert_sound(cluster, load.operations)
    took: dict[str, list[float]] = {name: [] for name in cluster.names}
    for each in load.operations:
        assert each.outcome is Outcome.OK, each.error
        took[each.member].append((each.end - each.begin) / 1e9)
    assert min(took["n3"]) >= 2 * way, "the wire takes no time"
    for name in ("n1", "n2"):
        assert_time(statistics.median(took[name]), way, f"a call to {name}, seconds")


async def test_packets_that_one_member_loses_are_soon_sent_again() -> None:
    cluster = NetworkedCluster(3, 1)
    wire = cluster.move_away("n3", 0.0)
    with cluster:
        wire.loss = 0.05
        async with Load(endpoints(cluster), per_member=1, pace=0) as load:
            await load.more_puts(200, cluster.names, PATIENCE)
        wire.loss = 0.0
        await assert_sound(cluster, load.operations)
    assert all(each.outcome is Outcome.OK for each in load.operations)
    took = sorted((each.end - each.begin) / 1e9 for each in load.operations)
    print(f"{len(took)} calls, 99 % within {took[-len(took) // 100]:.3f} s")
    if tuple(map(int, re.findall(r"\d+", platform.release())[:2])) >= (6, 15):
        assert_time(took[-len(took) // 100], 0.1, "all but the slowest of 100 calls, seconds")


def test_a_long_list_does_not_take_a_round_trip_for_each_part() -> None:
    puts = [
        pb.PutRequest(key=b"%03d" % number, value=random.Random(number).randbytes(100_000))
        for number in range(200)
    ]
    cluster = DistantCluster(3)
    with cluster.connect((DELAY,)), cluster:
        measured = time.monotonic() + SAMPLES * AGAIN_SECONDS
        with channel(cluster.endpoint("n1")) as to, ThreadPoolExecutor(20) as writers:
            list(writers.map(partial(KVStub(to).Put, timeout=PATIENCE), puts))
        time.sleep(max(0.0, measured - time.monotonic()))
        with channel(cluster.endpoint("n2")) as to:
            begun = time.monotonic()
            parts = list(KVStub(to).RangeStream(pb.RangeRequest(key=b"0", range_end=b":"), 60))
            trips = (time.monotonic() - begun) / (2 * DELAY)
    found = [kv.value for part in parts for kv in part.range_response.kvs]
    assert found == [put.value for put in puts]
    assert_time(trips / len(parts), 0.5, "round trips for each part")
