"""How long a node stands still for Python's collector, counted in objects."""

import asyncio
import gc

import pytest

from cluster.spec import lay_out
from racos.node.node import Node
from racos.node.settings.config import parse
from racos.node.settings.identity import identify


@pytest.mark.slow
async def test_of_many_objects_that_stay_one_pause_looks_at_a_part(tmp_path):
    """Leases and watchers are such."""
    spec = lay_out(1, system="racos", client_port=0)
    config = parse(spec.node_flags(spec.nodes[0], tmp_path), {})
    looked_at = []

    def note(phase, about):
        if phase == "start":
            generations = range(about["generation"] + 1)
            looked_at.append(sum(len(gc.get_objects(each)) for each in generations))

    async with asyncio.timeout(60), Node(config, identify(config), pytest.fail):
        gc.callbacks.append(note)
        try:
            staying = [[] for _ in range(500_000)]
        finally:
            gc.callbacks.remove(note)
    assert max(looked_at) < len(staying) / 4
