"""Watch streams to a real etcd and to ours: the same answers in the same order.

Where etcd 3.5.1, the oracle, differs from the 3.6 behaviour that we follow, the case is left out
here and tested in tests/etcdshim/test_watch.py alone:

- manual progress: 3.5.1 always answers; since 3.5.8 an unsynced or empty stream gets silence;
- start_revision below 0: 3.5.1 creates the watcher and cancels it later; newer ones refuse it;
- start at a compacted delete: 3.5.1 loses the tombstone (fixed in 3.5.16).
"""

import pytest

from etcdshim.pb import kv_pb2
from etcdshim.pb import rpc_pb2 as pb
from tests.compat.pair import Pair, Server, WatchPair, WatchStream
from tests.compat.requests import KEYS, Generator, delete_op, put_op, txn_op

pytestmark = [pytest.mark.process, pytest.mark.slow]

_LAST = b"\xff\xff\xff"
_SPANS = ((b"a", b""), (b"a", b"b"), (b"a", _LAST), (b"", _LAST), (b"\xff", b""), (b"b", b"b\xff"))


def cancel(watch_id: int) -> pb.WatchCancelRequest:
    return pb.WatchCancelRequest(watch_id=watch_id)


def test_ids_and_refusals(pair: Pair) -> None:
    with pair.watch() as watch:
        watch.create(key=b"a")
        watch.create(key=b"a", watch_id=2)
        watch.create(key=b"a")
        watch.create(key=b"a")
        watch.create(key=b"a", watch_id=2)
        watch.create(key=b"b", range_end=b"a")
        watch.create(key=b"b", range_end=b"b")
        watch.create(key=b"b", range_end=b"a", watch_id=2)
        watch.create(key=b"", range_end=b"\0")
        watch.create(key=b"")
        watch.create(key=b"b", range_end=b"\0")
        watch.create(key=b"a", watch_id=-7)


@pytest.mark.parametrize(
    ("key", "end"),
    [(b"a", b""), (b"a", b"b"), (b"a", _LAST), (b"", _LAST), (b"", b""), (b"\0", b"b")],
)
def test_live_events_of_a_span(pair: Pair, key: bytes, end: bytes) -> None:
    with pair.watch() as watch:
        watch.create(key=key, range_end=end)
        watch.create(key=_LAST)
        for name in (b"\0", b"a", b"aa", b"b"):
            pair.put(key=name, value=name)
            pair.delete(key=name)
        pair.delete(key=b"none")
        end_with_last(pair)
        assert_same_events(watch)


@pytest.mark.parametrize("prev_kv", [False, True])
@pytest.mark.parametrize("filters", [[], [0], [1], [0, 1], [1, 1]])
def test_filters_and_previous_values(pair: Pair, prev_kv: bool, filters: list[int]) -> None:
    with pair.watch() as watch:
        watch.create(key=b"a", range_end=b"c", prev_kv=prev_kv, filters=filters)
        pair.put(key=b"a", value=b"1")
        pair.put(key=b"a", value=b"2" * 5000)
        pair.put(key=b"a", value=b"3")
        pair.delete(key=b"a")
        pair.put(key=b"a", value=b"4")
        pair.txn(success=[put_op(b"b", b"5"), delete_op(b"a")])
        expected = {(): 6, (0,): 2, (1,): 5, (1, 1): 5, (0, 1): 0}[tuple(filters)]
        for _ in range(expected):
            watch.next()
        watch.send(cancel_request=cancel(0))
        assert watch.next().canceled


def test_previous_values_are_older_than_the_transaction(pair: Pair) -> None:
    pair.put(key=b"a", value=b"1")
    with pair.watch() as watch:
        watch.create(key=b"a", range_end=b"c", prev_kv=True)
        puts = txn_op(success=[put_op(b"a", b"2"), put_op(b"b")])
        pair.txn(success=[puts, txn_op(success=[delete_op(b"a", b"c")])])
        assert len(watch.next().events) == 4
    with pair.watch() as watch:
        watch.create(key=b"a", range_end=b"c", prev_kv=True, start_revision=2)
        watch.next()


def test_one_revision_one_answer(pair: Pair) -> None:
    pair.put(key=b"d")
    with pair.watch() as watch:
        watch.create(key=b"a", range_end=b"z")
        watch.create(key=b"b")
        pair.txn(success=[put_op(b"b"), put_op(b"a"), delete_op(b"d"), put_op(b"c")])
        first, second = watch.next_set(2)
        assert (len(first.events), len(second.events)) == (4, 1)


def test_replay_from_an_old_revision(pair: Pair) -> None:
    for value in (b"1", b"2", b"3"):
        pair.put(key=b"a", value=value)
        pair.put(key=b"b", value=value * 5000)
    pair.delete(key=b"a")
    for start in (1, 3, 7):
        with pair.watch() as watch:
            watch.create(key=b"a", range_end=b"c", start_revision=start, prev_kv=True)
            watch.next()
            pair.put(key=b"b", value=b"live")
            watch.next()


def test_replay_of_nothing_then_live(pair: Pair) -> None:
    pair.put(key=b"a")
    with pair.watch() as watch:
        watch.create(key=b"none", start_revision=1)
        pair.put(key=b"none")
        watch.next()


def test_future_start(pair: Pair) -> None:
    with pair.watch() as watch:
        watch.create(key=b"a", start_revision=3)
        for _ in range(4):
            pair.put(key=b"a")
        assert watch.next().events[0].kv.mod_revision == 3
        assert watch.next().events[0].kv.mod_revision == 4


def test_compacted_start(pair: Pair) -> None:
    for _ in range(4):
        pair.put(key=b"a")
    pair.compact(3)
    with pair.watch() as watch:
        watch.create(key=b"a", start_revision=2)
        assert watch.next().compact_revision == 3
        watch.create(key=b"a", start_revision=3)
        watch.next()
        watch.create(key=b"a", start_revision=4)
        watch.next()


def test_cancel(pair: Pair) -> None:
    with pair.watch() as watch:
        watch.create(key=b"a")
        watch.create(key=b"a")
        watch.send(cancel_request=cancel(9))
        watch.send(cancel_request=cancel(0))
        watch.next()
        watch.send(cancel_request=cancel(0))
        watch.send()
        pair.put(key=b"a")
        assert watch.next().watch_id == 1
        watch.create(key=b"a")
        watch.create(key=b"a", watch_id=1)


def test_half_close_keeps_the_events_coming(pair: Pair) -> None:
    with pair.watch() as watch:
        watch.create(key=b"a")
        watch.half_close()
        pair.put(key=b"a")
        watch.next()


def test_progress_of_a_synced_stream(pair: Pair) -> None:
    with pair.watch() as watch:
        watch.create(key=b"a")
        watch.send(progress_request=pb.WatchProgressRequest())
        assert watch.next().watch_id == -1
        pair.put(key=b"a")
        watch.next()
        watch.send(progress_request=pb.WatchProgressRequest())
        assert watch.next().header.revision == 1


@pytest.mark.parametrize("fragment", [False, True])
def test_fragments(pair: Pair, fragment: bool) -> None:
    """Events of one revision above 2 MiB, prev_kv counted: split only for who asked."""
    big = 450_000
    keys = [b"a%d" % number for number in range(3)]
    pair.txn(success=[put_op(key, b"1" * big) for key in keys])
    with pair.watch() as watch:
        watch.create(key=b"a", range_end=b"b", prev_kv=True, fragment=fragment)
        pair.txn(success=[put_op(key, b"2" * big) for key in keys])
        parts = [watch.next()]
        while parts[-1].fragment:
            parts.append(watch.next())
        assert len(parts) == (2 if fragment else 1)
        assert sum(len(part.events) for part in parts) == 3


@pytest.mark.parametrize("seed", range(4))
def test_random_writes_seen_live_by_many_watchers(pair: Pair, seed: int) -> None:
    with pair.watch() as watch:
        for number, (key, end) in enumerate(_SPANS):
            watch.create(key=key, range_end=end, prev_kv=number % 2 == 0, filters=[number % 3])
        watch.create(key=_LAST)
        write_randomly(pair, seed)
        end_with_last(pair)
        assert_same_events(watch)


@pytest.mark.parametrize("seed", range(4))
def test_random_writes_replayed_from_any_revision(pair: Pair, seed: int) -> None:
    starts = (1, 5, 20)
    with pair.watch() as watch:
        write_randomly(pair, seed)
        for number, key in enumerate((*KEYS[1:], _LAST)):
            end = (b"\0", _LAST + b"\0")[number % 2]
            create = pb.WatchCreateRequest(key=key, range_end=end, prev_kv=number % 2 == 1)
            create.start_revision = starts[number % 3]
            watch.send(create_request=create)
        end_with_last(pair)
        assert_same_events(watch, watchers=len(KEYS))


def write_randomly(pair: Pair, seed: int) -> None:
    generator = Generator(seed)
    for _ in range(150):
        path, request = generator.call()
        if not path.endswith("Compact"):
            generator.note(pair.call(path, request))


def end_with_last(pair: Pair) -> None:
    """Two writes of the last key: who has seen the second has been sent all before the first."""
    pair.put(key=_LAST, value=b"first")
    pair.put(key=_LAST, value=b"second")


def assert_same_events(watch: WatchPair, watchers: int = 1) -> None:
    expected = events_by_watcher(watch.etcd, watchers)
    assert expected == events_by_watcher(watch.ours, watchers)
    assert expected


def events_by_watcher(stream: WatchStream, watchers: int) -> dict[int, list[bytes]]:
    """The events of each watcher, however batched, until so many watchers have seen the last."""
    seen: dict[int, list[bytes]] = {}
    while watchers:
        answer = stream.next()
        for event in answer.events:
            if event.kv.key != _LAST:
                seen.setdefault(answer.watch_id, []).append(event.SerializeToString())
            elif event.kv.value == b"second":
                watchers -= 1
    return seen


def test_compaction_amid_writes_costs_a_synced_watcher_nothing(pair: Pair) -> None:
    """Writes and a compaction of some of them are sent at once, and so may be applied at once."""
    for server in (pair.etcd, pair.ours):
        for _ in range(10):
            first = server.call("/etcdserverpb.KV/Put", pb.PutRequest(key=b"a"))
            assert isinstance(first, pb.PutResponse)
            stream = WatchStream(server)
            create = pb.WatchCreateRequest(key=b"a", prev_kv=True)
            stream.send(pb.WatchRequest(create_request=create))
            assert stream.next().created
            write_and_compact_at_once(server, first.header.revision + 3)
            events: list[kv_pb2.Event] = []
            while len(events) < 12:
                answer = stream.next()
                assert not answer.canceled, server.name
                events += answer.events
            if server is pair.ours:  # etcd 3.5.1 looks them up late, and loses some here
                assert all(event.HasField("prev_kv") for event in events)
            stream.close()


def write_and_compact_at_once(server: Server, revision: int) -> None:
    put = server.channel.unary_unary(
        "/etcdserverpb.KV/Put",
        request_serializer=pb.PutRequest.SerializeToString,
        response_deserializer=pb.PutResponse.FromString,
    )
    compact = server.channel.unary_unary(
        "/etcdserverpb.KV/Compact",
        request_serializer=pb.CompactionRequest.SerializeToString,
        response_deserializer=pb.CompactionResponse.FromString,
    )
    calls = [put.future(pb.PutRequest(key=b"a")) for _ in range(6)]
    compacting = compact.future(pb.CompactionRequest(revision=server.base + revision))
    calls += [put.future(pb.PutRequest(key=b"a")) for _ in range(6)]
    for call in calls:
        call.result(10)
    compacting.exception()  # too early is refused as a future revision: no matter
