"""What a node says of its size: clients may ask all the time, and the index has many files."""

import asyncio

from cluster.spec import lay_out
from racos.node import node as nodes
from racos.node.settings.config import parse
from racos.node.settings.identity import identify
from racos.storage.index import Index
from tests.node.test_rest import fail

GROWTH = 1 << 30


async def test_files_are_looked_at_once_for_many_questions_and_then_again(tmp_path, monkeypatch):
    spec = lay_out(1, system="racos", client_port=0)
    config = parse(spec.node_flags(spec.nodes[0], tmp_path), {})
    async with nodes.Node(config, identify(config), fail) as node:
        await node.barrier()
        assert node.statistics().db_bytes < GROWTH
        looks, size_bytes = [], Index.size_bytes

        def grown(index):
            looks.append(index)
            return size_bytes(index) + GROWTH

        monkeypatch.setattr(Index, "size_bytes", grown)
        await asyncio.sleep(2 * nodes.MEASURE_SECONDS)
        assert node.statistics().db_bytes > GROWTH
        await asyncio.sleep(2 * nodes.MEASURE_SECONDS)
        monkeypatch.setattr(nodes, "MEASURE_SECONDS", 60.0)  # however slow the machine is
        looks.clear()
        assert all(node.statistics().db_bytes > GROWTH for _ in range(100))
        assert len(looks) <= 1
