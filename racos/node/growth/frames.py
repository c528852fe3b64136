"""Frames say of which generation their sender is, from the second one on: in front of the rest.

Members that do not know generations never get such a frame, as nobody begins a second one with
them.
"""

from collections.abc import Sequence
from struct import Struct
from typing import Final

from racos.core.messages import Buffer
from racos.node.ports import Link

MARK: Final = b"\x00\xff"  # no statement begins so (racos.node.peers.shorthand), and no protobuf
_TAG = Struct("<2sI")


class TaggedLink:
    """What is sent by it is of that generation."""

    __slots__ = ("_link", "_tag")

    def __init__(self, link: Link, generation: int) -> None:
        self._link = link
        self._tag = _TAG.pack(MARK, generation)

    def send(self, lane: int, header: bytes, blobs: Sequence[Buffer] = ()) -> bool:
        return self._link.send(lane, self._tag + header, blobs)


def split(header: bytes) -> tuple[int, bytes]:
    """The sender's generation, and the rest. ValueError if that is cut off."""
    if header[:2] != MARK:
        return 0, header
    if len(header) < _TAG.size:
        raise ValueError("a generation is cut off")
    return int(_TAG.unpack_from(header)[1]), header[_TAG.size :]
