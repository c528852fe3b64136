"""A node that nobody uses sleeps until something is due, and is awake at once when it is needed."""

import asyncio
from collections import Counter
from contextlib import AsyncExitStack
from pathlib import Path

import pytest

from cluster.spec import lay_out
from racos.mvcc.command import LeaseGrant, Put
from racos.node.node import TIMER_SECONDS, Node
from racos.node.settings.config import parse
from racos.node.settings.identity import identify

SECONDS = 0.5  # of rest


def fail(error: BaseException) -> None:
    raise error


@pytest.mark.slow
async def test_three_idle_nodes(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    spec = lay_out(3, system="racos", client_port=0)
    async with AsyncExitStack() as stack:
        nodes = []
        for each in spec.nodes:
            config = parse(spec.node_flags(each, tmp_path / each.name), {})
            node = Node(config, identify(config), fail)
            nodes.append(await stack.enter_async_context(node))
        async with asyncio.timeout(30):
            for node in nodes:
                await node.barrier()
            await nodes[0].propose(LeaseGrant(7, 2))
            await nodes[0].propose(Put(b"a", b"b", lease=7))
        turns = Counter[int]()
        for lane, node in enumerate(nodes):
            turn = node.driver.turn

            def counted(hurried: bool = False, lane: int = lane, turn=turn) -> bool:
                turns[lane] += 1
                return turn(hurried)

            monkeypatch.setattr(node.driver, "turn", counted)
        async with asyncio.timeout(30):
            while not turns or max(turns.values()) > SECONDS / TIMER_SECONDS / 2:
                turns.clear()  # there may still be something to do, such as to compare states
                await asyncio.sleep(SECONDS)
        assert all(node.leader() == nodes[0].identity.members[0].id for node in nodes)
        async with asyncio.timeout(30):
            ended = asyncio.Event()
            nodes[2].subscribe(lambda _first, _last: ended.set())
            await ended.wait()  # the lease, and its key with it
