"""Who a command in a batch's descriptor is by, written and read without protobuf's objects.

The bytes are those that protobuf writes. What `ByUser` has before its caller are the bytes of a
batch of its one command: so these are made, and read, as those of any other.
"""

from collections.abc import Sequence
from functools import lru_cache
from typing import Final

from google.protobuf.message import DecodeError

from racos.mvcc.auth.commands import Caller
from racos.pb import batch_pb2 as pb
from racos.varint import number_at, varint

# Tags: Batch.commands as well as ByUser.command; Command.by_user.
_FIRST: Final = 0x0A
_BY_USER: Final = b"\xb2\x01"


def sign(parts: Sequence[bytes], caller: Caller) -> tuple[bytes, ...]:
    """The parts of a batch of one command, by that caller."""
    signature = _signature(caller)
    return _head(sum(map(len, parts)) + len(signature)), *parts, signature


def strip(batch: bytes, begin: int) -> tuple[Caller | None, bytes, int]:
    """The commands of one caller that a descriptor has from `begin` on: the caller, a descriptor of
    them without it, and where something else begins. None if there is no such command."""
    caller, first = None, None
    commands: list[bytes] = []
    try:
        while begin < len(batch) and batch[begin] == _FIRST:
            size, at = number_at(batch, begin + 1)
            stop = at + size
            if not batch.startswith(_BY_USER, at) or stop > len(batch):
                break
            size, command = number_at(batch, at + len(_BY_USER))
            if command + size != stop or batch[command] != _FIRST:
                break
            size, at = number_at(batch, command + 1)
            signature = batch[at + size : stop]
            if first is None:
                caller, first = _caller(signature), signature
            if caller is None or signature != first or at + size > stop:
                break
            commands.append(batch[command : at + size])
            begin = stop
    except IndexError:
        pass  # protobuf shall say what is wrong
    return caller if commands else None, b"".join(commands), begin


@lru_cache(4096)
def _head(size: int) -> bytes:
    """What comes before a `ByUser` of so many bytes."""
    command = _BY_USER + varint(size)
    return b"%c%b%b" % (_FIRST, varint(len(command) + size), command)


def _signature(caller: Caller) -> bytes:
    return pb.ByUser(user=caller.user, revision=caller.revision).SerializeToString()


def _caller(signature: bytes) -> Caller | None:
    """None if these bytes say anything else."""
    try:
        signed = pb.ByUser.FromString(signature)
    except DecodeError:
        return None
    return None if signed.HasField("command") else Caller(signed.user, signed.revision)
