"""Reading from disks without holding up the node's loop: threads wait for them instead."""

import asyncio
import threading
from collections.abc import Callable, Generator
from functools import partial
from queue import SimpleQueue
from typing import Protocol

from racos.storage.ahead import NotYet
from racos.storage.scan import Scan
from racos.storage.segment import Place

THREADS = 4  # what a disk can do at once, more or less

_Job = tuple[Callable[[], None], Callable[[], None]]


class Reader(Protocol):
    def start(self, work: Callable[[], None], done: Callable[[], None]) -> None:
        """Run `work`, which waits for the disk and raises nothing, off this thread, and then call
        `done` in it; or both at once."""


class AtOnce:
    """A Reader where nothing ever waits: for disks in memory."""

    def start(self, work: Callable[[], None], done: Callable[[], None]) -> None:
        work()
        done()


class DiskReader:
    """A Reader with threads, on an event loop."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._loop = loop
        # Bounded by its use: background jobs have one read under way each, the others are of values
        # that somebody waits for (racos.node.fragments.values.FETCHES_MAX on each node).
        self._queue: SimpleQueue[_Job | None] = SimpleQueue()
        self._threads = [
            threading.Thread(target=self._run, name=f"reads-{number}", daemon=True)
            for number in range(THREADS)
        ]
        for thread in self._threads:
            thread.start()

    def start(self, work: Callable[[], None], done: Callable[[], None]) -> None:
        self._queue.put((work, done))

    def close(self, seconds: float = 5.0) -> None:
        """End the threads after what they are doing."""
        for _ in self._threads:
            self._queue.put(None)
        for thread in self._threads:
            thread.join(seconds)

    def _run(self) -> None:
        while (job := self._queue.get()) is not None:
            work, done = job
            work()
            self._loop.call_soon_threadsafe(done)


class Fetching:
    """What a scan of the log lacks is fetched, for one background job: `busy` while a read is under
    way."""

    __slots__ = ("_reader", "busy")

    def __init__(self, reader: Reader) -> None:
        self._reader = reader
        self.busy = False

    def start(self, scan: Scan) -> None:
        """Have fetched what the scan wanted when it raised NotYet."""
        self.busy = True
        scan.file.begin()
        self._reader.start(scan.file.fetch, partial(self._done, scan))

    def read[T](self, scan: Scan, work: Callable[[], T]) -> Generator[int, None, T]:
        """What `work` reads of the scan. Yields 0, and is to go on when this is not `busy`."""
        while True:
            try:
                return work()
            except NotYet:
                self.start(scan)
            yield 0

    def blob(self, scan: Scan, place: Place) -> Generator[int, None, bytes]:
        """Likewise. OSError only if these very bytes cannot be read: a scan reads ahead, and may
        meet a bad sector there."""
        try:
            return (yield from self.read(scan, partial(scan.read, place)))
        except OSError:
            return (yield from self.read(scan, partial(scan.file.read, place.offset, place.length)))

    def _done(self, scan: Scan) -> None:
        self.busy = False
        scan.file.fetched()
