"""A connection under TLS: to the socket's transport a protocol, to the application a transport.

The event loop's own TLS hides why a handshake failed, and has one context for a listener's whole
life. This one tells why, and is made with the context of the moment; OpenSSL does the work, on
buffers in memory. It costs as much CPU as uvloop's for large messages and a little less for small
ones, as it joins what came in one read.
"""

import asyncio
import ssl
from collections.abc import Callable, Coroutine, Iterable, Iterator
from contextlib import suppress
from typing import Any, Final, cast

from racos.listeners import other_end
from racos.tls.peer_names import common_name, mismatch
from racos.tls.reasons import TlsError, explain
from racos.tls.turnstile import Turnstile

__all__ = ["TlsStream", "Verify"]

Data = bytes | bytearray | memoryview
# Looks at a peer that OpenSSL has accepted, and its address: the reason if it is to be refused all
# the same, maybe later.
type Verify = Callable[[ssl.SSLObject, str], str | Coroutine[Any, Any, str | None] | None]

_RECORD_BYTES: Final = 16 * 1024  # the most that one record holds
# Encrypted at a time. OpenSSL's buffer for that never shrinks, and each connection has one.
_PIECE_BYTES: Final = 4 * _RECORD_BYTES
_LAST_WORDS_SECONDS: Final = 0.5  # for a refused peer to read why
_PLAIN_HTTP: Final = (
    b"HTTP/1.0 400 Bad Request\r\n\r\nClient sent an HTTP request to an HTTPS server.\n"
)


class TlsStream(asyncio.Transport, asyncio.Protocol):
    """The application hears of the connection at once; what it writes waits for the handshake.

    A handshake that fails ends the connection with TlsError, which `refused` hears first.
    `server_name` is whom a dialling end expects; None for an accepting end.
    """

    def __init__(
        self,
        context: ssl.SSLContext,
        application: asyncio.BaseProtocol,
        *,
        server_name: str | None = None,
        verify: Verify | None = None,
        refused: Callable[[str, str], None] | None = None,
        farewell: Callable[[str], bytes] | None = None,
        names_client: bool = False,
        turnstile: Turnstile | None = None,
    ) -> None:
        super().__init__()
        self._incoming, self._outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        self._is_server = server_name is None
        self._ssl = context.wrap_bio(
            self._incoming,
            self._outgoing,
            server_side=self._is_server,
            server_hostname=server_name,
        )
        self._verify = verify
        self._refused = refused  # gets the other end's address, and why
        self._farewell = farewell  # tells a peer that `verify` refuses, as TLS has no words for it
        self._names_client = names_client  # whether `common_name` is known up here
        self._early: list[Data] = []  # written before the handshake was over
        self._turnstile = turnstile  # shared by all that are accepted
        self._is_secure = False
        self._is_closing = False
        self._failure: TlsError | None = None
        self._verdict: asyncio.Task[None] | None = None  # that is still waited for
        self._socket: asyncio.Transport
        self.set_protocol(application)

    # What the application calls.

    def set_protocol(self, protocol: asyncio.BaseProtocol) -> None:
        self._application = cast("Any", protocol)
        self._is_buffered = isinstance(protocol, asyncio.BufferedProtocol)

    def get_protocol(self) -> asyncio.BaseProtocol:
        return cast("asyncio.BaseProtocol", self._application)

    def write(self, data: Data) -> None:
        if len(data) > _PIECE_BYTES or not self._is_secure:
            self.writelines((data,))
        elif data and not self._is_closing and (records := self._encrypt(data)):
            self._socket.write(records)

    def writelines(self, parts: Iterable[Data]) -> None:
        if self._is_closing:
            return
        if not self._is_secure:
            self._early += parts
            return
        encrypted = []
        for piece in _pieces(parts):
            if not (records := self._encrypt(piece)):
                return
            encrypted.append(records)
        if encrypted:
            self._socket.writelines(encrypted)

    def _encrypt(self, data: Data) -> bytes:
        """Nothing if that fails, which ends the connection."""
        try:
            sent = self._ssl.write(data)
            if sent < len(data):  # it takes one record at a time
                view = memoryview(data)
                while sent < len(view):
                    sent += self._ssl.write(view[sent:])
        except ssl.SSLError as error:
            self._fail(explain(error))
            return b""
        return self._outgoing.read()

    def close(self) -> None:
        if self._is_closing:
            return
        self._is_closing = True
        if self._is_secure:
            self._say_goodbye()
        self._socket.close()

    def abort(self) -> None:
        self._is_closing = True
        self._socket.abort()

    def is_closing(self) -> bool:
        return self._is_closing or self._socket.is_closing()

    def pause_reading(self) -> None:
        self._socket.pause_reading()

    def resume_reading(self) -> None:
        self._socket.resume_reading()

    def get_write_buffer_size(self) -> int:
        return self._socket.get_write_buffer_size()

    def get_extra_info(self, name: str, default: Any = None) -> Any:
        if name == "ssl_object":
            return self._ssl
        if name == "common_name" and self._names_client:
            return common_name(self._ssl.getpeercert() or {})
        return self._socket.get_extra_info(name, default)

    # What the socket's transport calls.

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._socket = cast("asyncio.Transport", transport)
        self._application.connection_made(self)
        if not self._is_server and not self._is_closing:
            self._shake_hands()

    def data_received(self, data: bytes) -> None:
        if self._is_closing:
            return
        self._incoming.write(data)
        if self._is_secure:
            self._read()
        elif self._turnstile is None:
            self._go_on()
        else:
            self._turnstile.enter(self._go_on)

    def eof_received(self) -> bool | None:
        if not self._is_secure:
            self._go_on()  # its last words may have come with all it had to say
        if not self._is_secure:  # nothing to tell: ports are also only tried
            self._failure = self._failure or TlsError("closed the connection during the handshake")
            return None
        return cast("bool | None", self._application.eof_received())

    def connection_lost(self, exc: Exception | None) -> None:
        self._is_closing = True
        application, failure = self._application, self._failure or exc
        # They know this stream. It would wait for a collection, with buffers as large as the
        # longest message, of which Python knows nothing.
        self._application = self._failure = self._verify = self._refused = None
        application.connection_lost(failure)

    def pause_writing(self) -> None:
        self._application.pause_writing()

    def resume_writing(self) -> None:
        self._application.resume_writing()

    def _go_on(self) -> None:
        """With what has come before the handshake was over."""
        is_waiting = self._verdict is not None and not self._is_secure
        if self._is_closing or is_waiting:
            return
        if self._is_secure or self._shake_hands():
            self._read()

    def _shake_hands(self) -> bool:
        """Go on with the handshake; whether the connection is secure now."""
        try:
            self._ssl.do_handshake()
        except ssl.SSLWantReadError:
            self._flush()
            return False
        except ssl.SSLError as error:
            if error.reason == "HTTP_REQUEST":
                self._outgoing.read()
                self._socket.write(_PLAIN_HTTP)
            self._fail(explain(error))
            return False
        self._flush()
        problem = self._judge()
        if asyncio.iscoroutine(problem):
            self._socket.pause_reading()
            self._verdict = asyncio.get_running_loop().create_task(self._wait_for(problem))
            return False
        return self._admit(problem)

    def _judge(self) -> str | Coroutine[Any, Any, str | None] | None:
        """As `Verify`. Wherever a dialling end checks who has signed, it checks the name."""
        called = self._ssl.server_hostname
        is_checked = called is not None and self._ssl.context.verify_mode != ssl.CERT_NONE
        if is_checked and (problem := mismatch(self._ssl.getpeercert() or {}, str(called))):
            return problem
        return None if self._verify is None else self._verify(self._ssl, other_end(self._socket))

    async def _wait_for(self, verdict: Coroutine[Any, Any, str | None]) -> None:
        problem = await verdict
        if not self.is_closing():
            self._socket.resume_reading()
            if self._admit(problem):
                self._read()

    def _admit(self, problem: str | None) -> bool:
        """The handshake is over; whether the peer may stay."""
        if problem is not None:
            if self._farewell is not None:
                self._ssl.write(self._farewell(problem))
            self._fail(problem)
            return False
        self._is_secure = True
        early, self._early = self._early, []
        self.writelines(early)
        return True

    def _read(self) -> None:
        """Hand over all that has come whole."""
        is_over = False
        try:
            is_over = self._read_into_buffers() if self._is_buffered else self._read_joined()
        except ssl.SSLWantReadError:
            pass  # a record that is not whole yet, or one that was not for the application
        except ssl.SSLError as error:
            self._fail(explain(error))
            return
        self._flush()
        if is_over and not self._is_closing and not self._application.eof_received():
            self.close()

    def _read_joined(self) -> bool:
        parts: list[bytes] = []
        is_over = False
        try:
            while self._incoming.pending and not is_over:
                part = self._ssl.read(_RECORD_BYTES)
                if part:
                    parts.append(part)
                else:
                    is_over = True
        finally:
            if parts:
                self._application.data_received(parts[0] if len(parts) == 1 else b"".join(parts))
        return is_over

    def _read_into_buffers(self) -> bool:
        while self._incoming.pending or self._ssl.pending():
            buffer = self._application.get_buffer(-1)
            count = self._ssl.read(len(buffer), buffer)
            if not count:
                return True
            self._application.buffer_updated(count)
            if self._is_closing:
                break
        return False

    def _flush(self) -> None:
        if self._outgoing.pending:
            self._socket.write(self._outgoing.read())

    def _say_goodbye(self) -> None:
        with suppress(ssl.SSLError):  # it wants the other end's goodbye, which nobody waits for
            self._ssl.unwrap()
        self._flush()

    def _fail(self, reason: str) -> None:
        """End the connection; the other end is told what OpenSSL has to say."""
        if self._is_closing:
            return
        self._is_closing = True
        self._failure = TlsError(reason)
        if self._refused is not None:
            self._refused(other_end(self._socket), reason)
        self._flush()
        if self._is_server and self._socket.can_write_eof():
            # Closed with words unread, the socket would be reset, and the alert might be lost.
            self._socket.write_eof()
            loop = asyncio.get_running_loop()
            loop.call_later(_LAST_WORDS_SECONDS, self._socket.abort)
        else:
            self._socket.close()


def _pieces(parts: Iterable[Data]) -> Iterator[Data]:
    """The same bytes in pieces that fill their records: a record costs both ends more than to copy
    short parts together. None is empty."""
    joined: list[Data] = []
    room = _PIECE_BYTES
    for part in parts:
        rest = part
        if len(rest) >= room:
            rest = memoryview(rest)
            while len(rest) >= room:
                yield b"".join([*joined, rest[:room]]) if joined else rest[:room]
                joined, rest, room = [], rest[room:], _PIECE_BYTES
        if rest:
            joined.append(rest)
            room -= len(rest)
    if joined:
        yield b"".join(joined)
