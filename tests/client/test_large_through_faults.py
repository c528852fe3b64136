"""Values of some megabytes on real members, of which one is killed: whole, or as before."""

import asyncio
import random
import subprocess
import sys
from collections.abc import Iterator

import pytest

from cluster.supervisor import LocalCluster
from racos.client import Client, plain
from racos.client.manifest import VALUES
from racos.client.upload import PIECE_BYTES
from tests.e2e.backups import etcdctl
from tests.e2e.serving import ROOT
from tests.processes import running

pytestmark = [pytest.mark.process, pytest.mark.slow]

PIECES = 8


def data(seed: int) -> bytes:
    return random.Random(seed).randbytes(PIECES * PIECE_BYTES)


@pytest.fixture(scope="module")
def cluster() -> Iterator[LocalCluster]:
    """One whose history may be compacted."""
    with LocalCluster(3) as started:
        yield started


async def test_a_member_dies_while_it_is_put_and_while_it_is_read(cluster: LocalCluster) -> None:
    async with Client(cluster.endpoints()) as client:  # it uses the first one
        await client.put("film", data(1))
        async with client.upload("film") as upload:
            await upload.write(data(2))
            cluster.kill("n1")
            await upload.write(data(3))
        cluster.start("n1")
        await asyncio.to_thread(cluster.wait_ready)
        download = await client.download("film")
        assert download is not None
        got = []
        async for piece in download:
            if len(got) == 2:
                cluster.kill("n2")  # which the client uses now
            got.append(piece)
        assert b"".join(got) == data(2) + data(3)
        cluster.start("n2")
        await asyncio.to_thread(cluster.wait_ready)
        assert len((await client.list(VALUES)).items) == 2 * PIECES


async def test_readers_see_one_value_or_another(cluster: LocalCluster) -> None:
    seeds = range(4)
    values = {data(seed): seed for seed in seeds}
    seen = []

    async def read() -> None:
        async with Client(cluster.endpoints()[1:]) as client:
            while not seen or seen[-1] != seeds[-1]:
                found = await client.get("shown")
                assert found is not None
                seen.append(values[found.value])

    async with Client(cluster.endpoints()) as client:
        await client.put("shown", data(0))
        async with asyncio.TaskGroup() as group:
            group.create_task(read())
            for seed in seeds[1:]:
                done = await client.put("shown", data(seed))
                compact = (f"--endpoints={cluster.endpoints()[0]}", "compact", str(done.revision))
                await asyncio.to_thread(etcdctl, *compact)
        await client.delete("shown")
    assert seen == sorted(seen)


def test_a_command_that_is_killed_leaves_nothing_for_long(cluster: LocalCluster) -> None:
    endpoints = ",".join(cluster.endpoints())
    with plain.Client(endpoints) as client:
        client.put("film", "before")
        client.tidy()
        command = [
            sys.executable,
            "-m",
            "cluster.cli",
            "put",
            "film",
            "-",
            f"--endpoints={endpoints}",
        ]
        with running(command, cwd=ROOT, stdin=subprocess.PIPE) as putting:
            assert putting.stdin is not None
            putting.stdin.write(data(1))
            putting.stdin.flush()
            while len(kept := client.list(VALUES).items) < PIECES // 2:
                assert putting.poll() is None
            putting.kill()
        # Its leases end by themselves within a minute; here that is not waited for.
        for lease in {kv.lease for kv in kept}:
            etcdctl(f"--endpoints={endpoints}", "lease", "revoke", f"{lease:x}")
        assert client.list(VALUES).items == ()
        found = client.get("film")
        assert found is not None
        assert found.value == b"before"
