"""Connections under TLS: what is carried, who is let in, and what is told about others."""

import asyncio
import os
import random
import resource
import socket
import ssl
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from cryptography.hazmat.primitives.serialization import Encoding

from racos.listeners import stop_listening
from racos.lookups import addresses_of
from racos.tls import addresses
from racos.tls.credentials import Credentials
from racos.tls.reasons import TlsError
from racos.tls.stream import TlsStream
from racos.tls.turnstile import Turnstile
from tests.garbage import left_to_collector
from tests.tls.pki import PAST, Pki


@pytest.fixture
def pki(tmp_path: Path) -> Pki:
    return Pki(tmp_path)


class Echo(asyncio.Protocol):
    """Sends back what it gets, and notes who was there."""

    def __init__(self, server: Server) -> None:
        self._server = server

    def connection_made(self, transport: Any) -> None:
        self._transport = transport
        self._server.open.add(transport)

    def connection_lost(self, _error: Exception | None) -> None:
        self._server.open.discard(self._transport)
        self._server.closed.set()

    def data_received(self, data: bytes) -> None:
        name = self._transport.get_extra_info("common_name", "")
        if name not in self._server.names:
            self._server.names.append(name)
        self._transport.writelines([data[:10], data[10:]])

    def eof_received(self) -> bool:
        return False


class Server:
    def __init__(self, credentials: Credentials) -> None:
        self.credentials = credentials
        self.names: list[str] = []  # of clients that said something
        self.refused: list[str] = []
        self.told = asyncio.Event()
        self.port = 0
        self.open: set[Any] = set()  # connections
        self.closed = asyncio.Event()  # one of them

    def accept(self) -> TlsStream:
        return TlsStream(
            self.credentials.accepting(),
            Echo(self),
            verify=self.credentials.verify_dialler,
            refused=self._refuse,
            turnstile=self.credentials.turnstile,
            names_client=True,
        )

    def _refuse(self, host: str, reason: str) -> None:
        assert host == "127.0.0.1"
        self.refused.append(reason)
        self.told.set()

    async def reason(self) -> str:
        """Why the one client was refused."""
        async with asyncio.timeout(5):
            await self.told.wait()
        assert len(self.refused) == 1
        return self.refused[0]


@asynccontextmanager
async def serving(credentials: Credentials) -> AsyncIterator[Server]:
    server = Server(credentials)
    listener = await asyncio.get_running_loop().create_server(server.accept, "127.0.0.1", 0)
    server.port = listener.sockets[0].getsockname()[1]
    try:
        yield server
    finally:
        await stop_listening([listener])
        for transport in list(server.open):
            transport.abort()
        async with asyncio.timeout(5):
            while server.open:
                server.closed.clear()
                await server.closed.wait()


async def say(port: int, context: ssl.SSLContext | None, words: bytes) -> tuple[bytes, dict]:
    """What comes back for these words, and the server's certificate."""
    async with asyncio.timeout(10):
        reader, writer = await asyncio.open_connection("127.0.0.1", port, ssl=context)
        try:
            writer.write(words)
            answer = await reader.readexactly(len(words))
            return answer, writer.get_extra_info("peercert")
        finally:
            writer.close()


async def test_bytes_of_any_number_come_back_as_they_were(pki: Pki) -> None:
    async with serving(Credentials(pki.settings(), "clients")) as server:
        context = pki.client(*pki.issue("alice", ()))
        for size in (1, 16384, 16385, 3_000_000):
            words = os.urandom(size)
            answer, _ = await say(server.port, context, words)
            assert answer == words
    assert server.names == ["alice"]
    assert server.refused == []


async def test_who_is_refused_is_told_why(pki: Pki, tmp_path: Path) -> None:
    other = Pki(tmp_path / "other", "other")
    cases = {
        "shows no certificate": pki.client(),
        "of an authority that is not trusted": pki.client(*other.issue("alice", ())),
        "has expired": pki.client(*pki.issue("old", (), PAST)),
    }
    for reason, context in cases.items():
        async with serving(Credentials(pki.settings(), "clients")) as server:
            with pytest.raises(OSError):
                await say(server.port, context, b"hello")
            assert reason in await server.reason()
            assert server.names == []


async def test_revoked_and_disallowed_clients_are_refused(pki: Pki) -> None:
    cert, key = pki.issue("eve", ())
    rules = {
        "is revoked (serial": {"crl_file": pki.revoke(cert)},
        'of "eve", which --cert-allowed-cn lacks': {"allowed_cns": ("alice", "bob")},
        'of "eve" that is for none of the hosts': {"allowed_hostnames": ("a.example",)},
    }
    for reason, rule in rules.items():
        async with serving(Credentials(pki.settings(**rule), "clients")) as server:
            with pytest.raises((OSError, asyncio.IncompleteReadError)):
                await say(server.port, pki.client(cert, key), b"hello")
            assert reason in await server.reason()
            assert server.names == []


async def test_a_list_of_revoked_ones_may_be_in_der(pki: Pki) -> None:
    cert, key = pki.issue("eve", ())
    settings = pki.settings(crl_file=pki.revoke(cert, encoding=Encoding.DER))
    async with serving(Credentials(settings, "clients")) as server:
        with pytest.raises((OSError, asyncio.IncompleteReadError)):
            await say(server.port, pki.client(cert, key), b"hello")
        assert "is revoked (serial" in await server.reason()


async def test_a_changed_record_ends_the_connection_and_reaches_nobody(pki: Pki) -> None:
    async with serving(Credentials(pki.settings(), "clients")) as server:
        context = pki.client(*pki.issue("alice", ()))
        _, writer = await asyncio.open_connection("127.0.0.1", server.port, ssl=context)
        os.write(writer.get_extra_info("socket").fileno(), b"\x17\x03\x03\x00\x20" + bytes(32))
        assert "a record that is damaged" in await server.reason()
        assert server.names == []
        writer.transport.abort()


async def test_who_is_not_read_from_is_held_back_and_loses_nothing(pki: Pki) -> None:
    async with serving(Credentials(pki.settings(), "clients")) as server:
        context = pki.client(*pki.issue("alice", ()))
        reader, writer = await asyncio.open_connection("127.0.0.1", server.port, ssl=context)
        writer.write(b"a")
        assert await reader.readexactly(1) == b"a"
        (stream,) = server.open
        stream.pause_reading()
        writer.write(b"b")
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(reader.readexactly(1), 0.05)
        stream.resume_reading()
        assert await asyncio.wait_for(reader.readexactly(1), 5) == b"b"
        writer.transport.abort()


@pytest.mark.parametrize(
    ("name", "is_let_in"), [("n1.example", True), ("n2.example", False), ("*.example", False)]
)
async def test_a_name_counts_that_leads_to_an_address_without_a_name(name, is_let_in, monkeypatch):
    """The names are this test's own: nobody is asked for them."""

    def name_of(_address, _flags):
        raise socket.gaierror

    def addresses_of(host, _port, **_options):
        known = {"n1.example": "10.0.0.1", "n2.example": "10.0.0.2", "*.example": "10.0.0.1"}
        if host not in known:
            raise socket.gaierror
        return [(socket.AF_INET, socket.SOCK_STREAM, 0, "", (known[host], 0))]

    monkeypatch.setattr(socket, "getnameinfo", name_of)
    monkeypatch.setattr(socket, "getaddrinfo", addresses_of)
    certificate = {"subjectAltName": (("DNS", "gone.example"), ("DNS", name))}
    assert (await addresses.misplaced(certificate, "10.0.0.1") is None) == is_let_in


async def test_a_name_counts_that_leads_to_a_link_local_address(monkeypatch) -> None:
    def name_of(_address, _flags):
        raise socket.gaierror

    entry = (socket.AF_INET6, socket.SOCK_STREAM, 0, "", ("fe80::5", 0, 0, 2))
    monkeypatch.setattr(socket, "getnameinfo", name_of)
    monkeypatch.setattr(socket, "getaddrinfo", lambda *_, **__: [entry])
    assert await addresses_of("n1.local") == ("fe80::5%2",)
    certificate = {"subjectAltName": (("DNS", "n1.local"),)}
    assert await addresses.misplaced(certificate, "fe80::5") is None
    assert await addresses.misplaced(certificate, "fe80::6") is not None


@pytest.mark.parametrize("host", ["a.example", "x.b.example", "10.0.0.9"])
async def test_a_certificate_for_an_allowed_host_is_let_in(pki: Pki, host: str) -> None:
    allowed = pki.settings(allowed_hostnames=(host,))
    cert = pki.issue("alice", ("A.example", "*.b.example", "10.0.0.9"))
    async with serving(Credentials(allowed, "clients")) as server:
        await say(server.port, pki.client(*cert), b"hello")
        assert server.names == ["alice"]


async def test_members_come_from_where_their_certificates_say(pki: Pki) -> None:
    credentials = Credentials(pki.settings(checks_addresses=True), "peers")
    for hosts in (("127.0.0.1",), ("10.9.9.9", "localhost"), ()):
        async with serving(credentials) as server:
            await say(server.port, pki.client(*pki.issue("n1", hosts)), b"hello")
            assert server.refused == []
    async with serving(credentials) as server:
        with pytest.raises((OSError, asyncio.IncompleteReadError)):
            await say(server.port, pki.client(*pki.issue("n1", ("10.9.9.9",))), b"hello")
        reason = await server.reason()
        assert reason == "comes from 127.0.0.1, but has a certificate for 10.9.9.9"


async def test_plain_http_is_told_so_and_ports_may_be_tried(pki: Pki) -> None:
    async with serving(Credentials(pki.settings(), "clients")) as server:
        _, writer = await asyncio.open_connection("127.0.0.1", server.port)
        writer.close()
        await writer.wait_closed()
        reader, writer = await asyncio.open_connection("127.0.0.1", server.port)
        writer.write(b"GET /health HTTP/1.1\r\nHost: a\r\n\r\n")
        async with asyncio.timeout(5):
            answer = await reader.read()
        writer.close()
        assert answer.startswith(b"HTTP/1.0 400 Bad Request\r\n")
        assert b"Client sent an HTTP request to an HTTPS server." in answer
        assert await server.reason() == "speaks plain HTTP where TLS is wanted"


class Caller(asyncio.Protocol):
    def __init__(self) -> None:
        self.ended = asyncio.get_running_loop().create_future()

    def connection_made(self, transport: Any) -> None:
        self._transport = transport
        transport.write(b"hello")

    def data_received(self, _data: bytes) -> None:
        self._transport.close()

    def connection_lost(self, error: Exception | None) -> None:
        self.ended.set_result(error)


async def call(server: Server, own: Credentials, name: str) -> Exception | None:
    """What a member gets that expects that one there."""
    caller = Caller()
    stream = TlsStream(own.dialling(), caller, server_name=name)
    await asyncio.get_running_loop().create_connection(lambda: stream, "127.0.0.1", server.port)
    async with asyncio.timeout(5):
        return await caller.ended


async def test_the_dialling_end_learns_why_it_failed(pki: Pki, tmp_path: Path) -> None:
    other = Credentials(Pki(tmp_path / "other", "other").settings(), "peers")
    async with serving(Credentials(pki.settings(), "peers")) as server:
        error = await call(server, other, "127.0.0.1")
        assert isinstance(error, TlsError)
        assert str(error) == "has a certificate of an authority that is not trusted here"
        assert "does not accept our certificate" in await server.reason()


@pytest.mark.parametrize(
    ("called", "subject", "made_for", "fits"),
    [
        ("a.example", "n", "A.example", True),
        ("a.example.", "n", "a.example", True),
        ("a.example.", "n", "a.example.", True),
        ("é.example", "n", "xn--9ca.example", True),
        ("a.b.example", "n", "*.b.example", True),
        ("racos-0.racos-members", "n", "*.racos-members", True),
        ("racos_0.my_net.example", "n", "*.my_net.example", True),
        ("10.0.0.1", "n", "10.0.0.1", True),
        ("fd00::1", "n", "fd00:0::1", True),
        ("a.example", "a.example", "10.0.0.1", True),
        ("a.example", "a.example", "b.example", False),
        ("a.example", "n", "10.0.0.1", False),
        ("a.example", "n", "*", False),
        ("a", "n", "*", False),
        ("b.example", "n", "*.b.example", False),
        ("x.a.b.example", "n", "*.b.example", False),
        ("ab.c.example", "n", "a*.c.example", False),
        ("10.0.0.1", "10.0.0.1", "10.0.0.2", False),
        ("10.0.0.1", "n", "*.0.0.1", False),
    ],
)
async def test_who_is_called_has_a_certificate_for_that_host(pki, called, subject, made_for, fits):
    pki.issue(subject, (made_for,))
    async with serving(Credentials(pki.settings(subject), "peers")) as server:
        error = await call(server, Credentials(pki.settings("caller"), "peers"), called)
    assert server.names == (["caller"] if fits else [])
    assert error is None if fits else isinstance(error, TlsError)
    assert fits or str(error) == f"has a certificate for {made_for}, not for {called}"


def swap(path: str, text: str) -> str:
    """Write a file; what it held before."""
    before = Path(path).read_text()
    Path(path).write_text(text)
    return before


async def test_replaced_files_count_from_the_next_connection_on(
    pki: Pki, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level("INFO")
    context = pki.client(*pki.issue("alice", ()))
    settings = pki.settings()
    newer_ca = Pki(pki.directory / "newer", "newer").ca.read_text()

    async with serving(Credentials(settings, "clients")) as server:

        async def serial() -> str:
            return (await say(server.port, context, b"hello"))[1]["serialNumber"]

        first = await serial()
        pki.issue("server")
        second = await serial()
        assert second != first
        key = swap(settings.key_file, "not a key")
        caplog.clear()
        assert [await serial(), await serial()] == [second, second]
        (told,) = [record.message for record in caplog.records if "tls." in record.message]
        assert told.startswith("tls.not_replaced for=clients ")
        assert "server.key: holds no private key" in told
        assert told.endswith("the former certificate goes on")
        swap(settings.key_file, key)
        assert await serial() == second
        # Whom it trusts is read again, too.
        swap(settings.trusted_ca_file, newer_ca)
        with pytest.raises(OSError):
            await say(server.port, context, b"hello")
        assert "not trusted here" in await server.reason()


@pytest.mark.parametrize("free", [0, 1])
async def test_files_that_could_not_be_read_are_read_again(pki, caplog, monkeypatch, free) -> None:
    """Else the former certificate would go on until it expires, though the files are good."""
    monkeypatch.setattr("racos.tls.credentials._AGAIN_SECONDS", 0)
    context = pki.client(*pki.issue("alice", ()))
    async with serving(Credentials(pki.settings(), "clients")) as server:
        _, first = await say(server.port, context, b"hello")
        pki.issue("server")
        caplog.clear()
        limits = resource.getrlimit(resource.RLIMIT_NOFILE)
        os.close(lowest := os.open(os.devnull, os.O_RDONLY))
        resource.setrlimit(resource.RLIMIT_NOFILE, (lowest + free, limits[1]))
        try:
            assert server.credentials.accepting() is server.credentials.accepting()
        finally:
            resource.setrlimit(resource.RLIMIT_NOFILE, limits)
        assert caplog.text.count("too many open files") == 1
        _, second = await say(server.port, context, b"hello")
        assert second["serialNumber"] != first["serialNumber"]
        assert server.credentials.accepting() is server.credentials.accepting()


def test_files_that_cannot_be_used_are_not_read_for_each_connection(pki, monkeypatch) -> None:
    monkeypatch.setattr("racos.tls.credentials._AGAIN_SECONDS", 600)
    settings = pki.settings()
    credentials = Credentials(settings, "clients")
    swap(settings.key_file, "not a key")
    former = credentials.accepting()
    monkeypatch.setattr(Path, "read_bytes", lambda path: pytest.fail(f"{path} is read again"))
    assert credentials.accepting() is former


async def test_versions_and_suites_are_those_of_the_flags(pki: Pki) -> None:
    suite = "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256"
    settings = pki.settings(max_version="TLS1.2", cipher_suites=(suite,))
    context = pki.client(*pki.issue("alice", ()))
    async with serving(Credentials(settings, "clients")) as server:
        _, writer = await asyncio.open_connection("127.0.0.1", server.port, ssl=context)
        assert writer.get_extra_info("cipher")[:2] == ("ECDHE-ECDSA-CHACHA20-POLY1305", "TLSv1.2")
        writer.close()
    async with serving(Credentials(pki.settings(min_version="TLS1.3"), "clients")) as server:
        context.maximum_version = ssl.TLSVersion.TLSv1_2
        with pytest.raises(ssl.SSLError, match="PROTOCOL_VERSION"):
            await say(server.port, context, b"hello")
        assert await server.reason() == "speaks no TLS version that is allowed here"


async def test_of_many_handshakes_one_is_done_in_each_turn_of_the_loop() -> None:
    turnstile, done = Turnstile(), []
    for number in range(3):
        turnstile.enter(partial(done.append, number))
    seen = []
    for _ in range(4):
        seen.append(list(done))
        await asyncio.sleep(0)
    assert seen == [[], [0], [0, 1], [0, 1, 2]]
    turnstile.enter(partial(done.append, 3))
    await asyncio.sleep(0)
    assert done == [0, 1, 2, 3]


async def test_who_says_all_at_once_and_leaves_is_heard(pki: Pki) -> None:
    """Its certificate, its words and its end can come in one read."""
    async with serving(Credentials(pki.settings(), "clients")) as server:
        incoming, outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        context = pki.client(*pki.issue("alice", ()))
        client = context.wrap_bio(incoming, outgoing, server_hostname="127.0.0.1")
        reader, writer = await asyncio.open_connection("127.0.0.1", server.port)
        with pytest.raises(ssl.SSLWantReadError):
            client.do_handshake()
        writer.write(outgoing.read())
        async with asyncio.timeout(5):
            while True:
                incoming.write(await reader.read(65536))
                with suppress(ssl.SSLWantReadError):
                    client.do_handshake()
                    break
            client.write(b"hello")
            for _ in range(100):  # others are in front
                server.credentials.turnstile.enter(lambda: None)
            writer.write(outgoing.read())
            writer.write_eof()
            await reader.read()
        writer.close()
        assert server.names == ["alice"]


async def test_a_connection_that_has_ended_is_freed_at_once(pki):
    async with serving(Credentials(pki.settings(), "clients")) as server:
        context = pki.client(*pki.issue("alice", ()))
        with left_to_collector() as left:
            await say(server.port, context, b"words")
            await asyncio.wait_for(server.closed.wait(), 5)
    assert not left


@asynccontextmanager
async def connected(pki):
    """The server's end, and the client's reader."""
    async with serving(Credentials(pki.settings(), "clients")) as server, asyncio.timeout(10):
        context = pki.client(*pki.issue("alice", ()))
        reader, writer = await asyncio.open_connection("127.0.0.1", server.port, ssl=context)
        writer.write(b"a")
        await reader.readexactly(1)
        yield *server.open, reader
        writer.transport.abort()


@pytest.mark.parametrize("seed", range(3))
async def test_parts_of_any_sizes_arrive_as_they_were(pki, seed):
    rng, sizes = random.Random(seed), (0, 1, 9, 16384, 65535, 65536, 65537, 131072, 200_000)
    async with connected(pki) as (stream, reader):
        for _ in range(20):
            parts = [rng.randbytes(rng.choice(sizes)) for _ in range(rng.randrange(6))]
            stream.writelines([rng.choice((bytes, bytearray, memoryview))(each) for each in parts])
            stream.write(last := rng.randbytes(rng.choice(sizes)))
            whole = b"".join([*parts, last])
            assert await reader.readexactly(len(whole)) == whole


@pytest.mark.parametrize("parts", [[bytes(1 << 20)], [bytes(9), bytes(2039)] * 512], ids=len)
async def test_a_long_answer_fills_its_records_and_never_lies_whole_in_openssl(pki, parts):
    async with connected(pki) as (stream, reader):
        sent, own = [], stream._socket
        stream._socket = SimpleNamespace(write=sent.append, writelines=sent.extend)
        stream.writelines(parts)
        stream._socket = own
        own.writelines(sent)
        assert await reader.readexactly(1 << 20) == bytes(1 << 20)
    assert sum(map(len, sent)) - (1 << 20) == 64 * 22, "64 records of TLS 1.3"
    assert max(map(len, sent)) < 70_000
