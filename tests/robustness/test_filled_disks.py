"""Another program fills the members' disks at random, while they are killed, paused and added, and
the disk of one rots or is wiped. Once there is room, all are whole again and nothing is lost."""

import asyncio
import random
from collections.abc import Iterable, Iterator
from contextlib import AsyncExitStack, suppress

import grpc.aio
import pytest

from etcdshim.pb import rpc_pb2 as pb
from tests.robustness.campaign import SEED, amount
from tests.robustness.client import Client
from tests.robustness.history import Found, Kind, Operation, Outcome, new_value
from tests.robustness.load import PATIENCE
from tests.robustness.mishaps import DISK_BYTES, FRAIL, MIB, Mishaps
from tests.robustness.small_disk import SmallDiskCluster

pytestmark = [
    pytest.mark.process,
    pytest.mark.slow,
    pytest.mark.skipif(amount(True, False), reason="takes minutes: RACOS_CAMPAIGN=1"),
]

# So little history that a member which was away has to take the state of another.
FLAGS = (
    f"--segment-bytes={MIB}",
    f"--history-bytes={MIB}",
    "--quota-auto-disarm",
    "--lane-off-after=1s",
)
MISHAPS = 45
WRITERS = 6
KEYS = 500  # of each writer
SIZES = (50, 1000, 1900, 1900, 5000, 30_000)


@pytest.fixture
def cramped() -> Iterator[SmallDiskCluster]:
    with SmallDiskCluster(3, dict.fromkeys(("n1", "n2", "n3"), DISK_BYTES), FLAGS) as cluster:
        yield cluster


async def write(clients: list[Client], number: int, draw: random.Random) -> None:
    """To keys that are this writer's alone, one call after the other."""
    while True:
        client, key = draw.choice(clients), f"{number}/{draw.randrange(KEYS)}"
        if draw.random() < 0.15:
            done = await client.delete(key)
        else:
            done = await client.put(key, new_value(draw.choice(SIZES)))
        await asyncio.sleep(0.005 if done.outcome is Outcome.OK else 0.025)


async def compact(clients: list[Client], draw: random.Random) -> None:
    while True:
        await asyncio.sleep(2)
        client = draw.choice(clients)
        with suppress(grpc.aio.AioRpcError):
            await client.compact(pb.CompactionRequest(revision=await client.revision()), timeout=1)


async def read(client: Client) -> dict[str, Found]:
    await client.revision(PATIENCE)  # from here on the member has all that was acknowledged
    return (await client.contents(PATIENCE))[1]


def unexplained(operations: Iterable[Operation], contents: dict[str, Found]) -> list[str]:
    """Keys that are neither as their last acknowledged write left them, nor as one of unknown
    outcome would."""
    last: dict[str, str | None] = dict.fromkeys(contents)
    unknown = set()
    for each in operations:
        tag = each.tag if each.kind is Kind.PUT else None
        if each.outcome is Outcome.OK:
            last[each.key] = tag
        elif each.outcome is Outcome.UNKNOWN:
            unknown.add((each.key, tag))
    held = {key: contents[key].tag if key in contents else None for key in last}
    return [key for key, tag in held.items() if tag != last[key] and (key, tag) not in unknown]


@pytest.mark.parametrize("members_max", [3, 5])
async def test_nothing_is_lost_on_disks_that_others_fill(cramped, members_max):
    seed, operations = 10 * SEED + members_max, []
    mishaps = Mishaps(cramped, random.Random(seed), members_max)
    async with AsyncExitStack() as stack:

        async def connect(name):
            return await stack.enter_async_context(Client(name, cramped.endpoint(name), operations))

        clients = [await connect(name) for name in cramped.names]
        async with asyncio.TaskGroup() as group:
            work = [write(clients, n, random.Random(100 * seed + n)) for n in range(WRITERS)]
            tasks = list(map(group.create_task, [*work, compact(clients, random.Random(seed))]))
            for _ in range(MISHAPS):
                await mishaps.happen()
            await mishaps.end()
            for task in tasks:
                task.cancel()
        for name in cramped.names:
            try:
                contents = await read(await connect(name))
            except grpc.aio.AioRpcError:
                if name != FRAIL:
                    raise
                await mishaps.start_again(name)  # this read has met rot in its index
                contents = await read(await connect(name))
            assert unexplained(operations, contents) == [], name
    assert list(mishaps.findings()) == []
    acknowledged = sum(each.outcome is Outcome.OK for each in operations)
    print(f"{acknowledged} of {len(operations)} writes acknowledged; {dict(mishaps.counts)}")
    assert acknowledged > KEYS
