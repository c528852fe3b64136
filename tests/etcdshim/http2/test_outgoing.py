"""Long answers are cut into frames that the peer takes, wherever their parts end."""

import itertools
import random

import pytest

from etcdshim.http2.frames import (
    DATA,
    END_STREAM,
    FRAME_HEADER,
    INITIAL_WINDOW_SIZE,
    MAX_FRAME_SIZE,
)
from etcdshim.http2.frames import FRAME_SIZE_DEFAULT as MOST
from etcdshim.http2.outgoing import Outgoing
from etcdshim.rpc.wire import frame as framed
from tests.micro.count import CallCount


class Wire(bytearray):
    write = bytearray.extend

    def writelines(self, parts) -> None:
        self.write(b"".join(parts))


def outgoing(connection_window: int, stream_window: int) -> Outgoing:
    out = Outgoing()
    out.attach(Wire())
    out.set_limits({INITIAL_WINDOW_SIZE: stream_window})
    out.grow(connection_window - 65_535)
    return out


def sent(out: Outgoing) -> tuple[bytes, int]:
    """The bodies since the last call, and how many streams ended."""
    out.flush()
    wire, body, ended = out.transport, b"", 0
    while wire:
        high, low, kind, flags, _ = FRAME_HEADER.unpack_from(wire)
        size = high << 8 | low
        assert 0 < size <= min(MOST, len(wire) - 9)
        body += wire[9 : 9 + size] if kind == DATA else b""
        ended += flags & END_STREAM
        del wire[: 9 + size]
    return body, ended


async def test_parts_of_any_sizes() -> None:
    source = random.Random(1)
    for sizes in itertools.product((0, 1, MOST - 1, MOST, 2 * MOST + 1), repeat=3):
        out, parts = outgoing(1 << 20, 1 << 20), [source.randbytes(size) for size in sizes]
        out.answer_in_parts(1, parts)
        assert sent(out) == (b"".join(parts), 1)


@pytest.mark.parametrize(
    ("connection", "stream", "size", "ended"),
    [(140_000, 70_000, 140_000, 2), (139_999, 70_000, 139_999, 1), (140_000, 69_999, 139_998, 0)],
)
async def test_windows_are_kept_to_the_byte(connection, stream, size, ended) -> None:
    out = outgoing(connection, stream)
    for number in (1, 3):
        out.answer_in_parts(number, [bytes(70_000)])
    assert sent(out) == (bytes(size), ended)


@pytest.mark.parametrize(("connection", "stream"), [(70_000, 1 << 20), (1 << 20, 70_000)])
async def test_the_prefix_of_a_message_counts_for_frames_and_windows(connection, stream) -> None:
    out, source = outgoing(connection, stream), random.Random(1)
    assert not out.write_message(1, bytes(MOST - 4))
    messages = [b"", *[source.randbytes(MOST - 5) for _ in range(4)]]
    assert all(out.write_message(1, message) for message in messages)
    left = 70_000 - 4 * MOST - 5
    assert not out.write_message(1, bytes(left - 4))
    assert out.write_message(1, bytes(left - 5))
    assert sent(out) == (b"".join(map(framed, [*messages, bytes(left - 5)])), 0)


@pytest.mark.parametrize(("count", "size", "is_copied"), [(1000, 300, True), (20, 15_000, False)])
async def test_short_messages_are_joined_however_many_they_are(count, size, is_copied) -> None:
    out, lists = outgoing(1 << 20, 1 << 20), []
    out.transport.writelines = lambda parts: lists.append(Wire.writelines(out.transport, parts))
    for number in range(count):
        out.write_message(2 * number + 1, bytes(size))
    assert sent(out) == (framed(bytes(size)) * count, 0)
    assert is_copied == (not lists)


@pytest.mark.parametrize("frame_size", [MOST, (1 << 24) - 1])
@pytest.mark.parametrize("sizes", [[30 << 20], [1 << 20] * 4], ids=["one", "several"])
async def test_little_is_queued_for_a_slow_socket_whatever_the_windows(sizes, frame_size) -> None:
    class Slow(Wire):
        def write(self, data) -> None:
            self.extend(data)
            out.paused = True

    out = outgoing(1 << 30, 1 << 30)
    out.attach(Slow())
    out.set_limits({MAX_FRAME_SIZE: frame_size})
    for number, size in enumerate(sizes):
        out.answer_in_parts(2 * number + 1, [bytes(size)])
    out.flush()
    assert len(out.transport) < 2.1 * (1 << 20)
    out.answer(99, b"short")
    out.transport.clear()
    out.paused = False
    out.pump()
    out.flush()
    assert b"short" in out.transport


async def test_the_answer_to_a_ping_goes_before_a_long_answer() -> None:
    """Clients measure the way with it."""
    out = outgoing(1 << 20, 1 << 20)
    out.answer_ping(b"measures")
    out.answer_in_parts(1, [bytes(70_000)])
    out.flush()
    assert out.transport[9:17] == b"measures"


async def test_nothing_of_the_body_goes_to_a_socket_that_is_full() -> None:
    out = outgoing(1 << 20, 1 << 20)
    out.paused = True
    out.answer_in_parts(1, [bytes(70_000)])
    assert sent(out) == (b"", 0)
    out.paused = False
    out.pump()
    assert sent(out) == (bytes(70_000), 1)


@pytest.mark.parametrize("closed", ["the connection's window", "their own windows"])
async def test_answers_that_wait_make_no_other_cost_more(closed) -> None:
    """A client that is too busy to read has thousands of them."""

    def cost_of_last(count: int) -> int:
        is_own = closed == "their own windows"
        out, streams = outgoing(1 << 20, 0 if is_own else 1 << 20), range(3, 2 * count, 2)
        if not is_own:
            out.answer(1, bytes(1 << 20))
        for stream in streams[:-1]:
            out.answer(stream, b"answer")
        sent(out)
        with CallCount() as counted:
            out.answer(streams[-1], b"answer")
            out.grow_stream(streams[-1], 6)
            out.grow(6)
        assert sent(out) == (b"answer", 1)
        assert not out.idle
        out.set_limits({INITIAL_WINDOW_SIZE: 1 << 20})
        out.grow(1 << 20)
        assert sent(out) == (b"answer" * (len(streams) - 1), len(streams) - 1)
        assert out.idle
        return counted.functions.total()

    assert 0 < cost_of_last(500) == cost_of_last(5)


async def test_an_answer_without_a_body_ends_though_the_socket_is_full() -> None:
    out = outgoing(1 << 20, 1 << 20)
    out.paused = True
    out.answer_in_parts(1, [b""])
    assert sent(out) == (b"", 1)
    assert not out.has_flow(1)
