"""Frames over two networks: small ones go over both, and the first copy counts. So nobody waits
when one network is lost.

Large frames go over one, as twice the traffic would cost more than a moment's wait; the other one
tells that there is such a frame. If it does not come while its network is silent, the receiver asks
for it, and it comes by the other network, as do all large ones from then on. The same goes for
small ones that were sent before a connection began, if the older one breaks.

Frames have numbers, which count on each connection by themselves. Only where the next frame is not
the next number, a word says so: a frame without a header, which the node never sends. Small frames
arrive in their order, as long as a connection lasts; a large one may come after small ones that
were sent later. The protocol allows that, and more (`racos.sim.network`).
"""

import asyncio
from collections.abc import Iterable, Sequence
from functools import partial
from struct import Struct
from typing import NamedTuple, Protocol

from racos.transport.connection import Incoming, Outgoing
from racos.transport.frame import Buffer, encode
from racos.transport.link import FrameHandler

__all__ = ["Arrivals", "Sink", "Twofold"]

LARGE_BYTES = 16 << 10  # frames above it go over one network
COPIES_BYTES_MAX = 4 << 20  # that wait for a network while the other one is quicker
KEPT_BYTES_MAX = 16 << 20  # of frames, to send them again
KEPT_SECONDS = 1.0
SILENCE_SECONDS = 0.03  # of a network, before frames that should come there are asked for
ASK_AGAIN_SECONDS = 0.5
MISSING_SECONDS = 2.0  # then whoever needs a frame has asked for what was in it
MISSING_MAX = 4096
RANGES_MAX = 50  # of numbers in one question, which has to be as short as a handshake
_NUMBER = Struct("<Q")
_RANGE = Struct("<QQ")  # the first, and the one behind the last


class Sink(Protocol):
    """What the mesh needs of a transport to send frames."""

    def get_write_buffer_size(self) -> int: ...

    def writelines(self, list_of_data: Iterable[Buffer], /) -> None: ...


class _Way:
    """One of the two connections, as the sender sees it."""

    __slots__ = ("next", "outgoing")

    def __init__(self, outgoing: Outgoing) -> None:
        self.outgoing = outgoing
        self.next = -1  # the number that the peer takes the next frame for; -1: none yet

    def write(self, number: int, pieces: Sequence[Buffer]) -> None:
        transport = self.outgoing.transport
        if self.next != number:
            self.skip(number)
        transport.writelines(pieces)
        self.next = number + 1

    def skip(self, number: int) -> None:
        """What comes next has this number."""
        self.outgoing.transport.writelines(encode(b"", [_NUMBER.pack(number)]))
        self.next = number


class _Kept:
    """The frames of a second at most, from a number on."""

    __slots__ = ("first", "frames", "size")

    def __init__(self, first: int) -> None:
        self.first = first
        self.frames: list[tuple[Buffer, ...]] = []
        self.size = 0  # bytes


class Twofold:
    """The sending end: a sink over up to two connections with a peer."""

    def __init__(self) -> None:
        self.copied_bytes = 0  # sent besides what was given
        self._ways: list[_Way] = []  # large frames take the first
        self._number = 0  # of the next frame
        self._kept = self._kept_before = _Kept(0)
        self._loop = asyncio.get_running_loop()
        self._sweeping: asyncio.TimerHandle | None = None

    def add(self, outgoing: Outgoing) -> None:
        way = _Way(outgoing)
        way.skip(self._number)
        outgoing.on_word = partial(self._on_question, way)
        self._ways.append(way)
        self._tell_ways()

    def remove(self, outgoing: Outgoing) -> None:
        self._ways = [way for way in self._ways if way.outgoing is not outgoing]
        self._tell_ways()

    def _tell_ways(self) -> None:
        for way in self._ways:
            way.outgoing.is_one_of_two(len(self._ways) > 1)

    def close(self) -> None:
        """Nothing is to be sent again."""
        if self._sweeping is not None:
            self._sweeping.cancel()

    def get_write_buffer_size(self) -> int:
        """Of the quicker network: the other one may be lost."""
        return min([way.outgoing.transport.get_write_buffer_size() for way in self._ways])

    def writelines(self, pieces: Iterable[Buffer], /) -> None:
        pieces = tuple(pieces)
        number = self._number
        self._number = number + 1
        size = sum(map(len, pieces))
        kept = self._kept
        kept.frames.append(pieces)
        kept.size += size
        if kept.size > KEPT_BYTES_MAX // 2 or self._sweeping is None:
            self._forget_some()
        ways = self._ways
        if len(ways) == 1:
            ways[0].write(number, pieces)
            return
        first, second = ways
        if size > LARGE_BYTES:
            first.write(number, pieces)
            second.skip(number + 1)
            return
        # Only the slower one may leave out copies.
        waiting = [way.outgoing.transport.get_write_buffer_size() for way in ways]
        ahead = waiting[0] - waiting[1]
        if ahead < COPIES_BYTES_MAX:
            first.write(number, pieces)
        if -ahead < COPIES_BYTES_MAX:
            second.write(number, pieces)
        if abs(ahead) < COPIES_BYTES_MAX:
            self.copied_bytes += size

    def _forget_some(self) -> None:
        """Each second, or when there is too much: by halves, as looking at each frame costs more
        than keeping it."""
        if self._sweeping is not None:
            self._sweeping.cancel()
        self._kept_before, self._kept = self._kept, _Kept(self._number)
        has_some = bool(self._kept_before.frames)
        self._sweeping = (
            self._loop.call_later(KEPT_SECONDS, self._forget_some) if has_some else None
        )

    def _on_question(self, way: _Way, header: bytes) -> None:
        """The peer misses frames that do not come there, and the other network is silent."""
        ranges = list(_RANGE.iter_unpack(header[: len(header) // _RANGE.size * _RANGE.size]))
        if way not in self._ways:
            return
        if self._ways[0] is not way:
            self._ways.reverse()
        for kept in (self._kept_before, self._kept):
            for number, pieces in enumerate(kept.frames, kept.first):
                if any(first <= number < end for first, end in ranges):
                    way.write(number, pieces)
                    self.copied_bytes += sum(map(len, pieces))
        way.skip(self._number)


class _Missing(NamedTuple):
    since: float
    asked: float  # when; 0: not yet


class _Source:
    """One of the two connections, as the receiver sees it: takes its frames."""

    __slots__ = ("_arrivals", "bytes_seen", "incoming", "next")

    def __init__(self, arrivals: Arrivals, incoming: Incoming) -> None:
        self._arrivals = arrivals
        self.incoming = incoming
        self.next = -1  # the number of the next frame; -1: it has none
        self.bytes_seen = 0  # received by the last look

    def __call__(self, lane: int, header: bytes, blobs: Sequence[Buffer]) -> None:
        if not header and len(blobs) == 1 and len(blobs[0]) == _NUMBER.size:
            (self.next,) = _NUMBER.unpack(blobs[0])
            self._arrivals.told(self.next)
            return
        number = self.next
        if number >= 0:
            self.next = number + 1
            if not self._arrivals.is_new(number):
                return
        self._arrivals.on_frame(lane, header, blobs)


class Arrivals:
    """The receiving end: hands on the first copy of each frame."""

    def __init__(self, on_frame: FrameHandler) -> None:
        self.on_frame = on_frame
        self._sources: list[_Source] = []
        self._top = 0  # all numbers below it have come or are missing
        self._missing: dict[int, _Missing] = {}
        self._loop = asyncio.get_running_loop()
        self._looking: asyncio.TimerHandle | None = None

    def add(self, incoming: Incoming) -> None:
        source = _Source(self, incoming)
        incoming.on_frame = source
        self._sources.append(source)

    def remove(self, incoming: Incoming) -> None:
        """Its connection is gone, and what should have come there with it."""
        self._sources = [each for each in self._sources if each.incoming is not incoming]
        if self._missing:
            self._look()

    def close(self) -> None:
        self._missing.clear()
        if self._looking is not None:
            self._looking.cancel()

    def is_new(self, number: int) -> bool:
        """Whether no copy of this frame has come before."""
        if number == self._top:
            self._top = number + 1
            return True
        if number > self._top:
            self.told(number)
            self._top = number + 1
            return True
        return self._missing.pop(number, None) is not None

    def told(self, number: int) -> None:
        """Somewhere the frames below this number do not come."""
        if number <= self._top:
            return
        now = self._loop.time()
        for missing in range(max(self._top, number - MISSING_MAX), number):
            self._missing[missing] = _Missing(now, 0.0)
        self._top = number
        while len(self._missing) > MISSING_MAX:
            del self._missing[next(iter(self._missing))]
        if self._looking is None:
            self._note_bytes()
            self._looking = self._loop.call_later(SILENCE_SECONDS, self._look)

    def _note_bytes(self) -> None:
        for source in self._sources:
            source.bytes_seen = source.incoming.bytes_received

    def _look(self) -> None:
        """Ask for what should have come by a network that is silent."""
        now = self._loop.time()
        if self._looking is not None:
            self._looking.cancel()
            self._looking = None
        moving = [each for each in self._sources if each.incoming.bytes_received > each.bytes_seen]
        for source in self._sources:
            others = [each for each in moving if each is not source]
            wanted = [
                number
                for number, missing in self._missing.items()
                if number < source.next  # it does not come here
                and now - missing.asked >= ASK_AGAIN_SECONDS
                and not any(other.next <= number for other in others)  # nor soon there
            ]
            if wanted:
                ranges = _ranges(wanted)
                question = b"".join([_RANGE.pack(*each) for each in ranges])
                source.incoming.transport.writelines(encode(question))
                for number in wanted:
                    if number < ranges[-1][1]:  # the rest is asked for the next time
                        self._missing[number] = self._missing[number]._replace(asked=now)
        for number in [n for n, m in self._missing.items() if now - m.since > MISSING_SECONDS]:
            del self._missing[number]
        if self._missing:
            self._note_bytes()
            self._looking = self._loop.call_later(SILENCE_SECONDS, self._look)


def _ranges(numbers: Iterable[int]) -> list[tuple[int, int]]:
    """First and end of each run, the first ones if there are too many."""
    found: list[tuple[int, int]] = []
    for number in sorted(numbers):
        if found and found[-1][1] == number:
            found[-1] = found[-1][0], number + 1
        elif len(found) < RANGES_MAX:
            found.append((number, number + 1))
        else:
            break
    return found
