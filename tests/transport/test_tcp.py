"""The mesh over real loopback sockets."""

import asyncio
import contextlib
import logging
import socket
import sys
import time
from collections.abc import AsyncIterator, Callable, Sequence
from pathlib import Path
from typing import Any

import pytest
import pytest_asyncio

from cluster.spec import free_ports
from racos.transport.asking import ask
from racos.transport.frame import Buffer, Decoder, encode
from racos.transport.handshake import Refused, Self, parse_url
from racos.transport.tcp import Mesh, PeerStatistics
from tests.garbage import left_to_collector
from tests.timing import assert_time

CLUSTER = 0xC1
MEMBERS = (0xA1, 0xA2, 0xA3)
RESTORED = Self(CLUSTER, 1, MEMBERS[:2], origin=lambda _theirs: 7)

needs_ipv6 = pytest.mark.skipif(not socket.has_dualstack_ipv6(), reason="needs IPv6")


class Node:
    """A mesh and everything it told its owner."""

    def __init__(self, lane: int, ports: Sequence[int], **options: Any) -> None:
        scheme = "https" if options.get("tls") else "http"
        urls = [f"{scheme}://127.0.0.1:{port}" for port in ports]
        self.frames: list[tuple[int, bytes, list[bytes]]] = []
        self.events: list[tuple[str, int]] = []
        self.strangers: list[tuple[int, tuple[str, ...]]] = []
        self.changed = asyncio.Event()
        cluster_id = options.pop("cluster_id", CLUSTER)
        self.mesh = Mesh(
            lane=lane,
            cluster_id=cluster_id,
            member_ids=options.pop("member_ids", MEMBERS[: len(ports)]),
            listen=options.pop("listen", [urls[lane]]),
            peers=options.pop("peers", {other: [url] for other, url in enumerate(urls)}),
            on_frame=self.on_frame,
            on_up=lambda other: self.note("up", other),
            on_down=lambda other: self.note("down", other),
            on_stranger=lambda id_, urls: self.strangers.append((id_, urls)),
            **options,
        )

    def on_frame(self, lane: int, header: bytes, blobs: Sequence[Buffer]) -> None:
        self.frames.append((lane, header, [bytes(blob) for blob in blobs]))
        self.changed.set()

    def note(self, event: str, lane: int) -> None:
        self.events.append((event, lane))
        self.changed.set()

    async def wait(self, condition: Callable[[], bool]) -> None:
        async with asyncio.timeout(5):
            while not condition():
                self.changed.clear()
                await self.changed.wait()

    async def wait_up(self, *lanes: int) -> None:
        await self.wait(lambda: all(self.peer(lane).up for lane in lanes))

    def peer(self, lane: int) -> PeerStatistics:
        return next(peer for peer in self.mesh.statistics().peers if peer.lane == lane)


async def hang_up(writer: asyncio.StreamWriter) -> None:
    writer.close()
    with contextlib.suppress(ConnectionError):
        await asyncio.wait_for(writer.wait_closed(), 5)


class Cluster:
    """Nodes on free ports, all closed at the end of the test."""

    def __init__(self) -> None:
        self.nodes: list[Node] = []

    async def start(self, count: int, **options: int) -> list[Node]:
        ports = free_ports(count)
        for lane in range(count):
            await self.add(Node(lane, ports, **options))
        for node in self.nodes:
            await node.wait_up(*(set(range(count)) - {self.nodes.index(node)}))
        return self.nodes

    async def add(self, node: Node) -> Node:
        self.nodes.append(node)
        await node.mesh.start()
        return node


@pytest_asyncio.fixture
async def cluster() -> AsyncIterator[Cluster]:
    cluster = Cluster()
    yield cluster
    for node in cluster.nodes:
        await node.mesh.close()


async def test_three_nodes_exchange_frames_both_ways(cluster: Cluster) -> None:
    nodes = await cluster.start(3)
    blob = bytes(range(256)) * 4000
    for sender, node in enumerate(nodes):
        for receiver in {0, 1, 2} - {sender}:
            assert node.mesh.send(receiver, b"from %d" % sender, [blob, b"", b"small"])
            assert node.mesh.send(receiver, b"second")
    for receiver, node in enumerate(nodes):
        await node.wait(lambda node=node: len(node.frames) == 4)  # type: ignore[misc]
        for sender in {0, 1, 2} - {receiver}:
            got = [frame[1:] for frame in node.frames if frame[0] == sender]
            assert got == [(b"from %d" % sender, [blob, b"", b"small"]), (b"second", [])]
        assert node.peer((receiver + 1) % 3).frames_received == 2
        assert node.events == [("up", lane) for _, lane in node.events]


async def test_a_frame_for_a_member_goes_to_that_one(cluster):
    sender, *others = await cluster.start(3)
    assert not sender.mesh.send_to_member(0xFF, b"for nobody")
    for id_, node in zip(MEMBERS[1:], others, strict=True):
        assert sender.mesh.send_to_member(id_, b"%x" % id_)
        await node.wait(lambda node=node: node.frames)
        assert node.frames == [(0, b"%x" % id_, [])]


@needs_ipv6
async def test_the_log_keeps_an_address_of_ipv6_apart_from_its_port(cluster, caplog) -> None:
    ports = free_ports(2)
    urls = [f"http://{host}:{ports[1]}" for host in ("[::1]", "127.0.0.1")]
    with caplog.at_level(logging.INFO):
        await cluster.add(Node(1, ports))
        await (await cluster.add(Node(0, ports, peers={1: urls}))).wait_up(1)
    assert f"peer.unreachable lane=1 address=[::1]:{ports[1]} " in caplog.text


@pytest.mark.parametrize("host", ["127.0..1", "a" * 64 + ".localhost"])
async def test_a_mistyped_host_is_named_and_the_next_address_is_tried(cluster, caplog, host):
    ports, wrong = free_ports(2), f"http://{host}:1"
    with caplog.at_level(logging.INFO):
        await cluster.add(Node(1, ports))
        node = await cluster.add(Node(0, ports, peers={1: [wrong, f"http://127.0.0.1:{ports[1]}"]}))
        await node.wait_up(1)
    assert f"address={host}:1 is no name of a host" in caplog.text
    with pytest.raises(OSError, match="is no name of a host"):
        await ask(wrong, [], None)


async def test_a_lost_peer_is_noticed_at_once_and_found_again(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    # So long a back-off that only the peer's own dialling can bring the link up in time.
    monkeypatch.setattr("racos.transport.tcp._BACKOFF_SECONDS_MIN", 30.0)
    monkeypatch.setattr("racos.transport.tcp._BACKOFF_SECONDS_MAX", 30.0)
    ports = free_ports(2)
    first = await cluster.add(Node(0, ports))
    second = Node(1, ports)
    await second.mesh.start()
    await first.wait_up(1)
    closed = time.monotonic()
    await second.mesh.close()
    await first.wait(lambda: not first.peer(1).up)
    noticed = time.monotonic() - closed
    assert not first.mesh.send(1, b"lost")
    assert first.peer(1).frames_dropped == 1
    again = await cluster.add(Node(1, ports))
    await first.wait_up(1)
    await again.wait_up(0)
    assert first.mesh.send(1, b"found")
    await again.wait(lambda: again.frames == [(0, b"found", [])])
    assert first.events == [("up", 1), ("down", 1), ("up", 1)]
    assert_time(noticed, 0.1, "until the end of a link was noticed, s")


CHILD = """
import asyncio, sys
from racos.transport.tcp import Mesh

async def main():
    urls = sys.argv[1:]
    mesh = Mesh(
        lane=1, cluster_id=0xC1, member_ids=(0xA1, 0xA2), listen=[urls[1]],
        peers={0: [urls[0]]}, on_frame=print, on_up=lambda lane: mesh.send(lane, b"alive"),
        on_down=print,
    )
    await mesh.start()
    await asyncio.Event().wait()

asyncio.run(main())
"""


@pytest.mark.process
@pytest.mark.slow
async def test_a_killed_process_is_noticed_within_100_ms(cluster: Cluster) -> None:
    ports = free_ports(2)
    first = await cluster.add(Node(0, ports))
    urls = [f"http://127.0.0.1:{port}" for port in ports]
    process = await asyncio.create_subprocess_exec(
        sys.executable, "-c", CHILD, *urls, cwd=Path(__file__).parents[2]
    )
    try:
        await first.wait_up(1)
        await first.wait(lambda: first.frames == [(1, b"alive", [])])
        killed = time.monotonic()
        process.kill()
        await first.wait(lambda: not first.peer(1).up)
        assert_time(time.monotonic() - killed, 0.1, "until its end was noticed, s")
    finally:
        with contextlib.suppress(ProcessLookupError):
            process.kill()
        await process.wait()


async def test_another_cluster_is_refused_and_logged_once(
    cluster: Cluster, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level(logging.WARNING)
    ports = free_ports(2)
    await cluster.add(Node(0, ports))
    stranger = await cluster.add(Node(1, ports, cluster_id=0xC2))
    async with asyncio.timeout(5):
        while stranger.peer(0).attempts < 4:  # noqa: ASYNC110 - nothing signals an attempt
            await asyncio.sleep(0.01)
    assert [node.events for node in cluster.nodes] == [[], []]
    lines = [record.getMessage() for record in caplog.records]
    rejected = "peer.rejected from=127.0.0.1 peer belongs to cluster c2, not c1"
    assert lines.count(rejected) == 1
    refused = f"peer.refused lane=0 address=127.0.0.1:{ports[0]} peer refused us: belongs to"
    assert sum(line.startswith(refused) for line in lines) == 1


@pytest.mark.parametrize(
    ("hello", "answer"),
    [
        (Self(CLUSTER, 1, MEMBERS[:2])._replace(member_ids=(0xFF, 0xA2)).hello(0), b"looks for"),
        (Self(CLUSTER, 1, (0xA1, 0xFF)).hello(0), b"member ff, which is no peer"),
        (Self(CLUSTER, 1, (0xA1, 0xA1)).hello(0), b"member a1, which is no peer"),
        (b"HELO\x09" + Self(CLUSTER, 1, MEMBERS[:2]).hello(0)[5:], b"peer protocol 9, not 2"),
        (Self(CLUSTER, 1, MEMBERS[:2], 64).hello(0), b"has a window of 64 rounds, not of 0"),
        (Self(CLUSTER, 1, MEMBERS[:2]).hello(0)[:-1], b"does not speak the peer protocol"),
        (RESTORED.hello(0), b"began with backup 7, while member a1 began with no backup"),
        (RESTORED.hello(0)[:-1], b"does not speak the peer protocol"),
        (b"GET /", b"does not speak the peer protocol"),
    ],
)
async def test_wrong_hellos_are_told_why(cluster: Cluster, hello: bytes, answer: bytes) -> None:
    ports = free_ports(2)
    await cluster.add(Node(0, ports))
    reader, writer = await asyncio.open_connection("127.0.0.1", ports[0])
    writer.writelines(encode(hello))
    data = await asyncio.wait_for(reader.read(), 5)
    await hang_up(writer)
    frames = Decoder().feed(data)
    assert frames[0].header.startswith(b"NOPE")
    assert answer in frames[0].header


@pytest.mark.parametrize(
    ("caller", "is_reported"),
    [
        (Self(CLUSTER, 1, (0xA1, 0xFF), urls=("http://127.0.0.1:9",)), True),
        (Self(CLUSTER, 1, (0xA1, 0xFF)), False),  # it says nowhere
        (Self(CLUSTER, 1, (0xA1, 0), urls=("http://127.0.0.1:9",)), False),
        (Self(CLUSTER, 1, (0xA1, 0xA1), urls=("http://127.0.0.1:9",)), False),
        (Self(CLUSTER, 1, (0xA7, 0xFF), urls=("http://127.0.0.1:9",)), False),  # for another one
        (Self(CLUSTER + 1, 1, (0xA1, 0xFF), urls=("http://127.0.0.1:9",)), False),
        (Self(CLUSTER, 1, (0xA1, 0xEE), urls=("http://127.0.0.1:9",)), False),  # it was removed
    ],
)
async def test_a_caller_that_may_be_a_new_member_is_refused_and_reported(
    cluster: Cluster, caller: Self, is_reported: bool
) -> None:
    ports = free_ports(2)
    first = await cluster.add(Node(0, ports))
    first.mesh.dismiss([0xEE])
    reader, writer = await asyncio.open_connection("127.0.0.1", ports[0])
    writer.writelines(encode(caller.hello(0)))
    assert b"NOPE" in await asyncio.wait_for(reader.read(), 5)
    await hang_up(writer)
    assert first.strangers == [(0xFF, caller.urls)] * is_reported


async def test_a_strangers_garbage_disturbs_nobody(cluster: Cluster) -> None:
    first, second = await cluster.start(2)
    (port,) = [address.port for address in second.mesh._listen.values()]
    writers = []
    for data in (b"GET / HTTP/1.1\r\n\r\n" + bytes(100), bytes(1000), encode(bytes(2000))[0]):
        reader, writer = await asyncio.open_connection("127.0.0.1", port)
        writer.write(bytes(data))
        with contextlib.suppress(ConnectionResetError):
            assert await asyncio.wait_for(reader.read(), 5) == b""
        writers.append(writer)
    assert first.mesh.send(1, b"still here")
    await second.wait(lambda: bool(second.frames))
    assert second.frames == [(0, b"still here", [])]
    assert second.events == [("up", 0)]
    for writer in writers:
        await hang_up(writer)


async def test_silent_strangers_are_bounded(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("racos.transport.tcp._UNKNOWN_CONNECTIONS_MAX", 2)
    monkeypatch.setattr("racos.transport.connection.HANDSHAKE_SECONDS", 0.1)
    ports = free_ports(2)
    await cluster.add(Node(0, ports))
    streams = [await asyncio.open_connection("127.0.0.1", ports[0]) for _ in range(3)]
    first_still_open = []
    for reader, writer in reversed(streams):
        with contextlib.suppress(ConnectionResetError):
            assert await asyncio.wait_for(reader.read(), 5) == b""
        first_still_open.append(not streams[0][0].at_eof())
        await hang_up(writer)
    # The last was one too many and was cut at once; the others reached their deadline.
    assert first_still_open[0]
    assert not first_still_open[2]


async def test_the_queue_to_a_peer_that_does_not_read_is_bounded(cluster: Cluster) -> None:
    ports = free_ports(2)
    first = Node(0, ports, queue_bytes_max=1 << 20)
    own = Self(CLUSTER, 1, MEMBERS[:2])
    deaf = socket.create_server(("127.0.0.1", ports[1]))
    deaf.setblocking(False)
    await cluster.add(first)
    loop = asyncio.get_running_loop()
    connection, _ = await asyncio.wait_for(loop.sock_accept(deaf), 5)
    await loop.sock_recv(connection, 1000)
    await loop.sock_sendall(connection, b"".join(encode(own.welcome(0))))
    await first.wait_up(1)
    blob = bytes(100_000)
    sent = 0
    while first.mesh.send(1, b"x", [blob]):
        sent += 1
        assert first.peer(1).queued_bytes <= 1 << 20
        assert sent < 1000
        await asyncio.sleep(0)
    assert first.peer(1).queued_bytes > (1 << 20) - 2 * len(blob)
    assert first.peer(1).frames_dropped == 1
    assert first.mesh.backed_up() == [], "it is not the network that they wait for"
    assert not first.mesh.send(1, b"x", [bytes(2 << 20)])
    connection.close()
    deaf.close()
    await first.wait(lambda: not first.peer(1).up)
    assert first.peer(1).queued_bytes == 0


async def test_a_frame_that_is_long_in_coming_is_noticed(cluster: Cluster) -> None:
    ports = free_ports(2)
    node = await cluster.add(Node(0, ports))
    _, writer = await asyncio.open_connection("127.0.0.1", ports[0])
    hello = b"".join(encode(Self(CLUSTER, 1, MEMBERS[:2]).hello(0)))
    frame, amid = b"".join(encode(b"long", [bytes(3000)])), []
    for part in (hello, frame[:1000], b"", frame[1000:2000], frame[2000:] + frame[:10]):
        received = node.peer(1).bytes_received + len(part)
        writer.write(part)
        async with asyncio.timeout(5):
            while node.peer(1).bytes_received < received:  # noqa: ASYNC110 - no event tells it
                await asyncio.sleep(0.001)
        amid.append(node.mesh.amid_frames())
    assert amid == [[], [1], [], [1], []]
    await hang_up(writer)


async def test_damage_on_the_way_closes_the_connection_and_nothing_wrong_arrives(
    cluster: Cluster,
) -> None:
    ports = free_ports(2)
    first = await cluster.add(Node(0, ports))
    reader, writer = await asyncio.open_connection("127.0.0.1", ports[0])
    writer.writelines(encode(Self(CLUSTER, 1, MEMBERS[:2]).hello(0)))
    await asyncio.wait_for(reader.readexactly(20), 5)
    good = b"".join(encode(b"good"))
    bad = bytearray(b"".join(encode(b"bad", [bytes(200_000)])))
    bad[150_000] ^= 4
    writer.write(good)
    writer.write(bad)
    with contextlib.suppress(ConnectionResetError):
        await asyncio.wait_for(reader.read(), 5)
    await hang_up(writer)
    assert first.frames == [(1, b"good", [])]


async def test_a_busy_address_is_named(cluster: Cluster) -> None:
    ports = free_ports(2)
    await cluster.add(Node(0, ports))
    other = Node(0, ports)
    url = f"http://127.0.0.1:{ports[0]}"
    with pytest.raises(OSError, match=f"cannot listen for peers on {url}: .*in use"):
        await other.mesh.start()


async def test_an_address_that_is_busy_leaves_the_others_free(cluster: Cluster) -> None:
    ports = free_ports(2)
    await cluster.add(Node(0, ports))
    listen = [f"http://127.0.0.1:{port}" for port in reversed(ports)]
    with pytest.raises(OSError, match="in use"):
        await Node(1, ports, listen=listen).mesh.start()
    await (await cluster.add(Node(1, ports))).wait_up(0)


async def meet(listened: Sequence[str], called: str, **options: Any) -> None:
    """Two members listen on those hosts, and find each other at this one."""
    ports, scheme = free_ports(2), "https" if options.get("tls") else "http"
    peers = {lane: [f"{scheme}://{called}:{port}"] for lane, port in enumerate(ports)}
    listen = [[f"{scheme}://{host}:{port}" for host in listened] for port in ports]
    first, second = (Node(at, ports, listen=listen[at], peers=peers, **options) for at in (0, 1))
    async with contextlib.AsyncExitStack() as closing:
        for node in (first, second):
            await node.mesh.start()
            closing.push_async_callback(node.mesh.close)
        await first.wait_up(1)
        await second.wait_up(0)
        assert first.mesh.send(1, b"hello")
        await second.wait(lambda: second.frames == [(0, b"hello", [])])


@needs_ipv6
@pytest.mark.parametrize("called", ["127.0.0.1", "[::1]"])
@pytest.mark.parametrize(
    "listened", [["0.0.0.0"], ["[::]"], ["[::0]"], ["0.0.0.0", "[::]"], ["[::1]", "0.0.0.0"]]
)
async def test_a_wildcard_serves_both_families(listened, called) -> None:
    await meet(listened, called)


async def test_an_address_of_ipv4_may_be_written_as_one_of_ipv6() -> None:
    await meet(["[::ffff:127.0.0.1]"], "127.0.0.1")


@needs_ipv6
async def test_at_a_wildcard_a_stranger_is_named_as_people_know_it(cluster, caplog) -> None:
    ports = free_ports(2)
    await cluster.add(Node(0, ports, listen=[f"http://[::]:{ports[0]}"]))
    reader, writer = await asyncio.open_connection("127.0.0.1", ports[0])
    writer.write(b"no frame at all, and enough of it" * 4)
    with contextlib.suppress(ConnectionResetError):
        await asyncio.wait_for(reader.read(), 5)
    await hang_up(writer)
    assert "peer.rejected from=127.0.0.1 peer sent bad bytes" in caplog.text


def localhost_is(monkeypatch, *addresses: str) -> None:
    real = socket.getaddrinfo

    def look_up(host, *more, **named):
        hosts = addresses if host == "localhost" else [host]
        return [entry for each in hosts for entry in real(each, *more, **named)]

    monkeypatch.setattr(socket, "getaddrinfo", look_up)


@needs_ipv6
@pytest.mark.parametrize("called", ["127.0.0.1", "[::1]"])
@pytest.mark.parametrize("listened", [["localhost"], ["localhost", "[::1]"]])
async def test_all_addresses_of_localhost_are_served(monkeypatch, listened, called) -> None:
    localhost_is(monkeypatch, "::1", "127.0.0.1", "127.0.0.1")
    await meet(listened, called)


async def test_an_address_of_localhost_that_the_machine_lacks_is_left_out(monkeypatch) -> None:
    """As ::1 in a container without IPv6. This one is reserved for examples."""
    localhost_is(monkeypatch, "2001:db8::1", "127.0.0.1")
    await meet(["localhost"], "127.0.0.1")


@pytest.mark.parametrize(
    "url", ["127.0.0.1:1", "ftp://a:1", "http://a", "http://:1", "http://a:x", "http://a:1/x"]
)
def test_urls_must_be_http_host_port(url: str) -> None:
    with pytest.raises(ValueError, match="is not of the form http://host:port"):
        parse_url(url)
    assert parse_url("http://[::1]:2380/") == ("::1", 2380, False)
    assert parse_url("https://a:2380") == ("a", 2380, True)


def test_every_other_member_needs_an_address() -> None:
    with pytest.raises(ValueError, match="do not match 3 members"):
        Mesh(
            lane=0,
            cluster_id=1,
            member_ids=MEMBERS,
            listen=[],
            peers={1: ["http://a:1"]},
            on_frame=lambda *_: None,
            on_up=lambda _: None,
            on_down=lambda _: None,
        )


@pytest.mark.parametrize("moment", range(6))
async def test_a_closed_node_has_hung_up_on_a_caller_whenever_that_came(moment: int) -> None:
    ports = free_ports(1)
    node = Node(0, ports)
    await node.mesh.start()
    with socket.create_connection(("127.0.0.1", ports[0]), timeout=5) as caller:
        for _ in range(moment):
            await asyncio.sleep(0)
        await node.mesh.close()
        with contextlib.suppress(ConnectionResetError):
            assert caller.recv(1) == b""  # the loop stands still meanwhile


async def test_a_node_that_closes_while_a_peer_arrives_ends_all_the_same() -> None:
    """Whatever moment of the peer's arrival the end falls into."""
    for moment in range(60):
        ports = free_ports(2)
        leaving, arriving = Node(0, ports), Node(1, ports)
        await leaving.mesh.start()
        while leaving.peer(1).attempts < 4:  # noqa: ASYNC110 - nothing signals an attempt
            await asyncio.sleep(0.001)
        await arriving.mesh.start()
        for _ in range(moment):
            await asyncio.sleep(0)
        async with asyncio.timeout(5):
            await leaving.mesh.close()
        await arriving.mesh.close()


async def test_who_takes_an_origin_leaves_those_without_one(cluster: Cluster) -> None:
    ports = free_ports(3)
    blank = await cluster.add(Node(0, ports, on_origin=lambda _origin: True))
    old = await cluster.add(Node(1, ports))
    await blank.wait_up(1)
    await old.wait_up(0)
    restored = await cluster.add(Node(2, ports, origin=7))
    await restored.wait_up(0)
    await blank.wait_up(2)
    await old.wait(lambda: not old.peer(0).up)
    assert not old.mesh.send(0, b"of another history")
    assert not blank.mesh.send(1, b"for another history")


async def test_who_has_an_origin_takes_no_other(cluster: Cluster) -> None:
    ports = free_ports(2)
    for lane in range(2):
        await cluster.add(Node(lane, ports, origin=7 + lane, on_origin=lambda _origin: True))
    async with asyncio.timeout(5):
        while cluster.nodes[1].peer(0).attempts < 4:  # noqa: ASYNC110 - nothing signals an attempt
            await asyncio.sleep(0.01)
    assert [node.events for node in cluster.nodes] == [[], []]


@pytest.mark.parametrize("origin", [0, 7])
async def test_a_peer_that_has_moved_tells_where_it_is(cluster: Cluster, origin: int) -> None:
    *old, new = free_ports(3)
    told = []
    first = await cluster.add(Node(0, old, origin=origin, on_urls=lambda *what: told.append(what)))
    moved = Node(1, [old[0], new], origin=origin, advertise=[f"http://127.0.0.1:{new}"])
    await cluster.add(moved)
    await first.wait_up(1)
    await moved.wait_up(0)
    assert told == [(1, (f"http://127.0.0.1:{new}",))]
    assert first.mesh.send(1, b"found")
    await moved.wait(lambda: bool(moved.frames))


async def test_another_member_takes_a_place_and_the_former_one_is_told(cluster: Cluster) -> None:
    ports = free_ports(4)
    urls = [f"http://127.0.0.1:{port}" for port in ports]
    told = asyncio.Event()
    first = await cluster.add(Node(0, ports[:2]))
    former = await cluster.add(Node(1, ports[:2], on_removed=told.set))
    await first.wait_up(1)
    first.mesh.dismiss([MEMBERS[1]])
    first.mesh.occupy(1, 0, ())
    assert not first.peer(1).up
    assert not first.mesh.send(1, b"to nobody")
    async with asyncio.timeout(5):
        await told.wait()
    first.mesh.occupy(1, 0xB2, [urls[2]])
    frames = len(first.frames)
    successor = Node(1, ports[:2], member_ids=(MEMBERS[0], 0xB2), listen=[urls[2]])
    await cluster.add(successor)
    await first.wait_up(1)
    await successor.wait_up(0)
    assert successor.mesh.send(0, b"hello")
    assert not former.mesh.send(0, b"hello")
    await first.wait(lambda: len(first.frames) > frames)
    assert first.events == [("up", 1), ("down", 1), ("up", 1)]


@pytest.mark.parametrize("order", [(0, 1), (1, 0), (3, 2)])
async def test_members_get_other_numbers_at_any_moment_of_a_handshake(order, caplog) -> None:
    for moment in range(16):
        ports = free_ports(4)
        arranged = [(0, ())] * (max(order) + 1)
        for lane, id_, port in zip(order, MEMBERS, ports[2:], strict=False):
            arranged[lane] = id_, [f"http://127.0.0.1:{port}"]
        nodes = [Node(lane, ports, member_ids=(0, 0, *MEMBERS[:2])) for lane in (2, 3)]
        try:
            await asyncio.gather(*(node.mesh.start() for node in nodes))
            for _ in range(moment):
                await asyncio.sleep(0)
            for node, lane in zip(nodes, order, strict=True):
                node.mesh.arrange(lane, arranged)
            for node, other in zip(nodes, reversed(order), strict=True):
                await node.wait_up(other)
                assert node.mesh.send(other, b"for %d" % other)
            for node, lane, other in zip(nodes, order, reversed(order), strict=True):
                await node.wait(lambda node=node: bool(node.frames))
                assert node.frames == [(other, b"for %d" % lane, [])]
        finally:
            await asyncio.gather(*(node.mesh.close() for node in nodes))
    assert [each.message for each in caplog.records if each.levelno >= logging.WARNING] == []


async def test_a_new_member_asks_who_the_members_are(cluster: Cluster) -> None:
    ports = free_ports(1)
    url = f"http://127.0.0.1:{ports[0]}"
    known = {("http://new:1",): b"x" * 5000}
    await cluster.add(Node(0, ports, on_question=lambda urls: known.get(urls, b"")))
    assert await ask(url, ["http://new:1"], None) == b"x" * 5000
    with pytest.raises(Refused, match="no member is reached at http://other:1"):
        await ask(url, ["http://other:1"], None)
    with pytest.raises(OSError):
        await ask(f"http://127.0.0.1:{free_ports(1)[0]}", ["http://new:1"], None)


async def test_a_question_that_is_refused_leaves_no_buffer_to_the_collector(cluster):
    ports = free_ports(1)
    await cluster.add(Node(0, ports, on_question=lambda _: b""))
    with left_to_collector() as left:
        with contextlib.suppress(Refused):
            await ask(f"http://127.0.0.1:{ports[0]}", ["http://other:1"], None)
        await asyncio.sleep(0.05)
    assert not left
