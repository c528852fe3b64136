"""Gets that want large values in the same turn share their questions, and nothing else."""

import asyncio
from contextlib import AsyncExitStack, asynccontextmanager

import pytest

from cluster.spec import lay_out
from racos.errors import ServerStopped
from racos.mvcc.command import Put, Range
from racos.node.fragments.values import ValueCache, Values
from racos.node.node import Node
from racos.node.settings.config import parse
from racos.node.settings.identity import identify

VALUES = [bytes([number]) * 3000 for number in range(12)]


@asynccontextmanager
async def reader(path, count):
    """One of so many nodes, and the names of the values."""
    spec = lay_out(count, system="racos", client_port=0)
    async with asyncio.timeout(30), AsyncExitStack() as stack:
        for each in spec.nodes:
            config = parse(spec.node_flags(each, path / each.name), {})
            node = await stack.enter_async_context(Node(config, identify(config), pytest.fail))
            node.driver.values.cache = ValueCache(0)
        for value in VALUES:
            await node.propose(Put(b"k" + value[:1], value))
        await node.barrier()
        yield node, [kv.value for kv in node.range(Range(b"k", b"l")).kvs]


@pytest.mark.slow
async def test_none_is_fetched_by_itself(tmp_path, monkeypatch):
    async with reader(tmp_path, 3) as (node, coded):
        singles, usual = [], Values.load

        def load(values, value, *rest, background=False, **more):
            singles.extend([] if background else [value])
            usual(values, value, *rest, background=background, **more)

        monkeypatch.setattr(Values, "load", load)
        for _ in range(5):  # a busy machine may make an answer late
            singles.clear()
            found = await asyncio.gather(*[node.load([value]) for value in coded * 2])
            assert found == [[value] for value in VALUES * 2]
            if not singles:
                break
        assert not singles


async def test_who_gives_up_takes_nothing_from_the_others(tmp_path):
    async with reader(tmp_path, 1) as (node, coded):
        first, second = (asyncio.ensure_future(node.load(coded[:1])) for _ in range(2))
        await asyncio.sleep(0)
        first.cancel()
        assert await second == VALUES[:1]


async def test_they_are_told_if_the_member_stops_before_it_has_asked(tmp_path):
    async with reader(tmp_path, 1) as (node, coded):
        gets = asyncio.gather(*[node.load([value]) for value in coded], return_exceptions=True)
        await asyncio.sleep(0)
        node.stop()
        assert set(map(type, await gets)) == {ServerStopped}


async def test_none_is_told_twice_if_asking_for_a_later_one_fails(tmp_path, monkeypatch):
    async with reader(tmp_path, 1) as (node, coded):
        told, failure = [], ServerStopped()

        def load(_values, value, done, *_rest, **_more):
            if value != coded[0]:
                raise failure
            done(b"first")

        monkeypatch.setattr(Values, "load", load)
        for value in coded[:2]:
            node.fetch(value, told.append)
        assert told == []
        await asyncio.sleep(0)
        assert told == [b"first", failure]
