"""Lists that come again and again: what is asked, and that wrong answers are found."""

import pytest

from bench.polls import Polls
from bench.workload import Values, WrongAnswer, framed, key_of, message
from etcdshim.api.header import Headers
from etcdshim.api.kv import KvService
from etcdshim.limits import Limits
from etcdshim.memory_backend import MemoryBackend
from etcdshim.pb import rpc_pb2 as pb
from racos.mvcc.command import Put
from tests.etcdshim.fakes import FakeCall

VALUES = Values(32, seed=1)


def filled(keys):
    backend = MemoryBackend()
    for index in range(keys + 1):  # the last is another workload's
        backend.propose(Put(key_of(index), b"".join(VALUES.pieces(index))))
    return Polls(VALUES, keys), KvService(backend, Limits(), Headers(backend))


async def answer_to(call, service):
    if call.method:
        return await service.put(pb.PutRequest.FromString(message(call.body)), FakeCall())
    reply = await service.range(pb.RangeRequest.FromString(message(call.body)), FakeCall())
    return pb.RangeResponse.FromString(reply.SerializeToString())


async def play(polls, service, number, change=lambda _answer: None):
    answer = await answer_to(polls.request(number), service)
    change(answer)
    assert polls.check(number, framed(answer.SerializeToString())) == answer.header.revision
    return answer


async def test_all_groups_are_listed_in_turn_and_every_tenth_operation_puts():
    polls, service = filled(230)
    answers = [await play(polls, service, number) for number in range(63)]
    lists = [each for each in answers if isinstance(each, pb.RangeResponse)]
    assert [each.count for each in lists] == [100, 100, 30] * 19
    written = [kv.key for each in lists[-3:] for kv in each.kvs if kv.version > 1]
    assert written == [key_of(index) for index in (0, 1, 100, 101, 200, 201)]


@pytest.mark.parametrize(
    ("wrong", "text"),
    [
        (lambda answer: answer.kvs.pop(), "has 19 pairs of 20"),
        (lambda answer: setattr(answer, "count", 21), "has 20 pairs of 21"),
        (lambda answer: setattr(answer, "more", True), "more: True"),
        (lambda answer: setattr(answer.kvs[3], "key", b"x"), "wrong pair"),
        (lambda answer: setattr(answer.kvs[3], "value", bytes(32)), "wrong pair"),
        (lambda answer: setattr(answer.kvs[1], "mod_revision", 23), "misses what revision 24"),
    ],
)
async def test_a_wrong_answer_is_found(wrong, text):
    polls, service = filled(20)
    for number in (9, 19):
        await play(polls, service, number)
    with pytest.raises(WrongAnswer, match=text):
        await play(polls, service, 20, wrong)


async def test_a_list_need_not_show_a_put_that_ended_after_it_began():
    polls, service = filled(20)
    answer = await answer_to(polls.request(0), service)
    await play(polls, service, 9)
    assert polls.check(0, framed(answer.SerializeToString())) == 22
