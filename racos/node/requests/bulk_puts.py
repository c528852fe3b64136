"""Transactions of nothing but plain puts in a batch's descriptor: how programs load many keys.

Their operations have the bytes of `plain_puts`, but for two tags. Unlike `short_commands` they may
be of any size.
"""

from itertools import repeat
from typing import Final

from racos.mvcc.command import Put, Txn
from racos.node.requests import plain_puts
from racos.varint import number_at

PUTS_MIN: Final = 4  # the usual short transactions shall not pay for a look here
_COMMANDS, _TXN = 0x0A, 0x1A  # the tags of Batch.commands and Command.txn
_INSIDE: Final = 0x12  # that of Txn.success, and of Operation.put
_USUAL: Final = Put(b"")[2:]  # no lease and no options
_new: Final = tuple.__new__  # of a NamedTuple, without a Python function in between


def encode(txn: Txn, inline_limit: int) -> bytes | None:
    """The message of such a transaction; None of another kind, or if a value is to be coded."""
    if txn.compare or txn.failure:
        return None
    parts: list[bytes] = []
    for put in txn.success:
        if type(put) is not Put or put[2:] != _USUAL:
            return None
        key, value = put[:2]
        if not (key and isinstance(value, bytes) and 0 < len(value) <= inline_limit):
            return None
        before_key, before_value = plain_puts.heads(len(key), len(value), 0, outer=_INSIDE)
        parts += before_key, key, before_value, value
    return b"".join(parts)


def decode(
    batch: bytes, round_: int, lane: int, begin: int, coded: int
) -> tuple[Txn, int, int] | None:
    """As `plain_puts.decode`, of one such transaction; its values may be coded."""
    try:
        size, field = number_at(batch, begin + 1)
        stop = field + size
        size, at = number_at(batch, field + 1)
    except IndexError:
        return None  # protobuf shall say what is wrong
    if batch[begin] != _COMMANDS or batch[field] != _TXN or at + size != stop:
        return None
    puts, at, coded = plain_puts.decode(batch, round_, lane, at, coded, outer=_INSIDE)
    if at != stop:
        return None
    fields = zip(*puts, *map(repeat, _USUAL), strict=False)
    return Txn((), tuple(map(_new, repeat(Put), fields))), stop, coded
