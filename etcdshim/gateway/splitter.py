"""Cuts a body that goes on and on into the JSON objects it is made of. Sans-I/O."""

import re
from typing import Final

from etcdshim.gateway.mapping import BadJson

_OUTSIDE: Final = re.compile(rb'["{}\[\]]')
_INSIDE: Final = re.compile(rb'["\\]')  # a string
_BLANKS: Final = b" \t\r\n"


class Splitter:
    """Every byte is looked at once, however the objects are cut into parts."""

    def __init__(self, limit: int) -> None:
        """`limit`: bytes of the largest object."""
        self._limit = limit
        self._data = bytearray()
        self._at = 0  # looked at up to here
        self._depth = 0
        self._in_string = False

    @property
    def is_empty(self) -> bool:
        """Whether no object has begun."""
        return not self._data.strip(_BLANKS)

    def feed(self, data: bytes) -> None:
        self._data += data

    def next_object(self) -> bytes | None:
        """The next whole object, or None until more is fed. Raises BadJson."""
        if self._depth == 0:
            self._data = self._data.lstrip(_BLANKS)
            if self._data and self._data[:1] != b"{":
                found = self._data[:1].decode("latin-1")
                raise BadJson(f"invalid character {found!r} looking for beginning of value")
        while match := (_INSIDE if self._in_string else _OUTSIDE).search(self._data, self._at):
            self._at = match.end()
            if self._pass(match[0]):
                found_object = bytes(self._data[: self._at])
                del self._data[: self._at]
                self._at = 0
                return found_object
        self._at = max(self._at, len(self._data))
        if len(self._data) > self._limit:
            raise BadJson(f"an object of more than {self._limit} bytes")
        return None

    def _pass(self, mark: bytes) -> bool:
        """Take note of a character that matters; whether it ends an object."""
        if mark == b"\\":
            self._at += 1  # over what it escapes, even if that has not come yet
        elif mark == b'"':
            self._in_string = not self._in_string
        elif mark in (b"{", b"["):
            self._depth += 1
        else:
            self._depth -= 1
        return self._depth == 0
