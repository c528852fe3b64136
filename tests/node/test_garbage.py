"""How long a node stands still for Python's collector, counted in objects, and what it frees."""

import asyncio
import gc
import weakref
from contextlib import contextmanager
from itertools import batched

import pytest

from cluster.spec import lay_out
from racos.mvcc.command import LeaseGrant, Put
from racos.mvcc.lease import Lease
from racos.mvcc.members.commands import MemberLeave, MembersFound, Occupant
from racos.node.garbage import building_state
from racos.node.node import Node
from racos.node.settings.config import parse
from racos.node.settings.identity import identify
from tests.node.test_joining import running


def alone(directory):
    spec = lay_out(1, system="racos", client_port=0)
    return parse(spec.node_flags(spec.nodes[0], directory), {})


@contextmanager
def looks(is_counted=None):
    """For each collection, at how many such objects it has looked."""
    looked_at = []

    def note(phase, about):
        if phase == "start":
            objects = [gc.get_objects(each) for each in range(about["generation"] + 1)]
            looked_at.append(
                sum(sum(map(is_counted, some)) if is_counted else len(some) for some in objects)
            )

    gc.callbacks.append(note)
    try:
        yield looked_at
    finally:
        gc.callbacks.remove(note)


@pytest.mark.slow
async def test_of_many_objects_that_stay_one_pause_looks_at_a_part(tmp_path):
    """Leases and watchers are such."""
    config = alone(tmp_path)
    async with asyncio.timeout(60), Node(config, identify(config), pytest.fail):
        with looks() as looked_at:
            staying = [[] for _ in range(500_000)]
    assert max(looked_at) < len(staying) / 4


@pytest.mark.slow
async def test_a_start_looks_at_each_of_many_leases_twice_at_most(tmp_path):
    config, count = alone(tmp_path), 30_000
    async with asyncio.timeout(60), Node(config, identify(config), pytest.fail) as node:
        await node.barrier()
        for ids in batched(range(1, count + 1), 1000, strict=True):
            await asyncio.gather(*[node.propose(LeaseGrant(id_, 600)) for id_ in ids])
    gc.freeze()
    gc.set_threshold(2000, 10, 10)  # as in a new process
    with looks(lambda each: type(each) is Lease) as looked_at:
        async with Node(config, identify(config), pytest.fail) as node:
            await node.barrier()
            assert len(node.lease_table) == count
    assert sum(looked_at) <= 2 * count


async def replaced(node):
    """Whether the state that it has now is freed once it has another."""
    old = weakref.ref(node.driver)
    while node.driver is old():  # noqa: ASYNC110
        await asyncio.sleep(0.01)
    return old() is None


@pytest.mark.slow
async def test_the_state_of_before_is_freed_when_the_number_of_voters_changes(tmp_path):
    async with running(tmp_path) as cluster:
        node, *others = cluster.nodes
        members = tuple(Occupant(*each[:3]) for each in node.identity.members)
        await node.propose(MembersFound(members))
        leaving = [node.propose(MemberLeave(other.member_id)) for other in others]
        is_freed, *_ = await asyncio.gather(replaced(node), *leaving)
    assert is_freed


@pytest.mark.slow
async def test_so_it_is_when_the_state_of_another_member_is_taken(tmp_path, caplog):
    async with running(tmp_path) as cluster:
        *others, last = cluster.nodes
        while not all(node.driver.keeper.catalog.past.floor for node in others):
            await last.propose(Put(b"k", bytes(2000)))
        last.stop()
        await last.mesh.close()
        words = cluster.spec.node_flags(cluster.spec.nodes[2], tmp_path / "empty")
        config = parse(words, {})
        async with Node(config, identify(config), pytest.fail) as again:
            assert await replaced(again)
    assert "state.taken" in caplog.text


def test_old_objects_are_looked_at_again_once_a_state_is_built():
    before = gc.get_threshold()
    with building_state():
        assert gc.get_threshold() != before
    assert gc.get_threshold() == before
