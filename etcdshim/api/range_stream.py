"""RangeStream: a list in parts, so that neither side ever holds all of it."""

from collections.abc import Sequence
from contextlib import closing
from functools import partial
from typing import Final, NamedTuple

from etcdshim.accounts.access import Access
from etcdshim.api import admission, answer_size, convert, long_answers, long_work, values
from etcdshim.api.catch_up import catch_up, is_ahead
from etcdshim.api.checks import check_range, check_streamed
from etcdshim.api.header import Headers, check_call
from etcdshim.api.long_lists import LongLists
from etcdshim.backend import Backend
from etcdshim.errors import BackendFailure, Refusal, translate
from etcdshim.limits import Limits
from etcdshim.pb import rpc_pb2 as pb
from etcdshim.rpc.asgi import Stream
from etcdshim.rpc.call import InParts
from racos.mvcc.command import KeyValue, Range, RangeResult
from racos.read_ahead import Pipeline
from racos.varint import varint

FIRST_KEYS: Final = 10  # the first part is there at once
KEYS_MAX: Final = 10_000
PART_BYTES: Final = 512 * 1024  # what parts grow to; only that of a single key has over twice that
_FIELDS_BYTES: Final = 16  # of a key in an answer, besides itself and its value
_RESPONSE_TAG: Final = b"\x0a"  # the one field of a RangeStreamResponse


class RangeStreamService:
    """All parts are of the revision at which the list began. One that is compacted meanwhile ends
    it with etcd's error."""

    __slots__ = ("_access", "_backend", "_headers", "_limits", "_lists")

    def __init__(self, backend: Backend, limits: Limits, headers: Headers, access: Access) -> None:
        self._access = access
        self._backend = backend
        self._headers = headers
        self._limits = limits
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
            with closing(_Parts(self._backend, self._headers, stream)) as parts:
                if wanted.sort_target == pb.RangeRequest.KEY:
                    async with self._lists.place(wanted, stream):
                        await self._send(wanted, stream, parts)
                else:  # any key may be the first, so all are read at once, as for Range
                    read = partial(self._read, wanted, stream)
                    send = partial(self._send_sorted, wanted, stream, parts)
                    await self._lists.serve((wanted,), read, send, stream)
        except BackendFailure as failure:
            raise translate(failure) from failure

    async def _send(self, wanted: Range, stream: Stream, parts: _Parts) -> None:
        """In the order of keys, each part is read when it is its turn."""
        left = wanted.limit if wanted.limit > 0 else 0  # 0: no end
        keys = FIRST_KEYS
        begun: RangeResult | None = None  # the first part
        while True:
            limit = min(keys, left) if left else keys
            found = await self._read(wanted._replace(limit=limit), stream)
            begun = begun or found
            part = _part_of(found.kvs)
            more = found.more or len(part.kvs) < len(found.kvs)
            if left:
                left -= len(part.kvs)
            if not more or (wanted.limit > 0 and left == 0):
                await parts.send(part, begun._replace(more=more))
                return
            await parts.send(part)
            keys, last = part.next_keys, part.kvs[-1].key
            wanted = wanted._replace(key=last + b"\0", revision=_revision(wanted, begun))
            await long_work.others_first()

    async def _send_sorted(
        self, wanted: Range, stream: Stream, parts: _Parts, whole: RangeResult
    ) -> None:
        """Large values are loaded part by part, unless they tell the order."""
        with values.keeping(self._backend):
            if whole.finish is not None:
                await answer_size.check(whole, self._limits)
                whole = await long_answers.finished(self._backend, whole, whole.finish)
            start, keys = 0, FIRST_KEYS
            while True:
                part = _part_of(whole.kvs[start : start + keys])
                start += len(part.kvs)
                if start == len(whole.kvs):
                    await parts.send(part, whole)
                    return
                await parts.send(part)
                keys = part.next_keys
                await long_work.others_first()
                self._access.check(wanted, stream)
                # Or a slow reader would have all members keep what was dropped.
                if _revision(wanted, whole) < self._backend.compact_revision:
                    raise Refusal.COMPACTED.error()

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
        self._pipeline: Pipeline[InParts] = Pipeline(values.read_ahead(backend))

    async def send(self, part: _Part, end: RangeResult | None = None) -> None:
        """Now, or with a later one. Only the last part, which is given `end`, has a header, the
        count of all keys, and whether there are more."""
        work = partial(self._encode, part.kvs, end)
        for message in await self._pipeline.add(work, part.size, is_last=end is not None):
            await self._stream.send(message)

    async def _encode(self, kvs: Sequence[KeyValue], end: RangeResult | None) -> InParts:
        fields = await long_answers.keys(self._backend, convert.KVS_TAG, kvs)
        if end is not None:
            rest = pb.RangeResponse(more=end.more, count=end.count)
            fields = [self._headers.encoded(end.revision), *fields, rest.SerializeToString()]
        message = InParts(_RESPONSE_TAG + varint(sum(map(len, fields))))
        message.parts += fields
        return message

    def close(self) -> None:
        self._pipeline.close()


class _Part(NamedTuple):
    kvs: Sequence[KeyValue]
    size: int  # about

    @property
    def next_keys(self) -> int:
        """So many fill the next one, if they are like these."""
        count = len(self.kvs)
        return max(1, min(2 * count, count * PART_BYTES // self.size, KEYS_MAX))


def _part_of(kvs: Sequence[KeyValue]) -> _Part:
    """All of them, or the first ones if their values are much larger than was expected."""
    while True:
        size = answer_size.of_keys(kvs) + _FIELDS_BYTES * len(kvs)
        if size <= 2 * PART_BYTES or len(kvs) == 1:
            return _Part(kvs, size)
        kvs = kvs[: len(kvs) // 2]


def _revision(wanted: Range, found: RangeResult) -> int:
    return wanted.revision if wanted.revision > 0 else found.revision
