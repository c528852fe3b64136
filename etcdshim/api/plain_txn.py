"""Transactions about a few single keys, read and answered without message objects.

Nearly all writes of an API server are swaps: put or delete the key if nobody has changed it, else
read it. These are looked for first, and may be of any size.
"""

from collections.abc import Callable, Iterable, Sequence
from typing import Final

from etcdshim.api.checks import FEW_OPERATIONS
from etcdshim.api.key_value import messages
from racos.mvcc import txn_bytes
from racos.mvcc.command import (
    CodedValue,
    DeleteResult,
    Operation,
    Put,
    PutResult,
    Range,
    RangeResult,
    Txn,
    TxnResult,
)
from racos.mvcc.swap_bytes import find
from racos.mvcc.swaps import guarded
from racos.mvcc.txn_bytes import DELETE, GET, PUT
from racos.varint import SHORT, varint

# The tags of Compare.version, .create_revision, .mod_revision, .value, .lease; of PutRequest.lease.
_REQUEST: Final = txn_bytes.Dialect((0x20, 0x28, 0x30, 0x3A, 0x40), 0x18)
_REVISION: Final = 0x30
_SUCCEEDED: Final = b"\x10\x01"
_ONE_DELETED: Final = b"\x10\x01"
_ONE_FOUND: Final = b"\x20\x01"


def read_txn(message: bytes, read_put: Callable[[bytes], Put | None]) -> Txn | None:
    """The command of a TxnRequest that is a swap; None for any other. `read_put` does the same for
    a PutRequest."""
    try:
        found = find(message, 0, _REVISION)
    except IndexError:
        return None
    if found is None or found.end != len(message):
        return None
    if found.kind == PUT:
        put = read_put(message[found.start : found.stop])
        return None if put is None else guarded(put, found.revision, found.reads)
    if found.behind_key != found.stop:
        return None
    return guarded(found.key, found.revision, found.reads)


def read_short(message: bytes, max_ops: int) -> Txn | None:
    """Likewise of one of any shape, with few guards and operations, that passes `check_txn`."""
    txn = txn_bytes.read(message, 0, len(message), _REQUEST, min(max_ops, FEW_OPERATIONS))
    return None if txn is None or _clashes(txn.success) or _clashes(txn.failure) else txn


def _clashes(branch: Sequence[Operation]) -> bool:
    if len(branch) < 2:
        return False
    written = [each[0] for each in branch if type(each) is not Range]
    return len(set(written)) < len(written)


def written(
    result: TxnResult, header: bytes, cached: Callable[[CodedValue], bytes | None]
) -> bytes | None:
    """The TxnResponse to such a transaction. None if it has read a value that is large, or is not
    `cached`."""
    parts = [header, _SUCCEEDED if result.succeeded else b""]
    for response in result.responses:
        if type(response) is PutResult:
            kind, end = PUT, b""
        elif type(response) is DeleteResult:
            kind, end = DELETE, _ONE_DELETED if response.deleted else b""
        else:
            assert type(response) is RangeResult
            kind, end = GET, _ONE_FOUND if response.count else b""
            if kvs := response.kvs:
                (message,) = messages((kvs[0].key,), kvs, cached)
                if message is None:
                    return None
                end = _one_key(message)
        parts.append(_response(kind, response[0], end))
    return b"".join(parts)


def gets(header: bytes, revision: int, found: Iterable[bytes | None]) -> bytes:
    """The TxnResponse to gets without guards, which have found these KeyValue messages, or none."""
    responses = [_response(GET, revision, _one_key(each) if each else b"") for each in found]
    return succeeded(header, responses)


def succeeded(header: bytes, responses: Iterable[bytes]) -> bytes:
    """The TxnResponse with these answers of its operations."""
    return b"".join((header, _SUCCEEDED, *responses))


def _one_key(message: bytes) -> bytes:
    return b"\x12%b%b%b" % (SHORT[len(message)], message, _ONE_FOUND)


def _response(kind: int, revision: int, end: bytes) -> bytes:
    """An operation's answer; its header has the revision alone."""
    number = varint(revision)
    size = 3 + len(number) + len(end)
    inner = SHORT[size]
    outer = SHORT[1 + len(inner) + size]
    return b"\x1a%b%c%b\x0a%c\x18%b%b" % (outer, kind, inner, 1 + len(number), number, end)
