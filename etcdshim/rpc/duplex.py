"""The two directions of a stream whose answers mostly leave at once, with `Stream.send_now`."""

import asyncio
from collections.abc import Callable, Coroutine
from typing import Any

type _Direction = Callable[[], Coroutine[Any, Any, None]]


class Duplex:
    """Requests are read by the handler's task. The writer gets a task only when it is first woken:
    many clients open a stream for a single request, and a task costs more than its answer."""

    __slots__ = ("_idle", "_tasks", "_write", "is_awake")

    def __init__(self) -> None:
        self.is_awake = False  # the writer is at work, or will be soon
        self._idle: asyncio.Future[None] | None = None
        self._write: _Direction | None = None  # until it has begun
        self._tasks = asyncio.TaskGroup()

    async def run(self, read: _Direction, write: _Direction) -> None:
        """Until both have returned; the end of reading wakes the writer. Raises what the first of
        them raises."""
        try:
            async with self._tasks:
                self._write = write
                await read()
                has_begun, self._write = self._write is None, None
                self.wake()
                if not has_begun:
                    await write()
        except ExceptionGroup as group:
            raise group.exceptions[0] from None
        finally:
            self._write = None

    def wake(self) -> None:
        """There is work for the writer; only while `run` runs."""
        self.is_awake = True
        if self._write is not None:
            write, self._write = self._write, None
            self._tasks.create_task(write())
        elif self._idle is not None and not self._idle.done():
            self._idle.set_result(None)

    async def rest(self) -> None:
        """For the writer: until it is woken."""
        self.is_awake = False
        self._idle = asyncio.get_running_loop().create_future()
        await self._idle
