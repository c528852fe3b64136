"""Of lists with many keys or bytes, a few are under way at a time.

If all took their steps in turn, all would hold their keys in memory, and end together: behind their
deadlines, if they are many. Lists wait only for those of about their size, so that a page passes a
crowd of clients that want everything.
"""

from collections.abc import Awaitable, Callable, Iterable
from contextlib import AbstractAsyncContextManager, nullcontext
from typing import Final

from etcdshim.api import answer_size, values
from etcdshim.api.large_answers import LargeAnswers
from etcdshim.backend import Backend
from etcdshim.rpc.call import Call
from racos.mvcc.command import Range, RangeResult, TxnResult
from racos.mvcc.listing import Listing
from racos.mvcc.ranges import KEYS_PER_STEP, fetch_window

__all__ = ["LongLists"]

AT_ONCE: Final = 4  # of one size; large values take a round trip for each piece
PAGES_BYTES: Final = 16 << 20  # of lists that are read in one step, together
SHORT_KEYS_MAX: Final = 16  # so many short keys and values need no place
_KEY_BYTES: Final = 2048  # of an answer take as long as a key
_FEW_KEYS: Final = 32  # an answer of so many is made even for a client that has others unread
# A list that takes a second, and so much for each key, holds up no others any more: its client may
# be slow, or nobody can give one of its values.
_KEY_SECONDS: Final = 20e-6
_COUNTED_SECONDS_MAX: Final = 30.0
_UNKNOWN_KEYS: Final = 1 << 30


class LongLists:
    __slots__ = ("_backend", "_places")

    def __init__(self, backend: Backend) -> None:
        self._backend = backend
        self._places: dict[int, LargeAnswers] = {}  # by the most keys of a list

    @property
    def waiting(self) -> int:
        return sum(each.waiting for each in self._places.values())

    def is_at_hand(self, kvs: Listing, call: Call) -> bool:
        """Whether an answer of these may be made in one go. It would leave its place before anybody
        else could look for one, so it takes none."""
        if len(kvs) <= SHORT_KEYS_MAX:
            return True
        if kvs.has_coded():
            return False
        keys = kvs.stored_bytes() // _KEY_BYTES
        return keys <= _FEW_KEYS or self._of(keys).is_free(call)

    async def serve[R: (RangeResult, TxnResult), T](
        self,
        ranges: Iterable[Range],
        read: Callable[[], Awaitable[R]],
        answer: Callable[[R], Awaitable[T]],
        call: Call,
    ) -> T:
        """The `answer` to what is `read`. `ranges` are those of it that may be long."""
        keys = sum(map(self._keys, ranges))
        if keys <= KEYS_PER_STEP:
            return await self.serve_short(await read(), read, answer, call)
        async with self._take(keys, call):
            with values.keeping(self._backend):  # a compaction may come between its steps
                return await answer(await read())

    async def serve_short[R: (RangeResult, TxnResult), T](
        self,
        result: R,
        read: Callable[[], Awaitable[R]],
        answer: Callable[[R], Awaitable[T]],
        call: Call,
    ) -> T:
        """As `serve`, for what has just been read in one step. It is `read` again after a wait."""
        keys = answer_size.estimate(result) // _KEY_BYTES
        if keys <= _FEW_KEYS:
            return await answer(result)
        if self._of(keys).is_free(call):
            async with self._take(keys, call):
                return await answer(result)
        del result  # a compaction may drop its large values while it waits
        async with self._take(keys, call):
            return await answer(await read())

    def place(self, request: Range, call: Call) -> AbstractAsyncContextManager[None]:
        """For one that is read and sent part by part."""
        is_long = request.range_end and self._backend.is_long(request)
        return self._take(self._keys(request), call) if is_long else nullcontext()

    def place_for(self, items: int, call: Call) -> AbstractAsyncContextManager[None]:
        """For a list of something else than versions, such as leases."""
        return self._take(items, call) if items > KEYS_PER_STEP else nullcontext()

    def _take(self, keys: int, call: Call) -> AbstractAsyncContextManager[None]:
        return self._of(keys).take(call, keys if keys <= KEYS_PER_STEP else 1)

    def _of(self, keys: int) -> LargeAnswers:
        """Each size is four times the one before."""
        most, room = KEYS_PER_STEP, PAGES_BYTES // _KEY_BYTES
        while most < keys:
            most, room = 4 * most, AT_ONCE
        if most not in self._places:
            seconds = min(1.0 + most * _KEY_SECONDS, _COUNTED_SECONDS_MAX)
            self._places[most] = LargeAnswers(room, counted_seconds=seconds)
        return self._places[most]

    def _keys(self, request: Range) -> int:
        """So many would be fetched, as the store is now. An old revision may be long to find."""
        everything = Range(request.key, request.range_end, count_only=True)
        if self._backend.is_long(everything):  # soon after a start
            return _UNKNOWN_KEYS
        start, stop = fetch_window(request, 0, self._backend.range(everything).count)
        return max(stop - start, KEYS_PER_STEP + 1 if self._backend.is_long(request) else 0)
