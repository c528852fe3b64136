"""Rounds with another number of replicas: positions, ends, and that nobody speaks behind an end."""

import pytest

from racos.core.generations import Generations
from racos.core.messages import Payload, Skip, State
from racos.core.quorum import Quorum
from racos.core.replica import Replica, Settings

WINDOW = 8


def chain(*totals: int) -> Generations:
    """Each ends some rounds after it began."""
    quorums = [Quorum(total, (total - 1) // 2, total - (total - 1) // 2) for total in totals]
    found = Generations.founded(quorums[0])
    for quorum in quorums[1:]:
        found = found.ended(found.newest.first + 50).succeeded(quorum, WINDOW)
    return found


@pytest.mark.parametrize("totals", [(1, 3, 5, 3, 1), (9, 1, 9), (3, 3)])
def test_each_slot_has_its_own_position_and_later_ones_higher_ones(totals: tuple[int, ...]) -> None:
    generations = chain(*totals)
    last = -1
    for each in generations.known:
        for round_ in range(each.first, each.first + 50):
            for lane in range(each.total):
                position = generations.position(round_, lane)
                assert position > last
                assert generations.slot(position) == (round_, lane)
                last = position


def test_rounds_of_two_generations_are_further_apart_than_any_replica_reserves() -> None:
    before, after = chain(3, 5).known
    assert after.first > before.end + 4 * WINDOW
    assert after.start_position > before.end_position


def test_nothing_is_said_about_rounds_behind_the_end() -> None:
    replica = Replica(Settings(Quorum(1, 0, 1), 0, b"", rounds_max=WINDOW), 0.0)
    now, said = 0.0, -1
    replica.end_before(5)
    for _ in range(50):
        now += 0.01
        replica.tick(now)
        if replica.can_propose():
            replica.propose(Payload(b"batch"))
        effects = replica.take_effects()
        replica.persisted(effects.token)
        for _, message in effects.sends:
            if isinstance(message, State):
                said = max(said, message.last)
            assert not isinstance(message, Skip) or message.previous < 5
    assert replica.window.frontier == 5
    assert said < 5
    assert not replica.can_propose()


def test_a_generation_ends_once() -> None:
    ended = chain(3).ended(10)
    with pytest.raises(AssertionError):
        ended.ended(20)
