"""Numbers as protobuf writes them, for messages that are put together by hand."""

from typing import Final

_LATER_PLACES: Final = tuple(range(3, 10))  # 64 bits take ten bytes
# Fourteen bits, as they are written if more follow, and if they are the last: SHORT[n] is
# `varint(n)` below 16,384, for loops in which the call would cost more than the rest.
_LOW: Final = [bytes((low, high)) for high in range(0x80, 0x100) for low in range(0x80, 0x100)]
SHORT: Final = [
    bytes((low | 0x80, high) if high else (low,)) for high in range(0x80) for low in range(0x80)
]


def varint(value: int) -> bytes:
    """A number of up to 64 bits; a negative one is `value & 2**64 - 1`.

    From tables, not from a cache: most revisions would miss it, and push the lengths out.
    """
    if value < 0x4000:
        if value < 0:
            raise ValueError(f"{value} is negative")
        return SHORT[value]
    high = value >> 14
    return _LOW[value & 0x3FFF] + (SHORT[high] if high < 0x4000 else varint(high))


def number_at(data: bytes, at: int) -> tuple[int, int]:
    """A number of up to 64 bits, and where it ends. IndexError if `data` end before, or it is
    longer: the rest of a message may be one number that never ends."""
    first = data[at]
    if first < 0x80:
        return first, at + 1
    second = data[at + 1]
    if second < 0x80:  # as of nearly all lengths; the rest is slower
        return first + (second - 1 << 7), at + 2
    third = data[at + 2]
    number = (first & 0x7F) | (second & 0x7F) << 7 | (third & 0x7F) << 14
    if third < 0x80:
        return number, at + 3
    for place in _LATER_PLACES:
        byte = data[at + place]
        number |= (byte & 0x7F) << 7 * place
        if byte < 0x80:
            return number, at + place + 1
    raise IndexError("a number has more than 64 bits")


def last_number(data: bytes, tag: int, at: int, stop: int) -> int:
    """The positive number with this tag, if that is all that is left up to `stop`; -1 if not.
    IndexError as `number_at`."""
    if data[at] != tag:
        return -1
    number, end = number_at(data, at + 1)
    return number if end == stop and number < 1 << 63 else -1
