"""What is sent at once, and what goes with the next frame."""

from collections import Counter
from collections.abc import Sequence
from typing import cast

import pytest

from racos.core.messages import (
    Buffer,
    Message,
    Pay,
    Payload,
    ProbeReply,
    Skip,
    State,
    Vote,
)
from racos.core.outbox import ALL
from racos.core.stuck import Stuck
from racos.mvcc.command import Put, Range
from racos.node.node import TIMER_SECONDS
from racos.node.peers import wire
from racos.node.peers.outbound import HOLD_SECONDS, Outbound
from tests.node.batches import say
from tests.node.cluster import Cluster
from tests.node.test_healing import forget_cached

ONE = State(0, 5, 5, 0, 1, 1)


class Frames:
    """A link that keeps what was sent, by lane."""

    def __init__(self) -> None:
        self.sent: list[tuple[int, list[wire.NodeMessage]]] = []

    def send(self, lane: int, header: bytes, blobs: Sequence[Buffer] = ()) -> bool:
        self.sent.append((lane, list(wire.decode(header, blobs, 3))))
        return True


@pytest.fixture
def link() -> Frames:
    return Frames()


@pytest.fixture
def post(link: Frames) -> Outbound:
    """Of lane 0 of three; the others have heard of everything below position 15."""
    post = Outbound(3, link, 2)
    post.send([(ALL, Vote(0, 4, 4, 0, 1))], 0b110, 15, 0.0)
    link.sent.clear()
    return post


def test_who_waits_for_a_promise_has_it_at_once_and_the_others_a_moment_later(
    post: Outbound, link: Frames
) -> None:
    post.awaits(1, 16)
    post.send([(ALL, ONE)], 0b110, 15, 1.0)
    assert link.sent == [(1, [ONE])]
    assert post.due == 1.0 + HOLD_SECONDS
    post.hurry()
    assert link.sent == [(1, [ONE]), (2, [ONE])]


def test_one_that_waits_is_told_although_all_is_decided_here(post: Outbound, link: Frames) -> None:
    """The own promise may be the last that is needed here, but not there."""
    post.awaits(1, 16)
    post.send([(ALL, ONE)], 0b110, 18, 1.0)
    assert (1, [ONE]) in link.sent


def test_what_was_held_goes_first_in_the_next_frame(post: Outbound, link: Frames) -> None:
    link_ = Skip(0, 5, 7)
    post.send([(ALL, ONE)], 0b010, 15, 1.0)
    post.send([(1, link_)], 0b010, 15, 1.001)
    assert sorted(link.sent[0][1], key=str) == sorted([ONE, link_], key=str)
    assert len(link.sent) == 1


@pytest.mark.parametrize("message", [Vote(0, 5, 5, 0, 1), State(0, 5, 5, 0, 0, 0)])
def test_what_others_have_to_act_upon_does_not_wait(
    post: Outbound, link: Frames, message: Message
) -> None:
    post.send([(ALL, message)], 0b110, 15, 1.0)
    assert [lane for lane, _ in link.sent] == [1, 2]


def test_a_reader_is_told_until_it_has_what_it_reads(post: Outbound, link: Frames) -> None:
    post.send([(2, ProbeReply(1, 17))], 0b110, 15, 1.0)
    post.send([(ALL, ONE)], 0b110, 15, 1.0)
    assert [lane for lane, _ in link.sent] == [2, 2]


def test_whose_clients_watch_is_told_at_once(post: Outbound, link: Frames) -> None:
    post.listens(2, True)
    post.send([(ALL, ONE)], 0b110, 15, 1.0)
    assert link.sent == [(2, [ONE])]
    post.listens(2, False)
    post.send([(ALL, ONE)], 0b110, 15, 1.0)
    assert len(link.sent) == 1


def test_a_node_says_when_somebody_begins_to_watch_there_and_when_nobody_does_any_more() -> None:
    cluster = Cluster(3, 1, 2)
    cluster.run(0.1)
    for on in (True, False):
        cluster.driver(2).listen(on)
        cluster.step()
        cluster.step()
        outcome = cluster.submit(0, Put(b"k", b"v"))
        while not outcome.done():
            cluster.step()
        cluster.step()
        revisions = [cluster.driver(lane).store.revision for lane in range(3)]
        assert revisions == [revisions[0], revisions[0] - 1, revisions[0] - (not on)]
        cluster.run(0.1)


def test_who_comes_back_begins_anew(post: Outbound, link: Frames) -> None:
    post.send([(ALL, ONE)], 0b110, 15, 1.0)
    post.forget(1)
    post.hurry()
    assert [lane for lane, _ in link.sent] == [2]


def test_with_a_node_gone_nobody_waits_for_promises_that_are_held() -> None:
    """Then promises of the others are needed to vote, not only by the batch's owner."""
    cluster = Cluster(5, 2, 3)
    cluster.do(0, Put(b"k", b"before"))
    cluster.crash(4)
    cluster.run(1.0)  # it is suspected
    for _ in range(8):
        begun = cluster.now
        outcome = cluster.submit(0, Put(b"k", b"without it"))
        cluster.run(1.0, outcome.done)
        assert cluster.now - begun < HOLD_SECONDS
        cluster.run(0.1)


@pytest.mark.parametrize("nodes", [3, 5])
def test_a_batch_that_comes_alone_costs_two_frames_per_other_replica(nodes: int) -> None:
    """Its owner's, and the answer; not one between any two."""
    cluster = Cluster(nodes, (nodes - 1) // 2, 2)
    cluster.do(0, Put(b"warm", b""))
    cluster.run(0.08)  # no beat is due then
    frames: Counter[int] = Counter()
    done = cluster.submit(0, Put(b"k", b"v"))
    for _ in range(10):
        if done.done():
            break
        cluster.step()
        frames.update(sender for sender, *_ in cluster.flight)
    assert done.done()
    assert frames == {0: nodes - 1, **dict.fromkeys(range(1, nodes), 1)}


@pytest.mark.parametrize("nodes", [3, 5])
def test_nobody_asks_for_promises_that_are_only_held_back(nodes, monkeypatch) -> None:
    """Each question has batches sent again, and makes the next one, which may be needed, later."""
    cluster = Cluster(nodes, (nodes - 1) // 2, 2)
    cluster.do(0, Put(b"warm", b""))
    asked = []
    monkeypatch.setattr(Stuck, "ask_at_once", lambda _stuck, _whom, now: asked.append(now))
    for lane in range(nodes):
        cluster.now += TIMER_SECONDS  # as long ago as the last tick of a real node may be
        cluster.do(lane, Put(b"k", b"%d" % lane))
        assert {cluster.value(other, b"k") for other in range(nodes)} == {b"%d" % lane}
    assert not asked


def test_who_reads_large_values_is_sent_them_whole_until_its_connection_breaks(
    post: Outbound, link: Frames
) -> None:
    batch = Payload(b"coded", True, {index: [b"%d" % index] for index in range(3)})
    post.gathers(1, True)
    for now in (1.0, 2.0):
        post.send(
            [(1, Pay(0, 5, 4, batch, 0b010)), (2, Pay(0, 5, 4, batch, 0b100))], 0b110, 15, now
        )
        post.forget(1)
    pays = [message for _, messages in link.sent for message in messages]
    assert [sorted(cast(Pay, pay).payload.fragments) for pay in pays] == [[0, 1], [2], [1], [2]]


@pytest.mark.parametrize(
    ("values", "size", "questions", "answers"), [(100, 200, 2, 2), (8, 64 << 10, 1, 4)]
)
def test_the_fragments_of_a_list_share_frames_of_bounded_size(values, size, questions, answers):
    cluster = Cluster(3, 1, 2)
    written = {b"k%03d" % number: bytes([number]) * size for number in range(values)}
    for key, value in written.items():
        cluster.submit(1, Put(key, value))
    for lane in (1, 2):  # else the small ones would be one parcel
        say(cluster, lane, runs=False, parcels=False)
    cluster.run(0.5)
    forget_cached(cluster)
    cluster.step()
    cluster.flight.clear()
    kvs, loaded = cluster.driver(0).store.range(Range(b"k", b"l")).kvs, {}
    cluster.driver(0).load([kv.value for kv in kvs], loaded.update)
    assert len(cluster.flight) == questions
    cluster.step()
    assert len(cluster.flight) == answers
    cluster.step()
    assert {kv.key: loaded[kv.value] for kv in kvs} == written
