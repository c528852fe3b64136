"""Lists and watch ids are written without message objects, to the bytes that protobuf writes."""

import random

import pytest

from etcdshim.api.convert import keys_of
from etcdshim.pb import rpc_pb2 as pb
from etcdshim.watches.events import watch_id_field
from racos.mvcc.command import CodedValue, KeyValue, RangeResult

NUMBERS = [1, 127, 128, 16383, 16384, 1 << 28, (1 << 63) - 1]
SIZES = [1, 1, 100, 127, 128, 4095, 4096, 16380, 16384]


@pytest.mark.parametrize("seed", range(3))
def test_the_keys_of_a_list(seed):
    rng = random.Random(seed)
    kvs, loaded, wanted = [], {}, pb.RangeResponse()
    for number in range(500):
        key, value = rng.randbytes(rng.choice(SIZES)), rng.randbytes(rng.choice([0, *SIZES]))
        lease = rng.choice((0, 0, 7, 7, 1 << 62, -1))
        kv = KeyValue(key, *rng.choices(NUMBERS, k=3), value, lease)
        wanted.kvs.add(**kv._asdict())
        if rng.random() < 0.3:
            kv = kv._replace(value=CodedValue(len(value), bytes(32), (), 1, 1, number))
            loaded[kv.value] = value
        kvs.append(kv)
    assert keys_of(RangeResult(0, tuple(kvs), 0, False), loaded) == wanted.SerializeToString()


@pytest.mark.parametrize("number", [0, *NUMBERS, -1, -(1 << 63)])
def test_a_watch_id(number):
    assert watch_id_field(number) == pb.WatchResponse(watch_id=number).SerializeToString()
