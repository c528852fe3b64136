"""A coroutine that runs on the event loop of another thread, for a caller who waits.

A KeyboardInterrupt can leave the lock of a `concurrent.futures.Future` taken, and the loop then
waits for it for ever. A `SimpleQueue` cannot be interrupted half-way.
"""

import asyncio
from collections.abc import Coroutine
from concurrent.futures import CancelledError
from queue import SimpleQueue
from typing import Any


class Job[T]:
    """`start` and `cancel` are for the loop to call, `result` for the caller."""

    def __init__(self, work: Coroutine[Any, Any, T]) -> None:
        self._work = work
        self._task: asyncio.Task[T] | None = None
        self._outcome: SimpleQueue[tuple[T] | BaseException] = SimpleQueue()

    def start(self) -> None:
        self._task = asyncio.create_task(self._work)
        self._task.add_done_callback(self._on_done)

    def cancel(self) -> None:
        if self._task is None:
            self._work.close()
        else:
            self._task.cancel()

    def result(self) -> T:
        outcome = self._outcome.get()
        if isinstance(outcome, BaseException):
            raise outcome
        return outcome[0]

    def _on_done(self, task: asyncio.Task[T]) -> None:
        # Freed by the caller, it would run a finalizer there, and those swallow an interrupt.
        self._task = None
        error = CancelledError() if task.cancelled() else task.exception()
        self._outcome.put((task.result(),) if error is None else error)
