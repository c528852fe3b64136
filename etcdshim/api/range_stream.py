"""RangeStream: a list in parts, so that neither side ever holds all of it."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import closing
from functools import partial
from typing import Final

from etcdshim.accounts.access import Access
from etcdshim.api import admission, convert, long_answers, long_work, values
from etcdshim.api.catch_up import catch_up, is_ahead
from etcdshim.api.checks import check_range, check_streamed
from etcdshim.api.header import Headers, check_call
from etcdshim.api.long_lists import LongLists
from etcdshim.backend import Backend
from etcdshim.errors import BackendFailure, translate
from etcdshim.pb import rpc_pb2 as pb
from etcdshim.rpc.asgi import Stream
from racos.mvcc.command import KeyValue, Range, RangeResult
from racos.mvcc.listing import Listing
from racos.read_ahead import Pipeline
from racos.varint import varint

FIRST_KEYS: Final = 10  # the first part is there at once
KEYS_MAX: Final = 10_000
PART_BYTES: Final = 512 * 1024  # what parts grow to
_FIELDS_BYTES: Final = 16  # of a key in an answer, besides itself and its value
_RESPONSE_TAG: Final = b"\x0a"  # the one field of a RangeStreamResponse


class RangeStreamService:
    """All parts are of the revision at which the list began. One that is compacted meanwhile ends
    it with etcd's error."""

    __slots__ = ("_access", "_backend", "_headers", "_lists")

    def __init__(self, backend: Backend, headers: Headers, access: Access) -> None:
        self._access = access
        self._backend = backend
        self._headers = headers
        self._lists = LongLists(backend)

    @property
    def waiting(self) -> int:
        return self._lists.waiting

    async def range(self, stream: Stream) -> None:
        """Serve one list. A client that reads slowly gets it slowly; little gathers here."""
        check_call(stream, self._backend)
        request = await stream.receive()
        if request is None:
            return
        assert isinstance(request, pb.RangeRequest)
        check_range(request)
        check_streamed(request)
        wanted = convert.to_range(request)
        try:
            if not wanted.serializable:
                await self._backend.barrier()
            elif is_ahead([wanted], self._backend):
                await catch_up(self._backend)
            await admission.wait(stream.deadline)
            await self._access.admit(wanted, stream)
            by_key = wanted.sort_target == pb.RangeRequest.KEY
            async with self._lists.place(wanted, stream):
                with closing(_Parts(self._backend, self._headers, stream)) as parts:
                    await (self._send if by_key else self._send_sorted)(wanted, stream, parts)
        except BackendFailure as failure:
            raise translate(failure) from failure

    async def _send(self, wanted: Range, stream: Stream, parts: _Parts) -> None:
        """In the order of keys, each part is read when it is its turn."""
        left = wanted.limit if wanted.limit > 0 else 0  # 0: no end
        keys = FIRST_KEYS
        begun: RangeResult | None = None  # the first part
        while True:
            limit = min(keys, left) if left else keys
            part = await self._read(wanted._replace(limit=limit), stream)
            begun = begun or part
            if left:
                left -= len(part.kvs)
            if not part.more or (wanted.limit > 0 and left == 0):
                await parts.send(part.kvs, begun._replace(more=part.more))
                return
            keys = _next_size(keys, await parts.send(part.kvs))
            revision = wanted.revision if wanted.revision > 0 else begun.revision
            wanted = wanted._replace(key=part.kvs[-1].key + b"\0", revision=revision)
            await long_work.others_first()

    async def _send_sorted(self, wanted: Range, stream: Stream, parts: _Parts) -> None:
        """Any key may be the first, so all are read at once, as for Range; large values are not."""
        whole = await self._read(wanted, stream)
        start, keys = 0, FIRST_KEYS
        while start + keys < len(whole.kvs):
            size = await parts.send(whole.kvs[start : start + keys])
            start, keys = start + keys, _next_size(keys, size)
            await long_work.others_first()
            self._access.check(wanted, stream)
        await parts.send(whole.kvs[start:], whole)

    async def _read(self, command: Range, stream: Stream) -> RangeResult:
        if command.range_end and self._backend.is_long(command):
            result = await long_work.finish(self._backend.range_in_steps(command))
        else:
            result = self._backend.range(command)
        self._access.check(command, stream)  # permissions may have changed since the last part
        return result


class _Parts:
    """The answers of one call."""

    __slots__ = ("_backend", "_headers", "_pipeline", "_stream")

    def __init__(self, backend: Backend, headers: Headers, stream: Stream) -> None:
        self._backend = backend
        self._headers = headers
        self._stream = stream
        self._pipeline: Pipeline[bytes] = Pipeline(values.read_ahead(backend))

    async def send(self, kvs: Sequence[KeyValue], end: RangeResult | None = None) -> int:
        """Now, or with a later one; returns about its size. Only the last part, which is given
        `end`, has a header, the count of all keys, and whether there are more."""
        size = Listing.of(kvs).size_bytes() + _FIELDS_BYTES * len(kvs)
        work = partial(self._encode, kvs, end)
        for message in await self._pipeline.add(work, size, is_last=end is not None):
            await self._stream.send(message)
        return size

    async def _encode(self, kvs: Sequence[KeyValue], end: RangeResult | None) -> bytes:
        body = b"".join(await long_answers.keys(self._backend, convert.KVS_TAG, kvs))
        if end is not None:
            rest = pb.RangeResponse(more=end.more, count=end.count)
            body = self._headers.encoded(end.revision) + body + rest.SerializeToString()
        return _RESPONSE_TAG + varint(len(body)) + body

    def close(self) -> None:
        self._pipeline.close()


def _next_size(keys: int, size: int) -> int:
    """How many keys the next part has, after one of so many bytes."""
    if size > PART_BYTES:
        return max(1, keys // 2)
    return min(KEYS_MAX, keys * 2) if size * 2 <= PART_BYTES else keys
