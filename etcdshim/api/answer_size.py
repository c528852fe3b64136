"""Answers that no message can hold are refused before their values are fetched.

The lengths of coded values are known without their bytes. A member holds little of a large store in
memory, and a list of all of it would take far more than the member has.
"""

from collections.abc import Iterator, Sequence
from typing import Final

from etcdshim.api.long_work import others_first
from etcdshim.errors import Code
from etcdshim.limits import Limits
from etcdshim.rpc.asgi import GrpcError
from racos.mvcc.command import DeleteResult, KeyValue, PutResult, RangeResult, Result, TxnResult
from racos.mvcc.listing import Listing

__all__ = ["check", "estimate", "of_keys"]

_KEYS_PER_STEP: Final = 1024
_SAMPLED: Final = 16  # keys of a list


async def check(result: Result, limits: Limits) -> None:
    """Raises GrpcError, with gRPC's words, if the keys and values alone are too much."""
    lists = list(_lists(result))
    if sum(map(len, lists)) * limits.max_request_bytes <= limits.answer_bytes:
        return  # as for every page
    size = unpaused = 0
    for kvs in lists:
        for start in range(0, len(kvs), _KEYS_PER_STEP):
            size += _size(kvs, slice(start, start + _KEYS_PER_STEP))
            unpaused += min(len(kvs) - start, _KEYS_PER_STEP)
            if unpaused >= _KEYS_PER_STEP:
                unpaused = 0
                await others_first()
    if size > limits.answer_bytes:
        text = f"grpc: trying to send message larger than max ({size} vs. {limits.answer_bytes})"
        raise GrpcError(int(Code.RESOURCE_EXHAUSTED), text)


def estimate(result: Result) -> int:
    """The bytes of its keys and values, by a few of each list."""
    size = 0
    for kvs in filter(None, _lists(result)):
        sample = slice(None, None, len(kvs) // _SAMPLED + 1)
        size += _size(kvs, sample) * len(kvs) // len(range(len(kvs))[sample])
    return size


def of_keys(kvs: Sequence[KeyValue]) -> int:
    """The bytes of these keys and their values."""
    return _size(kvs, slice(None))


def _lists(result: Result) -> Iterator[Sequence[KeyValue]]:
    if isinstance(result, RangeResult):
        waiting = result.finish  # for values, which tell which of them are in the answer
        if waiting is None or not (waiting.keys_only or 0 < waiting.limit < len(result.kvs)):
            yield result.kvs
    elif isinstance(result, DeleteResult):
        yield result.prev_kvs
    elif isinstance(result, PutResult):
        if result.prev_kv is not None:
            yield (result.prev_kv,)
    elif isinstance(result, TxnResult):
        for nested in result.responses:
            yield from _lists(nested)


def _size(kvs: Sequence[KeyValue], part: slice) -> int:
    if isinstance(kvs, Listing):
        return Listing(kvs.keys[part], kvs.records[part]).size_bytes()
    return sum(
        len(key) + (len(value) if isinstance(value, bytes) else value.length)
        for key, _, _, _, value, _ in kvs[part]
    )
