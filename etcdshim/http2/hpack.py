"""Header compression (RFC 7541): decoding of requests, encoding of responses.

A decoder of our own because of its cost: calls of one client repeat their header block byte for
byte, and a block that leaves the dynamic table alone means the same until the table changes. So
`Decoder.changed` tells the caller how long it may keep what it made of a block. The Huffman code
and the static table are those of the `hpack` library.
"""

from typing import Final

from hpack.huffman_table import (
    HUFFMAN_COMPLETE,
    HUFFMAN_EMIT_SYMBOL,
    HUFFMAN_FAIL,
    HUFFMAN_TABLE,
)
from hpack.table import HeaderTable

from etcdshim.http2.frames import COMPRESSION_ERROR, ENHANCE_YOUR_CALM, ProtocolError

Field = tuple[bytes, bytes]

TABLE_SIZE: Final = 4096  # bytes of the dynamic table; the protocol's default, never changed
LIST_SIZE_MAX: Final = 64 * 1024  # bytes of a decoded header list, as RFC 9113 6.5.2 counts them
NO_TABLE: Final = b"\x20"  # before a block: its encoder's dynamic table has a size of 0
_ENTRY_OVERHEAD: Final = 32  # bytes an entry counts for beside its name and value (RFC 7541 4.1)
_STATIC: Final[tuple[Field, ...]] = tuple((n, v) for n, v in HeaderTable.STATIC_TABLE)
_DYNAMIC: Final = len(_STATIC) + 1  # the index where the dynamic table begins
_NOTHING: Final = (b"", b"")
# So few fields, each in the table or from so small a block, cannot be a list that is too large.
_FEW_FIELDS: Final = 12
_SMALL_BLOCK: Final = 2048
_INTEGER_MAX: Final = 2**28  # no length or index a block could mean is as large


class Decoder:
    """Decodes the header blocks of one connection, in the order in which they came."""

    __slots__ = ("_limit", "_size", "_table", "changed")

    def __init__(self) -> None:
        # By index: nothing at 0, the static table, and the dynamic one, newest first.
        self._table: list[Field] = [_NOTHING, *_STATIC]
        self._size = 0  # of the dynamic table
        self._limit = TABLE_SIZE
        self.changed = False  # whether the last block changed the dynamic table

    def decode(self, block: bytes) -> list[Field]:
        """The fields of a complete block. ProtocolError if it is damaged or too large; then the
        connection is lost, as nobody knows what the next block means."""
        try:
            return self._decode(block)
        except IndexError as error:
            raise ProtocolError(f"damaged header block: {error}", COMPRESSION_ERROR) from error

    def _decode(self, block: bytes) -> list[Field]:
        fields: list[Field] = []
        table = self._table
        self.changed = False
        at = 0
        end = len(block)
        while at < end:
            first = block[at]
            if 0x80 < first < 0xFF:  # an indexed field whose index is in the same byte: nearly all
                fields.append(table[first & 0x7F])
                at += 1
            elif first & 0x80:
                index, at = _integer(block, at, 0x7F)
                fields.append(self._entry(index))
            elif 0x40 < first < 0x7F and block[at + 1] & 0x7F < 0x7F:
                # A value that the table has not, of a name that it has: short lengths, no calls.
                coded = block[at + 1]
                at += 2 + (coded & 0x7F)
                value = block[at - (coded & 0x7F) : at]
                if at > end:
                    raise IndexError("string beyond the end of its block")
                field = table[first & 0x3F][0], _plain(value) if coded & 0x80 else value
                self._enter(field)
                fields.append(field)
            elif first & 0x40:  # a literal that enters the table
                field, at = self._literal(block, at, 0x3F)
                self._enter(field)
                fields.append(field)
            elif first & 0x20:  # a new size of the table
                limit, at = _integer(block, at, 0x1F)
                self._resize(limit, begins=not fields)
            else:  # a literal that does not
                field, at = self._literal(block, at, 0x0F)
                fields.append(field)
        if len(fields) > _FEW_FIELDS or end > _SMALL_BLOCK:
            _check_size(fields)
        return fields

    def _entry(self, index: int) -> Field:
        if index == 0:
            raise IndexError("index 0")
        return self._table[index]

    def _literal(self, block: bytes, at: int, mask: int) -> tuple[Field, int]:
        index, at = _integer(block, at, mask)
        if index:
            name = self._entry(index)[0]
        else:
            name, at = read_string(block, at)
        value, at = read_string(block, at)
        return (name, value), at

    def _enter(self, field: Field) -> None:
        self.changed = True
        self._table.insert(_DYNAMIC, field)
        self._size += len(field[0]) + len(field[1]) + _ENTRY_OVERHEAD
        if self._size > self._limit:
            self._evict()

    def _resize(self, limit: int, *, begins: bool) -> None:
        if not begins or limit > TABLE_SIZE:
            raise IndexError(f"table size {limit} out of place or range")
        self.changed = True
        self._limit = limit
        self._evict()

    def _evict(self) -> None:
        while self._size > self._limit:
            name, value = self._table.pop()
            self._size -= len(name) + len(value) + _ENTRY_OVERHEAD


def _check_size(fields: list[Field]) -> None:
    size = sum([len(name) + len(value) + _ENTRY_OVERHEAD for name, value in fields])
    if size > LIST_SIZE_MAX:
        raise ProtocolError(f"header list of more than {LIST_SIZE_MAX} bytes", ENHANCE_YOUR_CALM)


def _integer(block: bytes, at: int, mask: int) -> tuple[int, int]:
    """An integer whose first byte shares its bits outside `mask`; and the place after it."""
    value = block[at] & mask
    at += 1
    if value < mask:
        return value, at
    shift = 0
    while True:
        byte = block[at]
        at += 1
        value += (byte & 0x7F) << shift
        shift += 7
        if value > _INTEGER_MAX or shift > 35:
            raise IndexError("integer too large")
        if not byte & 0x80:
            return value, at


def read_string(block: bytes, at: int) -> tuple[bytes, int]:
    """A string, Huffman-coded or plain, and the place after it. IndexError if it is damaged."""
    is_coded = block[at] & 0x80
    length, at = _integer(block, at, 0x7F)
    end = at + length
    if end > len(block):
        raise IndexError("string beyond the end of its block")
    raw = block[at:end]
    return (_plain(raw) if is_coded else raw), end


class _Steps(dict[int, tuple[int, bytes, int]]):
    """What a byte of a Huffman string does, by the decoder's state (times 256) and the byte: the
    next state, what is decoded, and whether the string may end there. Worked out when it is first
    needed, from the library's table of half bytes."""

    def __missing__(self, key: int) -> tuple[int, bytes, int]:
        state, flags, text = key >> 8, 0, b""
        for half in (key >> 4 & 0x0F, key & 0x0F):
            state, flags, symbol = HUFFMAN_TABLE[state * 16 + half]
            if flags & HUFFMAN_FAIL:
                raise IndexError("no Huffman code")
            if flags & HUFFMAN_EMIT_SYMBOL:
                text += bytes((symbol,))
        step = self[key] = state << 8, text, flags & HUFFMAN_COMPLETE
        return step


_steps: Final = _Steps()


def _plain(coded: bytes) -> bytes:
    """The text of a Huffman string. IndexError if it is none."""
    state, ends = 0, 1
    parts = []
    for byte in coded:
        state, text, ends = _steps[state | byte]
        parts.append(text)
    if not ends:
        raise IndexError("a Huffman string that does not end")
    return b"".join(parts)


def encode(fields: list[Field]) -> bytes:
    """A header block that changes no table: every field a literal, names by static index if any."""
    return b"".join(_encode_field(name, value) for name, value in fields)


_STATIC_NAMES: Final = {name: index for index, (name, _) in reversed(list(enumerate(_STATIC, 1)))}
_STATIC_FIELDS: Final = {field: index for index, field in enumerate(_STATIC, 1)}


def _encode_field(name: bytes, value: bytes) -> bytes:
    index = _STATIC_FIELDS.get((name, value))
    if index is not None:
        return bytes((0x80 | index,))
    index = _STATIC_NAMES.get(name)
    if index is None:
        return b"\x00" + _encode_string(name) + _encode_string(value)
    return _encode_integer(index, 0x0F, 0x00) + _encode_string(value)


def _encode_string(text: bytes) -> bytes:
    return _encode_integer(len(text), 0x7F, 0x00) + text


def _encode_integer(value: int, mask: int, pattern: int) -> bytes:
    if value < mask:
        return bytes((pattern | value,))
    out = bytearray((pattern | mask,))
    value -= mask
    while value >= 0x80:
        out.append(value & 0x7F | 0x80)
        value >>= 7
    out.append(value)
    return bytes(out)
