"""What etcd checks in a request before it looks at the store, in etcd's order."""

from collections.abc import Collection, Sequence
from itertools import repeat

from etcdshim.api.convert import to_compare, to_delete, to_put, to_range
from etcdshim.api.large_put import AnyPut
from etcdshim.errors import Refusal
from etcdshim.pb import rpc_pb2 as pb
from racos.mvcc.bounds import Bounds, bounds_of, is_within
from racos.mvcc.command import DeleteRange, Operation, Put, Range, Txn

FEW_OPERATIONS = 16  # of a transaction that is read at once
_SORT_ORDERS = frozenset(pb.RangeRequest.SortOrder.values())
_SORT_TARGETS = frozenset(pb.RangeRequest.SortTarget.values())


def check_range(request: pb.RangeRequest | Range) -> None:
    if not request.key:
        raise Refusal.KEY_NOT_PROVIDED.error()
    if request.sort_order not in _SORT_ORDERS or request.sort_target not in _SORT_TARGETS:
        raise Refusal.INVALID_SORT.error()


def check_streamed(request: pb.RangeRequest) -> None:
    """What etcd refuses of a list in parts. A sort target without an order is not among it."""
    by_key = request.sort_target == pb.RangeRequest.KEY
    if request.sort_order and not (by_key and request.sort_order == pb.RangeRequest.ASCEND):
        raise Refusal.STREAM_SORTED.error()
    if (
        request.min_mod_revision
        or request.max_mod_revision
        or request.min_create_revision
        or request.max_create_revision
    ):
        raise Refusal.STREAM_FILTERED.error()


def check_put(request: AnyPut | Put) -> None:
    if not request.key:
        raise Refusal.KEY_NOT_PROVIDED.error()
    if request.ignore_value and request.value:
        raise Refusal.VALUE_PROVIDED.error()
    if request.ignore_lease and request.lease:
        raise Refusal.LEASE_PROVIDED.error()


def check_delete(request: pb.DeleteRangeRequest | DeleteRange) -> None:
    if not request.key:
        raise Refusal.KEY_NOT_PROVIDED.error()


def has_keys(key: bytes, range_end: bytes) -> bool:
    """Whether a permission for this range would be one for any key."""
    return bool(key) and (range_end in (b"", b"\0") or key < range_end)


def check_txn(request: pb.TxnRequest, max_ops: int) -> Txn:
    """Both branches at every depth: sizes, keys, flags, then doubly written keys.

    Returns the command, as a look at a message's field costs more than all that is checked of it.
    """
    txn = _check_txn_shape(request, max_ops)
    for branch in (txn.success, txn.failure):
        # One plain operation cannot clash; most transactions in use have just that.
        if len(branch) > 1 or (branch and type(branch[0]) is Txn):
            _branch_writes(branch)
    return txn


def _check_txn_shape(request: pb.TxnRequest, max_ops: int) -> Txn:
    ops = max(len(request.compare), len(request.success), len(request.failure))
    if ops > max_ops:
        raise Refusal.TOO_MANY_OPS.error()
    compares = tuple(map(to_compare, request.compare))
    for compare in compares:
        if not compare.key:
            raise Refusal.KEY_NOT_PROVIDED.error()
    success = tuple(map(_check_operation, request.success, repeat(max_ops - ops)))
    failure = tuple(map(_check_operation, request.failure, repeat(max_ops - ops)))
    return Txn(compares, success, failure)


def _check_operation(operation: pb.RequestOp, max_ops: int) -> Operation:
    match operation.WhichOneof("request"):
        case "request_put":
            check_put(put := to_put(operation.request_put))
            return put
        case "request_range":
            check_range(read := to_range(operation.request_range))
            return read
        case "request_delete_range":
            check_delete(delete := to_delete(operation.request_delete_range))
            return delete
        case "request_txn":
            return _check_txn_shape(operation.request_txn, max_ops)
        case _:
            raise Refusal.KEY_NOT_FOUND.error()  # what etcd says of an operation without content


class _Writes:
    """The keys that a branch puts and the spans that it deletes."""

    __slots__ = ("_deleted", "puts", "spans")

    def __init__(self) -> None:
        self.puts: set[bytes] = set()
        self.spans: list[tuple[bytes, bytes]] = []
        self._deleted: Bounds | None = ()  # None: not worked out, as no put has asked

    def delete(self, spans: Sequence[tuple[bytes, bytes]]) -> None:
        if spans:
            self.spans.extend(spans)
            self._deleted = None

    def put(self, keys: Collection[bytes]) -> None:
        """Note puts; refuse one that meets another put, or a delete.

        A span whose end is not above its start matches nothing. That includes the open end, a zero
        byte: etcd does not see a put above an open-ended delete as a clash (compared with 3.5.1).
        """
        if not keys:
            return
        if self._deleted is None:
            self._deleted = bounds_of((start, end) for start, end in self.spans if start < end)
        count = len(self.puts) + len(keys)
        self.puts.update(keys)
        is_deleted = self._deleted and any(map(is_within, keys, repeat(self._deleted)))
        if is_deleted or len(self.puts) < count:
            raise Refusal.DUPLICATE_KEY.error()


def _branch_writes(branch: Sequence[Operation]) -> _Writes:
    """The branch's writes with those of its nested transactions; refuses a doubly written key.

    The two arms of one nested transaction may overlap, since only one of them will run. The order
    is etcd's: deletes of this level, nested transactions one by one (puts, then deletes), puts of
    this level. So a nested delete clashes with a later nested put, not with an earlier one.
    """
    writes = _Writes()
    deletes = [each for each in branch if type(each) is DeleteRange]
    writes.delete([(key, range_end or key + b"\0") for key, range_end, _ in deletes])
    for nested in [each for each in branch if type(each) is Txn]:
        success, failure = _branch_writes(nested.success), _branch_writes(nested.failure)
        writes.put(success.puts | failure.puts)
        writes.delete(success.spans + failure.spans)
    writes.put([each.key for each in branch if type(each) is Put])
    return writes


def operations_about(request: pb.TxnRequest) -> int:
    """Of the larger branch, or the guards, with nested ones. Of many, the first stands for all: to
    look at each is a good part of reading it."""
    success, failure = request.success, request.failure
    count = max(len(request.compare), len(success), len(failure))
    looked_at = [*success, *failure] if count <= FEW_OPERATIONS else success[:1] + failure[:1]
    nested = sum(
        [operations_about(op.request_txn) for op in looked_at if op.HasField("request_txn")]
    )
    return count + nested * (1 if count <= FEW_OPERATIONS else count)


def is_read_only(request: pb.TxnRequest) -> bool:
    """Only ranges in both branches; a nested transaction counts as a write, as in etcd."""
    return all(op.HasField("request_range") for branch in _branches(request) for op in branch)


def is_serializable(request: pb.TxnRequest) -> bool:
    """A read-only transaction whose ranges may all be answered from this member's state."""
    return all(op.request_range.serializable for branch in _branches(request) for op in branch)


def _branches(request: pb.TxnRequest) -> tuple[Sequence[pb.RequestOp], Sequence[pb.RequestOp]]:
    return request.success, request.failure


class SizeCheck:
    """etcd's limit on a write: it counts the request inside the envelope that its log stores.

    The envelope is a header with the request's id (whose encoded length depends on the member id,
    which is the id's high part), and the tag and length of the request itself.
    """

    __slots__ = ("_limit", "_safe")

    _HEADER = 2 + 1 + 1  # tag and length of the header, tag of the id
    _CHEAP_SLACK = 64  # more than all fields of a put but key and value, tags included

    def __init__(self, max_request_bytes: int, member_id: int) -> None:
        id_bytes = _varint_size((member_id & 0xFFFF) << 48 | 1 << 47)
        self._limit = max_request_bytes - self._HEADER - id_bytes - 1
        self._safe = self._limit - self._CHEAP_SLACK

    def is_safe(self, size: int) -> bool:
        """Whether a message with keys and values of `size` bytes is certainly within the limit."""
        return size <= self._safe

    def check_put(self, request: AnyPut, size: int) -> None:
        """As `check`, without measuring the message when key and value, which have `size` bytes,
        are far from the limit."""
        if size > self._safe:
            self.check(request)

    def check(self, request: AnyPut | pb.DeleteRangeRequest | pb.TxnRequest) -> int:
        """Returns the size of the message."""
        size = request.ByteSize()
        if size + _varint_size(size) > self._limit:
            raise Refusal.REQUEST_TOO_LARGE.error()
        return size


def _varint_size(value: int) -> int:
    return max(1, (value.bit_length() + 6) // 7)
