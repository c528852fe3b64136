"""The server's side of HTTP/2, frame by frame: what it answers, refuses, and bounds."""

import asyncio
import random
from collections.abc import AsyncIterator, Callable

import pytest
from google.protobuf.wrappers_pb2 import BytesValue

from etcdshim.http2 import connection, frames, outgoing
from etcdshim.http2.frames import (
    CONTINUATION,
    DATA,
    END_HEADERS,
    END_STREAM,
    HEADERS,
    INITIAL_WINDOW_SIZE,
    MAX_CONCURRENT_STREAMS,
    PADDED,
    PING,
    PRIORITY,
    RST_STREAM,
    SETTINGS,
    frame,
    window_update,
)
from etcdshim.http2.hpack import encode
from etcdshim.rpc.asgi import GrpcApp, Unary
from etcdshim.rpc.wire import frame as message
from tests.etcdshim.asgi_support import LIMITS, Service, running
from tests.etcdshim.http2.peer import PATIENCE, RawPeer

ECHO = "/test.Service/Echo"
HANG = "/test.Service/Hang"
HELLO = BytesValue(value=b"hello").SerializeToString()


@pytest.fixture
async def address(app: GrpcApp) -> AsyncIterator[str]:
    async with running("own", app) as bound:
        yield bound


@pytest.fixture
async def peer(address: str) -> AsyncIterator[RawPeer]:
    peer = await RawPeer.connect(address)
    yield peer
    await peer.close()


async def test_calls_on_one_connection(peer: RawPeer) -> None:
    for stream in (1, 3, 5, 9):  # ids may be left out
        peer.send(peer.request(stream, ECHO, HELLO))
        body, fields = await peer.answer(stream)
        assert body == message(HELLO)
        assert fields == {
            ":status": "200",
            "content-type": "application/grpc",
            "grpc-status": "0",
        }


async def test_frames_cut_anywhere(peer: RawPeer) -> None:
    data = b"".join(peer.request(stream, ECHO, HELLO) for stream in (1, 3, 5))
    for at in range(0, len(data), 7):
        peer.send(data[at : at + 7])
        await asyncio.sleep(0)
    assert (await peer.answer(5))[0] == message(HELLO)


@pytest.mark.parametrize("step", [1 << 20, 50_001, 16_384, 9])
async def test_a_large_frame_is_read_as_it_comes(peer: RawPeer, step: int) -> None:
    """It begins and ends in the middle of reads, with other frames around it."""
    size = 60_000
    value = random.Random(1).randbytes(size)
    body = message(BytesValue(value=value).SerializeToString())
    block = peer.encoder.encode(peer.head(ECHO))
    head = frame(HEADERS, END_HEADERS, 1, block)
    data = head + frame(DATA, END_STREAM, 1, body) + peer.request(3, ECHO, HELLO)
    for at in range(0, len(data), step):
        peer.send(data[at : at + step])
        await asyncio.sleep(0)
    peer.send(window_update(1, size))
    assert (await peer.answer(1))[0] == body
    assert (await peer.answer(3))[0] == message(HELLO)


async def test_head_in_parts_with_padding_and_priority(peer: RawPeer) -> None:
    block = peer.encoder.encode(peer.head(ECHO))
    first = b"\x03" + b"\0\0\0\0\x10" + block[:4] + b"\0\0\0"
    peer.send(frame(HEADERS, PADDED | PRIORITY, 1, first))
    peer.send(frame(CONTINUATION, 0, 1, block[4:9]))
    peer.send(frame(CONTINUATION, END_HEADERS, 1, block[9:]))
    peer.send(frame(DATA, PADDED, 1, b"\x02" + message(HELLO)[:3] + b"\0\0"))
    peer.send(frame(DATA, 0, 1, message(HELLO)[3:]))
    peer.send(frame(DATA, END_STREAM, 1))
    assert (await peer.answer(1))[0] == message(HELLO)


async def test_messages_of_a_stream_may_be_padded_and_give_their_window_back(peer, monkeypatch):
    monkeypatch.setattr(connection, "_WINDOW_REFILL", 2 * len(message(HELLO)) + 2)
    await peer.until(frames.WINDOW_UPDATE, 0)  # of the start
    block, padded = peer.encoder.encode(peer.head(ECHO + "Stream")), b"\x02%b\0\0" % message(HELLO)
    peer.send(frame(HEADERS, END_HEADERS, 1, block))
    peer.send(frame(DATA, PADDED, 1, padded))
    assert (await peer.until(DATA, 1)).payload == message(HELLO)
    peer.send(frame(DATA, 0, 1, message(HELLO)))
    given = await peer.until(frames.WINDOW_UPDATE, 0)
    assert int.from_bytes(given.payload) == len(padded) + len(message(HELLO))


async def test_request_trailers_end_a_request(peer: RawPeer) -> None:
    block = peer.encoder.encode(peer.head(ECHO))
    peer.send(frame(HEADERS, END_HEADERS, 1, block) + frame(DATA, 0, 1, message(HELLO)))
    trailers = peer.encoder.encode([("x-note", "end")])
    peer.send(frame(HEADERS, END_HEADERS | END_STREAM, 1, trailers))
    assert (await peer.answer(1))[0] == message(HELLO)


async def test_a_refusal_is_one_block_of_headers(peer: RawPeer) -> None:
    peer.send(peer.request(1, ECHO, b"\xff\xff"))
    head = await peer.until(HEADERS)
    assert head.flags == END_HEADERS | END_STREAM
    fields = {str(n): str(v) for n, v in peer.decoder.decode(head.payload)}
    assert (fields[":status"], fields["grpc-status"]) == ("200", "13")


async def test_no_message_and_two_messages(peer: RawPeer) -> None:
    block = peer.encoder.encode(peer.head(ECHO))
    peer.send(frame(HEADERS, END_HEADERS | END_STREAM, 1, block))
    assert "received no request message" in (await peer.answer(1))[1]["grpc-message"]
    block = peer.encoder.encode(peer.head(ECHO))
    two = frame(DATA, END_STREAM, 3, message(HELLO) + message(HELLO))
    peer.send(frame(HEADERS, END_HEADERS, 3, block) + two)
    assert "received multiple request messages" in (await peer.answer(3))[1]["grpc-message"]


async def test_oversized_request_is_refused_by_its_first_bytes(peer: RawPeer) -> None:
    block = peer.encoder.encode(peer.head(ECHO))
    size = LIMITS.max_request_bytes + 1
    start = b"\0" + size.to_bytes(4, "big") + b"some of it"
    peer.send(frame(HEADERS, END_HEADERS, 1, block) + frame(DATA, 0, 1, start))
    body, fields = await peer.answer(1)
    assert (body, fields["grpc-status"]) == (b"", "8")
    reset = await peer.until(RST_STREAM, 1)
    assert reset.payload == bytes(4)  # no error: just send no more
    peer.send(frame(DATA, 0, 1, bytes(100)))  # what was under way does no harm
    peer.send(peer.request(3, ECHO, HELLO))
    assert (await peer.answer(3))[0] == message(HELLO)


async def test_large_answers_obey_every_window(address: str) -> None:
    peer = await RawPeer.connect(address, {INITIAL_WINDOW_SIZE: 10})
    large = BytesValue(value=bytes(range(256)) * 300).SerializeToString()
    parts = [message(large)[at : at + 10_000] for at in range(0, len(large) + 5, 10_000)]
    block = peer.encoder.encode(peer.head(ECHO))
    peer.send(frame(HEADERS, END_HEADERS, 1, block))
    for part in parts:
        peer.send(frame(DATA, 0, 1, part))
    peer.send(frame(DATA, END_STREAM, 1))
    assert len((await peer.until(DATA)).payload) == 10
    peer.send(window_update(1, 5))
    assert len((await peer.until(DATA)).payload) == 5
    peer.send(frames.settings({INITIAL_WINDOW_SIZE: 30}))  # 20 more for open streams, too
    acknowledged = await peer.next()
    assert acknowledged is not None
    assert acknowledged.kind == SETTINGS, "it comes before what only the new settings allow"
    received = 15 + len((await peer.until(DATA)).payload)
    assert received == 35
    peer.send(window_update(1, 2**20))  # from here on the connection's window binds
    while received < 65_535:
        received += len((await peer.until(DATA)).payload)
    assert received == 65_535
    peer.send(frame(PING, 0, 0, b"12345678"))
    assert (await peer.next()) is not None
    peer.send(window_update(0, 2**20))
    body, fields = await peer.answer(1)
    assert received + len(body) == len(large) + 5
    assert fields["grpc-status"] == "0"
    await peer.close()


async def test_one_stuck_stream_does_not_hold_up_another(address: str) -> None:
    peer = await RawPeer.connect(address, {INITIAL_WINDOW_SIZE: 100})
    large = BytesValue(value=bytes(5000)).SerializeToString()
    peer.send(peer.request(1, ECHO, large) + peer.request(3, ECHO, HELLO))
    assert (await peer.answer(3))[0] == message(HELLO)
    peer.send(window_update(1, 10_000))
    assert len((await peer.answer(1))[0]) == len(large) + 5 - 100
    await peer.close()


async def test_reset_by_the_client_cancels_the_call(
    peer: RawPeer, service: Service, app: GrpcApp
) -> None:
    peer.send(peer.request(1, HANG, HELLO))
    await asyncio.wait_for(service.entered.wait(), PATIENCE)
    peer.send(frames.reset(1, frames.CANCEL))
    await asyncio.wait_for(service.cancelled.wait(), PATIENCE)
    peer.send(peer.request(3, ECHO, HELLO))
    while (answer := await peer.next()) is not None and answer.stream != 3:
        assert answer.stream == 0, "nothing is said about a stream the client reset"
    assert app.statistics() == {"unary": 0, "streams": 0}


@pytest.mark.parametrize("ahead", [0, 1, 20], ids="{} requests unread".format)
@pytest.mark.parametrize(
    "end", [frames.reset(1, frames.CANCEL), window_update(1, 0)], ids=["reset", "wrong window"]
)
async def test_a_stream_that_is_reset_is_served_no_longer(peer, service, app, end, ahead) -> None:
    block = peer.encoder.encode(peer.head("/test.Service/HangStream"))
    peer.send(frame(HEADERS, END_HEADERS, 1, block) + frame(DATA, 0, 1, message(HELLO)) * ahead)
    await peer.until(HEADERS, 1)
    peer.send(end)
    await asyncio.wait_for(service.cancelled.wait(), PATIENCE)
    peer.send(peer.request(3, ECHO, HELLO))
    said = []
    while (answer := await peer.next()).stream != 3:
        said += [answer.kind] * (answer.stream == 1)
    assert said == [RST_STREAM] * (end[3] != RST_STREAM), "a reset is never answered by a reset"
    assert app.statistics() == {"unary": 0, "streams": 0}


async def test_a_stream_reset_at_once_is_no_error(
    peer: RawPeer, app: GrpcApp, caplog: pytest.LogCaptureFixture
) -> None:
    block = peer.encoder.encode(peer.head("/test.Service/EchoStream"))
    peer.send(frame(HEADERS, END_HEADERS, 1, block) + frames.reset(1, frames.CANCEL))
    peer.send(peer.request(3, ECHO, HELLO))
    assert (await peer.answer(3))[0] == message(HELLO)
    assert app.statistics() == {"unary": 0, "streams": 0}
    assert not caplog.records


async def test_client_that_vanishes_cancels_its_calls(address: str, service: Service) -> None:
    peer = await RawPeer.connect(address)
    peer.send(peer.request(1, HANG, HELLO))
    await asyncio.wait_for(service.entered.wait(), PATIENCE)
    await peer.close()
    await asyncio.wait_for(service.cancelled.wait(), PATIENCE)


async def test_a_client_that_is_slow_to_read_is_heard_but_not_for_ever(service: Service) -> None:
    async def long(_request: BytesValue, _call: object) -> BytesValue:
        return BytesValue(value=bytes(30 << 20))

    routes = {**service.routes(), "/test.Service/Long": Unary(BytesValue, long)}
    async with running("own", GrpcApp(routes, None, limits=LIMITS)) as address:
        peer = await RawPeer.connect(address, {INITIAL_WINDOW_SIZE: 1 << 30})
        peer.send(window_update(0, 1 << 30) + peer.request(1, "/test.Service/Long", HELLO))
        await peer.until(DATA)
        await asyncio.sleep(0.05)  # the sockets are full
        for number in range(8):
            value = BytesValue(value=bytes(7000)).SerializeToString()
            peer.send(peer.request(3 + 2 * number, ECHO, value))
            await asyncio.sleep(0.01)
        assert 1 <= len(service.calls) < 8
        assert (await peer.answer(17))[0] == message(value)
        await peer.close()


async def test_ping_is_answered(peer: RawPeer) -> None:
    peer.send(frame(PING, 0, 0, b"8 bytes!"))
    answer = await peer.until(PING)
    assert (answer.flags, answer.payload) == (frames.ACK, b"8 bytes!")


async def test_the_answer_to_a_ping_leaves_with_the_next_answer(
    peer: RawPeer, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(outgoing, "PONG_SECONDS", 10 * PATIENCE)
    peer.send(frame(PING, 0, 0, b"measures") + peer.request(1, ECHO, HELLO))
    assert (await peer.answer(1))[0] == message(HELLO)
    pong = await peer.next()
    assert pong is not None
    assert (pong.kind, pong.payload) == (PING, b"measures")


async def test_only_one_ping_waits_for_its_answer(
    peer: RawPeer, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(outgoing, "PONG_SECONDS", 10 * PATIENCE)
    peer.send(frame(PING, 0, 0, b"measures") + frame(PING, 0, 0, b"anybody?"))
    assert (await peer.until(PING)).payload == b"measures"
    assert (await peer.until(PING)).payload == b"anybody?"


async def test_clients_are_asked_to_keep_their_timeouts_out_of_the_table(peer: RawPeer) -> None:
    for stream in (1, 3):
        timeout = ("grpc-timeout", f"{stream}0S")
        peer.send(peer.request(stream, ECHO, HELLO, timeout))
    await peer.until(SETTINGS)  # the server's first
    while not (asked := (await peer.until(SETTINGS)).payload):  # ours are acknowledged
        pass
    assert frames.parse_settings(asked) == {frames.HEADER_TABLE_SIZE: 0}


async def test_clients_that_trace_each_call_keep_their_table(peer: RawPeer) -> None:
    """Their heads differ anyway, and are short with it."""
    for stream in (1, 3, 5):
        more = ("grpc-timeout", f"{stream}0S"), ("traceparent", f"00-{stream}")
        peer.send(peer.request(stream, ECHO, HELLO, *more))
    peer.send(frame(PING, 0, 0, b"the end."))
    await peer.until(SETTINGS)  # the server's first
    while (said := await peer.next()) is not None and said.kind != PING:
        assert said.kind != SETTINGS or said.flags == frames.ACK
    assert said is not None


async def test_a_timeout_that_is_none(peer: RawPeer) -> None:
    peer.send(peer.request(1, ECHO, HELLO, ("grpc-timeout", "soon")))
    _, fields = await peer.answer(1)
    assert fields["grpc-status"] == "13"
    assert fields["grpc-message"] == "malformed grpc-timeout: 'soon'"


@pytest.mark.parametrize("path", [HANG, "/test.Service/HangStream"])
async def test_each_call_has_its_own_timeout(peer: RawPeer, path: str) -> None:
    """Also if nothing else is different, and no table changes."""
    for stream, timeout in ((1, "60S"), (3, "61S"), (5, "20m")):
        fields = [*peer.head(path), ("grpc-timeout", timeout)]
        block = encode([(name.encode(), value.encode()) for name, value in fields])
        peer.send(frame(HEADERS, END_HEADERS, stream, block))
        peer.send(frame(DATA, END_STREAM, stream, message(HELLO)))
    assert (await peer.answer(5))[1]["grpc-status"] == "4"


@pytest.mark.parametrize("path", [ECHO, "/test.Service/Fail", "/test.Service/EchoStream"])
@pytest.mark.parametrize("size", [0, 1024])
async def test_a_client_with_a_smaller_table_is_told_that_none_is_used(address, path, size):
    """Decoders end the connection otherwise: this one, and nghttp2's."""
    peer = await RawPeer.connect(address, {frames.HEADER_TABLE_SIZE: size})
    peer.decoder.max_allowed_table_size = size
    for stream in (1, 3):
        peer.send(peer.request(stream, path, HELLO))
        assert "grpc-status" in (await peer.answer(stream))[1]
    await peer.close()


async def test_it_is_told_that_once(address):
    """To tell it, all of a write is copied."""
    peer = await RawPeer.connect(address, {frames.HEADER_TABLE_SIZE: 0})
    blocks = []
    for stream in (1, 3):
        peer.send(peer.request(stream, ECHO, HELLO))
        blocks.append((await peer.until(HEADERS, stream)).payload)
    await peer.close()
    assert blocks[0] == b"\x20" + blocks[1]


@pytest.mark.slow
async def test_a_stream_of_grpc_is_not_cut_by_the_time_of_plain_answers(address, monkeypatch):
    monkeypatch.setattr("etcdshim.http2.stream._STALL_SECONDS", 0.01)
    peer = await RawPeer.connect(address, {INITIAL_WINDOW_SIZE: 0})
    peer.send(peer.request(1, "/test.Service/EchoStream", HELLO))
    _, fields = await peer.answer(1)
    await peer.close()
    assert fields["reset"] == "INTERNAL_ERROR"  # the overseer's, which etcd's clients resume from


async def test_the_table_gets_smaller_amid_an_answer(address):
    peer = await RawPeer.connect(address, {INITIAL_WINDOW_SIZE: 0})
    peer.send(peer.request(1, ECHO, HELLO))
    await peer.until(HEADERS)
    peer.send(frames.settings({frames.HEADER_TABLE_SIZE: 0}))
    peer.decoder.max_allowed_table_size = 0
    await peer.until(SETTINGS)
    peer.send(window_update(1, 100))
    assert await peer.answer(1) == (message(HELLO), {"grpc-status": "0"})
    await peer.close()


async def test_unknown_frames_and_settings_are_ignored(peer: RawPeer) -> None:
    peer.send(frame(0xBB, 0xFF, 7, b"what is this") + frames.settings({0xABCD: 1}))
    peer.send(peer.request(1, ECHO, HELLO))
    assert (await peer.answer(1))[0] == message(HELLO)


def _headers(peer: RawPeer, stream: int, flags: int = END_HEADERS) -> bytes:
    return frame(HEADERS, flags, stream, peer.encoder.encode(peer.head(ECHO)))


WRONG: dict[str, tuple[Callable[[RawPeer], bytes], str]] = {
    "even stream": (lambda p: _headers(p, 2), "PROTOCOL_ERROR"),
    "stream 0": (lambda p: _headers(p, 0), "PROTOCOL_ERROR"),
    "idle data": (lambda _: frame(DATA, 0, 5, b"x"), "PROTOCOL_ERROR"),
    "idle reset": (lambda _: frames.reset(5, 8), "PROTOCOL_ERROR"),
    "lone continuation": (lambda _: frame(CONTINUATION, 4, 1, b""), "PROTOCOL_ERROR"),
    "interrupted head": (
        lambda p: _headers(p, 1, 0) + frame(PING, 0, 0, bytes(8)),
        "PROTOCOL_ERROR",
    ),
    "too large a frame": (
        lambda _: frames.frame_header((2 << 20) + 1, DATA, 0, 1),
        "FRAME_SIZE_ERROR",
    ),
    "too large a head": (
        lambda _: frames.frame_header((128 << 10) + 1, HEADERS, 4, 1),
        "FRAME_SIZE_ERROR",
    ),
    "too much padded": (
        lambda _: frames.frame_header((128 << 10) + 1, DATA, PADDED, 1),
        "FRAME_SIZE_ERROR",
    ),
    "torn settings": (lambda _: frame(SETTINGS, 0, 0, bytes(5)), "FRAME_SIZE_ERROR"),
    "settings on a stream": (lambda _: frame(SETTINGS, 0, 1), "FRAME_SIZE_ERROR"),
    "short ping": (lambda _: frame(PING, 0, 0, bytes(7)), "FRAME_SIZE_ERROR"),
    "push": (lambda _: frame(frames.PUSH_PROMISE, 0, 1, bytes(4)), "PROTOCOL_ERROR"),
    "empty increment": (lambda _: window_update(0, 0), "PROTOCOL_ERROR"),
    "window overflow": (lambda _: window_update(0, 2**31 - 1), "FLOW_CONTROL_ERROR"),
    "initial window overflow": (
        lambda _: frames.settings({INITIAL_WINDOW_SIZE: 2**31}),
        "FLOW_CONTROL_ERROR",
    ),
    "frame size": (lambda _: frames.settings({frames.MAX_FRAME_SIZE: 100}), "PROTOCOL_ERROR"),
    "padding": (lambda p: _headers(p, 1) + frame(DATA, PADDED, 1, b"\x09ab"), "PROTOCOL_ERROR"),
    "damaged head": (lambda _: frame(HEADERS, 4, 1, b"\xff\xff\xff\xff\xff"), "COMPRESSION_ERROR"),
    "endless head": (
        lambda p: _headers(p, 1, 0) + frame(CONTINUATION, 0, 1, bytes(16_384)) * 9,
        "ENHANCE_YOUR_CALM",
    ),
}


@pytest.mark.parametrize("name", WRONG)
async def test_what_breaks_the_protocol_ends_the_connection(peer: RawPeer, name: str) -> None:
    make, code = WRONG[name]
    peer.send(make(peer))
    assert (await peer.goaway())[0] == code


async def test_malformed_request_costs_its_stream_only(peer: RawPeer) -> None:
    head = [*peer.head(ECHO), ("Upper-Case", "x")]
    peer.send(frame(HEADERS, END_HEADERS | END_STREAM, 1, peer.encoder.encode(head)))
    assert (await peer.answer(1))[1] == {"reset": "PROTOCOL_ERROR"}
    peer.send(peer.request(3, ECHO, HELLO))
    assert (await peer.answer(3))[0] == message(HELLO)


async def test_body_beyond_the_window_resets_the_stream(peer: RawPeer) -> None:
    block = peer.encoder.encode(peer.head("/test.Service/HangStream"))
    peer.send(frame(HEADERS, END_HEADERS, 1, block))
    for _ in range(LIMITS.max_request_bytes // 16_000 + 6):
        peer.send(frame(DATA, 0, 1, bytes(16_000)))
    assert (await peer.answer(1))[1]["reset"] == "FLOW_CONTROL_ERROR"
    peer.send(peer.request(3, ECHO, HELLO))
    assert (await peer.answer(3))[0] == message(HELLO)


async def test_unary_body_beyond_the_window_resets_the_stream(peer: RawPeer) -> None:
    """A message that announces less than it brings."""
    block = peer.encoder.encode(peer.head(ECHO))
    peer.send(frame(HEADERS, END_HEADERS, 1, block) + frame(DATA, 0, 1, message(b"")))
    for _ in range(LIMITS.max_request_bytes // 16_000 + 6):
        peer.send(frame(DATA, 0, 1, bytes(16_000)))
    assert (await peer.answer(1))[1]["reset"] == "FLOW_CONTROL_ERROR"


async def test_streams_at_once_are_bounded(app: GrpcApp, service: Service) -> None:
    async with running("own", app, streams_max=3) as address:
        peer = await RawPeer.connect(address)
        announced = frames.parse_settings((await peer.until(SETTINGS)).payload)
        assert announced[MAX_CONCURRENT_STREAMS] == 3
        for stream in (1, 3, 5, 7):
            peer.send(peer.request(stream, HANG, HELLO))
        assert (await peer.answer(7))[1] == {"reset": "REFUSED_STREAM"}
        await asyncio.wait_for(service.entered.wait(), PATIENCE)
        await peer.close()


async def test_a_client_that_never_reads_is_not_served_for_ever(peer: RawPeer) -> None:
    """Answers pile up only until the connection's send buffer is full; then nothing is read."""
    large = BytesValue(value=bytes(16_000)).SerializeToString()
    peer.send(window_update(0, 2**30))
    wanted = 2000
    for stream in range(1, 2 * wanted, 2):
        peer.send(peer.request(stream, ECHO, large))
    with pytest.raises(TimeoutError):
        await asyncio.wait_for(peer.writer.drain(), 0.3)
    seen = 0
    while seen < wanted:  # and once it reads, all are answered
        answer = await peer.until(HEADERS)
        seen += bool(answer.flags & END_STREAM)


async def test_noise_never_hurts_the_server(address: str) -> None:
    chance = random.Random(1)
    for _ in range(60):
        peer = await RawPeer.connect(address)
        good = peer.request(1, ECHO, HELLO)
        noise = bytearray(good + peer.request(3, ECHO, HELLO))
        for _ in range(chance.randint(1, 6)):
            noise[chance.randrange(len(noise))] = chance.randrange(256)
        peer.send(bytes(noise))
        peer.writer.write_eof()
        while await peer.next() is not None:
            pass
        await peer.close()
    peer = await RawPeer.connect(address)
    peer.send(peer.request(1, ECHO, HELLO))
    assert (await peer.answer(1))[0] == message(HELLO)
    await peer.close()
