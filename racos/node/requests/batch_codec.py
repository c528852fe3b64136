"""Batches: commands to a descriptor and back, large values to fragments.

A value above the inline limit leaves the descriptor and becomes n fragments; what stays is its
length, its digest and a digest of each fragment. Its name, the CodedValue, holds the slot it was
proposed in, so commands are bound to their slot only once that is known (and again if the slot
became null).
"""

from collections.abc import Iterable, Iterator, Sequence
from itertools import compress, groupby, islice, repeat
from operator import attrgetter
from typing import Final, NamedTuple

from racos.core.config import Change
from racos.core.generations import Regroup
from racos.core.messages import Buffer, Payload
from racos.erasure.codec import Codec
from racos.erasure.verify import FRAGMENT_DIGEST_BYTES, digests_of
from racos.mvcc.auth.commands import Caller
from racos.mvcc.command import (
    Alarm,
    ByUser,
    CodedValue,
    Command,
    Compare,
    CompareTarget,
    DeleteRange,
    KeyValue,
    LeaseGrant,
    Load,
    Many,
    Operation,
    Plain,
    Put,
    Puts,
    Range,
    Recode,
    Signed,
    Swaps,
    Txn,
    Value,
    unsigned,
)
from racos.mvcc.swaps import Swap, commands_of, joined, swap_of
from racos.node.requests import (
    bulk_puts,
    config_changes,
    plain_puts,
    plain_swaps,
    short_commands,
    signatures,
)
from racos.node.requests.account_codec import decode_accounts, encode_accounts
from racos.node.requests.command_codec import decode_plain, encode_plain
from racos.pb import batch_pb2 as pb
from racos.varint import number_at

_AnyCommand = Command | Operation

_new: Final = tuple.__new__  # of a NamedTuple, without a Python function in between
_COMMANDS: Final = 0x0A  # the tag of a batch's commands
_USUAL: Final = (False, False, False)  # of a put: prev_kv, ignore_value, ignore_lease
# Messages and commands name their fields alike.
_PUT_OPTIONS: Final = attrgetter(*Put._fields[2:])
_RANGE_FIELDS: Final = attrgetter(*Range._fields)


class Prepared(NamedTuple):
    """A batch ready to propose: its payload has all fragments."""

    commands: tuple[Command, ...]  # with plain values
    payload: Payload
    values: tuple[CodedValue, ...]  # the coded ones, round and lane not yet known
    plain: bool  # all are puts of a key and a value, as in most batches
    quick: bool = False  # to `unpack`: all are such puts or swaps, or some are signed
    swaps: Swaps | None = None  # the commands, if all are swaps that need no slot


class BatchEncoder:
    """Turns commands into batches; one per node."""

    __slots__ = ("_codec", "inline_limit")

    def __init__(self, codec: Codec, inline_limit: int) -> None:
        self._codec = codec
        self.inline_limit = inline_limit  # bytes

    def prepare(self, commands: Sequence[Command]) -> Prepared:
        """Encode commands, coding every put value above the inline limit."""
        parts: list[bytes] = []
        values: list[CodedValue] = []
        fragments: dict[int, list[Buffer]] = {}
        swaps: list[Swap] = []
        limit, plain, quick, signed = self.inline_limit, bool(commands), bool(commands), False
        for each in commands:
            begin = len(parts)
            command = each.command if isinstance(each, ByUser) else each
            if type(command) is Put and command[0] and command[1] and command[3:] == _USUAL:
                key, value, lease = command[:3]
                assert isinstance(value, bytes)
                if len(value) <= limit:
                    parts += plain_puts.encode(key, value, lease)
                else:
                    values.append(self._code(value, len(values), fragments))
                    parts += plain_puts.encode_coded(key, values[-1], lease)
                if lease:
                    plain = quick = False
            elif swap := swap_of(command):
                plain = False
                swaps.append(swap)
                parts += self._encode_swap(swap, values, fragments)
            else:
                plain = quick = False
                short = short_commands.encode(command, limit)
                parts.append(short or self._encode_other(command, values, fragments))
            if isinstance(each, ByUser):
                plain, signed = False, True
                parts[begin:] = signatures.sign(parts[begin:], each.caller)
        payload = Payload(b"".join(parts), bool(values), fragments)
        is_bound = 0 < len(swaps) == len(commands) and not (values or signed)
        bound = joined(swaps) if is_bound else None
        return Prepared(tuple(commands), payload, tuple(values), plain, quick or signed, bound)

    def bind(self, prepared: Prepared, round_: int, lane: int) -> Sequence[Command | Many]:
        """What every replica will apply when this slot is decided: see `unpack`."""
        if prepared.swaps is not None:
            return (prepared.swaps,)
        if prepared.quick and not prepared.plain:
            return unpack(prepared.payload.descriptor, round_, lane).commands
        if not prepared.values:
            return (_joined(prepared.commands),) if prepared.plain else _gather(prepared.commands)
        slot = round_, lane
        values = iter([_new(CodedValue, (*v[:3], *slot, v[5])) for v in prepared.values])
        if prepared.plain:
            keys, plain = _joined(prepared.commands)
            limit = self.inline_limit
            return (Puts(keys, [next(values) if len(v) > limit else v for v in plain]),)
        return _gather([self._bind(command, values) for command in prepared.commands])

    def coded(self, prepared: Prepared) -> Iterator[tuple[bytes, bytes]]:
        """The digests of the coded values, with their bytes."""
        if prepared.values:
            plain = plain_values(prepared.commands, self.inline_limit)
            for value, data in zip(prepared.values, plain, strict=True):
                yield value.digest, data

    def _bind(self, command: Command, values: Iterator[CodedValue]) -> Command:
        if isinstance(command, Put):
            return self._bind_put(command, values)
        if isinstance(command, Recode):
            bound = [
                (index, key, next(values) if len(value) > self.inline_limit else value)
                for index, key, value in command.values
            ]
            return command._replace(values=tuple(bound))
        return self._bind_txn(command, values) if isinstance(command, Txn) else command

    def _bind_put(self, put: Put, values: Iterator[CodedValue]) -> Put:
        return put._replace(value=next(values)) if len(put.value) > self.inline_limit else put

    def _bind_txn(self, txn: Txn, values: Iterator[CodedValue]) -> Txn:
        success = tuple([self._bind_operation(each, values) for each in txn.success])
        failure = tuple([self._bind_operation(each, values) for each in txn.failure])
        return txn._replace(success=success, failure=failure)

    def _bind_operation(self, operation: Operation, values: Iterator[CodedValue]) -> Operation:
        if isinstance(operation, Put):
            return self._bind_put(operation, values)
        return self._bind_txn(operation, values) if isinstance(operation, Txn) else operation

    def _encode_swap(
        self, swap: Swap, values: list[CodedValue], fragments: dict[int, list[Buffer]]
    ) -> tuple[bytes, ...]:
        key, revision, value, lease, reads = swap
        if isinstance(value, bytes) and len(value) > self.inline_limit:
            value = self._code(value, len(values), fragments)
            values.append(value)
        return plain_swaps.encode(key, revision, value, lease, reads)

    def _encode_other(
        self, command: Plain, values: list[CodedValue], fragments: dict[int, list[Buffer]]
    ) -> bytes:
        batch = pb.Batch()
        self._add(batch.commands.add(), command, values, fragments)
        return batch.SerializeToString()

    def _add(
        self,
        target: pb.Command,
        command: Plain,
        values: list[CodedValue],
        fragments: dict[int, list[Buffer]],
    ) -> None:
        if isinstance(command, Put):
            self._add_put(target.put, command, values, fragments)
        elif isinstance(command, DeleteRange):
            _add_delete(target.delete_range, command)
        elif isinstance(command, Txn):
            self._add_txn(target.txn, command, values, fragments)
        elif isinstance(command, Load):
            self._add_load(target.load, command, values, fragments)
        elif isinstance(command, Recode):
            target.recode.SetInParent()
            target.recode.round, target.recode.lane = command.round, command.lane
            for index, key, value in command.values:
                put = target.recode.values.add(index=index).put
                self._add_put(put, Put(key, value), values, fragments)
        else:
            encode_plain(target, command)

    def _add_put(
        self,
        target: pb.Put,
        put: Put,
        values: list[CodedValue],
        fragments: dict[int, list[Buffer]],
    ) -> None:
        target.key = put.key
        value = put.value
        assert isinstance(value, bytes)
        if len(value) > self.inline_limit:
            coded = self._code(value, len(values), fragments)
            values.append(coded)
            target.coded.length = coded.length
            target.coded.digest = coded.digest
            target.coded.fragment_digests = b"".join(coded.fragment_digests)
        else:
            target.value = value
        if put.lease or put.ignore_value or put.ignore_lease or put.prev_kv:
            target.lease = put.lease
            target.ignore_value = put.ignore_value
            target.ignore_lease = put.ignore_lease
            target.prev_kv = put.prev_kv

    def _add_load(
        self,
        target: pb.Load,
        piece: Load,
        values: list[CodedValue],
        fragments: dict[int, list[Buffer]],
    ) -> None:
        for kv in piece.versions:
            version = target.versions.add(
                create_revision=kv.create_revision,
                mod_revision=kv.mod_revision,
                version=kv.version,
            )
            self._add_put(version.put, Put(kv.key, kv.value, kv.lease), values, fragments)
        for grant in piece.leases:
            target.leases.add(id=grant.id, ttl=grant.ttl)
        for alarm in piece.alarms:
            target.alarms.add(member=alarm.member, kind=alarm.kind)
        target.compact_revision = piece.compact_revision
        target.revision = piece.revision
        if piece.accounts is not None:
            encode_accounts(target.accounts, piece.accounts)

    def _code(self, value: bytes, index: int, fragments: dict[int, list[Buffer]]) -> CodedValue:
        parts = self._codec.encode(value)
        for number, part in enumerate(parts):
            fragments.setdefault(number, []).append(part)
        return _new(CodedValue, (len(value), *digests_of(value, parts), 0, 0, index))

    def _add_txn(
        self,
        target: pb.Txn,
        txn: Txn,
        values: list[CodedValue],
        fragments: dict[int, list[Buffer]],
    ) -> None:
        target.SetInParent()
        for compare in txn.compare:
            _add_compare(target.compare.add(), compare)
        for branch, operations in ((target.success, txn.success), (target.failure, txn.failure)):
            for operation in operations:
                self._add_operation(branch.add(), operation, values, fragments)

    def _add_operation(
        self,
        target: pb.Operation,
        operation: Operation,
        values: list[CodedValue],
        fragments: dict[int, list[Buffer]],
    ) -> None:
        if isinstance(operation, Put):
            self._add_put(target.put, operation, values, fragments)
        elif isinstance(operation, DeleteRange):
            _add_delete(target.delete_range, operation)
        elif isinstance(operation, Range):
            request = target.range
            request.SetInParent()
            for field, value in compress(zip(Range._fields, operation, strict=True), operation):
                setattr(request, field, value)
        else:
            nested = pb.Txn()
            self._add_txn(nested, operation, values, fragments)
            target.txn = nested.SerializeToString()


def _add_delete(target: pb.DeleteRange, command: DeleteRange) -> None:
    target.key = command.key
    target.range_end = command.range_end
    target.prev_kv = command.prev_kv
    target.SetInParent()


def _add_compare(target: pb.Compare, compare: Compare) -> None:
    target.result = compare.result
    target.target = compare.target
    target.key = compare.key
    target.range_end = compare.range_end
    if isinstance(compare.operand, bytes):
        target.literal = compare.operand
    else:
        target.number = compare.operand


class _Namer:
    """Gives the coded values of one batch their names, in order of appearance; `index` is the
    first one's."""

    __slots__ = ("index", "lane", "round")

    def __init__(self, round_: int, lane: int, index: int) -> None:
        self.round = round_
        self.lane = lane
        self.index = index

    def value(self, put: pb.Put) -> Value:
        if not put.HasField("coded"):
            return put.value
        coded, size = put.coded, FRAGMENT_DIGEST_BYTES
        joined = coded.fragment_digests
        digests = tuple([joined[at : at + size] for at in range(0, len(joined), size)])
        index, self.index = self.index, self.index + 1
        return CodedValue(coded.length, coded.digest, digests, self.round, self.lane, index)


def prepare_change(change: Change | Regroup) -> Prepared:
    """A batch that changes the configuration, and nothing else."""
    return Prepared((), Payload(config_changes.encode(change)), (), plain=False)


def tagged(prepared: Prepared, tag: bytes) -> Prepared:
    """Another member's batch, which ends with `tag`. Its commands are not kept: it is proposed
    whole or not at all, and in no later generation."""
    descriptor = prepared.payload.descriptor + pb.Batch(tag=tag).SerializeToString()
    payload = Payload(descriptor, prepared.payload.coded, prepared.payload.fragments)
    return Prepared((), payload, (), plain=False)


class Unpacked(NamedTuple):
    """What a decided batch holds: commands for the store, plain puts that follow each other as one,
    or a change of the configuration."""

    commands: Sequence[Command | Many]
    change: Change | Regroup | None


def unpack(descriptor: bytes, round_: int, lane: int, outer: _Namer | None = None) -> Unpacked:
    """A decided batch, its coded values named after their slot. `outer` counts these in the batch
    that this is a signed part of."""
    commands: list[Command | Many] = []
    others: list[Command] = []  # that follow each other
    at, coded = 0, outer.index if outer else 0
    while at < len(descriptor):
        begin = at
        puts, at, coded = plain_puts.decode(descriptor, round_, lane, at, coded)
        if at > begin:
            commands += (*_gather(others), puts)
            others = []
        if at == len(descriptor):
            break
        swaps, at, coded = plain_swaps.decode(descriptor, round_, lane, at, coded)
        if swaps is not None:
            commands += (*_gather(others), swaps)
            others = []
        elif at == begin:
            short, at = short_commands.decode(descriptor, at)
            others += short
        if at == begin and (bulk := bulk_puts.decode(descriptor, round_, lane, at, coded)):
            txn, at, coded = bulk
            others.append(txn)
        if at == begin:
            namer = _Namer(round_, lane, coded)
            caller, part, at = (None, b"", at) if outer else signatures.strip(descriptor, at)
            if caller is not None:
                signed = unpack(part, round_, lane, namer).commands
                commands += (*_gather(others), *[_by(caller, each) for each in signed])
                others = []
            else:
                at = _end_of_command(descriptor, begin)
                batch = pb.Batch.FromString(descriptor[begin:at])
                is_all = at - begin == len(descriptor) and not outer
                if is_all and (change := config_changes.found_in(batch)) is not None:
                    return Unpacked([], change)
                others += [_command(command, namer) for command in batch.commands]
            coded = namer.index
    if outer:
        outer.index = coded
    return _new(Unpacked, (commands + _gather(others) if others else commands, None))


def _by(caller: Caller, command: Command | Many) -> ByUser | Signed:
    if isinstance(command, Puts | Swaps):
        return Signed(command, caller)
    assert not isinstance(command, Signed)
    return ByUser(unsigned(command), caller)


def _end_of_command(descriptor: bytes, at: int) -> int:
    """Where the command ends that begins there; the descriptor's end if that makes no sense."""
    try:
        size, begin = number_at(descriptor, at + 1)
    except IndexError:
        return len(descriptor)
    is_command = descriptor[at] == _COMMANDS
    return min(begin + size, len(descriptor)) if is_command else len(descriptor)


def _gather(commands: Sequence[Command]) -> list[Command | Many]:
    """Plain puts that follow each other become one, and so do swaps."""
    found: list[Command | Many] = []
    for kind, some in groupby(commands, _kind):
        if kind is Puts:
            found.append(_joined(some))
        elif kind is Swaps:
            found.append(joined(filter(None, map(swap_of, some))))
        else:
            found.extend(some)
    return found


def _kind(command: Command) -> type[Many] | None:
    """What it may become a part of."""
    if type(command) is Put:
        return None if any(command[2:]) else Puts
    return Swaps if swap_of(command) else None


def _joined(puts: Iterable[Command]) -> Puts:
    return _new(Puts, islice(zip(*puts, strict=True), 2))


def one_by_one(commands: Iterable[Command | Many]) -> list[Command]:
    """Without any of `Many`."""
    found: list[Command] = []
    for each in commands:
        found += commands_of(each) if isinstance(each, Many) else (each,)
    return found


def decode(descriptor: bytes, round_: int, lane: int) -> list[Command]:
    """The commands of a decided batch, one by one."""
    return one_by_one(unpack(descriptor, round_, lane).commands)


def coded_values(descriptor: bytes, round_: int, lane: int) -> list[CodedValue]:
    """The coded values of a batch in the order of its fragments."""
    return [value for _, value in keyed_values(decode(descriptor, round_, lane))]


def plain_values(commands: Iterable[_AnyCommand], inline_limit: int) -> Iterator[bytes]:
    """The values above the inline limit among plain commands, in the order of coding."""
    for command in commands:
        if isinstance(command, Put):
            if isinstance(command.value, bytes) and len(command.value) > inline_limit:
                yield command.value
        elif isinstance(command, Txn):
            yield from plain_values((*command.success, *command.failure), inline_limit)
        elif isinstance(command, ByUser):
            yield from plain_values((command.command,), inline_limit)
        elif isinstance(command, Recode):
            plain = [Put(key, value) for _, key, value in command.values]
            yield from plain_values(plain, inline_limit)


def keyed_values(commands: Iterable[_AnyCommand]) -> Iterator[tuple[bytes, CodedValue]]:
    """The coded values of commands in the order of their fragments, with their keys."""
    for command in commands:
        if isinstance(command, Put):
            if isinstance(command.value, CodedValue):
                yield command.key, command.value
        elif isinstance(command, Txn):
            yield from keyed_values((*command.success, *command.failure))
        elif isinstance(command, ByUser):
            yield from keyed_values((command.command,))
        elif isinstance(command, Recode):
            for _, key, value in command.values:
                if isinstance(value, CodedValue):
                    yield key, value
        elif isinstance(command, Load):
            for kv in command.versions:
                if isinstance(kv.value, CodedValue):
                    yield kv.key, kv.value


def _command(command: pb.Command, namer: _Namer) -> Command:
    kind = command.WhichOneof("kind")
    if kind == "put":
        return _put(command.put, namer)
    if kind == "txn":
        return _txn(command.txn, namer)
    if kind == "delete_range":
        return _delete(command.delete_range)
    if kind == "load":
        return _load(command.load, namer)
    if kind == "recode":
        again = command.recode
        recoded = [(each.index, each.put.key, namer.value(each.put)) for each in again.values]
        return Recode(again.round, again.lane, tuple(recoded))
    if kind == "by_user":
        signed = command.by_user
        caller = Caller(signed.user, signed.revision)
        return ByUser(unsigned(_command(signed.command, namer)), caller)
    return decode_plain(command, kind)


def _put(put: pb.Put, namer: _Namer) -> Put:
    return _new(Put, (put.key, put.value or namer.value(put), *_PUT_OPTIONS(put)))


def _load(load: pb.Load, namer: _Namer) -> Load:
    return Load(
        tuple([_version(version, namer) for version in load.versions]),
        tuple([LeaseGrant(grant.id, grant.ttl) for grant in load.leases]),
        tuple([Alarm(alarm.member, alarm.kind) for alarm in load.alarms]),
        load.compact_revision,
        load.revision,
        decode_accounts(load.accounts) if load.HasField("accounts") else None,
    )


def _version(version: pb.Version, namer: _Namer) -> KeyValue:
    return KeyValue(
        version.put.key,
        version.create_revision,
        version.mod_revision,
        version.version,
        namer.value(version.put),
        version.put.lease,
    )


def _delete(delete: pb.DeleteRange) -> DeleteRange:
    return _new(DeleteRange, (delete.key, delete.range_end, delete.prev_kv))


def _txn(txn: pb.Txn, namer: _Namer) -> Txn:
    compares = tuple(map(_compare, txn.compare))
    success = tuple(map(_operation, txn.success, repeat(namer)))
    return _new(Txn, (compares, success, tuple(map(_operation, txn.failure, repeat(namer)))))


def _operation(operation: pb.Operation, namer: _Namer) -> Operation:
    kind = operation.WhichOneof("kind")
    if kind == "put":
        return _put(operation.put, namer)
    if kind == "txn":
        return _txn(pb.Txn.FromString(operation.txn), namer)
    if kind == "delete_range":
        return _delete(operation.delete_range)
    return _new(Range, _RANGE_FIELDS(operation.range))


def _compare(compare: pb.Compare) -> Compare:
    by_value = compare.target == CompareTarget.VALUE
    operand: int | bytes = compare.literal if by_value else compare.number
    return _new(Compare, (compare.result, compare.target, compare.key, operand, compare.range_end))
