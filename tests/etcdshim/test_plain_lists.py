"""Lists that are read in one step need no handler, and those that come again are written once."""

import asyncio
import gc
import random
import tracemalloc

import pytest

from etcdshim.api import admission, key_value, repeated_lists
from etcdshim.http2 import frames, outgoing
from etcdshim.pb import rpc_pb2 as pb
from racos.mvcc.command import CodedValue, Compact, DeleteRange, Put, Range, RangeResult, Txn
from racos.mvcc.listing import Listing
from tests.etcdshim.test_bursts import LEASE, Backend, Client, get
from tests.etcdshim.test_bursts_of_users import OK

ALL = get(b"k", range_end=b"l")


def filled(keys, size=10, **options):
    client = Client(**options)
    for number in range(keys):
        client.backend.do(Put(b"k%04d" % number, bytes(size)))
    return client


async def answer(client, request):
    client.socket.written.clear()
    (stream,) = client.call(request)
    while client.open_calls:
        await client.settle()
    code, text, data = (await client.settle())[stream]
    assert code == OK, text
    return pb.RangeResponse.FromString(data[5:])


def counted(monkeypatch, owner, name, size=lambda *_: 1):
    """The sizes of the calls of a function, from now on."""
    sizes, function = [], getattr(owner, name)

    def counting(*arguments):
        sizes.append(size(*arguments))
        return function(*arguments)

    monkeypatch.setattr(owner, name, counting)
    return sizes


@pytest.fixture
def written(monkeypatch):
    """How many keys were written out since the last call."""
    sizes = counted(monkeypatch, key_value, "messages", lambda keys, *_: len(keys))
    monkeypatch.setattr(repeated_lists, "messages", key_value.messages)
    return lambda: sum(sizes.pop() for _ in range(len(sizes)))


def change(backend, chance, keys):
    key, other = (b"k%04d" % number for number in chance.sample(range(keys), 2))
    is_large = chance.random() < 0.06  # coded; odd ones of these are in memory
    value = chance.randbytes(chance.choice([1001, 1002, 5001] if is_large else [0, 3, 200]))
    put = Put(key, value, chance.choice([0, 0, LEASE]))
    twins = Txn((), (put, put._replace(key=other)), ())  # if both are new, their records are equal
    backend.do(chance.choice([put, put, twins, DeleteRange(key)]))


def expected(backend, request):
    """By protobuf, from all keys as they were."""
    result = backend.range(Range(request.key, request.range_end, revision=request.revision))
    kvs = [kv for kv in result.kvs if kv.mod_revision >= request.min_mod_revision]
    if request.sort_order:
        order = (lambda kv: kv.mod_revision) if request.sort_target else (lambda kv: kv.key)
        kvs.sort(key=order, reverse=request.sort_order == request.DESCEND)
    response = pb.RangeResponse(count=result.count, more=0 < request.limit < len(kvs))
    for kv in kvs[: request.limit or None]:
        value = backend._values[kv.value.digest] if type(kv.value) is CodedValue else kv.value
        response.kvs.add(**kv._replace(value=b"" if request.keys_only else value)._asdict())
    return response


@pytest.mark.parametrize(("keys", "lists"), [(6, 150), (40, 150), (700, 25)])
async def test_a_list_that_comes_again_shows_every_change(keys, lists):
    chance, client = random.Random(keys), filled(keys)
    backend = client.backend
    for _ in range(lists):
        for _ in range(chance.choice([0, 1, 3])):
            change(backend, chance, keys + 5)
        request = get(b"k", range_end=b"l", keys_only=chance.random() < 0.2)
        request.limit = chance.choice([0, 0, 0, 20, 1000])
        request.revision = chance.choice([0, 0, 0, backend.revision - 2])
        request.min_mod_revision = chance.choice([0, 0, 0, 4])
        if chance.random() < 0.3:
            request.sort_order, request.sort_target = chance.choice([1, 2]), chance.choice([0, 3])
        found = await answer(client, request)
        assert found.header.revision == backend.revision
        found.ClearField("header")
        assert found == expected(backend, request)


@pytest.mark.parametrize("keys", [3, 100, 1200])
async def test_from_the_third_time_on_only_what_has_changed_is_written(keys, written):
    client, counts = filled(keys), []
    for time in range(5):
        if time == 3:
            client.backend.do(Put(b"k0001", b"new"))
        await answer(client, ALL)
        counts.append(written())
    assert counts == [keys, keys, 0, 1, 0]


@pytest.mark.parametrize(
    ("request_", "size", "keys"),
    [(get(b"k", range_end=b"l", limit=50), 10, 50), (ALL, 1000, 2000), (ALL, 1001, 2000)],
    ids=["a page", "too large", "too large, coded"],
)
async def test_some_push_no_others_out(request_, size, keys, written):
    client, small = filled(2000, size), get(b"k1", range_end=b"k101")
    client.send(frames.settings({frames.INITIAL_WINDOW_SIZE: 1 << 30}))
    for each in (small, small, request_, request_):
        await answer(client, each)
    written()
    await answer(client, request_)
    await answer(client, small)
    assert written() == keys


@pytest.mark.parametrize("times", [1, 2], ids=["names", "keys"])
async def test_what_is_kept_has_a_bound(times, monkeypatch):
    monkeypatch.setattr(repeated_lists, "KEPT_BYTES", 100_000)
    backend = Backend()
    lists, sizes = repeated_lists.RepeatedLists(backend.cached), []
    backend.do(Put(b"k", bytes(1000)))
    result = backend.range(Range(b"k", b"l"))
    tracemalloc.start()
    try:
        for number in range(2000):
            listing = Listing([b"%0200d" % number], [result.kvs.records[0][:-1]])
            for _ in range(times):
                if lists.note(RangeResult(2, listing, 1, False)):
                    lists.first_fields(listing)
            if number % 7 == 0:
                sizes.append(tracemalloc.get_traced_memory()[0])
    finally:
        tracemalloc.stop()
    assert 40_000 < max(sizes) < 120_000


@pytest.mark.parametrize(
    "options", [{}, {"limit": 100}, {"sort_order": 2, "sort_target": 3}, {"revision": 400}], ids=str
)
async def test_it_is_answered_in_the_turn_of_its_barrier(options):
    client = filled(512, 200)
    (stream,) = client.call(get(b"k", range_end=b"l", **options))
    client.connection.out.flush()
    assert not client.ends()
    client.backend.turn()
    client.connection.out.flush()
    assert client.ends()[stream][0] == OK


@pytest.mark.parametrize(("keys", "size", "waits"), [(16, 1001, 0), (17, 1001, 1), (513, 1, 1)])
async def test_many_keys_or_more_than_a_few_coded_values_take_a_handler(keys, size, waits):
    client = filled(keys, size)
    client.call(ALL)
    client.backend.turn()
    assert client.open_calls == waits
    await client.settle()


@pytest.mark.parametrize("keys", [5, 30])
async def test_one_whose_values_are_to_be_fetched_is_read_once(keys, monkeypatch):
    client = filled(keys, 1002)
    reads = counted(monkeypatch, client.backend, "range")
    assert [kv.value for kv in (await answer(client, ALL)).kvs] == [bytes(1002)] * keys
    assert len(reads) == 1


async def test_keys_are_written_once_though_the_last_value_is_to_be_fetched(written):
    client = filled(30)
    client.backend.do(Put(b"k9", bytes(1002)))
    assert len((await answer(client, ALL)).kvs) == 31
    assert written() <= 32


@pytest.mark.parametrize("revision", [0, 3])
async def test_it_is_read_again_if_a_compaction_comes_before_they_are(revision):
    client = filled(3, 1002)
    (stream,) = client.call(get(b"k", range_end=b"l", revision=revision))
    client.backend.turn()
    if not revision:
        client.backend.do(Put(b"k0000", b"newer"))
    client.backend.do(Compact(client.backend.revision))
    _, text, data = (await client.settle())[stream]
    assert "compacted" in text if revision else b"newer" in data


def listings():
    gc.collect()
    return sum(type(each) is Listing for each in gc.get_objects())


@pytest.mark.parametrize("size", [1000, 1002], ids=["inline", "coded"])
async def test_few_are_made_for_a_client_that_does_not_read(size, monkeypatch):
    monkeypatch.setattr(outgoing, "UNSENT_BYTES", 400_000)
    monkeypatch.setattr("etcdshim.api.long_lists.PAGES_BYTES", 400_000)
    monkeypatch.setattr(admission, "SHARE_SECONDS", 100)
    client, before = filled(100, size, window=0), listings()
    streams = client.call(*[ALL] * 30)
    await client.settle()
    assert 21 <= client.open_calls <= 26
    assert listings() <= before, "who waits holds no keys"
    waiting = client.open_calls
    client.call(get(b"k", range_end=b"l", keys_only=True, serializable=True))
    assert client.open_calls == waiting, "a short one is answered at once"
    client.send(frames.window_update(0, 1 << 30))
    while client.open_calls:
        await client.settle()
    assert [(await client.settle())[stream][0] for stream in streams] == [OK] * 30


async def test_those_with_values_to_fetch_have_a_share_of_the_next_turn_too(monkeypatch):
    client, now, before = filled(30, 1001), [0.0], listings()
    monkeypatch.setattr(admission, "perf_counter", lambda: now[0])

    def slowly(value):
        now[0] += admission.SHARE_SECONDS / 50
        return bytes(value.length)

    client.backend.cached = slowly
    client.call(*[get(b"k", range_end=b"l", limit=29)] * 12)
    client.backend.turn()
    await asyncio.sleep(0)
    assert 10 <= client.open_calls < 12
    assert listings() <= before, "who waits holds no keys"
    while client.open_calls:
        await client.settle()
