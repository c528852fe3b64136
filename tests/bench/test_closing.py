"""No socket outlives its use: the loop may end right after it, whatever the server does."""

import asyncio
import os
import time
from contextlib import asynccontextmanager, suppress
from pathlib import Path

import pytest

from bench import load
from bench.h2 import connect
from bench.local import LocalCluster
from bench.probe import member_status
from bench.systems import trusting
from bench.workload import PUT_PATH

pytestmark = [pytest.mark.process, pytest.mark.slow]


@pytest.fixture(scope="module", params=[False, True], ids=["plain", "tls"])
def cluster(request):
    with LocalCluster(1, tls=request.param) as started, trusting(started):
        yield started


def sockets():
    found = set()
    for each in Path("/proc/self/fd").iterdir():
        with suppress(FileNotFoundError):
            found.add(os.fspath(each.readlink()))
    return {each for each in found if each.startswith("socket:")}


@asynccontextmanager
async def nothing_left():
    errors = []
    asyncio.get_running_loop().set_exception_handler(lambda _, context: errors.append(context))
    before = sockets()
    yield
    await asyncio.sleep(0)
    assert sockets() <= before
    assert not errors


async def test_a_server_that_hangs_is_not_waited_for(cluster):
    try:
        async with nothing_left():
            connection = await connect(cluster.endpoints()[0], (PUT_PATH,), 10)
            cluster.pause("n1")
            connection.close()
            connection.close()
    finally:
        cluster.resume("n1")


async def test_a_question_may_be_given_up_in_any_turn_of_the_loop(cluster):
    for turns in range(200):
        async with nothing_left():
            asking = asyncio.create_task(member_status(cluster.endpoints()[0]))
            for _ in range(turns):
                time.sleep(0.003)  # noqa: ASYNC251 (the server answers between two turns)
                await asyncio.sleep(0)
            asking.cancel()
            await asyncio.wait([asking])
        if not asking.cancelled():
            break
    assert asking.result().revision


async def test_an_endpoint_that_fails_closes_the_others(cluster, monkeypatch):
    first = asyncio.Lock()

    async def in_turn(*arguments):
        async with first:
            return await connect(*arguments)

    monkeypatch.setattr(load, "connect", in_turn)
    async with nothing_left():
        with pytest.raises(load.LoadError, match="is no endpoint"):
            await load.connect_all([*cluster.endpoints(), "mistyped"], (PUT_PATH,))
