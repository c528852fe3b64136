"""Whole nodes whose logs forget: those that were away take the state, or the rest of history."""

import random

import pytest

from racos.core.replica import Replica
from racos.errors import RequestTimedOut
from racos.mvcc.command import (
    Compact,
    Compare,
    CompareResult,
    CompareTarget,
    LeaseGrant,
    LeaseRenew,
    Put,
    Range,
    Txn,
)
from racos.mvcc.errors import Compacted
from racos.mvcc.shelf import MemoryShelf
from racos.node.log.cleaner import Space
from racos.node.peers.state_transfer import CHUNK_BYTES, Sender
from racos.node.peers.wire import StateChunk, StateRequest, decode
from racos.storage.log import LogError
from tests.node.cluster import Cluster
from tests.node.test_healing import (
    assert_readable,
    caught_up,
    forget_cached,
    is_clean,
    large,
)

SEGMENT = 20_000
SPACE = Space(history_bytes=3 * SEGMENT, grace_seconds=1.0)


def forgetful(
    total: int = 3,
    faults: int = 1,
    data: int = 2,
    seed: int = 0,
    part_bytes: int = CHUNK_BYTES,
) -> Cluster:
    """A cluster whose nodes keep hardly any history."""
    return Cluster(
        total,
        faults,
        data,
        seed=seed,
        space=SPACE,
        segment_bytes=SEGMENT,
        part_bytes=part_bytes,
    )


def overwrite(cluster: Cluster, times: int, keys: int = 5) -> None:
    """Every key several times, through the nodes that are up."""
    up = cluster.alive()
    for time in range(times):
        for number in range(keys):
            cluster.do(up[number % len(up)], Put(b"k%d" % number, large(number)))
        cluster.submit(up[0], Put(b"small", b"%d" % time))


def compact(cluster: Cluster) -> None:
    lane = cluster.alive()[0]
    cluster.do(lane, Compact(cluster.driver(lane).store.revision))


def settled(cluster: Cluster) -> bool:
    return caught_up(cluster) and is_clean(cluster)


def digests(cluster: Cluster) -> set[bytes]:
    return {cluster.driver(lane).store.state_digest() for lane in cluster.alive()}


def log_bytes(cluster: Cluster) -> list[int]:
    return [cluster.driver(lane).log.size_bytes for lane in cluster.alive()]


def with_one_far_behind(cluster: Cluster) -> int:
    """Node 1 is down while the others forget what it missed; its frontier."""
    overwrite(cluster, 2)
    cluster.run(0.5)
    frontier = cluster.driver(1).replica.window.frontier
    cluster.crash(1)
    overwrite(cluster, 8)
    compact(cluster)
    cluster.run(3.0)
    for lane in cluster.alive():
        assert cluster.driver(lane).catalog.past.floor > frontier
    return frontier


def test_who_is_away_for_a_moment_takes_no_state() -> None:
    """A beat tells of more than the log has, and the others must not forget that much."""
    cluster = Cluster(3, 1, 2)
    draw = random.Random(1)
    for _ in range(20):
        for _ in range(draw.randrange(20, 40)):
            cluster.submit(0, Put(b"k", b"v"))
            cluster.run(draw.choice((0.005, 0.01, 0.015)))
        frontier = cluster.driver(1).frontier
        cluster.crash(1)
        cluster.run(0.7)
        cluster.start(1)
        cluster.run(3.0, lambda: caught_up(cluster) and cluster.driver(1).proof.proven)
        assert cluster.installed == []
    cluster.do(0, Put(b"k", b"v"))
    cluster.run(2.0)
    assert cluster.driver(0).catalog.past.floor >= frontier


def test_overwriting_and_compaction_keep_the_log_bounded() -> None:
    cluster = forgetful()
    sizes = []
    for _ in range(4):
        overwrite(cluster, 5)
        compact(cluster)
        cluster.run(4.0)
        sizes.append(max(log_bytes(cluster)))
    assert sizes[-1] < 6 * SEGMENT, sizes
    assert cluster.driver(0).keeper.statistics().removed_segments > 5
    assert_readable(cluster, range(5))
    for lane in range(3):
        cluster.crash(lane)
    for lane in range(3):
        cluster.start(lane)
    cluster.run(3.0, lambda: settled(cluster))
    assert len(digests(cluster)) == 1
    assert_readable(cluster, range(5))


@pytest.mark.parametrize("shape", [(3, 1, 2), (5, 2, 3), (4, 1, 3)])
def test_a_node_behind_what_the_others_remember_takes_the_state_and_heals(
    shape: tuple[int, int, int],
) -> None:
    cluster = forgetful(*shape)
    with_one_far_behind(cluster)
    cluster.start(1)
    cluster.run(5.0, lambda: bool(cluster.installed) and settled(cluster))
    assert cluster.installed == [1]
    assert settled(cluster)
    assert len(digests(cluster)) == 1
    assert cluster.driver(1).healer.statistics().healed > 0
    assert_readable(cluster, range(5))
    others = [lane for lane in cluster.alive() if lane != 1]
    cluster.run(0.2)
    for lane in others[: shape[1]]:
        cluster.crash(lane)
    assert_readable(cluster, range(5))
    cluster.do(1, Put(b"after", b"all"))


def test_a_node_a_little_behind_takes_no_state() -> None:
    cluster = forgetful()
    overwrite(cluster, 2)
    cluster.crash(1)
    overwrite(cluster, 1)
    cluster.start(1)
    cluster.run(3.0, lambda: settled(cluster))
    assert settled(cluster)
    assert cluster.installed == []


def test_leases_come_with_their_count_of_renewals() -> None:
    cluster = forgetful()
    with_one_far_behind(cluster)
    cluster.do(0, LeaseGrant(7, 500))
    cluster.do(0, LeaseGrant(8, 500))
    cluster.do(0, LeaseRenew((7,)))
    cluster.do(0, Put(b"leased", b"v", lease=7))
    cluster.start(1)
    cluster.run(5.0, lambda: bool(cluster.installed) and settled(cluster))
    assert cluster.installed == [1]
    tables = [cluster.driver(lane).store.leases for lane in range(3)]
    assert {table.renewals for table in tables} == {3}
    assert {(each.id, each.ttl, each.renewal) for each in tables[1]} == {(7, 500, 3), (8, 500, 2)}
    assert tables[1].get(7).keys == {b"leased"}  # type: ignore[union-attr]
    assert cluster.driver(1).leases.info(7, with_keys=False).keys == ()
    info = cluster.driver(1).leases.info(7)
    assert info is not None
    assert info.remaining > 490


def test_own_proposals_in_flight_end_with_an_unknown_outcome() -> None:
    cluster = forgetful()
    with_one_far_behind(cluster)
    cluster.start(1)
    waiting = cluster.submit(1, Put(b"mine", b"v"))
    cluster.run(1.9, lambda: bool(cluster.installed))
    assert cluster.installed == [1]
    assert isinstance(waiting.error, RequestTimedOut)


def test_history_below_the_jump_is_compacted_there_as_elsewhere() -> None:
    cluster = forgetful()
    with_one_far_behind(cluster)
    before = cluster.start(1).store.revision
    cluster.run(5.0, lambda: bool(cluster.installed) and settled(cluster))
    store = cluster.driver(1).store
    assert store.compact_revision > before
    with pytest.raises(Compacted):
        list(store.history(before + 1, store.revision))


def test_the_one_that_is_behind_does_not_vote_below_the_jump() -> None:
    cluster = forgetful()
    with_one_far_behind(cluster)
    cluster.start(1)
    cluster.run(5.0, lambda: bool(cluster.installed))
    replica = cluster.driver(1).replica
    assert isinstance(replica, Replica)
    assert replica.window.floor == replica.window.frontier
    assert not [position for position in replica.window.slots if position < replica.window.floor]
    assert replica.window.value_at(replica.window.floor - 1) == -1


def test_who_has_missed_a_batch_that_fits_into_no_frame_takes_the_state(monkeypatch):
    monkeypatch.setattr("racos.node.log.history.TOLD_BYTES_MAX", 1000)
    cluster = Cluster(3, 1, 2)
    cluster.do(0, Put(b"before"))
    cluster.run(0.5)
    frontier = cluster.driver(1).replica.window.frontier
    cluster.crash(1)
    cluster.do(0, Put(bytes(2000)))
    overwrite(cluster, 3)
    cluster.run(3.0)
    assert all(cluster.driver(lane).catalog.past.floor <= frontier for lane in cluster.alive())
    cluster.start(1)
    cluster.run(10.0, lambda: bool(cluster.installed) and caught_up(cluster))
    assert cluster.installed == [1]
    assert len(digests(cluster)) == 1


def test_the_sender_may_die_in_the_middle() -> None:
    cluster = forgetful(5, 2, 3, part_bytes=100)
    with_one_far_behind(cluster)
    receiver = cluster.start(1).keeper.receiver
    cluster.run(3.0, lambda: receiver.received_bytes > 300)
    taking = receiver._taking
    assert taking is not None
    cluster.crash(taking.peer)
    cluster.run(20.0, lambda: bool(cluster.installed) and settled(cluster))
    assert cluster.installed == [1]
    assert len(digests(cluster)) == 1


@pytest.mark.parametrize("seed", range(4))
def test_the_receiver_may_lose_power_in_the_middle(seed: int) -> None:
    source = random.Random(seed)
    cluster = forgetful(seed=seed, part_bytes=200)
    with_one_far_behind(cluster)
    for _ in range(3):
        receiver = cluster.start(1).keeper.receiver
        aim = source.randrange(1, 2000)
        while receiver.received_bytes <= aim and not cluster.installed:
            cluster.run(0.005)
        cluster.crash(1)
    cluster.start(1)
    cluster.run(20.0, lambda: bool(cluster.installed) and settled(cluster))
    assert len(digests(cluster)) == 1
    assert_readable(cluster, range(5))


def test_a_fragment_that_comes_late_is_kept() -> None:
    cluster = Cluster(3, 1, 2)
    overwrite(cluster, 1, keys=1)
    late = []

    def hold_back(entry: tuple[int, int, bytes, list[bytes]]) -> bool:
        if entry[:2] == (0, 1) and entry[3]:
            late.append(entry)
            return True
        return False

    outcome = cluster.submit(0, Put(b"k1", large(1)))
    while not outcome.done():
        cluster.flight = [entry for entry in cluster.flight if not hold_back(entry)]
        cluster.step()
        cluster.now += 0.005
    driver = cluster.driver(1)
    driver.healer.limits = driver.healer.limits._replace(batches=0)
    cluster.run(1.0)
    (position,) = driver.healer.holdings.missing
    assert position not in driver.replica.window.slots
    cluster.flight += late
    cluster.run(0.5)
    assert driver.catalog.held(position) == 0b010
    assert not driver.healer.holdings.missing
    assert driver.healer.statistics().healed == 0


def test_a_restarted_node_starts_from_its_index_alone() -> None:
    cluster = forgetful()
    overwrite(cluster, 10)
    compact(cluster)
    cluster.run(4.0)
    log = cluster.driver(0).log
    before = log.last_sequence
    assert log.segments[0] > 1
    for lane in range(3):
        cluster.shelves[lane].flush()
        cluster.crash(lane)
        cluster.start(lane)
        cluster.run(0.5)
    log = cluster.driver(0).log
    assert log.last_sequence >= before
    assert cluster.driver(0).store.range(Range(b"k0")).count == 1
    cluster.run(1.0, lambda: settled(cluster))
    assert len(digests(cluster)) == 1


@pytest.mark.parametrize("seed", range(6))
def test_a_crash_while_the_log_is_replayed_loses_nothing(seed: int) -> None:
    # Steps of the index are made while the log is being read, and the machine may die again.
    source = random.Random(seed)
    cluster = forgetful(seed=seed)
    shelf = cluster.shelves[1]
    shelf.flush = lambda: None  # type: ignore[method-assign]
    overwrite(cluster, 6, keys=3)
    cluster.run(0.5)
    del shelf.flush  # as it was
    for _ in range(4):
        cluster.crash(1)
        cluster.start(1)
        if source.random() < 0.5:
            shelf.flush()
            cluster.run(0.02)
    cluster.run(3.0, lambda: settled(cluster))
    assert cluster.installed == []
    assert len(digests(cluster)) == 1


@pytest.mark.parametrize("before", [0, 1], ids=["first in its batch", "in a half applied batch"])
def test_a_node_that_needs_a_value_which_is_gone_takes_the_state(before: int) -> None:
    # History is there, but a guard in it orders a value that has been overwritten and compacted.
    cluster = Cluster(3, 1, 2, space=Space(grace_seconds=0.5), segment_bytes=SEGMENT)
    overwrite(cluster, 1)
    cluster.run(0.5)
    cluster.crash(1)
    cluster.do(0, Put(b"k0", large(50)))
    guard = Compare(CompareResult.LESS, CompareTarget.VALUE, b"k0", b"zzz")
    for _ in range(before):
        cluster.submit(0, Put(b"beside", b"the guard"))
    cluster.do(0, Txn((guard,), (Put(b"guarded", b"yes"),), ()))
    overwrite(cluster, 1)
    compact(cluster)
    cluster.run(2.0)
    for lane in (0, 2):
        cluster.driver(lane).keeper.catalog.free(1 << 62)  # as after more log than is kept
    forget_cached(cluster)
    cluster.start(1)
    cluster.run(1.0)
    assert cluster.driver(1).applier.waiting > 0
    cluster.run(12.0, lambda: bool(cluster.installed) and settled(cluster))
    assert cluster.installed == [1]
    assert len(digests(cluster)) == 1
    assert_readable(cluster, range(5))


def back_without_a_compared_value(total: int, away: int) -> Cluster:
    """The first lanes were away while a guard compared a value that has been compacted since."""
    space = Space(grace_seconds=0.5)
    cluster = Cluster(total, total // 2, total // 2 + 1, space=space, segment_bytes=SEGMENT)
    cluster.run(0.5)
    for lane in range(away):
        cluster.crash(lane)
    cluster.do(away, Put(b"k0", large(50)))
    guard = Compare(CompareResult.LESS, CompareTarget.VALUE, b"k0", b"zzz")
    cluster.do(away, Txn((guard,), (Put(b"guarded", b"yes"),), ()))
    overwrite(cluster, 1)
    compact(cluster)
    cluster.run(2.0)
    for lane in cluster.alive():
        cluster.driver(lane).keeper.catalog.free(1 << 62)
    forget_cached(cluster)
    for lane in range(away):
        cluster.start(lane)
    return cluster


@pytest.mark.parametrize("say_so", [True, False], ids=["they say so", "of an earlier version"])
@pytest.mark.parametrize("away", [2, 3])
@pytest.mark.slow
def test_several_that_need_such_a_value_do_not_wait_for_each_other(monkeypatch, away, say_so):
    if not say_so:
        never = property(lambda _: False, lambda *_: None)
        monkeypatch.setattr(Sender, "is_stuck", never)
    cluster = back_without_a_compared_value(2 * away + 1, away)
    cluster.run(8.0 if say_so else 20.0, lambda: len(cluster.installed) == away)
    assert sorted(cluster.installed) == [*range(away)]
    cluster.run(3.0, lambda: settled(cluster))
    assert len(digests(cluster)) == 1
    assert_readable(cluster, range(5))


@pytest.mark.slow
def test_one_that_has_stopped_is_not_asked_for_the_state():
    cluster = back_without_a_compared_value(5, 1)
    cluster.pause(1)
    cluster.run(4.5)
    cluster.driver(0).replica.peers.frontiers[1] = 1 << 20  # as if its last word had been that
    cluster.run(2.5, lambda: bool(cluster.installed))
    assert cluster.installed == [0]


def test_only_those_that_are_ahead_are_asked_and_the_furthest_first():
    cluster = forgetful(5, 2, 3)
    cluster.run(0.5)
    driver = cluster.driver(0)
    driver.replica.peers.frontiers[:] = [99, 10, 11, 9, 30]
    assert driver.guests.ahead_of(10) == [4, 2]


def test_an_index_from_before_the_state_was_taken_is_told_in_one_line() -> None:
    """The log never had what was taken over: a start without that index must not go on."""
    cluster = forgetful()
    with_one_far_behind(cluster)
    before = cluster.shelves[1]
    cluster.start(1)
    cluster.run(10.0, lambda: bool(cluster.installed) and settled(cluster))
    assert cluster.installed == [1]
    cluster.do(1, Put(b"small", b"afterwards"))
    cluster.run(0.05)  # so short that no segment has been removed
    cluster.crash(1)
    own = cluster.shelves[1]
    cluster.shelves[1] = before
    with pytest.raises(LogError, match=r"log and index do not belong together: slots \d+ to \d+"):
        cluster.start(1)
    cluster.shelves[1] = own
    cluster.start(1)
    cluster.run(5.0, lambda: settled(cluster))
    assert len(digests(cluster)) == 1


def test_segments_go_where_nobody_writes_any_more() -> None:
    cluster = forgetful()
    overwrite(cluster, 10)
    compact(cluster)
    cluster.run(4.0, lambda: len(cluster.driver(0).log.segments) < 4)
    cluster.run(0.2)  # nothing is written, and the segments' files go all the same
    for lane in range(3):
        files = [name for name in cluster.disks[lane].list() if name.endswith(".log")]
        assert len(files) == len(cluster.driver(lane).log.segments) < 4


def test_a_state_is_not_said_to_hold_what_was_only_just_heard_of() -> None:
    """History and a question for the state come in one turn: the batches are not applied yet."""
    cluster = forgetful()
    cluster.do(0, Put(b"k", b"before"))
    cluster.run(0.1)
    cluster.paused.add(1)
    cluster.do(0, Put(b"k", b"after"))
    ahead, behind = cluster.driver(0), cluster.driver(1)
    start, frontier = behind.replica.window.frontier, ahead.replica.window.frontier
    assert start < frontier
    cluster.flight.clear()
    behind.on_messages(0, [ahead.catalog.chunk(start, frontier), StateRequest(1, b"")])
    assert behind.replica.window.frontier == frontier
    said = [decode(header, blobs, 3) for _, to, header, blobs in cluster.flight if to == 0]
    (state,) = [each for frame in said for each in frame if isinstance(each, StateChunk)]
    assert state.frontier == start


def test_a_state_that_cannot_be_had_at_once_comes_a_little_later() -> None:
    """Where others write all the time, something is always applied that no step has yet."""
    cluster = forgetful()
    asked = cluster.driver(0)
    for number in range(30):
        cluster.run(1.0, cluster.submit(0, Put(b"k", b"%d" % number)).done)
        if number == 0:
            asked.on_messages(1, [StateRequest(1, b"")])
            assert not asked.keeper.sender.active
    assert asked.keeper.sender.active
    assert asked.keeper.sender.sent_bytes > 0


class _Torn:
    """A shelf whose snapshots show what is written after them, as the index's once did."""

    def __init__(self, shelf: MemoryShelf) -> None:
        self.get, self.scan, self.commit = shelf.get, shelf.scan, shelf.commit

    def snapshot(self) -> _Torn:
        return self

    def close(self) -> None:
        pass


def test_a_state_whose_parts_are_of_different_moments_is_never_installed() -> None:
    cluster = forgetful(part_bytes=512)
    with_one_far_behind(cluster)
    for number in range(60):
        cluster.do(0, Put(b"m%d" % number, b"v" * 40))
    senders = [cluster.driver(lane).keeper.sender for lane in (0, 2)]
    shelves = [sender._shelf for sender in senders]
    for sender in senders:
        sender._shelf = _Torn(sender._shelf)
    cluster.start(1)
    for number in range(900):
        cluster.submit(0, Put(b"%c%d" % (b"az"[number % 2], number), b"v"))
        cluster.step()
        cluster.now += 0.002
    assert any("does not add up to what it says" in report for report in cluster.reports)
    assert cluster.installed == []
    for sender, shelf in zip(senders, shelves, strict=True):
        sender._shelf = shelf
    cluster.run(15.0, lambda: bool(cluster.installed) and settled(cluster))
    assert len(digests(cluster)) == 1
    assert cluster.driver(1).proof.proven
