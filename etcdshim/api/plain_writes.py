"""Plain calls that write (`etcdshim.api.plain`)."""

from collections.abc import Callable, Coroutine, Sequence
from typing import Any, Final

from etcdshim.accounts.access import Access
from etcdshim.api import quota
from etcdshim.api.checks import SizeCheck
from etcdshim.api.handover import failure_of, ordinary
from etcdshim.api.header import Headers, check_call
from etcdshim.api.kv import KvService
from etcdshim.api.plain_txn import read_short, read_txn, written
from etcdshim.backend import Backend
from etcdshim.errors import BackendFailure, translate
from etcdshim.limits import Limits
from etcdshim.rpc.burst import Burst
from etcdshim.rpc.call import Reply
from etcdshim.rpc.unary import Answer, UnaryCall
from etcdshim.rpc.wire import frame
from racos.mvcc.auth.errors import OldAuthRevision, UserEmpty
from racos.mvcc.command import ByUser, Put, PutResult, Range, Txn, TxnResult
from racos.mvcc.txn import orders_values
from racos.varint import last_number

_KEY, _VALUE, _LEASE = 0x0A, 0x12, 0x18  # tags of a put's fields
_new: Final = tuple.__new__  # of a command, without a Python function in between
_OVERTAKEN: Final = (UserEmpty, OldAuthRevision)  # by a change of users and roles: to be sent again


class PlainWrites:
    """While callers are asked who they are, writes are taken from those of whom it is known that
    they may."""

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

    def txn(self, read: Callable[[UnaryCall, Txn | None], bool], call: UnaryCall) -> bool:
        """`read` is offered those that write nothing, or were not understood."""
        if call.rest or not self._max_txn_ops:
            return False
        swap = read_txn(call.message, read_put)
        txn = swap or read_short(call.message, self._max_txn_ops)
        kinds = [] if txn is None else list(map(type, txn.success + txn.failure))
        if txn is None or kinds.count(Range) == len(kinds):
            return read(call, txn)
        if swap is None and orders_values(txn) and not self._kv.compared.are_at_hand(txn):
            return False
        check_call(call, self._backend)
        cost = quota.PUT_BYTES * kinds.count(Put) + len(call.message) if Put in kinds else 0
        if not self._size.is_safe(len(call.message)) or not self._backend.has_room(cost):
            return False
        call.answer = self._answer_txn
        if self._gate.accounts.enabled:
            return self._submit_signed(txn, call)
        self._backend.submit(txn, call)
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

    def _submit_signed(self, command: Put | Txn, call: UnaryCall) -> bool:
        caller = self._access.vouch((command,), call)
        if caller is not None:
            self._backend.submit(_new(ByUser, (command, caller)), call)
        return caller is not None

    def _answer_puts(self, burst: Burst, first: PutResult) -> Sequence[bytes]:
        return self._headers.framed(first.revision, burst.count)

    def _answer_put(self, call: UnaryCall, outcome: Any) -> bytes | Coroutine[Any, Any, bytes]:
        if type(outcome) is not PutResult:
            if isinstance(outcome, _OVERTAKEN):
                return self._put_by_user(call)
            raise failure_of(outcome)
        return frame(self._headers.encoded(outcome.revision))

    def _answer_txn(self, call: UnaryCall, outcome: Any) -> bytes | Coroutine[Any, Any, Answer]:
        if type(outcome) is TxnResult:
            header = self._headers.encoded(outcome.revision)
            answer = written(outcome, header, self._backend.cached)
            return ordinary(self._kv.answer_txn, outcome) if answer is None else frame(answer)
        if isinstance(outcome, _OVERTAKEN):
            return ordinary(self._txn_by_user, call)
        raise failure_of(outcome)

    async def _txn_by_user(self, call: UnaryCall) -> Reply:
        txn = read_txn(call.message, read_put) or read_short(call.message, self._max_txn_ops)
        assert txn is not None
        result = await self._access.propose(txn, call)
        assert isinstance(result, TxnResult)
        return await self._kv.answer_txn(result)

    async def _put_by_user(self, call: UnaryCall) -> bytes:
        put = read_put(call.message, call.rest)
        assert put is not None
        try:
            result = await self._access.propose(put, call)
        except BackendFailure as failure:
            raise translate(failure) from failure
        return frame(self._headers.encoded(result.revision))


def _put_at(first: PutResult, place: int) -> PutResult:
    return PutResult(first.revision + place, None)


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
