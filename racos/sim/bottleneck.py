"""Where a simulated link is narrow: frames pass in turn, each for as long as its bytes take."""

from collections import deque
from collections.abc import Callable
from math import inf

from racos.sim.events import Events

_QUEUE_BYTES_MAX = 64 << 20  # as the mesh's


class Bottleneck:
    """Of one direction. It is in nobody's way until it is given a rate."""

    __slots__ = ("_bytes", "_events", "_life", "_part", "_queue", "_tick", "bytes_per_second")

    def __init__(self, events: Events, tick: float, part: Callable[[], None]) -> None:
        """`part` is called after each `tick` in which bytes have passed, but no frame's last."""
        self.bytes_per_second = inf
        self._events = events
        self._tick = tick
        self._part = part
        self._queue: deque[tuple[int, Callable[[], None]]] = deque()
        self._bytes = 0
        self._life = 0

    @property
    def is_in_the_way(self) -> bool:
        return self.is_backed_up or self.bytes_per_second < inf

    @property
    def is_backed_up(self) -> bool:
        return bool(self._queue)

    def enter(self, size: int, passed: Callable[[], None]) -> bool:
        """Queue a frame of so many bytes; False if the queue is full."""
        if self._bytes + size > _QUEUE_BYTES_MAX:
            return False
        self._bytes += size
        self._queue.append((size, passed))
        if len(self._queue) == 1:
            self._go_on(size)
        return True

    def clear(self) -> int:
        """The connection has ended; how many frames are lost with it."""
        lost = len(self._queue)
        self._queue.clear()
        self._bytes = 0
        self._life += 1
        return lost

    def _go_on(self, left: float) -> None:
        """With the first frame, of which so many bytes are left."""
        seconds = left / self.bytes_per_second
        if seconds <= self._tick:
            self._events.after(seconds, self._pass, self._life)
        else:
            left -= self._tick * self.bytes_per_second
            self._events.after(self._tick, self._pass_part, self._life, left)

    def _pass_part(self, life: int, left: float) -> None:
        if life == self._life:
            self._go_on(left)
            self._part()

    def _pass(self, life: int) -> None:
        if life != self._life:
            return
        size, passed = self._queue.popleft()
        self._bytes -= size
        if self._queue:
            self._go_on(self._queue[0][0])
        passed()
