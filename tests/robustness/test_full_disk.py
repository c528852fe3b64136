"""Disks that are full, under load: etcd's NOSPACE, nothing lost, and on again without a restart."""

import asyncio
import contextlib
import shutil
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from functools import partial

import grpc.aio
import pytest

from bench.users import turn_on
from cluster.supervisor import LocalCluster, State
from etcdshim.pb import rpc_pb2 as pb
from etcdshim.pb.rpc_pb2_grpc import LeaseStub, MaintenanceStub
from racos.node.peers import state_room
from tests.e2e.backups import etcdctl
from tests.robustness.client import Client
from tests.robustness.faults import kill, restart
from tests.robustness.history import Outcome
from tests.robustness.load import PATIENCE, Load, Mix
from tests.robustness.small_disk import SmallDiskCluster
from tests.robustness.verify import assert_sound, endpoints

pytestmark = [pytest.mark.process, pytest.mark.slow]

MIB = 1 << 20
DISK_BYTES = 24 * MIB
BULKY = Mix(gets=0.1, swaps=0.1, deletes=0, sizes=(32, 3000, 64 << 10, 256 << 10))
NO_SPACE = "RESOURCE_EXHAUSTED: etcdserver: mvcc: database space exceeded"
ALL = b"\0"


def full(n: int, flags: Sequence[str] = ()) -> SmallDiskCluster:
    return SmallDiskCluster(n, {f"n{i + 1}": DISK_BYTES for i in range(n)}, flags)


async def refused(call: Awaitable[object]) -> str:
    try:
        await call
    except grpc.aio.AioRpcError as error:
        return f"{error.code().name}: {error.details()}"
    return ""


async def until(what: str, condition: Callable[[], bool], patience: float = PATIENCE) -> float:
    """Waits for it; seconds that this took."""
    begun = time.monotonic()
    while not await asyncio.to_thread(condition):
        assert time.monotonic() < begun + patience, what
        await asyncio.sleep(0.05)
    return time.monotonic() - begun


def is_short(cluster: LocalCluster, expected: bool) -> Callable[[], bool]:
    """Whether all members say so of their disks."""

    def check() -> bool:
        figures = [cluster.figure(name, "racos_disk_short") for name in cluster.names]
        return figures == [float(expected)] * len(figures)

    return check


def alarms(cluster: LocalCluster) -> str:
    return etcdctl(f"--endpoints={cluster.endpoints()[0]}", "alarm", "list")


async def assert_refuses_growth_only(cluster: LocalCluster) -> None:
    """Exactly etcd's answers, on every member."""
    for name, endpoint in endpoints(cluster).items():
        async with Client(name, endpoint, []) as client, grpc.aio.insecure_channel(endpoint) as own:
            lease = LeaseStub(own)  # type: ignore[no-untyped-call]
            put = pb.PutRequest(key=b"new", value=b"x")
            txn = pb.TxnRequest(failure=[pb.RequestOp(request_put=put)])
            assert await refused(client.kv.Put(put)) == NO_SPACE
            assert await refused(client.kv.Txn(txn)) == NO_SPACE
            assert await refused(lease.LeaseGrant(pb.LeaseGrantRequest(TTL=60))) == NO_SPACE
            assert (await client.get("k0")).outcome is Outcome.OK
            nothing = pb.DeleteRangeRequest(key=b"not there")
            assert await refused(client.kv.DeleteRange(nothing)) == ""


async def make_room(cluster: LocalCluster) -> None:
    """What the operator does: delete, compact, defragment."""
    name, endpoint = next(iter(endpoints(cluster).items()))
    async with Client(name, endpoint, []) as client:
        await client.kv.DeleteRange(pb.DeleteRangeRequest(key=ALL, range_end=ALL))
        revision = await client.revision()
        await client.kv.Compact(pb.CompactionRequest(revision=revision))
    for endpoint in cluster.endpoints():
        async with grpc.aio.insecure_channel(endpoint) as channel:
            maintenance = MaintenanceStub(channel)  # type: ignore[no-untyped-call]
            await maintenance.Defragment(pb.DefragmentRequest())


async def assert_takes_writes(cluster: LocalCluster) -> None:
    for name, endpoint in endpoints(cluster).items():
        async with Client(name, endpoint, []) as client:
            operation = await client.put(f"after-{name}", b"y" * 5000, PATIENCE)
            assert operation.outcome is Outcome.OK, operation.error
    contents = []
    for name, endpoint in endpoints(cluster).items():
        async with Client(name, endpoint, []) as client:
            await client.get("after-n1", PATIENCE)
            contents.append((await client.contents())[1])
    assert contents == [contents[0]] * len(contents)
    assert len(contents[0]) == len(cluster.names)


async def test_filled_by_clients() -> None:
    with full(3) as cluster:
        pids = cluster.pids()
        async with Load(endpoints(cluster), mix=BULKY, pace=0) as load:
            filled = await until("full", lambda: "alarm:NOSPACE" in alarms(cluster))
            await load.more_gets(20, cluster.names, PATIENCE)
        lowest = min(cluster.disk(name).free_bytes() for name in cluster.names)
        await assert_refuses_growth_only(cluster)
        events = await assert_sound(cluster, load.operations)
        await make_room(cluster)
        back = await until("room", is_short(cluster, False), 2 * PATIENCE)
        etcdctl(f"--endpoints={cluster.endpoints()[0]}", "alarm", "disarm")
        assert alarms(cluster) == ""
        await assert_takes_writes(cluster)
        assert cluster.pids() == pids
        errors = {op.error for op in load.operations if op.outcome is not Outcome.OK}
        assert errors == {NO_SPACE}
    print(
        f"3 disks of {DISK_BYTES // MIB} MiB, full after {filled:.1f} s and {len(events)} writes, "
        f"{lowest / MIB:.1f} MiB left; room {back:.1f} s after delete and compact"
    )


async def test_filled_to_the_last_byte_by_others_and_freed() -> None:
    with full(3, ["--quota-auto-disarm"]) as cluster:
        pids = cluster.pids()
        async with Load(endpoints(cluster), mix=BULKY) as load:
            await load.more_puts(10, cluster.names, PATIENCE)
            for name in cluster.names:
                cluster.disk(name).fill()
            await until("full", lambda: alarms(cluster).count("alarm:NOSPACE") == 3)
            await load.more_gets(20, cluster.names, PATIENCE)
            await assert_refuses_growth_only(cluster)
            ballast = cluster.figure("n1", "racos_ballast_bytes")
            for name in cluster.names:
                cluster.disk(name).give_back()
            again = await until("room", lambda: alarms(cluster) == "")
            await load.more_puts(10, cluster.names, PATIENCE)
        await assert_sound(cluster, load.operations)
        assert cluster.pids() == pids
    print(f"ballast left on n1: {ballast} bytes; writes again {again:.1f} s after the disk")


async def test_with_users_too() -> None:
    """Members raise the alarm, and take it back, though nobody has logged in for that."""
    with full(3, ["--quota-auto-disarm"]) as cluster:
        tokens = await turn_on(cluster.endpoints()[0])
        async with Load(endpoints(cluster), mix=BULKY, tokens=tokens) as load:
            await load.more_puts(10, cluster.names, PATIENCE)
            for name in cluster.names:
                cluster.disk(name).fill()
            await until("full", lambda: any(op.error == NO_SPACE for op in load.operations))
            await load.more_gets(20, cluster.names, PATIENCE)
            for name in cluster.names:
                cluster.disk(name).give_back()
            await until("room", is_short(cluster, False))
            await load.more_puts(10, cluster.names, PATIENCE)
        await assert_sound(cluster, load.operations, tokens=tokens)
        assert {op.error for op in load.operations if op.outcome is not Outcome.OK} == {NO_SPACE}


async def write_without_growth(client: Client) -> None:
    """Fill the logs in spite of the alarm, which lets pass what deletes nothing."""
    nothing = pb.DeleteRangeRequest(key=b"not there".ljust(64 << 10))
    while True:
        await refused(client.kv.DeleteRange(nothing, timeout=PATIENCE))


async def test_a_node_that_is_left_nothing_ends_and_starts_again_with_space() -> None:
    """Somebody takes the ballast as fast as it is given. Whoever has space serves on."""
    victim, others = "n2", ("n1", "n3")
    mix = BULKY._replace(deletes=0.3)
    with SmallDiskCluster(3, {victim: DISK_BYTES}) as cluster:
        disk = cluster.disk(victim)

        def takes_all() -> bool:
            disk.fill()
            return cluster.state(victim) is State.GONE

        async with Load(endpoints(cluster), mix=mix) as load:
            await load.more_puts(5, cluster.names, PATIENCE)
            async with Client("n1", endpoints(cluster)["n1"], []) as client:
                writes = asyncio.create_task(write_without_growth(client))
                await until("the end", takes_all, 3 * PATIENCE)
                writes.cancel()
                await asyncio.wait([writes])
            await load.more_gets(20, others, PATIENCE)
            cluster.start(victim)
            await until("the end of a start", lambda: cluster.state(victim) is State.GONE)
            text = cluster.log_path(victim).read_text(errors="replace")
            lines = [line for line in text.splitlines() if line.startswith("racos: ")]
            disk.give_back()
            await restart(cluster, [victim])
            await until("alarm", lambda: bool(disarmed(cluster)))
            await load.more_puts(10, cluster.names, PATIENCE)
        await assert_sound(cluster, load.operations)
    assert "Traceback" not in text
    assert len(lines) == 2, lines
    assert (
        lines[0] == f"racos: {victim}: stopped: the log cannot be written: No space left on device"
    )
    assert "No space left on device" in lines[1]
    print("\n".join(lines))


STATE_KEYS = 8000


@contextlib.asynccontextmanager
async def without_room_for_the_state(*, is_wiped: bool) -> AsyncIterator[SmallDiskCluster]:
    """n3 runs, is far behind, and has tried to take the state."""
    flags = (f"--segment-bytes={MIB}", f"--history-bytes={MIB}")
    with SmallDiskCluster(3, {"n3": 2 * DISK_BYTES}, flags) as cluster:
        async with Client("n1", cluster.endpoint("n1"), []) as client:
            for first in range(0, STATE_KEYS, 100):
                puts = [{"key": b"%d" % (first + key), "value": bytes(1000)} for key in range(100)]
                request = pb.TxnRequest(success=[{"request_put": put} for put in puts])
                await client.kv.Txn(request, timeout=PATIENCE)
                if first == 0:
                    await kill(cluster, ["n3"])
                    missed = cluster.figure("n1", "etcd_server_proposals_applied_total") + 6
        floor = partial(cluster.figure, metric="racos_log_floor")
        await until("history is forgotten", lambda: min(floor("n1"), floor("n2")) > missed)
        for each in cluster.disk("n3").inside.iterdir() if is_wiped else ():
            shutil.rmtree(each) if each.is_dir() else each.unlink()
        cluster.disk("n3").fill(but_bytes=6 * MIB)
        cluster.start("n3")
        await until("no room", lambda: cluster.figure("n3", "racos_state_lacks_room") == 1)
        yield cluster


async def test_a_log_that_is_found_damaged_when_the_state_has_come_is_told_in_one_line() -> None:
    async with without_room_for_the_state(is_wiped=False) as cluster:
        with max(cluster.disk("n3").inside.glob("log/*.log")).open("r+b") as segment:
            segment.seek(20)
            segment.write(b"rot")
        cluster.disk("n3").give_back()
        await until("the end", lambda: cluster.state("n3") is State.GONE)
        assert cluster.last_log_line("n3").endswith(".log: segment header damaged")
        assert "Traceback" not in cluster.log_path("n3").read_text()
        await restart(cluster, ["n3"])


async def test_a_state_that_does_not_fit_is_not_installed_and_comes_when_it_does() -> None:
    """On an empty directory, where all of it rests on the same record of the log."""
    victim = "n3"
    async with without_room_for_the_state(is_wiped=True) as cluster:
        disk, logged = cluster.disk(victim), cluster.log_path(victim).read_text
        assert not (disk.inside / "index.new").exists()
        assert "state.taken" not in logged()
        pid = cluster.pid(victim)
        disk.give_back()
        await until("state", lambda: "state.taken" in logged(), state_room.PAUSE_SECONDS / 2)
        await asyncio.to_thread(cluster.wait_ready, names=[victim])
        async with Client(victim, cluster.endpoint(victim), []) as client:
            everything = pb.RangeRequest(key=ALL, range_end=ALL, count_only=True)
            assert (await client.kv.Range(everything, timeout=PATIENCE)).count == STATE_KEYS
        assert (cluster.pid(victim), cluster.figure(victim, "racos_state_lacks_room")) == (pid, 0)
        assert "state.wrong" not in logged()


async def test_a_start_on_a_disk_that_is_short_already_says_so() -> None:
    with full(1) as cluster:
        cluster.kill("n1")
        cluster.disk("n1").fill(MIB)
        cluster.start("n1")
        await until("short", is_short(cluster, True))
        assert cluster.log_path("n1").read_text().count("disk.short free_bytes=") == 1


async def test_a_first_start_on_a_full_disk_names_the_directory() -> None:
    cluster = SmallDiskCluster(1, {"n1": DISK_BYTES})
    with contextlib.closing(cluster):
        cluster.disk("n1").fill()
        cluster.start("n1")
        await until("the end", lambda: cluster.state("n1") is State.GONE)
        last = cluster.last_log_line("n1")
        assert last.startswith(f"racos: n1: {cluster.data_path('n1')}")
        assert last.endswith(": No space left on device")
        cluster.disk("n1").give_back()
        await restart(cluster, ["n1"])


def disarmed(cluster: LocalCluster) -> str:
    return etcdctl(f"--endpoints={cluster.endpoints()[0]}", "alarm", "disarm")
