"""Who took a batch from the history has said nothing about its slot. If a crash takes the decision
from all that come back, it has to: they may be too few without it."""

import pytest

from racos.core.messages import UNSURE, Ask, Payload, PayRecord, Skip, State, StateRecord, Vote
from racos.core.noting import Noting
from racos.core.recovery import Recovered
from tests.core.test_replica import hear, make
from tests.core.world import World


def without_vetoes(world: World, away: range) -> None:
    """Until the rounds are those of an epoch in which the absent have none."""
    for number in range(4 * world.rounds_max):
        world.propose(0, b"filler %d" % number)
        world.settle(0.1)
    replica = world.nodes[0].replica
    assert replica.window.vetoless(replica.window.round) == sum(1 << lane for lane in away)


@pytest.mark.parametrize("has_veto", [True, False], ids=["veto", "no veto"])
@pytest.mark.parametrize("coded", [True, False], ids=["coded", "inline"])
@pytest.mark.parametrize(("total", "faults"), [(3, 1), (5, 2)])
def test_it_is_decided_again(monkeypatch, total, faults, coded, has_veto):
    off_after = 99 if has_veto else 0.3
    world = World(total, faults, total - faults, rounds_max=8, lane_off_after=off_after)
    world.takes_vetoes = world.keeps_lanes_off = not has_veto
    away = range(total - faults, total)
    world.settle(0.1)

    def stop(lanes):
        for lane in lanes:
            world.nodes[lane].crash()

    def start(lanes, seconds=1.0):
        for lane in lanes:
            world.nodes[lane].start()
        world.settle(seconds)

    if not has_veto:
        stop(away)
        without_vetoes(world, away)
        start(away)
    stop(away)
    monkeypatch.setattr(Noting, "due", lambda *_: None)  # as for some tens of milliseconds
    position = world.propose(0, b"acknowledged", coded)
    world.settle(0.5)
    assert world.acknowledged == position
    start(away, 0.5)
    for lane in away:
        written = [each for each in world.nodes[lane].log if isinstance(each, PayRecord)]
        assert (written[-1].payload.descriptor, written[-1].says_one) == (b"acknowledged", False)

    stop(range(total))
    monkeypatch.undo()
    start(range(faults, total), 3.0)
    for node in world.alive():
        assert (position, b"acknowledged") in node.applied
    world.check_coverage()
    round_ = position // total
    for lane in away:
        log = world.nodes[lane].log
        said = StateRecord(0, round_, round_, 0, 1)
        (at,) = [at for at, each in enumerate(log) if type(each) is StateRecord and each == said]
        stored = [each for each in log[:at] if isinstance(each, PayRecord)]
        assert any(each.held for each in stored if (each.lane, each.round) == (0, round_))


@pytest.mark.parametrize("coded", [True, False], ids=["coded", "inline"])
def test_it_says_so_once_and_not_without_its_share(coded):
    past = Recovered(3)
    past.add(PayRecord(1, 0, Payload(b"batch", coded), 0, says_one=False))
    replica = make(recovered=past)
    hear(replica, 2, Skip(0, -1, 0), Skip(2, -1, 0))
    written = []
    for step in range(100):
        replica.tick(0.01 * step)
        effects = replica.take_effects()
        replica.persisted(effects.token)
        for each in effects.records:
            if isinstance(each, PayRecord):
                written.append(("share", each.held))
            elif isinstance(each, StateRecord) and each.value:
                written.append(each)
    assert written == [("share", 0b001), StateRecord(1, 0, 0, 0, 1)] * (not coded)


def test_an_own_vote_counts_however_far_the_frontier_has_fallen_back():
    """Nobody else can say it again, and a bare majority would wait for it for ever."""
    past = Recovered(3)
    past.add(StateRecord(1, 100, 100, 0, 0))
    replica = make(recovered=past)
    effects = hear(replica, 1, State(1, 100, 100, 0, 1, 0b010))
    vote = Vote(1, 100, 100, 0, UNSURE)
    sent = []
    for step in range(100):
        replica.persisted(effects.token)
        replica.tick(0.01 * step)
        effects = replica.take_effects()
        sent += [message for _, message in effects.sends]
    assert vote in sent
    assert (1, vote) in hear(replica, 1, Ask(0)).sends
