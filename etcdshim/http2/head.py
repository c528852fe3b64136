"""The head of a request: decoded and checked once, however often a client repeats its bytes."""

from asyncio import BaseTransport
from functools import lru_cache
from typing import Any, Final
from urllib.parse import unquote_to_bytes

from etcdshim.http2.frames import ProtocolError
from etcdshim.http2.hpack import Decoder, Field, read_string

_BLOCKS_MAX: Final = 256  # blocks remembered between two changes of the dynamic table
_SHORT_BYTES_MAX: Final = 1024  # of blocks that are remembered with their timeouts
_TIMEOUT: Final = b"grpc-timeout"
# How that field begins if it enters no table: with a Huffman string, as Go's clients write it, or
# with a plain one.
_TIMEOUT_STARTS: Final = (
    b"\x00\x89\x9a\xca\xc8\xb2\x4d\x49\x4f\x6a\x7f",
    b"\x00\x0cgrpc-timeout",
)
_NEEDED: Final = frozenset((b":method", b":scheme", b":path"))
_new: Final = object.__new__  # without the checks of `Head`
_PSEUDO: Final = _NEEDED | {b":authority"}
# Fields that speak of one HTTP/1.1 connection (RFC 9113 8.2.2).
_FORBIDDEN: Final = frozenset(
    (b"connection", b"proxy-connection", b"keep-alive", b"transfer-encoding", b"upgrade")
)


class Malformed(Exception):
    """A request that HTTP/2 forbids: its stream is reset, the connection goes on."""


class Head:
    """Method, path and fields of a request. `route`: whatever the server makes of it, once.

    `headers` is without the call's timeout, which differs from call to call.
    """

    __slots__ = ("_pseudo", "fields", "headers", "method", "path", "route", "timeout")

    since = 0.0  # the loop's time from which the timeout counts; 0: from now

    def __init__(self, fields: list[Field]) -> None:
        """Raises Malformed."""
        pseudo, repeats = _check_names(tuple([name for name, _ in fields]))
        self._pseudo = dict(fields[:pseudo])
        self.method = self._pseudo[b":method"]
        self.path = self._pseudo[b":path"]
        if not self.method.isascii() or not self._pseudo[b":scheme"].isascii():
            raise Malformed("a method or scheme that is not ASCII")
        self.fields = fields[pseudo:]
        # The first of repeated fields counts.
        self.headers: dict[bytes, bytes] = dict(reversed(self.fields) if repeats else self.fields)
        te = self.headers.get(b"te")
        if te is not None and (te != b"trailers" or repeats):
            _check_te(self.fields)
        self.timeout = self.headers.pop(_TIMEOUT, None)
        self.route: Any = None

    def take_over(self, known: Head) -> None:
        """The rest of a head that differs from this one in its timeout alone."""
        assert self.timeout is not None
        self._pseudo, self.method, self.path = known._pseudo, known.method, known.path
        self.fields = [(_TIMEOUT, self.timeout) if f[0] == _TIMEOUT else f for f in known.fields]

    def scope(self, client: Any, server: Any, scheme: str = "http") -> dict[str, Any]:
        """The ASGI scope of a request with this head. `scheme` is the connection's: what clients
        say of it proves nothing."""
        fields = list(self.fields)
        authority = self._pseudo.get(b":authority")
        if authority is not None and b"host" not in self.headers:
            fields.insert(0, (b"host", authority))
        raw_path, _, query = self.path.partition(b"?")
        return {
            "type": "http",
            "asgi": {"version": "3.0", "spec_version": "2.4"},
            "http_version": "2",
            "method": self.method.decode("ascii"),
            "scheme": scheme,
            "path": unquote_to_bytes(raw_path).decode("utf-8", "surrogateescape"),
            "raw_path": raw_path,
            "query_string": query,
            "root_path": "",
            "headers": fields,
            "client": client,
            "server": server,
            "extensions": {"http.response.trailers": {}},
        }


class DatedHead(Head):
    """Of a unary call whose body is still to come: its client's time runs meanwhile."""

    __slots__ = ("since",)

    def __init__(self, head: Head, since: float) -> None:
        self.headers, self.route, self.timeout = head.headers, head.route, head.timeout
        self.since = since


def scheme_of(transport: BaseTransport) -> str:
    return "http" if transport.get_extra_info("ssl_object") is None else "https"


class Heads:
    """The heads of one connection's requests.

    They are known again with another timeout, unless that enters the dynamic table.
    """

    def __init__(self) -> None:
        self._decoder = Decoder()
        self._known: dict[bytes, Head] = {}
        # By what stands before and after the timeout in their blocks; None if that came only once.
        self._timed: dict[tuple[bytes, bytes], Head | None] = {}
        # Whether timeouts enter the dynamic table while nothing else differs from call to call, and
        # the other fields of the last call whose timeout did.
        self.is_crowded = False
        self._crowding: dict[bytes, bytes] | None = None
        # Hot path: a hit costs one dict lookup and no Python frame.
        self.get = self._known.get

    def decode(self, block: bytes) -> Head:
        """The head a block means. Raises Malformed, or ProtocolError for a damaged block."""
        head = self.timed(block)
        if head is not None:
            return head
        parts = _cut_timeout(block)
        fields = self._decoder.decode(block)
        changed = self._decoder.changed
        if changed or len(self._known) + len(self._timed) >= _BLOCKS_MAX:
            self._forget()
        head = Head(fields)
        if changed:
            if parts is None and head.timeout is not None:
                self.is_crowded |= head.headers == self._crowding
                self._crowding = head.headers
        elif parts is None:
            self._known[block] = head
        else:
            before, _, after = parts
            if (before, after) not in self._timed:
                self._timed[before, after] = None
            elif self._timed[before, after] is None and self._are_fields(before):
                self._timed[before, after] = head
        return head

    def timed(self, block: bytes) -> Head | None:
        """A head that is known but for its timeout. Nothing changes by that."""
        if not self._timed:
            return None
        parts = _cut_short(block) if len(block) <= _SHORT_BYTES_MAX else _cut_timeout(block)
        if parts is None:
            return None
        before, timeout, after = parts
        known = self._timed.get((before, after))
        if known is None:
            return None
        head = _new(Head)
        head.headers, head.route, head.timeout = known.headers, known.route, timeout
        if known.route is None:  # no unary call: all of it will be wanted
            head.take_over(known)
        return head

    def skip(self, block: bytes) -> None:
        """Take note of a block whose fields nobody wants. Raises ProtocolError."""
        self._decoder.decode(block)
        if self._decoder.changed:
            self._forget()

    def _forget(self) -> None:
        self._known.clear()
        self._timed.clear()

    def _are_fields(self, part: bytes) -> bool:
        """Whether whole fields end there: then what seemed to follow them does, and is not part of
        another field's value."""
        try:
            self._decoder.decode(part)
        except ProtocolError:
            return False
        return True


def _cut_timeout(block: bytes) -> tuple[bytes, bytes, bytes] | None:
    """What a block has before its timeout, that, and what is behind; None if none is seen."""
    for start in _TIMEOUT_STARTS:
        at = block.find(start)
        if at >= 0:
            try:
                timeout, end = read_string(block, at + len(start))
            except IndexError:
                return None
            return block[:at], timeout, block[end:]
    return None


# A program gives its calls the same time, less the few microseconds until they are sent.
_cut_short: Final = lru_cache(1024)(_cut_timeout)


@lru_cache(1024)
def _check_names(names: tuple[bytes, ...]) -> tuple[int, bool]:
    """How many of a request's fields are pseudo-fields, and whether others repeat a name.

    Raises Malformed for names that RFC 9113 8.2 and 8.3 do not allow there. Remembered, as clients
    send the same names with nearly every call, whatever the values.
    """
    pseudo = 0
    for place, name in enumerate(names):
        if name[:1] == b":":
            if pseudo < place or name in names[:place] or name not in _PSEUDO:
                raise Malformed(f"pseudo-field {name!r} out of place")
            pseudo += 1
        elif name in _FORBIDDEN:
            raise Malformed(f"field {name!r} belongs to HTTP/1.1")
        elif not name or name.lower() != name:
            raise Malformed(f"field name {name!r}")
    if not _NEEDED.issubset(names):
        raise Malformed("a request without method, path or scheme")
    return pseudo, len(set(names)) < len(names)


def _check_te(fields: list[Field]) -> None:
    for field in fields:
        if field[0] == b"te" and field[1] != b"trailers":
            raise Malformed("field b'te' belongs to HTTP/1.1")


__all__ = ["Head", "Heads", "Malformed", "ProtocolError"]
