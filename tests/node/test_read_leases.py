"""Reads without a question, on whole nodes: when there are any, and what they cost a write."""

from collections.abc import Callable

import pytest

from racos.core.read_leases import LEASE_SECONDS
from racos.errors import ServerStopped
from racos.mvcc.command import Command, Put, Range
from tests.node.cluster import Cluster, Outcome

DRIFT = 0.01
SOON = 0.1  # a write without a lease in its way
LONGEST = LEASE_SECONDS * (1 + DRIFT) + 0.05


def read(cluster: Cluster, lane: int) -> Outcome[None]:
    outcome: Outcome[None] = Outcome()
    cluster.driver(lane).read(outcome)
    return outcome


def is_local(cluster: Cluster, lane: int) -> bool:
    """Whether a read is answered before anybody else could have heard of it."""
    outcome = read(cluster, lane)
    cluster.driver(lane).turn()
    return outcome.finished


def keep_reading(cluster: Cluster, lane: int, seconds: float) -> None:
    end = cluster.now + seconds
    while cluster.now < end:
        read(cluster, lane)
        cluster.run(0.02)


def value(cluster: Cluster, lane: int) -> bytes | None:
    kvs = cluster.driver(lane).store.range(Range(b"k")).kvs
    found = kvs[0].value if kvs else None
    assert not found or isinstance(found, bytes)
    return found


def seconds_of(cluster: Cluster, lane: int, command: Command) -> float:
    begun, outcome = cluster.now, cluster.submit(lane, command)
    cluster.run(2.0, outcome.done)
    outcome.get()
    return cluster.now - begun


@pytest.fixture
def cluster() -> Cluster:
    """Of three; node 2 holds the leases of the others."""
    cluster = Cluster(3, 1, 2, drift=DRIFT)
    cluster.do(0, Put(b"k", b"old"))
    cluster.run(1.0)
    keep_reading(cluster, 2, 0.5)
    return cluster


def test_reads_ask_nobody_as_long_as_they_come_often(cluster: Cluster) -> None:
    assert is_local(cluster, 2)
    cluster.do(0, Put(b"k", b"new"))
    assert is_local(cluster, 2)
    assert value(cluster, 2) == b"new"
    cluster.run(1.0)
    assert not is_local(cluster, 2)


def test_without_the_flag_they_ask() -> None:
    cluster = Cluster(3, 1, 2)
    cluster.do(0, Put(b"k", b"old"))
    keep_reading(cluster, 2, 0.5)
    assert cluster.driver(2).replica.leases is None
    assert not is_local(cluster, 2)


def test_where_one_member_grants_none_they_ask() -> None:
    """One without the flag, or of an earlier version."""
    cluster = Cluster(3, 1, 2)
    cluster.drift = DRIFT
    for lane in (1, 2):
        cluster.crash(lane)
        cluster.start(lane)
    cluster.do(0, Put(b"k", b"old"))
    keep_reading(cluster, 2, 1.0)
    assert not is_local(cluster, 2)


def test_no_write_ends_before_a_holder_knows_of_it_or_its_lease_is_over(cluster: Cluster) -> None:
    cluster.pause(2)
    took = seconds_of(cluster, 0, Put(b"k", b"new"))
    assert SOON < took < LONGEST
    assert seconds_of(cluster, 0, Put(b"k", b"newer")) < SOON
    cluster.resume(2)
    assert not is_local(cluster, 2)


def test_a_holder_that_is_only_late_is_told_and_holds_nobody_up(cluster: Cluster) -> None:
    """It cannot sync, so it says nothing about the slot."""
    port = cluster.ports[2]
    port.start = lambda _batch: False  # type: ignore[method-assign]  # a sync that never ends
    seconds_of(cluster, 0, Put(b"k", b"new"))
    keep_reading(cluster, 2, 0.5)
    assert seconds_of(cluster, 0, Put(b"k", b"newer")) < LONGEST / 2
    outcome = read(cluster, 2)
    cluster.run(1.0, outcome.done)
    assert outcome.finished
    assert value(cluster, 2) == b"newer"


def test_who_ends_in_order_gives_its_leases_back(cluster: Cluster) -> None:
    cluster.driver(2).stop(ServerStopped())
    cluster.run(0.05)
    cluster.crash(2)
    assert seconds_of(cluster, 0, Put(b"k", b"new")) < SOON


def _as_before(cluster: Cluster) -> None:
    del cluster


def _without_the_flag(cluster: Cluster) -> None:
    cluster.drift = 0.0


@pytest.mark.parametrize("change", [_as_before, _without_the_flag])
def test_a_restart_keeps_to_leases(cluster: Cluster, change: Callable[[Cluster], None]) -> None:
    """Both others restart: whoever forgot its lease would let the write end at once."""
    cluster.pause(2)
    change(cluster)
    for lane in (0, 1):
        cluster.crash(lane)
        cluster.start(lane)
    assert seconds_of(cluster, 0, Put(b"k", b"new")) > SOON
    assert is_local(cluster, 2) <= (value(cluster, 2) == b"new")
