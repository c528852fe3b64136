"""A member is away while others are added, and none of those whom it knows is there when it is
back."""

import asyncio
import shutil
from collections.abc import Sequence

import pytest

from cluster import members
from cluster.supervisor import LocalCluster
from racos.storage.identity import read_identity
from tests.mqtt.processes import wait_until
from tests.robustness.conftest import assert_healthy
from tests.robustness.faults import kill
from tests.robustness.history import Operation
from tests.robustness.load import PATIENCE, Load
from tests.robustness.verify import assert_sound, endpoints

pytestmark = [pytest.mark.process, pytest.mark.slow]


async def write(cluster: LocalCluster, names: Sequence[str], operations: list[Operation]) -> None:
    async with Load(endpoints(cluster, names), operations=operations) as load:
        await load.more_puts(15, names, PATIENCE)


def start(cluster: LocalCluster, *names: str) -> None:
    for name in names:
        cluster.start(name)

    def serves(name: str) -> bool:
        """Its figures are asked for all the while, as its peers get other numbers."""
        return cluster.figure(name, "racos_votes") == 1 and cluster.is_ready(name)

    wait_until(lambda: all(map(serves, names)), f"{names} serve")


def add(cluster: LocalCluster, running: Sequence[str]) -> list[str]:
    """Two members, and all values are coded for them."""
    added = members.add(cluster, 2, PATIENCE)
    wait_until(
        lambda: all(cluster.figure(n, "racos_values_to_recode") == 0 for n in (*running, *added)),
        "values are coded anew",
    )
    return added


async def test_it_makes_a_majority_with_those_whom_it_has_never_met(three: LocalCluster) -> None:
    operations: list[Operation] = []
    await write(three, three.names, operations)
    await kill(three, ("n3",))
    await asyncio.to_thread(add, three, ("n1", "n2"))
    await write(three, ("n1", "n2", "n4", "n5"), operations)
    await kill(three, ("n1", "n2"))
    await asyncio.to_thread(start, three, "n3")
    await write(three, ("n3", "n4", "n5"), operations)
    await assert_sound(three, operations, ("n3", "n4", "n5"))


async def test_it_does_so_with_those_who_replaced_others(five: LocalCluster) -> None:
    """The generation stays, so they call from lanes that it takes for others'."""
    operations: list[Operation] = []
    await write(five, five.names, operations)
    await kill(five, ("n5",))
    for name in ("n1", "n2"):
        await kill(five, (name,))
        await asyncio.to_thread(members.replace, five, name)
        await asyncio.to_thread(is_whole, five, name)
    await write(five, ("n1", "n2"), operations)
    await kill(five, ("n3", "n4"))
    await asyncio.to_thread(start, five, "n5")
    await write(five, ("n1", "n2", "n5"), operations)
    await assert_sound(five, operations, ("n1", "n2", "n5"))


def is_whole(cluster: LocalCluster, name: str) -> None:
    wait_until(
        lambda: cluster.is_ready(name) and cluster.figure(name, "racos_fragments_missing") == 0,
        f"{name} has all",
    )


def test_it_does_so_with_tls() -> None:
    with LocalCluster(3, tls=True) as cluster:
        has_met(cluster, "n3")
        cluster.kill("n3")
        members.add(cluster, 2, PATIENCE)
        cluster.kill("n1")
        cluster.kill("n2")
        start(cluster, "n3")
        assert_healthy(cluster)


def has_met(cluster: LocalCluster, name: str) -> None:
    def knows(other: str) -> bool:
        known = read_identity(cluster.data_path(other)).members
        return any(each.name == name and each.directory for each in known)

    wait_until(lambda: all(knows(each) for each in cluster.names if each != name), "greetings")


@pytest.mark.parametrize("begins_anew", [False, True])
async def test_all_others_are_replaced(three: LocalCluster, begins_anew: bool) -> None:
    operations: list[Operation] = []
    await write(three, three.names, operations)
    await kill(three, ("n3",))
    await asyncio.to_thread(members.add, three, 2, PATIENCE)
    for name in ("n1", "n2"):
        await asyncio.to_thread(members.remove, three, name, PATIENCE)
    if begins_anew:
        three.begin_anew("n3")
        await asyncio.to_thread(wait_until, lambda: three.is_ready("n3"), "n3 serves")
    else:
        await asyncio.to_thread(start, three, "n3")
    await kill(three, ("n3",))
    await asyncio.to_thread(start, three, "n3")
    await write(three, three.names, operations)
    await assert_sound(three, operations)


async def test_it_has_another_place_among_as_many_as_before(five: LocalCluster) -> None:
    operations: list[Operation] = []
    await write(five, five.names, operations)
    *others, last = [each.name for each in read_identity(five.data_path("n1")).members]
    await kill(five, (last,))
    for name in others[:2]:
        await asyncio.to_thread(members.remove, five, name, PATIENCE)
    added = await asyncio.to_thread(add, five, others[2:])
    await kill(five, others[2:])
    await asyncio.to_thread(start, five, last)
    assert read_identity(five.data_path(last)).members[-1].name != last
    await write(five, (last, *added), operations)
    await assert_sound(five, operations, (last, *added))


async def test_members_of_a_former_cluster_with_the_same_flags_lead_nobody_astray(
    three: LocalCluster,
) -> None:
    founding, founders = three.spec, three.names
    await write(three, founders, [])
    await asyncio.to_thread(members.add, three, 2, PATIENCE)
    await write(three, three.names, [])
    await kill(three, founders)
    grown, three.spec = three.spec, founding
    operations: list[Operation] = []
    try:
        for name in founders:
            shutil.rmtree(three.data_path(name))
        three.start("n1")  # empty, and alone with those of the former one
        await asyncio.to_thread(turns_away, three, "n1")
        await asyncio.to_thread(start, three, "n2", "n3")
        await write(three, founders, operations)
        await asyncio.to_thread(turns_away, three, "n2")
        await assert_sound(three, operations)
    finally:
        three.spec = grown


def turns_away(cluster: LocalCluster, name: str) -> None:
    said = "is not listened to: it does not know this data directory"
    wait_until(lambda: said in cluster.log_path(name).read_text(), "a line in the log")
