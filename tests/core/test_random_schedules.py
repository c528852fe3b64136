"""Random schedules of delivery, sync, crash, restart, cuts, pauses and replays: order, promises,
reads and coverage never break, and everything settles once a quorum is healed.

RACOS_SEEDS=300 runs more of them. A failing seed is pinned below with what it found.
"""

import os

import pytest

from tests.core.schedules import (
    AbsenceSchedule,
    LeaseSchedule,
    LossSchedule,
    ReadSchedule,
    Schedule,
    run_and_settle,
    settled,
    without_vetoes,
)

SEEDS = int(os.environ.get("RACOS_SEEDS", "6"))
SHAPES = [(1, 0, 1), (2, 0, 2), (3, 1, 2), (4, 1, 3), (5, 2, 3), (5, 1, 3), (7, 3, 4)]


@pytest.mark.parametrize(("total", "faults", "data"), SHAPES)
@pytest.mark.parametrize("seed", range(SEEDS))
def test_random_schedules_agree_cover_and_settle(
    total: int, faults: int, data: int, seed: int
) -> None:
    run_and_settle(total, faults, data, seed)


@pytest.mark.parametrize(("total", "faults", "data"), [shape for shape in SHAPES if shape[1]])
def test_lanes_go_off_and_on_in_random_schedules(total: int, faults: int, data: int) -> None:
    epochs = 0
    for seed in range(SEEDS):
        epochs += run_and_settle(total, faults, data, seed, lane_off_after=0.15).lanes.newest.epoch
    assert epochs


@pytest.mark.parametrize(("total", "faults", "data"), [shape for shape in SHAPES if shape[1]])
def test_replicas_that_miss_whole_epochs_find_the_same_order(
    total: int, faults: int, data: int
) -> None:
    epochs = 0
    for seed in range(SEEDS):
        world = settled(AbsenceSchedule(total, faults, data, seed), 400)
        epochs += world.lanes.newest.epoch
    assert epochs


@pytest.mark.parametrize("shape", [shape for shape in SHAPES if shape[1]], ids=str)
def test_replicas_that_lose_their_disks_never_deny_what_they_said(
    shape: tuple[int, int, int],
) -> None:
    lost = 0
    for seed in range(SEEDS):
        world = settled(LossSchedule(*shape, seed), 600)
        assert not any(node.is_lost for node in world.nodes)
        lost += world.wiped
    assert lost


@pytest.mark.parametrize("kind", [Schedule, LossSchedule])
@pytest.mark.parametrize("shape", [shape for shape in SHAPES if shape[1]], ids=str)
def test_replicas_without_a_veto_agree_and_help_to_settle(
    shape: tuple[int, int, int], kind: type[Schedule]
) -> None:
    for seed in range(SEEDS):
        without_vetoes(kind(*shape, seed, lane_off_after=0.15))


@pytest.mark.parametrize("shape", SHAPES[1:], ids=str)
def test_reads_see_what_was_acknowledged_before_they_began(shape: tuple[int, int, int]) -> None:
    for seed in range(SEEDS):
        ReadSchedule(*shape, seed).run(300)


@pytest.mark.parametrize("shape", [shape for shape in SHAPES if shape[1]], ids=str)
def test_reads_on_leases_see_it_though_they_ask_nobody(shape: tuple[int, int, int]) -> None:
    local_reads = 0
    for seed in range(SEEDS):
        schedule = LeaseSchedule(*shape, seed)
        settled(schedule, 600)
        local_reads += schedule.local_reads
    assert local_reads


PINNED = [
    # Nothing left to propose in: every round within the reservation was given up by the others.
    (5, 1, 3, 17),
    (2, 0, 2, 23),
    (7, 3, 4, 33),
    (4, 1, 3, 63),
    # Voted '?', restarted, and no longer spread the batch another one needed covered.
    (3, 1, 2, 42),
    (3, 1, 2, 59),
    # An absent holder was counted on to widen its share.
    (5, 2, 3, 10),
]


@pytest.mark.parametrize(("total", "faults", "data", "seed"), PINNED)
def test_schedules_that_once_failed(total: int, faults: int, data: int, seed: int) -> None:
    run_and_settle(total, faults, data, seed)
