"""Lists and watch ids are written without message objects, to the bytes that protobuf writes."""

import random
from types import SimpleNamespace

import pytest

from etcdshim.api import long_answers
from etcdshim.api.convert import KVS_TAG
from etcdshim.pb import rpc_pb2 as pb
from etcdshim.watches.events import watch_id_field
from racos.mvcc.command import CodedValue, KeyValue
from racos.mvcc.listing import Listing

NUMBERS = [1, 127, 128, 16383, 16384, 1 << 28, (1 << 63) - 1]
SIZES = [1, 1, 100, 127, 128, 4095, 4096, 16380, 16384]


@pytest.mark.parametrize("form", [tuple, Listing.of], ids=["versions", "records"])
@pytest.mark.parametrize("short", [0, 1, 511, 512, 700, 1100])
async def test_the_keys_of_a_list(short, form):
    """So many of its first keys have short values that are not coded."""
    rng = random.Random(short)
    kvs, loaded, wanted = [], {}, pb.RangeResponse()
    for number in range(1100):
        sizes = SIZES if number >= short else [size for size in SIZES if size < 1000]
        key, value = rng.randbytes(rng.choice(sizes)), rng.randbytes(rng.choice([0, *sizes]))
        lease = rng.choice((0, 0, 7, 7, 1 << 62, -1))
        kv = KeyValue(key, *rng.choices(NUMBERS, k=3), value, lease)
        wanted.kvs.add(**kv._asdict())
        if number == short or (number > short and rng.random() < 0.3):
            kv = kv._replace(value=CodedValue(len(value), bytes(32), (), 1, 1, number))
            loaded[kv.value] = value
        kvs.append(kv)

    async def load(values):
        return [loaded[value] for value in values]

    backend = SimpleNamespace(
        load=load, cached=lambda value: loaded[value] if value.index % 3 else None
    )
    parts = await long_answers.keys(backend, KVS_TAG, form(kvs))
    assert b"".join(parts) == wanted.SerializeToString()


@pytest.mark.parametrize("number", [0, *NUMBERS, -1, -(1 << 63)])
def test_a_watch_id(number):
    assert watch_id_field(number) == pb.WatchResponse(watch_id=number).SerializeToString()
