"""Whole nodes of which one is replaced by another, at the same position."""

from collections.abc import Iterable

import pytest

from racos.core.messages import ProbeReply, Skip, State, Vote
from racos.mvcc.command import Compare, CompareResult, CompareTarget, Put, Txn
from racos.mvcc.members.commands import MemberRemove, MembersFound
from racos.node.peers import wire
from tests.node.cluster import Cluster, Frame
from tests.node.test_behind import digests
from tests.node.test_healing import large


def speaks(cluster: Cluster, lane: int) -> bool:
    silence = cluster.driver(lane).silence
    return silence is None or silence.progress is None


@pytest.mark.slow
@pytest.mark.parametrize(("total", "faults", "data"), [(3, 1, 2), (5, 2, 3)])
def test_a_dead_member_is_replaced_and_another_may_die(total: int, faults: int, data: int) -> None:
    cluster = Cluster(total, faults, data, vows=True)
    expected = {b"k%d" % each: large(each) if each % 2 else b"small" for each in range(30)}
    for number, (key, value) in enumerate(expected.items()):
        cluster.do(number % total, Put(key, value))
    cluster.crash(1)
    cluster.do(0, Put(b"while", b"it is gone"))
    cluster.remove(1, through=0)
    cluster.add(1, through=2)
    cluster.run(30.0, until=lambda: speaks(cluster, 1))
    cluster.do(1, Put(b"from", b"the new one"))
    cluster.run(1.0)
    assert len(digests(cluster)) == 1
    cluster.crash(2)
    for lane in (0, 1):
        assert {key: cluster.value(lane, key) for key in expected} == expected
        cluster.do(lane, Put(b"after", b"%d" % lane))


class Listening(Cluster):
    """All go on to hear a member that was removed, and what it says is noted."""

    said: list[object]
    withheld = False  # whether node 2 gets no fragments

    def acquainted(self, _one: int, _other: int) -> bool:
        return True

    def post(self, entry: Frame) -> None:
        sender, receiver, header, blobs = entry
        messages = wire.decode(header, blobs, self.quorum.total)
        if sender == 2:
            self.said += promises(messages)
        if not (self.withheld and receiver == 2 and fragments(messages)):
            super().post(entry)


def promises(messages: Iterable[object]) -> list[object]:
    return [each for each in messages if isinstance(each, State | Vote | Skip | ProbeReply)]


def fragments(messages: Iterable[object]) -> bool:
    return any(isinstance(each, wire.FragmentReply) for each in messages)


def listening() -> Listening:
    Listening.said = []
    cluster = Listening(3, 1, 2, vows=True)
    cluster.run(2.0)  # until nobody is taken for slow, and needs more than one fragment
    return cluster


@pytest.mark.slow
def test_a_member_that_was_removed_says_nothing_more() -> None:
    cluster = listening()
    cluster.do(2, Put(b"k", b"v"))
    assert cluster.said
    cluster.remove(2, through=0)
    assert cluster.driver(2).is_removed
    cluster.said.clear()
    for number in range(20):
        cluster.do(number % 2, Put(b"k", b"%d" % number))
    assert not cluster.said


@pytest.mark.slow
def test_nor_does_one_that_cannot_apply_its_removal_yet() -> None:
    """A guard before it needs a value that is not here."""
    cluster = listening()
    cluster.do(0, Put(b"large", large(1)))
    cluster.withheld = True
    guard = Compare(CompareResult.GREATER, CompareTarget.VALUE, b"large", b"a")
    cluster.do(0, Txn((guard,), (Put(b"k", b"guarded"),)))
    cluster.remove(2, through=0)
    assert not cluster.driver(2).is_removed
    cluster.said.clear()
    for number in range(20):
        cluster.do(number % 2, Put(b"k", b"%d" % number))
    assert not cluster.said
    cluster.withheld = False
    cluster.run(10.0, until=lambda: cluster.driver(2).is_removed)
    assert cluster.driver(2).is_removed
    assert not cluster.said


def test_a_read_waits_for_what_is_decided_but_cannot_be_applied_yet():
    cluster = listening()
    cluster.do(0, Put(b"large", large(1)))
    cluster.withheld = True
    guard = Compare(CompareResult.GREATER, CompareTarget.VALUE, b"large", b"a")
    cluster.do(0, Txn((guard,), (Put(b"k", b"guarded"),)))
    read = cluster.barrier(2)
    cluster.run(0.2)
    assert not read.done()
    cluster.withheld = False
    cluster.run(1.0, read.done)
    assert (read.done(), read.error) == (True, None)
    assert cluster.value(2, b"k") == b"guarded"


def test_a_read_is_asked_again_if_the_members_change_meanwhile() -> None:
    """One of those that answered had left: it cannot know what its successor has agreed to."""
    cluster = Cluster(5, 2, 3, delay=0.002)
    cluster.do(0, MembersFound(tuple(filter(None, cluster.known[0].positions))))
    for far in (1, 2):
        for lane in (0, 4):
            cluster.split(lane, far)
    removal = cluster.submit(1, MemberRemove(cluster.member_ids[4]))
    cluster.run(1.0, until=removal.done)
    assert not cluster.driver(0).store.members.changes
    read = cluster.barrier(0)  # 3 and 4 answer
    cluster.run(1.0)
    assert cluster.driver(0).store.members.changes
    assert not read.done()  # 4 is not asked any more
    cluster.heal()
    cluster.run(0.2)
    assert read.done()
    assert read.error is None
