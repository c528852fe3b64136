"""HTTP/1.1 on the same port: several requests on one connection, and what is refused."""

import asyncio
import socket
from collections.abc import AsyncIterator
from contextlib import suppress

import pytest

from etcdshim.rpc.asgi import GrpcApp
from etcdshim.rpc.wire import Receive, Scope, Send
from tests.etcdshim.asgi_support import running

PATIENCE = 5.0


async def echo(scope: Scope, receive: Receive, send: Send) -> None:
    """Answers with what it was asked; the body of /unread is not read."""
    parts = []
    while scope["path"] != "/unread":
        event = await receive()
        parts.append(event["body"])
        if not event["more_body"]:
            break
    body = b"%s %s?%s %s" % (
        scope["method"].encode(),
        scope["path"].encode(),
        scope["query_string"],
        b"".join(parts),
    )
    if scope["path"] == "/crash":
        raise RuntimeError("no")
    headers = [(b"content-length", b"%d" % len(body))]
    await send({"type": "http.response.start", "status": 200, "headers": headers})
    await send({"type": "http.response.body", "body": body, "more_body": False})


@pytest.fixture
async def address() -> AsyncIterator[str]:
    async with running("own", GrpcApp({}, echo)) as bound:
        yield bound


async def talk(address: str, sent: bytes) -> bytes:
    """Everything the server says to these bytes until it closes."""
    host, _, port = address.rpartition(":")
    reader, writer = await asyncio.open_connection(host, int(port))
    writer.write(sent)
    answer = await asyncio.wait_for(reader.read(), PATIENCE)
    writer.close()
    await writer.wait_closed()
    return answer


async def test_requests_that_come_together_are_answered_in_order(address: str) -> None:
    first = b"GET /a%20b?x=1 HTTP/1.1\r\nhost: h\r\n\r\n"
    second = b"POST /c HTTP/1.1\r\nhost: h\r\ncontent-length: 4\r\n\r\nbody"
    last = b"GET /d HTTP/1.1\r\nhost: h\r\nconnection: close\r\n\r\n"
    answer = await talk(address, first + second + last)
    assert answer.count(b"HTTP/1.1 200") == 3
    assert answer.index(b"GET /a b?x=1 ") < answer.index(b"POST /c? body") < answer.index(b"GET /d")


async def test_the_answer_to_head_has_a_length_and_no_body(address):
    answer = await talk(address, b"HEAD /a HTTP/1.1\r\nhost: h\r\nconnection: close\r\n\r\n")
    head, _, body = answer.partition(b"\r\n\r\n")
    assert (b"content-length: 9\r\n" in head, body) == (True, b"")


async def test_many_requests_at_once_are_held_back_and_answered(address: str) -> None:
    host, _, port = address.rpartition(":")
    reader, writer = await asyncio.open_connection(host, int(port))
    request = b"POST /x HTTP/1.1\r\nhost: h\r\ncontent-length: 9999\r\n\r\n" + bytes(9999)
    for _ in range(100):
        writer.write(request)
    for _ in range(100):
        await asyncio.wait_for(reader.readuntil(b"POST /x? "), PATIENCE)
    writer.close()
    await writer.wait_closed()


async def test_a_request_in_parts(address: str) -> None:
    host, _, port = address.rpartition(":")
    reader, writer = await asyncio.open_connection(host, int(port))
    for part in (b"PO", b"ST /x HTTP/1.1\r\nhost: h\r\ncontent-le", b"ngth: 6\r\n\r\nabc", b"def"):
        writer.write(part)
        await writer.drain()
        await asyncio.sleep(0.005)
    assert (await asyncio.wait_for(reader.readuntil(b"abcdef"), PATIENCE)).startswith(
        b"HTTP/1.1 200"
    )
    writer.close()
    await writer.wait_closed()


async def test_nonsense_is_a_bad_request(address: str) -> None:
    assert (await talk(address, b"\x16\x03\x01 hello\r\n\r\n")).startswith(b"HTTP/1.1 400")
    assert (await talk(address, b"GET / HTTP/1.1\r\n\r\n")).startswith(b"HTTP/1.1 400")  # no host


async def test_a_body_that_nobody_reads_ends_the_connection(address: str) -> None:
    head = b"POST /unread HTTP/1.1\r\nhost: h\r\ntransfer-encoding: chunked\r\n\r\n"
    chunk = b"100000\r\n" + bytes(1 << 20) + b"\r\n"
    host, _, port = address.rpartition(":")
    reader, writer = await asyncio.open_connection(host, int(port))
    writer.write(head)
    answer = await asyncio.wait_for(reader.readuntil(b"/unread? "), PATIENCE)
    assert answer.startswith(b"HTTP/1.1 200")
    writer.write(chunk * 5)
    with suppress(ConnectionError):
        assert await asyncio.wait_for(reader.read(), PATIENCE) == b""
    writer.close()
    with suppress(ConnectionError):
        await writer.wait_closed()


async def test_a_connection_serves_one_request_after_another(address: str) -> None:
    host, _, port = address.rpartition(":")
    reader, writer = await asyncio.open_connection(host, int(port))
    head = b" HTTP/1.1\r\nhost: h\r\ncontent-length: 3\r\n"
    for path in (b"/a", b"/unread", b"/b"):  # also when a body comes after its answer
        writer.write(b"POST " + path + head + b"\r\n")
        if path == b"/unread":
            await asyncio.wait_for(reader.readuntil(b"POST /unread? "), PATIENCE)
            writer.write(b"two")
            continue
        writer.write(b"one")
        await asyncio.wait_for(reader.readuntil(b"POST " + path + b"? one"), PATIENCE)
    writer.write(b"POST /c" + head + b"expect: 100-continue\r\n\r\n")
    assert await asyncio.wait_for(reader.readuntil(b"\r\n\r\n"), PATIENCE) == (
        b"HTTP/1.1 100 \r\n\r\n"
    )
    writer.write(b"end")
    await asyncio.wait_for(reader.readuntil(b"POST /c? end"), PATIENCE)
    writer.close()
    await writer.wait_closed()


async def test_a_crash_is_an_internal_error(address: str, caplog: pytest.LogCaptureFixture) -> None:
    answer = await talk(address, b"GET /crash HTTP/1.1\r\nhost: h\r\n\r\n")
    assert answer.startswith(b"HTTP/1.1 500")
    assert "application_failed" in caplog.text


async def test_a_client_of_http_1_0_is_answered_once(address):
    answer = await talk(address, b"GET /a HTTP/1.0\r\nconnection: keep-alive\r\n\r\n" * 2)
    assert answer.count(b"HTTP/1.1 200") == 1
    assert b"Connection: close" in answer


async def test_a_connection_is_closed_when_it_is_idle_and_not_before(address, monkeypatch):
    monkeypatch.setattr("etcdshim.http2.http1.IDLE_SECONDS", 0.5)
    host, _, port = address.rpartition(":")
    reader, writer = await asyncio.open_connection(host, int(port))
    for pause in (0.7, 0.0):  # amid the request
        writer.write(b"POST /a HTTP/1.1\r\nhost: h\r\ncontent-length: 3\r\n\r\n")
        await asyncio.sleep(pause)
        writer.write(b"one")
        await asyncio.wait_for(reader.readuntil(b"POST /a? one"), PATIENCE)
    assert await asyncio.wait_for(reader.read(), PATIENCE) == b""
    writer.close()
    await writer.wait_closed()


LARGE = 12 << 20  # more than sockets hold


async def ask_large(address):
    host, _, port = address.rpartition(":")
    reader, writer = await asyncio.open_connection(host, int(port))
    writer.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1 << 16)
    writer.write(b"POST /x HTTP/1.1\r\nhost: h\r\ncontent-length: %d\r\n\r\n" % LARGE)
    writer.write(bytes(LARGE))
    await asyncio.wait_for(reader.readuntil(b"POST /x? "), PATIENCE)
    return reader, writer


async def test_who_was_slow_to_read_gets_all_and_is_not_cut_later(address, monkeypatch):
    monkeypatch.setattr("etcdshim.http2.http1._STALL_SECONDS", 0.5)
    reader, writer = await ask_large(address)
    await asyncio.sleep(0.05)
    assert await asyncio.wait_for(reader.readexactly(LARGE), PATIENCE) == bytes(LARGE)
    await asyncio.sleep(0.5)
    writer.write(b"GET /next HTTP/1.1\r\nhost: h\r\nconnection: close\r\n\r\n")
    assert (await asyncio.wait_for(reader.read(), PATIENCE)).endswith(b"GET /next? ")
    writer.close()
    await writer.wait_closed()


async def test_who_does_not_read_does_not_hold_up_the_end():
    async with running("own", GrpcApp({}, echo)) as address:
        reader, writer = await ask_large(address)
    with suppress(ConnectionError):
        assert len(await asyncio.wait_for(reader.read(), PATIENCE)) < LARGE
    writer.transport.abort()
