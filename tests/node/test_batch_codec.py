"""Batches: what is encoded is what every replica decodes, large values beside it."""

import pytest
from google.protobuf.message import DecodeError
from hypothesis import assume, given, settings
from hypothesis import strategies as st

from racos.erasure.codec import Codec
from racos.erasure.verify import check_fragment, check_value
from racos.mvcc.auth.commands import NOBODY, Caller
from racos.mvcc.command import (
    ByUser,
    CodedValue,
    Command,
    Compare,
    CompareTarget,
    DeleteRange,
    LeaseGrant,
    Load,
    Many,
    Put,
    Puts,
    Range,
    Signed,
    Swaps,
    Txn,
    Value,
    unsigned,
)
from racos.mvcc.members.commands import MemberCommand
from racos.mvcc.swaps import txn_of
from racos.node.fragments.local import fragment_digests
from racos.node.requests import bulk_puts, plain_puts, plain_swaps, short_commands, signatures
from racos.node.requests.batch_codec import (
    BatchEncoder,
    coded_values,
    decode,
    one_by_one,
    plain_values,
    unpack,
)
from racos.node.requests.batcher import size_of
from racos.pb import batch_pb2 as pb
from racos.varint import varint
from tests.node.commands import commands

CODEC = Codec(2, 3)


@given(st.lists(commands, max_size=6), st.integers(0, 50))
@settings(max_examples=150, deadline=None)
def test_the_owner_and_everyone_else_apply_the_same_commands(
    batch: list[Command], inline_limit: int
) -> None:
    encoder = BatchEncoder(CODEC, inline_limit)
    prepared = encoder.prepare(batch)
    assert one_by_one(encoder.bind(prepared, 7, 2)) == decode(prepared.payload.descriptor, 7, 2)
    assert list(prepared.commands) == batch


@given(st.lists(commands, max_size=6), st.integers(0, 50))
@settings(max_examples=100, deadline=None)
def test_fragments_rebuild_exactly_the_values_that_left_the_descriptor(
    batch: list[Command], inline_limit: int
) -> None:
    prepared = BatchEncoder(CODEC, inline_limit).prepare(batch)
    named = coded_values(prepared.payload.descriptor, 3, 1)
    plain = list(plain_values(batch, inline_limit))
    assert prepared.payload.coded == bool(named)
    assert len(named) == len(plain) == len(prepared.values)
    for index, (value, data) in enumerate(zip(named, plain, strict=True)):
        assert (value.round, value.lane, value.index) == (3, 1, index)
        fragments = {i: prepared.payload.fragments[i][index] for i in (1, 2)}
        for number, fragment in fragments.items():
            check_fragment(fragment, value.fragment_digests[number])
        check_value(CODEC.decode(fragments, value.length), len(data), value.digest)


def test_values_are_found_in_every_kind_of_command() -> None:
    """What a member sends of them is checked against the digests found here."""
    put = Put(b"k", b"value")
    wanted: list[Command] = [put, Txn((), (put,), (Txn((), (), (put,)),)), ByUser(put, NOBODY)]
    wanted.append(ByUser(Txn((), (put,)), NOBODY))
    descriptor = BatchEncoder(CODEC, 0).prepare(wanted).payload.descriptor
    named = coded_values(descriptor, 1, 0)
    assert len(named) == 5
    for index, value in enumerate(named):
        assert value.index == index
        assert fragment_digests(descriptor, index) == b"".join(value.fragment_digests)


_keys = st.sampled_from([b"k", b"k" * 127, b"k" * 128, b"k" * 20_000])
_values = st.sampled_from([0, 1, 100, 127, 128, 16_380, 20_000]).map(bytes)
_plain = st.tuples(_keys, _values, st.sampled_from([0, 0, 1, 2**62])).map(
    lambda fields: Put(*fields)
)
# Of a NamedTuple, `builds` draws the fields that have defaults too.
_any_put = st.builds(Put, key=_keys, value=_values, lease=st.sampled_from([0, 0, 1, 2**62]))
_swaps = st.builds(
    txn_of,
    st.sampled_from([b"k", b"k" * 100, b"k" * 127, b"k" * 2000]),
    st.sampled_from([0, 1, 127, 128, 2**62, -1]),
    st.one_of(st.none(), _values),
    st.sampled_from([0, 0, 1, 2**62, -1]),
    st.booleans(),
)
_numbers = st.sampled_from([0, 1, 127, 128, 2**62, -1])
_guards = st.one_of(
    st.tuples(st.integers(0, 3), st.sampled_from([0, 1, 2, 4]), _keys, _numbers),
    st.tuples(st.integers(0, 3), st.just(3), _keys, _values),
).map(lambda fields: Compare(*fields))
_writes = st.one_of(_plain, _plain, _any_put, _keys.map(DeleteRange))
_branches = st.lists(st.one_of(_writes, _keys.map(Range)), max_size=3).map(tuple)
_short = st.one_of(
    _writes, st.builds(Txn, st.lists(_guards, max_size=3).map(tuple), _branches, _branches)
)
_callers = st.sampled_from([NOBODY, Caller("ann", 7), Caller("ann", 300), Caller("ä" * 70, 7)])
_signed = st.builds(ByUser, st.one_of(_plain, _swaps, _short), _callers)


@given(st.lists(st.one_of(_plain, _swaps, _short, _signed, commands), max_size=5))
@settings(max_examples=300, deadline=None)
def test_a_descriptor_has_the_bytes_that_protobuf_writes(batch: list[Command]) -> None:
    """So members of every version read it, and logs of every version are read here."""
    for inline_limit in (1 << 20, 100):
        descriptor = BatchEncoder(CODEC, inline_limit).prepare(batch).payload.descriptor
        assert pb.Batch.FromString(descriptor).SerializeToString() == descriptor
        assert inline_limit == 100 or decode(descriptor, 0, 0) == batch


def described(value: Value) -> pb.Put:
    """A put of it, without the key."""
    if isinstance(value, bytes):
        return pb.Put(value=value)
    digests = b"".join(value.fragment_digests)
    coded = pb.CodedValue(length=value.length, digest=value.digest, fragment_digests=digests)
    return pb.Put(coded=coded)


@given(
    st.lists(st.one_of(_plain, _any_put), min_size=1, max_size=3),
    st.sampled_from([1 << 20, 100]),
    st.integers(0, 130),
    st.integers(0, 255),
)
@settings(max_examples=1000, deadline=None)
def test_damaged_puts_are_read_as_protobuf_reads_them(
    batch: list[Put], inline_limit: int, place: int, byte: int
) -> None:
    damaged = bytearray(BatchEncoder(CODEC, inline_limit).prepare(batch).payload.descriptor)
    damaged[place % len(damaged)] = byte
    puts, end, coded = plain_puts.decode(bytes(damaged), 7, 2)
    read = [command.put for command in pb.Batch.FromString(bytes(damaged[:end])).commands]
    assert list(puts.keys) == [put.key for put in read]
    for put, value in zip(read, puts.values, strict=True):
        put.key = b""
        assert put == described(value)
    values = [value for value in puts.values if isinstance(value, CodedValue)]
    assert [value[3:] for value in values] == [(7, 2, index) for index in range(coded)]


@given(
    st.lists(_swaps, min_size=1, max_size=3),
    st.sampled_from([1 << 20, 100]),
    st.integers(0, 160),
    st.integers(0, 255),
)
@settings(max_examples=1000, deadline=None)
def test_damaged_swaps_are_read_as_protobuf_reads_them(
    batch: list[Txn], inline_limit: int, place: int, byte: int
) -> None:
    damaged = bytearray(BatchEncoder(CODEC, inline_limit).prepare(batch).payload.descriptor)
    damaged[place % len(damaged)] = byte
    swaps, end, coded = plain_swaps.decode(bytes(damaged), 7, 2, 0, 0)
    read = pb.Batch.FromString(bytes(damaged[:end])).commands
    assert len(read) == (0 if swaps is None else len(swaps.keys))
    for command, (key, revision, value, lease, reads) in zip(
        read, zip(*swaps or (), strict=True), strict=True
    ):
        (compare,), (change,) = command.txn.compare, command.txn.success
        assert lease == 0 or value is not None
        assert compare == pb.Compare(target=CompareTarget.MOD, key=key, number=revision)
        if value is None:
            assert change == pb.Operation(delete_range=pb.DeleteRange(key=key))
        else:
            assert change.put.key == key
            assert change.put.lease == lease
            change.put.key, change.put.lease = b"", 0
            assert change.put == described(value)
        read_back = [pb.Operation(range=pb.Range(key=key))] if reads else []
        assert list(command.txn.failure) == read_back
    values = [value for value in (swaps.values if swaps else ()) if isinstance(value, CodedValue)]
    assert [value[3:] for value in values] == [(7, 2, index) for index in range(coded)]


@given(st.lists(_signed, min_size=1, max_size=3), st.integers(-160, 20), st.integers(0, 255))
@settings(max_examples=400, deadline=None)
def test_damaged_signatures_are_read_as_protobuf_reads_them(batch, place, byte):
    damaged = bytearray(BatchEncoder(CODEC, 100).prepare(batch).payload.descriptor)
    damaged[place % len(damaged)] = byte
    caller, part, end = signatures.strip(bytes(damaged), 0)
    try:
        stripped = pb.Batch.FromString(part).commands
    except DecodeError:
        with pytest.raises(DecodeError):
            pb.Batch.FromString(bytes(damaged))
        return
    read = [command.by_user for command in pb.Batch.FromString(bytes(damaged[:end])).commands]
    assert [each.command for each in read] == list(stripped)
    assert {Caller(each.user, each.revision) for each in read} == {caller} - {None}


def short_ones(key, value):
    guards = Compare(0, 0, key, 0), Compare(2, 1, key, 300), Compare(3, 3, key, value)
    success = Put(key, value, 8), Range(key), Put(key)
    return [Txn(guards, success, (DeleteRange(key),)), Put(key, value, 1 << 40), DeleteRange(key)]


@pytest.mark.parametrize("size", [1, 130])
def test_short_commands_with_any_byte_changed_are_read_as_protobuf_reads_them(size, monkeypatch):
    batch = short_ones(b"k" * size, b"v" * size)
    descriptor = BatchEncoder(CODEC, 1000).prepare(batch).payload.descriptor
    read = short_commands.decode
    assert read(descriptor, 0) == (batch, len(descriptor))
    monkeypatch.setattr(short_commands, "decode", lambda _batch, begin: ([], begin))
    for at, byte in enumerate(descriptor):
        if descriptor[at - 1 : at + 2] in (b"kkk", b"vvv"):
            continue
        others = {byte ^ 1 << bit for bit in range(8)} | {0, byte + 1 & 255, byte - 1 & 255}
        for rest in (b"", *(bytes([other]) + descriptor[at + 1 :] for other in others)):
            damaged = descriptor[:at] + rest
            found, end = read(damaged, 0)
            assert found == decode(damaged[:end], 0, 0)


@pytest.mark.parametrize("size", [*range(16_365, 16_390, 2), 40_000])
def test_a_size_of_three_bytes_is_not_taken_for_one_of_two(size):
    large = (b"\x20\x01" * size)[:size]  # looks like a lease, wherever it is cut
    batch = [Put(b"k", large, 1), DeleteRange(large), Txn((), (Put(b"k", large),))]
    batch += [Txn((Compare(0, 0, large, 1),)), Txn((Compare(0, 3, b"k", large),))]
    for command in batch:
        descriptor = BatchEncoder(CODEC, 1 << 20).prepare([command]).payload.descriptor
        assert decode(descriptor, 0, 0) == [command]


@pytest.mark.parametrize(
    "odd",
    [
        Put(b"k", b"v"),
        Put(b"k" * 20_000, b"v"),
        Put(b"k", bytes(1000)),
        Put(b"k", bytes(1001)),
        Put(b"k"),
        Put(b"", b"v"),
        Put(b"k", b"v", 7),
        Put(b"k", b"v", prev_kv=True),
        Put(b"k", b"v", ignore_lease=True),
        DeleteRange(b"k", b"l"),
        Range(b"k"),
        Txn((), (Put(b"k", b"v"),)),
    ],
)
def test_a_transaction_of_many_puts_keeps_whatever_else_it_has(odd, monkeypatch):
    puts = tuple(Put(b"k%d" % number, bytes(10 * number)) for number in range(1, 70))
    large, guard = Put(b"k", bytes(2000)), Compare(0, 0, b"k", 1)
    batch = [large, Txn((), (*puts, odd)), Txn((), (odd, *puts)), Txn((), puts, (odd,))]
    batch += [Txn((guard,), puts), ByUser(Txn((), (large, *puts)), NOBODY), large]
    encoder = BatchEncoder(CODEC, 1000)
    descriptor = encoder.prepare(batch).payload.descriptor
    found = decode(descriptor, 7, 2)
    for name in ("encode", "decode"):
        monkeypatch.setattr(bulk_puts, name, lambda *_: None)
    assert descriptor == encoder.prepare(batch).payload.descriptor
    assert found == decode(descriptor, 7, 2)


def test_many_puts_with_any_byte_changed_are_read_as_protobuf_reads_them(monkeypatch):
    txn = Txn((), (Put(b"a", b"1"), Put(b"b", bytes(200)), Put(b"c", b"3")))
    descriptor = BatchEncoder(CODEC, 100).prepare([txn]).payload.descriptor
    read = bulk_puts.decode
    monkeypatch.setattr(bulk_puts, "decode", lambda *_: None)
    assert read(descriptor, 7, 2, 0, 0) == (*decode(descriptor, 7, 2), len(descriptor), 1)
    for at, byte in enumerate(descriptor):
        assert read(descriptor[:at], 7, 2, 0, 0) is None
        for bit in range(8):
            damaged = descriptor[:at] + bytes([byte ^ 1 << bit]) + descriptor[at + 1 :]
            if found := read(damaged, 7, 2, 0, 0):
                assert [found[0]] == decode(damaged[: found[1]], 7, 2)


def test_a_damaged_size_that_would_fit_as_one_of_two_bytes_is_not_read():
    def field(tag, content):
        return bytes((tag, len(content) & 0x7F | 0x80, len(content) >> 7)) + content

    deletion = field(0x12, field(0x0A, bytes(16_400)))
    assert short_commands.decode(b"\x0a" + varint(len(deletion)) + deletion, 0) == ([], 0)


def test_puts_and_swaps_behind_short_commands_are_still_many_at_a_time():
    swap, put = txn_of(b"k", 3, b"v", 0, True), Put(b"k", b"v")
    batch = [*short_ones(b"k", b"v"), put, put, DeleteRange(b"k"), swap, swap]
    descriptor = BatchEncoder(CODEC, 100).prepare(batch).payload.descriptor
    assert short_commands.decode(descriptor, 0)[0] == batch[:3]
    found = unpack(descriptor, 7, 2).commands
    assert [type(each) for each in found] == [Txn, Put, DeleteRange, Puts, DeleteRange, Swaps]
    assert one_by_one(found) == batch


def test_what_one_caller_writes_stays_together():
    """And coded values are numbered through all of the batch."""
    ann, bob, large = Caller("ann", 7), Caller("bob", 7), Put(b"k", bytes(200))
    swap, lease = txn_of(b"k", 3, bytes(300), 8, True), LeaseGrant(7, 60)
    batch = [large, *[ByUser(each, ann) for each in (large, Put(b"a", b"1"), swap, swap, lease)]]
    batch += [ByUser(large, bob), lease, large]
    encoder = BatchEncoder(CODEC, 100)
    prepared = encoder.prepare(batch)
    found = unpack(prepared.payload.descriptor, 7, 2).commands
    kinds = [Puts, Signed, Signed, ByUser, Signed, LeaseGrant, Puts]
    assert [type(each) for each in found] == kinds
    signed = [(each.caller, len(each.many.keys)) for each in found if type(each) is Signed]
    assert signed == [(ann, 2), (ann, 2), (bob, 1)]
    values = coded_values(prepared.payload.descriptor, 7, 2)
    assert [(each.index, each.length) for each in values] == list(
        enumerate([200, 200, 300, 300, 200, 200])
    )
    assert encoder.bind(prepared, 7, 2) == found


def test_what_an_api_server_writes_needs_no_objects() -> None:
    """Also between other commands, and in the order in which they came."""
    values = None, b"v", b"v" * 200
    txns = [txn_of(b"/registry/%d" % n, n, values[n % 3], 8 * (n % 2), True) for n in range(9)]
    lease = LeaseGrant(7, 60)
    batch: list[Command] = [Put(b"a", b"1"), *txns[:4], lease, lease, *txns[4:], Put(b"b", b"2")]
    encoder = BatchEncoder(CODEC, 100)
    prepared = encoder.prepare(batch)
    found = unpack(prepared.payload.descriptor, 7, 2).commands
    assert [type(each) for each in found] == [Puts, Swaps, LeaseGrant, LeaseGrant, Swaps, Puts]
    assert [len(each[0]) for each in found if isinstance(each, Many)] == [1, 4, 5, 1]
    assert one_by_one(encoder.bind(prepared, 7, 2)) == one_by_one(found)


@pytest.mark.parametrize(
    "last",
    [
        txn_of(b"k", 0, b"v", -8, False),
        txn_of(b"k", 3, bytes(200), 0, True),
        ByUser(txn_of(b"k", 3, b"v", 0, True), NOBODY),
        Put(b"k", b"v"),
    ],
    ids=["negative lease", "coded", "signed", "put"],
)
def test_the_owner_of_swaps_applies_what_the_others_read(last):
    batch = [txn_of(b"a", 1, None, 0, True), txn_of(b"b", 2, b"v", 8, False), last]
    encoder = BatchEncoder(CODEC, 100)
    prepared = encoder.prepare(batch)
    assert one_by_one(encoder.bind(prepared, 7, 2)) == decode(prepared.payload.descriptor, 7, 2)


def test_the_owner_of_swaps_does_not_copy_their_values_out_of_its_batch():
    value = b"v" * 50
    encoder = BatchEncoder(CODEC, 100)
    (swaps,) = encoder.bind(encoder.prepare([txn_of(b"k", 2, value, 0, True)]), 7, 2)
    assert swaps.values[0] is value


def test_a_value_of_the_inline_limit_stays_and_one_byte_more_goes() -> None:
    encoder = BatchEncoder(CODEC, 8)
    prepared = encoder.prepare([Put(b"a", b"x" * 8), Put(b"b", b"x" * 9)])
    first, second = decode(prepared.payload.descriptor, 0, 0)
    assert isinstance(first, Put)
    assert first.value == b"x" * 8
    assert isinstance(second, Put)
    assert isinstance(second.value, CodedValue)
    assert len(prepared.payload.descriptor) < 200


def test_binding_again_after_a_null_slot_names_the_new_slot() -> None:
    encoder = BatchEncoder(CODEC, 0)
    prepared = encoder.prepare([Txn(success=(Put(b"k", b"value"),))])
    for round_ in (4, 9):
        (txn,) = encoder.bind(prepared, round_, 1)
        assert isinstance(txn, Txn)
        (put,) = txn.success
        assert isinstance(put, Put)
        assert isinstance(put.value, CodedValue)
        assert (put.value.round, put.value.lane) == (round_, 1)


@given(commands, st.sampled_from((0, 50)))
@settings(max_examples=300, deadline=None)
def test_all_that_a_client_chooses_counts_for_the_size_of_a_batch(command, inline_limit):
    def longer(part):
        if isinstance(part, bytes | str):
            return part and ("x" if isinstance(part, str) else b"x") * 10_000
        if not isinstance(part, tuple):
            return part
        fields = map(longer, part)
        return type(part)(*fields) if hasattr(part, "_fields") else tuple(fields)

    assume(not isinstance(unsigned(command), Load | MemberCommand))  # the first is no client's
    command = longer(command)
    descriptor = BatchEncoder(CODEC, inline_limit).prepare([command]).payload.descriptor
    assert len(descriptor) < size_of(command) + 5000


def test_transactions_nested_deeper_than_protobuf_goes():
    txn = Txn((), (Put(b"k", bytes(100)),))
    for _ in range(60):
        txn = Txn((), (Put(b"small"),), (txn, Txn(())))
    encoder = BatchEncoder(CODEC, 50)
    prepared = encoder.prepare([ByUser(txn, NOBODY)])
    descriptor = prepared.payload.descriptor
    assert decode(descriptor, 7, 2) == encoder.bind(prepared, 7, 2)
    assert fragment_digests(descriptor, 0) == b"".join(prepared.values[0].fragment_digests)


def test_a_nested_transaction_has_the_bytes_that_earlier_versions_wrote():
    txn = Txn((), (Txn((), (Put(b"k", b"v"),)), Txn(())))
    descriptor = BatchEncoder(CODEC, 50).prepare([txn]).payload.descriptor
    assert descriptor.hex() == "0a141a12120c220a120812060a016b12017612022200"
