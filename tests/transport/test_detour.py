"""A member that cannot be dialled is reached through a third one.

The first member knows a port of the last one on which nobody listens, until a test mends that.
"""

import asyncio
import logging
import os
import socket
from contextlib import asynccontextmanager

import pytest

from cluster.spec import free_ports
from racos.transport.frame import Decoder, encode
from racos.transport.handshake import HANDSHAKE_BYTES_MAX, Self
from tests.garbage import left_to_collector
from tests.tls.pki import Pki
from tests.transport.test_tcp import CLUSTER, Node, hang_up
from tests.transport.test_tls import member

IDS = (0xA1, 0xA2, 0xA3, 0xA4)


class Site:
    def __init__(self):
        *self.ports, self.closed = free_ports(len(IDS) + 1)
        self.nodes = []

    def url(self, lane, scheme="http"):
        return f"{scheme}://127.0.0.1:{self.ports[lane]}"

    async def add(self, lane, count=3, *, misses=None, **options):
        ports = [self.closed if each == misses else self.ports[each] for each in range(count)]
        self.nodes.append(node := Node(lane, ports, member_ids=IDS[:count], **options))
        await node.mesh.start()
        return node

    async def chain(self, pki=None, **options):
        """The three, once the detour stands."""
        for lane in (2, 1, 0):
            tls = pki and member(pki, f"n{lane}")
            await self.add(lane, misses=None if lane else 2, tls=tls, **options)
        last, third, first = self.nodes
        await first.wait_up(1, 2)
        await last.wait_up(0, 1)
        return first, third, last

    @asynccontextmanager
    async def call(self, lane, *headers):
        """The answer's frames; none if the connection ends instead."""
        reader, writer = await asyncio.open_connection("127.0.0.1", self.ports[lane])
        try:
            writer.writelines([piece for header in headers for piece in encode(header)])
            yield Decoder().feed(await asyncio.wait_for(reader.read(1000), 5))
        finally:
            await hang_up(writer)


@pytest.fixture
async def site(monkeypatch, caplog):
    monkeypatch.setattr("racos.transport.detour.AGAIN_SECONDS", 0.01)
    monkeypatch.setattr("racos.transport.tcp._BACKOFF_SECONDS_MAX", 0.02)
    before = asyncio.all_tasks()
    yield (site := Site())
    # The standard loop leaves a socket open that it accepts while its server closes.
    for module in ("tcp", "detour", "passage"):
        monkeypatch.setattr(f"racos.transport.{module}.dial", lambda *_: asyncio.Future())
    for _ in range(10):
        await asyncio.sleep(0.001)
    for node in site.nodes:
        await node.mesh.close()
    assert asyncio.all_tasks() - {asyncio.current_task()} <= before
    assert not [each for each in caplog.get_records("call") if each.levelno >= logging.ERROR]


async def until(holds):
    async with asyncio.timeout(10):
        while not holds():  # noqa: ASYNC110
            await asyncio.sleep(0.005)


async def attempts(node, lane, count=5):
    count += node.peer(lane).attempts
    await until(lambda: node.peer(lane).attempts >= count)


@pytest.mark.parametrize("kind", ["plain", "tls", "restored"])
async def test_frames_of_any_size_arrive_in_order_as_from_their_sender(site, tmp_path, kind):
    pki = Pki(tmp_path) if kind == "tls" else None
    first, third, last = await site.chain(pki, origin=7 * (kind == "restored"))
    sent = [(b"%d" % size, [os.urandom(size), b""]) for size in (1, 3_000_000, 0, 70_000)]
    for frame in sent:
        assert first.mesh.send(2, *frame)
    await last.wait(lambda: len(last.frames) == len(sent))
    assert last.frames == [(0, *frame) for frame in sent]
    assert third.frames == []
    assert [first.peer(1).by_detour, first.peer(2).by_detour] == [False, True]


async def test_it_outlasts_a_handshake_and_further_attempts(site, monkeypatch):
    for module in ("connection", "detour", "passage"):
        monkeypatch.setattr(f"racos.transport.{module}.HANDSHAKE_SECONDS", 0.1)
    first, _, _ = await site.chain()
    first.events.clear()
    await attempts(first, 2, 8)
    assert first.events == []


async def test_the_direct_way_takes_over_and_both_hear_that_frames_may_be_lost(site):
    first, third, last = await site.chain()
    first.mesh.occupy(2, IDS[2], [site.url(2)])
    await first.wait(lambda: first.peer(2).networks == 1)
    assert first.events[-2:] == [("down", 2), ("up", 2)]
    assert last.events[-2:] == [("down", 0), ("up", 0)]
    await third.mesh.close()
    assert first.mesh.send(2, b"direct")
    await last.wait(lambda: last.frames == [(0, b"direct", [])])
    assert not first.peer(2).by_detour


@pytest.mark.parametrize("lane", [1, 2])
async def test_it_ends_with_either_of_the_others_and_comes_back_with_it(site, lane):
    nodes = await site.chain()
    await nodes[lane].mesh.close()
    await until(lambda: not nodes[0].peer(2).by_detour)
    assert not nodes[0].peer(2).up
    assert not nodes[0].mesh.send(2, b"lost")
    await site.add(lane)
    await nodes[0].wait_up(2)


async def test_a_wrong_byte_is_named_by_the_third_and_not_passed_on(site, caplog):
    first, _, last = await site.chain()
    first.events.clear()
    first.mesh._peers[2].sink.write(b"".join(encode(b"right")).replace(b"right", b"wrong"))
    await first.wait(lambda: ("up", 2) in first.events)
    assert first.mesh.send(2, b"next")
    await last.wait(lambda: last.frames)
    assert last.frames == [(0, b"next", [])]
    assert "peer sent bad bytes: frame body damaged" in caplog.text


async def test_nothing_goes_to_a_member_that_has_left(site):
    first, _, last = await site.chain()
    first.mesh.occupy(2, 0, [])
    assert not first.mesh.send(2, b"for nobody")
    await until(lambda: last.peer(0).broken)


async def test_it_goes_on_under_other_numbers(site):
    first, third, last = await site.chain()
    members = [(IDS[lane], [site.url(lane)]) for lane in (2, 0, 1)]
    for lane, node in enumerate((last, first, third)):
        node.mesh.arrange(lane, members)
    assert first.mesh.send(0, b"still")
    await last.wait(lambda: last.frames == [(1, b"still", [])])
    assert first.peer(0).by_detour


@pytest.mark.parametrize("able", [1, 2])
async def test_the_member_is_found_that_reaches_it_directly(site, able, monkeypatch):
    monkeypatch.setattr("racos.transport.connection.Outgoing.least_trip", lambda _way: None)
    for lane in (0, 1, 2):
        await site.add(lane, 4, misses=None if lane == able else 3)
    await site.nodes[0].wait_up(1, 2)
    await site.add(3, 4)
    await site.nodes[0].wait_up(3)


async def test_the_nearest_member_is_asked_first(site, monkeypatch, caplog):
    monkeypatch.setattr("racos.transport.connection.Outgoing.least_trip", lambda way: 9 - way.lane)
    await site.add(3, 4)
    for lane in (1, 2):
        await (await site.add(lane, 4)).wait_up(3)
    first = await site.add(0)
    await first.wait_up(1, 2)
    site.ports[3] = site.closed
    first.mesh.arrange(0, [(id_, [site.url(lane)]) for lane, id_ in enumerate(IDS)])
    await first.wait_up(3)
    assert "peer.detour lane=3 through_lane=2" in caplog.messages


async def test_a_member_that_came_later_is_asked_too(site):
    first = await site.add(0, misses=2)
    await attempts(first, 2, 2)
    first.mesh.arrange(0, [(id_, [site.url(lane)]) for lane, id_ in enumerate(IDS)])
    for lane in (2, 3):
        await site.add(lane, 4)
    await first.wait_up(2)
    assert first.peer(2).by_detour


async def test_a_member_that_is_down_fills_no_log_and_is_seldom_sought(site, caplog, monkeypatch):
    monkeypatch.setattr("racos.transport.detour.AGAIN_SECONDS", 60.0)
    asked = []
    monkeypatch.setattr(Self, "ends_of", lambda own, _hello: asked.append(own.lane))
    first, _ = await site.add(0), await site.add(1)
    await until(lambda: 1 in asked)
    await attempts(first, 2)
    assert asked.count(1) == 1
    assert not [each for each in caplog.records if each.levelno >= logging.WARNING]


async def test_one_that_takes_connections_and_hangs_up_is_not_sought(site):
    await site.add(2)
    await site.add(1)
    with socket.create_server(("127.0.0.1", site.closed)) as listener:
        listener.setblocking(False)
        first = await site.add(0, misses=2)
        for _ in range(5):
            taken, _ = await asyncio.wait_for(asyncio.get_running_loop().sock_accept(listener), 5)
            taken.close()
        assert ("up", 2) not in first.events


async def test_none_is_sought_for_a_second_network_that_is_lost(site):
    await site.add(2, advertise=[site.url(2), f"http://127.0.0.2:{site.closed}"])
    await site.add(1)
    first = await site.add(0)
    await first.wait_up(1, 2)
    await until(lambda: first.peer(2).lacks_network)
    first.events.clear()
    await attempts(first, 2)
    assert first.events == []


def test_the_longest_hello_has_room_for_it():
    url = "http://127.0.0.1:1"
    own = Self(CLUSTER, 0, IDS, urls=[url])
    own = own._replace(urls=[url + "/" * (HANDSHAKE_BYTES_MAX - len(own.hello(2)))])
    assert len(own.detour(2)) <= len(own.hello(2)) == HANDSHAKE_BYTES_MAX


async def test_all_addresses_are_tried_first(site, caplog):
    dead = [f"http://127.0.0.{host}:{site.closed}" for host in (1, 2, 3, 4)]
    await site.add(2)
    await (await site.add(1)).wait_up(2)
    first = await site.add(0, peers={1: [site.url(1)], 2: [*dead, site.url(2)]})
    await first.wait_up(2)
    assert "peer.detour" not in caplog.text


async def test_a_member_of_an_earlier_version_is_not_asked(site, monkeypatch):
    welcome = Self.welcome
    monkeypatch.setattr(Self, "welcome", lambda *asked: welcome(*asked)[:-1])
    await site.add(2)
    await site.add(1)
    first = await site.add(0, misses=2)
    await attempts(first, 2)
    assert first.events == [("up", 1)]


async def test_it_is_no_way_around_a_refusal(site, tmp_path):
    pki = Pki(tmp_path)
    await site.add(2, tls=member(pki, "n2", allowed_cns=("n1", "n2")))
    await site.add(1, tls=member(pki, "n1"))
    first = await site.add(0, misses=2, tls=member(pki, "n0"))
    await first.wait_up(2)
    first.mesh.occupy(2, IDS[2], [site.url(2, "https")])
    await first.wait(lambda: not first.peer(2).up)
    first.events.clear()
    await attempts(first, 2)
    assert first.events == []


@pytest.mark.parametrize(("meant", "onward"), [("https", "http"), ("http", "https")])
async def test_it_has_tls_on_all_of_its_way_or_nowhere(site, tmp_path, meant, onward):
    pki = Pki(tmp_path)
    await site.add(2, tls=member(pki, "n2") if onward == "https" else None)
    peers = {0: [site.url(0)], 2: [site.url(2, onward)]}
    third = await site.add(1, listen=[site.url(1)], peers=peers, tls=member(pki, "n1"))
    await third.wait_up(2)
    peers = {1: [site.url(1)], 2: [f"{meant}://127.0.0.1:{site.closed}"]}
    first = await site.add(0, listen=[site.url(0)], peers=peers, tls=member(pki, "n0"))
    await attempts(first, 2)
    assert first.events == [("up", 1)]


@pytest.mark.parametrize(
    "hello",
    [
        pytest.param(Self(CLUSTER + 1, 0, IDS).detour(2), id="another cluster"),
        pytest.param(Self(CLUSTER, 0, IDS, id=0xBAD).detour(2), id="from no member"),
        pytest.param(Self(CLUSTER, 3, IDS).detour(2), id="from one that is not connected"),
        pytest.param(Self(CLUSTER, 0, (IDS[0], 0xBAD)).detour(1), id="to no member"),
        pytest.param(Self(CLUSTER, 0, IDS).detour(1), id="to the third itself"),
        pytest.param(Self(CLUSTER, 0, IDS).detour(0), id="back"),
        pytest.param(Self(CLUSTER, 0, IDS).detour(2)[:20], id="cut"),
        pytest.param(Self(CLUSTER, 0, IDS).detour(2).replace(b"HELO", b"WHO?"), id="no hello"),
    ],
)
async def test_nothing_else_is_passed_on(site, hello):
    nodes = [await site.add(lane, 4) for lane in range(3)]
    await nodes[0].wait_up(1)
    await nodes[1].wait_up(0, 2)
    async with site.call(1, hello) as answers:
        assert answers == []


async def test_a_frame_before_the_welcome_is_dropped(site):
    _, _, last = await site.chain()
    async with site.call(1, Self(CLUSTER, 0, IDS).detour(2), b"early") as (welcome,):
        assert Self(CLUSTER, 0, IDS).check_welcome(welcome.header, 2)
    assert last.frames == []


async def test_a_second_one_between_the_same_two_ends_the_first(site, monkeypatch):
    """Though the target does not see to that, as when it is paused."""
    first, _, last = await site.chain()
    monkeypatch.setattr(last.mesh, "_incoming_admitted", lambda _incoming: 1)
    async with site.call(1, Self(CLUSTER, 0, IDS).detour(2)):
        await first.wait(lambda: ("down", 2) in first.events)


@pytest.mark.slow
async def test_the_third_keeps_no_more_than_a_queue_for_one_that_does_not_read(site):
    first, _, last = await site.chain(queue_bytes_max=2 << 20)
    (incoming,) = last.mesh._peers[0].incoming.values()
    incoming.transport.pause_reading()
    async with asyncio.timeout(20):
        while first.peer(2).frames_sent < 200:
            first.mesh.send(2, b"large", [bytes(1 << 20)])
            await asyncio.sleep(0)
        incoming.transport.resume_reading()
        while (0, b"end", []) not in last.frames:
            first.mesh.send(2, b"end")
            await asyncio.sleep(0.01)
    assert sum(header == b"large" for _, header, _ in last.frames) < 100


@pytest.mark.parametrize("has_tls", [False, True], ids=["plain", "TLS"])
async def test_attempts_that_fail_leave_no_buffers_to_the_collector(site, tmp_path, has_tls):
    pki = Pki(tmp_path)
    first, _ = [
        await site.add(lane, tls=member(pki, f"n{lane}") if has_tls else None) for lane in (0, 1)
    ]
    await first.wait_up(1)
    with left_to_collector() as left:
        await attempts(first, 2, 10)
    assert not left
