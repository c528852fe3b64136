"""Compaction by itself: what the rules of etcd keep, and who does it."""

import asyncio
from itertools import pairwise

import pytest

from etcdshim import auto_compaction
from etcdshim.auto_compaction import HOUR, ByRevision, ByTime, compact_by
from etcdshim.memory_backend import MemoryBackend
from racos.errors import RequestTimedOut
from racos.mvcc.command import Compact, Put


@pytest.mark.parametrize("period", [7.0, 60.0, HOUR, HOUR + 100, 80 * 60.0, 100 * 60.0, 8 * HOUR])
def test_by_time_the_changes_of_the_last_period_stay(period: float) -> None:
    """The revision grows by one each second."""
    schedule, compactions = ByTime(period, now=0.0, revision=0), []
    look = 1
    while look * schedule.every <= period + 3 * HOUR:
        now = look * schedule.every
        if revision := schedule.due(now, int(now)):
            schedule.done(now, revision)
            compactions.append((now, revision))
        look += 1
    assert compactions[0][0] == pytest.approx(period + schedule.every, abs=schedule.every)
    for now, revision in compactions:
        assert period <= now - revision <= period + 1 + schedule.every
    pace = min(period, HOUR)
    gaps = {round(b[0] - a[0]) for a, b in pairwise(compactions)}
    assert gaps == {pace}


def test_a_store_that_does_not_change_is_compacted_once() -> None:
    schedule = ByTime(100.0, now=0.0, revision=7)
    done = 0
    for look in range(1, 200):
        if revision := schedule.due(10.0 * look, 7):
            schedule.done(10.0 * look, revision)
            done += 1
    assert done == 1


def test_by_revision_the_last_ones_stay() -> None:
    schedule = ByRevision(1000)
    assert schedule.due(0, 900) == schedule.due(0, 1000) == 0
    assert schedule.due(300, 2500) == 1500
    schedule.done(300, 1500)
    assert schedule.due(600, 2500) == 0
    assert schedule.due(900, 2600) == 1600


class Follower(MemoryBackend):
    """Another member is taken for the leader, until it is gone."""

    alone = False

    def leader(self) -> int:
        return self.member_id if self.alone else self.member_id + 1


async def test_the_member_taken_for_the_leader_compacts() -> None:
    backend, stop = Follower(), asyncio.Event()
    schedule = ByRevision(10)
    schedule.every = 0.001
    running = asyncio.ensure_future(compact_by(schedule, backend, stop))
    for _ in range(20):
        await backend.propose(Put(b"k"))
    await asyncio.sleep(0.01)
    assert backend.compact_revision < 0
    backend.alone = True
    for _ in range(5):
        await backend.propose(Put(b"k"))
    compacted = asyncio.Event()
    backend.subscribe(lambda _first, _last: compacted.set())
    await asyncio.wait_for(compacted.wait(), 5)
    assert backend.compact_revision == backend.revision - 10
    stop.set()
    await running


@pytest.mark.parametrize("until_look", [0, 10, 30])
async def test_another_member_compacts_if_that_one_does_not(monkeypatch, until_look):
    """As when it is far behind, or takes the state of another."""
    monkeypatch.setattr(auto_compaction, "PATIENCE_SECONDS", 0.0)
    backend, stop, own = Follower(), asyncio.Event(), []

    class Looks(ByRevision):
        every = 0.001
        count = 0

        def due(self, now, revision):
            self.count += 1
            if self.count == 30:
                stop.set()
            backend.propose(Put(b"k"))
            if backend.compact_revision > 0 and backend.compact_revision % 2:
                own.append(backend.compact_revision)
            if self.count < until_look and self.count % 2:  # the leader's are even, others odd
                backend.propose(Compact(revision // 2 * 2 - 10))
            return super().due(now, revision // 2 * 2)

    for _ in range(20):
        await backend.propose(Put(b"k"))
    await compact_by(Looks(1), backend, stop)
    assert bool(own) == (until_look < 30)


async def test_a_compaction_that_fails_is_told_and_tried_again(caplog):
    stop, schedule, failures = asyncio.Event(), ByRevision(1), [RequestTimedOut()]

    class Failing(MemoryBackend):
        def propose(self, command):
            if isinstance(command, Compact):
                if failures:
                    raise failures.pop()
                stop.set()
            return super().propose(command)

    backend, schedule.every = Failing(), 0.001
    for _ in range(5):
        await backend.propose(Put(b"k"))
    await asyncio.wait_for(compact_by(schedule, backend, stop), 5)
    assert backend.compact_revision == 5
    assert caplog.messages == [
        "compaction.failed revision=5: etcdserver: request timed out; tried again"
    ]


async def test_what_was_compacted_by_hand_is_no_failure(caplog):
    backend, stop, schedule = MemoryBackend(), asyncio.Event(), ByRevision(1)
    schedule.every = 0.001
    for _ in range(5):
        await backend.propose(Put(b"k"))
    await backend.propose(Compact(6))
    schedule.done = lambda _now, _revision: stop.set()
    await asyncio.wait_for(compact_by(schedule, backend, stop), 5)
    assert not caplog.records


async def test_a_member_without_a_quorum_does_not_try(monkeypatch):
    monkeypatch.setattr(auto_compaction, "PATIENCE_SECONDS", 0.0)
    monkeypatch.setattr(Follower, "leader", lambda _self: 0)
    backend, stop, schedule = Follower(), asyncio.Event(), ByRevision(1)
    schedule.every = 0.001
    for _ in range(5):
        await backend.propose(Put(b"k"))
    asyncio.get_running_loop().call_later(0.1, stop.set)
    await compact_by(schedule, backend, stop)
    assert backend.compact_revision < 0
