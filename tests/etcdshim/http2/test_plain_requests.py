"""Requests over HTTP/2 that are not gRPC: what the application is given, and what it may send."""

import asyncio
from contextlib import asynccontextmanager

import pytest

from etcdshim.http2 import frames
from etcdshim.http2.frames import DATA, END_HEADERS, END_STREAM, HEADERS, PADDED, frame
from etcdshim.rpc.asgi import GrpcApp
from tests.etcdshim.asgi_support import LIMITS, plain_http, running
from tests.etcdshim.http2.peer import PATIENCE, RawPeer


@asynccontextmanager
async def asking(app, method, flags=END_STREAM, settings=None):
    """A client that has sent the head of a request on stream 1."""
    async with running("own", GrpcApp({}, app, limits=LIMITS)) as address:
        peer = await RawPeer.connect(address, settings)
        block = peer.encoder.encode([(":method", method), (":scheme", "http"), (":path", "/")])
        peer.send(frame(HEADERS, END_HEADERS | flags, 1, block))
        try:
            yield peer
        finally:
            await peer.close()


@pytest.mark.parametrize(("method", "body"), [("GET", b"plain"), ("HEAD", b"")])
async def test_the_answer_to_head_has_no_body(method, body):
    async with asking(plain_http, method) as peer:
        assert await peer.answer(1) == (body, {":status": "200"})


@pytest.mark.parametrize("how", ["reset", "close"])
@pytest.mark.parametrize("is_broken", [False, True])
async def test_a_client_that_leaves_amid_an_answer_is_no_error(how, is_broken, caplog):
    ended = asyncio.Event()

    async def app(scope, receive, send):
        try:
            await plain_http(scope, receive, send)
        finally:
            ended.set()
            if is_broken:
                raise RuntimeError("no")

    async with asking(app, "GET", settings={frames.INITIAL_WINDOW_SIZE: 2}) as peer:
        await peer.until(DATA)
        if how == "reset":
            peer.send(frames.reset(1, frames.CANCEL))
        else:
            await peer.close()
        await asyncio.wait_for(ended.wait(), PATIENCE)
    assert ["application_failed" in line for line in caplog.messages] == [True] * is_broken


async def test_a_reset_that_is_not_the_clients_is_an_error(caplog):
    async def app(*_):
        raise ConnectionResetError("of another connection")

    async with asking(app, "GET") as peer:
        assert await peer.answer(1) == (b"", {"reset": "INTERNAL_ERROR"})
    assert "application_failed" in caplog.text


async def test_the_application_hears_that_its_answer_was_reset(monkeypatch):
    monkeypatch.setattr("etcdshim.http2.stream._STALL_SECONDS", 0.01)
    heard = asyncio.Event()

    async def app(*arguments):
        try:
            await plain_http(*arguments)
        except ConnectionResetError:
            heard.set()

    async with asking(app, "GET", settings={frames.INITIAL_WINDOW_SIZE: 2}):
        await asyncio.wait_for(heard.wait(), PATIENCE)


async def test_an_answer_that_nobody_takes_is_reset(monkeypatch, caplog):
    monkeypatch.setattr("etcdshim.http2.stream._STALL_SECONDS", 0.01)
    async with asking(plain_http, "GET", settings={frames.INITIAL_WINDOW_SIZE: 2}) as peer:
        assert await peer.answer(1) == (b"pl", {":status": "200", "reset": "CANCEL"})
    assert not caplog.records


@pytest.mark.slow
async def test_one_that_is_taken_slowly_is_not(monkeypatch):
    monkeypatch.setattr("etcdshim.http2.stream._STALL_SECONDS", 1.0)
    async with asking(plain_http, "GET", settings={frames.INITIAL_WINDOW_SIZE: 0}) as peer:
        for _ in b"plain":
            await asyncio.sleep(0.22)
            peer.send(frames.window_update(1, 1))
        assert await peer.answer(1) == (b"plain", {":status": "200"})


async def test_frames_without_data_are_not_kept():
    """They take none of the window, which is what bounds the others."""
    bodies = []

    async def app(scope, receive, send):
        while (event := await receive())["more_body"]:
            bodies.append(event["body"])
        await plain_http(scope, receive, send)

    padding = frame(DATA, PADDED, 1, b"\xff" + bytes(255))
    async with asking(app, "POST", flags=0) as peer:
        peer.send(frame(DATA, 0, 1) * 100 + padding * 400)
        await peer.until(frames.WINDOW_UPDATE, 1)
        peer.send(frame(DATA, 0, 1, b"a") + frame(DATA, END_STREAM, 1))
        assert (await peer.answer(1))[0] == b"plain"
    assert bodies == [b"a"]
