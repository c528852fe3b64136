"""Real members are killed and paused while clients write: nobody is told anything wrong."""

import asyncio
import random
import time
from collections.abc import Awaitable, Callable
from contextlib import suppress
from pathlib import Path

import pytest

from cluster.spec import lay_out
from cluster.supervisor import LocalCluster
from racos.client import (
    Client,
    ClientTls,
    Event,
    LeaseLost,
    NotExecuted,
    Session,
    Settings,
    Unavailable,
    Unknown,
)
from racos.client.connection import Connection
from racos.client.watch import follow
from tests.e2e.backups import etcdctl
from tests.e2e.serving import serving
from tests.timing import assert_time

pytestmark = [pytest.mark.process, pytest.mark.slow]

CLIENTS = 6
# Short enough that some outcomes stay unknown while a member is paused.
HASTY = Settings(timeout=0.6, attempt=0.3, connect=0.3)


async def disturb(cluster: LocalCluster, seed: int) -> None:
    """Kill one member, pause another, then two at once: each for a moment, under load."""
    killed, paused, other = random.Random(seed).sample(cluster.names, 3)
    await asyncio.sleep(0.5)
    cluster.kill(killed)
    await asyncio.sleep(0.7)
    cluster.start(killed)
    await asyncio.to_thread(cluster.wait_ready)
    cluster.pause(paused)
    await asyncio.sleep(0.7)
    cluster.pause(other)  # no majority: what is sent now is late
    await asyncio.sleep(1.0)
    cluster.resume(paused)
    cluster.resume(other)
    await asyncio.to_thread(cluster.wait_ready)


async def resolved(client: Client, unknown: Unknown) -> int:
    """The revision, or 0; each time by two at once, who must agree."""
    while True:
        try:
            first, second = await asyncio.gather(*(client.resolve(unknown.key) for _ in range(2)))
        except Unavailable:
            continue
        assert first == second
        return first.revision if first else 0


async def under_faults(
    cluster: LocalCluster, seed: int, work: Callable[[Client, int], Awaitable[None]]
) -> None:
    """Clients that `work` again and again while members fail."""
    over = asyncio.Event()

    async def go_on(number: int) -> None:
        endpoints = cluster.endpoints()
        start = number % len(endpoints)
        async with Client(endpoints[start:] + endpoints[:start], settings=HASTY) as client:
            while not over.is_set():
                await work(client, number)

    async with asyncio.TaskGroup() as group:
        for number in range(CLIENTS):
            group.create_task(go_on(number))
        await disturb(cluster, seed)
        over.set()


async def test_no_outcome_is_wrong_and_each_can_be_resolved(cluster: LocalCluster) -> None:
    told: dict[bytes, int] = {}  # revision by key; 0: surely not executed
    unknown: dict[bytes, Unknown] = {}

    async def write(client: Client, number: int) -> None:
        key = b"w/%d.%d" % (number, len(told) + len(unknown))
        try:
            told[key] = (await client.put(key, "")).revision
        except NotExecuted:
            told[key] = 0
        except Unknown as error:
            unknown[key] = error

    await under_faults(cluster, 1, write)
    async with Client(cluster.endpoints()) as client:
        for key, error in unknown.items():
            told[key] = await resolved(client, error)
        found = {kv.key: kv.revision for kv in (await client.list("w/")).items}
    assert {key: revision for key, revision in told.items() if revision} == found
    assert unknown, "the faults were too mild to show anything"


async def test_counters_count_each_increment_once(cluster: LocalCluster) -> None:
    done = [0] * CLIENTS

    async def increment(client: Client, number: int) -> None:
        async def body(session: Session) -> None:
            session.put("counter", str(int(await session.get("counter") or 0) + 1))

        try:
            await client.atomically(body)
        except NotExecuted, Unavailable:
            return
        except Unknown as error:
            if not await resolved(client, error):
                return
        done[number] += 1

    await under_faults(cluster, 2, increment)
    async with Client(cluster.endpoints()) as client:
        counter = await client.get("counter")
    assert counter is not None
    assert int(counter.value) == sum(done)


async def test_a_watch_tells_each_event_once(cluster: LocalCluster) -> None:
    seen: list[Event] = []

    async def write(client: Client, number: int) -> None:
        try:
            await client.put(f"e/{number}", "")
        except NotExecuted, Unknown:
            return

    async with Client(cluster.endpoints()) as client:
        begin = (await client.list("e/")).revision + 1

        async def watch(start: int) -> list[Event]:
            events = []
            async for event in client.watch("e/", prefix=True, start=start):
                events.append(event)
                if event.key == b"e/end":
                    break
            return events

        watching = asyncio.create_task(watch(begin))
        await under_faults(cluster, 3, write)
        await client.put("e/end", "")
        seen = await asyncio.wait_for(watching, 30)
        assert seen == await asyncio.wait_for(watch(begin), 30)  # now without any failure
    assert len({(event.revision, event.key) for event in seen}) == len(seen) > CLIENTS


async def test_a_quiet_watch_goes_on_after_a_compaction(tmp_path: Path) -> None:
    spec = lay_out(1, system="racos", client_port=0)
    flags = (*spec.node_flags(spec.nodes[0], tmp_path), "--watch-progress-notify-interval=100ms")
    endpoint = spec.nodes[0].endpoint
    async with Client(endpoint) as client:
        connection = Connection([endpoint], ClientTls(), "", 1.0)
        with serving(flags):
            begin = (await client.put("quiet", "1")).revision + 1
            newest = (await client.put("other", "1")).revision
            answers = follow(connection, b"quiet", b"", begin, 2.0)
            while (await asyncio.wait_for(anext(answers), 10)).revision < newest:
                pass
            await client.put("other", "2")
            etcdctl(f"--endpoints={endpoint}", "compact", str(newest))
        with serving(flags):
            await client.put("quiet", "2")
            while not (events := (await asyncio.wait_for(anext(answers), 10)).events):
                pass
        await connection.close()
    assert [event.value for event in events] == [b"2"]


async def test_locks_keep_others_out(cluster: LocalCluster) -> None:
    """What is read and written under a lock needs no other condition."""
    done = 0

    async def add(client: Client, _: int) -> None:
        nonlocal done
        with suppress(LeaseLost, Unavailable, NotExecuted):
            async with client.lock("sum", ttl=2, timeout=5) as turn:
                found = await client.get("sum")
                total = int(found.value) + 1 if found else 1
                try:
                    await client.put("sum", str(total), only_if=[turn.held])
                except Unknown as error:
                    if not await resolved(client, error):
                        return
                done += 1

    await under_faults(cluster, 4, add)
    async with Client(cluster.endpoints()) as client:
        found = await client.get("sum")
    assert found is not None
    assert int(found.value) == done


async def test_a_lease_is_lost_in_time_though_nobody_says_so(cluster: LocalCluster) -> None:
    async with Client(cluster.endpoints(), settings=HASTY) as client:
        async with client.lease(3) as lease:
            await client.put("leased", "", lease=lease.id)
            begun = time.monotonic()
            for name in cluster.names:
                cluster.pause(name)
            await asyncio.wait_for(lease.lost(), 10)
            took = time.monotonic() - begun
            for name in cluster.names:
                cluster.resume(name)
        assert_time(took, lease.ttl + 0.1, "seconds until a lease was known to be lost")
        # It ends by itself where revoking it did not get through.
        async for event in client.watch("leased", start=1):
            if event.value is None:
                break
