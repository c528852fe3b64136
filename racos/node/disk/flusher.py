"""Who writes and syncs the log: this thread while that is quick, else the kernel or another one.

Handing a commit to a thread and its end back costs two switches, each of which waits for the GIL
and for a core; on a busy machine with a fast disk that is more than the sync itself. So commits are
synced in place as long as syncs have lately been quick. All on a slow disk go to the thread,
which holds no GIL while the kernel works. So do those of a member that is mostly read from: reads
can be served meanwhile. Large commits go there too, unless they are many: then each is begun here
and left to the kernel, where that can do it.
"""

import asyncio
import threading
import time
from collections import deque
from collections.abc import Callable
from queue import SimpleQueue

from racos.histogram import Histogram
from racos.node.pauses import PAUSE_SECONDS_MIN, Pauses
from racos.node.requests.pacing import SLOW_SYNC_SECONDS
from racos.storage.aio import Aio, Refused
from racos.storage.log import GroupCommit

IN_PLACE_BYTES_MAX = 128 << 10
IN_PLACE_SECONDS_MAX = 0.006  # smoothed time of a sync up to which the loop may wait for it
TRY_AGAIN_SECONDS = 1.0  # after a slow sync, before one is done in place again
# A sync in the thread that takes longer is slow for the disk's sake, not the GIL's. To try one in
# place would keep the loop from passing over its rounds, and so all members waiting.
STILL_SLOW_SECONDS = 0.015
RECENT = 12  # syncs, that all have to be slow for the disk to count as that
# A process that has left commits to the kernel takes longer to end, and if it is killed the others
# wait for that. So it begins with it only when so many large ones have come within that time.
MANY = 20
MANY_SECONDS = 1.0
_SMOOTHING = 0.1


class LogFlusher:
    """The driver's Flusher on an event loop. A failed commit is final: `failed` is told."""

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        done: Callable[[GroupCommit], None],
        failed: Callable[[BaseException], None],
    ) -> None:
        self._loop = loop
        self._done = done
        self._failed = failed
        self.has_other_work: Callable[[], bool] = lambda: False  # the loop, during a sync
        self.durations = Histogram(0.001, 14)  # noted by whoever runs the one commit in flight
        self.long_syncs = Pauses()  # likewise
        self.seconds_in_place = 0.0  # in all
        self.large_commits = 0
        self._seconds = 0.0  # for which commits have held the loop, smoothed
        self._slow_until = 0.0
        self._recent = deque([0.0] * RECENT, RECENT)  # seconds; whoever notes `durations` adds
        self._large_at: deque[float] = deque(maxlen=MANY)  # the last large commits, until `_aio`
        self._aio: Aio | None = None
        self._has_aio = True  # until it is refused
        self._begun: tuple[GroupCommit, float] | None = None  # what the kernel has, and since when
        # Bounded by its use: the log has one commit in flight.
        self._queue: SimpleQueue[GroupCommit | None] = SimpleQueue()
        self._thread = threading.Thread(target=self._run, name="log", daemon=True)
        self._thread.start()

    def start(self, commit: GroupCommit) -> bool:
        """Make a commit durable: at once (True), or later, and then call `done` with it."""
        # Were the loop to wait for a slow disk, a put would wait for somebody's sync at each hop:
        # in its client's socket, at the peers, and again before their answers are read.
        is_slow = self._loop.time() < self._slow_until or self.least_seconds() >= SLOW_SYNC_SECONDS
        if is_slow or self.has_other_work():
            self._queue.put(commit)
        elif commit.size <= IN_PLACE_BYTES_MAX:
            return self._run_in_place(commit)
        elif self._has_aio and (self._aio is not None or self._are_many()):
            self._begin(commit)
        else:
            self._queue.put(commit)
        return False

    def least_seconds(self) -> float:
        """Of the last syncs: what the disk takes, without what held up this or that one."""
        return min(self._recent)  # under the GIL, so the thread adds none meanwhile

    def close(self, seconds: float = 5.0) -> None:
        """End after the commit that is under way."""
        if self._aio is not None:
            if self._begun is not None and self._aio.wait(seconds):
                self._finish()
            self._loop.remove_reader(self._aio.descriptor)
            if self._begun is None:  # else the disk hangs, and so would this
                self._aio.close()
        self._aio, self._has_aio = None, False
        self._queue.put(None)
        self._thread.join(seconds)

    def _run_in_place(self, commit: GroupCommit) -> bool:
        begun = time.perf_counter()
        try:
            commit.run()
        except OSError as error:
            self._failed(error)
            return False
        took = time.perf_counter() - begun
        self.durations.note(took)
        if took >= PAUSE_SECONDS_MIN:
            self._note_long(took)
        self._recent.append(took)
        self._note_held(took)
        return True

    def _note_held(self, took: float) -> None:
        self.seconds_in_place += took
        self._seconds += _SMOOTHING * (took - self._seconds)
        if self._seconds > IN_PLACE_SECONDS_MAX:
            self._slow_until = self._loop.time() + TRY_AGAIN_SECONDS
            self._seconds = IN_PLACE_SECONDS_MAX / 2

    def _note_long(self, took: float) -> None:
        self.long_syncs.note(self._loop.time(), took, 2 * self.least_seconds())

    def _are_many(self) -> bool:
        """With the large commit that comes now."""
        times = self._large_at
        times.append(self._loop.time())
        return len(times) == MANY and times[-1] - times[0] <= MANY_SECONDS

    def _begin(self, commit: GroupCommit) -> None:
        begun = time.perf_counter()
        try:
            if self._aio is None:
                self._aio = Aio()
                self._loop.add_reader(self._aio.descriptor, self._finish)
            if commit.begin(self._aio):
                self._begun = commit, begun
                self._note_held(time.perf_counter() - begun)
                return
        except Refused:
            self._has_aio = False
        except OSError as error:
            self._failed(error)
            return
        self._queue.put(commit)

    def _finish(self) -> None:
        assert self._aio is not None
        assert self._begun is not None
        (commit, begun), self._begun = self._begun, None
        try:
            is_durable = commit.finish(self._aio)
        except Refused:
            is_durable = self._has_aio = False
        except OSError as error:
            self._failed(error)
            return
        if is_durable:
            self._note_elsewhere(commit, time.perf_counter() - begun)
            self._done(commit)
        else:
            self._queue.put(commit)

    def _run(self) -> None:
        while (commit := self._queue.get()) is not None:
            begun = time.perf_counter()
            try:
                commit.run()
            except OSError as error:
                self._loop.call_soon_threadsafe(self._failed, error)
                return
            self._note_elsewhere(commit, time.perf_counter() - begun)
            self._loop.call_soon_threadsafe(self._done, commit)

    def _note_elsewhere(self, commit: GroupCommit, took: float) -> None:
        """Of one that the loop has not waited for."""
        self.durations.note(took)
        is_small = commit.size <= IN_PLACE_BYTES_MAX
        if is_small:
            self._note_long(took)
        self.large_commits += not is_small
        if is_small or took < self._recent[-1]:  # a large one is slow anywhere
            self._recent.append(took)
        if self._recent[-1] > STILL_SLOW_SECONDS:
            self._slow_until = self._loop.time() + TRY_AGAIN_SECONDS
