"""One answer of HTTP/1.1 as bytes: its head, and its body in the form that the head promises."""

import re
from collections.abc import Iterable
from http.client import responses
from typing import Final

CONTINUE: Final = b"HTTP/1.1 100 \r\n\r\n"
_LINES: Final = {
    status: b"HTTP/1.1 %d %b\r\n" % (status, reason.encode())
    for status, reason in responses.items()
}
_WITHOUT_BODY: Final = (204, 304)
# Nothing in a name or a value may end its line.
_FIELDS: Final = re.compile(rb"(?:[-!#$%&'*+.^_`|~0-9A-Za-z]+: [^\0\r\n]*\r\n)*")


class Answer:
    """Raises ValueError for what its reader would misunderstand."""

    __slots__ = ("_is_chunked", "_is_shown", "_left", "head", "is_done", "is_last")

    def __init__(
        self,
        status: int,
        headers: Iterable[tuple[bytes, bytes]],
        *,
        to_head: bool = False,
        may_chunk: bool = True,
        is_last: bool = False,
    ) -> None:
        """`headers`: names in lower case. `is_last`: of its connection."""
        self._is_shown = not to_head and status not in _WITHOUT_BODY
        self._left: int | None = None  # bytes of the body, if the head tells them
        lines = []
        for name, value in headers:
            lines.append(b"%b: %b\r\n" % (name, value))
            if name == b"content-length":
                self._left = int(value)
        is_open = self._left is None and status not in _WITHOUT_BODY
        self._is_chunked = is_open and may_chunk
        self.is_last = is_last or (is_open and not may_chunk)
        if self._is_chunked:
            lines.append(b"Transfer-Encoding: chunked\r\n")
        if self.is_last:
            lines.append(b"Connection: close\r\n")
        fields = b"".join(lines)
        if fields.count(b"\n") != len(lines) or not _FIELDS.fullmatch(fields):
            raise ValueError("a header of the answer cannot be sent")
        self.head = b"%b%b\r\n" % (_LINES.get(status) or b"HTTP/1.1 %d \r\n" % status, fields)
        self.is_done = False

    def body(self, part: bytes, *, is_all: bool) -> bytes:
        """What is to be sent for the next part."""
        if self.is_done:
            raise ValueError("the answer has ended")
        if not self._is_shown:
            part = b""
        elif self._left is not None:
            self._left -= len(part)
            if self._left < 0 or (is_all and self._left):
                raise ValueError("the answer is not as long as its head says")
        elif self._is_chunked:
            part = b"%x\r\n%b\r\n" % (len(part), part) if part else b""
            if is_all:
                part += b"0\r\n\r\n"
        self.is_done = is_all
        return part
