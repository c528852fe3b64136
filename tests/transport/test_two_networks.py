"""Members that are reached by two networks: IPv4 and IPv6 of the loopback, the second through a
relay that a test can silence or break."""

import asyncio
import contextlib
from collections.abc import AsyncIterator
from pathlib import Path

import pytest
import pytest_asyncio

from racos.listeners import stop_listening
from racos.tls.credentials import Credentials
from racos.transport.handshake import Self
from racos.transport.twofold import COPIES_BYTES_MAX, LARGE_BYTES
from tests.timing import assert_time
from tests.tls.pki import Pki
from tests.transport.test_tcp import Node, free_ports

LARGE = bytes(range(256)) * (LARGE_BYTES // 128)


class Relay:
    """Passes on what comes to a port of ::1 to the same port of 127.0.0.1, and back."""

    def __init__(self) -> None:
        self.open = asyncio.Event()  # otherwise it is silent, and keeps what comes
        self.open.set()
        self._closing = False
        self._servers: list[asyncio.Server] = []
        self._tasks: set[asyncio.Task[None]] = set()
        self.writers: list[asyncio.StreamWriter] = []

    async def listen(self, port: int) -> None:
        async def accept(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            self.writers.append(writer)
            await self.open.wait()
            if self._closing:
                return
            far_reader, far_writer = await asyncio.open_connection("127.0.0.1", port)
            self.writers.append(far_writer)
            for pair in ((reader, far_writer), (far_reader, writer)):
                task = asyncio.create_task(self._pass_on(*pair))
                self._tasks.add(task)
                task.add_done_callback(self._tasks.discard)

        self._servers.append(await asyncio.start_server(accept, "::1", port))

    async def _pass_on(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.suppress(OSError):
            while data := await reader.read(1 << 16):
                await self.open.wait()
                writer.write(data)
        writer.close()

    def tear(self) -> None:
        """Every connection breaks."""
        for writer in self.writers:
            writer.transport.abort()
        self.writers.clear()

    async def close(self) -> None:
        self._closing = True
        self.open.set()
        await stop_listening(self._servers)
        await asyncio.sleep(0)  # `accept` notes who has just come
        self.tear()
        await asyncio.gather(*self._tasks, return_exceptions=True)
        await asyncio.sleep(0.01)  # what was torn ends


class Pair:
    """Two members, and the relay that is their second network."""

    def __init__(self) -> None:
        self.relay = Relay()
        self.nodes: list[Node] = []

    async def start(
        self,
        hosts: tuple[str, ...] = ("127.0.0.1", "[::1]"),
        *,
        knows_all: bool = False,
        pki: Pki | None = None,
        origin: int = 0,
    ) -> list[Node]:
        """`knows_all`: the members know all URLs from the beginning."""
        ports = free_ports(2)
        known = hosts if knows_all else ("127.0.0.1",)
        scheme = "https" if pki else "http"
        peers = {
            lane: [f"{scheme}://{host}:{port}" for host in known] for lane, port in enumerate(ports)
        }
        for lane, port in enumerate(ports):
            await self.relay.listen(port)
            urls = [f"{scheme}://{host}:{port}" for host in hosts]
            listen = [f"{scheme}://{host}:{port}" for host in hosts if host != "[::1]"]
            tls = Credentials(pki.settings(f"n{lane}"), "peers") if pki else None
            self.nodes.append(
                Node(
                    lane, ports, advertise=urls, listen=listen, peers=peers, tls=tls, origin=origin
                )
            )
        for node in self.nodes:
            await node.mesh.start()
        first, second = self.nodes
        await first.wait_up(1)
        await second.wait_up(0)
        return self.nodes


@pytest_asyncio.fixture
async def pair() -> AsyncIterator[Pair]:
    pair = Pair()
    yield pair
    for node in pair.nodes:
        await node.mesh.close()
    await pair.relay.close()


async def until(node: Node, lane: int, networks: int) -> None:
    async with asyncio.timeout(5):
        while node.peer(lane).networks != networks:  # noqa: ASYNC110 - nothing signals it
            await asyncio.sleep(0.005)


async def test_members_of_a_restored_cluster_find_the_second_network(pair: Pair) -> None:
    first, _ = await pair.start(origin=7)
    await until(first, 1, 2)


async def test_each_frame_arrives_once_and_in_order(pair: Pair) -> None:
    first, second = await pair.start()
    sent = []
    for number in range(300):  # the second network is found on the way
        sent.append(b"%d" % number)
        assert first.mesh.send(1, sent[-1], [b"x"])
        if number % 10 == 0:
            await asyncio.sleep(0.001)
    await until(first, 1, 2)
    for number in range(300):
        sent.append(b"more %d" % number)
        assert first.mesh.send(1, sent[-1])
    await second.wait(lambda: len(second.frames) >= len(sent))
    await asyncio.sleep(0.05)  # the copies are there as well
    assert [header for _, header, _ in second.frames] == sent
    assert second.peer(0).frames_received > len(sent) + 200


@pytest.mark.parametrize("is_first", [True, False])
async def test_nobody_notices_a_silent_network(pair: Pair, is_first: bool) -> None:
    """Large frames go over the first connection; either one may be the one that is lost."""
    hosts = ("[::1]", "127.0.0.1") if is_first else ("127.0.0.1", "[::1]")
    first, second = await pair.start(hosts, knows_all=True)
    await until(first, 1, 2)
    await until(second, 0, 2)
    pair.relay.open.clear()
    loop = asyncio.get_running_loop()
    begun = loop.time()
    assert first.mesh.send(1, b"small")
    await second.wait(lambda: bool(second.frames))
    small = loop.time() - begun
    assert first.mesh.send(1, b"large", [LARGE])
    assert first.mesh.send(1, b"after")
    await second.wait(lambda: len(second.frames) == 3)
    large = loop.time() - begun
    assert sorted(second.frames) == [(0, b"after", []), (0, b"large", [LARGE]), (0, b"small", [])]
    pair.relay.open.set()  # what it kept comes now, and counts no more
    assert first.mesh.send(1, b"last")
    await second.wait(lambda: len(second.frames) == 4)
    await asyncio.sleep(0.05)
    assert len(second.frames) == 4
    assert first.events == [("up", 1)]
    assert second.events == [("up", 0)]
    assert_time(small, 0.02, "a small frame with a silent network, s")
    assert_time(large, 0.2, "a large frame with a silent network, s")


async def test_a_member_that_starts_while_a_network_is_silent_is_found_by_the_other(
    pair: Pair,
) -> None:
    pair.relay.open.clear()
    begun = asyncio.get_running_loop().time()
    first, _ = await pair.start(("[::1]", "127.0.0.1"), knows_all=True)
    took = asyncio.get_running_loop().time() - begun
    assert first.peer(1).lacks_network
    pair.relay.open.set()
    await until(first, 1, 2)
    assert not first.peer(1).lacks_network
    assert_time(took, 1.6, "until the network that works was found, s")


async def test_a_broken_network_is_used_again_when_it_is_back(pair: Pair) -> None:
    first, second = await pair.start()
    await until(first, 1, 2)
    pair.relay.open.clear()
    pair.relay.tear()
    await until(first, 1, 1)
    assert first.mesh.send(1, b"meanwhile", [LARGE])
    pair.relay.open.set()
    await until(first, 1, 2)
    assert first.mesh.send(1, b"again")
    await second.wait(lambda: len(second.frames) == 2)
    assert first.events == [("up", 1)]


async def test_a_slow_network_delays_nothing_and_holds_little(pair: Pair) -> None:
    first, second = await pair.start()
    await until(first, 1, 2)
    pair.relay.open.clear()
    blob = bytes(10_000)
    for number in range(4000):
        assert first.mesh.send(1, b"%d" % number, [blob])
        if number % 100 == 0:
            await second.wait(lambda: len(second.frames) > number - 100)  # noqa: B023 - at once
    await second.wait(lambda: len(second.frames) == 4000)
    assert [int(header) for _, header, _ in second.frames] == list(range(4000))
    assert first.peer(1).queued_bytes < COPIES_BYTES_MAX + 2 * len(blob)


async def test_it_is_the_same_with_tls(pair: Pair, tmp_path: Path) -> None:
    pki = Pki(tmp_path)
    for name in ("n0", "n1"):
        pki.issue(name, ("127.0.0.1", "::1"))
    first, second = await pair.start(("[::1]", "127.0.0.1"), knows_all=True, pki=pki)
    await until(first, 1, 2)
    pair.relay.open.clear()
    assert first.mesh.send(1, b"large", [LARGE])
    assert first.mesh.send(1, b"small")
    await second.wait(lambda: len(second.frames) == 2)
    assert sorted(second.frames) == [(0, b"large", [LARGE]), (0, b"small", [])]
    assert first.events == [("up", 1)]


async def test_who_leaves_is_left_on_both_networks(pair: Pair) -> None:
    first, second = await pair.start()
    await until(first, 1, 2)
    await until(second, 0, 2)
    first.mesh.occupy(1, 0, ())
    assert not first.mesh.send(1, b"to nobody")
    await until(second, 0, 0)
    assert not second.mesh.send(0, b"from nobody")
    assert first.peer(1).networks == 0
    await asyncio.sleep(0.1)
    assert second.peer(0).networks == 0
    assert first.frames == second.frames == []


async def test_urls_of_one_network_are_alternatives(pair: Pair) -> None:
    first, _ = await pair.start(("127.0.0.1", "127.0.0.2"))
    await asyncio.sleep(0.2)
    attempts = first.peer(1).attempts
    await asyncio.sleep(0.6)
    assert first.peer(1).attempts == attempts  # it knows
    assert first.peer(1).connects == first.peer(1).networks == 1
    assert first.events == [("up", 1)]


async def test_a_peer_of_an_earlier_version_has_one_connection(
    pair: Pair, monkeypatch: pytest.MonkeyPatch
) -> None:
    welcome = Self.welcome
    monkeypatch.setattr(Self, "welcome", lambda own, lane, _token: welcome(own, lane))
    first, second = await pair.start()
    await asyncio.sleep(0.1)
    assert first.peer(1).connects == 1
    assert first.mesh.send(1, b"x")
    await second.wait(lambda: second.frames == [(0, b"x", [])])
