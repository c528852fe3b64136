"""The values that gets want in one turn of the loop are asked for together."""

import asyncio
from collections.abc import Callable
from functools import partial

from racos.mvcc.command import CodedValue
from racos.node.fragments.order import Done, ManyReaders


class Gets:
    """One barrier lets dozens go on at once. One that comes alone waits for no other."""

    __slots__ = ("_load", "_loop", "_wanted")

    def __init__(
        self, loop: asyncio.AbstractEventLoop, load: Callable[[ManyReaders], None]
    ) -> None:
        self._loop = loop
        self._load = load
        self._wanted: dict[CodedValue, list[Done]] = {}

    def fetch(self, value: CodedValue, done: Done) -> None:
        if not self._wanted:
            self._loop.call_soon(self._ask)
        self._wanted.setdefault(value, []).append(done)

    def load(self, value: CodedValue) -> asyncio.Future[bytes]:
        future: asyncio.Future[bytes] = self._loop.create_future()
        self.fetch(value, partial(resolve, future))
        return future

    def _ask(self) -> None:
        readers, self._wanted = ManyReaders(self._wanted), {}
        try:
            self._load(readers)
        except Exception as failure:  # a supervisor: it is the calls' to say what failed
            for value in readers.by_value:
                readers.take_one(value, failure)


def resolve[T](future: asyncio.Future[T], outcome: T | Exception) -> None:
    """Unless its call was cancelled."""
    if future.done():
        return
    if isinstance(outcome, Exception):
        future.set_exception(outcome)
    else:
        future.set_result(outcome)
