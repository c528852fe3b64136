"""What the workloads of watches ask, and that wrong answers are found."""

import pytest

from bench.watching import PAST, Creations, Replays
from bench.workload import MORE, Values, WrongAnswer, framed, key_of, message
from etcdshim.pb import kv_pb2, rpc_pb2

VALUES = Values(32, 1)


def said(**fields: object) -> bytes:
    header = rpc_pb2.ResponseHeader(revision=7)
    answer = rpc_pb2.WatchResponse(header=header, watch_id=5, **fields)  # type: ignore[arg-type]
    return framed(answer.SerializeToString())


def asked(workload: Creations, number: int) -> rpc_pb2.WatchRequest:
    return rpc_pb2.WatchRequest.FromString(message(workload.request(number).body))


def event(index: int, value: int | None = None, revision: int = 0) -> kv_pb2.Event:
    data = b"".join(VALUES.pieces(index if value is None else value))
    pair = kv_pb2.KeyValue(key=key_of(index), value=data, mod_revision=revision or index + 9)
    return kv_pb2.Event(kv=pair)


def test_a_watch_is_created_and_then_canceled() -> None:
    workload = Creations(VALUES, 10)
    assert asked(workload, 12).create_request.key == key_of(2)
    assert workload.check(12, said(created=True)) == 0
    assert asked(workload, 12).cancel_request.watch_id == 5
    assert workload.check(12, said(canceled=True)) == 7
    assert asked(workload, 12).HasField("create_request")


def test_a_watch_of_the_past_waits_for_all_events() -> None:
    workload = Replays(VALUES, 20)
    create = asked(workload, 9).create_request
    assert (create.key, create.range_end) == (key_of(8), key_of(8 + PAST))
    assert create.start_revision == 1
    assert workload.check(9, said(created=True)) == MORE
    assert workload.check(9, said(events=[event(8, 4, 3)])) == MORE  # what it held before
    assert workload.check(9, said(events=[event(index) for index in range(8, 13)])) == MORE
    assert workload.check(9, said(events=[event(index) for index in range(13, 16)])) == 0
    assert workload.check(9, said(canceled=True)) == 7
    assert workload.check(17, said(created=True)) == MORE  # the last keys are fewer
    assert workload.check(17, said(events=[event(index) for index in range(16, 20)])) == 0


@pytest.mark.parametrize(
    ("answer", "text"),
    [
        (said(events=[event(3)]), "not watched"),
        (said(events=[event(8), event(9, revision=3)]), "came late"),
        (said(canceled=True), "before it was told all"),
        (framed(rpc_pb2.WatchResponse(watch_id=6).SerializeToString()), "watcher 6, not 5"),
    ],
)
def test_wrong_answers_are_found(answer: bytes, text: str) -> None:
    workload = Replays(VALUES, 20)
    with pytest.raises(WrongAnswer, match="no watcher was created: why"):
        workload.check(9, said(created=True, canceled=True, cancel_reason="why"))
    workload.check(9, said(created=True))
    with pytest.raises(WrongAnswer, match=text):
        workload.check(9, answer)


def test_new_watchers_are_told_nothing() -> None:
    workload = Creations(VALUES, 20)
    workload.check(9, said(created=True))
    with pytest.raises(WrongAnswer, match="nothing was put"):
        workload.check(9, said(events=[event(9)]))
