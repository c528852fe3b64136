"""An owner that is heard, but neither uses its rounds nor passes over them."""

import pytest

from racos.core.messages import Beat, Decide, Pay, Payload, Skip, State
from racos.core.quorum import Quorum
from racos.core.replica import Replica, Settings

ME, LATE, OTHER = range(3)


def held_up(*heard):
    """A replica that has waited for round 0 of the late lane, behind which a batch is decided."""
    replica = Replica(Settings(Quorum.of(3), ME, b"secret"), 0.0)
    replica.receive(OTHER, Pay(OTHER, 0, -1, Payload(b"batch"), 1))
    for message in (Decide(OTHER, 0, 0, 1), *heard):
        replica.receive(OTHER, message)
    for tick in range(30):
        for peer in (LATE, OTHER):
            replica.receive(peer, Beat(0, 1, 0, 0, False))
        replica.tick(tick / 100)
        replica.persisted(replica.take_effects().token)
    return replica


def is_idle(replica):
    return bool(replica.peers.idle(replica.now) >> LATE & 1)


def test_its_lane_is_settled_in_advance():
    replica = held_up()
    assert is_idle(replica)
    assert replica.window.slots[replica.window.position(20, LATE)].phases[0].zeros == 1 << ME
    assert not replica.peers.suspected(replica.now)


@pytest.mark.parametrize(
    "heard", [State(LATE, 0, 0, 0, 1, 1), Pay(LATE, 0, -1, Payload(b"its own"), 0)]
)
def test_not_if_it_has_proposed_there(heard):
    assert not is_idle(held_up(heard))


@pytest.mark.parametrize(
    ("said", "stays_idle"),
    [
        (Skip(LATE, -1, 5), True),
        (Skip(LATE, -1, 9), False),
        (Pay(LATE, 5, -1, Payload(b"its own"), 1), True),
        (Pay(LATE, 40, -1, Payload(b"its own"), 1), False),
    ],
)
def test_until_it_speaks_of_the_open_rounds(said, stays_idle):
    replica = held_up()
    for lane in range(3):
        replica.receive(OTHER, Decide(lane, 0, 9, 0))
    replica.take_effects()
    assert replica.window.round == 10
    replica.receive(LATE, said)
    assert is_idle(replica) == stays_idle


def test_an_owner_that_proposes_where_its_lane_was_settled_is_told_how_far_that_goes():
    replica = Replica(Settings(Quorum.of(3), ME, b"secret"), 0.0)
    replica.receive(OTHER, Decide(LATE, 1, 20, 0))
    replica.receive(LATE, Pay(LATE, 2, 0, Payload(b"its own"), 1))
    assert (LATE, Decide(LATE, 2, 20, 0)) in replica.take_effects().sends
