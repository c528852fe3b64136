"""What a connection sends: answers and other frames, as far as the peer's windows let them.

All that the handlers of one read, or of one turn of the loop, send is joined into one write.
"""

import asyncio
import struct
from collections.abc import Sequence
from itertools import islice
from typing import Final, cast

from etcdshim.http2.flow import Flow
from etcdshim.http2.frames import (
    ACK,
    DATA,
    END_HEADERS,
    END_STREAM,
    FLOW_CONTROL_ERROR,
    FRAME_SIZE_DEFAULT,
    FRAME_SIZE_MAX,
    HEADER_TABLE_SIZE,
    HEADERS,
    INITIAL_WINDOW_SIZE,
    MAX_FRAME_SIZE,
    PING,
    WINDOW_DEFAULT,
    WINDOW_MAX,
    ProtocolError,
    frame,
    frame_header,
    with_first_block_behind,
)
from etcdshim.http2.hpack import NO_TABLE, encode
from etcdshim.rpc.counts import Traffic
from etcdshim.rpc.wire import PREFIX_BYTES

_CONTENT_TYPE: Final = (b"content-type", b"application/grpc")
_START: Final = encode([(b":status", b"200"), _CONTENT_TYPE])
_SUCCESS: Final = encode([(b"grpc-status", b"0")])
# The first five bytes of both blocks' frames: length, kind and flags; the stream follows.
_START_HEAD: Final = frame_header(len(_START), HEADERS, END_HEADERS, 0)[:5]
_SUCCESS_HEAD: Final = frame_header(len(_SUCCESS), HEADERS, END_HEADERS | END_STREAM, 0)[:5]
# Such a frame, and before the answer its DATA frame's head.
_pack_start: Final = struct.Struct(f">5sL{len(_START)}sHBBBL").pack
_pack_success: Final = struct.Struct(f">5sL{len(_SUCCESS)}s").pack
# A DATA frame's head, and that of the gRPC message which is all of it.
_pack_message_head: Final = struct.Struct(">HB2xLxL").pack
_PONG_HEAD: Final = frame_header(8, PING, ACK, 0)
# How long the answer to a PING may wait for company. Clients that ask whether the server is there
# give it seconds.
PONG_SECONDS: Final = 0.1
_JOIN_BYTES_MAX: Final = 64 * 1024  # larger writes are handed over in parts, without a copy
_JOIN_PART_BYTES_MAX: Final = 2048  # unless these are as short on average: a copy costs less
# Of long answers, no more than this is queued before the socket is asked whether it takes more: on
# a slow network whatever comes later, such as the answer to a keep-alive, waits behind it.
_AHEAD_BYTES_MAX: Final = 512 * 1024
_WHOLE_BYTES_MAX: Final = 2 << 20  # but an answer up to this size is queued whole
UNSENT_BYTES: Final = 16 << 20  # of unary answers; with so much there is no room for a long one
_UNSENT_COUNTED: Final = UNSENT_BYTES // 4  # of one: shorter ones do not wait for a very long one


class Outgoing:
    """Frames on their way out, the connection's window, and the streams' windows that matter."""

    __slots__ = (
        "__weakref__",
        "_ahead",
        "_blocked",
        "_flows",
        "_flushing",
        "_frame_size",
        "_loop",
        "_out",
        "_owes_table_size",
        "_pong",
        "_pong_timed",
        "_room_waiters",
        "_stream_window",
        "_traffic",
        "_unsent_bytes",
        "_window",
        "closed",
        "holding",
        "paused",
        "transport",
    )

    def __init__(self, traffic: Traffic | None = None) -> None:
        self._traffic = traffic or Traffic()
        self.transport: asyncio.Transport | None = None
        self.closed = False
        self.holding = False  # whoever set it will flush
        self.paused = False  # the socket takes nothing now
        self._loop = asyncio.get_running_loop()
        self._out: list[bytes | memoryview] = []
        self._ahead = 0  # bytes of long answers in it
        self._flushing = False
        self._pong = b""  # the answer to a PING that waits for the next write
        self._pong_timed = False  # a timer will see to it
        self._flows: dict[int, Flow] = {}  # streams whose window is not the initial one
        self._blocked: dict[int, Flow] = {}  # they wait for the connection, not their own window
        self._unsent_bytes = 0
        self._room_waiters: dict[asyncio.Future[None], None] = {}
        self._window = WINDOW_DEFAULT
        self._stream_window = WINDOW_DEFAULT
        self._frame_size = FRAME_SIZE_DEFAULT
        self._owes_table_size = False

    def send(self, data: bytes) -> None:
        """Queue whole frames that need no window."""
        if not self.closed:
            self._out.append(data)
            self._flush_soon()

    def answer_ping(self, payload: bytes) -> None:
        """Answer a PING with what is sent next, or after a moment.

        gRPC's clients in Go and Java send one after nearly every answer, to measure bandwidth: with
        a write for each, there would be twice as many for both sides to see to.
        """
        pong = _PONG_HEAD + payload
        if self._pong:  # one may wait: else a client could have any number of them kept
            self._pong, pong = b"", self._pong + pong
            self.send(pong)
            return
        self._pong = pong
        if not self._pong_timed:
            self._pong_timed = True
            self._loop.call_later(PONG_SECONDS, self._pong_is_due)

    def _pong_is_due(self) -> None:
        self._pong_timed = False
        if self._pong:
            pong, self._pong = self._pong, b""
            self.send(pong)

    def answer(self, stream: int, body: bytes) -> None:
        """End a unary call with status OK; `body` is the response with its gRPC prefix."""
        size = len(body)
        if (
            size <= self._frame_size
            and size <= self._window
            and size <= self._stream_window
            and stream not in self._flows
            and not self.paused
        ):
            self._window -= size
            self._out += (
                _pack_start(_START_HEAD, stream, _START, size >> 8, size & 0xFF, DATA, 0, stream),
                body,
                _pack_success(_SUCCESS_HEAD, stream, _SUCCESS),
            )
            if not self._flushing:
                self._flush_soon()
            return
        self.answer_in_parts(stream, [body])

    def answer_all(self, streams: Sequence[int], bodies: Sequence[bytes]) -> None:
        """As `answer`, for each."""
        sizes = list(map(len, bodies))
        if (
            max(sizes) > min(self._frame_size, self._stream_window)
            or sum(sizes) > self._window
            or not self._flows.keys().isdisjoint(streams)
            or self.paused
        ):
            for stream, body in zip(streams, bodies, strict=True):
                self.answer(stream, body)
            return
        self._window -= sum(sizes)
        out = self._out
        for stream, body, size in zip(streams, bodies, sizes, strict=True):
            out += (
                _pack_start(_START_HEAD, stream, _START, size >> 8, size & 0xFF, DATA, 0, stream),
                body,
                _pack_success(_SUCCESS_HEAD, stream, _SUCCESS),
            )
        self._flush_soon()

    def answer_in_parts(self, stream: int, parts: list[bytes]) -> None:
        """As `answer`, for a long one."""
        self._out.append(frame(HEADERS, END_HEADERS, stream, _START))
        end = _pack_success(_SUCCESS_HEAD, stream, _SUCCESS)
        size = sum(map(len, parts))
        room = min(self._window, self._stream_window, _WHOLE_BYTES_MAX)
        if size <= room and stream not in self._flows and not (self.paused or self.closed):
            self._window -= size
            self._add_frames(stream, parts, size)
            self.send(end)
            self._ahead += size
            self._flush_if_far_ahead()
            return
        flow = self.flow(stream)
        for part in parts:
            flow.add(part)
        flow.last = end
        flow.counted = min(size, _UNSENT_COUNTED)
        self._unsent_bytes += flow.counted
        self.push(stream, flow)

    def _flush_if_far_ahead(self) -> None:
        """A socket that does not take it all sets `paused`."""
        if self._ahead >= _AHEAD_BYTES_MAX:
            self.flush()

    def _add_frames(self, stream: int, parts: list[bytes], size: int) -> None:
        """As few as hold these `size` bytes. The first takes what is odd, so that all others have
        the same head."""
        out, most = self._out, self._frame_size
        room = size % most
        if room:
            out.append(frame_header(room, DATA, 0, stream))
        head = frame_header(most, DATA, 0, stream)
        for part in parts:
            view = memoryview(part)
            if room:
                out.append(view[:room])
            for at in range(room, len(part), most):
                out += (head, view[at : at + most])
            room = (room - len(part)) % most

    def write_message(self, stream: int, message: bytes) -> bool:
        """Send a message of a gRPC stream, if it can leave at once and whole; whether it did."""
        flow, length = self._flows.get(stream) or self.flow(stream), len(message)
        size = PREFIX_BYTES + length
        if flow.parts or size > flow.window or size > self._window or size > self._frame_size:
            return False
        if self.paused or self.closed:
            return False
        self._window -= size
        flow.window -= size
        self._out += (_pack_message_head(size >> 8, size & 0xFF, stream, length), message)
        if not self._flushing:
            self._flush_soon()
        return True

    def refuse(self, stream: int, fields: list[tuple[bytes, bytes]]) -> None:
        """End a unary call with headers alone, behind those every answer has."""
        block = encode([(b":status", b"200"), _CONTENT_TYPE, *fields])
        self.send(frame(HEADERS, END_HEADERS | END_STREAM, stream, block))
        self.forget(stream)

    def flow(self, stream: int) -> Flow:
        """The stream's flow, made on first use."""
        flow = self._flows.get(stream)
        if flow is None:
            flow = self._flows[stream] = Flow(self._stream_window)
        return flow

    def has_flow(self, stream: int) -> bool:
        return stream in self._flows

    def push(self, stream: int, flow: Flow) -> None:
        """Send what a flow has, as far as the windows go; the rest when they open."""
        if self.closed:
            flow.wake(ConnectionResetError("the client has left"))
            return
        if flow.parts:
            self._blocked[stream] = flow
            self.pump()
        else:
            self._finish(stream, flow)
        self._flush_soon()

    def forget(self, stream: int, error: Exception | None = None) -> None:
        """The stream is over: what it has not sent yet is dropped."""
        self._blocked.pop(stream, None)
        flow = self._flows.pop(stream, None)
        if flow is not None:
            flow.wake(error)
            self._unsent_bytes -= flow.counted
            if flow.counted and self.has_room:
                for waiter in self._room_waiters:
                    if not waiter.done():
                        waiter.set_result(None)

    @property
    def has_room(self) -> bool:
        """Whether the client has taken most of the answers that are whole. Open streams do not
        count: each has a bound of its own, and a client may well leave one unread."""
        return self.closed or self._unsent_bytes < UNSENT_BYTES

    async def room(self) -> None:
        """Until it `has_room`, or is closed. The call's deadline is the only one: it waits for
        nobody but its own client."""
        if not self.has_room:
            waiter = self._loop.create_future()
            self._room_waiters[waiter] = None
            try:
                await waiter
            finally:
                del self._room_waiters[waiter]

    @property
    def idle(self) -> bool:
        """Whether no stream waits for a window."""
        return not any(flow.parts for flow in self._flows.values())

    # What the peer allows.

    def set_limits(self, values: dict[int, int]) -> None:
        """The peer's SETTINGS. Raises ProtocolError."""
        frame_size = values.get(MAX_FRAME_SIZE, self._frame_size)
        if not FRAME_SIZE_DEFAULT <= frame_size <= FRAME_SIZE_MAX:
            raise ProtocolError(f"MAX_FRAME_SIZE of {frame_size}")
        window = values.get(INITIAL_WINDOW_SIZE, self._stream_window)
        if window > WINDOW_MAX:
            raise ProtocolError(f"INITIAL_WINDOW_SIZE of {window}", FLOW_CONTROL_ERROR)
        self._frame_size = min(frame_size, _WHOLE_BYTES_MAX)
        self._owes_table_size |= HEADER_TABLE_SIZE in values
        for stream, flow in self._flows.items():
            flow.window += window - self._stream_window
            if flow.parts:
                self._blocked[stream] = flow
        self._stream_window = window
        self.pump()

    def grow(self, increment: int) -> None:
        """The connection's window opens. Raises ProtocolError."""
        self._window += increment
        if self._window > WINDOW_MAX:
            raise ProtocolError("window too large", FLOW_CONTROL_ERROR)
        self.pump()

    def grow_stream(self, stream: int, increment: int) -> bool:
        """A stream's window opens; False if it became too large."""
        flow = self.flow(stream)
        flow.window += increment
        if flow.window > WINDOW_MAX:
            return False
        if flow.parts:
            self._blocked[stream] = flow
            self.pump()
        return True

    def pump(self) -> None:
        """Send one frame of each waiting flow in turn, as long as anything may go."""
        while self._blocked and self._window > 0 and not self.paused:
            for stream in list(islice(self._blocked, self._window)):  # each takes a byte at least
                self._send_part(stream, self._blocked[stream])
                if self._window <= 0:
                    break
            self._flush_if_far_ahead()

    def _send_part(self, stream: int, flow: Flow) -> None:
        size = min(self._window, flow.window, self._frame_size)
        if size <= 0:
            del self._blocked[stream]  # until its own window opens
            return
        data = flow.take(size)
        self._window -= len(data)
        flow.window -= len(data)
        self._out += (frame_header(len(data), DATA, 0, stream), data)
        self._ahead += len(data)
        if not flow.parts:
            del self._blocked[stream]
            self._finish(stream, flow)

    def _finish(self, stream: int, flow: Flow) -> None:
        """All its parts are queued."""
        if flow.last:
            self._out.append(flow.last)
            self.forget(stream)
        flow.wake()

    # Writing.

    def flush(self) -> None:
        """Write what is queued."""
        self._flushing = False
        out = self._out
        if not out or self.transport is None or self.closed:
            return
        self._out = []
        if self._owes_table_size:
            out = self._with_table_size(out)
        if self._pong:
            # Behind long answers it would make the way seem longer, and the client would ask for
            # more of them at a time. Behind short ones it spares the next PING.
            out.insert(0 if self._ahead else len(out), self._pong)
            self._pong = b""
        self._ahead = 0
        size = sum(map(len, out))
        self._traffic.sent += size
        if size <= _JOIN_BYTES_MAX or size <= _JOIN_PART_BYTES_MAX * len(out):
            self.transport.write(b"".join(out))
        else:
            self.transport.writelines(out)

    def _with_table_size(self, out: list[bytes | memoryview]) -> list[bytes | memoryview]:
        """No answer uses HPACK's table, but a peer that limits it has to be told so by the next
        header block (RFC 7541, 4.2). That is seen to here, as blocks are made long before."""
        told = with_first_block_behind(NO_TABLE, b"".join(out))
        self._owes_table_size = told is None
        return out if told is None else [told]

    def close(self, error: Exception) -> None:
        """The connection is lost: whoever waits for a window is told."""
        self.closed = True
        self._out.clear()
        for stream in list(self._flows):
            self.forget(stream, error)

    def attach(self, transport: asyncio.BaseTransport) -> None:
        # A cast, because uvloop's transport does not derive from asyncio.Transport.
        self.transport = cast("asyncio.Transport", transport)

    def _flush_soon(self) -> None:
        if not self._flushing and not self.holding:
            self._flushing = True
            self._loop.call_soon(self.flush)
