"""The mesh under TLS: members among themselves, and others who get nowhere."""

import asyncio
import logging
import os
from collections import Counter
from pathlib import Path

import pytest

from racos.listeners import stop_listening
from racos.tls.credentials import Credentials
from racos.transport.handshake import Address
from tests.tls.pki import Pki
from tests.transport.test_tcp import Node, free_ports, meet, needs_ipv6

RETRIES = 5  # and more, before the log is looked at


@pytest.fixture
def pki(tmp_path: Path) -> Pki:
    return Pki(tmp_path)


def member(pki: Pki, name: str, **more: object) -> Credentials:
    return Credentials(pki.settings(name, checks_addresses=True, **more), "peers")


async def test_members_exchange_frames_of_any_size(pki: Pki) -> None:
    ports = free_ports(2)
    nodes = [Node(lane, ports, tls=member(pki, f"n{lane}")) for lane in (0, 1)]
    for node in nodes:
        await node.mesh.start()
    try:
        for node in nodes:
            await node.wait(lambda node=node: node.events != [])
        blobs = [os.urandom(size) for size in (0, 1, 70_000, 3_000_000)]
        for _ in range(3):
            assert nodes[0].mesh.send(1, b"head", blobs)
            assert nodes[0].mesh.send(1, b"small")
        await nodes[1].wait(lambda: len(nodes[1].frames) == 6)
        assert nodes[1].frames == 3 * [(0, b"head", blobs), (0, b"small", [])]
        (peer,) = nodes[0].mesh.statistics().peers
        assert peer.round_trip is not None
    finally:
        await asyncio.gather(*(node.mesh.close() for node in nodes))


@needs_ipv6
@pytest.mark.parametrize("called", ["127.0.0.1", "[::1]"])
@pytest.mark.parametrize("listened", ["0.0.0.0", "[::]"])
async def test_at_a_wildcard_a_caller_has_the_address_of_its_certificate(pki, listened, called):
    pki.issue("n", (called.strip("[]"),))
    await meet([listened], called, tls=member(pki, "n"))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("stranger", "told"),
    [
        ("another cluster", "of an authority that is not trusted here"),
        ("a client", 'refused us: has a certificate of "alice", which --cert-allowed-cn lacks'),
        ("another place", "refused us: comes from 127.0.0.1, but has a certificate for 10.9.9.9"),
    ],
)
async def test_strangers_get_nowhere_and_each_side_says_so_once(
    pki: Pki, tmp_path: Path, caplog: pytest.LogCaptureFixture, stranger: str, told: str
) -> None:
    caplog.set_level(logging.INFO)
    ports = free_ports(2)
    own = Node(0, ports, tls=member(pki, "n0", allowed_cns=("n0", "n1")))
    if stranger == "another cluster":
        tls = member(Pki(tmp_path / "other", "other"), "n1")
    elif stranger == "a client":
        tls = member(pki, "alice")
    else:
        pki.issue("n1", ("10.9.9.9",))
        tls = member(pki, "n1")
    other = Node(1, ports, tls=tls)
    caplog.clear()
    await own.mesh.start()
    await other.mesh.start()
    try:
        async with asyncio.timeout(20):
            while other.mesh.statistics().peers[0].attempts < RETRIES:  # noqa: ASYNC110
                await asyncio.sleep(0.05)
        lines = [record.message for record in caplog.records if "peer." in record.message]
        assert own.events == other.events == []
        assert own.frames == other.frames == []
        # Both write to one log here, and none says anything again with every attempt.
        assert max(Counter(lines).values()) <= 2, lines
        assert sum("peer.refused lane=0" in line and told in line for line in lines) == 1, lines
        assert any(line.startswith("peer.rejected from=127.0.0.1 peer") for line in lines)
    finally:
        await asyncio.gather(own.mesh.close(), other.mesh.close())


async def test_without_a_certificate_nobody_dials_a_secure_address(
    pki: Pki, caplog: pytest.LogCaptureFixture
) -> None:
    ports = free_ports(2)
    own, other = Node(0, ports, tls=member(pki, "n0")), Node(1, ports)
    await own.mesh.start()
    await other.mesh.start()
    line = "peer.rejected from=127.0.0.1 peer does not speak TLS"
    try:
        async with asyncio.timeout(10):
            while line not in caplog.messages:  # noqa: ASYNC110
                await asyncio.sleep(0.02)
        assert own.events == other.events == []
        other.mesh._peers[0].addresses = [Address("127.0.0.1", ports[0], True)]
        async with asyncio.timeout(10):
            while "this member has no certificate for it" not in caplog.text:  # noqa: ASYNC110
                await asyncio.sleep(0.02)
    finally:
        await asyncio.gather(own.mesh.close(), other.mesh.close())


async def test_a_member_with_both_addresses_is_reached_by_those_with_and_without_tls(
    pki: Pki,
) -> None:
    """How a running cluster moves to TLS, member by member."""
    plain, secure, other = free_ports(3)
    both = [f"http://127.0.0.1:{plain}", f"https://127.0.0.1:{secure}"]
    for tls in (None, member(pki, "n1")):
        peers = {1: [f"{'https' if tls else 'http'}://127.0.0.1:{other}"]}
        first = Node(
            0, [plain, other], tls=member(pki, "n0"), listen=both, advertise=both, peers=peers
        )
        second = Node(1, [plain, other], tls=tls, peers={0: both})
        await first.mesh.start()
        await second.mesh.start()
        try:
            await first.wait(lambda first=first: first.events == [("up", 1)])
            await second.wait(lambda second=second: second.events == [("up", 0)])
            (address,) = second.mesh._peers[0].addresses
            assert address == ("127.0.0.1", secure if tls else plain, bool(tls))
        finally:
            await asyncio.gather(first.mesh.close(), second.mesh.close())


async def test_whoever_answers_with_something_else_is_dialled_again() -> None:
    """Such as a web server on a port that was a member's."""
    ports = free_ports(2)
    calls = asyncio.Queue[None]()

    async def answer(_reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(b"HTTP/1.0 400 Bad Request\r\n\r\nno member is here\n")
        writer.close()
        calls.put_nowait(None)

    node = Node(0, ports)
    server = await asyncio.start_server(answer, "127.0.0.1", ports[1])
    await node.mesh.start()
    try:
        async with asyncio.timeout(10):
            for _ in range(3):
                await calls.get()
    finally:
        await node.mesh.close()
        await stop_listening([server])
