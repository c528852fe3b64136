"""Answers with many keys, made piece by piece; in between everything else goes on.

They are joined from bytes: protobuf's fields may come in any order, and lists in parts.
"""

from collections.abc import Iterator, Sequence
from contextlib import closing
from functools import partial
from typing import Final, NamedTuple

from etcdshim.api import convert, key_value, long_work, values
from etcdshim.api.repeated_lists import RepeatedLists
from etcdshim.backend import Backend
from etcdshim.pb import rpc_pb2 as pb
from etcdshim.rpc.call import InParts
from racos.mvcc import ranges
from racos.mvcc.command import (
    CodedValue,
    DeleteResult,
    KeyValue,
    Range,
    RangeResult,
    Result,
    TxnResult,
)
from racos.mvcc.listing import Listing
from racos.read_ahead import Pipeline
from racos.varint import varint

__all__ = ["answer", "finished", "in_txn", "is_long", "keys"]

_FEW_KEYS: Final = 16  # so many are never long, whatever their size: each is within a request's
_PIECE_KEYS: Final = 512
_PIECE_BYTES: Final = 1 << 20
_RESPONSES: Final = b"\x1a"  # the field of a TxnResponse
# The fields of one of them.
_KINDS: Final = {RangeResult: b"\x0a", DeleteResult: b"\x1a", TxnResult: b"\x22"}
_PREVIOUS: Final = b"\x1a"  # the field of a DeleteRangeResponse

_WithKeys = RangeResult | DeleteResult | TxnResult


class _Piece(NamedTuple):
    """A part of a list that takes a millisecond or two."""

    kvs: Sequence[KeyValue]
    coded: list[CodedValue]
    size: int  # of its values
    is_last: bool


def is_long(result: Result) -> bool:
    """Whether `answer` is to make it."""
    if isinstance(result, RangeResult):
        return len(result.kvs) > _FEW_KEYS
    if isinstance(result, DeleteResult):
        return len(result.prev_kvs) > _FEW_KEYS
    return isinstance(result, TxnResult) and any(map(is_long, result.responses))


async def answer(
    backend: Backend, header: bytes, result: _WithKeys, repeated: RepeatedLists | None = None
) -> InParts:
    """`header` is the answer's first field; `repeated` is given for a list that it has noted.
    Raises what `Backend.load` raises."""
    whole = InParts(header)
    whole.parts += await _fields(backend, result, repeated)
    return whole


async def _fields(
    backend: Backend, result: _WithKeys, repeated: RepeatedLists | None = None
) -> list[bytes]:
    """All but the header."""
    if isinstance(result, RangeResult):
        if result.finish is not None:
            result = await finished(backend, result, result.finish)
        counts = pb.RangeResponse(more=result.more, count=result.count).SerializeToString()
        return [*await keys(backend, convert.KVS_TAG, result.kvs, repeated), counts]
    if isinstance(result, DeleteResult):
        counts = pb.DeleteRangeResponse(deleted=result.deleted).SerializeToString()
        return [counts, *await keys(backend, _PREVIOUS, result.prev_kvs)]
    parts = [pb.TxnResponse(succeeded=result.succeeded).SerializeToString()]
    is_first = True
    for nested in result.responses:
        if isinstance(nested, _WithKeys) and is_long(nested):
            if not is_first:
                await long_work.others_first()
            is_first = False
            parts += in_txn(nested, await _fields(backend, nested))
        else:
            short = convert.answered(nested, await values.load_all(backend, nested))
            parts.append(short.SerializeToString())
    return parts


def in_txn(result: _WithKeys, fields: Sequence[bytes]) -> list[bytes]:
    """The parts of a TxnResponse for one operation, whose answer has these behind its header."""
    whole = [_bare_header(result.revision), *fields]
    return _field(_RESPONSES, _field(_KINDS[type(result)], whole))


async def finished(backend: Backend, result: RangeResult, request: Range) -> RangeResult:
    """In the order of its values, of which only those stay in memory that may be in the answer."""
    kept: list[KeyValue] = []

    async def whole(piece: _Piece) -> list[KeyValue]:
        loaded = await values.load(backend, piece.coded)
        return [convert.with_bytes(kv, loaded) for kv in piece.kvs]

    pipeline: Pipeline[list[KeyValue]] = Pipeline(values.read_ahead(backend))
    with closing(pipeline):
        for piece in _pieces(result.kvs):
            for kvs in await pipeline.add(partial(whole, piece), piece.size, is_last=piece.is_last):
                await long_work.others_first()
                kept = ranges.contenders(request, kept + kvs)
    return ranges.finish(result, kept)


async def keys(
    backend: Backend, tag: bytes, kvs: Sequence[KeyValue], repeated: RepeatedLists | None = None
) -> list[bytes]:
    """A list's fields with this tag. Raises what `Backend.load` raises."""
    parts: list[bytes] = []

    async def fill(place: int, piece: _Piece) -> None:
        parts[place] = key_value.fields(tag, piece.kvs, await values.load(backend, piece.coded))

    pipeline: Pipeline[None] = Pipeline(values.read_ahead(backend))
    with closing(pipeline):
        for start in range(0, len(kvs), _PIECE_KEYS):
            if start:
                await long_work.others_first()
            stop, done = start + _PIECE_KEYS, 0
            if isinstance(kvs, Listing):
                part = kvs.part(start, stop)
                if repeated is None:
                    first, done = key_value.first_fields(tag, part, backend.cached)
                else:
                    first, done = repeated.first_fields(part)
                parts.append(first)
            for piece in _pieces(kvs[start + done : stop]):
                work = partial(fill, len(parts), piece)
                parts.append(b"")
                await pipeline.add(work, piece.size, is_last=piece.is_last and stop >= len(kvs))
                if not piece.is_last:
                    await long_work.others_first()
        await pipeline.finish()
    return parts


def _pieces(kvs: Sequence[KeyValue]) -> Iterator[_Piece]:
    start = size = 0
    coded: list[CodedValue] = []
    for place, kv in enumerate(kvs, 1):
        value = kv.value
        if isinstance(value, bytes):
            size += len(value)
        else:
            size += value.length
            coded.append(value)
        if size >= _PIECE_BYTES:
            yield _Piece(kvs[start:place], coded, size, place == len(kvs))
            start, size, coded = place, 0, []
    if start < len(kvs):
        yield _Piece(kvs[start:], coded, size, True)


def _bare_header(revision: int) -> bytes:
    """Of an answer inside a transaction's."""
    return pb.TxnResponse(header=pb.ResponseHeader(revision=revision)).SerializeToString()


def _field(tag: bytes, parts: list[bytes]) -> list[bytes]:
    return [tag + varint(sum(map(len, parts))), *parts]
