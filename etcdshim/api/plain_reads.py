"""Plain calls that read (`etcdshim.api.plain`)."""

from collections.abc import Callable, Coroutine, Iterable, Sequence
from functools import partial
from itertools import repeat
from operator import attrgetter
from typing import Any, Final, cast

from etcdshim.accounts.access import Access
from etcdshim.api import admission
from etcdshim.api.catch_up import is_ahead
from etcdshim.api.checks import check_range, is_read_only
from etcdshim.api.convert import KVS_TAG, to_range
from etcdshim.api.handover import failure_of, ordinary, parsed
from etcdshim.api.header import Headers, check_call
from etcdshim.api.key_value import around_value, first_fields, messages
from etcdshim.api.kv import KvService
from etcdshim.api.long_answers import in_txn
from etcdshim.api.long_lists import SHORT_KEYS_MAX
from etcdshim.api.plain_txn import gets, succeeded, written
from etcdshim.backend import Backend
from etcdshim.errors import BackendFailure, translate
from etcdshim.limits import Limits
from etcdshim.pb import rpc_pb2 as pb
from etcdshim.rpc.burst import Answers, Burst
from etcdshim.rpc.call import Call
from etcdshim.rpc.unary import JOINED_BYTES_MAX, Answer, Answerer, Answering, UnaryCall
from etcdshim.rpc.wire import frame, frame_head, pack_prefix
from racos.mvcc.command import CodedValue, KeyValue, Range, RangeResult, Txn, TxnResult
from racos.mvcc.encoding import decode_record
from racos.mvcc.listing import Listing
from racos.mvcc.txn_bytes import ONLY_KEY
from racos.varint import SHORT, varint

SERIALIZABLE: Final = b"\x38\x01"  # the field behind a get's key
_KEY: Final = 0x0A  # the tag of that
_new: Final = tuple.__new__  # of a command, without a Python function in between
_MORE, _COUNT = b"\x18\x01", b"\x20"  # of a RangeResponse
_ONE_KEY: Final = _COUNT + b"\x01"
# Of a transaction. A barrier lets all go on at once: those with more take turns (`admission`).
_GETS_MAX: Final = 4
_RANGE_END: Final = attrgetter("range_end")

# The answer to a transaction of these; None if a value is large, or it takes a wait.
type _Read = Callable[[Sequence[Range]], bytes | None]


class PlainReads:
    """A get that is a key and nothing else is read by hand, all others by protobuf. Who reads is
    asked when it is answered."""

    __slots__ = ("_access", "_backend", "_gate", "_gets_max", "_headers", "_kv")

    def __init__(
        self, backend: Backend, limits: Limits, headers: Headers, access: Access, kv: KvService
    ) -> None:
        self._access = access
        self._gate = access.gate
        self._backend = backend
        self._kv = kv
        self._headers = headers
        self._gets_max = min(_GETS_MAX, limits.max_txn_ops)

    def range(self, call: UnaryCall) -> bool:
        if call.rest:
            return False
        waits = read_get(call.message)
        key = waits or read_get(call.message, SERIALIZABLE)
        if not key:
            return self._range_with_options(call)
        check_call(call, self._backend)
        call.message, call.answer = key, self._answer_key  # the key is all that is left to say
        if waits:
            self._backend.read(call)
        else:
            call.set_result(None)
        return True

    def ranges(self, burst: Burst) -> bool:
        """Serializable ones do not wait with others: a mix is no burst."""
        waits = bool(read_get(burst.messages[0]))
        keys = list(map(read_get, burst.messages, repeat(b"" if waits else SERIALIZABLE)))
        check_call(burst, self._backend)
        if all(keys):
            burst.messages = keys  # as in `range`
            burst.answers, burst.answer = self._answer_keys, self._answer_key
        elif commands := self._alike(burst.messages):
            burst.answers, burst.answer = partial(self._answer_all, commands), self._answer_apart
            waits = not commands[0].serializable
        else:
            return False
        burst.share = _get_at
        if waits:
            self._backend.read_all(burst.count, burst)
        else:
            burst.set_result(None)
        return True

    def txn(self, call: UnaryCall, txn: Txn | None) -> bool:
        """`txn` is the command, if its gets are keys and nothing else."""
        read: _Read = self._keys_of_txn
        if txn is None:
            txn, read = self._gets_of(call.message), self._gets_of_txn
        if txn is None or txn.compare or txn.failure or not 0 < len(txn.success) <= self._gets_max:
            return False
        check_call(call, self._backend)
        reads = cast("tuple[Range, ...]", txn.success)
        for each in reads:
            check_range(each)
        if any(map(_RANGE_END, reads)):
            read = partial(self._lists_of_txn, call)
        call.answer = partial(self._answer_txn, read, reads)
        return self._wait(reads, call)

    def _range_with_options(self, call: UnaryCall) -> bool:
        request = parsed(pb.RangeRequest, call.message)
        if request is None:
            return False
        command = to_range(request)
        check_call(call, self._backend)
        check_range(command)
        call.answer = partial(self._answer, command)
        return self._wait((command,), call)

    def _wait(self, reads: Sequence[Range], call: UnaryCall) -> bool:
        if not all(each.serializable for each in reads):
            self._backend.read(call)
        elif is_ahead(reads, self._backend):
            return False
        else:
            call.set_result(None)
        return True

    def _alike(self, requests: Sequence[bytes]) -> list[Range]:
        """Their commands; none unless all are short, and all wait for a barrier or none waits."""
        commands: list[Range] = []
        for command in map(_short, requests):
            if command is None or (commands and command.serializable != commands[0].serializable):
                return []
            check_range(command)
            commands.append(command)
        return [] if commands[0].serializable and is_ahead(commands, self._backend) else commands

    def _gets_of(self, message: bytes) -> Txn | None:
        """In a transaction a negative revision is not the present one (`check_ranges`)."""
        request = parsed(pb.TxnRequest, message)
        if request is None or request.compare or request.failure:
            return None
        if len(request.success) > self._gets_max or not is_read_only(request):
            return None
        reads = tuple(to_range(each.request_range) for each in request.success)
        if any(each.revision < 0 for each in reads):
            return None
        return _new(Txn, ((), reads, ()))

    # -- once all that a call must see is applied here ---------------------------------------------

    def _answer_keys(self, burst: Burst, _outcome: None) -> Answers:
        keys = burst.messages
        if not self._may_read(map(_get_of, keys), burst):
            return [None] * burst.count
        records = self._backend.present(keys)
        header = self._headers.now()
        missing = frame(header)
        found = messages(keys, records, self._backend.cached)
        start, around = header + KVS_TAG, len(header) + len(KVS_TAG) + len(_ONE_KEY)
        answers: list[Answer | Answerer] = []
        for key, record, message in zip(keys, records, found, strict=True):
            if record is None:
                answers.append(missing)
            elif message is None:
                answers.append(self._got(header, decode_record(key, record)))
            else:
                length = SHORT[len(message)]
                prefix = pack_prefix(around + len(length) + len(message))
                answers.append(b"".join((prefix, start, length, message, _ONE_KEY)))
        return answers

    def _may_read(self, reads: Iterable[Range], call: Call) -> bool:
        """Whether that is known here."""
        return not self._gate.accounts.enabled or self._access.vouch(reads, call) is not None

    def _got(self, header: bytes, kv: KeyValue, command: Range | None = None) -> Answer | Answerer:
        """The answer to a get, unless its value is to be fetched. No `command`: just the key."""
        value = kv.value if isinstance(kv.value, bytes) else self._backend.cached(kv.value)
        if value is None:
            return partial(self._wait_for_value, header, kv, command)
        return _found(header, kv, value)

    def _wait_for_value(
        self, header: bytes, kv: KeyValue, command: Range | None, call: UnaryCall, _outcome: None
    ) -> Answering:
        if not self._kv.fetches.begin(cast("CodedValue", kv.value), call):
            return self._fetch(command or _get_of(kv.key), call)
        call.answer = partial(_fetched, header, kv)
        return None

    def _answer_key(self, call: UnaryCall, outcome: Any) -> Answering:
        """Its message is the key."""
        return self._answer(_get_of(call.message), call, outcome)

    def _answer(self, command: Range, call: UnaryCall, outcome: Any) -> Answering:
        if outcome is not None:
            raise failure_of(outcome)
        try:
            result = self._read(command, call)
            answer = None if result is None else self._written(command, result, call)
        except BackendFailure as failure:
            raise translate(failure) from failure
        if answer is None:
            return self._later(command, call, result)
        return answer(call, None) if callable(answer) else answer

    def _answer_all(self, commands: Sequence[Range], burst: Burst, _outcome: None) -> Answers:
        answers: list[Answer | Answerer | None] = []
        for command in commands:
            result = self._read(command, burst)
            answers.append(None if result is None else self._written(command, result, burst))
        return answers

    def _answer_apart(self, call: UnaryCall, outcome: Any) -> Coroutine[Any, Any, Answer]:
        if outcome is not None:
            raise failure_of(outcome)
        return self._later(to_range(pb.RangeRequest.FromString(call.message)), call)

    def _read(self, command: Range, call: Call) -> RangeResult | None:
        """None if it takes a wait. Raises what the backend does."""
        if not self._may_read((command,), call):
            return None
        if command.range_end and (not admission.is_free() or self._backend.is_long(command)):
            return None
        return self._backend.range(command)

    def _written(self, command: Range, result: RangeResult, call: Call) -> Answer | Answerer | None:
        """None of a list that takes a wait."""
        header = self._headers.encoded(result.revision)
        if not result.kvs:
            return _none(header, result)
        if not command.range_end:
            return self._got(header, result.kvs[0], command)
        listed = self._listed(result, call)
        return listed and _framed(header, *listed)

    def _listed(self, result: RangeResult, call: Call) -> tuple[bytes, bytes] | None:
        """The keys of a RangeResponse, and what follows them. None if it takes a wait."""
        if result.finish is not None:
            return None
        kvs = Listing.of(result.kvs)
        if not self._kv.lists.is_at_hand(kvs, call):
            return None
        if self._kv.repeated.note(result):
            fields, count = self._kv.repeated.first_fields(kvs)
        else:
            fields, count = first_fields(KVS_TAG, kvs, self._backend.cached)
        end = (_MORE if result.more else b"") + _COUNT + varint(result.count)
        return (fields, end) if count == len(kvs) else None

    def _later(
        self, command: Range, call: UnaryCall, result: RangeResult | None = None
    ) -> Coroutine[Any, Any, Answer]:
        if command.range_end:
            return ordinary(self._kv.list_here, command, call, [] if result is None else [result])
        return self._fetch(command, call)

    async def _fetch(self, command: Range, call: UnaryCall) -> Answer:
        """As the ordinary handler, which would copy a large value twice."""
        try:
            if self._gate.accounts.enabled:
                await self._access.admit(command, call)
            result, loaded = await self._kv.fetches.get(command, self._backend.range(command), call)
        except BackendFailure as failure:
            raise translate(failure) from failure
        header = self._headers.encoded(result.revision)
        if not result.kvs:
            return _none(header, result)
        value = result.kvs[0].value
        return _found(header, result.kvs[0], value if isinstance(value, bytes) else loaded[value])

    def _answer_txn(
        self,
        read: _Read,
        reads: tuple[Range, ...],
        call: UnaryCall,
        outcome: Any,
    ) -> bytes | Coroutine[Any, Any, Answer]:
        if outcome is not None:
            raise failure_of(outcome)
        try:
            answer = read(reads) if self._may_read(reads, call) else None
        except BackendFailure as failure:
            raise translate(failure) from failure
        if answer is None:
            return ordinary(self._kv.read_here, Txn((), reads, ()), call)
        return frame(answer)

    def _keys_of_txn(self, reads: Sequence[Range]) -> bytes | None:
        keys = [each.key for each in reads]
        records = self._backend.present(keys)
        found = list(messages(keys, records, self._backend.cached))
        if found.count(None) > records.count(None):
            return None
        revision = self._backend.revision
        return gets(self._headers.encoded(revision), revision, found)

    def _gets_of_txn(self, reads: Sequence[Range]) -> bytes | None:
        if not admission.is_free():  # the past is on the disk
            return None
        results = tuple(map(self._backend.range, reads))
        revision = results[0].revision
        result = _new(TxnResult, (revision, True, results))
        return written(result, self._headers.encoded(revision), self._backend.cached)

    def _lists_of_txn(self, call: Call, reads: Sequence[Range]) -> bytes | None:
        if not admission.is_free() or any(map(self._backend.is_long, reads)):
            return None
        found: list[bytes] = []
        for result in map(self._backend.range, reads):
            listed = self._listed(result, call) if result.kvs else (_counted(result),)
            if listed is None:
                return None
            found += in_txn(result, listed)
        return succeeded(self._headers.encoded(self._backend.revision), found)


def _get_of(key: bytes) -> Range:
    return _new(Range, (key, *ONLY_KEY))


def _short(message: bytes) -> Range | None:
    """The command of a RangeRequest that asks for a few keys at most. No other is for a burst: that
    makes all its answers before it sees whether the client takes any."""
    request = parsed(pb.RangeRequest, message)
    if request is None:
        return None
    if request.range_end and not (request.count_only or 0 < request.limit <= SHORT_KEYS_MAX):
        return None
    return to_range(request)


def _none(header: bytes, result: RangeResult) -> bytes:
    """The answer without a key: they may be counted only, or filtered."""
    return frame(header + _counted(result))


def _counted(result: RangeResult) -> bytes:
    return _COUNT + varint(result.count) if result.count else b""


def _found(header: bytes, kv: KeyValue, value: bytes) -> Answer:
    """The answer to a get."""
    before, after = around_value(kv, len(value))
    kv_bytes = len(before) + len(value) + len(after)
    start = b"".join((header, KVS_TAG, varint(kv_bytes), before))
    return _framed(start, value, after + _ONE_KEY)


def _fetched(header: bytes, kv: KeyValue, _call: UnaryCall, outcome: Any) -> Answer:
    if not isinstance(outcome, bytes):
        raise failure_of(outcome)
    return _found(header, kv, outcome)


def _framed(start: bytes, body: bytes, end: bytes) -> Answer:
    """A large body is not copied."""
    head = frame_head(len(start) + len(body) + len(end))
    if len(body) < JOINED_BYTES_MAX:
        return b"".join((head, start, body, end))
    return [head + start, body, end]


def _get_at(_outcome: None, _place: int) -> None:
    """The barrier is that of all."""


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
