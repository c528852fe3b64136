"""Of lists with many keys or bytes, a few are under way at a time.

If all took their steps in turn, all would hold their keys in memory, and end together: behind their
deadlines, if they are many. Lists wait only for those of about their size, so that a page passes a
crowd of clients that want everything.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Awaitable, Callable, Iterable
from typing import Final, TypeVar

from etcdshim.api import answer_size
from etcdshim.backend import Backend
from etcdshim.waiting import Places
from racos.mvcc.command import Range, RangeResult, TxnResult
from racos.mvcc.ranges import KEYS_PER_STEP, fetch_window

__all__ = ["LongLists"]

AT_ONCE: Final = 4  # of one size; large values take a round trip for each piece
_KEY_BYTES: Final = 2048  # of an answer take as long as a key
_UNKNOWN_KEYS: Final = 1 << 30

R = TypeVar("R", RangeResult, TxnResult)
T = TypeVar("T")


class LongLists:
    __slots__ = ("_backend", "_places")

    def __init__(self, backend: Backend) -> None:
        self._backend = backend
        self._places: dict[int, Places] = defaultdict(lambda: Places(AT_ONCE))

    async def serve(
        self,
        ranges: Iterable[Range],
        read: Callable[[], Awaitable[R]],
        answer: Callable[[R], Awaitable[T]],
        deadline: float | None,
    ) -> T:
        """The `answer` to what is `read`. `ranges` are those of it that may be long."""
        keys = sum(map(self._keys, ranges))
        if keys <= KEYS_PER_STEP:
            result = await read()
            keys = answer_size.estimate(result) // _KEY_BYTES
            if keys <= KEYS_PER_STEP:
                return await answer(result)
            if (places := self._of(keys)).is_free:
                async with places.take(deadline):
                    return await answer(result)
            del result  # a compaction may drop its large values while it waits
        async with self._of(keys).take(deadline):
            return await answer(await read())

    def _of(self, keys: int) -> Places:
        """Each size is four times the one before."""
        return self._places[keys.bit_length() // 2]

    def _keys(self, request: Range) -> int:
        """So many would be fetched, as the store is now. An old revision may be long to find."""
        everything = Range(request.key, request.range_end, count_only=True)
        if self._backend.is_long(everything):  # soon after a start
            return _UNKNOWN_KEYS
        start, stop = fetch_window(request, 0, self._backend.range(everything).count)
        return max(stop - start, KEYS_PER_STEP + 1 if self._backend.is_long(request) else 0)
