"""Plain puts and gets: read and answered without message objects, coroutines and futures.

A put of a key and a value, maybe with a lease, a get of one key, and a transaction about a few
single keys are nearly all that clients ask for. Such calls are taken here, with the checks of `kv`.
Whatever else a request says, and one that may be too large or find no room, is left to the ordinary
code there: then nothing was done here.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Coroutine, Mapping, Sequence
from functools import partial
from itertools import repeat
from typing import Any, Final, NamedTuple

from etcdshim.accounts.access import Access
from etcdshim.accounts.tokens import SimpleTokens
from etcdshim.api import quota
from etcdshim.api.checks import SizeCheck
from etcdshim.api.header import Headers, check_call
from etcdshim.api.key_value import around_value, messages
from etcdshim.api.kv import KvService
from etcdshim.api.plain_txn import gets, read_short, read_txn, written
from etcdshim.backend import Backend
from etcdshim.errors import BackendFailure, translate
from etcdshim.limits import Limits
from etcdshim.rpc.burst import Burst
from etcdshim.rpc.call import Call, Reply
from etcdshim.rpc.unary import JOINED_BYTES_MAX, Answer, UnaryCall, framed
from etcdshim.rpc.wire import frame, frame_head, pack_prefix
from racos.mvcc.auth.errors import OldAuthRevision, UserEmpty
from racos.mvcc.command import (
    ByUser,
    CodedValue,
    KeyValue,
    Put,
    PutResult,
    Range,
    RangeResult,
    Txn,
    TxnResult,
)
from racos.mvcc.encoding import decode_record
from racos.varint import SHORT, last_number, varint

_KEY, _VALUE, _LEASE = 0x0A, 0x12, 0x18  # tags of a put's fields; a get's key has the first
_new: Final = tuple.__new__  # of a command, without a Python function in between
_NOTHING_ELSE: Final = Range(b"")[1:]
SERIALIZABLE: Final = b"\x38\x01"  # the field behind a get's key
_KVS_TAG: Final = b"\x12"
_ONE_KEY: Final = b"\x20\x01"  # a count of 1
# Of a transaction. A barrier lets all go on at once: those with more take turns (`admission`).
_GETS_MAX: Final = 4
_OVERTAKEN: Final = (UserEmpty, OldAuthRevision)  # by a change of users and roles: to be sent again


class PlainRoute(NamedTuple):
    """What `Unary.plain` and `Unary.burst` are."""

    call: Callable[[UnaryCall], bool] | None = None
    burst: Callable[[Burst], bool] | None = None


def plain_routes(
    backend: Backend,
    limits: Limits,
    headers: Headers,
    access: Access | None = None,
    kv: KvService | None = None,
) -> Mapping[str, PlainRoute]:
    """By path. A backend that was written for an earlier version has no bursts, or none of it."""
    if not (hasattr(backend, "submit") and hasattr(backend, "read")):
        return {}
    access = access or Access(backend, SimpleTokens(backend))
    kv = kv or KvService(backend, limits, headers, access)
    calls = PlainCalls(backend, limits, headers, access, kv)
    bursts = hasattr(backend, "submit_all") and hasattr(backend, "read_all")
    return {
        "/etcdserverpb.KV/Put": PlainRoute(calls.put, calls.puts if bursts else None),
        "/etcdserverpb.KV/Range": PlainRoute(calls.range, calls.gets if bursts else None),
        "/etcdserverpb.KV/Txn": PlainRoute(calls.txn),
    }


class PlainCalls:
    """Each method says whether the call, or all of a burst, is plain, and was taken. While callers
    are asked who they are, writes are taken from those of whom it is known that they may; who reads
    is asked when it is answered. Nobody is refused here, as this member may not know all yet."""

    __slots__ = (
        "_access",
        "_backend",
        "_gate",
        "_headers",
        "_kv",
        "_max_txn_ops",
        "_size",
    )

    def __init__(
        self,
        backend: Backend,
        limits: Limits,
        headers: Headers,
        access: Access,
        kv: KvService,
    ) -> None:
        self._access = access
        self._gate = access.gate
        self._backend = backend
        self._kv = kv
        self._headers = headers
        self._max_txn_ops = limits.max_txn_ops
        self._size = SizeCheck(limits.max_request_bytes, backend.member_id)

    def put(self, call: UnaryCall) -> bool:
        put = read_put(call.message, call.rest)
        if put is None:
            return False
        check_call(call, self._backend)
        size = len(put.key) + len(put.value)
        if not self._size.is_safe(size) or not self._backend.has_room(quota.PUT_BYTES + size):
            return False
        call.answer = self._answer_put
        if self._gate.accounts.enabled:
            return self._submit_signed(put, call)
        self._backend.submit(put, call)
        return True

    def txn(self, call: UnaryCall) -> bool:
        if call.rest or not self._max_txn_ops:
            return False
        txn = read_txn(call.message, read_put) or read_short(call.message, self._max_txn_ops)
        if txn is None:
            return False
        check_call(call, self._backend)
        kinds = list(map(type, txn.success + txn.failure))
        if kinds.count(Range) == len(kinds):
            return self._submit_gets(txn, call)
        cost = quota.PUT_BYTES * kinds.count(Put) + len(call.message) if Put in kinds else 0
        if not self._size.is_safe(len(call.message)) or not self._backend.has_room(cost):
            return False
        call.answer = self._answer_txn
        if self._gate.accounts.enabled:
            return self._submit_signed(txn, call)
        self._backend.submit(txn, call)
        return True

    def _submit_gets(self, txn: Txn, call: UnaryCall) -> bool:
        if txn.compare or txn.failure or not 0 < len(txn.success) <= _GETS_MAX:
            return False
        call.answer = partial(self._answer_txn_of_gets, txn)
        self._backend.read(call)
        return True

    def _submit_signed(self, command: Put | Txn, call: UnaryCall) -> bool:
        caller = self._access.vouch((command,), call)
        if caller is not None:
            self._backend.submit(_new(ByUser, (command, caller)), call)
        return caller is not None

    def range(self, call: UnaryCall) -> bool:
        if call.rest:
            return False
        waits = read_get(call.message)
        key = waits or read_get(call.message, SERIALIZABLE)
        if not key:
            return False
        check_call(call, self._backend)
        call.message, call.answer = key, self._answer_get  # the key is all that is left to say
        if waits:
            self._backend.read(call)
        else:
            call.set_result(None)
        return True

    def puts(self, burst: Burst) -> bool:
        """Not with a lease: one of them could be gone, and then they do not come to the same."""
        puts: list[Put] = []
        for put in map(read_put, burst.messages):
            if put is None or put.lease:
                return False
            puts.append(put)
        check_call(burst, self._backend)
        sizes = list(map(len, burst.messages))
        cost = quota.PUT_BYTES * burst.count + sum(sizes)
        if not self._size.is_safe(max(sizes)) or not self._backend.has_room(cost):
            return False
        commands: list[Put] | list[ByUser] = puts
        if self._gate.accounts.enabled:
            caller = self._access.vouch(puts, burst)
            if caller is None:
                return False
            commands = [_new(ByUser, (put, caller)) for put in puts]
        burst.answers, burst.answer, burst.share = self._answer_puts, self._answer_put, _put_at
        self._backend.submit_all(commands, burst)
        return True

    def gets(self, burst: Burst) -> bool:
        """Serializable ones do not wait with others: a mix is no burst."""
        waits = read_get(burst.messages[0])
        keys = list(map(read_get, burst.messages, repeat(b"" if waits else SERIALIZABLE)))
        if not all(keys):
            return False
        check_call(burst, self._backend)
        burst.messages = keys  # as in `range`
        burst.answers, burst.answer, burst.share = self._answer_gets, self._answer_get, _get_at
        if waits:
            self._backend.read_all(burst.count, burst)
        else:
            burst.set_result(None)
        return True

    def _answer_puts(self, burst: Burst, first: PutResult) -> Sequence[bytes]:
        return self._headers.framed(first.revision, burst.count)

    def _answer_gets(self, burst: Burst, _outcome: None) -> Sequence[Answer | None]:
        keys = burst.messages
        if self._gate.accounts.enabled and not self._may_read(keys, burst):
            return [None] * burst.count
        records = self._backend.present(keys)
        header = self._headers.now()
        missing = frame(header)
        found = messages(keys, records, self._backend.cached)
        start, around = header + _KVS_TAG, len(header) + len(_KVS_TAG) + len(_ONE_KEY)
        answers: list[Answer | None] = []
        for key, record, message in zip(keys, records, found, strict=True):
            if record is None:
                answers.append(missing)
            elif message is None:
                answers.append(self._at_hand(header, decode_record(key, record)))
            else:
                length = SHORT[len(message)]
                prefix = pack_prefix(around + len(length) + len(message))
                answers.append(b"".join((prefix, start, length, message, _ONE_KEY)))
        return answers

    def _may_read(self, keys: Sequence[bytes], call: Call) -> bool:
        asked = [_new(Range, (key, *_NOTHING_ELSE)) for key in keys]
        return self._access.vouch(asked, call) is not None

    def _at_hand(self, header: bytes, kv: KeyValue) -> Answer | None:
        """The answer to a get, unless its value is to be fetched."""
        value = kv.value if isinstance(kv.value, bytes) else self._backend.cached(kv.value)
        return None if value is None else _found(header, kv, value)

    def _answer_put(self, call: UnaryCall, outcome: Any) -> bytes | Coroutine[Any, Any, bytes]:
        if type(outcome) is not PutResult:
            if isinstance(outcome, _OVERTAKEN):
                return self._put_by_user(call)
            raise _failure(outcome)
        return frame(self._headers.encoded(outcome.revision))

    def _answer_txn(self, call: UnaryCall, outcome: Any) -> bytes | Coroutine[Any, Any, Answer]:
        if type(outcome) is TxnResult:
            header = self._headers.encoded(outcome.revision)
            answer = written(outcome, header, self._backend.cached)
            return _ordinary(self._kv.answer_txn, outcome) if answer is None else frame(answer)
        if isinstance(outcome, _OVERTAKEN):
            return _ordinary(self._txn_by_user, call)
        raise _failure(outcome)

    async def _txn_by_user(self, call: UnaryCall) -> Reply:
        txn = read_txn(call.message, read_put) or read_short(call.message, self._max_txn_ops)
        assert txn is not None
        result = await self._access.propose(txn, call)
        assert isinstance(result, TxnResult)
        return await self._kv.answer_txn(result)

    def _answer_txn_of_gets(
        self, txn: Txn, call: UnaryCall, outcome: Any
    ) -> bytes | Coroutine[Any, Any, Answer]:
        if outcome is not None:
            raise _failure(outcome)
        if self._gate.accounts.enabled and self._access.vouch((txn,), call) is None:
            return _ordinary(self._kv.read_here, txn, call)
        keys = [each.key for each in txn.success if type(each) is Range]
        try:
            records = self._backend.present(keys)
        except BackendFailure as failure:
            raise translate(failure) from failure
        found = list(messages(keys, records, self._backend.cached))
        if found.count(None) > records.count(None):  # a value is large, or is to be fetched
            return _ordinary(self._kv.read_here, txn, call)
        revision = self._backend.revision
        return frame(gets(self._headers.encoded(revision), revision, found))

    def _answer_get(self, call: UnaryCall, outcome: Any) -> Answer | Coroutine[Any, Any, Answer]:
        """All that the call must see is applied here; its message is the key."""
        if outcome is not None:
            raise _failure(outcome)
        if self._gate.accounts.enabled and not self._may_read((call.message,), call):
            return self._get_by_user(call)
        return self._get(call)

    async def _put_by_user(self, call: UnaryCall) -> bytes:
        put = read_put(call.message, call.rest)
        assert put is not None
        try:
            result = await self._access.propose(put, call)
        except BackendFailure as failure:
            raise translate(failure) from failure
        return frame(self._headers.encoded(result.revision))

    async def _get_by_user(self, call: UnaryCall) -> Answer:
        try:
            await self._access.admit(Range(call.message), call)
        except BackendFailure as failure:
            raise translate(failure) from failure
        answer = self._get(call)
        return await answer if isinstance(answer, Coroutine) else answer

    def _get(self, call: UnaryCall) -> Answer | Coroutine[Any, Any, Answer]:
        try:
            result = self._backend.range(_new(Range, (call.message, *_NOTHING_ELSE)))
        except BackendFailure as failure:
            raise translate(failure) from failure
        if not result.kvs:
            return frame(self._headers.encoded(result.revision))
        value = result.kvs[0].value
        if isinstance(value, CodedValue):
            found = self._backend.cached(value)
            if found is None:
                return self._load(result, call)
            value = found
        return _found(self._headers.encoded(result.revision), result.kvs[0], value)

    async def _load(self, result: RangeResult, call: UnaryCall) -> Answer:
        try:
            result, loaded = await self._kv.fetches.get(Range(call.message), result, call)
        except BackendFailure as failure:
            raise translate(failure) from failure
        header = self._headers.encoded(result.revision)
        if not result.kvs:
            return frame(header)
        value = result.kvs[0].value
        return _found(header, result.kvs[0], value if isinstance(value, bytes) else loaded[value])


async def _ordinary(handler: Callable[..., Awaitable[Reply]], *arguments: object) -> Answer:
    """What is left of a call goes the way of all others."""
    try:
        return framed(await handler(*arguments))
    except BackendFailure as failure:
        raise translate(failure) from failure


def _found(header: bytes, kv: KeyValue, value: bytes) -> Answer:
    """The answer to a get."""
    before, after = around_value(kv, len(value))
    kv_bytes = len(before) + len(value) + len(after)
    start = b"".join((header, _KVS_TAG, varint(kv_bytes), before))
    after += _ONE_KEY
    head = frame_head(len(start) + len(value) + len(after))
    if len(value) < JOINED_BYTES_MAX:
        return b"".join((head, start, value, after))
    return [head + start, value, after]


def _put_at(first: PutResult, place: int) -> PutResult:
    return PutResult(first.revision + place, None)


def _get_at(_outcome: None, _place: int) -> None:
    """The barrier is that of all."""


def _failure(outcome: Any) -> Exception:
    """What to raise for what the backend could not do."""
    if isinstance(outcome, BackendFailure):
        return translate(outcome)
    assert isinstance(outcome, Exception), f"no such outcome: {outcome!r}"
    return outcome


def read_put(message: bytes, rest: Sequence[bytes] = ()) -> Put | None:
    """The command of a PutRequest that is a key, a value and maybe a lease, in this order.

    None for any other, and if key or value is empty, or the key has 16 KiB. Lengths are written out
    here, as a call for each would cost more than all else. `rest` follows the message, if that came
    in parts: then they are joined here, without the copies that joining them before would cost.
    """
    end = len(message)
    try:
        size, key = message[1], 2
        if size >= 0x80:
            size += message[2] - 1 << 7
            key = 3
        at = key + size
        if message[0] != _KEY or message[at] != _VALUE or not 0 < size < 1 << 14:
            return None
        size, value = message[at + 1], at + 2
        if size >= 0x80:
            size += message[value] - 1 << 7
            value += 1
            if size >= 1 << 14:
                size += message[value] - 1 << 14
                value += 1
        if not 0 < size < 1 << 21:
            return None
        if rest:
            if value + size != end + sum(map(len, rest)) or value > end:
                return None
            joined = b"".join((memoryview(message)[value:], *rest))
            return _new(Put, (message[key:at], joined, 0, False, False, False))
        stop = value + size
        lease = 0 if stop == end else last_number(message, _LEASE, stop, end)
    except IndexError:
        return None
    if lease < 0:
        return None
    return _new(Put, (message[key:at], message[value:stop], lease, False, False, False))


def read_get(message: bytes, rest: bytes = b"") -> bytes:
    """The key of a RangeRequest that is a key, then these bytes, and nothing else.

    Empty for any other, and if the key has 16 KiB.
    """
    if len(message) < 3 or message[0] != _KEY:
        return b""
    size, key = message[1], 2
    if size >= 0x80:
        size += message[2] - 1 << 7
        key = 3
    stop = key + size
    is_all = size < 1 << 14 and stop <= len(message) and message[stop:] == rest
    return message[key:stop] if is_all else b""
