"""Bytes in several pieces, and how they get into a file."""

import os
from collections.abc import Sequence

from racos.buffers import Buffer

__all__ = ["VECTOR_MAX", "Buffer", "end_of", "rest_of", "write_all"]

VECTOR_MAX = 1024  # Linux takes at most so many buffers in one call


def write_all(fd: int, buffers: Sequence[Buffer], offset: int) -> None:
    """Write all buffers one after the other. OSError if the disk fails, or takes nothing."""
    while buffers:
        written = os.pwritev(fd, buffers[:VECTOR_MAX], offset)
        if written == 0 and any(map(len, buffers)):
            raise OSError("the disk accepted no bytes")
        buffers = rest_of(buffers, written)
        offset += written


def rest_of(buffers: Sequence[Buffer], written: int) -> list[Buffer]:
    """What is left of the buffers after their first `written` bytes."""
    for index, buffer in enumerate(buffers):
        if written < len(buffer):
            return [memoryview(buffer)[written:], *buffers[index + 1 :]]
        written -= len(buffer)
    return []


def end_of(buffers: Sequence[Buffer], count: int) -> bytes:
    """A copy of their last `count` bytes."""
    end = b""
    for buffer in reversed(buffers):
        if len(end) == count:
            break
        end = bytes(buffer[len(end) - count :]) + end
    return end
