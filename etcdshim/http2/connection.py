"""One HTTP/2 connection of a client: frames in, frames out, flow control both ways.

Unary gRPC calls, which are nearly all traffic, go straight to `Calls` once their request is whole:
no task, no queue and no event per call. Everything else is an ASGI request with a task of its own.
What the handlers of one read send is joined into one write.
"""

import asyncio
from collections.abc import Callable, Sequence
from struct import Struct
from typing import Any, Final, NamedTuple, Protocol, cast

from etcdshim.http2 import frames
from etcdshim.http2.frames import (
    ACK,
    CONTINUATION,
    DATA,
    END_HEADERS,
    END_STREAM,
    ENHANCE_YOUR_CALM,
    FLOW_CONTROL_ERROR,
    FRAME_HEADER,
    FRAME_HEADER_SIZE,
    FRAME_SIZE_DEFAULT,
    FRAME_SIZE_ERROR,
    GOAWAY,
    HEADER_TABLE_SIZE,
    HEADERS,
    INITIAL_WINDOW_SIZE,
    MAX_CONCURRENT_STREAMS,
    MAX_FRAME_SIZE,
    MAX_HEADER_LIST_SIZE,
    NO_ERROR,
    PADDED,
    PING,
    PREFACE,
    PRIORITY_FRAME,
    PROTOCOL_ERROR,
    PUSH_PROMISE,
    REFUSED_STREAM,
    RST_STREAM,
    SETTINGS,
    STREAM_CLOSED,
    WINDOW_DEFAULT,
    WINDOW_MAX,
    WINDOW_UPDATE,
    ProtocolError,
    frame,
    parse_settings,
    reset,
    unpadded,
    window_update,
)
from etcdshim.http2.head import DatedHead, Head, Heads, Malformed, scheme_of
from etcdshim.http2.hpack import LIST_SIZE_MAX
from etcdshim.http2.outgoing import Outgoing
from etcdshim.http2.receipt import Receipt
from etcdshim.http2.stream import HttpStream
from etcdshim.rpc.counts import Traffic

# The connection's receive window is topped up after this many bytes: each stream's own window
# bounds what a client may send ahead.
_WINDOW_REFILL: Final = 2**29
_BURST_CALLS_MIN: Final = 3  # of one read; fewer are begun one by one
_HEADER_BLOCK_MAX: Final = 2 * LIST_SIZE_MAX
# Announced, so that clients that heed it (Go's does not) send a large value in one frame. DATA is
# handed on as it comes: no frame is ever gathered whole for its size.
_DATA_FRAME_MAX: Final = 2 << 20
# A client that does not read must not ask for more and more. But one that reads a long answer
# slowly has leases to keep alive meanwhile.
_READ_WHILE_PAUSED_MAX: Final = 16 * 1024
_LAST_WORDS_SECONDS: Final = 0.05  # for handlers that are cancelled to end their streams
# A frame's header: the first byte of its length and the others, kind and flags as one number, and
# its stream, which is negative with the reserved bit.
_unpack_short: Final = Struct(">BHHi").unpack_from
_WHOLE_HEAD: Final = HEADERS << 8 | END_HEADERS
_WHOLE_BODY: Final = DATA << 8 | END_STREAM


class Running(Protocol):
    """A unary call that has not been answered yet."""

    def depart(self) -> None:
        """The client has left; nobody reads an answer."""

    def abandon(self) -> None:
        """The server stops: end without an answer."""


class RunningTogether(Protocol):
    """Unary calls that have not been answered yet, and are served as one."""

    def at(self, stream: int) -> Running:
        """One of them."""


class Calls(Protocol):
    """Who serves unary calls."""

    def route(self, head: Head) -> Any:
        """What `begin` needs to serve a call with this head; None if it is no unary call."""

    def begin(
        self, head: Head, body: list[bytes], connection: Connection, stream: int
    ) -> Running | None:
        """Serve a call; None if it was answered at once."""

    def is_too_large(self, head: Head, first: bytes) -> bool:
        """Whether a body that begins like this will be refused whatever follows."""


class ManyCalls(Protocol):
    """`Calls` may be this as well."""

    def begin_all(
        self, heads: list[Head], bodies: list[bytes], connection: Connection, streams: list[int]
    ) -> None:
        """Serve calls that came in one read, by `Connection.begin` or `serves`."""


class Serving(NamedTuple):
    """What all connections of a server share."""

    asgi: Any
    calls: Calls
    streams_max: int
    window: int  # bytes a client may send on a stream before anyone reads them
    closed: Callable[[Connection], None]
    traffic: Traffic = Traffic()
    # May take a new stream, and has to start it then unless it finishes it; says whether it did.
    prelude: Callable[[Head, HttpStream], bool] | None = None


class _Body:
    """A unary request whose body came in parts."""

    __slots__ = ("head", "parts", "size")

    def __init__(self, head: Head) -> None:
        self.head = head
        self.parts: list[bytes] = []
        self.size = 0


class Connection(asyncio.Protocol):
    """A client's connection. All methods belong to the event loop's thread."""

    def __init__(self, serving: Serving) -> None:
        self._serving = serving
        self.asgi = serving.asgi
        self.out = Outgoing(serving.traffic)
        self._heads = Heads()
        self._now = asyncio.get_running_loop().time
        self._requests: dict[int, Head | _Body] = {}  # unary, not whole yet
        self._running: dict[int, Running | RunningTogether] = {}  # unary, being served
        self._many = cast(ManyCalls, serving.calls) if hasattr(serving.calls, "begin_all") else None
        self._streams: dict[int, HttpStream] = {}
        self._rest = b""  # bytes of a frame that is not complete yet
        self._large: tuple[int, int, int] | None = None  # DATA: stream, flags, bytes to come
        self._expected = PREFACE  # what is left of the preface
        self._block: tuple[int, int, bytes] | None = None  # stream, flags, until END_HEADERS
        self._last_stream = 0
        self._received = 0
        self._read_while_paused = 0  # bytes, since the socket last took nothing
        self._draining = False
        self._is_done = False  # drained: all is answered, but may not have arrived yet
        self._receipt = Receipt(self.out)
        self._wants_literals = False  # the client was asked to leave the dynamic table alone
        self.common_name = ""  # of the client's certificate
        self.scheme = "http"

    # What asyncio calls.

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.out.attach(transport)
        self.common_name = transport.get_extra_info("common_name") or ""
        self.scheme = scheme_of(transport)
        wanted = {
            MAX_CONCURRENT_STREAMS: self._serving.streams_max,
            INITIAL_WINDOW_SIZE: self._serving.window,
            MAX_FRAME_SIZE: _DATA_FRAME_MAX,
            MAX_HEADER_LIST_SIZE: LIST_SIZE_MAX,
        }
        self.out.send(frames.settings(wanted) + window_update(0, WINDOW_MAX - WINDOW_DEFAULT))
        self.out.flush()

    def connection_lost(self, error: Exception | None) -> None:  # noqa: ARG002
        self.out.close(ConnectionResetError("the client has left"))
        self._receipt.give_up()
        self._requests.clear()
        for call in self._each_running():
            call.depart()
        self._running.clear()
        for stream in list(self._streams.values()):
            stream.depart()
        self._streams.clear()
        self._serving.closed(self)

    def pause_writing(self) -> None:
        self.out.paused = True
        self._read_while_paused = 0

    def resume_writing(self) -> None:
        self.out.paused = False
        if self.out.transport is not None and not self.out.closed:
            self.out.transport.resume_reading()
        self.out.pump()
        self.out.flush()

    def data_received(self, data: bytes) -> None:
        self.out.holding = True
        self._serving.traffic.received += len(data)
        try:
            if self._expected:
                data = self._read_preface(data)
            start = 0
            if self._rest:
                start = self._complete_frame(data)
            elif self._large is not None:
                start = self._more_data(data, *self._large)
            if start < len(data):
                self._rest = data[self._read(data, start) :]
        except ProtocolError as error:
            self._fail(error)
        finally:
            self.out.holding = False
        if self._received > _WINDOW_REFILL:
            self.out.send(window_update(0, self._received))
            self._received = 0
        self.out.flush()
        if self.out.paused and self.out.transport is not None:
            self._read_while_paused += len(data)
            if self._read_while_paused > _READ_WHILE_PAUSED_MAX:
                self.out.transport.pause_reading()

    # Reading.

    def _read_preface(self, data: bytes) -> bytes:
        size = min(len(data), len(self._expected))
        if data[:size] != self._expected[:size]:
            raise ProtocolError("not HTTP/2")
        self._expected = self._expected[size:]
        return data[size:]

    def _complete_frame(self, data: bytes) -> int:
        """Handle the frame that began in an earlier read; the position in `data` after it.

        Only that frame is copied, not the whole read.
        """
        rest = self._rest
        header = (rest + data[:FRAME_HEADER_SIZE])[:FRAME_HEADER_SIZE]
        missing = FRAME_HEADER_SIZE + int.from_bytes(header[:3], "big") - len(rest)
        if len(header) < FRAME_HEADER_SIZE or missing > len(data):
            whole = rest + data
            self._rest = whole[self._read(whole, 0) :]
            return len(data)
        self._rest = b""
        self._read(rest + data[:missing], 0)
        return missing

    def _more_data(self, data: bytes, stream: int, flags: int, missing: int) -> int:
        """Hand on what came of a large DATA frame; the position in `data` after it."""
        size = min(missing, len(data))
        self._large = (stream, flags, missing - size) if size < missing else None
        self._data(stream, flags if size == missing else 0, data[:size])
        return size

    def _read(self, data: bytes, position: int) -> int:
        """Handle every whole frame; the position of the first that is not whole."""
        unpack = FRAME_HEADER.unpack_from
        requests, begin = self._requests, self._serving.calls.begin
        last = len(data) - FRAME_HEADER_SIZE
        while position <= last:
            high, low, kind, flags, stream = unpack(data, position)
            start = position + FRAME_HEADER_SIZE
            end = start + (high << 8 | low)
            is_large = end - start > FRAME_SIZE_DEFAULT and _is_data_in_parts(
                kind, flags, end - start
            )
            stream &= WINDOW_MAX
            if self._block is not None and kind != CONTINUATION:
                raise ProtocolError("a header block was interrupted")
            if end > len(data):
                if not is_large:
                    break
                return start + self._more_data(data[start:], stream, flags, end - start)
            # A unary request of DATA frames without padding.
            request = requests.get(stream) if kind == DATA and flags <= END_STREAM else None
            if request is not None:
                self._received += end - start
                if flags and (type(request) is Head or type(request) is DatedHead):
                    del requests[stream]
                    running = begin(request, [data[start:end]], self, stream)
                    if running is not None:
                        self._running[stream] = running
                else:
                    self._gather(stream, request, data[start:end], ends=bool(flags))
            elif kind == HEADERS and flags == END_HEADERS:
                after = self._read_calls(data, position)
                if after > position:
                    end = after
                else:
                    self._headers(stream, flags, data[start:end])
            elif kind == DATA and not flags and stream in self._streams:
                self._received += end - start
                self._streams[stream].feed(data[start:end], ends=False, size=end - start)
            else:
                self._handle(kind, flags, stream, data[start:end])
            position = end
        return position

    def _read_calls(self, data: bytes, position: int) -> int:
        """Begin the unary calls that lie there whole, one after the other, each a head that is
        known and one short DATA frame; the position after them. Nearly all come like that."""
        known, timed, length = self._heads.get, self._heads.timed, len(data)
        heads, bodies, streams, newest = [], [], [], self._last_stream
        last = length - FRAME_HEADER_SIZE
        for _ in range(self._streams_left()):
            if position > last:
                break
            is_long, size, sort, stream = _unpack_short(data, position)
            block = position + FRAME_HEADER_SIZE
            between = block + size
            if sort != _WHOLE_HEAD or is_long or between > last:
                break
            is_long, size, sort, same = _unpack_short(data, between)
            start = between + FRAME_HEADER_SIZE
            end = start + size
            if sort != _WHOLE_BODY or is_long or same != stream or end > length:
                break
            head = known(data[block:between]) or timed(data[block:between])
            if head is None or head.route is None or stream <= newest or not stream & 1:
                break
            heads.append(head)
            bodies.append(data[start:end])
            streams.append(stream)
            newest, position = stream, end
        self._last_stream = newest
        self._received += sum(map(len, bodies))
        if len(heads) >= _BURST_CALLS_MIN and self._many is not None:
            self._many.begin_all(heads, bodies, self, streams)
            return position
        for head, body, stream in zip(heads, bodies, streams, strict=True):
            call = self._serving.calls.begin(head, [body], self, stream)
            if call is not None:
                self._running[stream] = call
        return position

    def _streams_left(self) -> int:
        """How many more the client may open."""
        if self._draining:
            return 0
        open_now = len(self._requests) + len(self._running) + len(self._streams)
        return self._serving.streams_max - open_now

    def _handle(self, kind: int, flags: int, stream: int, payload: bytes) -> None:
        """Every frame but those of a plain unary request, and plain DATA of a stream."""
        if kind == WINDOW_UPDATE:
            self._grow(stream, payload)
        elif kind == PING:
            self._ping(stream, flags, payload)
        elif kind == DATA:
            self._data(stream, flags, payload)
        elif kind == HEADERS:
            block = unpadded(payload, flags)
            if flags & END_HEADERS:
                self._headers(stream, flags, block)
            else:
                self._block = stream, flags, block
        elif kind == CONTINUATION:
            self._continue(stream, flags, payload)
        elif kind == RST_STREAM:
            self._reset(stream, payload)
        elif kind == SETTINGS:
            self._settings(stream, flags, payload)
        elif kind == PUSH_PROMISE:
            raise ProtocolError("a client cannot push")
        elif kind == GOAWAY:
            self._drain()
        elif kind == PRIORITY_FRAME and (stream == 0 or len(payload) != 5):
            raise ProtocolError("PRIORITY of a wrong shape", FRAME_SIZE_ERROR)

    def _continue(self, stream: int, flags: int, payload: bytes) -> None:
        if self._block is None or self._block[0] != stream:
            raise ProtocolError("CONTINUATION without HEADERS")
        _, first, block = self._block
        if len(block) + len(payload) > _HEADER_BLOCK_MAX:
            raise ProtocolError("header block too large", ENHANCE_YOUR_CALM)
        self._block = stream, first, block + payload
        if flags & END_HEADERS:
            self._block = None
            self._headers(stream, first, block + payload)

    def _headers(self, stream: int, flags: int, block: bytes) -> None:
        """A complete header block: a new request, or the end of one."""
        if stream <= self._last_stream or not stream & 1:
            self._trailers(stream, flags, block)
            return
        self._last_stream = stream
        head = self._heads.get(block)
        if head is None:
            try:
                head = self._heads.decode(block)
            except Malformed:
                self.out.send(reset(stream, PROTOCOL_ERROR))
                return
            if head.route is None:
                head.route = self._serving.calls.route(head)
            # A client that goes on like that would have each head decoded anew.
            if self._heads.is_crowded and not self._wants_literals:
                self._wants_literals = True
                self.out.send(frames.settings({HEADER_TABLE_SIZE: 0}))
        if self._streams_left() <= 0:
            self.out.send(reset(stream, REFUSED_STREAM))
        elif head.route is None:
            self._open(head, stream, ends=bool(flags & END_STREAM))
        elif flags & END_STREAM:
            self.begin(head, [], stream)
        else:
            self._requests[stream] = head if head.timeout is None else DatedHead(head, self._now())

    def _open(self, head: Head, stream: int, *, ends: bool) -> None:
        request = self._streams[stream] = HttpStream(self, stream, head, self._serving.window)
        prelude = self._serving.prelude
        if prelude is None or not prelude(head, request):
            request.start()
        if ends:
            request.feed(b"", ends=True)

    def _trailers(self, stream: int, flags: int, block: bytes) -> None:
        if not stream & 1:
            raise ProtocolError(f"HEADERS on stream {stream}")
        self._heads.skip(block)
        if stream not in self._requests and stream not in self._streams:
            return  # it was answered or reset meanwhile
        if not flags & END_STREAM:
            raise ProtocolError("a second header block that does not end its stream")
        self._data(stream, END_STREAM, b"")

    def _data(self, stream: int, flags: int, payload: bytes) -> None:
        self._received += len(payload)
        if stream == 0 or stream > self._last_stream:
            raise ProtocolError("DATA on an idle stream")
        body = unpadded(payload, flags & PADDED)
        ends = bool(flags & END_STREAM)
        request = self._requests.get(stream)
        if request is not None:
            self._gather(stream, request, body, ends=ends)
        elif stream in self._streams:
            self._streams[stream].feed(body, ends=ends, size=len(payload))
        elif stream in self._running:
            raise ProtocolError("DATA after the end of a stream", STREAM_CLOSED)

    def _gather(self, stream: int, request: Head | _Body, data: bytes, *, ends: bool) -> None:
        """A part of a unary request, which is kept until the request is whole."""
        if isinstance(request, Head):
            request = self._requests[stream] = _Body(request)
        if data:
            request.parts.append(data)
            request.size += len(data)
            if request.size > self._serving.window:
                self.cut(stream, FLOW_CONTROL_ERROR)
                return
        too_large = len(request.parts) == 1 and self._serving.calls.is_too_large(
            request.head, request.parts[0]
        )
        if ends or too_large:
            del self._requests[stream]
            self.begin(request.head, request.parts, stream)
        if too_large and not ends:
            self.out.send(reset(stream, NO_ERROR))

    def begin(self, head: Head, body: list[bytes], stream: int) -> None:
        """Have a unary call served."""
        running = self._serving.calls.begin(head, body, self, stream)
        if running is not None:
            self._running[stream] = running

    def serves(self, running: RunningTogether, streams: Sequence[int]) -> None:
        """The calls of these streams have begun."""
        self._running.update(dict.fromkeys(streams, running))

    def _each_running(self) -> list[Running]:
        return [_one(running, stream) for stream, running in self._running.items()]

    def _reset(self, stream: int, payload: bytes) -> None:
        if stream == 0 or stream > self._last_stream or len(payload) != 4:
            raise ProtocolError("RST_STREAM of a wrong shape")
        self._drop(stream, "the client has left")

    def _drop(self, stream: int, why: str) -> None:
        """A stream was reset, by either side: whoever serves it stops."""
        self._requests.pop(stream, None)
        running = self._running.pop(stream, None)
        if running is not None:
            _one(running, stream).depart()
        request = self._streams.get(stream)
        if request is not None:
            request.depart()
        self.ended(stream, ConnectionResetError(why))

    def _settings(self, stream: int, flags: int, payload: bytes) -> None:
        if stream != 0 or (flags & ACK and payload):
            raise ProtocolError("SETTINGS of a wrong shape", FRAME_SIZE_ERROR)
        if not flags & ACK:
            # The answer first: until it has it, the peer holds us to its former settings.
            self.out.send(frame(SETTINGS, ACK, 0))
            self.out.set_limits(parse_settings(payload))

    def _ping(self, stream: int, flags: int, payload: bytes) -> None:
        if stream != 0 or len(payload) != 8:
            raise ProtocolError("PING of a wrong shape", FRAME_SIZE_ERROR)
        if flags & ACK:
            self._receipt.answered(payload)
        else:
            self.out.answer_ping(payload)

    def _grow(self, stream: int, payload: bytes) -> None:
        increment = int.from_bytes(payload, "big") & WINDOW_MAX
        if len(payload) != 4 or (increment == 0 and stream == 0) or stream > self._last_stream:
            raise ProtocolError("WINDOW_UPDATE of a wrong shape")
        if stream == 0:
            self.out.grow(increment)
        elif increment == 0:
            self.cut(stream, PROTOCOL_ERROR)
        elif self._is_open(stream) and not self.out.grow_stream(stream, increment):
            self.cut(stream, FLOW_CONTROL_ERROR)

    # Answering.

    def answer(self, stream: int, body: bytes) -> None:
        """End a unary call with status OK; `body` is the response with its gRPC prefix."""
        self._running.pop(stream, None)
        self.out.answer(stream, body)
        if self._draining:
            self._close_if_done()

    def answer_all(self, streams: Sequence[int], bodies: Sequence[bytes]) -> None:
        """As `answer`, for each."""
        running = self._running
        for stream in streams:
            running.pop(stream, None)
        self.out.answer_all(streams, bodies)
        if self._draining:
            self._close_if_done()

    def answer_in_parts(self, stream: int, parts: list[bytes]) -> None:
        """As `answer`, for a long one."""
        self._running.pop(stream, None)
        self.out.answer_in_parts(stream, parts)
        if self._draining:
            self._close_if_done()

    def refuse(self, stream: int, fields: list[tuple[bytes, bytes]]) -> None:
        """End a unary call with a status alone."""
        self._running.pop(stream, None)
        self.out.refuse(stream, fields)
        if self._draining:
            self._close_if_done()

    def cut(self, stream: int, code: int) -> None:
        """Reset a stream."""
        self.out.send(reset(stream, code))
        self._drop(stream, "the stream was reset")

    def ended(self, stream: int, error: Exception | None = None) -> None:
        """An ASGI request is over."""
        self._streams.pop(stream, None)
        self.out.forget(stream, error)
        if self._draining:
            self._close_if_done()

    # The connection's end.

    def drain(self) -> None:
        """Tell the client to open no further streams, and serve those that it opens until it knows
        (RFC 9113, 6.8): not every client repeats a call that was refused."""
        if not self._draining:
            self.out.send(frames.goaway(WINDOW_MAX, NO_ERROR))
            self._receipt.ask(self._drain)

    def _drain(self) -> None:
        """Take no further streams, and close when those that are open have ended."""
        if self._draining or self.out.closed:
            return
        self._draining = True
        self.out.send(frames.goaway(self._last_stream, NO_ERROR))
        self._close_if_done()

    def abandon(self) -> None:
        """End everything now; what was sent already still goes out."""
        for call in self._each_running():
            call.abandon()
        for stream in list(self._streams.values()):
            stream.abandon()
        asyncio.get_running_loop().call_later(_LAST_WORDS_SECONDS, self._close)

    def _close_if_done(self) -> None:
        if self._is_done or self._requests or self._running or self._streams or not self.out.idle:
            return
        # Not at once: a closed socket answers the client's next frame with a reset, and what was
        # not read by then is lost.
        self._is_done = True
        self._receipt.ask(self._close)

    def _close(self) -> None:
        self.out.flush()
        if self.out.transport is not None:
            self.out.transport.close()

    def _fail(self, error: ProtocolError) -> None:
        self.out.send(frames.goaway(self._last_stream, error.code, str(error)))
        self._rest = b""
        self._close()

    def _is_open(self, stream: int) -> bool:
        return (
            stream in self._requests
            or stream in self._running
            or stream in self._streams
            or self.out.has_flow(stream)
        )

    def addresses(self) -> tuple[Any, Any]:
        transport = self.out.transport
        assert transport is not None
        return transport.get_extra_info("peername"), transport.get_extra_info("sockname")


def _one(running: Running | RunningTogether, stream: int) -> Running:
    # Not `isinstance`: to hold an object against a protocol takes as long as to serve a call.
    return running.at(stream) if hasattr(running, "at") else running


def _is_data_in_parts(kind: int, flags: int, size: int) -> bool:
    """Whether a large frame need not be whole to be handled. ProtocolError if it must, but is
    larger than what is kept of a client's words."""
    if kind == DATA and not flags & PADDED:
        if size <= _DATA_FRAME_MAX:
            return True
    elif size <= _HEADER_BLOCK_MAX:
        return False
    raise ProtocolError("frame larger than announced", FRAME_SIZE_ERROR)


__all__ = ["Calls", "Connection", "ManyCalls", "Running", "RunningTogether", "Serving"]
