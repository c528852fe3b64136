"""Frames over two connections that break in any order: each arrives once, as long as never both
are broken."""

import asyncio
import os
import random
from collections import deque
from collections.abc import Iterable
from typing import Any, cast

import pytest

from racos.transport.connection import Incoming, Outgoing
from racos.transport.frame import Buffer, Decoder, Frame, encode
from racos.transport.twofold import LARGE_BYTES, Arrivals, Twofold

SEEDS = int(os.environ.get("RACOS_SEEDS", "20"))


class Wire:
    """A connection: what the sender writes waits here, and what the receiver answers there."""

    def __init__(self) -> None:
        self.waiting: deque[Frame] = deque()
        self._decoder = Decoder()
        self.transport = self
        self.bytes_received = 0
        self.on_frame: Any = None
        self.on_word: Any = None
        self.back = Back(self)

    def get_write_buffer_size(self) -> int:
        return 0

    def writelines(self, pieces: Iterable[Buffer]) -> None:
        self.waiting += self._decoder.feed(b"".join(pieces))

    def is_one_of_two(self, yes: bool) -> None:
        pass

    def deliver(self, count: int) -> None:
        for _ in range(min(count, len(self.waiting))):
            frame = self.waiting.popleft()
            self.bytes_received += 1
            self.on_frame(0, frame.header, frame.blobs)


class Back:
    """The receiver's end of a wire."""

    def __init__(self, wire: Wire) -> None:
        self._wire = wire
        self.transport = self
        self._decoder = Decoder()

    @property
    def bytes_received(self) -> int:
        return self._wire.bytes_received

    def __setattr__(self, name: str, value: Any) -> None:
        if name == "on_frame":
            self._wire.on_frame = value
        else:
            super().__setattr__(name, value)

    def writelines(self, pieces: Iterable[Buffer]) -> None:
        for frame in self._decoder.feed(b"".join(pieces)):
            self._wire.on_word(frame.header)


@pytest.mark.parametrize("seed", range(SEEDS))
async def test_each_frame_arrives_once_whatever_breaks(seed: int) -> None:
    drawn = random.Random(seed)
    got: list[int] = []
    twofold = Twofold()
    arrivals = Arrivals(lambda _lane, header, _blobs: got.append(int(header)))
    wires: list[Wire] = []

    def begin() -> None:
        wire = Wire()
        arrivals.add(cast(Incoming, wire.back))
        twofold.add(cast(Outgoing, wire))
        wires.append(wire)

    begin()
    begin()
    breaks = drawn.random() < 0.7
    for number in range(300):
        size = LARGE_BYTES + 1 if drawn.random() < 0.1 else 10
        twofold.writelines(encode(b"%d" % number, [bytes(size)]))
        for wire in wires:
            if drawn.random() < 0.5:
                wire.deliver(drawn.randrange(8))
        if breaks and len(wires) == 2 and drawn.random() < 0.05:
            broken = wires.pop(drawn.randrange(2))
            twofold.remove(cast(Outgoing, broken))
            arrivals.remove(cast(Incoming, broken.back))
        elif len(wires) < 2 and drawn.random() < 0.2:
            begin()
    async with asyncio.timeout(5):
        while len(got) < 300:
            for wire in wires:
                wire.deliver(1000)
            await asyncio.sleep(0.005)
    assert sorted(got) == list(range(300))
    twofold.close()
    arrivals.close()
