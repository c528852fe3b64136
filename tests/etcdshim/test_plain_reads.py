"""Reads with options need no handler either, and end as they would with one."""

import asyncio
import random
from dataclasses import replace

import pytest

from etcdshim.api import admission
from etcdshim.pb import rpc_pb2 as pb
from etcdshim.rpc.burst import BurstCalls
from etcdshim.rpc.wire import frame
from racos.errors import RequestTimedOut
from racos.mvcc.auth.commands import RoleRevoke
from racos.mvcc.command import Compact, DeleteRange, Put
from tests.etcdshim.test_bursts import LEASE, RANGE, Backend, Client, get, put
from tests.etcdshim.test_bursts_of_users import DENIED, OK, Ann

KEYS = [b"a", b"b", b"c", b"d", b"e", b"f", b"gone", b"none", b"k" * 200]
SIZES = [0, 1, 130, 1001, 1002, 5001, 5002]  # from 1001 on coded; odd ones of these are in memory
COMPACTED, LAST = 12, 44


def without_plain_calls(app):
    for path in (RANGE, "/etcdserverpb.KV/Txn"):
        app.routes[path] = replace(app.routes[path], plain=None, burst=None)
    return BurstCalls(app)


async def filled(calls=BurstCalls, **limits):
    """A client of a store with a past, and with 20 keys from m00 on."""
    backend, chance = Backend(), random.Random(1)
    backend.do(Put(b"gone", b"once"))
    for size in SIZES:
        backend.do(Put(b"a", chance.randbytes(size)))
    for key, size in zip([*KEYS[:6], KEYS[-1]] * 2, SIZES[::-1] + SIZES, strict=True):
        backend.do(Put(key, chance.randbytes(size), LEASE if size == 1 else 0))
    for number in range(20):
        backend.do(Put(b"m%02d" % number, chance.randbytes(3)))
    backend.do(DeleteRange(b"gone"))
    backend.do(Compact(COMPACTED))
    assert backend.revision == LAST
    client = Client(backend, calls, **limits)
    for _ in range(3):  # its heads are known from now on
        client.call(get(b"a"))
    await client.settle()
    client.socket.written.clear()
    backend.bursts.clear()
    return client


def gets(*requests):
    return pb.TxnRequest(success=[pb.RequestOp(request_range=each) for each in requests])


def drawn(chance, serializable, lists=0.4):
    def rarely(*values):
        return chance.choice(values) if chance.random() < 0.15 else None

    is_list = chance.random() < lists
    return get(
        b"" if chance.random() < 0.02 else chance.choice([*KEYS, b"m"]),
        range_end=chance.choice([b"\0", b"a", b"d", b"n"]) if is_list else b"",
        limit=chance.choice([1, 1, 2, 3, 16, 16, 17, 0, -1] if is_list else [0, 1]),
        revision=chance.choice([0, 0, 0, 0, 13, 17, 20, LAST, rarely(-1, 11, LAST + 1)]),
        sort_order=rarely(1, 2, 2, 3),
        sort_target=rarely(1, 2, 3, 4, 4, 5),
        serializable=serializable != (chance.random() < 0.05),
        keys_only=rarely(True),
        count_only=rarely(True),
        min_mod_revision=rarely(19),
        max_create_revision=rarely(11),
    )


async def conversation(seed, calls):
    chance, client = random.Random(seed), await filled(calls)
    for _ in range(30):
        serializable, count = chance.random() < 0.4, chance.randrange(1, 6)
        if chance.random() < 0.3:
            lists = chance.choice([0.05, 0.5])
            client.call(gets(*[drawn(chance, serializable, lists) for _ in range(count)]))
        else:
            client.call(*[drawn(chance, serializable) for _ in range(count)])
        while client.open_calls:
            await client.settle()
    await client.settle()
    return client.ends(), client.backend.bursts[RANGE]


@pytest.mark.slow
async def test_each_ends_as_it_would_with_a_handler():
    codes, together = set(), 0
    for seed in range(25):
        plain, taken = await conversation(seed, BurstCalls)
        assert (plain, 0) == await conversation(seed, without_plain_calls), seed
        codes |= {code for code, _, _ in plain.values()}
        together += taken
    assert codes == {"0", "3", "11"}
    assert together > 200


_PAST = pb.RequestOp(request_range=get(b"b", revision=20))
_GUARD = pb.Compare(key=b"b", version=0)
_NO_TEXT = [(b"client-api-version", b"\xff")]


@pytest.mark.parametrize(
    "call",
    [
        pb.TxnRequest(compare=[_GUARD], success=[_PAST]),
        pb.TxnRequest(success=[_PAST], failure=[pb.RequestOp(request_range=get(b""))]),
        pb.TxnRequest(success=[_PAST, pb.RequestOp(request_put=put(b"b"))]),
        gets(get(b"b", revision=-1)),
        get(b"c", range_end=b"f", revision=15, limit=1, sort_order=1, sort_target=4),
        (get(b"b", limit=1), _NO_TEXT),
        (gets(get(b"b", limit=1)), _NO_TEXT),
        (get(b"b"), [], frame(b"\x0a\x01b\x18")),
        (gets(), [], frame(b"\x12\x05")),
    ],
    ids=[
        *(
            "a guard",
            "no key in the other branch",
            "a put",
            "a negative revision",
            "by coded values",
        ),
        *("a get's client", "a transaction's client", "a torn get", "a torn transaction"),
    ],
)
async def test_what_only_looks_like_one_ends_as_ever(call):
    ends = []
    for calls in (BurstCalls, without_plain_calls):
        client = await filled(calls)
        client.backend.cached = lambda value, values=client.backend._values: values[value.digest]
        (stream,) = client.call(call)
        ends.append((await client.settle())[stream])
    assert ends[0] == ends[1]


@pytest.mark.parametrize("count", [1, 4])
@pytest.mark.parametrize(
    "asked",
    [
        get(b"b", revision=LAST - 1),
        get(b"gone", revision=LAST - 1),
        get(b"e", keys_only=True),
        get(b"e", count_only=True),
        get(b"m", range_end=b"n", limit=16),
        get(b"m", range_end=b"n", limit=1, sort_order=2, sort_target=2),
        get(b"a", range_end=b"\0", count_only=True),
        gets(get(b"gone", revision=LAST - 1), get(b"b", serializable=True)),
        gets(get(b"m", range_end=b"n"), get(b"b", keys_only=True), get(b"x", range_end=b"y")),
    ],
    ids=["past", "deleted", "name", "there", "page", "last", "count", "transaction", "its lists"],
)
async def test_a_short_read_is_answered_in_the_turn_of_its_barrier(asked, count):
    client = await filled()
    streams = client.call(*[asked] * count)
    client.connection.out.flush()
    assert not client.ends()
    assert len(client.backend.reads) == (count if isinstance(asked, pb.TxnRequest) else 1)
    client.backend.turn()
    client.connection.out.flush()
    assert [client.ends()[stream][0] for stream in streams] == [OK] * count


@pytest.mark.parametrize("count", [1, 4])
@pytest.mark.parametrize("wrapped", [lambda request: request, gets], ids=["alone", "transaction"])
async def test_only_a_revision_that_is_not_here_yet_makes_a_serializable_read_wait(wrapped, count):
    client = await filled()
    known, ahead = (wrapped(get(b"b", revision=LAST + n, serializable=True)) for n in (0, 1))
    at_once, waiting = client.call(*[known] * count), client.call(*[ahead] * count)
    for _ in range(5):
        await asyncio.sleep(0)
    assert list(client.ends()) == at_once
    client.backend.do(Put(b"b", b"newest"))
    ends = await client.settle()
    assert all(b"newest" in ends[stream][2] for stream in waiting)


async def test_a_read_behind_serializable_ones_waits_for_its_barrier():
    client = await filled()
    *stale, _ = client.call(*[get(b"b", limit=1, serializable=n < 3) for n in range(4)])
    assert list(client.ends()) == stale


@pytest.mark.parametrize("count", [1, 4])
@pytest.mark.parametrize("asked", [get(b"b", limit=1), gets(get(b"b", limit=1))], ids=type)
async def test_nothing_is_shown_behind_a_barrier_that_failed(asked, count):
    client = await filled()
    streams = client.call(*[asked] * count)
    for waiting in client.backend.reads:
        waiting.set_exception(RequestTimedOut())
    timed_out = ("14", "etcdserver: request timed out", 0)
    assert await client.settle() == dict.fromkeys(streams, timed_out)


@pytest.mark.parametrize(
    "asked",
    [
        get(b"m", range_end=b"n", limit=1),
        gets(get(b"b", revision=20)),
        gets(get(b"m", range_end=b"n")),
    ],
    ids=type,
)
async def test_of_a_crowd_that_a_barrier_lets_go_a_turn_has_its_share(asked, monkeypatch):
    client, times = await filled(), iter(range(1 << 30))
    step = 1.01 * admission.SHARE_SECONDS / 4
    monkeypatch.setattr(admission, "perf_counter", lambda: next(times) * step)
    client.call(*[asked] * 12)
    client.backend.turn()
    client.connection.out.flush()
    assert len(client.ends()) == 4
    ends = await client.settle()
    assert list(ends.values()) == [ends[min(ends)]] * 12


async def test_a_list_that_is_long_to_read_is_read_in_steps():
    client = await filled()
    for number in range(600):
        client.backend.do(Put(b"n%03d" % number, b"v"))
    (stream,) = client.call(get(b"n", range_end=b"o", limit=1, sort_order=2, sort_target=2))
    client.backend.turn()
    client.connection.out.flush()
    assert not client.ends()
    while client.open_calls:
        await client.settle()
    answer = pb.RangeResponse.FromString((await client.settle())[stream][2][5:])
    assert [kv.key for kv in answer.kvs] == [b"n599"]


@pytest.mark.parametrize(("keys", "size", "waits"), [(500, 100, 0), (513, 1, 1), (17, 1001, 1)])
async def test_a_list_in_a_transaction_takes_a_handler_as_one_by_itself(keys, size, waits):
    ends = []
    for calls in (without_plain_calls, BurstCalls):
        client = await filled(calls)
        for number in range(keys):
            client.backend.do(Put(b"n%03d" % number, bytes(size)))
        client.call(gets(get(b"m00"), get(b"n", range_end=b"o")))
        await asyncio.sleep(0)
        client.backend.turn()
        assert client.open_calls == (waits if calls is BurstCalls else 1)
        while client.open_calls:
            await client.settle()
        ends.append(await client.settle())
    assert ends[0] == ends[1]


async def test_a_transaction_of_gets_may_have_too_many():
    client = await filled(max_txn_ops=2)
    few, many = client.call(*[gets(*[get(b"b", limit=1)] * count) for count in (2, 3)])
    ends = await client.settle()
    assert (ends[few][0], ends[many][1]) == (OK, "etcdserver: too many operations in txn request")


@pytest.mark.parametrize("serializable", [False, True])
async def test_no_option_shows_a_user_more_than_she_may_read(serializable):
    ann = await Ann().set_up()
    options = {"limit": 5, "serializable": serializable}
    own, other, all_ = get(b"a", **options), get(b"w", **options), get(b"a", **options)
    all_.range_end = b"x"
    for requests in (
        [other],
        [all_],
        [own, other, all_, own],
        [gets(own), gets(own, other)],
        [gets(all_)],
    ):
        wanted = [OK if each in (own, gets(own)) else DENIED for each in requests]
        assert await ann.codes(ann.ask(*requests)) == wanted
    assert b"secret" not in b"".join(ann.socket.written)


async def test_a_permission_that_goes_before_the_barrier_ends_is_gone():
    ann, asked = await Ann().set_up(), get(b"a", limit=1)
    streams = ann.ask(asked, asked, asked) + ann.ask(asked) + ann.ask(gets(asked))
    ann.manage(RoleRevoke("ann", b"a", b""))
    assert await ann.codes(streams) == [DENIED] * 5
