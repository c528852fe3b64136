"""What a node says of its room is what the writes and alarms before have left."""

import asyncio

import pytest

from cluster.spec import lay_out
from racos.mvcc.command import Alarm, AlarmKind, AlarmSwitch, Put
from racos.node.node import Node
from racos.node.settings.config import parse
from racos.node.settings.identity import identify
from tests.node.test_rest import fail

QUOTA = 100_000


@pytest.mark.slow
async def test_room_shrinks_with_each_write_and_ends_with_an_alarm(tmp_path):
    spec = lay_out(1, system="racos", client_port=0)
    flags = [*spec.node_flags(spec.nodes[0], tmp_path), f"--quota-backend-bytes={QUOTA}"]
    config = parse(flags, {})
    async with Node(config, identify(config), fail) as node, asyncio.timeout(30):
        await node.barrier()
        assert node.has_room(QUOTA - 1000)
        assert not node.has_room(QUOTA)
        await node.propose(Put(b"a", bytes(2000)))
        assert not node.has_room(QUOTA - 1000)
        assert node.has_room(1)
        await node.propose(AlarmSwitch(Alarm(node.member_id, AlarmKind.NOSPACE), True))
        assert not node.has_room(1)
        assert node.fits(1)
