"""Worlds in which members come and go."""

from collections import Counter
from dataclasses import replace
from types import SimpleNamespace

import pytest

from racos.core.effects import Chunk
from racos.node.fragments.values import Values
from racos.node.log.history import Past
from racos.sim import growing, majority
from racos.sim.campaign import Failure, run_one
from racos.sim.clients import Client, Record
from racos.sim.events import Events
from racos.sim.options import Options
from tests.node.test_rot import with_a_rotten_batch


def world(seed: int, *faults: str, calls: int = 400) -> Options:
    return replace(
        Options(seed),
        nodes=5,
        faults_max=2,
        data=3,
        calls=calls,
        think=0.01,
        rounds_max=16,
        faults=("grow", *faults),
    )


@pytest.mark.slow
def test_members_come_and_go_and_every_promise_holds() -> None:
    counts: Counter[str] = Counter()
    for seed in range(6):
        outcome = run_one(world(seed, *(("power", "partition") if seed % 2 else ())))
        assert not isinstance(outcome, Failure), outcome.report()
        counts.update(outcome.counts)
    assert counts["members added"] > 3
    assert counts["generations"] > 3
    assert counts["guides"]
    assert counts["bare majorities"]


@pytest.mark.slow
@pytest.mark.parametrize("lacks_disks", [False, True])
def test_a_majority_that_serves_nothing_is_noticed(monkeypatch, lacks_disks):
    """Without guides, one of three founders that is away for long knows too few of the others.
    Missing disks do not excuse that."""
    if lacks_disks:
        monkeypatch.setattr(majority.BareMajority, "_has_values", lambda *_: False)
    monkeypatch.setattr(growing, "FOUNDERS", (3,))
    monkeypatch.setattr(majority, "_ABSENCE_SHARE", 1.0)
    for seed in range(60):
        options = replace(world(seed), think=0.1, clients=2, seconds=3.0, live_within=4.0)
        with monkeypatch.context() as without:
            without.setattr(growing, "_GUIDE_CHANCE", 0.0)
            outcome = run_one(options)
        if isinstance(outcome, Failure) and "no write through" in outcome.text:
            assert not isinstance(run_one(options), Failure)
            return
    pytest.fail("it never was")


@pytest.mark.slow
def test_history_that_cannot_be_read_is_no_excuse_while_enough_disks_are_sound(monkeypatch):
    monkeypatch.setattr(growing, "FOUNDERS", (3,))
    monkeypatch.setattr(majority, "_ABSENCE_SHARE", 1.0)
    monkeypatch.setattr(Past, "chunk", lambda _, start, end, *__: Chunk(start, start, (), end))
    worlds = (replace(world(seed, calls=60), live_within=4.0) for seed in range(10))
    failures = (each for each in map(run_one, worlds) if isinstance(each, Failure))
    assert any("no write through" in each.text for each in failures)


@pytest.mark.parametrize(
    ("size", "lanes", "seconds", "is_excused"),
    [
        pytest.param(300, (1, 2), 0.2, True, id="the state needs it"),
        pytest.param(300, (1, 2), 0.0, False, id="earlier batches can be told"),
        pytest.param(300, (0, 1, 2), 0.2, False, id="another has it"),
        pytest.param(300, (1,), 0.2, False, id="nobody is behind"),
        pytest.param(40, (1, 2), 0.2, False, id="the state is whole"),
    ],
)
def test_when_a_rotten_batch_excuses_a_wait(size, lanes, seconds, is_excused):
    """In 0.2 s lane 2 comes as far as that batch, and takes no state yet."""
    cluster = with_a_rotten_batch(size)
    cluster.driver(1).catalog.chunk(0, cluster.driver(1).frontier)  # finds the damage
    cluster.run(seconds)
    if 0 in lanes:
        cluster.split(0, 1)
        cluster.split(0, 2)
        cluster.start(0)
        cluster.run(0.1)
    assert majority.is_held_back([cluster.driver(lane) for lane in lanes]) is is_excused


@pytest.mark.slow
def test_values_that_need_more_than_a_majority_are_noticed(monkeypatch):
    monkeypatch.setattr(growing, "FOUNDERS", (3,))
    monkeypatch.setattr(Values, "_others", lambda values, _fetch: 1 << (values.me + 1) % 3)
    worlds = (replace(world(seed, calls=60), large=1.0, cache_bytes=0) for seed in range(20))
    failures = (each for each in map(run_one, worlds) if isinstance(each, Failure))
    assert any("not all values through" in each.text for each in failures)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("fault", "seed", "seen"),
    [("rot", 1, "fragments dropped by a scrub"), ("wipe", 2, "disks rebuilt")],
)
def test_a_disk_goes_bad_meanwhile(fault, seed, seen):
    outcome = run_one(replace(world(seed, fault), large=0.6, scrub_pause=0.2, fault_every=0.1))
    assert not isinstance(outcome, Failure), outcome.report()
    assert outcome.counts[seen]
    assert outcome.counts["generations"]


@pytest.mark.parametrize(("faults", "cuts"), [((), 1), (("grow",), 2)])
def test_a_cold_quorum_has_nothing_but_its_disks(faults, cuts):
    """Where members change, the bare majority has had that cut before."""
    lines = []
    options = replace(world(0, calls=20), faults=faults, cold=1)
    assert not isinstance(run_one(options, lines.append), Failure)
    assert len({line.split()[0] for line in lines if line.endswith("power of all")}) == cuts


def test_bursts_that_are_refused_at_once_do_not_multiply() -> None:
    options = replace(world(0), clients=8, bursts=1.0, reads=0.0)
    events, record = Events(), Record()
    learner = SimpleNamespace(lane=0, driver=object())

    def refuse(_action) -> None:
        assert len(record.calls) < 20_000, "they do"
        for client in clients:
            client.lost(0)

    learner.call = refuse
    clients = [Client(n, options, events, [learner] * 5, record) for n in range(8)]
    for client in clients:
        client.fellows = clients
    events.run(0.5)
    assert record.calls
