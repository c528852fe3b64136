"""Those outside the agreement do not ask again for history while it is arriving."""

import pytest

from racos.core.effects import Chunk
from racos.mvcc.command import Put
from racos.node.growth import frames
from racos.node.growth.guests import PEERS_MAX
from racos.node.peers import wire
from tests.node.growing import Growing


def learner():
    cluster = Growing(3)
    id_ = cluster.add(1, wants_vote=False)
    cluster.run(1.0)
    cluster.crash(id_)
    return cluster, id_


def of_a_former_generation():
    cluster = Growing(3)
    cluster.do(3, Put(b"a", b"before"))  # who has nothing yet takes a state
    cluster.run(1.0)
    cluster.do(3, Put(b"b", b""))
    cluster.crash(3)
    cluster.add(1)
    cluster.add(1)
    assert cluster.run(15.0, lambda: cluster.driver(1).generation > 0), cluster.describe()
    return cluster, 3


def is_history(header, blobs):
    header = frames.split(header)[1] if header[:2] == frames.MARK else header
    return any(isinstance(each, Chunk) for each in wire.decode(header, blobs, PEERS_MAX))


def answers(cluster, id_, seconds):
    """How many are sent in that time, if of each only parts ever arrive."""
    member, senders = cluster.members[id_], []
    end = cluster.now + seconds
    while cluster.now < end:
        long = [each for each in cluster.flight if each[1] == id_ and is_history(*each[2:])]
        cluster.flight = [each for each in cluster.flight if each not in long]
        senders += [each[0] for each in long]
        for sender in set(senders):
            member.driver.on_part(member.peer(sender))
        if not cluster.step():
            cluster.now += 0.02
    return len(senders)


@pytest.mark.parametrize(("behind", "asked"), [(learner, 1), (of_a_former_generation, 2)])
def test_history_is_sent_once_for_as_long_as_it_arrives(behind, asked):
    cluster, id_ = behind()
    cluster.do(1, Put(b"a", b"after"))
    cluster.start(id_)
    assert answers(cluster, id_, 3.0) == asked
    assert cluster.value(id_, b"a") != b"after"
    assert cluster.run(5.0, lambda: cluster.value(id_, b"a") == b"after"), cluster.describe()


@pytest.mark.parametrize("behind", [learner, of_a_former_generation])
def test_what_arrives_for_ever_is_something_else(behind, monkeypatch):
    monkeypatch.setattr("racos.core.peers.ANSWER_SECONDS_MAX", 1.0)
    monkeypatch.setattr("racos.node.growth.guests.ANSWER_SECONDS_MAX", 1.0)
    cluster, id_ = behind()
    cluster.do(1, Put(b"a", b"after"))
    cluster.start(id_)
    assert answers(cluster, id_, 6.5) >= 6
