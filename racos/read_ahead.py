"""Between distant members, a long read asks for the values of several pieces at a time.

One after the other, each would cost a round trip. But what was asked for cannot be taken back, and
writes wait behind it. So a member keeps as much under way as has lately come in two round trips:
one piece on a narrow way. Where the others are near, no piece begins before its turn.
"""

import asyncio
from collections.abc import Callable, Coroutine, Iterator
from contextlib import contextmanager
from functools import partial
from typing import Any, Final

__all__ = ["Pipeline", "ReadAhead"]

BYTES_MIN: Final = 256 << 10
BYTES_MAX: Final = 8 << 20  # under way for a member; and begun for a reader, who may stop reading
PIECES_MAX: Final = 64  # begun and not taken, of a member; half as many of a reader
_TELLING_BYTES: Final = 128 << 10  # less says nothing of how wide the way is
_WORK_SECONDS: Final = 0.02  # besides the trips; less than the wait until everybody is asked

type Work[T] = Callable[[], Coroutine[Any, Any, T]]


class ReadAhead:
    """What all readers of a member share. `trip` gives the seconds that distance takes."""

    __slots__ = ("_loading", "_trip", "_window", "pieces", "under_way")

    def __init__(self, trip: Callable[[], float] = float) -> None:
        self._trip = trip
        self._window = BYTES_MIN
        self._loading = 0  # bytes, for anybody
        self.pieces = 0
        self.under_way = 0  # bytes of the pieces that are not done

    @property
    def window(self) -> int:
        """With so many bytes under way no piece begins before its turn."""
        return self._window if self._trip() else 0

    @contextmanager
    def loading(self, size: int) -> Iterator[None]:
        """Meanwhile so many bytes of values are fetched, behind those asked for before."""
        clock = asyncio.get_running_loop().time
        self._loading += size
        begun, queued = clock(), self._loading
        try:
            yield
        except BaseException:
            self._learn(queued, clock() - begun, has_come=False)
            raise
        else:
            self._learn(queued, clock() - begun, has_come=True)
        finally:
            self._loading -= size

    def _learn(self, size: int, seconds: float, *, has_come: bool) -> None:
        trip = self._trip()
        if size < _TELLING_BYTES or seconds <= trip / 2:  # so quick is what was on its way already
            return
        in_time = int(size * (2 * trip + _WORK_SECONDS) / seconds)
        if in_time < size:
            self._window = max(min(self._window, in_time), BYTES_MIN)
        elif has_come:
            self._window = min(max(self._window, in_time), BYTES_MAX)


class Pipeline[T]:
    """The pieces of one reader, in order. A failure is raised in its piece's turn. Close it."""

    __slots__ = ("_begun", "_common")

    def __init__(self, common: ReadAhead) -> None:
        self._common = common
        self._begun: list[tuple[asyncio.Task[T], int]] = []

    @property
    def has_room(self) -> bool:
        common = self._common
        return (
            common.under_way < common.window
            and common.pieces < PIECES_MAX
            and len(self._begun) < PIECES_MAX // 2
            and sum([size for _, size in self._begun]) < BYTES_MAX
        )

    async def add(self, work: Work[T], size: int, *, is_last: bool = False) -> list[T]:
        """Do a piece of `size` bytes, or begin it. Returns once there is room for the next one,
        with the results that are due: after the last one, all."""
        if not self._begun and (is_last or not self.has_room):
            return [await work()]
        self.begin(work, size)
        due = []
        while self._begun and (is_last or not self.has_room or self._begun[0][0].done()):
            due.append(await self.take())
        return due

    def begin(self, work: Work[T], size: int) -> None:
        task = asyncio.get_running_loop().create_task(work())
        task.add_done_callback(partial(self._ended, size))
        self._begun.append((task, size))
        self._common.under_way += size
        self._common.pieces += 1

    def _ended(self, size: int, task: asyncio.Task[T]) -> None:
        self._common.under_way -= size
        if not task.cancelled():
            task.exception()  # its reader may end before it comes to that

    async def take(self) -> T:
        """The result of the oldest piece."""
        result = await self._begun[0][0]
        self._drop()
        return result

    async def finish(self) -> None:
        """Wait for all that were begun."""
        while self._begun:
            await self.take()

    def close(self) -> None:
        while self._begun:
            self._drop()

    def _drop(self) -> None:
        task, _ = self._begun.pop(0)
        task.cancel()
        self._common.pieces -= 1
