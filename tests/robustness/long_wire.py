"""A cable that takes time, or loses frames, for kernels that cannot do so themselves: frames are
read from one device, and later written to another. Unlike behind a proxy, TCP sees that."""

import errno
import random
import select
import socket
import threading
import time
from collections import deque

_ALL_PROTOCOLS = 3
_SOL_PACKET, _VNET_HEADER, _IGNORE_OUTGOING = 263, 15, 23
_FRAME_BYTES_MAX = 1 << 17


def plug(device: str) -> socket.socket:
    """Of the calling thread's network namespace. Raises OSError."""
    end = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(_ALL_PROTOCOLS))
    end.setsockopt(_SOL_PACKET, _VNET_HEADER, 1)  # checksums and segments are left to be made
    end.setsockopt(_SOL_PACKET, _IGNORE_OUTGOING, 1)
    end.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 8 << 20)
    end.bind((device, _ALL_PROTOCOLS))
    return end


def _send(end: socket.socket, frame: bytes) -> None:
    try:
        end.send(frame)
    except OSError as error:
        if error.errno != errno.ENOBUFS:  # the queue of a narrow device is full: the frame is lost
            raise


class LongWire:
    """Between two plugs, until it is closed."""

    def __init__(self, one: socket.socket, other: socket.socket, seconds: float) -> None:
        self._opposite = {one: other, other: one}
        self._seconds = seconds
        self.loss = 0.0  # the share of frames
        self._source = random.Random(1)
        self._is_closed = False
        self._thread = threading.Thread(target=self._carry, name="wire", daemon=True)
        self._thread.start()

    def _carry(self) -> None:
        under_way: deque[tuple[float, socket.socket, bytes]] = deque()
        while not self._is_closed:
            wait = max(0.0, under_way[0][0] - time.monotonic()) if under_way else 0.1
            for end in select.select(list(self._opposite), [], [], wait)[0]:
                arrival = time.monotonic() + self._seconds
                under_way.append((arrival, self._opposite[end], end.recv(_FRAME_BYTES_MAX)))
            while under_way and under_way[0][0] <= time.monotonic():
                _, end, frame = under_way.popleft()
                if self._source.random() >= self.loss:
                    _send(end, frame)

    def close(self) -> None:
        self._is_closed = True
        self._thread.join(10.0)
        for end in self._opposite:
            end.close()
