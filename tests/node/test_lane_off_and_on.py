"""Lanes off and on, with whole nodes: what a dead member costs, and how its lane comes back."""

import struct
from collections import Counter

import pytest

from racos.core.config import Config
from racos.core.messages import State, Vote
from racos.mvcc.command import Put
from racos.mvcc.shelf import MemoryShelf
from racos.node.log.checkpoint import CONFIGS, read_configs, write_configs
from racos.node.peers import wire
from racos.node.peers.outbound import HOLD_SECONDS
from tests.node.cluster import Cluster
from tests.node.test_rot import rot

AFTER = 0.5
W = 128


def settled(dead: tuple[int, ...] = (2,), total: int = 3, faults: int = 1) -> Cluster:
    """A cluster in which these are gone, and their lanes off by a change not yet in force."""
    cluster = Cluster(total, faults, total - faults, lane_off_after=AFTER)
    cluster.run(0.2)
    for lane in dead:
        cluster.crash(lane)
    cluster.run(3.0, lambda: all(off(cluster, lane) == mask(dead) for lane in cluster.alive()))
    return cluster


def mask(lanes: tuple[int, ...]) -> int:
    return sum(1 << lane for lane in lanes)


def off(cluster: Cluster, lane: int) -> int:
    return cluster.driver(lane).replica.configs.newest.off


def pass_rounds(cluster: Cluster, lane: int, rounds: int) -> None:
    end = cluster.driver(lane).replica.window.round + rounds
    while cluster.driver(lane).replica.window.round < end:
        cluster.do(lane, Put(b"k", b"v"))


def said(cluster: Cluster, writes: int) -> Counter[str]:
    """Promises sent during some writes, told apart by whether they are about lane 2."""
    counts: Counter[str] = Counter()
    for _ in range(writes):
        outcome = cluster.submit(0, Put(b"k", b"v"))
        while not outcome.done():
            for _, _, header, blobs in cluster.flight:
                for message in wire.decode(header, blobs, cluster.quorum.total):
                    if isinstance(message, State | Vote):
                        counts["dead" if message.lane == 2 else "live"] += 1
            cluster.step()
            cluster.now += 0.001
    return counts


def test_a_dead_lane_costs_promises_until_it_is_off_and_none_afterwards() -> None:
    cluster = settled()
    before = said(cluster, W)
    pass_rounds(cluster, 0, 2)
    after = said(cluster, W)
    print(f"promises in {W} writes: {dict(before)} before, {dict(after)} with the lane off")
    assert before["dead"] >= W // 32
    assert after["dead"] == 0
    assert after["live"] <= before["live"]


def test_an_owner_that_is_back_has_its_lane_within_milliseconds_in_an_idle_cluster() -> None:
    cluster = settled()
    pass_rounds(cluster, 0, W + 2)
    cluster.start(2)
    begun = cluster.now
    outcome = cluster.submit(2, Put(b"back", b"again"))
    cluster.run(2.0, outcome.done)
    took = cluster.now - begun
    print(f"the first write of a member that is back: after {1000 * took:.0f} ms")
    cluster.run(2 * HOLD_SECONDS)  # until the others have heard
    assert outcome.get().revision == cluster.driver(0).store.revision
    assert took < 0.25, "it had to be told the history, ask for its lane, and propose"
    assert [off(cluster, lane) for lane in range(3)] == [0, 0, 0]
    configs = {cluster.driver(lane).replica.configs.newest for lane in range(3)}
    assert len(configs) == 1
    assert [line.split(" epoch")[0] for line in cluster.reports] == (
        ["lane.off lane=2"] * 3 + ["lane.on lane=2"] * 3
    )


def test_lanes_stay_off_when_everybody_restarts() -> None:
    cluster = settled()
    pass_rounds(cluster, 1, 5)
    known = cluster.driver(0).replica.configs.newest
    assert known == Config(1, known.first, 0b100, vetoless=0b100)
    cluster.run(0.2)  # what was applied is written down lazily
    for lane in (0, 1):
        cluster.crash(lane)
    for lane in (0, 1):
        cluster.start(lane)
    cluster.do(1, Put(b"k", b"v"))
    assert [cluster.driver(lane).replica.configs.newest for lane in (0, 1)] == [known, known]
    pass_rounds(cluster, 1, W + 2)
    assert said(cluster, 5)["dead"] == 0


def test_two_of_five_are_off_and_two_others_may_fail_once_they_are_back() -> None:
    cluster = settled(dead=(0, 3), total=5, faults=2)
    pass_rounds(cluster, 1, W + 2)
    for lane in (0, 3):
        cluster.start(lane)
    cluster.run(2.0, lambda: all(off(cluster, lane) == 0 for lane in cluster.alive()))
    cluster.crash(1)
    cluster.crash(2)
    for lane in (0, 3, 4):
        cluster.do(lane, Put(b"%d" % lane, b"x" * 200))
    cluster.run(4.0, lambda: all(off(cluster, lane) == 0b00110 for lane in cluster.alive()))
    assert {off(cluster, lane) for lane in cluster.alive()} == {0b00110}


def test_a_write_at_an_owner_that_stays_off_ends_with_its_deadline() -> None:
    cluster = settled()
    pass_rounds(cluster, 0, W + 2)
    cluster.split(2, 0)
    cluster.split(2, 1)
    cluster.start(2)
    outcome = cluster.submit(2, Put(b"k", b"lost"))
    cluster.run(3.0, outcome.done)
    assert type(outcome.error).__name__ == "RequestTimedOut"


def test_lanes_stay_off_when_the_index_is_rebuilt_and_then_started_from() -> None:
    cluster = settled()
    pass_rounds(cluster, 1, 5)
    known = cluster.driver(0).replica.configs.newest
    cluster.run(0.2)
    cluster.crash(0)
    cluster.shelves[0] = MemoryShelf()  # nothing of the index was flushed: all is replayed
    assert cluster.start(0).replica.configs.newest == known
    cluster.do(1, Put(b"k", b"v"))
    cluster.run(0.2)
    cluster.shelves[0].flush()
    cluster.crash(0)
    driver = cluster.start(0)
    assert driver.applier.commands == 0, "it starts from the index"
    assert driver.replica.configs.newest == known


# -- vetoes ------------------------------------------------------------------------------------

SMALL, LARGE = b"v", bytes(range(200))


def votes(cluster: Cluster) -> int:
    counts = [cluster.driver(lane).replica.agreement.statistics for lane in cluster.alive()]
    return sum(each["votes_1_no_zero"] for each in counts)


@pytest.mark.parametrize("value", [SMALL, LARGE], ids=["inline", "coded"])
@pytest.mark.parametrize(("dead", "total"), [((2,), 3), ((1,), 5), ((1, 3), 5)])
def test_writes_need_no_vote_once_the_lanes_of_the_dead_are_off(dead, total, value) -> None:
    cluster = settled(dead, total, total // 2)
    pass_rounds(cluster, 0, W + 2)
    cluster.run(0.1)
    before = votes(cluster)
    for lane in list(cluster.alive()) * 3:
        cluster.do(lane, Put(b"k", value))
    assert 0 < before == votes(cluster)


def hasty(total: int = 3) -> Cluster:
    """With the times of a server, and some rounds behind it."""
    cluster = Cluster(total, total // 2, total - total // 2, lane_off_after_break=0.25)
    cluster.run(0.2)
    pass_rounds(cluster, 0, W // 2)
    return cluster


@pytest.mark.parametrize("total", [3, 5])
def test_a_busy_cluster_soon_does_without_a_member_that_has_crashed(total) -> None:
    cluster = hasty(total)
    cluster.crash(0)
    pass_rounds(cluster, 1, W // 4 + 1)
    cluster.run(0.3)
    pass_rounds(cluster, 1, W + 2)
    cluster.run(0.1)
    before = votes(cluster)
    pass_rounds(cluster, 1, 5)
    assert 0 < before == votes(cluster)


def test_a_restart_in_a_quiet_cluster_changes_no_lane() -> None:
    cluster = hasty()
    cluster.crash(2)
    pass_rounds(cluster, 0, 5)
    cluster.run(3.0)
    cluster.start(2)
    cluster.do(2, Put(b"k", b"v"))
    assert cluster.reports == []


def test_a_member_that_has_connected_again_may_be_silent_as_long_as_any() -> None:
    cluster = hasty()
    cluster.crash(2)
    cluster.start(2)
    cluster.do(2, Put(b"k", b"v"))
    cluster.pause(2)
    pass_rounds(cluster, 0, W // 3)
    cluster.run(0.5)
    assert off(cluster, 0) == 0
    cluster.run(4.0)
    assert off(cluster, 0) == 0b100


def last_write(cluster: Cluster, value: bytes) -> int:
    """The revision of a write that only its owner knows as decided when it dies."""
    pass_rounds(cluster, 0, W + 2)
    outcome = cluster.submit(0, Put(b"last", value))
    cluster.step()
    del cluster.flight[1:]  # the batch arrives, and its owner's STATE does not
    cluster.run(0.01, outcome.done)
    revision = outcome.get().revision
    cluster.crash(0)
    assert cluster.driver(1).store.revision < revision
    return revision


@pytest.mark.parametrize("value", [SMALL, LARGE], ids=["inline", "coded"])
def test_a_write_that_only_its_owner_knew_as_decided_outlives_it(value) -> None:
    cluster = settled()
    revision = last_write(cluster, value)
    cluster.start(2)
    assert cluster.do(2, Put(b"next", value)).revision == revision + 1
    assert cluster.value(2, b"last") == value


def test_also_if_a_fragment_of_it_has_rotted_on_the_only_other_disk() -> None:
    cluster = settled()
    revision = last_write(cluster, LARGE)
    assert rot(cluster, 1, bytes(cluster.codec.encode(LARGE)[2])) == 1
    cluster.start(2)
    assert cluster.do(2, Put(b"next", SMALL)).revision == revision + 1
    assert cluster.value(2, b"last") == LARGE


@pytest.mark.parametrize("earlier", [1, 2], ids=["one that stays", "the one that is gone"])
def test_beside_a_member_of_an_earlier_version_nobody_loses_its_veto(earlier) -> None:
    cluster = Cluster(3, 1, 2, lane_off_after=AFTER)
    cluster.run(0.2)
    cluster.driver(0).on_messages(earlier, [wire.Hello("earlier", (), vetoes=False)])
    cluster.crash(2)
    cluster.run(3.0, lambda: off(cluster, 0) == 0b100)
    assert cluster.driver(0).replica.configs.newest.vetoless == 0


def restart_without(cluster: Cluster, lane: int) -> str:
    """All crash, and that one stays down; what the others say when its lane is off."""
    cluster.run(0.2)
    for each in range(3):
        cluster.crash(each)
    for each in {0, 1, 2} - {lane}:
        cluster.start(each)
    cluster.run(3.0, lambda: all(off(cluster, each) == 1 << lane for each in cluster.alive()))
    return cluster.reports[-1]


def test_nor_beside_one_whose_version_is_not_known() -> None:
    cluster = Cluster(3, 1, 2, lane_off_after=AFTER)
    assert restart_without(cluster, 2).endswith(" veto=kept")
    assert cluster.driver(0).replica.configs.newest.vetoless == 0


def test_once_a_veto_was_lost_all_versions_are_known() -> None:
    cluster = settled()
    cluster.start(2)
    cluster.do(2, Put(b"k", b"v"))
    pass_rounds(cluster, 0, 3 * W)
    assert restart_without(cluster, 1).endswith(" veto=lost")
    assert cluster.driver(0).replica.configs.newest.vetoless == 0b010


@pytest.mark.parametrize("epoch", [1, 2, 258])
def test_epochs_in_format_1_are_read_whatever_their_first_byte_and_stay_so(epoch) -> None:
    shelf, data = MemoryShelf(), struct.pack("<QqQQqQ", epoch, 140, 0, epoch + 1, 300, 0b100)
    shelf.put(CONFIGS, data)
    known = read_configs(shelf)
    assert known == (Config(epoch, 140, 0), Config(epoch + 1, 300, 0b100))
    write_configs(shelf, known)
    assert shelf.get(CONFIGS) == data
