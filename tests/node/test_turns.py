"""When turns are taken: once for all that came, and neither in vain nor without an end."""

import asyncio
from collections import Counter
from collections.abc import Callable
from itertools import pairwise
from typing import Any, cast

from racos.core.messages import Beat, Pay, Payload, State
from racos.mvcc.command import Compact, DeleteRange, LeaseGrant, Put, Txn
from racos.mvcc.pace import STEP_MAX, Pace
from racos.mvcc.sums import Reading
from racos.mvcc.usage import Usage
from racos.node.driver import LOOK_SECONDS, TICK_SECONDS, TICK_SECONDS_MAX
from racos.node.integrity.index_check import LATER_ENTRIES, LATER_SECONDS
from racos.node.log.checkpoint import COMPACT_VERSIONS
from racos.node.peers.wire import FragmentRequest
from racos.node.ports import WAKE_SECONDS_MIN
from racos.node.requests.lease_clock import COVER_SECONDS
from racos.node.turns import Turns, are_worth_a_turn
from tests.node.cluster import Cluster


class Loop:
    """Keeps what it is asked to call; its time stands still."""

    def __init__(self) -> None:
        self.soon: list[Callable[[], None]] = []
        self.later: list[tuple[float, Callable[[], None]]] = []

    def time(self) -> float:
        return 5.0

    def call_soon(self, action: Callable[[], None]) -> None:
        self.soon.append(action)

    def call_later(self, delay: float, action: Callable[[], None]) -> None:
        self.later.append((delay, action))


def made() -> tuple[Loop, Turns, list[bool]]:
    loop, taken = Loop(), list[bool]()
    return loop, Turns(cast("asyncio.AbstractEventLoop", cast("Any", loop)), taken.append), taken


def test_all_that_comes_is_one_turn_and_each_tick_gives_one_without_hurry() -> None:
    loop, turns, taken = made()
    turns.soon()
    turns.tick()
    turns.soon()
    assert len(loop.soon) == 1
    loop.soon.pop()()
    turns.soon()
    loop.soon.pop()()
    assert taken == [False, True]


def test_a_turn_asked_for_comes_once_and_not_within_the_same_millisecond() -> None:
    loop, turns, _ = made()
    turns.at(5.0001)
    turns.at(5.002)
    assert [delay for delay, _ in loop.later] == [WAKE_SECONDS_MIN]
    loop.later.pop()[1]()
    assert len(loop.soon) == 1
    turns.at(5.002)
    assert len(loop.later) == 1


def test_hurried_turns_put_off_what_time_brings_but_not_for_long() -> None:
    cluster = Cluster(1, 0, 1)
    driver = cluster.driver(0)
    driver.turn()
    before = driver.values.now
    cluster.now += 2 * TICK_SECONDS
    driver.turn(hurried=True)
    assert driver.values.now == before
    cluster.now += TICK_SECONDS_MAX
    driver.turn(hurried=True)
    assert driver.values.now == cluster.now


def test_what_has_no_hurry_is_looked_at_seldom_until_inputs_have_ceased(monkeypatch) -> None:
    cluster = Cluster(1, 0, 1)
    driver, looks = cluster.driver(0), []
    monkeypatch.setattr(type(driver.planner), "tick", lambda _planner, now: looks.append(now))

    def looks_in_a_second(ticks_between_inputs):
        looks.clear()
        for tick in range(48):
            cluster.now += 0.021
            driver.turn(hurried=tick % ticks_between_inputs == 0)
        return len(looks)

    assert 9 <= looks_in_a_second(3) <= 11
    assert looks_in_a_second(100) > 40


def be_busy(cluster: Cluster, until: float) -> None:
    """Inputs come every millisecond, and no turn is without hurry."""
    driver, port = cluster.driver(0), cluster.ports[0]
    while cluster.now < until:
        cluster.now += 0.001
        driver.turn(hurried=True)
        if port.batch is not None:
            batch, port.batch = port.batch, None
            batch.run()
            driver.flushed(batch)


def test_a_busy_node_ends_leases_in_time() -> None:
    cluster = Cluster(1, 0, 1)
    due = cluster.now + 1 + COVER_SECONDS
    cluster.do(0, LeaseGrant(7, 1))
    leases = cluster.driver(0).store.leases
    be_busy(cluster, due - 0.001)
    assert 7 in leases
    be_busy(cluster, due + 3 * TICK_SECONDS_MAX)
    assert 7 not in leases


def test_a_busy_node_goes_on_with_work_in_parts() -> None:
    cluster = Cluster(1, 0, 1)
    store = cluster.driver(0).store
    parts = 10
    for number in range(parts * COMPACT_VERSIONS // 50):
        cluster.do(0, Txn(success=tuple(Put(b"%d" % i, b"%d" % number) for i in range(50))))
    cluster.do(0, Compact(store.revision))
    assert store.dropped_revision < store.compact_revision
    be_busy(cluster, cluster.now + 2 * parts * TICK_SECONDS_MAX)
    assert store.dropped_revision == store.compact_revision


def test_a_compaction_drops_faster_than_clients_write() -> None:
    """Else the store grows until its quota, however often it is compacted."""
    cluster = Cluster(1, 0, 1)
    store, writes = cluster.driver(0).store, Txn((), tuple(Put(b"%d" % i) for i in range(100)))
    held = []
    for _ in range(8):
        cluster.submit(0, Compact(store.revision))
        for _ in range(100):  # 100,000 versions a second
            cluster.submit(0, writes)
            be_busy(cluster, cluster.now + 0.0005)
        held.append(store.usage.versions)
    assert store.revision > 750
    assert max(held) < 3 * 100 * 100, held


def test_the_steps_make_up_for_writes_that_come_in_bursts():
    usage = Usage()
    pace, steps = Pace(usage), []
    for burst in [2 * STEP_MAX, 0, 0, 0, 0] * 3:
        usage.versions += burst
        steps.append(pace.step(1))
    assert (sum(steps) >= 2 * usage.versions, max(steps)) == (True, STEP_MAX)
    usage.versions += 1000 * STEP_MAX
    assert [pace.step(1) for _ in range(20)][-1] == 1


def test_a_compaction_is_faster_where_nobody_writes() -> None:
    def seconds(*, writes: bool) -> float:
        cluster = Cluster(1, 0, 1)
        store = cluster.driver(0).store
        for _ in range(30):
            cluster.do(0, Txn((), tuple(Put(b"%d" % i) for i in range(1000))))
        begun, revision = cluster.now, store.revision
        cluster.submit(0, Compact(revision))
        while store.dropped_revision < revision and cluster.now < begun + 5:
            if writes:
                cluster.submit(0, Put(b"other"))
            cluster.run(0.05)
        return cluster.now - begun

    assert seconds(writes=False) < 0.7 * seconds(writes=True)


def test_what_a_large_deletion_adds_does_not_make_a_part_of_a_compaction_long() -> None:
    cluster = Cluster(1, 0, 1)
    store, keys = cluster.driver(0).store, 2 * STEP_MAX
    for first in range(0, keys, 1024):
        cluster.do(0, Txn((), tuple(Put(b"%d" % i) for i in range(first, first + 1024))))
    revision = store.revision + 2
    for command in (DeleteRange(b"0", b"a"), Put(b"z"), Compact(revision)):
        cluster.submit(0, command)
    held = []
    while store.dropped_revision < revision and len(held) < 5000:
        be_busy(cluster, cluster.now + 0.0005)
        held.append(store.usage.versions)
    assert held[-1] == 1
    assert max(before - now for before, now in pairwise(held)) <= STEP_MAX


def test_a_sign_of_life_is_worth_no_turn_and_a_batch_is() -> None:
    driver = Cluster(3, 1, 2).driver(0)
    beat, fragments = Beat(3, 2, 2, 0, False), FragmentRequest(1, 2, 0, 7)
    assert not driver.on_messages(1, [beat, fragments])
    assert driver.on_messages(1, [beat, Pay(1, 3, 2, Payload(b""), 0b010)])
    assert not are_worth_a_turn([beat, fragments])
    assert are_worth_a_turn([beat, State(1, 3, 3, 0, 1, 0)])


def test_an_idle_node_hears_its_peers_without_taking_turns() -> None:
    cluster = Cluster(3, 1, 2)
    cluster.run(0.5)
    worth = Counter[bool]()
    for _ in range(100):
        mail, cluster.flight = cluster.flight, []
        for sender, receiver, header, blobs in mail:
            worth[cluster.driver(receiver).on_frame(sender, header, blobs)] += 1
        cluster.now += TICK_SECONDS
        for lane in range(3):
            cluster.driver(lane).turn()
    assert worth[False] > 20
    assert not worth[True]


def test_of_the_promises_that_a_batch_waits_for_only_the_last_is_worth_a_turn() -> None:
    cluster = Cluster(5, 2, 3)
    cluster.do(0, Put(b"warm", b""))
    cluster.run(0.08)  # no beat is due then
    outcome = cluster.submit(0, Put(b"k", b"v"))
    worth: list[bool] = []
    while len(worth) < 4:
        answers = [entry for entry in cluster.flight if entry[1] == 0]
        cluster.flight = [entry for entry in cluster.flight if entry[1] != 0]
        worth += [cluster.driver(0).on_frame(lane, *frame) for lane, _, *frame in answers]
        cluster.step()
    assert worth == [False, False, False, True]
    assert outcome.done()


def test_of_the_answers_for_a_read_only_the_one_that_makes_a_majority_is_worth_a_turn() -> None:
    cluster = Cluster(5, 2, 3)
    cluster.do(0, Put(b"warm", b""))
    read = cluster.barrier(0)
    cluster.step()
    cluster.step()
    driver, worth = cluster.driver(0), []
    for lane, _, *frame in [entry for entry in cluster.flight if entry[1] == 0]:
        worth.append(driver.on_frame(lane, *frame))
        if worth[-1]:
            driver.turn()
    assert worth == [False, True, False, False]
    assert read.done()


def test_a_busy_node_rereads_its_index_as_fast_but_in_fewer_pieces(monkeypatch) -> None:
    cluster = Cluster(1, 0, 1)
    for part in range(4):
        cluster.do(0, Txn(success=tuple(Put(b"%d/%d" % (part, i), b"v") for i in range(800))))
    seconds = 3200 / LATER_ENTRIES * LATER_SECONDS
    rereading = cluster.driver(0).proof.rereading
    cluster.run(5.0, lambda: rereading.passes and rereading.active)
    passes, pieces, step = rereading.passes, [], Reading.step
    monkeypatch.setattr(Reading, "step", lambda *args: pieces.append(args[2]) or step(*args))
    assert not cluster.driver(0).rests
    be_busy(cluster, cluster.now + 0.92 * seconds)
    assert rereading.passes == passes
    be_busy(cluster, cluster.now + 0.28 * seconds)
    assert rereading.passes == passes + 1
    assert len(pieces) <= seconds / LOOK_SECONDS + 2


def test_a_node_that_was_paused_does_not_reread_all_of_its_index_at_once() -> None:
    cluster = Cluster(1, 0, 1)
    cluster.do(0, Txn(success=tuple(Put(b"%d" % i, b"v") for i in range(1000))))
    rereading = cluster.driver(0).proof.rereading
    cluster.run(5.0, lambda: rereading.passes and rereading.active)
    cluster.now += 60
    cluster.run(4 * TICK_SECONDS)
    assert rereading.active
