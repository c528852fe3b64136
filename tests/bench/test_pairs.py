"""Transactions about two keys: what they write, and that wrong answers are found."""

import pytest

from bench.pairs import Pairs
from bench.workload import Values, WrongAnswer, framed, message
from etcdshim.api.header import Headers
from etcdshim.api.kv import KvService
from etcdshim.limits import Limits
from etcdshim.memory_backend import MemoryBackend
from etcdshim.pb import rpc_pb2 as pb
from racos.mvcc.command import Put, Range
from tests.etcdshim.fakes import FakeCall

VALUES = Values(32, seed=1)


async def play(pairs, backend, number, change=lambda _step, _answer: None):
    """One operation; its revision. `change` may falsify the answer to each of its requests."""
    service = KvService(backend, Limits(), Headers(backend))
    for step in range(3):
        asked = pb.TxnRequest.FromString(message(pairs.request(number).body))
        answer = await service.txn(asked, FakeCall())
        change(step, answer)
        revision = pairs.check(number, framed(answer.SerializeToString()))
        assert bool(revision) == (step == 2)
    return revision


async def test_both_keys_get_the_value_at_one_revision_also_after_an_earlier_run():
    backend = MemoryBackend()
    for first in (2, 7):
        pairs = Pairs(VALUES, 3)
        assert [await play(pairs, backend, n) - first for n in range(5)] == [0, 1, 2, 3, 4]
    kvs = backend.range(Range(b"\0", b"\0")).kvs
    assert [kv.mod_revision for kv in kvs] == [10, 10, 11, 11, 9, 9]
    assert all(map(VALUES.matches, [3, 3, 4, 4, 2, 2], [kv.value for kv in kvs], strict=True))


def pair_in(answer):
    return answer.responses[0].response_range.kvs[0]


@pytest.mark.parametrize(
    ("step", "wrong", "text"),
    [
        (0, lambda answer: answer.responses.add(), "with 2 results"),
        (0, lambda answer: setattr(pair_in(answer), "key", b"x"), "answered with b'x'"),
        (0, lambda answer: setattr(pair_in(answer), "mod_revision", 1), "misses what revision 2"),
        (0, lambda answer: setattr(pair_in(answer), "value", bytes(32)), "misses what revision 2"),
        (1, lambda answer: answer.responses[0].Clear(), "differs from the key"),
        (2, lambda answer: answer.responses.pop(), "not done"),
        (2, lambda answer: setattr(answer.header, "revision", 2), "not done"),
    ],
)
async def test_a_wrong_answer_is_found(step, wrong, text):
    pairs, backend = Pairs(VALUES, 1), MemoryBackend()
    await play(pairs, backend, 0)
    with pytest.raises(WrongAnswer, match=text):
        await play(pairs, backend, 1, lambda at, answer: at == step and wrong(answer))


async def test_a_write_between_its_gets_is_not_read_and_fails_the_guards():
    pairs, backend = Pairs(VALUES, 1), MemoryBackend()

    def intrude(step, _answer):
        if step == 0:
            backend.propose(Put(b"bench/.pairs/00000000/b", b"other"))

    with pytest.raises(WrongAnswer, match="not done"):
        await play(pairs, backend, 0, intrude)
