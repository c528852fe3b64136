"""The requests of one HTTP/1.1 connection, out of its bytes.

h11 reads them, and says what is one. That takes longer than most calls do. But a client sends the
same few heads again and again, with other lengths: these are known from then on, and their bodies
only have to be counted.
"""

import re
from enum import Enum
from typing import Final, NamedTuple
from urllib.parse import unquote_to_bytes

import h11

HEAD_BYTES_MAX: Final = 64 * 1024
_KNOWN_MAX: Final = 16  # heads
_KNOWN_BYTES_MAX: Final = 2048  # of one; a token is in it
_LENGTH: Final = re.compile(rb"\r\n[Cc]ontent-[Ll]ength: ([0-9]{1,9})\r\n")
_URL: Final = re.compile(rb"https?://(?:[^/?]*@)?([^/?]*)/?", re.IGNORECASE)  # up to its path


class BadRequest(Exception):
    """Nothing more can be read from the connection; the text says why."""

    def __init__(self, status: int, text: str) -> None:
        super().__init__(text)
        self.status = status


class Request(NamedTuple):
    """What a head says, but for the length of its body."""

    method: str
    version: str
    path: str
    raw_path: bytes
    query: bytes
    headers: tuple[tuple[bytes, bytes], ...]
    is_last: bool  # of its connection
    expects_continue: bool


class Mark(Enum):
    END = "of a request"
    CLOSED = "between two requests"


class Requests:
    """Feed it what comes, and take events: a Request, the parts of its body, and its END."""

    __slots__ = ("_bytes", "_first", "_is_closed", "_known", "_left", "_reader")

    def __init__(self) -> None:
        self._bytes = bytearray()  # not looked at yet
        self._is_closed = False
        self._known: dict[tuple[bytes, bytes], Request] = {}  # by what is around the length
        self._left: int | None = None  # bytes of the body behind a known head
        self._reader: h11.Connection | None = None  # of a request with any other head
        self._first: tuple[bytes, bytes] | None = None  # by which that head would be known

    @property
    def waiting_bytes(self) -> int:
        return len(self._bytes)

    def feed(self, data: bytes) -> None:
        """Nothing means that this was all."""
        self._bytes += data
        self._is_closed = not data

    def next_event(self) -> Request | bytes | Mark | None:
        """None if more has to come first. Raises BadRequest."""
        if self._left is not None:
            return self._next_counted(self._left)
        if self._reader is None:
            if self._bytes.startswith((b"\r", b"\n")):  # some clients end a body so (RFC 9112, 2.2)
                self._bytes = self._bytes.lstrip(b"\r\n")
            if not self._bytes:
                return Mark.CLOSED if self._is_closed else None
            if (request := self._known_head()) is not None:
                return request
            self._reader = h11.Connection(h11.SERVER, max_incomplete_event_size=HEAD_BYTES_MAX)
        try:
            return self._next_read(self._reader)
        except h11.RemoteProtocolError as error:
            error.__traceback__ = None  # a frame of h11 knows it, and others all that was received
            raise BadRequest(error.error_status_hint, str(error)) from None

    def _known_head(self) -> Request | None:
        self._first = None
        end = self._bytes.find(b"\r\n\r\n", 0, _KNOWN_BYTES_MAX) + 4
        head = bytes(self._bytes[:end])
        length = _LENGTH.search(head)
        if length is None:
            return None
        around = head[: length.start(1)], head[length.end(1) :]
        request = self._known.get(around)
        if request is not None:
            self._left = int(length[1])
            del self._bytes[:end]
        elif _is_plain(head):
            self._first = around
        return request

    def _next_counted(self, left: int) -> bytes | Mark | None:
        if not left:
            self._left = None
            return Mark.END
        if not self._bytes:
            if self._is_closed:
                raise BadRequest(
                    400, "peer closed connection without sending complete message body"
                )
            return None
        part = bytes(self._bytes[:left])
        del self._bytes[:left]
        self._left = left - len(part)
        return part

    def _next_read(self, reader: h11.Connection) -> Request | bytes | Mark | None:
        if self._bytes:
            reader.receive_data(bytes(self._bytes))
            self._bytes.clear()
        if self._is_closed:
            reader.receive_data(b"")
        event = reader.next_event()
        if isinstance(event, h11.Request):
            request = _request(event, reader.they_are_waiting_for_100_continue)
            if self._first is not None:
                if len(self._known) == _KNOWN_MAX:
                    self._known.clear()
                self._known[self._first] = request
            return request
        if isinstance(event, h11.Data):
            return bytes(event.data)
        if isinstance(event, h11.EndOfMessage):
            self._bytes += reader.trailing_data[0]
            self._reader = None
            return Mark.END
        return None


def _is_plain(head: bytes) -> bool:
    """Whether h11 takes just these bytes for the head, and one number for the body's length."""
    small = head.lower()
    return (
        head.count(b"\n") == head.count(b"\r\n")
        and small.count(b"content-length") == 1
        and b"transfer-encoding" not in small
    )


def _request(read: h11.Request, expects_continue: bool) -> Request:
    target = read.target
    headers = [each for each in read.headers if each[0] != b"content-length"]
    if url := _URL.match(target):  # as to a proxy; then its host counts (RFC 9112, 3.2.2)
        target = b"/" + target[url.end() :]
        headers = [(b"host", url[1]), *[each for each in headers if each[0] != b"host"]]
    raw_path, _, query = target.partition(b"?")
    options = b",".join([value for name, value in read.headers if name == b"connection"])
    return Request(
        method=read.method.decode("ascii"),
        version=read.http_version.decode("ascii"),
        path=unquote_to_bytes(raw_path).decode("utf-8", "surrogateescape"),
        raw_path=raw_path,
        query=query,
        headers=tuple(headers),
        is_last=read.http_version < b"1.1"
        or b"close" in map(bytes.strip, options.lower().split(b",")),
        expects_continue=expects_continue,
    )
