"""What is done to nodes that do not lead. Not to the leader: etcd would only elect another one."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from .cases import PAUSE_PERIOD_MS
from .local import Supervisor
from .probe import leader_position


async def choose(cluster: Supervisor, count: int) -> tuple[list[str], tuple[str, ...]]:
    """The endpoints that are left for clients, and the names of so many that do not lead."""
    leader = await leader_position(cluster.endpoints())
    others = [name for place, name in enumerate(cluster.names) if place != leader]
    chosen = tuple(others[-count:])
    return [cluster.endpoint(name) for name in cluster.names if name not in chosen], chosen


@asynccontextmanager
async def pauses(cluster: Supervisor, name: str, milliseconds: int) -> AsyncIterator[None]:
    """Meanwhile the node stands still for so long in each period, as under a CPU limit."""

    async def again_and_again() -> None:
        while True:
            await asyncio.sleep((PAUSE_PERIOD_MS - milliseconds) / 1000)
            cluster.pause(name)
            try:
                await asyncio.sleep(milliseconds / 1000)
            finally:
                cluster.resume(name)

    task = asyncio.create_task(again_and_again())
    try:
        yield
    finally:
        task.cancel()
        await asyncio.wait([task])
    if not task.cancelled():
        task.result()  # the node has ended: the figures would be those of one that is down
