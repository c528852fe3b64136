"""Fetches the bytes of coded values that a response needs, in one call to the backend."""

from collections.abc import Iterable, Mapping
from contextlib import AbstractContextManager, nullcontext
from functools import partial
from types import MappingProxyType

from etcdshim.accounts.access import Access
from etcdshim.api.convert import Loaded, coded_values
from etcdshim.api.large_answers import LargeAnswers
from etcdshim.backend import Backend
from etcdshim.rpc.call import Call
from etcdshim.rpc.unary import UnaryCall
from etcdshim.waiting import Bounds
from racos.mvcc.command import CodedValue, Range, RangeResult, Result
from racos.read_ahead import ReadAhead

NOTHING: Mapping[CodedValue, bytes] = MappingProxyType({})
FETCHED_BYTES = 32 << 20  # for gets, at a time
# While there are places, one part in so many more is fetched without one, and without a coroutine.
_SPARE_SHARE = 32
_NEAR = ReadAhead()


def read_ahead(backend: Backend) -> ReadAhead:
    return getattr(backend, "read_ahead", _NEAR)


def keeping(backend: Backend) -> AbstractContextManager[None]:
    """For a read that may take long: meanwhile no compaction takes its values away."""
    return getattr(backend, "keeping_values", nullcontext)()


async def load(backend: Backend, wanted: Iterable[CodedValue]) -> Mapping[CodedValue, bytes]:
    """The bytes of all `wanted` values; does not suspend when they are all in memory.

    Raises what `Backend.load` raises.
    """
    loaded: dict[CodedValue, bytes] = {}
    missing: list[CodedValue] = []
    for value in dict.fromkeys(wanted):
        data = backend.cached(value)
        if data is None:
            missing.append(value)
        else:
            loaded[value] = data
    if missing:
        loaded.update(zip(missing, await backend.load(missing), strict=True))
    return loaded


async def load_all(backend: Backend, result: Result) -> Loaded:
    """As `load`, of all that an answer with this result needs."""
    wanted = coded_values(result)
    if not wanted:
        return NOTHING
    with keeping(backend) if len(wanted) > 1 else nullcontext():  # each may take its five seconds
        return await load(backend, wanted)


class Fetches:
    """For gets. What a member has asked of others cannot be taken back, so it asks for little at a
    time: else their answers would queue up until each comes too late."""

    __slots__ = ("_access", "_backend", "_places", "_spare_bytes")

    def __init__(self, backend: Backend, access: Access) -> None:
        self._access = access
        self._backend = backend
        self._spare_bytes = FETCHED_BYTES // _SPARE_SHARE if hasattr(backend, "fetch") else 0
        # A value that nobody can give holds up other clients for a second at most.
        self._places = LargeAnswers(FETCHED_BYTES, Bounds(seconds=5.0), counted_seconds=1.0)

    @property
    def waiting(self) -> int:
        return self._places.waiting

    def begin(self, value: CodedValue, call: UnaryCall) -> bool:
        """Whether the call waits in the backend now, for these bytes. Else it is to `get` them."""
        if value.length >= self._spare_bytes or not self._places.is_free(call):
            return False
        self._backend.fetch(value, partial(self._end, value.length, call))
        self._spare_bytes -= value.length
        return True

    def _end(self, size: int, call: UnaryCall, outcome: bytes | Exception) -> None:
        self._spare_bytes += size
        if not call.done():
            call.set_result(outcome)

    async def get(
        self, command: Range, result: RangeResult, call: Call
    ) -> tuple[RangeResult, Loaded]:
        """The result of a get, and the bytes that it needs. One that has had to wait is read
        again: a compaction may have dropped its value. Raises as `load`, and GrpcError."""
        value = result.kvs[0].value if result.kvs else None
        if not isinstance(value, CodedValue):
            return result, NOTHING
        if (found := self._backend.cached(value)) is not None:
            return result, {value: found}
        waits = not self._places.is_free(call)
        async with self._places.take(call, value.length):
            if not waits:
                return result, {value: (await self._backend.load((value,)))[0]}
            self._access.check(command, call)
            result = self._backend.range(command)
            return result, await load_all(self._backend, result)
