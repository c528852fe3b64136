"""Plain puts, gets and transactions are answered without objects, as by the ordinary code."""

import asyncio
import time
from collections.abc import Sequence
from dataclasses import replace
from functools import partial
from typing import Any, cast

import pytest
from google.protobuf.message import DecodeError
from hypothesis import given, settings
from hypothesis import strategies as st

from etcdshim.api.checks import check_txn
from etcdshim.api.convert import to_put, to_txn
from etcdshim.api.plain_reads import SERIALIZABLE, read_get
from etcdshim.api.plain_txn import read_short, read_txn
from etcdshim.api.plain_writes import read_put
from etcdshim.api.services import Services
from etcdshim.http2.head import Head
from etcdshim.limits import Limits
from etcdshim.memory_backend import MemoryBackend
from etcdshim.pb import rpc_pb2 as pb
from etcdshim.rpc import deadlines
from etcdshim.rpc.asgi import GrpcApp, Unary
from etcdshim.rpc.unary import UnaryCalls
from etcdshim.rpc.wire import frame
from racos.mvcc.command import Command, LeaseGrant
from racos.varint import varint
from tests.etcdshim.asgi_support import plain_http

PUT, RANGE = "/etcdserverpb.KV/Put", "/etcdserverpb.KV/Range"
PATHS = {pb.PutRequest: PUT, pb.RangeRequest: RANGE, pb.TxnRequest: "/etcdserverpb.KV/Txn"}
LEASE = 7

_keys = st.sampled_from([b"", b"a", b"b", b"k" * 127, b"k" * 128, b"k" * 300])
_sizes = st.sampled_from([0, 1, 100, 127, 128, 5000, 16383, 16384, 70_000])
_puts = st.builds(
    pb.PutRequest,
    key=_keys,
    value=_sizes.map(bytes),
    lease=st.sampled_from([0, 0, 0, LEASE, 1, 2**62, -1]),
    prev_kv=st.sampled_from([False, False, True]),
    ignore_value=st.sampled_from([False, False, False, True]),
    ignore_lease=st.sampled_from([False, False, False, True]),
)
_gets = st.builds(
    pb.RangeRequest,
    key=_keys,
    range_end=st.sampled_from([b"", b"", b"", b"c"]),
    revision=st.sampled_from([0, 0, 0, 1, 99]),
    serializable=st.booleans(),
)


def swap(
    key: bytes, revision: int, change: pb.PutRequest | bytes | None = None, *, reads: bool = True
) -> pb.TxnRequest:
    """As an API server writes: put, or else delete, a key that has this revision."""
    compare = pb.Compare(target=pb.Compare.MOD, key=key, mod_revision=revision)
    if isinstance(change, bytes):
        change = pb.PutRequest(key=key, value=change)
    if change is None:
        operation = pb.RequestOp(request_delete_range=pb.DeleteRangeRequest(key=key))
    else:
        operation = pb.RequestOp(request_put=change)
    otherwise = [pb.RequestOp(request_range=pb.RangeRequest(key=key))] if reads else []
    return pb.TxnRequest(compare=[compare], success=[operation], failure=otherwise)


_swaps = st.builds(
    swap,
    _keys,
    st.integers(-1, 9),
    st.one_of(st.none(), _sizes.map(bytes), _puts),
    reads=st.booleans(),
)


def put_of(key, value=b"v", lease=0):
    return pb.RequestOp(request_put=pb.PutRequest(key=key, value=value, lease=lease))


def get_of(key):
    return pb.RequestOp(request_range=pb.RangeRequest(key=key))


def delete_of(key):
    return pb.RequestOp(request_delete_range=pb.DeleteRangeRequest(key=key))


def guard_of(key, target, result, operand):
    field = ("version", "create_revision", "mod_revision", "value", "lease")[target]
    operand = bytes(max(operand, 0)) if field == "value" else operand
    return pb.Compare(key=key, target=target, result=result, **{field: operand})


_few_keys = st.sampled_from([b"a", b"a", b"b", b"b", b"k" * 128, b"k" * 128, b""])
_operations = st.lists(
    st.one_of(
        st.builds(
            put_of,
            _few_keys,
            st.sampled_from([0, 1, 128, 5000]).map(bytes),
            st.sampled_from([0, 0, 0, LEASE, 1]),
        ),
        st.builds(get_of, _few_keys),
        st.builds(delete_of, _few_keys),
    ),
    max_size=3,
)
_guards = st.builds(guard_of, _few_keys, st.integers(0, 4), st.integers(0, 3), st.integers(-1, 7))
_short = st.builds(
    pb.TxnRequest, compare=st.lists(_guards, max_size=2), success=_operations, failure=_operations
)
_metadata = st.sampled_from(
    [
        {},
        {b"client-api-version": b"3.5.0"},
        {b"client-api-version": b"\xff"},
        {b"hasleader": b"true"},
    ]
)
_requests = st.lists(st.tuples(st.one_of(_puts, _gets, _swaps, _short), _metadata), max_size=12)


@st.composite
def _damaged(draw: st.DrawFn, messages: st.SearchStrategy[Any]) -> bytes:
    """A message's bytes, of which some may have changed, or be missing."""
    data = bytearray(draw(messages).SerializeToString())
    for _ in range(draw(st.integers(0, 2))):
        if data:
            data[draw(st.integers(0, min(len(data), 12) - 1))] = draw(st.integers(0, 255))
    return bytes(data[: draw(st.sampled_from([len(data), len(data), len(data) - 1]))])


@given(_damaged(_puts))
@settings(max_examples=500, deadline=None)
def test_a_put_is_read_as_protobuf_reads_it(message: bytes) -> None:
    put = read_put(message)
    if put is not None:
        assert put == to_put(pb.PutRequest.FromString(message))


@given(_damaged(_swaps))
@settings(max_examples=500, deadline=None)
def test_a_swap_is_read_as_protobuf_reads_it(message: bytes) -> None:
    txn = read_txn(message, read_put)
    if txn is not None:
        assert txn == to_txn(pb.TxnRequest.FromString(message))


@pytest.mark.parametrize("key", [b"k", b"k" * 125, b"k" * 130], ids=len)
@pytest.mark.parametrize("value", [None, b"v", b"v" * 130], ids=["delete", "short", "long"])
@pytest.mark.parametrize("revision", [0, 1 << 20, (1 << 63) - 1])
def test_a_swap_with_any_byte_changed_is_read_as_protobuf_reads_it(key, value, revision):
    for reads in (False, True):
        request = swap(key, revision, value, reads=reads)
        message = request.SerializeToString()
        assert read_txn(message, read_put) == to_txn(request)
        for at, byte in enumerate(message):
            others = {byte ^ 1 << bit for bit in range(8)} | {0, byte + 1 & 255, byte - 1 & 255}
            for rest in (b"", *(bytes([other]) + message[at + 1 :] for other in others)):
                txn = read_txn(message[:at] + rest, read_put)
                assert txn is None or txn == to_txn(pb.TxnRequest.FromString(message[:at] + rest))


@pytest.mark.parametrize("size", [1, 130])
def test_a_short_transaction_with_any_byte_changed_is_read_and_checked_as_any_other(size):
    a, b = b"a" * size, b"a" * (size - 1) + b"b"
    request = pb.TxnRequest(
        compare=[guard_of(a, target, target % 4, size * target) for target in range(5)],
        success=[put_of(a, b"v" * size, LEASE), get_of(a), put_of(b, b"")],
        failure=[delete_of(a), put_of(b)],
    )
    message = request.SerializeToString()
    assert read_short(message, 128) == to_txn(request)
    for at, byte in enumerate(message):
        if message[at - 1 : at + 2] in (b"aaa", b"vvv", bytes(3)):
            continue
        others = {byte ^ 1 << bit for bit in range(8)} | {0, byte + 1 & 255, byte - 1 & 255}
        for rest in (b"", *(bytes([other]) + message[at + 1 :] for other in others)):
            txn = read_short(message[:at] + rest, 128)
            assert not txn or txn == check_txn(pb.TxnRequest.FromString(message[:at] + rest), 128)


def misread(tag, content):
    """A field of 16 KiB or more, as a reader would see it that knows only sizes of two bytes."""
    return bytes((tag, len(content) & 0x7F | 0x80, len(content) >> 7)) + content


@pytest.mark.parametrize(
    "message",
    [
        misread(0x12, misread(0x1A, misread(0x0A, bytes(16_400)))),
        b"\x0a\x05\x10\x81\x1a\x01k",
        b"\x0a\x05\x08\x81\x1a\x01k",
        b"\x0a\x0d\x10\x03\x1a\x01k\x3a\x81\x80\x80\x80\x80\x00v",
    ],
    ids=["long sizes", "a long target", "a long result", "a padded size"],
)
def test_a_number_of_more_bytes_than_usual_is_left_to_protobuf(message):
    assert read_short(message, 128) is None


@pytest.mark.parametrize(
    "sizes", [b"\x85\x80\x80\x80\x80\x00\x1a\x03", b"\x0a\x1a\x83\x80\x80\x80\x80\x00"]
)
def test_a_swap_with_a_padded_size_is_left_to_protobuf(sizes):
    message = swap(b"k", 1, reads=False).SerializeToString()
    assert read_txn(message.replace(b"\x05\x1a\x03", sizes), read_put) is None


@given(_damaged(_puts), st.integers(1, 20), st.sampled_from([1, 100, 16384]))
@settings(max_examples=300, deadline=None)
def test_a_put_in_parts_is_the_same(message: bytes, first: int, size: int) -> None:
    rest = [message[at : at + size] for at in range(first, len(message), size)]
    put = read_put(message[:first], rest)
    if put is not None:
        assert put == to_put(pb.PutRequest.FromString(message))


@given(_damaged(_gets))
def test_a_get_is_a_key_and_nothing_else(message: bytes) -> None:
    for rest in (b"", SERIALIZABLE):
        if key := read_get(message, rest):
            expected = pb.RangeRequest(key=key, serializable=bool(rest))
            assert pb.RangeRequest.FromString(message) == expected


@pytest.mark.parametrize("rest", [b"", SERIALIZABLE])
@pytest.mark.parametrize("size", [1, 127, 128, 300, 16383, 16384, 16500])
def test_gets_of_keys_below_16_kib_are_plain(size, rest):
    key = (bytes(range(256)) * 65)[:size]
    message = pb.RangeRequest(key=key, serializable=bool(rest)).SerializeToString()
    assert read_get(message, rest) == (key if size < 16384 else b"")
    assert not any(read_get(message[:end], rest) for end in range(len(message)))


def test_a_length_of_three_bytes_is_not_taken_for_one_of_two():
    assert not read_get(b"\x0a\x80\x80" + bytes(16384))


@pytest.mark.parametrize("size", [1, 127, 128, 16383, 16384, 1 << 20])
@pytest.mark.parametrize("lease", [0, 5, 2**63 - 1])
def test_what_clients_mostly_send_is_plain(size: int, lease: int) -> None:
    for key in (b"k", b"k" * 200):
        request = pb.PutRequest(key=key, value=b"v" * size, lease=lease)
        assert read_put(request.SerializeToString()) == to_put(request)


def test_a_large_value_in_frames_of_16_kib_is_plain() -> None:
    request = pb.PutRequest(key=b"k", value=bytes(range(256)) * 256)
    message = request.SerializeToString()
    parts = [message[at : at + 16384] for at in range(0, len(message), 16384)]
    assert read_put(parts[0], parts[1:]) == to_put(request)


class Answers:
    """What calls need of a connection: keeps how each ended."""

    common_name = ""

    def __init__(self) -> None:
        self.found: dict[int, object] = {}

    def answer(self, stream: int, body: bytes) -> None:
        assert stream not in self.found
        self.found[stream] = body

    def answer_in_parts(self, stream: int, parts: list[bytes]) -> None:
        self.answer(stream, b"".join(parts))

    def refuse(self, stream: int, fields: Sequence[tuple[bytes, bytes]]) -> None:
        assert stream not in self.found
        self.found[stream] = fields

    def cut(self, stream: int, code: int) -> None:
        raise AssertionError(f"stream {stream} was reset: {code}")


def _head(path: str, metadata: dict[bytes, bytes]) -> Head:
    pseudo = [(b":method", b"POST"), (b":scheme", b"http"), (b":path", path.encode())]
    return Head([*pseudo, (b"content-type", b"application/grpc"), *metadata.items()])


class CountingBackend(MemoryBackend):
    """Small quota; counts the calls that it got without a future."""

    plain = 0

    def __init__(self) -> None:
        super().__init__(inline_limit=1000, quota_bytes=200_000)
        self.propose(LeaseGrant(LEASE, 1000))

    def submit(self, command: Command, waiting: Any) -> None:
        self.plain += 1
        super().submit(command, waiting)

    def read(self, waiting: Any) -> None:
        self.plain += 1
        super().read(waiting)


async def _serve(
    requests: Sequence[tuple[Any, dict[bytes, bytes]]],
    *,
    plain: bool,
    limit: int = 60_000,
    txn_ops: int = 128,
) -> tuple[dict[int, object], int]:
    """How these calls end, one after the other, and how many needed no objects."""
    backend = CountingBackend()
    routes = Services(backend, Limits(max_request_bytes=limit, max_txn_ops=txn_ops)).routes()
    if not plain:
        for path in PATHS.values():
            routes[path] = replace(cast(Unary, routes[path]), plain=None)
    calls, answers = UnaryCalls(GrpcApp(routes, plain_http)), Answers()
    for stream, (request, metadata) in enumerate(requests):
        head = _head(PATHS[type(request)], metadata)
        head.route = calls.route(head)
        data = frame(request.SerializeToString())
        body = [data[at : at + 16384] for at in range(0, len(data), 16384)]  # as Go's clients do
        running = calls.begin(head, body, cast(Any, answers), stream)
        for _ in range(20):
            if stream not in answers.found:
                assert running is not None
                await asyncio.sleep(0)
    assert calls.overseer.statistics()["unary"] == 0
    return answers.found, backend.plain


@given(_requests)
@settings(max_examples=150, deadline=None)
def test_every_answer_is_that_of_the_ordinary_code(requests: list[Any]) -> None:
    short, _ = asyncio.run(_serve(requests, plain=True))
    ordinary, taken = asyncio.run(_serve(requests, plain=False))
    assert taken == 0
    assert short == ordinary
    assert len(short) == len(requests)


async def test_gets_tell_all_that_is_known_of_a_key() -> None:
    requests: list[Any] = []
    for size, lease in ((1, 0), (1, LEASE), (5000, LEASE), (70_000, 0)):  # the larger are coded
        requests.append((pb.PutRequest(key=b"a", value=bytes(size), lease=lease), {}))
        requests.append((pb.RangeRequest(key=b"a"), {}))
    found, taken = await _serve(requests, plain=True, limit=100_000)
    assert taken == len(requests)
    assert found == (await _serve(requests, plain=False, limit=100_000))[0]
    kv = pb.RangeResponse.FromString(cast(bytes, found[3])[5:]).kvs[0]
    assert (kv.lease, kv.version) == (LEASE, 2)


async def test_what_an_api_server_writes_is_plain() -> None:
    long = b"/registry/events/" + b"e" * 200
    requests: list[Any] = [
        (swap(b"a", 0, b"1"), {}),
        (swap(b"a", 2, b"2" * 5000), {}),
        (swap(b"a", 2, b"3"), {}),  # somebody was faster: the answer has a coded value
        (swap(b"a", 2, b"3", reads=False), {}),
        (swap(long, 0, pb.PutRequest(key=long, value=b"4", lease=LEASE)), {}),
        (swap(long, 4), {}),
        (swap(long, 5), {}),
    ]
    found, taken = await _serve(requests, plain=True)
    assert taken == len(requests)
    assert found == (await _serve(requests, plain=False))[0]
    answers = [pb.TxnResponse.FromString(cast(bytes, found[n])[5:]) for n in range(len(requests))]
    assert [answer.succeeded for answer in answers] == [True, True, False, False, True, True, False]
    assert answers[2].responses[0].response_range.kvs[0].value == b"2" * 5000
    assert answers[5].responses[0].response_delete_range.deleted == 1


async def test_transactions_about_a_few_single_keys_are_plain():
    def txn(success, compare=(), failure=()):
        return pb.TxnRequest(compare=compare, success=success, failure=failure), {}

    is_new = guard_of(b"a", pb.Compare.CREATE, pb.Compare.EQUAL, 0)
    is_one = guard_of(b"a", pb.Compare.VALUE, pb.Compare.EQUAL, 1)
    requests = [
        txn([put_of(b"a", b"\0", LEASE)], [is_new], [get_of(b"a")]),
        txn([put_of(b"a")], [is_new], [get_of(b"a"), get_of(b"b")]),
        txn([get_of(b"a"), put_of(b"b", b""), put_of(b"c", bytes(5000))], [is_one]),
        txn([get_of(b"b"), get_of(b"none"), get_of(b"a")]),
        txn([get_of(b"none"), get_of(b"c")]),  # a coded value
        txn([delete_of(b"none"), get_of(b"c"), delete_of(b"a")]),
        txn([delete_of(b"none"), delete_of(b"b"), put_of(b"d"), get_of(b"d")]),
        txn([put_of(b"e"), put_of(b"f", lease=1)]),
    ]
    found, taken = await _serve(requests, plain=True)
    assert taken == len(requests)
    assert found == (await _serve(requests, plain=False))[0]
    answers = [pb.TxnResponse.FromString(found[n][5:]) for n in range(7)]
    assert [each.header.revision for each in answers] == [2, 2, 3, 3, 3, 4, 5]
    assert [each.response_range.count for each in answers[3].responses] == [1, 0, 1]
    assert answers[4].responses[1].response_range.kvs[0].value == bytes(5000)
    assert (b"grpc-message", b"etcdserver: requested lease not found") in found[7]


@pytest.mark.parametrize(
    "request_",
    [
        pb.TxnRequest(),
        pb.TxnRequest(success=[put_of(b"a"), delete_of(b"a")]),
        pb.TxnRequest(success=[put_of(b"b")], failure=[put_of(b"a"), put_of(b"a")]),
        pb.TxnRequest(success=[put_of(b"%d" % n) for n in range(17)]),
        pb.TxnRequest(success=[get_of(b"%d" % n) for n in range(5)]),
        pb.TxnRequest(compare=[guard_of(b"a", 0, 1, 0)], success=[get_of(b"a")]),
    ],
    ids=["empty", "a clash", "a clash if it fails", "many puts", "many gets", "a guarded get"],
)
async def test_other_transactions_are_not_plain(request_):
    found, taken = await _serve([(request_, {})], plain=True)
    assert taken == 0
    assert found == (await _serve([(request_, {})], plain=False))[0]


async def test_a_short_transaction_may_have_too_many_operations():
    request = pb.TxnRequest(success=[put_of(b"a"), put_of(b"b"), put_of(b"c")])
    found, _ = await _serve([(request, {})], plain=True, txn_ops=2)
    assert (b"grpc-message", b"etcdserver: too many operations in txn request") in found[0]


async def test_each_put_of_a_short_transaction_counts_against_the_quota():
    """The last that fits is the same, also when there is room for one put and not for all."""
    large, little = (pb.PutRequest(key=b"k", value=bytes(size)) for size in (48_000, 1000))
    short = pb.TxnRequest(success=[put_of(b"%d" % n) for n in range(16)])
    requests = [(large, {})] * 3 + [(little, {}), (short, {})] * 60
    found, _ = await _serve(requests, plain=True)
    assert found == (await _serve(requests, plain=False))[0]
    assert isinstance(found[4], bytes)
    assert (b"grpc-message", b"etcdserver: mvcc: database space exceeded") in found[122]


async def test_swaps_and_puts_with_a_lease_are_plain_in_several_frames_too() -> None:
    value = bytes(range(256)) * 160
    requests: list[Any] = [
        (swap(b"a", 0, value), {}),
        (pb.RangeRequest(key=b"a"), {}),
        (pb.PutRequest(key=b"a", value=value[::-1], lease=LEASE), {}),
        (pb.RangeRequest(key=b"a"), {}),
    ]
    found, taken = await _serve(requests, plain=True)
    assert taken == len(requests)
    assert found == (await _serve(requests, plain=False))[0]
    kvs = [pb.RangeResponse.FromString(cast(bytes, found[n])[5:]).kvs[0] for n in (1, 3)]
    assert [(kv.value, kv.lease) for kv in kvs] == [(value, 0), (value[::-1], LEASE)]


@pytest.mark.parametrize(
    ("limits", "refusal"),
    [
        ({"limit": 10_000}, b"etcdserver: request is too large"),
        ({"txn_ops": 0}, b"etcdserver: too many operations in txn request"),
        ({}, b"etcdserver: mvcc: database space exceeded"),
    ],
    ids=["a large request", "no operations allowed", "a full store"],
)
async def test_what_is_too_much_for_a_swap_is_refused_as_ever(
    limits: dict[str, int], refusal: bytes
) -> None:
    requests: list[Any] = [(swap(b"%d" % n, 0, b"v" * 12_000), {}) for n in range(20)]
    found, _ = await _serve(requests, plain=True, **limits)
    assert found == (await _serve(requests, plain=False, **limits))[0]
    assert (b"grpc-message", refusal) in cast(Any, found[19])


async def test_a_transaction_that_begins_as_a_swap_is_none() -> None:
    """Its first frame has a whole one; the next one brings another operation."""
    request = swap(b"a", 0, b"v" * 16_000, reads=False)
    missing = 16384 - 5 - request.ByteSize()
    request.success[0].request_put.value += b"v" * missing
    assert request.ByteSize() == 16384 - 5
    request.success.append(pb.RequestOp(request_put=pb.PutRequest(key=b"b", value=b"w")))
    found, taken = await _serve([(request, {})], plain=True)
    assert taken == 0
    answer = pb.TxnResponse.FromString(cast(bytes, found[0])[5:])
    assert len(answer.responses) == 2


async def test_revisions_of_every_length() -> None:
    requests: list[Any] = [(pb.PutRequest(key=b"a", value=b"%d" % n), {}) for n in range(300)]
    requests.append((pb.RangeRequest(key=b"a"), {}))
    found, taken = await _serve(requests, plain=True)
    assert taken == len(requests)
    for number in range(300):
        answer = pb.PutResponse.FromString(cast(bytes, found[number])[5:])
        assert answer.header.revision == number + 2
    assert found == (await _serve(requests, plain=False))[0]


class SilentBackend(MemoryBackend):
    """Never comes to a result; remembers who waits."""

    def __init__(self) -> None:
        super().__init__()
        self.waiting: list[Any] = []

    def submit(self, _command: Command, waiting: Any) -> None:
        self.waiting.append(waiting)


async def _begin_put(calls: UnaryCalls, answers: Answers, metadata: dict[bytes, bytes]) -> Any:
    head = _head(PUT, metadata)
    head.route = calls.route(head)
    body = [frame(pb.PutRequest(key=b"a", value=b"1").SerializeToString())]
    return calls.begin(head, body, cast(Any, answers), 1)


@pytest.mark.parametrize("soon", [1.0, 0.005])
async def test_a_plain_call_ends_at_its_deadline(
    soon: float, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Be that soon, or so late that it is looked for first."""
    monkeypatch.setattr(deadlines, "_REVISIT", soon)
    backend, answers = SilentBackend(), Answers()
    calls = UnaryCalls(GrpcApp(Services(backend).routes(), plain_http))
    await _begin_put(calls, answers, {b"grpc-timeout": b"20m"})
    assert not backend.waiting[0].done()
    async with asyncio.timeout(5):
        while 1 not in answers.found:  # noqa: ASYNC110 (nothing tells of it)
            await asyncio.sleep(0.005)
    assert answers.found[1] == [
        (b"grpc-status", b"4"),
        (b"grpc-message", b"context deadline exceeded"),
    ]
    assert backend.waiting[0].done()
    assert calls.overseer.statistics()["unary"] == 0


async def test_nobody_waits_for_a_client_that_left() -> None:
    backend, answers = SilentBackend(), Answers()
    calls = UnaryCalls(GrpcApp(Services(backend).routes(), plain_http))
    running = await _begin_put(calls, answers, {})
    running.depart()
    assert backend.waiting[0].done()
    assert not answers.found
    assert calls.overseer.statistics()["unary"] == 0


class BrokenBackend(MemoryBackend):
    def submit(self, _command: Command, waiting: Any) -> None:
        waiting.set_exception(KeyError("who knows"))


async def test_a_breakdown_is_answered_as_etcd_would() -> None:
    answers = Answers()
    calls = UnaryCalls(GrpcApp(Services(BrokenBackend()).routes(), plain_http))
    assert await _begin_put(calls, answers, {}) is None
    assert answers.found[1] == [
        (b"grpc-status", b"14"),
        (b"grpc-message", b"etcdserver: unhealthy cluster"),
    ]


class OldBackend:
    """A backend written for a version that knew only futures."""

    def __init__(self) -> None:
        self._backend = MemoryBackend()

    def __getattr__(self, name: str) -> Any:
        if name in ("submit", "read"):
            raise AttributeError(name)
        return getattr(self._backend, name)


async def test_backends_without_the_new_methods_go_on_working() -> None:
    answers = Answers()
    calls = UnaryCalls(GrpcApp(Services(cast(Any, OldBackend())).routes(), plain_http))
    assert await _begin_put(calls, answers, {}) is not None or answers.found
    await asyncio.sleep(0)
    answer = pb.PutResponse.FromString(cast(bytes, answers.found[1])[5:])
    assert answer.header.revision == 2


def test_damaged_requests_are_refused_by_protobuf() -> None:
    message = pb.PutRequest(key=b"a", value=b"1").SerializeToString()[:-1]
    assert read_put(message) is None
    with pytest.raises(DecodeError):
        pb.PutRequest.FromString(message)


def test_a_length_of_four_bytes_is_left_to_protobuf() -> None:
    """Read as one of three bytes, it would fit a message that lacks its last byte."""
    message = pb.PutRequest(key=b"k", value=bytes(1 << 21)).SerializeToString()
    assert read_put(message) is None
    assert read_put(message[:-1]) is None
    assert read_put(message[:20], [message[20:-1]]) is None


@pytest.mark.parametrize(
    ("start", "read"),
    [
        (pb.PutRequest(key=b"k", value=b"v").SerializeToString() + b"\x18", read_put),
        (b"\x0a\x7f\x10\x02\x1a\x01k\x30", partial(read_txn, read_put=read_put)),
    ],
    ids=["a put's lease", "a transaction's revision"],
)
def test_a_number_that_never_ends_takes_no_time(start: bytes, read: Any) -> None:
    """The rest of a request of the largest size may look like one number."""
    begun = time.process_time()
    assert read(start + b"\xff" * 1_500_000) is None
    assert time.process_time() - begun < 1.0


def test_numbers_are_written_as_protobuf_writes_them():
    edges = [(1 << bits) + step for bits in range(15, 64) for step in (-1, 0, 12345)]
    for number in (*range(1, 1 << 15), *edges, 2**64 - 1):
        assert varint(number) == pb.ResponseHeader(cluster_id=number).SerializeToString()[1:]
    assert varint(0) == b"\0"
    with pytest.raises(ValueError, match="negative"):
        varint(-1)
