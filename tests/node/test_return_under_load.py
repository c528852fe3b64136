"""A member takes the state while the others write more than they keep history of."""

import pytest

from racos.mvcc.command import Put
from racos.node.log.cleaner import Space
from racos.node.log.holds import HOLD_SECONDS, Holds
from racos.node.peers.state_transfer import PATIENCE_SECONDS
from racos.node.peers.wire import Behind
from tests.node.cluster import Cluster
from tests.node.growing import Growing

SEGMENT = 4000
SPACE = Space(history_bytes=2 * SEGMENT)
PART = 300  # bytes, so that a state takes many round trips


def write(cluster, seconds, through=0, until=lambda: False):
    """A put in each step."""
    end = cluster.now + seconds
    while cluster.now < end and not until():
        cluster.submit(through, Put(b"k%d" % (cluster.now * 200 % 50), b"v" * 50))
        cluster.run(0.004)


def with_one_taking(shape=(3, 1, 2), space=SPACE):
    """Node 1 has begun to take the state; who gives it."""
    cluster = Cluster(*shape, space=space, segment_bytes=SEGMENT, part_bytes=PART, delay=0.005)
    write(cluster, 0.2)
    cluster.crash(1)
    write(cluster, 0.8)
    receiver = cluster.start(1).keeper.receiver
    write(cluster, 3.0, until=lambda: receiver.received_bytes)
    (giver,) = [each for each in map(cluster.driver, cluster.alive()) if each.keeper.sender.active]
    return cluster, giver


@pytest.mark.parametrize("shape", [(3, 1, 2), (5, 2, 3)])
def test_one_state_is_enough_though_it_is_old_when_it_has_come(shape):
    cluster, giver = with_one_taking(shape)
    write(cluster, 20.0, until=lambda: cluster.installed)
    other = next(each for each in map(cluster.driver, (0, 2)) if each is not giver)
    assert other.catalog.past.floor > cluster.driver(1).replica.window.frontier
    write(cluster, 1.0)
    read = cluster.barrier(1)
    write(cluster, 1.0, until=read.done)
    assert (read.finished, read.error, cluster.installed) == (True, None, [1])
    assert not cluster.driver(1).keeper.receiver.active


@pytest.mark.parametrize("history_bytes", [2 * SEGMENT, 1 << 20])
@pytest.mark.parametrize("through", [1, 2, 3])
def test_one_state_is_enough_for_a_learner_that_takes_long_to_start_on_it(through, history_bytes):
    cluster = Growing(3, space=Space(history_bytes=history_bytes), segment_bytes=SEGMENT)
    write(cluster, 1.5, through)
    new = cluster.add(1, wants_vote=False)
    write(cluster, 5.0, through, until=lambda: cluster.driver(new).store.revision > 1)
    cluster.crash(new)
    write(cluster, 2.0, through)
    cluster.start(new)
    write(cluster, 1.0, through)
    assert cluster.driver(new).store.revision > cluster.driver(1).store.revision - 50
    assert sum("state.taking" in line for line in cluster.reports) == 1


def is_forgotten(cluster, giver, seconds):
    """Node 1 ends amid its transfer. Whether what it would have needed goes within that time."""
    needed = giver.frontier
    cluster.crash(1)
    write(cluster, 0.6)
    cluster.run(seconds)
    return giver.catalog.past.floor > needed


def test_nothing_is_held_for_long_for_one_that_does_not_come_for_it():
    cluster, giver = with_one_taking()
    assert not is_forgotten(cluster, giver, HOLD_SECONDS - 2)
    floor = giver.catalog.past.floor
    cluster.run(3.0)
    assert giver.catalog.past.floor > floor


def test_what_is_held_follows_the_member_for_as_long_as_it_needs_that():
    holds = Holds()
    holds.given(1, 100, now=0.0)
    holds.asked(1, 40, now=1.0)  # on its old state
    assert holds.floor(500, now=2.0) == 100
    holds.asked(1, 300, now=HOLD_SECONDS - 1)
    assert holds.floor(600, now=HOLD_SECONDS + 1) == 300
    holds.asked(1, 700, now=HOLD_SECONDS + 2)  # all others have that, too
    assert holds.floor(900, now=HOLD_SECONDS + 3) == 700
    assert holds.floor(900, now=2 * HOLD_SECONDS) == 900


def test_the_giver_forgets_what_the_member_has_got():
    cluster, giver = with_one_taking((5, 2, 3))
    cluster.crash(3 if giver.me == 4 else 4)  # so that it is not what all have applied that counts
    write(cluster, 20.0, until=lambda: cluster.installed)
    taken = cluster.driver(1).replica.window.frontier
    write(cluster, 1.0)
    assert giver.catalog.past.floor > taken


def test_no_more_than_its_bound_is_held():
    assert is_forgotten(*with_one_taking(space=SPACE._replace(held_bytes=SEGMENT)), 0.2)


def test_nothing_is_held_on_a_disk_that_is_nearly_full():
    cluster, giver = with_one_taking()
    giver.keeper.may_hold = False
    assert is_forgotten(cluster, giver, 0.2)


def test_the_log_stays_bounded_beside_a_member_that_takes_for_ever():
    space = SPACE._replace(held_bytes=4 * SEGMENT)
    cluster, _ = with_one_taking(space=space)
    for lane in (0, 2):
        cluster.driver(lane).keeper.sender.part_bytes = 1
    write(cluster, 6.0)
    assert cluster.installed == []
    for log in (cluster.driver(0).log, cluster.driver(2).log):
        assert log.size_bytes < log.written_bytes / 3
    assert any(line.startswith("state.withdrawn to_lane=1") for line in cluster.reports)
    for lane in (0, 2):
        cluster.driver(lane).keeper.sender.part_bytes = 10 * PART
    cluster.run(30.0, until=lambda: cluster.installed)
    assert cluster.installed == [1]


@pytest.mark.parametrize("moves", [False, True])
def test_the_state_is_taken_only_after_a_moment_without_progress(moves):
    cluster = Cluster(3, 1, 2)
    cluster.run(5.0)
    cluster.crash(1)
    driver = cluster.start(1)
    if not moves:
        cluster.paused = {0, 2}
    for tenths in range(20):
        driver.on_messages(0, [Behind(1 << 30)])
        if tenths < 7 or moves:
            assert not any("state.taking" in line for line in cluster.reports)
        write(cluster, PATIENCE_SECONDS / 10) if moves else cluster.run(PATIENCE_SECONDS / 10)
    assert moves or any("state.taking" in line for line in cluster.reports)
