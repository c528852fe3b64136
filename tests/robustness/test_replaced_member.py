"""A dead member is replaced under load by one with another name, directory and address; then
another one dies."""

import asyncio
import subprocess
import time
from collections import Counter
from dataclasses import replace

import pytest

from cluster.find import find_program
from cluster.spec import NodeSpec, free_ports
from cluster.supervisor import LocalCluster
from tests.robustness.client import Client
from tests.robustness.faults import kill, restart
from tests.robustness.history import Operation, Outcome
from tests.robustness.load import GAP_MS_MAX, PATIENCE, Load
from tests.robustness.verify import assert_sound, endpoints
from tests.timing import assert_time

pytestmark = [pytest.mark.process, pytest.mark.slow]


def etcdctl(endpoint: str, line: str) -> str:
    command = [find_program("etcdctl"), f"--endpoints={endpoint}", *line.split()]
    environ = {"ETCDCTL_API": "3"}
    return subprocess.run(
        command, env=environ, capture_output=True, text=True, timeout=PATIENCE, check=True
    ).stdout


def change_members(cluster: LocalCluster, gone: str, new: NodeSpec) -> None:
    """As one does it by hand; the cluster's nodes are those that etcdctl names then."""
    ask = cluster.endpoint("n1")
    listed = [line.split(", ") for line in etcdctl(ask, "member list").splitlines()]
    (id_,) = [member[0] for member in listed if member[2] == gone]
    assert "removed from cluster" in etcdctl(ask, f"member remove {id_}")
    told = etcdctl(ask, f"member add {new.name} --peer-urls={new.peer_url}")
    nodes = tuple(new if node.name == gone else node for node in cluster.spec.nodes)
    cluster.spec = replace(cluster.spec, nodes=nodes)
    (initial,) = [line for line in told.splitlines() if line.startswith("ETCD_INITIAL_CLUSTER=")]
    named = {f"{node.name}={node.peer_url}" for node in nodes}
    assert set(initial.split("=", 1)[1].strip('"').split(",")) == named
    assert 'ETCD_INITIAL_CLUSTER_STATE="existing"' in told


def failures(operations: list[Operation], names: tuple[str, ...]) -> Counter[str]:
    return Counter(
        each.member
        for each in operations
        if each.member in names and each.outcome is not Outcome.OK
    )


async def has_all_fragments(cluster: LocalCluster, name: str) -> None:
    deadline = time.monotonic() + PATIENCE
    while True:
        if await asyncio.to_thread(cluster.figure, name, "racos_fragments_missing") == 0:
            return
        assert time.monotonic() < deadline, f"{name} lacks fragments"
        await asyncio.sleep(0.1)


async def test_a_member_is_replaced_under_load_and_another_dies(three: LocalCluster) -> None:
    operations: list[Operation] = []
    new = NodeSpec("n4", *free_ports(2), joins=True)
    async with Load(endpoints(three), operations=operations) as load:
        await load.more_puts(30, three.names, PATIENCE)
        since = time.monotonic_ns()
        await kill(three, ("n3",))
        await load.more_puts(10, ("n1", "n2"), PATIENCE)
        await asyncio.to_thread(change_members, three, "n3", new)
        await load.more_puts(10, ("n1", "n2"), PATIENCE)
        await restart(three, ("n4",))
        await load.more_puts(10, ("n1", "n2"), PATIENCE)
        gap = load.gap_ms(since)
    assert not failures(operations, ("n1", "n2"))
    async with Load(endpoints(three), operations=operations, seed=1) as load:
        await load.more_puts(20, three.names, PATIENCE)
        await has_all_fragments(three, "n4")
        await kill(three, ("n2",))
        await load.more_puts(20, ("n1", "n4"), PATIENCE)
    assert not failures(operations, ("n1", "n4"))
    held = []
    for name in ("n1", "n4"):
        async with Client(name, three.endpoint(name), []) as client:
            held.append(await client.contents(PATIENCE))
    assert held[0] == held[1]
    await restart(three, ("n2",))
    events = await assert_sound(three, operations)
    print(f"{len(events)} events, longest gap {gap:.0f} ms")
    assert_time(gap, GAP_MS_MAX, "longest gap, ms")
