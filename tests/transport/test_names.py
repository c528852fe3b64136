"""Members that know each other by name. The name service is this test's own."""

import asyncio
import itertools
import logging
import socket
import subprocess
import sys
import threading
from collections import Counter
from contextlib import AsyncExitStack, ExitStack, asynccontextmanager

import pytest

from racos import lookups
from tests.transport.test_tcp import Node, free_ports

pytestmark = pytest.mark.slow

NUMBERS = itertools.count()


class NameService:
    def __init__(self) -> None:
        self.known = {}  # by name: addresses, and seconds until they are told
        self.asked = Counter()
        self.ended = threading.Event()
        self._real = socket.getaddrinfo

    def name(self, *addresses: str, seconds: float = 0.0) -> str:
        """A new one, of which nothing is remembered."""
        name = f"m{next(NUMBERS)}.test"
        self.known[name] = addresses, seconds
        return name

    def look_up(self, host, *more, **named):
        addresses, seconds = self.known.get(host, ([host], 0.0))
        self.asked[host] += 1
        self.ended.wait(seconds)
        if not addresses:
            raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")
        return [entry for each in addresses for entry in self._real(each, *more, **named)]


@pytest.fixture
def names(monkeypatch):
    service = NameService()
    monkeypatch.setattr(socket, "getaddrinfo", service.look_up)
    monkeypatch.setattr("racos.transport.peer.HANDSHAKE_SECONDS", 0.3)
    monkeypatch.setattr(lookups, "_lookups", {})
    yield service
    service.ended.set()


@asynccontextmanager
async def started(*nodes: Node):
    async with AsyncExitStack() as closing:
        for node in nodes:
            await node.mesh.start()
            closing.push_async_callback(node.mesh.close)
        yield


def calling(ports, *hosts: str) -> Node:
    """The first member, which knows the others under these names."""
    peers = {lane: [f"http://{host}:{ports[lane]}"] for lane, host in enumerate(hosts, 1)}
    return Node(0, ports, peers=peers)


async def attempts(node: Node, lane: int, count: int) -> None:
    async with asyncio.timeout(10):
        while node.peer(lane).attempts < count:  # noqa: ASYNC110 - nothing signals it
            await asyncio.sleep(0.02)


async def test_a_name_without_an_answer_is_asked_for_once_and_holds_up_no_other(names, caplog):
    caplog.set_level(logging.INFO)
    ports, silent = free_ports(3), names.name(seconds=60)
    first = calling(ports, names.name("127.0.0.1"), silent)
    async with started(first):
        await attempts(first, 2, 3)
        async with started(Node(1, ports)):
            await first.wait_up(1)
    assert names.asked[silent] == 1
    assert f"{silent}:{ports[2]} no answer from the name service in time" in caplog.text


async def test_a_name_service_may_take_longer_than_an_attempt(names) -> None:
    ports = free_ports(2)
    first = calling(ports, names.name("127.0.0.1", seconds=0.5))
    async with started(Node(1, ports), first):
        await first.wait_up(1)


async def test_a_late_answer_is_kept_for_the_next_attempt_but_not_for_long(names, monkeypatch):
    monkeypatch.setattr(lookups, "_KEPT_SECONDS", 0.5)
    name = names.name("127.0.0.1", seconds=0.3)
    assert await lookups.addresses_of(name) == ("127.0.0.1",)
    names.known[name] = ["127.0.0.2"], 0.0
    assert await lookups.addresses_of(name) == ("127.0.0.1",)
    await asyncio.sleep(0.55)
    assert await lookups.addresses_of(name) == ("127.0.0.2",)


async def test_a_member_is_found_as_soon_as_its_name_is_known(names, caplog) -> None:
    caplog.set_level(logging.INFO)
    ports, name = free_ports(2), names.name()
    first = calling(ports, name)
    async with started(Node(1, ports), first):
        await attempts(first, 1, 2)
        assert f"{name}:{ports[1]} Name or service not known" in caplog.text
        names.known[name] = ["127.0.0.2", "127.0.0.1"], 0.0  # nothing listens at the first
        await first.wait_up(1)


async def test_an_address_that_is_silent_does_not_hide_the_next_one(names) -> None:
    """As one of IPv6 behind a firewall. A listener whose queue is full answers nothing either."""
    ports = free_ports(2)
    first = calling(ports, names.name("127.0.0.2", "127.0.0.1"))
    with ExitStack() as closing:
        closing.enter_context(socket.create_server(("127.0.0.2", ports[1]), backlog=0))
        closing.enter_context(socket.create_connection(("127.0.0.2", ports[1]), timeout=5))
        async with started(Node(1, ports), first):
            await first.wait_up(1)


async def test_only_so_many_names_are_looked_up_at_once(names) -> None:
    asked = [asyncio.create_task(lookups.addresses_of(names.name(seconds=60))) for _ in range(64)]
    await asyncio.sleep(0)
    with pytest.raises(OSError, match="cannot be looked up: 64 other names are"):
        await lookups.addresses_of(names.name("127.0.0.1"))
    names.ended.set()
    await asyncio.gather(*asked, return_exceptions=True)
    assert await lookups.addresses_of(names.name("127.0.0.1")) == ("127.0.0.1",)


def test_a_process_ends_without_the_answer() -> None:
    program = """if True:
        import asyncio, socket, time
        from racos.lookups import addresses_of
        socket.getaddrinfo = lambda *_, **__: time.sleep(600)
        asyncio.run(asyncio.wait_for(addresses_of("m.test"), 0.1))
    """
    done = subprocess.run(
        [sys.executable, "-c", program], capture_output=True, timeout=30, check=False
    )
    assert done.stderr.endswith(b"TimeoutError\n")
